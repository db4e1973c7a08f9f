package sim

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// The scripts in this file are about files that a program keeps open after their removal.

// openEverywhere makes the file f with the text "old", and opens it on all bricks.
func (s *sim) openEverywhere(c *client) (fop.GFID, xlator.File) {
	g := s.create(c, "f", "old")
	r, err := c.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDWR})
	if err != nil {
		s.t.Fatal(err)
	}
	return g, r.File
}

// without runs f while the client does not reach brick i, with leases of its own.
func (c *client) without(i int, f func()) {
	time.Sleep(time.Minute)
	c.links[i].hold()
	f()
	time.Sleep(time.Minute)
	c.links[i].release()
	time.Sleep(time.Minute)
}

// overwrite writes to the beginning of an open file.
func (s *sim) overwrite(f xlator.File, text string) {
	s.t.Helper()
	if _, err := f.Writev(ctx, &fop.WritevReq{Req: req(), Data: []byte(text)}); err != nil {
		s.t.Errorf("writing %q: %v", text, err)
	}
}

// wantText reads an open file.
func (s *sim) wantText(f xlator.File, want string) {
	s.t.Helper()
	buf := make([]byte, 100)
	if r, err := f.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: buf}); err != nil {
		s.t.Errorf("reading: %v", err)
	} else if string(buf[:r.N]) != want {
		s.t.Errorf("the program reads %q, want %q", buf[:r.N], want)
	}
}

// missChmod makes a file that is open, and of which brick 0 has missed a chmod.
func (s *sim) missChmod(c *client) xlator.File {
	g, f := s.openEverywhere(c)
	c.without(0, func() {
		if _, err := c.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: g, Valid: fop.SetMode, Mode: 0o600}); err != nil {
			s.t.Fatal(err)
		}
	})
	return f
}

// Brick 0 has missed a chmod, and brick 1 the unlink. The copy without a name has all data, and goes on to get writes.
func TestUnlinkedCopyThatMissedChmod(t *testing.T) {
	script(t, kind("replica 2"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		f := s.missChmod(c)
		defer f.Close()
		c.without(1, func() { s.do(c, "rm f") })
		s.overwrite(f, "new")
		c.without(1, func() { s.wantText(f, "new") })
	})
}

// Brick 0 has missed a chmod, and brick 1 a write and the unlink. Only the copy without a name has all data.
func TestOnlyUnlinkedCopyHasAllData(t *testing.T) {
	script(t, kind("replica 2"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		f := s.missChmod(c)
		defer f.Close()
		c.without(1, func() {
			s.overwrite(f, "two")
			s.do(c, "rm f")
		})
		s.overwrite(f, "new")
		s.wantText(f, "new")
	})
}

// restarted marks brick i's copy of a file without a name, as the start of its process does (server/brick).
func (s *sim) restarted(i int, g fop.GFID) {
	blame := changes.Counters{changes.Data: changelog.Restarted, changes.Metadata: changelog.Restarted}
	if _, err := s.bricks[i].Xattrop(ctx, &fop.XattropReq{Req: asMover(), GFID: g, Op: fop.XattropAdd32,
		Deltas: []fop.Xattr{{Name: fmt.Sprint("trusted.afr.v-client-", i), Value: blame.Bytes()}}}); err != nil {
		s.t.Fatal(err)
	}
	time.Sleep(time.Minute)
}

// healUnlinked heals a file without a name. No mark may be left on its copies.
func (s *sim) healUnlinked(g fop.GFID) {
	s.t.Helper()
	h := s.healerOf(0, 950)
	o, err := h.Inode(ctx, g)
	if state, _ := h.Inspect(ctx, g); err != nil || state.Worst() != heal.Clean {
		s.t.Errorf("healing: %s, %v; heal info has %+v", o.Why, err, state)
	}
}

// Brick 1 has missed a write. Brick 0 restarts before that is healed, and still has the right copy.
func TestRestartOfOnlyGoodUnlinkedCopy(t *testing.T) {
	script(t, kind("replica 2"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		g, f := s.openEverywhere(c)
		defer f.Close()
		kept, err := s.bricks[1].Open(ctx, &fop.OpenReq{Req: req(), GFID: g}) // as in a grace period
		if err != nil {
			t.Fatal(err)
		}
		defer kept.File.Close()
		s.do(c, "rm f")
		c.without(1, func() { s.overwrite(f, "new") })
		s.restarted(0, g)
		s.wantText(f, "new")
		s.healUnlinked(g)
		c.without(0, func() { s.wantText(f, "new") })
	})
}

