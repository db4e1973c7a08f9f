package snapdir

import (
	"context"
	"sync/atomic"
	"syscall"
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

// A volume that has never asked for .snaps may have a directory with that name.
func TestRealEntryStaysVisible(t *testing.T) {
	var settings atomic.Pointer[Settings]
	settings.Store(&Settings{})
	x := Over(newVolume(), &oneSnapshot{}, &settings, func(fop.GFID) bool { return false }).(*snapdir)
	defer x.Close()
	ctx, h := t.Context(), fop.Req{Caller: &fop.Caller{}}
	mkdir := &fop.MkdirReq{Req: h, Parent: fop.RootGFID, Name: ".snaps", GFID: fop.NewGFID(), Mode: 0o755}
	if _, err := x.Mkdir(ctx, mkdir); err != nil {
		t.Fatal(err)
	}
	expect := func(s Settings, virtual bool, listed int) {
		t.Helper()
		settings.Store(&s)
		r, err := x.Lookup(ctx, &fop.LookupReq{Req: h, Parent: fop.RootGFID, Name: ".snaps"})
		if err != nil || x.isVirtual(r.Iatt.GFID) != virtual {
			t.Fatalf("with %+v, the lookup gives %+v, %v", s, r, err)
		}
		o, err := x.Opendir(ctx, &fop.OpendirReq{Req: h, GFID: fop.RootGFID})
		if err != nil {
			t.Fatal(err)
		}
		defer o.Dir.Close()
		found := 0
		err = xlator.ListAll(ctx, o.Dir, fop.ReaddirpReq{Req: h, Size: 4096}, func(entries []fop.Dirent) error {
			for _, e := range entries {
				if e.Name == ".snaps" && x.isVirtual(e.Iatt.GFID) == virtual {
					found++
				}
			}
			return nil
		})
		if err != nil || found != listed {
			t.Errorf("with %+v, it is listed %d times, want %d (%v)", s, found, listed, err)
		}
	}
	expect(Settings{Name: ".snaps"}, true, 0)
	expect(Settings{Name: ".snaps", Yields: true}, false, 1)
	expect(Settings{Name: ".snaps", Yields: true, Listed: true}, false, 1)
	if _, err := x.Rmdir(ctx, &fop.RmdirReq{Req: h, Parent: fop.RootGFID, Name: ".snaps"}); err != nil {
		t.Fatal(err)
	}
	expect(Settings{Name: ".snaps", Yields: true, Listed: true}, true, 1)
	expect(Settings{Name: ".snaps", Yields: true}, true, 0)
	if _, err := x.Mkdir(ctx, mkdir); err != syscall.EROFS {
		t.Errorf("creating it again gives %v", err)
	}
}
