package writebehind

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// makesNothing is a brick that only pretends to create directories.
type makesNothing struct{ xlator.Xlator }

func (makesNothing) Mkdir(_ context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	r := &fop.EntryReply{PostDir: fop.Iatt{GFID: q.Parent, Type: fop.TypeDir, Nlink: 2}}
	like := fop.Iatt{Type: fop.TypeDir, Nlink: 2, Flags: fop.IattReadDelegated | fop.IattNoXattrs}
	r.Iatt = newInode(&r.PostDir, &like, q.GFID, q.Mode, q.Caller)
	allow(&r.PostDir)
	return r, nil
}

// A program that never stops creating directories does not make the mount remember them all.
func TestCoveredDirectoriesAreBounded(t *testing.T) {
	brick := newBrick(t)
	synctest.Test(t, func(t *testing.T) {
		p, _ := newNamer(t, makesNothing{brick}, 0)
		const dirs = 2 * mostCovered
		for n := range dirs {
			if _, err := p.b.Mkdir(ctx, &fop.MkdirReq{Req: p.req(), Parent: fop.RootGFID, Name: fmt.Sprint(n),
				GFID: fop.NewGFID(), Mode: 0o755, NameFree: true}); err != nil {
				t.Fatal(err)
			}
		}
		if p.b.finish(); len(p.b.dirs) > mostCovered+1 || p.buffered < dirs-4 {
			t.Errorf("%d of %d directories were buffered, and %d are remembered", p.buffered, dirs, len(p.b.dirs))
		}
	})
}
