package afr

import (
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// TestRemovedFileIsOpenedAgain: a file without a name is opened for reading, and its older descriptor is closed.
// A mount does that when its graph changes. The file has to stay on all bricks, or it cannot be locked.
func TestRemovedFileIsOpenedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bs := newBricks(t, 3)
		for i := range bs {
			bs[i] = &nothingPending{xlator.Pass{Child: bs[i]}}
		}
		c := bs.client(t, 1, nil)
		defer c.Close()
		old, g := create(t, c, "f")
		if _, err := c.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: fop.RootGFID, Name: "f"}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		for range 20 { // a busy client learns that the set is clean
			c.Lookup(ctx, &fop.LookupReq{Req: req(), GFID: g})
			time.Sleep(100 * time.Millisecond)
		}
		r, err := c.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDONLY})
		if err != nil {
			t.Fatal(err)
		}
		defer r.File.Close()
		old.Close()
		time.Sleep(time.Minute)
		for i, b := range bs {
			if _, err := b.Stat(ctx, &fop.StatReq{Req: req(), GFID: g}); err != nil {
				t.Errorf("brick %d: %v", i, err)
			}
		}
	})
}
