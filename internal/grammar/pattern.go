// Package grammar matches the arguments of a command against the patterns that its usage shows, so that the two cannot
// disagree. The same patterns tell completion what may come next. The notation is GlusterFS's:
//
//	force             a keyword
//	<VOLNAME>         a placeholder for any word; GlusterFS writes BRICK and option without the brackets
//	</PATH>           a placeholder for a word that begins with a slash; likewise <HOST:/PATH> and <HOST::VOLUME>
//	<lazy|normal>     a placeholder that lists its values, which may be typed in any letter case
//	<VOLNAME|all>     short for {<VOLNAME> | all}
//	{a | b}           one of several
//	[a | b]           one of several, or nothing
//	x...              x once or more
//
// A clause is an optional part that begins with a keyword, such as [zone <ZONE>]. Adjacent clauses may be typed in any
// order, and each only once, even if the pattern has it in two places. A placeholder for a size or a time also takes a
// value that the shell has split, such as 10 GB.
//
// The matcher decides only which word is what. Whether a value makes sense is for the command to say.
package grammar

import (
	"regexp"
	"slices"
	"strings"
)

type kind int

const (
	keyword kind = iota
	placeholder
	sequence
	choice
	optional
	repeated
	clauses // optional parts in any order
)

// A node is a part of a pattern.
type node struct {
	kind  kind
	name  string // of a keyword, or of a placeholder with its angle brackets
	parts []*node
	// yields is set for a placeholder that is optional or begins a list. It leaves a word to a keyword that can stand
	// in the same place, or "volume create v replica" would have a brick called replica.
	yields bool
}

// A Grammar has the forms of one command.
type Grammar struct{ root *node }

// New compiles patterns, which begin after the command's name. It panics if their brackets do not pair.
func New(patterns ...string) Grammar {
	tokens := regexp.MustCompile(`<[^>]*>|\.\.\.|[\[\]{}|]|[^\s\[\]{}|<.]+`)
	root := &node{kind: choice}
	for _, pattern := range patterns {
		c := compiler(tokens.FindAllString(pattern, -1))
		root.parts = append(root.parts, c.choice(""))
	}
	return Grammar{root}
}

// A compiler has the tokens that are left of a pattern.
type compiler []string

func (c *compiler) peek() string {
	if len(*c) == 0 {
		return ""
	}
	return (*c)[0]
}

func (c *compiler) take() (token string) {
	if token = c.peek(); token != "" {
		*c = (*c)[1:]
	}
	return token
}

// choice compiles the alternatives up to the token end.
func (c *compiler) choice(end string) *node {
	n := &node{kind: choice}
	for token := "|"; token != end; token = c.take() {
		if token != "|" {
			panic("grammar: the brackets of a pattern do not pair")
		}
		n.parts = append(n.parts, c.sequence())
	}
	return n.simplified()
}

func (c *compiler) sequence() *node {
	n := &node{kind: sequence}
	for !slices.Contains([]string{"", "|", "]", "}"}, c.peek()) {
		switch item, last := c.item(), len(n.parts)-1; {
		case !item.isClause():
			n.parts = append(n.parts, item)
		case last >= 0 && n.parts[last].kind == clauses:
			n.parts[last].parts = append(n.parts[last].parts, item)
		default:
			n.parts = append(n.parts, &node{kind: clauses, parts: []*node{item}})
		}
	}
	return n.simplified()
}

func (c *compiler) item() (n *node) {
	switch token := c.take(); {
	case token == "[":
		n = wrap(optional, c.choice("]"))
	case token == "{":
		n = c.choice("}")
	case strings.HasSuffix(token, "|all>"):
		n = &node{kind: choice, parts: []*node{{kind: placeholder, name: strings.Replace(token, "|all", "", 1)},
			{kind: keyword, name: "all"}}}
	case token[0] == '<' || token != strings.ToLower(token) || token == "option": // as in "volume reset"
		n = &node{kind: placeholder, name: "<" + strings.Trim(token, "<>") + ">"}
	default:
		n = &node{kind: keyword, name: token}
	}
	if c.peek() != "..." {
		return n
	}
	if c.take(); n.kind == optional {
		return wrap(optional, wrap(repeated, n.parts[0]))
	}
	return wrap(repeated, n)
}

func wrap(k kind, n *node) *node {
	n.yields = n.kind == placeholder
	return &node{kind: k, parts: []*node{n}}
}

func (n *node) simplified() *node {
	if len(n.parts) == 1 {
		return n.parts[0]
	}
	return n
}

func (n *node) isClause() bool { return n.kind == optional && n.parts[0].beginsWithKeyword() }

func (n *node) beginsWithKeyword() bool {
	switch n.kind {
	case sequence, repeated:
		return len(n.parts) > 0 && n.parts[0].beginsWithKeyword()
	case choice:
		return !slices.ContainsFunc(n.parts, func(p *node) bool { return !p.beginsWithKeyword() })
	}
	return n.kind == keyword
}

// Keywords returns all keywords of the patterns, and the values that placeholders list.
func (g Grammar) Keywords() []string { return g.root.keywords() }

func (n *node) keywords() (all []string) {
	if n.kind == keyword {
		return []string{n.name}
	}
	for _, p := range n.parts {
		all = append(all, p.keywords()...)
	}
	return append(all, n.values()...)
}
