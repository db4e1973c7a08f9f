package sim

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
)

// renameBackAndOn leaves p/x as the acknowledged name of a directory. Brick old still has it as q/x, and votes in q:
//
//  1. Brick stale misses mv r/x q/x.
//  2. mv q/x r/x comes to brick cut only. So that one and brick stale have r/x.
//  3. These two acknowledge mv r/x p/x.
func (s *sim) renameBackAndOn(c *client, stale, cut, old int, beforeCut func()) (p, q fop.GFID) {
	s.do(c, "mkdir p", "mkdir q", "mkdir r", "mkdir r/x", "touch r/x/f")
	p, q, r := s.path(c, "p"), s.path(c, "q"), s.path(c, "r")
	time.Sleep(time.Minute) // the leases end
	beforeCut()
	s.whileOffline(c, stale, func() {
		s.do(c, "mv r/x q/x")
		time.Sleep(time.Minute)
		c.links[old].misbehave(refuse(fop.OpRename))
		if _, err := c.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: q, OldName: "x", NewParent: r,
			NewName: "x"}); err == nil {
			s.t.Fatal("one brick of three has acknowledged a rename")
		}
		c.links[old].misbehave(nil)
	})
	s.whileOffline(c, old, func() { s.do(c, "mv r/x p/x") })
	return p, q
}

func (s *sim) wantRenamed(c *client) {
	s.t.Helper()
	s.healAll()
	if got, want := s.tree(c), "p p/x p/x/f q r"; got != want {
		s.t.Errorf("after healing there are %s, want %s", got, want)
	}
}

// The healer comes to q first. The acknowledged rename stays.
func TestRenameAfterInterruptedRenameBack(t *testing.T) {
	eachOrder(t, func(s *sim, stale, cut, old int) {
		c := s.connect(0)
		defer c.Close()
		_, q := s.renameBackAndOn(c, stale, cut, old, func() {})
		s.confirmer.Inode(ctx, q)
		s.wantRenamed(c)
	})
}

// Brick cut has an old blame in q, so that brick old is the only voter there. If refuses, brick stale cannot rename
// while q is healed. Then p is healed.
func onlyVoterHasOldName(t *testing.T, refuses bool) {
	eachOrder(t, func(s *sim, stale, cut, old int) {
		c := s.connect(0)
		defer c.Close()
		p, q := s.renameBackAndOn(c, stale, cut, old, func() {
			s.whileOffline(c, cut, func() { s.do(c, "mkdir q/n", "rmdir q/n") })
		})
		if refuses {
			s.clinks[stale].misbehave(refuse(fop.OpRename))
		}
		s.confirmer.Inode(ctx, q)
		s.clinks[stale].misbehave(nil)
		s.confirmer.Inode(ctx, p)
		s.wantRenamed(c)
	})
}

func TestOnlyVoterHasOldName(t *testing.T) { onlyVoterHasOldName(t, false) }
func TestHalfUndoneRename(t *testing.T)    { onlyVoterHasOldName(t, true) }

// A rename has come to bricks 1 and 2, and a file under the old name to the arbiter only. Healing ends.
func TestOldNameOnArbiterOnly(t *testing.T) {
	script(t, kind("arbiter"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		s.do(c, "mkdir p", "mkdir q", "mkdir q/x")
		p, q := s.path(c, "p"), s.path(c, "q")
		time.Sleep(time.Minute) // the leases end
		s.leaveRename(fop.RenameReq{OldParent: q, OldName: "x", NewParent: p, NewName: "d"}, 1, 2)
		for _, i := range []int{1, 2} {
			s.blameFor(p, i, 0, changes.Entry)
		}
		s.blameFor(q, 0, 1, changes.Entry)
		s.blameFor(q, 2, 1, changes.Entry)
		if _, err := s.clinks[2].Mknod(ctx, &fop.MknodReq{Req: req(), Parent: q, Name: "x", GFID: fop.NewGFID(),
			Type: fop.TypeReg}); err != nil {
			t.Fatal(err)
		}
		s.confirmer.Inode(ctx, q)
		s.healAll()
		s.checkEqual(0)
	})
}

