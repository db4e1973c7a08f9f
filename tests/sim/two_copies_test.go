package sim

import (
	"encoding/binary"
	"errors"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/migrate"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// The scripts in this file are about files that migrate between sets of two bricks. One brick is a quorum there, and
// no majority outvotes what it has missed.

// Brick 0 has missed that a file migrates, and brick 1 refuses to open it. The program is sent on, and does not read
// the old copy (rebalanced replica 2, seed 84).
func TestOpenOfCopyThatMissedMigration(t *testing.T) {
	script(t, kind("replica 2"), func(s *sim) {
		c, mover := s.connect(0), s.connect(1)
		defer c.Close()
		defer mover.Close()
		g := s.create(c, "f", "old")
		mover.links[0].hold()
		time.Sleep(time.Minute) // the leases end
		if _, err := mover.Setxattr(ctx, &fop.SetxattrReq{Req: fop.Req{Caller: &fop.Caller{Role: fop.Translator}},
			GFID: g, Internal: true, Xattrs: []fop.Xattr{{Name: layout.MigratingXattr,
				Value: []byte{0}}}}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if text, err := s.read(c, g); !fop.IsMoved(err) {
			t.Errorf("the program reads %q, %v", text, err)
		}
	})
}

// openOnFirstBrick makes the file f, which a program has open on brick 0 only.
func (s *sim) openOnFirstBrick(c *client) (fop.GFID, xlator.File) {
	g := s.create(c, "f", "text")
	time.Sleep(time.Minute) // the leases end
	c.links[1].hold()
	r, err := c.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDWR})
	if c.links[1].release(); err != nil {
		s.t.Fatal(err)
	}
	return g, r.File
}

// Brick 0 has missed that a file with two names migrated away, and keeps the old copy open. The healer removes both
// names side by side, and neither looks like the last. Writes are refused all the same (rebalanced replica 2, seed
// 1028).
func TestStaleCopyWithTwoNamesKeptOpen(t *testing.T) {
	script(t, kind("replica 2"), func(s *sim) {
		c, mover := s.connect(0), s.connect(1)
		defer c.Close()
		defer mover.Close()
		_, f := s.openOnFirstBrick(c)
		defer f.Close()
		s.do(c, "ln f g")
		time.Sleep(time.Minute) // the leases end
		mover.links[0].hold()
		s.do(mover, "rm f", "rm g")
		time.Sleep(time.Minute)
		s.clinks[0].misbehave(func(op fop.Fop, _ any) (a faults.Action) {
			if op == fop.OpUnlink {
				a.Wait = after(10 * time.Millisecond)
			}
			return a
		})
		s.confirmer.Inode(ctx, fop.RootGFID)
		if names, err := listAll(s.bricks[0], fop.RootGFID, "", func() {}); err != nil || len(names) > 0 {
			t.Errorf("brick 0 keeps %v: %v", names, err)
		}
		if _, err := f.Writev(ctx, &fop.WritevReq{Req: req(), Data: []byte("lost")}); !fop.IsGone(err) {
			t.Errorf("the write: %v", err)
		}
	})
}

// A removed file is open on brick 0 only. Its program goes on writing. That leaves no blame, which would stand against
// the file if it came back by a migration (rebalanced replica 2, seed 904).
func TestRemovedOpenFileBlamesNoBrick(t *testing.T) {
	script(t, kind("replica 2"), func(s *sim) {
		c, other := s.connect(0), s.connect(1)
		defer c.Close()
		defer other.Close()
		g, f := s.openOnFirstBrick(c)
		defer f.Close()
		s.do(other, "rm f")
		_, err := f.Writev(ctx, &fop.WritevReq{Req: req(), Data: []byte("more")})
		time.Sleep(time.Minute)
		if blame := s.copyOf(0, g).pending[1]; err != nil || !blame.IsZero() {
			t.Errorf("the write: %v; brick 1 is blamed for %v", err, blame)
		}
	})
}

