package afr

import (
	"errors"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// missName makes a name in dir that one brick misses, and removes it again. That brick is blamed from then on.
func missName(t *testing.T, c *client, brick int, dir fop.GFID) {
	t.Helper()
	c.links[brick].SetDown(true)
	createIn(t, c, dir, "missed")
	if _, err := c.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: dir, Name: "missed"}); err != nil {
		t.Fatal(err)
	}
	time.Sleep(3 * time.Second) // the leases end
	c.links[brick].SetDown(false)
}

// Each brick is up. One is stale in the root, and another one in a directory there. The first rmdir leaves the client
// with a lease on the root in which the first of these takes no part any more.
func TestRmdirWithTwoStaleReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newBricks(t, 3).client(t, 1, nil)
		defer c.Close()
		for brick, name := range []string{"a", "b"} {
			missName(t, c, brick, mkdir(t, c, name))
		}
		for _, name := range []string{"a", "b"} {
			if _, err := c.Rmdir(ctx, &fop.RmdirReq{Req: req(), Parent: fop.RootGFID, Name: name}); err != nil {
				t.Errorf("rmdir %s: %v", name, err)
			}
		}
	})
}

// Each brick is up, and brick 2 is stale in a directory. A client died when its mkdir had come to one of the other two.
// The next client is told what healing decides about the name, and not that bricks are offline.
func TestChangeOfDisputedName(t *testing.T) {
	changes := map[string]func(c *client, dir fop.GFID) error{
		"mkdir": func(c *client, dir fop.GFID) error {
			_, err := c.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: dir, Name: "x", GFID: fop.NewGFID(), Mode: 0o755})
			return err
		},
		"rmdir": func(c *client, dir fop.GFID) error {
			_, err := c.Rmdir(ctx, &fop.RmdirReq{Req: req(), Parent: dir, Name: "x"})
			return err
		},
		"rmdir of the directory": func(c *client, _ fop.GFID) error {
			_, err := c.Rmdir(ctx, &fop.RmdirReq{Req: req(), Parent: fop.RootGFID, Name: "d"})
			return err
		},
	}
	for what, change := range changes {
		for reached := range 2 {
			synctest.Test(t, func(t *testing.T) {
				bs := newBricks(t, 3)
				c := bs.client(t, 1, nil)
				defer c.Close()
				dir := mkdir(t, c, "d")
				missName(t, c, 2, dir)
				bs.interruptMkdir(t, &fop.MkdirReq{Req: req(), Parent: dir, Name: "x", GFID: fop.NewGFID(),
					Mode: 0o755}, reached)
				if err := change(c, dir); fop.IsDown(err) {
					t.Errorf("%s, after mkdir came to brick %d: %v", what, reached, err)
				}
				if a, b := bs.has(0, dir, "x"), bs.has(1, dir, "x"); a != b {
					t.Errorf("%s, after mkdir came to brick %d: good copies have the name: %v, %v", what, reached, a, b)
				}
			})
		}
	}
}

// A mount's process died when its mkdir had come to two bricks of three. The next process sends it again, and takes
// EEXIST for success. From then on each copy lists the name.
func TestNameMadeAgainIsOnAllCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bs := newBricks(t, 3)
		c := bs.client(t, 1, nil)
		defer c.Close()
		q := &fop.MkdirReq{Req: req(), Parent: fop.RootGFID, Name: "x", GFID: fop.NewGFID(), Mode: 0o755}
		bs.interruptMkdir(t, q, 1, 2)
		if _, err := c.Mkdir(ctx, q); fop.Errno(err) != syscall.EEXIST || !bs.has(0, fop.RootGFID, "x") {
			t.Errorf("mkdir: %v, want EEXIST; brick 0 has the name: %v", err, bs.has(0, fop.RootGFID, "x"))
		}
	})
}

