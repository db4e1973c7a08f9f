package sim

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/dht/migrate"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// One replica lacks a directory. A mover dies when just one of the two others has a part of its new layout. Programs
// can make, rename and remove names there before a heal daemon comes.
func TestLayoutOnOneReplica(t *testing.T) {
	for k := range 16 {
		leaving, late, step, dir := k&1, 1+k>>1&1, k>>2&1, fop.GFID{0: byte(k >> 3), 15: byte(50 + k>>3)}
		t.Run(fmt.Sprint(k), func(t *testing.T) {
			script(t, kind("rebalanced replica 3"), func(s *sim) {
				c := s.connect(0)
				defer c.Close()
				c.links[0].hold()
				if _, err := c.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: fop.RootGFID, Name: "d", GFID: dir,
					Mode: 0o755}); err != nil {
					s.t.Fatal(err)
				}
				m, _ := migrate.Over(c.volume)
				end, err := m.BeginMoves(ctx, dir) // as the movers of other nodes do: no client writes the layout anew
				if err != nil {
					s.t.Fatal(err)
				}
				defer end()
				s.dieInLayout(dir, leaving, late, step)
				c.links[0].release()
				for i := range 8 {
					if err := useName(c, dir, i); err != nil {
						s.t.Errorf("name %d: %v", i, err)
					}
				}
			})
		})
	}
}

// dieInLayout has a mover die while it takes the range of dir from the set that is leaving. Brick late has missed that
// step of it.
func (s *sim) dieInLayout(dir fop.GFID, leaving, late, step int) {
	c := s.connectWith(910, xlator.Options{"decommissioned-bricks": setName(&s.conf, leaving)})
	defer c.Close()
	c.links[0].hold()
	c.links[late].misbehave(func(op fop.Fop, _ any) faults.Action {
		if op != fop.OpSetxattr {
			return faults.Action{}
		}
		if step--; step >= 0 {
			return faults.Action{}
		}
		time.AfterFunc(10*time.Millisecond, c.crash)
		return faults.Action{Wait: make(chan struct{})}
	})
	m, _ := migrate.Over(c.volume)
	if err := m.FixLayout(ctx, dir); err == nil {
		s.t.Fatal("the mover has not died")
	}
}

// useName makes a file, renames it, and removes it.
func useName(c *client, dir fop.GFID, i int) error {
	old, name := fmt.Sprint("old", i), fmt.Sprint("new", i)
	r, err := c.Create(ctx, &fop.CreateReq{Req: req(), Parent: dir, Name: old, GFID: fop.GFID{0: 9, 15: byte(i)},
		Mode: 0o644, Flags: syscall.O_RDWR})
	if err != nil {
		return fmt.Errorf("create: %w", err)
	}
	r.File.Close()
	_, err = c.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: dir, OldName: old, NewParent: dir, NewName: name})
	if err != nil {
		return fmt.Errorf("rename: %w", err)
	}
	_, err = c.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: dir, Name: name})
	return err
}