// Brick 0 has missed that a file migrated away. It comes back under a name in another directory. The old copy is
// removed or blamed, or programs would read it.
func TestFileComesBackBesideOldCopy(t *testing.T) {
	script(t, kind("replica 2"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		s.do(c, "mkdir d")
		g := s.create(c, "f", "old")
		time.Sleep(time.Minute) // the leases end
		c.links[0].hold()
		s.do(c, "rm f")
		c.links[0].release()
		time.Sleep(time.Minute)
		_, err := c.Mknod(ctx, &fop.MknodReq{Req: fop.Req{Caller: &fop.Caller{Role: fop.Translator}}, Parent: s.path(c,
			"d"),
			Name: "f", GFID: g, Type: fop.TypeReg, Mode: 0o644})
		if err != nil {
			t.Fatal(err)
		}
		if old := s.copyOf(0, g); old != nil && old.data != "" && s.copyOf(1, g).pending[0][changes.Data] == 0 {
			t.Error("the old copy is not blamed")
		}
	})
}

// Brick 0 has missed a directory. Distribution wants a copy of that in another place, after a rename that was
// interrupted. It is told that there is one, and no brick makes a second (rebalanced replica 2, seed 634).
func TestDirectoryCreatedBesideMissedOne(t *testing.T) {
	script(t, kind("replica 2"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		s.do(c, "mkdir p", "mkdir q")
		time.Sleep(time.Minute) // the leases end
		c.links[0].hold()
		s.do(c, "mkdir p/d")
		g := s.path(c, "p/d")
		c.links[0].release()
		time.Sleep(time.Minute)
		_, err := c.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: s.path(c, "q"), Name: "d", GFID: g, Mode: 0o755})
		if fop.Errno(err) != syscall.EEXIST {
			t.Errorf("the mkdir: %v", err)
		}
	})
}

// An editor replaces a file that brick 0 has missed a write of. That brick takes part: else its directory would be
// stale, and the next reboot of brick 1 would end in a split-brain.
func TestStaleFileIsReplacedOnBoth(t *testing.T) {
	script(t, kind("replica 2"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		s.do(c, "touch f", "write f v1")
		c.links[0].hold()
		s.do(c, "write f v2")
		c.links[0].release()
		time.Sleep(time.Minute) // the leases end
		s.do(c, "touch new", "write new v3", "mv new f")
		c.links[1].hold()
		if tree := s.tree(c); tree != "f=v3" {
			t.Errorf("brick 0 has %s", tree)
		}
	})
}

// Brick 0 has missed the removal of a file, and has no space for a mark. The healer removes the file all the same.
func TestFullBrickLosesRemovedFile(t *testing.T) {
	script(t, kind("replica 2"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		g := s.create(c, "f", "text")
		time.Sleep(time.Minute) // the leases end
		c.links[0].hold()
		s.do(c, "rm f")
		time.Sleep(time.Minute)
		s.clinks[0].misbehave(noSpace(true))
		if s.confirmer.Inode(ctx, fop.RootGFID); s.copyOf(0, g) != nil {
			t.Error("the full brick keeps the file")
		}
	})
}

// Brick 0 has missed an unlink, and has no space for the mark by which its open copy would blame itself. The copy
// keeps its name while it is open, and goes afterwards (rebalanced replica 2, seeds 12072 and 12701).
func TestStaleCopyKeptOpenOnFullBrick(t *testing.T) {
	script(t, kind("replica 2"), func(s *sim) {
		c, mover := s.connect(0), s.connect(1)
		defer c.Close()
		defer mover.Close()
		g, f := s.openOnFirstBrick(c)
		s.whileOffline(mover, 0, func() { s.do(mover, "rm f") })
		time.Sleep(time.Minute)
		s.clinks[0].misbehave(noSpace(true))
		s.confirmer.Inode(ctx, fop.RootGFID)
		c.links[0].misbehave(func(op fop.Fop, q any) (a faults.Action) { // its own healer finds no space, either
			if x, ok := q.(*fop.XattropReq); ok && x.GFID == g {
				a.Err = syscall.ENOSPC
			}
			return a
		})
		if _, err := f.Writev(ctx, &fop.WritevReq{Req: req(), Data: []byte("lost")}); !fop.IsGone(err) {
			t.Errorf("the write: %v", err)
		}
		f.Close()
		if s.confirmer.Inode(ctx, fop.RootGFID); s.copyOf(0, g) != nil {
			t.Error("the full brick keeps the file")
		}
	})
}

