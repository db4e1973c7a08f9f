package sim

import (
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
)

// The scripts in this file are about files that have left a set of two, where one brick still has the old copy.

// asMover is the header of a mover's requests.
func asMover() fop.Req { return fop.Req{Caller: &fop.Caller{Role: fop.Translator}} }

// Brick 0 misses an unlink, while a client has the lease on the file. That client truncates it afterwards, by a name
// that its kernel still knows. Brick 0 would do that, and healing bring the file back (rebalanced replica 2, seed
// 25830).
func TestChangeOfRemovedFileUnderLease(t *testing.T) {
	script(t, kind("replica 2"), func(s *sim) {
		c, other := s.connect(0), s.connect(1)
		defer c.Close()
		defer other.Close()
		other.links[0].hold()
		g := s.create(c, "f", "text")
		s.do(other, "rm f")
		time.Sleep(100 * time.Millisecond)
		if _, err := c.Truncate(ctx, &fop.TruncateReq{Req: req(), GFID: g, Size: 1}); !fop.IsGone(err) {
			t.Errorf("the truncation: %v", err)
		}
		other.links[0].release()
		time.Sleep(time.Minute) // the leases end
		if s.healSet(0); s.tree(c) != "" {
			t.Errorf("after healing there is %q", s.tree(c))
		}
	})
}

// Brick 1 has missed that a linkto file was removed. Its disk fails when a mover asks for that GFID, to use it again.
// So mknod links the old inode there. Healing evens the two out (rebalanced replica 2, seed 33031).
func TestPreviousGenerationOnFailingDisk(t *testing.T) {
	script(t, kind("replica 2"), func(s *sim) {
		mover := s.connect(0)
		defer mover.Close()
		p := &writeBackProgram{t: s.t, c: mover}
		q := fop.MknodReq{Req: asMover(), Parent: fop.RootGFID, Name: "old", GFID: fop.NewGFID(), Type: fop.TypeReg,
			Mode: syscall.S_ISVTX}
		p.check(mover.Mknod(ctx, &q))
		s.setMtime(mover, q.GFID, 1)
		time.Sleep(time.Minute) // the leases end
		s.whileOffline(mover, 1, func() { s.do(mover, "rm old") })
		mover.links[1].misbehave(func(op fop.Fop, l any) (a faults.Action) {
			if op == fop.OpLookup && l.(*fop.LookupReq).GFID == q.GFID {
				a.Err = syscall.EIO
			}
			return a
		})
		q.Name = "new"
		p.check(mover.Mknod(ctx, &q))
		mover.links[1].misbehave(nil)
		time.Sleep(time.Minute) // the leases end
		s.healSet(0)
	})
}

// A program's write has found the old copy of a file, on brick 1 alone. Then the file comes back, by a mover that
// reaches only brick 0. The program is served from there (rebalanced replica 2, seed 1000000890).
func TestLeaseOnOldCopyAlone(t *testing.T) {
	script(t, kind("replica 2"), func(s *sim) {
		mover, c := s.connect(0), s.connect(1)
		defer mover.Close()
		defer c.Close()
		p := &writeBackProgram{t: s.t, c: mover}
		g := s.create(mover, "f", "old")
		kept, err := s.bricks[1].Open(ctx, &fop.OpenReq{Req: req(), GFID: g})
		p.check(kept, err)
		defer kept.File.Close()
		p.check(mover.Setattr(ctx, &fop.SetattrReq{Req: asMover(), GFID: g, Valid: fop.SetMode, Mode: syscall.S_ISVTX}))
		s.markAsMover(mover, g, layout.LinktoXattr, []byte("other\x00"))
		p.check(mover.Unlink(ctx, &fop.UnlinkReq{Req: asMover(), Parent: fop.RootGFID, Name: "f"}))
		time.Sleep(time.Minute) // the leases end
		mover.links[1].hold()
		if _, err := c.Truncate(ctx, &fop.TruncateReq{Req: req(), GFID: g}); !fop.IsMoved(err) {
			t.Fatalf("the old copy answers a program with %v", err)
		}
		p.check(mover.Mknod(ctx, &fop.MknodReq{Req: asMover(), Parent: fop.RootGFID, Name: "f", GFID: g,
			Type: fop.TypeReg, Mode: 0o644}))
		s.write(mover, g, "new")
		if got, err := s.read(c, g); got != "new" {
			t.Errorf("the program reads %q, %v", got, err)
		}
	})
}

