package afr

import (
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
)

// TestRefusedNameIsTakenBack: two disks of three are full. What the third one made would be in the way of the next
// program that makes the name: bricks would disagree about it.
func TestRefusedNameIsTakenBack(t *testing.T) {
	for name, make := range map[string]func(c *client, g fop.GFID) error{
		"Create": func(c *client, g fop.GFID) error {
			_, err := c.Create(ctx, &fop.CreateReq{Req: req(), Parent: fop.RootGFID, Name: "new", GFID: g,
				Flags: syscall.O_RDWR})
			return err
		},
		"Mkdir": func(c *client, g fop.GFID) error {
			_, err := c.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: fop.RootGFID, Name: "new", GFID: g})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				bs := newBricks(t, 3)
				c := bs.client(t, 1, nil)
				full := func(op fop.Fop, _ any) faults.Action {
					if op == fop.OpCreate || op == fop.OpMkdir {
						return faults.Action{Err: syscall.ENOSPC}
					}
					return faults.Action{}
				}
				c.links[1].SetRule(full)
				c.links[2].SetRule(full)
				if err := make(c, fop.NewGFID()); err != syscall.ENOSPC {
					t.Errorf("error %v, want ENOSPC", err)
				}
				c.links[1].SetRule(nil)
				c.links[2].SetRule(nil)
				g := fop.NewGFID()
				if err := make(c, g); err != nil {
					t.Fatalf("the name cannot be made when there is room: %v", err)
				}
				for i, b := range bs {
					a, err := b.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: "new"})
					if err != nil || a.Iatt.GFID != g {
						t.Errorf("brick %d has another inode under the name: %v", i, err)
					}
				}
				c.Close()
			})
		})
	}
}

// TestDoubtfulFileIsTakenBack: a full disk has made a file, and says that it has not. The file goes from there, too.
func TestDoubtfulFileIsTakenBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bs := newBricks(t, 3)
		c := bs.client(t, 1, nil)
		for i := 1; i < 3; i++ {
			c.links[i].SetRule(func(op fop.Fop, _ any) faults.Action {
				if op == fop.OpCreate {
					return faults.Action{Err: syscall.ENOSPC, After: i == 1}
				}
				return faults.Action{}
			})
		}
		if _, err := c.Create(ctx, &fop.CreateReq{Req: req(), Parent: fop.RootGFID, Name: "new", GFID: fop.NewGFID(),
			Flags: syscall.O_RDWR}); err != syscall.ENOSPC {
			t.Errorf("error %v, want ENOSPC", err)
		}
		for i, b := range bs {
			_, err := b.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: "new"})
			if !fop.IsGone(err) {
				t.Errorf("looking the name up on brick %d: %v", i, err)
			}
		}
		c.Close()
	})
}

// TestFrozenNames: a change that decides which names bricks refuse waits until a name is made on all of them.
func TestFrozenNames(t *testing.T) {
	for _, frozen := range []fop.Link{{Parent: fop.RootGFID}, {Parent: fop.RootGFID, Name: "new"}} {
		synctest.Test(t, func(t *testing.T) {
			bs := newBricks(t, 3)
			maker, other := bs.client(t, 1, nil), bs.client(t, 2, nil)
			maker.links[2].SetRule(func(op fop.Fop, _ any) faults.Action {
				if op == fop.OpCreate {
					return faults.Action{Delay: time.Second}
				}
				return faults.Action{}
			})
			for _, l := range other.links {
				l.SetRule(func(op fop.Fop, _ any) faults.Action {
					if op == fop.OpSetxattr {
						if _, err := bs[2].Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID,
							Name: "new"}); err != nil {
							t.Errorf("the change comes to a brick while another one has not made the name: %v", err)
						}
					}
					return faults.Action{}
				})
			}
			go func() {
				time.Sleep(time.Millisecond)
				_, err := other.Setxattr(ctx, &fop.SetxattrReq{Req: req(), GFID: fop.RootGFID, Internal: true,
					Xattrs: []fop.Xattr{{Name: "user.x", Value: []byte("x")}}, Frozen: []fop.Link{frozen}})
				if err != nil {
					t.Error(err)
				}
			}()
			create(t, maker, "new")
			synctest.Wait()
			time.Sleep(5 * time.Second)
			maker.Close()
			other.Close()
		})
	}
}
