package cluster

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/gofsd"
)

// TestVirtualXattrs asks mounts for the virtual xattrs that GlusterFS's users and tools ask for. These tell where files
// are and, for Samba, a name whose case is not known. The answers are those of GlusterFS 10.3 to the same questions.
func TestVirtualXattrs(t *testing.T) {
	host, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		lay             layout
		file, dir, root string
	}{
		"distributed": {plain3, `(<DISTRIBUTE:v-dht> P/dir/File)`,
			`((<DISTRIBUTE:v-dht> P/dir P/dir P/dir) (v-dht-layout (v-client-N 0 1431655764) (v-client-N 1431655765 2863311529) (v-client-N 2863311530 4294967295)))`,
			`((<DISTRIBUTE:v-dht> P/ P/ P/) (v-dht-layout (v-client-1 0 1431655764) (v-client-2 1431655765 2863311529) (v-client-0 2863311530 4294967295)))`},
		"arbiter": {arbiter, `(<REPLICATE:v-replicate-0> P/dir/File P/dir/File P/dir/File)`,
			`(<REPLICATE:v-replicate-0> P/dir P/dir P/dir)`,
			`(<REPLICATE:v-replicate-0> P/ P/ P/)`},
		"distributed arbiter": {twoArbiters,
			`(<DISTRIBUTE:v-dht> (<REPLICATE:v-replicate-N> P/dir/File P/dir/File P/dir/File))`,
			`((<DISTRIBUTE:v-dht> (<REPLICATE:v-replicate-0> P/dir P/dir P/dir) (<REPLICATE:v-replicate-1> P/dir P/dir P/dir)) (v-dht-layout (v-replicate-N 0 2147483646) (v-replicate-N 2147483647 4294967295)))`, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cl := start(t, c.lay)
			m := cl.mount("")
			cl.Sh("mkdir %s/dir && echo x >%[1]s/dir/File && ln -s File %[1]s/dir/soft && echo x >%[1]s/MixedCase",
				m.dir)
			get := func(xattr, file string) string {
				out, _ := gofsd.Shell(time.Minute,
					"getfattr -h --absolute-names -n %s --only-values %s 2>&1 | tr '\\0' '@'",
					xattr, m.path(file))
				return strings.TrimSpace(out)
			}
			check := func(xattr, file, want string) {
				t.Helper()
				re := regexp.QuoteMeta(want)
				re = strings.ReplaceAll(re, "P/", `<POSIX\([^)]*\):`+regexp.QuoteMeta(host)+`:/[^> ]*/b/`)
				re = regexp.MustCompile(`/b/(dir/File|dir|)([ )]|$)`).ReplaceAllString(re, "/b/$1>$2")
				re = regexp.MustCompile(`/b/(dir/File|dir|)\\`).ReplaceAllString(re, `/b/$1>\`)
				re = regexp.MustCompile(`(client|replicate)-N`).ReplaceAllString(re, `$1-\d`)
				if got := get(xattr, file); !regexp.MustCompile("^" + re + "$").MatchString(got) {
					t.Errorf("%s of %q is %s, want %s", xattr, file, got, want)
				}
			}
			for _, x := range []string{"trusted.glusterfs.pathinfo", "glusterfs.pathinfo"} {
				check(x, "dir/File", c.file+"@")
				check(x, "dir", c.dir+"@")
				if c.root != "" {
					check(x, "", c.root+"@")
				}
			}
			check("glusterfs.get_real_filename:mixedcase", "", "MixedCase@")
			check("glusterfs.get_real_filename:FILE", "dir", "File@")
			check("glusterfs.get_real_filename:DIR", "", "dir@")
			for file, why := range map[string]string{"": "No such attribute", "dir/File": "Not a directory"} {
				if got := get("glusterfs.get_real_filename:nosuch", file); !strings.HasSuffix(got, why) {
					t.Errorf("a name that is not there, in %q: %s, want %s", file, got, why)
				}
			}
			uuid := `[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`
			if got := get("trusted.glusterfs.node-uuid", "dir/File"); !regexp.MustCompile("^" + uuid +
				"@$").MatchString(got) {
				t.Errorf("the node of a file is %s", got)
			}
			if got := get("glusterfs.gfid.string", "dir/soft"); !regexp.MustCompile("^" + uuid + "$").MatchString(got) {
				t.Errorf("the GFID of a symlink is %s", got)
			}
			if got := get("glusterfs.gfid2path", "dir/File"); got != "/dir/File@" {
				t.Errorf("the path of a file is %s", got)
			}
		})
	}
}