// leaveRename leaves what a client does that dies in a rename: the parents are dirty, and only some bricks have it.
func (s *sim) leaveRename(q fop.RenameReq, bricks ...int) {
	s.t.Helper()
	s.leaveDirty(q.OldParent)
	s.leaveDirty(q.NewParent)
	for _, i := range bricks {
		q.Req = req()
		if _, err := s.clinks[i].Rename(ctx, &q); err != nil {
			s.t.Fatal(err)
		}
	}
}

// interruptedRenameOn is leaveRename by paths, onto a directory that exists. That is dirty, too, if it is replaced.
func (s *sim) interruptedRenameOn(c *client, from, to string, flags uint32, bricks ...int) {
	s.t.Helper()
	q := fop.RenameReq{Flags: flags}
	q.OldParent, q.OldName = s.split(c, from)
	q.NewParent, q.NewName = s.split(c, to)
	target := s.path(c, to)
	time.Sleep(time.Minute) // the leases end
	if flags != fop.RenameExchange {
		s.leaveDirty(target)
	}
	s.leaveRename(q, bricks...)
}

// wantInTree heals, and checks that the listing of the volume has all these parts.
func (s *sim) wantInTree(c *client, parts ...string) {
	s.t.Helper()
	s.healAll()
	got := s.tree(c) + " "
	for _, part := range parts {
		if !strings.Contains(got, part) {
			s.t.Errorf("after healing, %q is missing: %s", part, got)
		}
	}
}

// A rename over an empty directory has come to two bricks. One of them misses a name in the new parent. The third one
// is offline while the old name is used again. The renamed directory keeps its file.
func TestOldNameUsedAgain(t *testing.T) {
	eachOrder(t, func(s *sim, without, with, stale int) {
		c := s.connect(0)
		defer c.Close()
		s.do(c, "mkdir p", "mkdir p/d", "mkdir q", "mkdir q/x", "touch q/x/f", "write q/x/f text")
		p := s.path(c, "p")
		s.interruptedRenameOn(c, "q/x", "p/d", 0, with, stale)
		s.whileOffline(c, stale, func() { s.do(c, "touch p/n") })
		s.whileOffline(c, without, func() { s.do(c, "mkdir q/x") })
		s.confirmer.Inode(ctx, p)
		s.wantInTree(c, "=text")
	})
}

// The same within one directory, and the old name stays free. The directory does not get both names.
func TestInterruptedRenameOverEmptyDirectory(t *testing.T) {
	eachOrder(t, func(s *sim, _, with, stale int) {
		c := s.connect(0)
		defer c.Close()
		s.do(c, "mkdir p", "mkdir p/d", "mkdir p/x", "touch p/x/f", "write p/x/f text")
		s.interruptedRenameOn(c, "p/x", "p/d", 0, with, stale)
		s.whileOffline(c, stale, func() { s.do(c, "touch p/n") })
		s.confirmer.Inode(ctx, s.path(c, "p"))
		s.wantInTree(c, "p/d ", "=text")
	})
}

// An exchange of a full and an empty directory has come to one brick or two. Both directories stay.
func TestInterruptedExchangeOfDirectories(t *testing.T) {
	for count := 1; count <= 2; count++ {
		eachOrder(t, func(s *sim, _, second, stale int) {
			c := s.connect(0)
			defer c.Close()
			s.do(c, "mkdir p", "mkdir p/d", "touch p/d/f", "write p/d/f text", "mkdir p/x")
			s.interruptedRenameOn(c, "p/d", "p/x", fop.RenameExchange, []int{second, stale}[:count]...)
			s.whileOffline(c, stale, func() { s.do(c, "touch p/n") })
			s.wantInTree(c, "p/d ", "p/x ", "=text")
		})
	}
}

