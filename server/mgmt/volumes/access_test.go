package volumes

import (
	"fmt"
	"testing"

	"github.com/gofs/gofs/volfile/volgen"
)

func takenOver(info string) (string, error) {
	g := &volgen.Volume{Bricks: []volgen.Brick{{Path: "/data/b"}},
		Options: map[string]string{"auth.allow": volgen.AllowNone, "client.ssl": "on"}}
	err := importAccess(g, info)
	return fmt.Sprint(g.Options), err
}

// A volume of GlusterFS keeps its clients. Another one that only has its name is closed.
func TestImportAccess(t *testing.T) {
	for _, c := range []struct{ info, want string }{
		{"type=2\nbrick-0=s1:-data-b\n", "map[auth.allow:* client.ssl:on]"},
		{"auth.allow=/a(10.0.0.1)\nserver.root-squash=on\nnfs.disable=on\nbrick-1=s1:-data-b\n",
			"map[auth.allow:/a(10.0.0.1) client.ssl:on server.root-squash:on]"},
		{"auth.allow=*\nbrick-0=s1:-data-c\n", "map[auth.allow:none client.ssl:on]"},
	} {
		if got, err := takenOver(c.info); got != c.want || err != nil {
			t.Errorf("%q: %s, %v", c.info, got, err)
		}
	}
}

func FuzzImportAccess(f *testing.F) {
	f.Add("auth.allow=/a(10.0.0.1|h),/(\nbrick-0=s1:-data-b\n")
	f.Fuzz(func(_ *testing.T, info string) { takenOver(info) })
}