// A healer has died between the last two steps of a removal. The old copy has a name of the healer's only, and blames
// itself. It counts as removed, so that distribution looks for the file elsewhere (rebalanced replica 2, seed 2285).
func TestParkedCopyThatBlamesItself(t *testing.T) {
	script(t, kind("replica 2"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		g := s.create(c, "f", "old")
		time.Sleep(time.Minute) // the leases end
		own := fop.Req{Caller: &fop.Caller{Role: fop.Translator}}
		_, parked := s.clinks[0].Rename(ctx, &fop.RenameReq{Req: own, OldParent: fop.RootGFID, OldName: "f",
			NewParent: fop.RootGFID, NewName: ".gofs-heal-" + g.String()})
		_, removed := s.clinks[1].Unlink(ctx, &fop.UnlinkReq{Req: own, Parent: fop.RootGFID, Name: "f"})
		if err := errors.Join(parked, removed); err != nil {
			t.Fatal(err)
		}
		s.blameFor(g, 0, 0, changes.Data, changes.Metadata)
		if _, err := c.Lookup(ctx, &fop.LookupReq{Req: req(), GFID: g}); !fop.IsGone(err) {
			t.Errorf("the lookup: %v", err)
		}
	})
}

// A mover's first mark has come to brick 0, and not yet to brick 1, when a program links the file or removes a name.
// Both bricks have that change: either may have to serve alone next (rebalanced replica 2, seed 8553).
func TestNamesBesideMarksOfMigration(t *testing.T) {
	script(t, kind("replica 2"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		g := s.create(c, "f", "text")
		if _, err := s.bricks[0].Setxattr(ctx, &fop.SetxattrReq{Req: fop.Req{Caller: &fop.Caller{Role: fop.Translator}},
			GFID: g, Internal: true, Xattrs: []fop.Xattr{{Name: layout.MigratingXattr,
				Value: []byte{0}}}}); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Link(ctx, &fop.LinkReq{Req: req(), GFID: g, Parent: fop.RootGFID, Name: "new"}); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Unlink(ctx, &fop.UnlinkReq{Req: req(), GFID: g, Parent: fop.RootGFID, Name: "f"}); err != nil {
			t.Fatal(err)
		}
		for i, b := range s.bricks {
			for name, want := range map[string]syscall.Errno{"new": 0, "f": syscall.ENOENT} {
				_, err := b.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: name})
				if fop.Errno(err) != want {
					t.Errorf("brick %d says of %s: %v, want %v", i, name, err, want)
				}
			}
		}
	})
}

// Brick 0 was offline while a mover changed the directory's layout, and marked the file. It makes a link that brick 1
// refuses. The program is sent on: brick 1 is not made to follow.
func TestLinkOnCopyThatMissedMigration(t *testing.T) {
	script(t, kind("replica 2"), func(s *sim) {
		c, mover := s.connect(0), s.connect(1)
		defer c.Close()
		defer mover.Close()
		g := s.create(c, "f", "old")
		mover.links[0].hold()
		time.Sleep(time.Minute) // the leases end
		for of, name := range map[fop.GFID]string{fop.RootGFID: "trusted.for-the-layout", g: layout.MigratingXattr} {
			if _, err := mover.Setxattr(ctx, &fop.SetxattrReq{Req: fop.Req{Caller: &fop.Caller{Role: fop.Translator}},
				GFID: of, Internal: true, Xattrs: []fop.Xattr{{Name: name, Value: []byte{0}}}}); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Minute)
		_, err := c.Link(ctx, &fop.LinkReq{Req: req(), GFID: g, Parent: fop.RootGFID, Name: "new"})
		if !fop.IsMoved(err) {
			t.Errorf("the link: %v, want EREMCHG", err)
		}
	})
}

