package sim

import (
	"errors"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/dht/migrate"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// A node dies with its mover and a brick of each set. One of the other replicas has made the new inode, or removed the
// old one, and the other has not. Programs read the file, and another mover ends the work, while the node stays
// offline.
func TestNodeDiesWithMover(t *testing.T) {
	for _, sets := range []string{"rebalanced replica 3", "rebalanced arbiter"} {
		for k := range 8 {
			missed, lags, small := []fop.Fop{fop.OpMknod, fop.OpUnlink}[k%2], 1+k/2%2, k/4 == 1
			t.Run(fmt.Sprintf("%s, replica %d misses %v, small %v", sets, lags, missed, small), func(t *testing.T) {
				script(t, kind(sets), func(s *sim) { s.nodeDiesWithMover(missed, lags, small) })
			})
		}
	}
}

func (s *sim) nodeDiesWithMover(missed fop.Fop, lags int, small bool) {
	time.Sleep(time.Minute) // on new brick processes, a placeholder takes the name (dht: retireNames)
	c := s.connect(0)
	defer c.Close()
	name, g := s.createOnFirstSet(c, "text")
	drain := xlator.Options{"decommissioned-bricks": setName(&s.conf, 0)}
	next := s.connectWith(911, drain)
	defer next.Close()
	next.links[0].hold()
	next.links[3].hold()
	time.Sleep(10 * time.Second) // the leases end

	mover := s.connectWith(910, drain)
	defer mover.Close()
	m, _ := migrate.Over(mover.volume)
	fixed := m.FixLayout(ctx, fop.RootGFID)
	for _, i := range []int{lags, 3 + lags} {
		mover.links[i].misbehave(func(op fop.Fop, _ any) (a faults.Action) {
			if op == missed {
				time.AfterFunc(50*time.Millisecond, mover.crash)
				a.Wait = make(chan struct{})
			}
			return a
		})
	}
	if small {
		m.MigrateSmall(ctx, fop.RootGFID, migrate.Group{From: 0, To: 1, Names: []string{name}})
	} else {
		m.Migrate(ctx, fop.RootGFID, name, nil)
	}
	c.links[0].hold()
	c.links[3].hold()
	time.Sleep(10 * time.Second)

	if text, err := s.read(c, g); text != "text" {
		s.t.Errorf("a program reads %q, %v", text, err)
	}
	m, _ = migrate.Over(next.volume)
	fixed = errors.Join(fixed, m.FixLayout(ctx, fop.RootGFID))
	_, _, moved := m.Migrate(ctx, fop.RootGFID, name, nil)
	if err := errors.Join(fixed, moved, m.Arrange(ctx, fop.RootGFID)); err != nil {
		s.t.Errorf("the next mover: %v", err)
	}
	if text, err := s.read(c, g); text != "text" || s.copyOf(4, g) == nil {
		s.t.Errorf("after the next mover a program reads %q, %v; or the file has not moved", text, err)
	}
}

// Data brick 0 has missed that a linkto file went, and data brick 1 has no space. A new one with that GFID would have
// its only good copy on the arbiter, and healing would remove it. So it is not made (rebalanced arbiter, seed 37578).
func TestLinktoIsNotCreatedOnArbiterAlone(t *testing.T) {
	script(t, kind("arbiter"), func(s *sim) {
		c, g := s.connect(0), fop.NewGFID()
		defer c.Close()
		p := &writeBackProgram{t: s.t, c: c}
		s.do(c, "mkdir d")
		p.check(c.Mknod(ctx, linktoRequest(fop.RootGFID, "l", g)))
		time.Sleep(time.Minute) // the leases end
		s.whileOffline(c, 0, func() { s.do(c, "rm l") })
		c.links[1].misbehave(noSpace(false))
		d := s.path(c, "d")
		if _, err := c.Mknod(ctx, linktoRequest(d, "f", g)); err == nil {
			t.Error("the linkto file was made")
		}
		if _, err := c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: d, Name: "f"}); !fop.IsGone(err) {
			t.Errorf("a lookup of its name: %v", err)
		}
		c.links[1].misbehave(nil)
		p.check(c.Mknod(ctx, linktoRequest(d, "f", g)))
	})
}

