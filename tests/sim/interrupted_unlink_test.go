package sim

import (
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
)

// An unlink has come to brick 2 only, which keeps the file while it is open. Brick 0 is stale, and brick 1 away. If
// these two were healed, and brick 2 lost its copy, the others would blame each other (rebalanced replica 3, seed
// 14441).
func TestUnlinkedCopyVouchesForNothing(t *testing.T) {
	script(t, config{name: "replica 3", bricks: 3}, func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		g := s.create(c, "f", "text")
		time.Sleep(5 * time.Second) // the leases end
		own := fop.Req{Caller: &fop.Caller{Role: fop.Translator}}
		open, err := s.bricks[2].Open(ctx, &fop.OpenReq{Req: own, GFID: g})
		if err != nil {
			t.Fatal(err)
		}
		s.outdate(g, 0)
		s.bricks[2].Xattrop(ctx, &fop.XattropReq{Req: own, GFID: g, Op: fop.XattropAdd32, Deltas: []fop.Xattr{{
			Name: changelog.DirtyKey, Value: changes.One(changes.Data).Bytes()}}})
		if _, err := s.bricks[2].Unlink(ctx, &fop.UnlinkReq{Req: own, Parent: fop.RootGFID, Name: "f"}); err != nil {
			t.Fatal(err)
		}
		s.clinks[1].hold()
		s.confirmer.Inode(ctx, g)
		open.File.Close()
		s.clinks[1].release()
		time.Sleep(5 * time.Second)
		s.healAll()
		if text, err := s.read(c, g); text != "text" {
			t.Errorf("the file has %q, %v", text, err)
		}
	})
}

// Brick 0 has missed the end of a migration, and refuses programs. Brick 1 has lost the name in an unlink that was
// interrupted. Brick 2 has the only good attributes, and is asked last. The next unlink does not say that the name is
// gone (rebalanced replica 3, seed 3584).
func TestUnlinkBesideMarkedReplica(t *testing.T) {
	script(t, config{name: "replica 3", bricks: 3}, func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		g := s.create(c, "f", "text")
		c.links[0].hold()
		s.create(c, "other", "") // the set is not clean from now on
		c.links[0].release()
		time.Sleep(5 * time.Second) // the leases end
		if _, err := s.confirmer.Inode(ctx, fop.RootGFID); err != nil {
			t.Fatal(err)
		}
		own := fop.Req{Caller: &fop.Caller{Role: fop.Translator}}
		_, marked := s.bricks[0].Setxattr(ctx, &fop.SetxattrReq{Req: own, GFID: g, Internal: true,
			Xattrs: []fop.Xattr{{Name: layout.MigratingXattr, Value: []byte{0}}}})
		s.blameFor(g, 2, 0, changes.Metadata)
		s.blameFor(g, 2, 1, changes.Metadata)
		_, removed := s.bricks[1].Unlink(ctx, &fop.UnlinkReq{Req: own, Parent: fop.RootGFID, Name: "f"})
		if marked != nil || removed != nil {
			t.Fatal(marked, removed)
		}
		_, err := c.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: fop.RootGFID, Name: "f", GFID: g})
		if fop.Errno(err) != syscall.EREMCHG { // distribution clears the marks then
			t.Errorf("unlink: %v, want EREMCHG", err)
		}
	})
}

// Brick 2 is stale in the directory, and takes no part in an unlink. Brick 0 has missed a change of the file's
// attributes, and has old blame of brick 2. The unlink comes to brick 1 only, which alone knew which of the two is
// right. So the unlink has to be completed, even by those two.
func TestInterruptedUnlinkLeavesRivals(t *testing.T) {
	script(t, config{name: "replica 3", bricks: 3}, func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		g := s.create(c, "f", "text")
		time.Sleep(time.Minute) // the leases end
		s.blameFor(g, 0, 2, changes.Data, changes.Metadata)
		for i := 1; i <= 2; i++ {
			chmod := &fop.SetattrReq{Req: req(), GFID: g, Valid: fop.SetMode, Mode: 0o600}
			if _, err := s.clinks[i].Setattr(ctx, chmod); err != nil {
				t.Fatal(err)
			}
			s.blameFor(g, i, 0, changes.Metadata)
		}
		s.blameFor(fop.RootGFID, 0, 2, changes.Entry)
		s.blameFor(fop.RootGFID, 1, 2, changes.Entry)
		s.dieDuring("rm f", 1<<1, -1)
		s.healWithout(1, fop.RootGFID)
		s.wantHealedTree("")
	})
}

// An unlink has reached only brick 0. Brick 2 has the last good copy of the file, under two stale names, which the
// healer removes while brick 1 is offline. The stale copy on brick 1 does not survive.
func TestLastGoodCopyWithTwoStaleNames(t *testing.T) {
	script(t, kind("replica 3"), func(s *sim) {
		c := s.connect(0)
		s.do(c, "mkdir from", "mkdir to", "touch from/f", "write from/f old", "ln from/f from/g")
		g, from := s.path(c, "from/f"), s.path(c, "from")
		s.rest()
		s.whileOffline(c, 1, func() { s.write(c, g, "new") })
		s.whileOffline(c, 2, func() { s.do(c, "mv from/f to/f", "rm from/g") })
		c.Close()
		s.dieDuring("rm to/f", 1<<0, -1)
		s.healWithout(1, from)
		s.wantHealedTree("from to")
	})
}

// Brick 2 is stale in the directory, and brick 0 fails one lookup. The program does not notice.
func TestUnlinkAfterFailedLookup(t *testing.T) {
	script(t, kind("replica 3"), func(s *sim) {
		m := s.connect(0)
		defer m.Close()
		s.do(m, "mkdir a", "touch a/x")
		s.withoutReplica(m, 2, func() { s.do(m, "touch a/n") })
		var once sync.Once
		m.links[0].misbehave(func(_ fop.Fop, q any) (a faults.Action) {
			if l, is := q.(*fop.LookupReq); is && l.Name == "x" {
				once.Do(func() { a.Err = syscall.EIO })
			}
			return a
		})
		s.do(m, "rm a/x")
	})
}

// Two unlinks reach only brick 0. One is aborted, since the others refuse it. The other is committed, and they cannot
// replay it. So every brick blames itself, and healing merges the copies. The file whose unlink was aborted survives.
func TestEveryBrickIsOverruled(t *testing.T) {
	script(t, kind("replica 3"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		s.do(c, "touch aborted", "write aborted text", "touch committed")
		aborted, committed := s.resolve(c, "rm aborted"), s.resolve(c, "rm committed")
		for i := 1; i < 3; i++ {
			s.bricks[i].disk.Load().SetRule(func(op fop.Fop, _ any) (a faults.Action) {
				if op == fop.OpUnlink {
					a.Err = syscall.EPERM
				}
				return a
			})
			c.links[i].misbehave(func(_ fop.Fop, q any) (a faults.Action) {
				if u, ok := q.(*fop.UnlinkReq); ok && u.Name == "committed" {
					a.Wait = after(100 * time.Millisecond)
				}
				return a
			})
		}
		var both sync.WaitGroup
		both.Go(func() { committed() })
		time.Sleep(10 * time.Millisecond)
		if aborted() == nil {
			t.Error("the unlink has succeeded")
		}
		both.Wait()
		for _, b := range s.bricks {
			b.disk.Load().SetRule(nil)
		}
		time.Sleep(time.Minute)
		s.healAll()
		s.wantInTree(c, "aborted=text")
	})
}