// linktoRequest is a mover's request for a linkto file.
func linktoRequest(parent fop.GFID, name string, g fop.GFID) *fop.MknodReq {
	own := fop.Req{Caller: &fop.Caller{Role: fop.Translator, Time: fop.TimeOf(time.Now())}}
	return &fop.MknodReq{Req: own, Parent: parent, Name: name, GFID: g, Type: fop.TypeReg, Mode: syscall.S_ISVTX}
}

// Brick 0 has missed a file's linkto file. Then the file comes with its content, under a name in another directory.
// Only brick 0 could make it, and would be healed from the empty linkto file (rebalanced replica 2, seed 11533).
func TestContentBesideMissedLinkto(t *testing.T) {
	script(t, kind("replica 2"), func(s *sim) {
		mover, g := s.connect(0), fop.NewGFID()
		defer mover.Close()
		s.do(mover, "mkdir d")
		time.Sleep(time.Minute) // the leases end
		s.whileOffline(mover, 0, func() {
			if _, err := mover.Mknod(ctx, linktoRequest(fop.RootGFID, "l", g)); err != nil {
				t.Fatal(err)
			}
		})
		q := linktoRequest(s.path(mover, "d"), "f", g)
		q.Copy = &fop.Copy{Content: []byte("content")}
		if _, err := mover.Mknod(ctx, q); fop.Errno(err) != syscall.EEXIST {
			t.Errorf("making the file: %v", err)
		}
	})
}