// One data brick cannot say whether it has a previous generation, and the other one fails to make the file. The first
// would be blamed from the beginning, and so no good copy would store data (rebalanced arbiter, seed 100012936).
func TestFileIsNotCreatedOnDoubtedBrickAndArbiter(t *testing.T) {
	script(t, kind("arbiter"), func(s *sim) {
		c, g := s.connect(0), fop.NewGFID()
		defer c.Close()
		s.do(c, "mkdir d")
		time.Sleep(time.Minute)                                    // the leases end
		s.whileOffline(c, 2, func() { s.do(c, "touch d/missed") }) // the set is not clean
		c.links[0].misbehave(noSpace(false))
		c.links[1].misbehave(func(_ fop.Fop, q any) (a faults.Action) {
			if look, is := q.(*fop.LookupReq); is && look.GFID == g {
				a.Err = syscall.EIO
			}
			return a
		})
		q := linktoRequest(fop.RootGFID, "f", g)
		q.Copy = &fop.Copy{Content: []byte("content")}
		if _, err := c.Mknod(ctx, q); err == nil {
			t.Error("the file was made")
		}
		c.links[0].misbehave(nil) // one failing disk alone does not keep it from being made
		if _, err := c.Mknod(ctx, q); err != nil {
			t.Errorf("with one good data brick: %v", err)
		}
		c.links[1].misbehave(nil)
	})
}

// The copies of a file differ, as it is being changed, and a lookup asks for them again. By then one brick has another
// inode under the name, and the other one's disk fails. The name is looked up anew (rebalanced arbiter, 100026083).
func TestLookupOfReplacedFileBesideFailingDisk(t *testing.T) {
	script(t, kind("arbiter"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		s.do(c, "mkdir d", "touch f")
		g := s.path(c, "f")
		time.Sleep(time.Minute)                                    // the leases end
		s.whileOffline(c, 2, func() { s.do(c, "touch d/missed") }) // the set is not clean
		s.bricks[0].Setattr(ctx, &fop.SetattrReq{Req: asMover(), GFID: g, Valid: fop.SetMode, Mode: 0o400})
		answers := []syscall.Errno{syscall.ESTALE, syscall.EIO} // the bricks are asked one after the other
		for _, l := range c.links[:2] {
			l.misbehave(func(_ fop.Fop, q any) (a faults.Action) {
				if look, is := q.(*fop.LookupReq); is && look.GFID == g && len(answers) > 0 {
					a.Err, answers = answers[0], answers[1:]
				}
				return a
			})
		}
		_, err := c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: "f"})
		if err != nil || len(answers) > 0 {
			t.Errorf("lookup: %v; answers that were not asked for: %v", err, answers)
		}
		s.do(c, "rm f")
	})
}

// A file is linked to a name that it has. One brick refuses for the layout, and the others' disks fail. Distribution
// would take a link that is half done for its own, and report success (rebalanced arbiter, seed 100043050).
func TestLinkToOwnNameIsNotHalfDone(t *testing.T) {
	script(t, kind("arbiter"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		s.do(c, "touch f")
		g := s.path(c, "f")
		time.Sleep(time.Minute) // the leases end
		for i, errno := range []syscall.Errno{syscall.EREMCHG, syscall.EIO, syscall.EIO} {
			c.links[i].misbehave(func(op fop.Fop, _ any) (a faults.Action) {
				if op == fop.OpLink {
					a.Err = errno
				}
				return a
			})
		}
		_, err := c.Link(ctx, &fop.LinkReq{Req: req(), GFID: g, Parent: fop.RootGFID, Name: "f"})
		if err == nil || fop.IsHalfDone(err) {
			t.Errorf("link: %v, want a definite failure", err)
		}
	})
}

