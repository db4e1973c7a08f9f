package poolfile

import (
	"bytes"
	"errors"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v4"

	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/volfile/volgen"
)

// mostNodes bounds the work on a small file whose aliases refer to each other.
const mostNodes = 1 << 19

// A reader takes values out of YAML's nodes. It goes on after a problem, with the zero value.
type reader struct {
	problems
	visited int
}

// load returns the top of the only document, or nil.
func (r *reader) load(text []byte) *yaml.Node {
	var documents []yaml.Node
	if err := yaml.Load(text, &documents, yaml.WithAllDocuments()); err != nil {
		r.refuseSyntax(text, err)
		return nil
	}
	documents = slices.DeleteFunc(documents, func(d yaml.Node) bool {
		return len(d.Content) == 0 || isNull(d.Content[0])
	})
	switch len(documents) {
	case 0:
		r.refuse(1, "the file is empty; 'gofs pool export' prints one to begin with")
	case 1:
		return documents[0].Content[0]
	default:
		r.refuse(documents[1].Content[0].Line, "a second document begins here; describe the pool in one")
	}
	return nil
}

func (r *reader) refuseSyntax(text []byte, err error) {
	line, why := 1, err.Error()
	if e, ok := errors.AsType[*yaml.LoadError](err); ok {
		line, why = max(e.Mark.Line, 1), e.Message
	}
	if lines := bytes.Split(text, []byte("\n")); line <= len(lines) &&
		bytes.HasPrefix(bytes.TrimLeft(lines[line-1], " "), []byte("\t")) {
		why = "it is indented with a tab, whose width would be a guess; use spaces"
	}
	r.refuse(line, "this is not YAML: %.200s", why)
}

func isNull(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.ShortTag() == "!!null" }

// visit follows an alias.
func (r *reader) visit(n *yaml.Node) *yaml.Node {
	if r.visited++; r.visited == mostNodes {
		r.refuse(n.Line, "the file has too many values")
	}
	if r.visited >= mostNodes || len(r.problems) > 100 {
		return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!null", Line: n.Line}
	} else if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

// An entry is a name with what belongs to it.
type entry struct {
	name  string
	line  int
	value *yaml.Node
}

// entries reads a mapping, a list of names and mappings, or one path. normal gives the spelling in which names are
// compared.
func (r *reader) entries(n *yaml.Node, normal func(string) string) (out []entry) {
	seen := map[string]int{}
	add := func(key, value *yaml.Node) {
		name := normal(r.text(key))
		if name == "<<" {
			r.refuse(key.Line, "'<<' is not supported; write the keys out, or use an alias for the whole value")
			return
		} else if first, twice := seen[name]; twice {
			r.refuse(key.Line, "%.80q is already on line %d; keep one of them", name, first)
			return
		}
		seen[name], out = key.Line, append(out, entry{name, key.Line, value})
	}
	items := []*yaml.Node{r.visit(n)}
	isList := items[0].Kind == yaml.SequenceNode
	if isList {
		items = items[0].Content
	}
	for _, item := range items {
		switch item = r.visit(item); {
		case item.Kind == yaml.MappingNode:
			for pair := range slices.Chunk(item.Content, 2) {
				add(pair[0], pair[1])
			}
		case isNull(item):
		case isList, strings.HasPrefix(item.Value, "/") && !strings.Contains(item.Value, ":"):
			add(item, &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!null", Line: item.Line})
		default:
			r.refuse(item.Line, "expected lines of the form 'NAME: ...', with a space after the colon")
		}
	}
	return out
}

// named reads entries whose names the user has chosen.
func named[V any](r *reader, n *yaml.Node, normal func(string) string, read func(entry) V) map[string]V {
	out := map[string]V{}
	for _, e := range r.entries(n, normal) {
		out[e.name] = read(e)
	}
	return out
}

// keys has, for each key of a mapping, the variable that gets its value, or a function that reads it.
type keys map[string]any

// fields reads a mapping with known keys. what names it in messages.
func (r *reader) fields(n *yaml.Node, what string, known keys) {
	for _, e := range r.entries(n, strings.ToLower) {
		switch to := known[e.name].(type) {
		case func(*yaml.Node):
			to(e.value)
		case *string:
			*to = r.text(e.value)
		case *[]string:
			*to = r.list(e.value)
		case *bool:
			*to = value(r, e.value, parse.Bool)
		case **bool:
			*to = new(value(r, e.value, parse.Bool))
		case *int:
			*to = value(r, e.value, parseCount)
		case *Size:
			*to = value(r, e.value, parseSize)
		default:
			r.refuse(e.line, "%s has no key %.40q; %s", what, e.name, advice(e.name, slices.Sorted(maps.Keys(known))))
		}
	}
}

// advice names the key that was probably meant, or else all of them.
func advice(key string, known []string) string {
	key = key[:min(len(key), 40)]
	best := slices.MinFunc(known, func(a, b string) int { return volgen.Distance(key, a) - volgen.Distance(key, b) })
	if volgen.Distance(key, best) <= 2 {
		return "did you mean '" + best + "'?"
	}
	return "check its indentation, or use " + parse.Choices(known)
}

// text reads a single value.
func (r *reader) text(n *yaml.Node) string {
	switch n = r.visit(n); {
	case n.Kind != yaml.ScalarNode:
		r.refuse(n.Line, "expected a single value here")
	case n.Value == "" && isNull(n):
		r.refuse(n.Line, "a value is missing")
	case strings.ContainsFunc(strings.TrimSpace(n.Value), unicode.IsControl):
		r.refuse(n.Line, "%.40q has a control character or several lines", n.Value)
	default:
		return strings.TrimSpace(n.Value)
	}
	return ""
}

// list reads a list of values, or one value.
func (r *reader) list(n *yaml.Node) (out []string) {
	if n = r.visit(n); n.Kind != yaml.SequenceNode {
		return []string{r.text(n)}
	}
	for _, item := range n.Content {
		out = append(out, r.text(item))
	}
	return out
}

// value reads a single value with a parser.
func value[T any](r *reader, n *yaml.Node, parser func(string) (T, error)) T {
	before := len(r.problems)
	v, err := parser(r.text(n))
	if err != nil && len(r.problems) == before {
		r.refuse(n.Line, "%.300v", err)
	}
	return v
}

func parseCount(text string) (int, error) {
	n, err := strconv.Atoi(text)
	if err != nil || n < 0 {
		return 0, errors.New(strconv.Quote(text) + " is not a whole number")
	}
	return n, nil
}

func parseSize(text string) (Size, error) {
	n, err := parse.Size(text)
	if err == nil && n == 0 {
		err = errors.New("a size cannot be 0; leave it out")
	}
	return Size(n), err
}

func parseSizeOrMax(text string) (Size, error) {
	if strings.EqualFold(text, "max") {
		return Max, nil
	}
	return parseSize(text)
}

func parsePercent(text string) (int, error) {
	p, err := parse.Percent(text)
	if err == nil && (p < 1 || p > 100 || p != math.Trunc(p)) {
		return 0, errors.New("a soft limit is a whole percentage from 1 to 100")
	}
	return int(p), err
}
