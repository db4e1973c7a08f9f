package posix

import (
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/fop"
)

// A client may know a directory's GFID from the other bricks while the mkdir is still under way here. If that then
// fails, a name that had been created in the directory would be out of everybody's reach.
func TestNoNameInDirectoryThatIsNotMade(t *testing.T) {
	tier.Root(t)
	b := serve(t, filepath.Join(t.TempDir(), "b"))
	ctx, h := t.Context(), fop.Req{Caller: &fop.Caller{}}
	parent := &fop.MkdirReq{Req: h, Parent: fop.RootGFID, Name: "parent", GFID: fop.NewGFID()}
	if _, err := b.Mkdir(ctx, parent); err != nil {
		t.Fatal(err)
	}
	p, err := b.getDir(parent.GFID)
	if err != nil {
		t.Fatal(err)
	}
	defer b.put(p)
	if _, err := b.Rmdir(ctx, &fop.RmdirReq{Req: h, Parent: fop.RootGFID, Name: "parent"}); err != nil {
		t.Fatal(err)
	}
	q := &fop.MkdirReq{Req: h, Parent: parent.GFID, Name: "d", GFID: fop.NewGFID()}
	var done atomic.Bool
	var other sync.WaitGroup
	other.Go(func() {
		for !done.Load() {
			if in := b.table.pin(q.GFID); in != nil { // as every request does first
				b.put(in)
				t.Error("a request has found the directory")
				return
			}
		}
	})
	for range 200 {
		if _, err := b.makeDir(p, q, &owner{mode: 0o755}, nil, fop.Time{}); err == nil {
			t.Error("a directory was made in one that is gone")
		}
	}
	done.Store(true)
	other.Wait()
}
