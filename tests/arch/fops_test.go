package arch

import (
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A fopPlace is a place that has to know each fop, and that compiles without it.
type fopPlace struct {
	in      string // a file, or a directory's
	has     string // regular expression; FOP stands for the method's name
	without string // fops that it does not need
	why     string // what happens if one is missing
}

const (
	// notCounted are gofs' own fops, and calls that are no message.
	notCounted = "Find Links Decide Forget Disconnect Close"
	// notSent are methods that go over the wire as something else.
	notSent = "Decide Disconnect Close"
)

// All fops, then those on open files only.
var (
	fopPlaces = []fopPlace{
		{"xlators/fop/number.go", `\bOpFOP: `, notCounted, "it has no name in profiles"},
		{"xlators/iostats/fops.go", `\) FOP\(`, notCounted, "it is not counted"},
		{"protocol/wire/ops.go", `\tFOP \s*= fopOf\(`, notSent, "it has no messages"},
		{"protocol/wire/names.go", `\bOpFOP:`, notSent, "logs show a number"},
		{"protocol/wire/message_test.go", `pair\("FOP",`, notSent, "a field that is not sent goes unnoticed"},
		{"protocol/server/handlers.go", `\bwire\.OpFOP:`, notSent, "bricks answer ENOSYS"},
		{"xlators/testing/faults/", `\) FOP\(`, notCounted, "no test can have it fail"},
		{"xlators/client/readonly/", `\) FOP\(`, "Lookup Stat Readlink Statfs Find Getxattr Opendir " + // they change nothing
			"Inodelk Entrylk Release Links Decide Forget Disconnect " + // nor do these
			"Readv Writev Fsync Flush Fallocate Seek Lk CopyFileRange Rchecksum Readdirp Close", // Open refuses
			"a read-only volume is changed"},
		{"xlators/freeze/", `\) FOP\(`, "Lookup Stat Readlink Statfs Find Getxattr Opendir " + // they change nothing
			"Inodelk Entrylk Links Decide Forget Disconnect Readv Fsync Flush Seek Lk Rchecksum Readdirp Close",
			"a brick changes while a snapshot is taken"},
		{"xlators/brick/snapshot/", `\((s \*Store|f \*file)\) FOP\(`, "Lookup Stat Readlink Statfs Find Getxattr Opendir " +
			"Inodelk Entrylk Links Decide Forget Disconnect Readv Fsync Flush Seek Lk Rchecksum Readdirp Close",
			"a change shows in earlier snapshots"},
		{"xlators/brick/upcall/", `\) FOP\(`, "Readlink Statfs Find Links Decide Inodelk Entrylk " + // they change nothing
			"Forget Close Fsync Flush Lk", // nor do these
			"other clients go on with what they keep of what it changes"},
		{"xlators/client/mdcache/", `\) FOP\(`, "Readlink Statfs Find Xattrop Inodelk Entrylk Release Links Decide " +
			"Forget Disconnect",
			"a mount goes on with what it keeps of what it changes"},
		{"xlators/client/writebehind/", `\) FOP\(`, "Readlink Statfs Find Xattrop Inodelk Entrylk Release Links Decide " +
			"Forget Disconnect", // none is about an inode of which bricks may lack changes
			"it overtakes changes that programs were told are done"},
		{"client/recovery/", `\*(translator|openFile|openDir)\) FOP\(`,
			"Xattrop Inodelk Entrylk Decide Forget Disconnect", // programs do not make these
			"it fails in an outage, or overtakes changes that are waiting to be replayed"},
		{"xlators/testing/xlatortest/", `\.FOP\(`, "Links Decide", "translators may do it differently"},
	}
	filePlaces = []fopPlace{
		{"xlators/brick/arbiter/arbiter.go", `\) FOP\(`, "Fsync Flush Lk Close", // they are not about content
			"an arbiter stores data, or answers from an empty file"},
		{"dht/guard/file.go", `\) FOP\(`, "Flush", "a program goes on with the old copy of a file that has migrated"},
		{"client/volume/openfile.go", `readOnlyFile\) FOP\(`,
			"Readv Fsync Flush Seek Lk Rchecksum Close", // they change nothing
			"a file that is open can be changed although the volume is read-only by now"},
	}
)

// TestFopIsEverywhere names each place where a fop is missing, and that the compiler does not name. It looks at the
// methods of the waist.
func TestFopIsEverywhere(t *testing.T) {
	_, text := files(t, ".go")
	onFiles := methods(reflect.TypeFor[xlator.File]())
	all := slices.Concat(onFiles, methods(reflect.TypeFor[xlator.Entries]()), methods(reflect.TypeFor[xlator.Inodes]()),
		methods(reflect.TypeFor[xlator.Cluster]()), []string{"Readdirp"})
	for _, p := range fopPlaces {
		p.check(t, text, all)
		if strings.HasPrefix(p.in, "protocol/") {
			p.check(t, text, methods(reflect.TypeFor[xlator.Brick]()))
		}
	}
	for _, p := range filePlaces {
		p.check(t, text, onFiles)
	}
}

func methods(of reflect.Type) (names []string) {
	for method := range of.Methods() {
		names = append(names, method.Name)
	}
	return names
}

func (p fopPlace) check(t *testing.T, text map[string]string, fops []string) {
	t.Helper()
	var said strings.Builder
	for name, s := range text {
		if strings.HasPrefix(name, p.in) {
			said.WriteString(s)
		}
	}
	for _, f := range fops {
		there := regexp.MustCompile(strings.ReplaceAll(p.has, "FOP", f)).MatchString(said.String())
		if !there && !slices.Contains(strings.Fields(p.without), f) {
			t.Errorf("%s does not know the fop %s: %s", p.in, f, p.why)
		}
	}
}

// Requests are data, so that a translator can see everything that it has to honour. The two exceptions are explained
// in docs/design/decisions.md, and must not spread.
func TestRequestsAreData(t *testing.T) {
	for field := range reflect.TypeFor[fop.Req]().Fields() {
		if field.Type.Kind() == reflect.Func && field.Name != "Later" {
			t.Errorf("fop.Req.%s is a callback", field.Name)
		}
	}
	names, text := files(t, ".go")
	for _, name := range names {
		dir := filepath.Dir(name)
		if strings.HasSuffix(name, "_test.go") || !in(dir, "afr/... cluster/... dht/... xlators/...") {
			continue
		}
		if strings.Contains(text[name], "context.WithValue") && name != "xlators/xlator/answered.go" {
			t.Errorf("%s hides a value in a context: put it in the request", name)
		}
		if strings.Contains(text[name], "q.Later") && !in(dir, "xlators/fop xlators/client/writebehind") {
			t.Errorf("%s uses fop.Req.Later, which is for write-behind: call WantsDelegation", name)
		}
	}
}
