package afr

import (
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
)

// TestFileComesBack: a brick has missed that a file migrated away, and the file comes back. The client dies right after
// it has made the linkto file. Nothing would tell then that the brick has the old file, unless the linkto file does
// from the beginning.
func TestFileComesBack(t *testing.T) {
	dir := fop.NewGFID()
	for name, to := range map[string]fop.Link{
		"same name":  {Parent: fop.RootGFID, Name: "f"},
		"other name": {Parent: dir, Name: "g"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				bs := newBricks(t, 3)
				c := bs.client(t, 1, nil)
				f, g := create(t, c, "f")
				f.Close()
				if _, err := c.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: fop.RootGFID, Name: "d",
					GFID: dir}); err != nil {
					t.Fatal(err)
				}
				missUnlink(t, c, "f")
				c.refuseMarks(g)
				if _, err := c.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: to.Parent, Name: to.Name, GFID: g,
					Type: fop.TypeReg, Mode: syscall.S_ISVTX}); err != nil {
					t.Fatal(err)
				}
				wantMarks(t, bs, g, "", "client-0=1,1,0", "client-0=1,1,0")
				c.Close()
			})
		})
	}
}

// TestDirectoryIsMadeAgain is the same for a directory whose removal a brick has missed. It is made again when a client
// died while it removed the directory from all subvolumes.
func TestDirectoryIsMadeAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bs := newBricks(t, 3)
		c, g := bs.client(t, 1, nil), fop.NewGFID()
		mkdir := func() {
			t.Helper()
			if _, err := c.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: fop.RootGFID, Name: "d", GFID: g}); err != nil {
				t.Fatal(err)
			}
		}
		mkdir()
		time.Sleep(3 * time.Second)
		c.links[0].SetDown(true)
		if _, err := c.Rmdir(ctx, &fop.RmdirReq{Req: req(), Parent: fop.RootGFID, Name: "d"}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(3 * time.Second)
		c.links[0].SetDown(false)
		c.refuseMarks(g)
		mkdir()
		wantMarks(t, bs, g, "", "client-0=1,1,1", "client-0=1,1,1")
		c.Close()
	})
}

// The same, and the brick's disk fails just when it is asked for the old file (rebalanced replica 3, seed 12751).
func TestFileComesBackUnseen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bs := newBricks(t, 3)
		c := bs.client(t, 1, nil)
		defer c.Close()
		f, g := create(t, c, "f")
		f.Close()
		missUnlink(t, c, "f")
		c.refuseMarks(g)
		c.links[0].SetRule(func(_ fop.Fop, q any) (a faults.Action) {
			if l, is := q.(*fop.LookupReq); is && l.GFID == g {
				a.Err = syscall.EIO
			}
			return a
		})
		if _, err := c.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: fop.RootGFID, Name: "f", GFID: g,
			Type: fop.TypeReg, Mode: syscall.S_ISVTX}); err != nil {
			t.Fatal(err)
		}
		for i := 1; i < 3; i++ {
			if got := bs.marks(t, i, g); got != "client-0=1,1,0" {
				t.Errorf("brick %d has the marks %q, want blame of brick 0", i, got)
			}
		}
	})
}

// missUnlink removes a name in the root while brick 0 is offline. The leases end before and afterwards.
func missUnlink(t *testing.T, c *client, name string) {
	t.Helper()
	time.Sleep(3 * time.Second)
	c.links[0].SetDown(true)
	if _, err := c.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: fop.RootGFID, Name: name}); err != nil {
		t.Fatal(err)
	}
	time.Sleep(3 * time.Second)
	c.links[0].SetDown(false)
}

// refuseMarks keeps the client from changing marks of an inode, as if it had died.
func (c *client) refuseMarks(g fop.GFID) {
	for _, l := range c.links {
		l.SetRule(func(op fop.Fop, q any) faults.Action {
			if x, is := q.(*fop.XattropReq); is && x.GFID == g {
				return faults.Action{Err: syscall.ENOTCONN}
			}
			return faults.Action{}
		})
	}
}

// Brick 0 has lost a file, and with it its blame of brick 1. A mknod that links the file must not create it there
// again, or the two would be a quorum that serves the old data of brick 1.
func TestLinkingMknodCreatesNoCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bs := newBricks(t, 3)
		c := bs.client(t, 1, nil)
		defer c.Close()
		f, g := create(t, c, "f")
		write(t, f, 0, "old")
		time.Sleep(3 * time.Second) // the leases end
		c.links[1].SetDown(true)
		write(t, f, 0, "new")
		f.Close()
		time.Sleep(3 * time.Second)
		if _, err := bs[0].Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: fop.RootGFID, Name: "f"}); err != nil {
			t.Fatal(err)
		}
		c.links[1].SetDown(false)
		if _, err := c.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: fop.RootGFID, Name: "g", GFID: g,
			Type: fop.TypeReg}); err != nil {
			t.Fatal(err)
		}
		if _, err := bs[0].Lookup(ctx, &fop.LookupReq{Req: req(), GFID: g}); !fop.IsGone(err) {
			t.Errorf("brick 0 has a new copy: %v", err)
		}
	})
}

// Brick 2 cannot say whether it has a previous generation, and has none. The new one is taken back from the others, and
// stays there. If it blamed itself, no copy made from it would ever be good (replica 3, seed 31895).
func TestNewCopyDoesNotBlameItself(t *testing.T) {
	for _, op := range []fop.Fop{fop.OpMkdir, fop.OpMknod} {
		t.Run(op.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				bs := newBricks(t, 3)
				c, g := bs.client(t, 1, nil), fop.NewGFID()
				defer c.Close()
				f, _ := create(t, c, "f")
				f.Close()
				missUnlink(t, c, "f") // so brick 0 is stale, and the bricks are asked
				c.links[2].SetRule(func(o fop.Fop, q any) (a faults.Action) {
					if l, is := q.(*fop.LookupReq); is && l.GFID == g || o == op {
						a.Err, a.After = syscall.EIO, true
					}
					return a
				})
				var err error
				if op == fop.OpMkdir {
					_, err = c.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: fop.RootGFID, Name: "new", GFID: g})
				} else {
					_, err = c.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: fop.RootGFID, Name: "new", GFID: g,
						Type: fop.TypeFifo})
				}
				if err == nil && op == fop.OpMknod { // brick 0 was healed, and took the place of brick 2
					wantMarks(t, bs[:2], g, "client-2=0,2,0", "client-2=0,2,0")
					return
				} else if err == nil {
					t.Fatal("one good copy of three has acknowledged a name")
				}
				if got := bs.marks(t, 2, g); got != "" {
					t.Errorf("the only copy has the marks %q", got)
				}
			})
		})
	}
}
