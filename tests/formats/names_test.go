// Package formats checks that this build can still read what releases have sent and stored.
// docs/design/feature-levels.md says what to do when one of its tests fails. The bytes of fops are checked in
// protocol/wire.
package formats

import (
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/gofs/gofs/volfile/volgen"
)

var record = flag.Bool("record", false, "add what is new to testdata/next.txt")

// shared are the packages whose constants, JSON fields and methods reach other processes or the disk.
var shared = []string{"dht/layout", "internal/disk/brickid", "internal/installed", "protocol/geo", "protocol/mgmt",
	"protocol/snap", "protocol/wire", "server/mgmt/store", "xlators/fop", "xlators/xlator"}

// inJSON are those of them whose exported structs may be sent or stored as JSON, also if they have no tags.
var inJSON = []string{"protocol/geo", "protocol/mgmt", "protocol/snap", "server/mgmt/store"}

// inGob are those of them whose structs may be sent by gob (snap.Binary). That ignores tags, and drops a field whose
// name it does not know.
var inGob = []string{"protocol/geo", "protocol/snap"}

// layouts are the files in other packages of which the same is true. Those of client/recovery describe the memory that
// a mount's process leaves to its successor.
var layouts = []string{"client/mount/supervisor.go", "client/recovery/memory.go", "client/recovery/saved.go",
	"client/recovery/unsent.go", "client/recovery/writers.go", "client/volume/credentials.go", "csi/mounter/mounter.go",
	"internal/rules/jobkind/jobkind.go", "server/adopt/agent.go", "server/brick/level.go",
	"server/brick/rollback_check.go", "server/mgmt/diskcopy/diskcopy.go", "server/mgmt/pool/saved.go",
	"server/mgmt/rescue/backup.go", "server/mgmt/rescue/found.go", "server/workers/rebalance/state.go",
	"s3/bucket/bucket.go", "s3/bucket/directories.go", "s3/bucket/history.go", "s3/bucket/keys.go", "s3/bucket/lock.go",
	"s3/bucket/object.go",
	"s3/bucket/parts.go", "s3/bucket/settings.go", "s3/bucket/state.go", "s3/bucket/uploads.go"}

// packed are the structs that are stored field by field, without names.
var packed = []string{"client/recovery unsentChange", "client/recovery victim"}

// duration matches the expression of a constant that is a time. Those are not formats.
var duration = regexp.MustCompile(`\btime(outs)?\.`)

// A source is a parsed package. Its imports are not loaded, which would be slow, so only constants have their values.
type source struct {
	dir   string
	files map[string]*ast.File // by their paths from the top of the repository
	types *types.Package
	set   *token.FileSet
}

func load(t *testing.T, dir string) *source {
	s := &source{dir: dir, files: map[string]*ast.File{}, set: token.NewFileSet()}
	paths, _ := filepath.Glob("../../" + dir + "/*.go")
	for _, path := range slices.DeleteFunc(paths, func(p string) bool { return strings.HasSuffix(p, "_test.go") }) {
		f, err := parser.ParseFile(s.set, path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		s.files[strings.TrimPrefix(path, "../../")] = f
	}
	config := types.Config{IgnoreFuncBodies: true, Error: func(error) {}}
	s.types, _ = config.Check(dir, s.set, slices.Collect(maps.Values(s.files)), nil)
	return s
}

// names returns a line for each constant, JSON field and method in a file. Unless all is set, constants count only if
// they are exported.
func (s *source) names(f *ast.File, all bool) (out []string) {
	add := func(format string, a ...any) { out = append(out, s.dir+" "+fmt.Sprintf(format, a...)) }
	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			return false
		case *ast.ValueSpec:
			for i, name := range n.Names {
				if c, ok := s.types.Scope().Lookup(name.Name).(*types.Const); ok {
					value := c.Val().ExactString()
					if value == "unknown" && i < len(n.Values) { // it depends on an import
						value = types.ExprString(n.Values[i])
					}
					if !duration.MatchString(value) && (all || c.Exported()) {
						add("const %s = %s", name.Name, value)
					}
				} else if i < len(n.Values) {
					if m := method(n.Values[i]); m != "" {
						add("method %s", m)
					}
				}
			}
		case *ast.TypeSpec:
			for _, field := range jsonFields(n.Type, slices.Contains(inJSON, s.dir) && n.Name.IsExported()) {
				add("field %s.%s", n.Name.Name, field)
			}
			if st, ok := n.Type.(*ast.StructType); ok && slices.Contains(inGob, s.dir) {
				for _, f := range st.Fields.List {
					if f.Tag != nil && f.Tag.Value != "`json:\"-\"`" {
						add("field %s.%s has a tag, so it must never travel by gob", n.Name.Name, f.Names[0])
					}
				}
			}
			if slices.Contains(packed, s.dir+" "+n.Name.Name) {
				for i, field := range jsonFields(n.Type, true) {
					add("packed %s %02d %s", n.Name.Name, i, field)
				}
			}
		}
		return true
	})
	return out
}

