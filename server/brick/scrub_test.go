package brick

import (
	"testing"

	"github.com/gofs/gofs/internal/rules/throttle"
	"github.com/gofs/gofs/server/brick/stack"
	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/brick/posix"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

func TestScrubResumesWithinFile(t *testing.T) {
	tier.Root(t)
	x, err := posix.New(xlator.Env{}, xlator.Options{"directory": t.TempDir(), "bitrot": "on"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer x.Close()
	files := []fop.GFID{{1, 9}, {7, 1}, {7, 2}, {255, 1}}
	for _, g := range files {
		if _, err := x.Mknod(t.Context(), &fop.MknodReq{Parent: fop.RootGFID, Name: g.String(), GFID: g,
			Type: fop.TypeReg, Copy: &fop.Copy{Content: make([]byte, 10000)}}); err != nil {
			t.Fatal(err)
		}
	}
	b := &process{stack: &stack.Stack{Posix: x}, throttle: throttle.NewAccount()}
	for cursor, bytes := range map[string]uint64{"": 40000, files[1].String() + "/-1": 20000,
		files[2].String() + "/8192": 20000 - 8192} {
		p := &part{}
		p.progress.Cursor = cursor
		if err := b.scrub(t.Context(), p); err != nil || p.progress.Bytes != bytes ||
			p.progress.Total != p.progress.Files {
			t.Errorf("from %q: %+v, %v; want %d bytes", cursor, p.progress, err, bytes)
		}
	}
}
