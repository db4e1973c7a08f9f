package sim

import (
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/xlators/faults"
	"github.com/gofs/gofs/xlators/fop"
)

// In a set of two either brick may have to serve alone next. The scripts in this file have one brick refuse what the
// other one does, through no fault of its own. It must not be blamed for that.

// wantBlameless checks that brick i's copy of g is not blamed by the other one.
func (s *sim) wantBlameless(i int, g fop.GFID) {
	s.t.Helper()
	if _, err := s.bricks[1-i].Lookup(ctx, &fop.LookupReq{Req: asMover(), GFID: g}); fop.IsGone(err) {
		return
	}
	if blame := s.copyOf(1-i, g).pending[i]; !blame.IsZero() {
		s.t.Errorf("brick %d is blamed: %v", i, blame)
	}
}

// beforeMknod calls f once, before the client's next mknod comes to any brick.
func beforeMknod(c *client, f func()) {
	var first sync.Once
	for _, l := range c.links {
		l.misbehave(func(op fop.Fop, _ any) (a faults.Action) {
			if op == fop.OpMknod {
				first.Do(func() { time.AfterFunc(0, f) })
				a.Wait = after(500 * time.Millisecond)
			}
			return a
		})
	}
}

// A client has died when its xattr had come to brick 0 only. The next change depends on whether the xattr is there. It
// comes to both bricks (rebalanced replica 2, seed 100003642).
func TestConditionBesideCutXattr(t *testing.T) {
	set := func(flags uint32) func(*client, fop.GFID) (any, error) {
		return func(c *client, g fop.GFID) (any, error) {
			return c.Setxattr(ctx, &fop.SetxattrReq{Req: req(), GFID: g, Flags: flags,
				Xattrs: []fop.Xattr{{Name: "user.x", Value: []byte("new")}}})
		}
	}
	for _, change := range []struct {
		name, want string
		do         func(*client, fop.GFID) (any, error)
	}{
		{"create", "new", set(unix.XATTR_CREATE)},
		{"replace", "new", set(unix.XATTR_REPLACE)},
		{"remove", "", func(c *client, g fop.GFID) (any, error) {
			return c.Removexattr(ctx, &fop.RemovexattrReq{Req: req(), GFID: g, Names: []string{"user.x"}})
		}},
	} {
		t.Run(change.name, func(t *testing.T) {
			script(t, kind("replica 2"), func(s *sim) {
				c := s.connect(0)
				defer c.Close()
				g := s.create(c, "f", "text")
				time.Sleep(time.Minute) // the leases end
				s.markAsMover(s.bricks[0], g, "user.x", []byte("old"))
				(&earlyProgram{t: s.t, c: c}).check(change.do(c, g))
				for i, b := range s.bricks {
					s.wantBlameless(i, g)
					r, err := b.Lookup(ctx, &fop.LookupReq{Req: req(), GFID: g, Want: []string{"user.x"}})
					if err != nil {
						t.Fatal(err)
					}
					if got, _ := fop.XattrOf(r.Xattrs, "user.x"); string(got) != change.want {
						t.Errorf("brick %d has %q, want %q", i, got, change.want)
					}
				}
			})
		})
	}
}

// A mover makes a small file with its content. Another client's linkto file with that GFID has just come to brick 0.
// The file is made on neither brick (rebalanced replica 2, seed 100002956).
func TestContentMadeWhileLinktoComes(t *testing.T) {
	script(t, kind("replica 2"), func(s *sim) {
		mover, g := s.connect(0), fop.NewGFID()
		defer mover.Close()
		s.do(mover, "mkdir d")
		d := s.path(mover, "d")
		time.Sleep(time.Minute) // the leases end
		beforeMknod(mover, func() { s.bricks[0].Mknod(ctx, linktoRequest(d, "l", g)) })
		q := linktoRequest(fop.RootGFID, "f", g)
		q.Copy = &fop.Copy{Content: []byte("content")}
		if _, err := mover.Mknod(ctx, q); fop.Errno(err) != syscall.EEXIST {
			t.Errorf("mknod: %v; the mover has to hear that the GFID is in use", err)
		}
		if _, err := s.bricks[1].Lookup(ctx, &fop.LookupReq{Req: asMover(), GFID: g}); !fop.IsGone(err) {
			t.Errorf("brick 1 keeps the file: %v", err)
		}
		s.bricks[0].Unlink(ctx, &fop.UnlinkReq{Req: asMover(), Parent: d, Name: "l"})
	})
}

// A client's linkto file is on its way while the file itself arrives, on brick 0 only. Brick 1 would make the linkto
// file. Brick 0 has the only data, and is not blamed (rebalanced replica 2, seed 100003777).
func TestLinktoMadeWhileFileArrives(t *testing.T) {
	script(t, kind("replica 2"), func(s *sim) {
		c, mover, g := s.connect(0), s.connect(1), fop.NewGFID()
		defer c.Close()
		defer mover.Close()
		p := &earlyProgram{t: s.t, c: mover}
		s.do(c, "mkdir d")
		d := s.path(c, "d")
		time.Sleep(time.Minute) // the leases end
		mover.links[1].hold()
		beforeMknod(c, func() {
			p.check(mover.Mknod(ctx, linktoRequest(d, "f", g)))
			p.check(mover.Setattr(ctx, &fop.SetattrReq{Req: asMover(), GFID: g, Valid: fop.SetMode, Mode: 0o644}))
		})
		q := linktoRequest(fop.RootGFID, "l", g)
		q.Xattrs = []fop.Xattr{{Name: layout.LinktoXattr, Value: []byte("other\x00")}}
		if _, err := c.Mknod(ctx, q); !fop.IsMoved(err) {
			t.Errorf("mknod: %v; the client has to hear that the file is here", err)
		}
		s.wantBlameless(0, g)
		mover.links[1].release()
	})
}
