package afr

import (
	"fmt"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// blameOn has brick i blame brick j for missed changes of the classes.
func (bs bricks) blameOn(t *testing.T, i, j int, g fop.GFID, classes ...changes.Class) {
	t.Helper()
	key := fmt.Sprint(changelog.KeyPrefix, "v-client-", j)
	q := &fop.XattropReq{Req: req(), GFID: g, Op: fop.XattropAdd32,
		Deltas: []fop.Xattr{{Name: key, Value: changes.One(classes...).Bytes()}}}
	if _, err := bs[i].Xattrop(ctx, q); err != nil {
		t.Fatal(err)
	}
}

// TestSplitBrainErrors: all copies of a file are blamed by the others, and all bricks are up. What needs the right copy
// says EIO, not ENOTCONN, which would send the administrator to look for a brick that is offline. All else works.
func TestSplitBrainErrors(t *testing.T) {
	const works = syscall.Errno(0)
	for _, set := range []struct {
		name string
		n    int
		opts xlator.Options
	}{
		{"two copies", 2, nil},
		{"three copies", 3, nil},
		{"arbiter", 3, xlator.Options{"arbiter-count": "1"}},
	} {
		for _, class := range []changes.Class{changes.Data, changes.Metadata} {
			data, meta := works, works
			if class == changes.Data {
				data = syscall.EIO
			} else if set.opts == nil { // else the arbiter has the right attributes, and the others are healed from it
				meta = syscall.EIO
			}
			t.Run(set.name+"/"+class.String(), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					bs := newBricks(t, set.n)
					c := bs.client(t, 1, set.opts)
					f, g := create(t, c, "f")
					write(t, f, 0, "text")
					time.Sleep(3 * time.Second)
					for i := range bs {
						for j := range c.Xlator.(*replicate).group.Storing().Each {
							if i != j {
								bs.blameOn(t, i, j, g, class)
							}
						}
					}
					c.Xlator.(*replicate).leases.Forget(g)
					want := func(what string, want syscall.Errno, err error) {
						t.Helper()
						if got := fop.Errno(err); got != want {
							t.Errorf("%s: %v, want %v", what, err, want)
						}
						time.Sleep(3 * time.Second) // without the lease of the one before
					}

					_, err := c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: "f"})
					want("lookup", works, err)
					_, err = c.Stat(ctx, &fop.StatReq{Req: req(), GFID: g})
					want("stat", works, err)
					_, err = c.Getxattr(ctx, &fop.GetxattrReq{Req: req(), GFID: g, Name: splitBrainStatus})
					want("getxattr of the split-brain's state", works, err)
					o, err := c.Open(ctx, &fop.OpenReq{Req: req(), GFID: g})
					if want("open", works, err); err == nil {
						o.File.Close()
					}
					_, err = f.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: make([]byte, 4)})
					want("read", data, err)
					_, err = f.Writev(ctx, &fop.WritevReq{Req: req(), Data: []byte("x")})
					want("write", data, err)
					_, err = c.Truncate(ctx, &fop.TruncateReq{Req: req(), GFID: g})
					want("truncate", data, err)
					_, err = c.Getxattr(ctx, &fop.GetxattrReq{Req: req(), GFID: g})
					want("getxattr", meta, err)
					_, err = c.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: g, Valid: fop.SetMode, Mode: 0o600})
					want("setattr", meta, err)

					name := c.Xlator.(*replicate).group.Names[1]
					_, err = c.Setxattr(ctx, &fop.SetxattrReq{Req: req(), GFID: g,
						Xattrs: []fop.Xattr{{Name: splitBrainChoice, Value: []byte(name)}}})
					want("choose a copy", works, err)
					_, err = f.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: make([]byte, 4)})
					want("read the chosen copy", works, err)
					_, err = c.Getxattr(ctx, &fop.GetxattrReq{Req: req(), GFID: g})
					want("getxattr of the chosen copy", works, err)
					f.Close()
					c.Close()
				})
			})
		}
	}
}

