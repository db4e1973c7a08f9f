package sim

import (
	"syscall"
	"testing"
	"time"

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
func TestNamelessCopyThatMissedChmod(t *testing.T) {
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
func TestOnlyNamelessCopyHasAllData(t *testing.T) {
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
