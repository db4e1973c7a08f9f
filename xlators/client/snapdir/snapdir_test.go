package snapdir

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/testing/xlatortest"
	"github.com/gofs/gofs/xlators/xlator"
)

func newVolume() xlator.Xlator {
	x, _ := mem.New(xlator.Env{}, nil, nil)
	return x
}

// oneSnapshot is a Catalog that counts its open graphs.
type oneSnapshot struct {
	open atomic.Int32
}

func (*oneSnapshot) List(context.Context) ([]Snapshot, error) { return []Snapshot{{1, "s"}}, nil }

func (c *oneSnapshot) Open(context.Context, Snapshot) (xlator.Xlator, error) {
	c.open.Add(1)
	return counted{newVolume(), &c.open}, nil
}

type counted struct {
	xlator.Xlator
	open *atomic.Int32
}

func (c counted) Close() error {
	c.open.Add(-1)
	return nil
}

func enabled(c Catalog) xlator.Xlator {
	var settings atomic.Pointer[Settings]
	settings.Store(&Settings{Name: ".snaps"})
	return Over(newVolume(), c, &settings, func(fop.GFID) bool { return false })
}

func TestConformance(t *testing.T) {
	xlatortest.Run(t, func(*testing.T) xlator.Xlator { return enabled(nil) }, xlatortest.DirectIO,
		xlatortest.HiddenNames, xlatortest.ACL)
}

func TestIdleGraphIsClosedAndReopened(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &oneSnapshot{}
		x, g, h := enabled(c), fop.RootGFID, fop.Req{Caller: &fop.Caller{}}
		expect := func(err error, wait time.Duration, open int32) {
			t.Helper()
			if time.Sleep(wait); err != nil || c.open.Load() != open {
				t.Fatalf("%d graphs are open, want %d (%v)", c.open.Load(), open, err)
			}
		}
		for open, name := range []string{".snaps", "s"} {
			r, err := x.Lookup(t.Context(), &fop.LookupReq{Req: h, Parent: g, Name: name})
			expect(err, 0, int32(open))
			g = r.Iatt.GFID
		}
		o, err := x.Opendir(t.Context(), &fop.OpendirReq{Req: h, GFID: g})
		expect(err, time.Hour, 1)
		expect(o.Dir.Close(), time.Hour, 0)
		_, err = x.Stat(t.Context(), &fop.StatReq{Req: h, GFID: g})
		expect(err, 0, 1)
		expect(x.Close(), 0, 0)
	})
}

func TestInodeStaysWhileTheKernelHoldsIt(t *testing.T) {
	var settings atomic.Pointer[Settings]
	var held fop.GFID
	x := Over(newVolume(), nil, &settings, func(g fop.GFID) bool { return g == held }).(*snapdir)
	cwd, listed := x.hiddenDir(fop.NewGFID()).GFID, x.hiddenDir(fop.NewGFID()).GFID
	held = cwd
	for range recentInodes {
		x.hiddenDir(fop.NewGFID())
	}
	if !x.isVirtual(cwd) || x.isVirtual(listed) {
		t.Errorf("the inode in use is known: %v; the unused one: %v", x.isVirtual(cwd), x.isVirtual(listed))
	}
	held = fop.GFID{}
	x.Forget(t.Context(), &fop.ForgetReq{Req: fop.Req{Caller: &fop.Caller{}}, GFIDs: []fop.GFID{cwd}})
	if x.isVirtual(cwd) {
		t.Error("the inode is still known after the kernel has forgotten it")
	}
}