// The kernel does not read a file whose size is 0, so a split-brain has to show the size of a copy that is not empty.
func TestSplitBrainDoesNotLookEmpty(t *testing.T) {
	for empty := range 2 {
		synctest.Test(t, func(t *testing.T) {
			bs := newBricks(t, 2)
			c := bs.client(t, 1, xlator.Options{"read-subvolume-index": fmt.Sprint(empty)})
			f, g := create(t, c, "f")
			write(t, f, 0, "text")
			f.Close()
			time.Sleep(3 * time.Second)
			if _, err := bs[empty].Truncate(ctx, &fop.TruncateReq{Req: req(), GFID: g}); err != nil {
				t.Fatal(err)
			}
			bs.blameOn(t, 0, 1, g, changes.Data)
			bs.blameOn(t, 1, 0, g, changes.Data)
			r := c.Xlator.(*replicate)
			r.leases.Forget(g)
			for chosen, want := range map[int]uint64{-1: 4, empty: 0} {
				r.reader.Chosen.Choose(g, chosen)
				if a, err := c.Stat(ctx, &fop.StatReq{Req: req(), GFID: g}); err != nil || a.Iatt.Size != want {
					t.Errorf("copy %d is empty, %d is chosen: %+v, %v; want %d bytes", empty, chosen, a, err, want)
				}
			}
		})
	}
}

// TestRenameBetweenStaleCopies: each brick was offline while a name was made in one of two directories. No brick is
// right about both, though all are up. They are healed, and then a file is moved from one to the other.
func TestRenameBetweenStaleCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bs := newBricks(t, 2)
		c := bs.client(t, 1, nil)
		defer c.Close()
		var dirs [2]fop.GFID
		for i := range dirs {
			dirs[i] = fop.NewGFID()
			q := &fop.MkdirReq{Req: req(), Parent: fop.RootGFID, Name: fmt.Sprint("d", i), GFID: dirs[i], Mode: 0o755}
			if _, err := c.Mkdir(ctx, q); err != nil {
				t.Fatal(err)
			}
		}
		for i, dir := range dirs {
			time.Sleep(3 * time.Second)
			c.links[i].SetDown(true)
			q := &fop.CreateReq{Req: req(), Parent: dir, Name: "f", GFID: fop.NewGFID(), Flags: syscall.O_RDWR}
			r, err := c.Create(ctx, q)
			if err != nil {
				t.Fatal(err)
			}
			r.File.Close()
			time.Sleep(3 * time.Second)
			c.links[i].SetDown(false)
		}
		q := &fop.RenameReq{Req: req(), OldParent: dirs[0], OldName: "f", NewParent: dirs[1], NewName: "new"}
		if _, err := c.Rename(ctx, q); err != nil {
			t.Errorf("rename: %v", err)
		}
	})
}

// TestRenameOfDisputedName: a change was interrupted, and one brick of three has another file under a name. A rename
// has the name healed first, as a lookup has.
func TestRenameOfDisputedName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bs := newBricks(t, 3)
		c := bs.client(t, 1, nil)
		defer c.Close()
		f, g := create(t, c, "f")
		f.Close()
		time.Sleep(3 * time.Second)
		if _, err := bs[2].Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: fop.RootGFID, Name: "f"}); err != nil {
			t.Fatal(err)
		}
		other, err := bs[2].Create(ctx, &fop.CreateReq{Req: req(), Parent: fop.RootGFID, Name: "f",
			GFID: fop.NewGFID()})
		if err != nil {
			t.Fatal(err)
		}
		other.File.Close()
		dirty := fop.Xattr{Name: changelog.DirtyKey, Value: changes.One(changes.Entry).Bytes()}
		for _, b := range bs {
			if _, err := b.Xattrop(ctx, &fop.XattropReq{Req: req(), GFID: fop.RootGFID, Op: fop.XattropAdd32,
				Deltas: []fop.Xattr{dirty}}); err != nil {
				t.Fatal(err)
			}
		}
		q := &fop.RenameReq{Req: req(), OldParent: fop.RootGFID, OldName: "f", NewParent: fop.RootGFID, NewName: "new"}
		if r, err := c.Rename(ctx, q); err != nil || r.Iatt.GFID != g {
			t.Errorf("rename: %v, %v", r, err)
		}
	})
}