// Brick 1 has missed a write, and brick 0 then loses its copy and the blame. The program gets an error unless brick 1
// has been healed in between, which nobody tells its client.
func TestStaleUnlinkedCopyOutlivesGoodOne(t *testing.T) {
	for _, healed := range []bool{false, true} {
		script(t, kind("replica 2"), func(s *sim) {
			c := s.connect(0)
			defer c.Close()
			g, f := s.openEverywhere(c)
			defer f.Close()
			kept, err := s.bricks[1].Open(ctx, &fop.OpenReq{Req: req(), GFID: g}) // as in a grace period
			if err != nil {
				t.Fatal(err)
			}
			defer kept.File.Close()
			s.do(c, "rm f")
			c.without(1, func() { s.overwrite(f, "new") })
			if healed {
				s.healUnlinked(g)
			}
			c.without(0, func() {})
			if healed {
				s.wantText(f, "new")
			} else if _, err := f.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: make([]byte, 9)}); err == nil {
				t.Error("the program has read the stale copy")
			}
		})
	}
}

// Brick 1 is healed while the file still has its name, and brick 0 goes offline before the client has seen that. Once
// the file is deleted, brick 1 has the only good copy.
func TestHealedCopyIsNotTakenForStale(t *testing.T) {
	script(t, kind("replica 2"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		g, f := s.openEverywhere(c)
		defer f.Close()
		time.Sleep(time.Minute)
		c.links[1].hold()
		s.overwrite(f, "two")
		time.Sleep(time.Minute)
		s.healUnlinked(g)
		c.links[0].hold()
		defer c.links[0].release()
		c.links[1].release()
		time.Sleep(time.Minute)
		s.overwrite(f, "new")
		s.do(c, "rm f")
		time.Sleep(time.Minute)
		s.wantText(f, "new")
	})
}

// Brick 0 has no copy, and brick 1 restarts. The arbiter knows that it has missed nothing.
func TestRestartOfUnlinkedCopyBesideArbiter(t *testing.T) {
	script(t, kind("arbiter"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		g := s.create(c, "f", "old")
		time.Sleep(time.Minute) // the leases end
		c.links[0].hold()
		r, err := c.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDWR})
		if c.links[0].release(); err != nil {
			t.Fatal(err)
		}
		defer r.File.Close()
		other := s.connect(1)
		defer other.Close()
		s.do(other, "rm f")
		time.Sleep(time.Minute)
		s.restarted(1, g)
		s.healUnlinked(g)
		s.overwrite(r.File, "new")
		s.wantText(r.File, "new")
	})
}

// Each brick restarts, and is healed before the next.
func TestRestartsOfUnlinkedCopies(t *testing.T) {
	for _, name := range []string{"replica 2", "replica 3", "arbiter"} {
		script(t, kind(name), func(s *sim) {
			c := s.connect(0)
			defer c.Close()
			g, f := s.openEverywhere(c)
			defer f.Close()
			s.do(c, "rm f")
			for i := range s.bricks {
				text := fmt.Sprint("no", i)
				s.restarted(i, g)
				s.overwrite(f, text)
				time.Sleep(time.Minute) // the leases end
				s.healUnlinked(g)
				s.wantText(f, text)
			}
		})
	}
}

// openWithoutSecond has maker make the file f, which c opens while it does not reach brick 1.
func (s *sim) openWithoutSecond(c, maker *client, flags uint32) (fop.GFID, *xlator.OpenReply) {
	s.t.Helper()
	g := s.create(maker, "f", "old")
	time.Sleep(time.Minute) // the leases end
	c.links[1].hold()
	r, err := c.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: flags})
	if c.links[1].release(); err != nil {
		s.t.Fatal(err)
	}
	return g, r
}

// Brick 0 has missed a write, and brick 1 the unlink. A program has the file open on brick 0 only. That copy is healed
// without a name, as the good one goes with its own.
func TestUnlinkedCopyThatMissedWrite(t *testing.T) {
	script(t, kind("replica 2"), func(s *sim) {
		c, other := s.connect(0), s.connect(1)
		defer c.Close()
		defer other.Close()
		g, r := s.openWithoutSecond(c, other, syscall.O_RDWR)
		defer r.File.Close()
		other.without(0, func() { s.do(other, "write f new") })
		other.without(1, func() { s.do(other, "rm f") })
		s.confirmer.Inode(ctx, g)
		s.confirmer.Inode(ctx, fop.RootGFID)
		time.Sleep(time.Minute)
		s.wantText(r.File, "new")
	})
}