// Such an exchange has come to one brick. While that is offline, the empty directory gets a file. No file is lost.
func TestFileCreatedAfterInterruptedExchange(t *testing.T) {
	eachOrder(t, func(s *sim, with, _, stale int) {
		c := s.connect(0)
		defer c.Close()
		s.do(c, "mkdir p", "mkdir p/d", "touch p/d/f", "write p/d/f one", "mkdir p/x")
		p := s.path(c, "p")
		s.interruptedRenameOn(c, "p/d", "p/x", fop.RenameExchange, with)
		s.whileOffline(c, with, func() { s.do(c, "touch p/x/g", "write p/x/g two") })
		s.whileOffline(c, stale, func() { s.do(c, "touch p/n") })
		s.confirmer.Inode(ctx, p)
		s.wantInTree(c, "=one", "=two")
	})
}

// A rename over an empty directory has come to one brick, whose disk cannot list the renamed directory. Healing ends.
func TestInterruptedRenameOfUnlistableDirectory(t *testing.T) {
	eachOrder(t, func(s *sim, with, _, stale int) {
		c := s.connect(0)
		defer c.Close()
		s.do(c, "mkdir p", "mkdir p/d", "mkdir p/x", "touch p/x/f")
		x := s.path(c, "p/x")
		s.interruptedRenameOn(c, "p/x", "p/d", 0, with)
		s.whileOffline(c, stale, func() { s.do(c, "touch p/n") })
		s.clinks[with].misbehave(func(_ fop.Fop, q any) (a faults.Action) {
			if o, is := q.(*fop.OpendirReq); is && o.GFID == x {
				a.Err = syscall.EIO
			}
			return a
		})
		s.wantInTree(c, "p/d")
	})
}

// A rename over an empty directory has come to one brick, and so has an rmdir of its old parent, which fails. That
// parent does not count as removed. A later rename of the directory under the new name stays.
func TestInterruptedRenameAndInterruptedRmdir(t *testing.T) {
	for _, missed := range [][]string{{"touch q/n"}, {"touch q/n", "touch n"}} {
		script(t, kind("replica 3"), func(s *sim) { // one order only: the rename tries for a long time
			const with, stale, away = 2, 1, 0
			c := s.connect(0)
			defer c.Close()
			s.do(c, "mkdir p", "mkdir p/d", "touch p/d/f", "write p/d/f text", "mkdir q", "mkdir q/d")
			p, q := s.path(c, "p"), s.path(c, "q")
			time.Sleep(time.Minute) // the leases end
			s.whileOffline(c, stale, func() { s.do(c, missed...) })
			s.dieDuring("mv p/d q/d", 1<<with, -1)
			c.Rmdir(ctx, &fop.RmdirReq{Req: req(), Parent: fop.RootGFID, Name: "p"})
			time.Sleep(time.Minute)
			want := "q/d "
			s.whileOffline(c, away, func() {
				if _, err := c.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: q, OldName: "d", NewParent: q,
					NewName: "e"}); err == nil {
					want = "q/e "
				}
			})
			s.confirmer.Inode(ctx, p)
			s.wantInTree(c, want, "=text")
		})
	}
}

// Each brick has an inode under another name. Healing ends, and leaves it one (heal.keepLastName).
func TestScatteredNames(t *testing.T) {
	for _, making := range []string{"mkdir p/x", "touch p/x"} {
		for _, last := range []string{"p", "q"} {
			eachOrder(t, func(s *sim, a, b, _ int) {
				c := s.connect(0)
				defer c.Close()
				s.do(c, "mkdir p", "mkdir q", making)
				p := s.path(c, "p")
				s.rest()
				s.leaveRename(fop.RenameReq{OldParent: p, OldName: "x", NewParent: p, NewName: "y"}, a)
				s.leaveRename(fop.RenameReq{OldParent: p, OldName: "x", NewParent: s.path(c, last), NewName: "z"}, b)
				s.wantHealedTree("p p/x q", "p p/y q", "p p/z q", "p q q/z")
			})
		}
	}
}
