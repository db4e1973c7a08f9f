package brick

import (
	"strings"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

func TestDescribeConflict(t *testing.T) {
	long := strings.Repeat("x", maxShownDir)
	for _, c := range []struct{ dir, name, path, original string }{
		{"/", "é.txt", "/é.txt", "/é.txt"},
		{"/a\n", "\x1b\"\xff", `/a\n/\x1b\"\xff`, `/a\n/\x1b\"\xff`},
		{"/lost+found", "f", "/lost+found/f", ""},
		{"/", long[:255], "/" + long[:232], "/" + long[:232] + "..."},
		{"/" + long, "f", "..." + long + "/f", "..." + long + "/f"},
	} {
		got := describeConflict(c.dir, fop.ConflictName(c.name, fop.RootGFID))
		if got.Path != c.path+".gofs-conflict-00000001" || got.Original != c.original {
			t.Errorf("%q in %q: %+v", c.name, c.dir, got)
		}
	}
}