// method describes a literal of type mgmt.Method, or a call of a package's function "method", by its name, its request
// and its reply. It returns "" for any other expression.
func method(e ast.Expr) string {
	var kind ast.Expr
	var args []ast.Expr
	switch e := e.(type) {
	case *ast.CompositeLit:
		kind, args = e.Type, e.Elts
	case *ast.CallExpr:
		kind, args = e.Fun, e.Args
	}
	m := methodType.FindStringSubmatch(types.ExprString(kind))
	if m == nil {
		return ""
	}
	name := args[0]
	if keyed, ok := name.(*ast.KeyValueExpr); ok {
		name = keyed.Value
	}
	return types.ExprString(name) + " " + m[1]
}

var methodType = regexp.MustCompile(`\b[Mm]ethod(\[.*)`)

// jsonFields describes the fields of a struct by their names in JSON and their types. Those without a tag count only if
// untagged is set, or another field has a tag.
func jsonFields(e ast.Expr, untagged bool) (out []string) {
	st, ok := e.(*ast.StructType)
	if !ok || !untagged && !slices.ContainsFunc(st.Fields.List, func(f *ast.Field) bool { return f.Tag != nil }) {
		return nil
	}
	for _, f := range st.Fields.List {
		key, typ := "", types.ExprString(f.Type)
		if f.Tag != nil {
			key, _, _ = strings.Cut(reflect.StructTag(strings.Trim(f.Tag.Value, "`")).Get("json"), ",")
		}
		switch {
		case key == "-", strings.Contains(typ, "func("):
		case key != "" || len(f.Names) == 0:
			out = append(out, key+" "+typ)
		default:
			for _, name := range f.Names {
				if name.IsExported() {
					out = append(out, name.Name+" "+typ)
				}
			}
		}
	}
	return out
}

// TestNames: no number, JSON field, method or volume option of a release has changed or gone, and none was added
// unawares.
func TestNames(t *testing.T) {
	now := map[string]bool{}
	add := func(lines []string) {
		for _, line := range lines {
			now[line] = true
		}
	}
	for _, dir := range shared {
		s := load(t, dir)
		for _, f := range s.files {
			add(s.names(f, false))
		}
	}
	for _, path := range layouts {
		s := load(t, filepath.Dir(path))
		add(s.names(s.files[path], true))
	}
	for _, key := range volgen.Settable() {
		now["volfile/volgen option "+key] = true
	}
	files, _ := filepath.Glob("testdata/*.txt")
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.SplitSeq(strings.TrimSpace(string(text)), "\n") {
			if !now[line] {
				t.Errorf("%s: changed or gone: %s", file, line)
			}
			delete(now, line)
		}
	}
	added := strings.Join(slices.Sorted(maps.Keys(now)), "\n")
	if added != "" && *record {
		old, _ := os.ReadFile("testdata/next.txt")
		if err := os.WriteFile("testdata/next.txt", append(old, added+"\n"...), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if added != "" {
		t.Errorf("These are new. If the previous release must not ignore them, use them only at a new feature level. "+
			"Then run 'make record'.\n%s", added)
	}
}