// A mover has died while it made a linkto file, which only brick 1 has. Then the file gets a linkto file in another
// directory. Brick 1 links its inode and brick 0 makes one: they are healed (rebalanced replica 2, seed 11462).
func TestLinktoBesideInterruptedLinkto(t *testing.T) {
	script(t, kind("replica 2"), func(s *sim) {
		c, g := s.connect(0), fop.NewGFID()
		defer c.Close()
		s.do(c, "mkdir d")
		time.Sleep(time.Minute) // the leases end
		s.leaveDirty(fop.RootGFID)
		if _, err := s.bricks[1].Mknod(ctx, linktoRequest(fop.RootGFID, "l", g)); err != nil {
			t.Fatal(err)
		}
		s.whileOffline(c, 0, func() { s.create(c, "other", "so that the set is not clean") })
		if _, err := c.Mknod(ctx, linktoRequest(s.path(c, "d"), "f", g)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		s.healSet(0)
	})
}

// A mover's new layout has come to brick 0, and not yet to brick 1, when a program changes a name that is losing its
// place. Both bricks have that change: either may have to serve alone next.
func TestNamesBesideNewLayout(t *testing.T) {
	h := req()
	h.Hash = fop.NameHash{Known: true, Sum: 200, Commit: fop.NoCommit}
	for _, change := range []struct {
		what, want string
		do         func(c *client, f fop.GFID) error
	}{
		{"create", "f=text new", func(c *client, _ fop.GFID) error {
			r, err := c.Create(ctx, &fop.CreateReq{Req: h, Parent: fop.RootGFID, Name: "new", GFID: fop.NewGFID(),
				Mode: 0o644, Flags: syscall.O_RDWR})
			if err != nil {
				return err
			}
			return r.File.Close()
		}},
		{"mkdir", "f=text new", func(c *client, _ fop.GFID) error {
			return errorOf(c.Mkdir(ctx, &fop.MkdirReq{Req: h, Parent: fop.RootGFID, Name: "new", GFID: fop.NewGFID(),
				Mode: 0o755}))
		}},
		{"mknod", "f=text new", func(c *client, _ fop.GFID) error {
			return errorOf(c.Mknod(ctx, &fop.MknodReq{Req: h, Parent: fop.RootGFID, Name: "new", GFID: fop.NewGFID(),
				Type: fop.TypeFifo, Mode: 0o644}))
		}},
		{"symlink", "f=text new", func(c *client, _ fop.GFID) error {
			return errorOf(c.Symlink(ctx, &fop.SymlinkReq{Req: h, Parent: fop.RootGFID, Name: "new",
				GFID: fop.NewGFID(), Target: "f"}))
		}},
		{"link", "f=text new=text", func(c *client, f fop.GFID) error {
			return errorOf(c.Link(ctx, &fop.LinkReq{Req: h, GFID: f, Parent: fop.RootGFID, Name: "new"}))
		}},
		{"rename", "new=text", func(c *client, _ fop.GFID) error {
			return errorOf(c.Rename(ctx, &fop.RenameReq{Req: h, OldParent: fop.RootGFID, OldName: "f",
				NewParent: fop.RootGFID, NewName: "new"}))
		}},
		{"unlink", "", func(c *client, f fop.GFID) error {
			return errorOf(c.Unlink(ctx, &fop.UnlinkReq{Req: h, GFID: f, Parent: fop.RootGFID, Name: "f"}))
		}},
	} {
		script(t, kind("replica 2"), func(s *sim) {
			c := s.connect(0)
			defer c.Close()
			f := s.create(c, "f", "text")
			s.markAsMover(s.bricks[0], fop.RootGFID, layout.Xattr, layout.Entry{Stop: 100}.Bytes())
			s.markAsMover(s.bricks[1], fop.RootGFID, layout.Xattr, layout.Entry{Stop: 300}.Bytes())
			err := change.do(c, f)
			time.Sleep(time.Minute) // the leases end
			c.links[1].hold()
			if tree := s.tree(c); err != nil || tree != change.want {
				t.Errorf("%s: %v; brick 0 has %q, want %q", change.what, err, tree, change.want)
			}
		})
	}
}

// Brick 0 has missed a new layout, and grants the lock on a name that brick 1 sends elsewhere. A mover locks that name
// on the other subvolume, and would work beside the program's rename (rebalanced replica 2, seed 14574).
func TestNameLockOnCopyThatMissedLayout(t *testing.T) {
	script(t, kind("replica 2"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		s.markAsMover(s.bricks[0], fop.RootGFID, layout.Xattr, layout.Entry{Stop: 300}.Bytes())
		s.markAsMover(s.bricks[1], fop.RootGFID, layout.Xattr, layout.Entry{Stop: 100}.Bytes())
		q := fop.EntrylkReq{Req: req(), GFID: fop.RootGFID, Domain: "names", Owner: 1, Cmd: fop.LockTry, Name: "f"}
		q.Hash = fop.NameHash{Known: true, Sum: 200, Commit: fop.NoCommit}
		if _, err := c.Entrylk(ctx, &q); !fop.IsMoved(err) {
			t.Errorf("the lock is answered with %v", err)
		}
		q.Owner, q.Hash = 2, fop.NameHash{}
		if _, err := s.bricks[0].Entrylk(ctx, &q); err != nil {
			t.Errorf("brick 0 keeps the lock: %v", err)
		}
	})
}

// markAsMover sets one of distribution's xattrs, on a brick or on a volume.
func (s *sim) markAsMover(x xlator.Xlator, g fop.GFID, name string, value []byte) {
	s.t.Helper()
	if _, err := x.Setxattr(ctx, &fop.SetxattrReq{Req: fop.Req{Caller: &fop.Caller{Role: fop.Translator}}, GFID: g,
		Internal: true, Xattrs: []fop.Xattr{{Name: name, Value: value}}}); err != nil {
		s.t.Fatal(err)
	}
}

// A program removes a file's last name beside a mover's first mark, while some other file waits for healing. Brick 1
// has no copy left that could count as good. Both bricks lose the name all the same.
func TestLastNameBesideMarksOfMigration(t *testing.T) {
	script(t, kind("replica 2"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		g := s.create(c, "f", "text")
		s.do(c, "touch other")
		c.links[1].hold()
		s.do(c, "write other text")
		c.links[1].release()
		time.Sleep(time.Minute) // the leases end
		s.markAsMover(s.bricks[0], g, layout.MigratingXattr, []byte{0})
		_, err := c.Unlink(ctx, &fop.UnlinkReq{Req: req(), GFID: g, Parent: fop.RootGFID, Name: "f"})
		if err != nil || s.copyOf(0, g) != nil {
			t.Errorf("the unlink: %v; brick 0 keeps the file: %v", err, s.copyOf(0, g) != nil)
		}
	})
}

// A program's own sticky bit is no mark of a migration: the file goes from a brick that has missed a chmod, too.
func TestStickyFileRemovedFromStaleCopy(t *testing.T) {
	script(t, kind("replica 2"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		g := s.create(c, "f", "text")
		chmod := func(mode uint32) {
			if _, err := c.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: g, Valid: fop.SetMode,
				Mode: mode}); err != nil {
				t.Fatal(err)
			}
		}
		chmod(0o1644)
		s.rest()
		s.whileOffline(c, 0, func() { chmod(0o1600) })
		s.do(c, "rm f")
		if s.named(0, place{fop.RootGFID, "f"}) {
			t.Error("brick 0 keeps the name")
		}
	})
}