// Brick 1 is offline, and a mount's process died when its change had come to one of the other two. These agree before
// the next process makes the change again, although an inode that one of them lacks cannot be made there now.
func TestRepeatedWhileBrickOffline(t *testing.T) {
	root := fop.RootGFID
	cuts := map[string]func(b xlator.Xlator) error{ // by the name that is changed
		"made": func(b xlator.Xlator) error {
			_, err := b.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: root, Name: "made", GFID: fop.NewGFID()})
			return err
		},
		"removed": func(b xlator.Xlator) error {
			_, err := b.Rmdir(ctx, &fop.RmdirReq{Req: req(), Parent: root, Name: "removed"})
			return err
		},
		"replaced": func(b xlator.Xlator) error {
			_, err := b.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: root, OldName: "new", NewParent: root,
				NewName: "replaced"})
			return err
		},
	}
	for name, cut := range cuts {
		for _, reached := range []int{0, 2} {
			synctest.Test(t, func(t *testing.T) {
				bs := newBricks(t, 3)
				c := bs.client(t, 1, nil)
				defer c.Close()
				mkdir(t, c, "removed")
				createIn(t, c, root, "replaced")
				kept := createIn(t, c, root, "new")
				time.Sleep(3 * time.Second) // the leases end
				c.links[1].SetDown(true)
				if err := cut(bs[reached]); err != nil {
					t.Fatal(err)
				}
				bs.interruptMkdir(t, &fop.MkdirReq{Parent: root}) // only the marks
				_, err := c.Decide(ctx, &fop.DecideReq{Req: req(), GFID: root, Again: name, What: fop.DecideNames})
				if a, b := bs.under(0, root, name), bs.under(2, root, name); err != nil || a != b {
					t.Errorf("%s on brick %d: %v; the name leads to %v and %v", name, reached, err, a, b)
				}
				if bs.under(0, root, "new") != kept && bs.under(0, root, "replaced") != kept {
					t.Errorf("%s on brick %d: the file that is renamed is lost", name, reached)
				}
			})
		}
	}
}

// A name whose creation was interrupted on two bricks stays if a client has changed its file there.
func TestRepeatedKeepsChangesOfOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bs := newBricks(t, 3)
		c := bs.client(t, 1, nil)
		defer c.Close()
		q := &fop.MkdirReq{Req: req(), Parent: fop.RootGFID, Name: "x", GFID: fop.NewGFID(), Mode: 0o755}
		bs.interruptMkdir(t, q, 0, 1)
		if _, err := c.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: q.GFID, Valid: fop.SetMode}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(3 * time.Second) // the leases end
		c.links[1].SetDown(true)
		c.Decide(ctx, &fop.DecideReq{Req: req(), GFID: fop.RootGFID, Again: "x", What: fop.DecideNames})
		if !bs.has(0, fop.RootGFID, "x") {
			t.Error("the directory is lost, with its acknowledged change")
		}
	})
}

// under returns what a name leads to on brick i; zero: nothing.
func (bs bricks) under(i int, dir fop.GFID, name string) (g fop.GFID) {
	if r, err := bs[i].Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir, Name: name}); err == nil {
		g = r.Iatt.GFID
	}
	return g
}

// interruptMkdir leaves what a client leaves that dies when its mkdir has come to some bricks.
func (bs bricks) interruptMkdir(t *testing.T, q *fop.MkdirReq, reached ...int) {
	t.Helper()
	var err error
	for _, i := range reached {
		_, made := bs[i].Mkdir(ctx, q)
		err = errors.Join(err, made)
	}
	for _, b := range bs {
		_, marked := b.Xattrop(ctx, &fop.XattropReq{Req: req(), GFID: q.Parent, Op: fop.XattropAdd32,
			Deltas: []fop.Xattr{{Name: changelog.DirtyKey, Value: changes.One(changes.Entry).Bytes()}}})
		err = errors.Join(err, marked)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func (bs bricks) has(i int, dir fop.GFID, name string) bool {
	_, err := bs[i].Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir, Name: name})
	return fop.Errno(err) != syscall.ENOENT && fop.Errno(err) != syscall.ESTALE
}