// Brick 0 has missed that an inode went, and that inode blames brick 2. Brick 1 cannot make a new one with the GFID.
// Made on the other two, it would have no good copy, and healing would remove it (rebalanced replica 3, 100029809).
func TestPreviousGenerationBlamesTheOnlyNewCopy(t *testing.T) {
	for _, typ := range []fop.FileType{fop.TypeReg, fop.TypeFifo} {
		for _, full := range []bool{false, true} {
			t.Run(fmt.Sprintf("type %d, full %t", typ, full), func(t *testing.T) {
				script(t, kind("replica 3"), func(s *sim) { s.makeBesideBlamingInode(typ, full) })
			})
		}
	}
}

// makeBesideBlamingInode is that scene. Brick 1 is full, or else stale in the directory.
func (s *sim) makeBesideBlamingInode(typ fop.FileType, full bool) {
	c, g := s.connect(0), fop.NewGFID()
	defer c.Close()
	mknod := func(dir string) error {
		q := linktoRequest(s.path(c, dir), "f", g)
		q.Type = typ
		return errorOf(c.Mknod(ctx, q))
	}
	s.do(c, "mkdir old", "mkdir new")
	if err := mknod("old"); err != nil {
		s.t.Fatal(err)
	}
	time.Sleep(time.Minute) // the leases end
	s.whileOffline(c, 0, func() { s.do(c, "rm old/f") })
	s.blameFor(g, 0, 2, changes.Data, changes.Metadata)
	if full {
		c.links[1].misbehave(noSpace(false))
	} else {
		s.whileOffline(c, 1, func() { s.do(c, "touch new/missed") })
	}
	made := mknod("new")
	if made != nil && !full {
		s.t.Errorf("mknod with three sound bricks: %v", made)
	}
	c.links[1].misbehave(nil)
	time.Sleep(time.Minute)
	s.healAll()
	_, found := c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: s.path(c, "new"), Name: "f"})
	if (made == nil) != (found == nil) {
		s.t.Errorf("mknod: %v; a lookup after healing: %v", made, found)
	}
}

// All bricks have a linkto file when a client asks, which wants a second name for it. Two lose it before the mknod, and
// make it anew. The third one's copy has other times, until it is healed (rebalanced replica 3, seed 100030864).
func TestLinktoGoesBeforeItsSecondName(t *testing.T) {
	script(t, kind("replica 3"), func(s *sim) {
		c, other, g := s.connect(0), s.connect(1), fop.NewGFID()
		defer c.Close()
		defer other.Close()
		p := &writeBackProgram{t: s.t, c: c}
		s.do(c, "mkdir old", "mkdir new")
		p.check(c.Mknod(ctx, linktoRequest(s.path(c, "old"), "f", g)))
		time.Sleep(time.Minute) // the leases end
		other.links[2].hold()
		s.do(other, "touch old/missed") // the set is not clean
		removed := make(chan struct{})
		for _, l := range c.links {
			l.misbehave(func(op fop.Fop, _ any) (a faults.Action) {
				if op == fop.OpMknod {
					a.Wait = removed
				}
				return a
			})
		}
		time.AfterFunc(100*time.Millisecond, func() {
			defer close(removed)
			s.do(other, "rm old/f")
		})
		p.check(c.Mknod(ctx, linktoRequest(s.path(c, "new"), "f", g)))
		time.Sleep(time.Minute)
		s.healAll()
		mtimes := map[fop.Time]bool{}
		for _, b := range s.bricks {
			r, err := b.Stat(ctx, &fop.StatReq{Req: req(), GFID: g})
			p.check(r, err)
			mtimes[r.Iatt.Mtime] = true
		}
		if len(mtimes) != 1 {
			t.Errorf("after healing the copies have the mtimes %v", mtimes)
		}
	})
}