// A healer makes a copy of a file that a mover has just marked. That copy refuses programs as its source does. Else it
// alone would take a chmod, and the mover's next step would end in a split-brain (rebalanced replica 2, seed 1369).
func TestHealedCopyOfMarkedFile(t *testing.T) {
	script(t, kind("replica 2"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		var g fop.GFID
		s.whileOffline(c, 0, func() {
			g = s.create(c, "f", "")
			if _, err := c.Setxattr(ctx, &fop.SetxattrReq{Req: fop.Req{Caller: &fop.Caller{Role: fop.Translator}},
				GFID: g, Internal: true, Xattrs: []fop.Xattr{{Name: layout.MigratingXattr,
					Value: []byte{0}}}}); err != nil {
				t.Fatal(err)
			}
		})
		s.healAll()
		if _, err := s.bricks[0].Stat(ctx, &fop.StatReq{Req: req(), GFID: g}); !fop.IsMoved(err) {
			t.Errorf("the new copy answers a program: %v", err)
		}
	})
}

// A mover has died when its first mark had come to brick 0 only. A program's changes come to both bricks, and none is
// blamed: either may have to serve alone next (rebalanced replica 2, seed 33840).
func TestChangesBesideMarksOfDeadMover(t *testing.T) {
	script(t, kind("replica 2"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		p := &writeBackProgram{t: s.t, c: c}
		g := s.create(c, "f", "old")
		f, err := c.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDWR})
		p.check(f, err)
		defer f.File.Close()
		s.markAsMover(s.bricks[0], g, layout.MigratingXattr, []byte{0})
		p.check(c.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: g, Valid: fop.SetMode, Mode: 0o600}))
		s.overwrite(f.File, "new")
		for i := range s.bricks {
			if has := s.copyOf(i, g); has.data != "new" || has.iatt.Mode != 0o600 || !has.pending[1-i].IsZero() {
				t.Errorf("brick %d has %q, mode %o, blame %v", i, has.data, has.iatt.Mode, has.pending)
			}
		}
	})
}

// A rename over an empty directory has come to one brick only. The healer that takes it back dies after any of its
// marks. A brick that is blamed then knows of it, and would not serve alone (rebalanced replica 2, seed 34820).
func TestBrickBlamedByHealerKnowsIt(t *testing.T) {
	for with := range 2 {
		for marks := range int32(4) {
			script(t, kind("replica 2"), func(s *sim) {
				c := s.connect(0)
				defer c.Close()
				s.do(c, "mkdir p", "mkdir p/d", "mkdir q", "mkdir q/d")
				p, q := s.path(c, "p"), s.path(c, "q")
				s.interruptedRenameOn(c, "p/d", "q/d", 0, with)
				s.blameFor(p, 1-with, with, changes.Entry)
				var stored atomic.Int32
				for _, l := range s.clinks {
					l.misbehave(func(op fop.Fop, _ any) (a faults.Action) {
						if op == fop.OpXattrop && stored.Add(1) > marks {
							a.Err = syscall.EIO
						}
						return a
					})
				}
				s.confirmer.Compare(ctx, p)
				if !s.copyOf(1-with, q).pending[with].IsZero() && s.copyOf(with, q).pending[with].IsZero() {
					t.Errorf("after %d marks brick %d is blamed, and does not know it", marks, with)
				}
			})
		}
	}
}