// Brick 0 has missed a write, and brick 1 the unlink. A program has the file open on brick 0 alone. The good copy goes
// when the directory is healed, and the program does not read old data then.
func TestStaleCopyOutlivesGoodOne(t *testing.T) {
	script(t, kind("replica 2"), func(s *sim) {
		c, other := s.connect(0), s.connect(1)
		defer c.Close()
		defer other.Close()
		g, r := s.openWithoutSecond(c, other, syscall.O_RDONLY)
		defer r.File.Close()
		other.without(0, func() { s.write(other, g, "new") })
		other.without(1, func() { s.do(other, "rm f") })
		s.confirmer.Inode(ctx, fop.RootGFID)
		time.Sleep(time.Minute)
		buf := make([]byte, 3)
		if _, err := r.File.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: buf}); err == nil && string(buf) != "new" {
			t.Errorf("the program reads %q", buf)
		}
	})
}

// Only brick 1 has a linkto file, whose creation was interrupted. It gets a second name there, and brick 0 has no
// space. The only copy can be looked up (rebalanced replica 2, seed 1000002580).
func TestOnlyLinktoIsNotBlamed(t *testing.T) {
	script(t, kind("replica 2"), func(s *sim) {
		c, g := s.connect(0), fop.NewGFID()
		defer c.Close()
		p := &writeBackProgram{t: s.t, c: c}
		s.do(c, "mkdir d")
		time.Sleep(time.Minute) // the leases end
		s.leaveDirty(fop.RootGFID)
		p.check(s.bricks[1].Mknod(ctx, linktoRequest(fop.RootGFID, "l", g)))
		s.whileOffline(c, 0, func() { s.create(c, "other", "so that the set is not clean") })
		c.links[0].misbehave(noSpace(false))
		d := s.path(c, "d")
		p.check(c.Mknod(ctx, linktoRequest(d, "f", g)))
		p.check(c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: d, Name: "f"}))
	})
}

// Brick 0 has missed a mover's marks. The old file goes from brick 1 while a program has the lease, and brick 0 cannot
// tell its names. The program's change there is not acknowledged (rebalanced replica 2, seed 2000001609).
func TestChangeOfOldCopyOnFailingDisk(t *testing.T) {
	for _, stale := range []bool{false, true} {
		script(t, kind("replica 2"), func(s *sim) {
			c, mover := s.connect(0), s.connect(1)
			defer c.Close()
			defer mover.Close()
			p := &writeBackProgram{t: s.t, c: c}
			g := s.create(c, "f", "text")
			time.Sleep(time.Minute) // the leases end
			if stale {
				s.blameFor(g, 1, 0, changes.Metadata)
			}
			p.check(c.Truncate(ctx, &fop.TruncateReq{Req: req(), GFID: g, Size: 2}))
			mover.links[0].hold()
			s.do(mover, "rm f")
			c.links[0].misbehave(func(op fop.Fop, _ any) (a faults.Action) {
				if op == fop.OpLookup {
					a.Err = syscall.EIO
				}
				return a
			})
			if _, err := c.Truncate(ctx, &fop.TruncateReq{Req: req(), GFID: g, Size: 1}); err == nil {
				t.Errorf("blamed: %v; the truncation is acknowledged", stale)
			}
		})
	}
}

// Brick 0 has missed that a file went, and its disk cannot tell the file's names. Its copy is neither read nor changed.
func TestOldCopyWithUnreadableNames(t *testing.T) {
	script(t, kind("replica 2"), func(s *sim) {
		c, mover := s.connect(0), s.connect(1)
		defer c.Close()
		defer mover.Close()
		g := s.create(mover, "f", "old")
		mover.without(0, func() { s.do(mover, "rm f") })
		c.links[0].misbehave(func(_ fop.Fop, q any) (a faults.Action) {
			if _, ok := q.(*fop.LinksReq); ok {
				a.Err = syscall.EIO
			}
			return a
		})
		if got, err := s.read(c, g); err == nil {
			t.Errorf("the program reads %q", got)
		}
		if _, err := c.Truncate(ctx, &fop.TruncateReq{Req: req(), GFID: g}); err == nil {
			t.Error("the truncation is acknowledged")
		}
	})
}
