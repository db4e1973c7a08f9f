package sim

import (
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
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

// leadingLinkto is linktoRequest with the xattr that names a subvolume. Bricks refuse that where the file itself is.
func leadingLinkto(parent fop.GFID, name string, g fop.GFID) *fop.MknodReq {
	q := linktoRequest(parent, name, g)
	q.Xattrs = []fop.Xattr{{Name: layout.LinktoXattr, Value: []byte("other\x00")}}
	return q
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
func TestConditionBesideInterruptedXattr(t *testing.T) {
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
				(&writeBackProgram{t: s.t, c: c}).check(change.do(c, g))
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
func TestContentCreatedWhileLinktoComes(t *testing.T) {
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
func TestLinktoCreatedWhileFileArrives(t *testing.T) {
	script(t, kind("replica 2"), func(s *sim) {
		c, mover, g := s.connect(0), s.connect(1), fop.NewGFID()
		defer c.Close()
		defer mover.Close()
		p := &writeBackProgram{t: s.t, c: mover}
		s.do(c, "mkdir d")
		d := s.path(c, "d")
		time.Sleep(time.Minute) // the leases end
		mover.links[1].hold()
		beforeMknod(c, func() {
			p.check(mover.Mknod(ctx, linktoRequest(d, "f", g)))
			p.check(mover.Setattr(ctx, &fop.SetattrReq{Req: asMover(), GFID: g, Valid: fop.SetMode, Mode: 0o644}))
		})
		if _, err := c.Mknod(ctx, leadingLinkto(fop.RootGFID, "l", g)); !fop.IsMoved(err) {
			t.Errorf("mknod: %v; the client has to hear that the file is here", err)
		}
		s.wantBlameless(0, g)
		mover.links[1].release()
	})
}

// Brick 1 has missed that a file arrived, and brick 0 a name in another directory. A linkto file is asked for there.
// The client hears that the file is here; ENOTCONN would reach a program while both bricks are up.
func TestLinktoBesideFileOnStaleDirectory(t *testing.T) {
	script(t, kind("replica 2"), func(s *sim) {
		c, g := s.connect(0), fop.NewGFID()
		defer c.Close()
		p := &writeBackProgram{t: s.t, c: c}
		s.do(c, "mkdir d", "mkdir e")
		d, e := s.path(c, "d"), s.path(c, "e")
		time.Sleep(time.Minute) // the leases end
		s.whileOffline(c, 1, func() {
			p.check(c.Mknod(ctx, linktoRequest(d, "f", g)))
			p.check(c.Setattr(ctx, &fop.SetattrReq{Req: asMover(), GFID: g, Valid: fop.SetMode, Mode: 0o644}))
		})
		time.Sleep(time.Minute)
		s.blameFor(e, 1, 0, changes.Entry)
		if _, err := c.Mknod(ctx, leadingLinkto(e, "l", g)); !fop.IsMoved(err) {
			t.Errorf("mknod: %v", err)
		}
	})
}

// A mover makes a FIFO or a symlink, while another client's linkto file with that GFID has come to brick 0 only. The
// mover hears EEXIST. Else healing would put the empty linkto file in the place of a symlink that was acknowledged.
func TestNodeCreatedWhileLinktoComes(t *testing.T) {
	for name, makeNode := range map[string]func(*client, fop.GFID) (*fop.EntryReply, error){
		"fifo": func(c *client, g fop.GFID) (*fop.EntryReply, error) {
			return c.Mknod(ctx, &fop.MknodReq{Req: asMover(), Parent: fop.RootGFID, Name: "n", GFID: g,
				Type: fop.TypeFifo, Mode: 0o644})
		},
		"symlink": func(c *client, g fop.GFID) (*fop.EntryReply, error) {
			return c.Symlink(ctx, &fop.SymlinkReq{Req: asMover(), Parent: fop.RootGFID, Name: "n", GFID: g,
				Target: "t"})
		},
	} {
		t.Run(name, func(t *testing.T) {
			script(t, kind("replica 2"), func(s *sim) {
				mover, other, g := s.connect(0), s.connect(1), fop.NewGFID()
				defer mover.Close()
				defer other.Close()
				s.do(mover, "mkdir d")
				d := s.path(mover, "d")
				time.Sleep(time.Minute) // the leases end
				other.links[1].misbehave(func(op fop.Fop, _ any) (a faults.Action) {
					if op == fop.OpMknod {
						a.Wait = after(800 * time.Millisecond)
					}
					return a
				})
				var linking sync.WaitGroup
				linking.Go(func() { other.Mknod(ctx, leadingLinkto(d, "l", g)) })
				time.Sleep(100 * time.Millisecond)
				if _, err := makeNode(mover, g); fop.Errno(err) != syscall.EEXIST {
					t.Errorf("the mover hears %v", err)
				}
				linking.Wait()
				s.wantBlameless(0, fop.RootGFID)
				s.wantBlameless(1, d)
			})
		})
	}
}

// A client has died when its new name had come to brick 0 only. That directory is removed, or another is renamed over
// it. The bricks agree on the name first: else brick 0 would refuse, and show the directory again when it serves alone.
func TestDirectoryGoesBesideInterruptedName(t *testing.T) {
	for name, remove := range map[string]func(c *client, parent fop.GFID) (any, error){
		"rmdir": func(c *client, parent fop.GFID) (any, error) {
			return c.Rmdir(ctx, &fop.RmdirReq{Req: req(), Parent: parent, Name: "d"})
		},
		"rename": func(c *client, parent fop.GFID) (any, error) {
			return c.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: parent, OldName: "x", NewParent: parent,
				NewName: "d"})
		},
	} {
		t.Run(name, func(t *testing.T) {
			script(t, kind("replica 2"), func(s *sim) {
				c := s.connect(0)
				defer c.Close()
				s.do(c, "mkdir p", "mkdir p/d", "mkdir p/x")
				parent, d := s.path(c, "p"), s.path(c, "p/d")
				time.Sleep(time.Minute) // the leases end
				(&writeBackProgram{t: s.t, c: c}).check(s.bricks[0].Mknod(ctx, &fop.MknodReq{Req: req(), Parent: d,
					Name: "f", GFID: fop.NewGFID(), Type: fop.TypeReg, Mode: 0o644}))
				s.leaveDirty(d)
				if _, err := remove(c, parent); fop.Errno(err) != syscall.ENOTEMPTY {
					t.Errorf("got %v, want ENOTEMPTY", err)
				}
				s.wantBlameless(0, parent)
			})
		})
	}
}

// A mover makes a small file while an old linkto file with that GFID is being removed. Brick 0 still has that when it
// is asked, and is blamed; then it makes a new inode. That must know of the blame, or it would serve alone, and blame
// brick 1 in turn (rebalanced replica 2, seed 100048327).
func TestNewCopyKnowsItsBlame(t *testing.T) {
	script(t, kind("replica 2"), func(s *sim) {
		mover, g := s.connect(0), fop.NewGFID()
		defer mover.Close()
		p := &writeBackProgram{t: s.t, c: mover}
		s.do(mover, "mkdir d", "mkdir e")
		d := s.path(mover, "d")
		p.check(mover.Mknod(ctx, linktoRequest(d, "old", g)))
		time.Sleep(time.Minute)                                            // the leases end
		s.whileOffline(mover, 0, func() { s.do(mover, "touch e/missed") }) // the set is not clean
		remove := func(i int) { s.bricks[i].Unlink(ctx, &fop.UnlinkReq{Req: asMover(), Parent: d, Name: "old"}) }
		remove(1)
		s.blameFor(d, 1, 0, changes.Entry)
		beforeMknod(mover, func() { remove(0) })
		q := linktoRequest(fop.RootGFID, "new", g)
		q.Copy = &fop.Copy{Content: []byte("content")}
		p.check(mover.Mknod(ctx, q))
		if !s.copyOf(1, g).pending[0].IsZero() && s.copyOf(0, g).pending[0].IsZero() {
			t.Error("brick 0 is blamed, and does not know it")
		}
	})
}