// A mover has died while it took its marks away, and brick 0 still has them. They note the mode that the file had. A
// program's chmod comes to both bricks, and stays when the next client ends that migration.
func TestChmodBesideNotedMode(t *testing.T) {
	script(t, kind("rebalanced replica 2"), func(s *sim) {
		c, other := s.connect(0), s.connect(1)
		defer c.Close()
		defer other.Close()
		p := &writeBackProgram{t: s.t, c: c}
		name, g := s.createOnFirstSet(c, "text")
		time.Sleep(time.Minute) // the leases end
		p.check(s.bricks[0].Setxattr(ctx, &fop.SetxattrReq{Req: asMover(), GFID: g, Internal: true, Xattrs: []fop.Xattr{
			{Name: layout.MigratingXattr, Value: binary.BigEndian.AppendUint32(nil, 0o644)},
			{Name: layout.LinktoXattr, Value: []byte(setName(&s.conf, 1) + "\x00")}}}))
		for _, b := range s.bricks[:2] {
			p.check(b.Xattrop(ctx, &fop.XattropReq{Req: asMover(), GFID: g, Op: fop.XattropAdd32,
				Deltas: []fop.Xattr{{Name: changelog.DirtyKey, Value: changes.One(changes.Metadata).Bytes()}}}))
		}
		p.check(c.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: g, Valid: fop.SetMode, Mode: 0o600}))
		time.Sleep(time.Minute)
		s.healSet(0)
		r, err := other.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: name})
		if p.check(r, err); r.Iatt.Mode != 0o600 {
			t.Errorf("the mode is %o after a chmod to 600", r.Iatt.Mode)
		}
	})
}

// The mover loses one brick of a set of two at each of its requests in turn. If the file moves at all, neither of its
// old bricks serves it any more, so either may serve alone. An application that has the file open loses nothing.
func TestMigrationNeedsBothBricks(t *testing.T) {
	for _, lost := range []int{0, 3} {
		for nth, reached := int32(0), true; reached && !t.Failed(); nth++ {
			script(t, kind("rebalanced replica 2"), func(s *sim) { reached = s.migrateLosingBrick(lost, nth) })
		}
	}
}

// migrateLosingBrick reports whether the mover sent nth requests to the lost brick.
func (s *sim) migrateLosingBrick(lost int, nth int32) bool {
	c := s.connect(0)
	defer c.Close()
	p := &writeBackProgram{t: s.t, c: c}
	name, g := s.createOnFirstSet(c, "old")
	f, err := c.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDWR})
	p.check(f, err)
	defer f.File.Close()
	time.Sleep(time.Minute) // the leases end
	mover := s.connectWith(910, xlator.Options{"decommissioned-bricks": setName(&s.conf, 0)})
	m, _ := migrate.Over(mover.volume)
	p.check(nil, m.FixLayout(ctx, fop.RootGFID))
	var sent atomic.Int32
	mover.links[lost].misbehave(func(fop.Fop, any) (a faults.Action) {
		if sent.Add(1) == nth {
			time.AfterFunc(0, mover.links[lost].hold)
			a.Wait = make(chan struct{})
		}
		return a
	})
	if nth == 0 {
		mover.links[lost].hold()
	}
	moved, _, err := m.Migrate(ctx, fop.RootGFID, name, nil)
	if mover.Close(); nth == 0 && !errors.Is(err, fop.ErrDegraded) {
		s.t.Errorf("without brick %d: moved %v, %v", lost, moved, err)
	}
	for i, b := range s.bricks[:2] {
		if _, err := b.Stat(ctx, &fop.StatReq{Req: req(), GFID: g}); moved && err == nil {
			s.t.Errorf("brick %d was lost at request %d, and brick %d still serves the file", lost, nth, i)
		}
	}
	s.overwrite(f.File, "new")
	other := s.connect(1)
	defer other.Close()
	if text, err := s.read(other, g); text != "new" {
		s.t.Errorf("brick %d was lost at request %d: read %q, %v", lost, nth, text, err)
	}
	return sent.Load() >= nth
}
