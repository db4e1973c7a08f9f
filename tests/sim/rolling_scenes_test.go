package sim

import (
	"errors"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
)

// A scene is a rolling reboot in which nothing is healed but what programs want. Each field has commands for sim.do,
// with commas between them. All of them have to succeed.
type scene struct {
	before        string // with all bricks
	withoutFirst  string
	between       string // the first brick is back
	withoutSecond string
	after         string // the second brick is back
	withoutThird  string
	want          string // the tree after healing
}

// play plays the scene on sets of three, with the bricks in each order.
func (e scene) play(t *testing.T) {
	eachOrder(t, func(s *sim, first, second, _ int) { e.playOn(s, first, second) })
}

func (e scene) playOn(s *sim, first, second int) {
	c := s.connect(0)
	defer c.Close()
	do := func(commands string) {
		if commands != "" {
			s.do(c, strings.Split(commands, ", ")...)
		}
	}
	do(e.before)
	time.Sleep(time.Minute) // the leases end
	s.whileOffline(c, first, func() { do(e.withoutFirst) })
	do(e.between)
	s.whileOffline(c, second, func() { do(e.withoutSecond) })
	do(e.after)
	if e.withoutThird != "" {
		s.whileOffline(c, 3-first-second, func() { do(e.withoutThird) })
	}
	time.Sleep(time.Minute)
	s.healAll()
	if got := s.tree(c); got != e.want {
		s.t.Errorf("after healing there are %s, want %s", got, e.want)
	}
}

// One brick has missed a file, and the other one a name where it is linked (rebalanced replica 2, seed 5362).
func TestLinkBetweenStaleCopies(t *testing.T) {
	e := scene{before: "mkdir p, mkdir q", withoutFirst: "touch p/f, write p/f text", withoutSecond: "touch q/x",
		after: "ln p/f q/g", want: "p p/f=text q q/g=text q/x"}
	e.play(t)
	script(t, kind("replica 2"), func(s *sim) { e.playOn(s, 0, 1) })
}

// The first brick has missed a file's second name. Its copy would go with the first name, and it is needed for that.
func TestRemovalBesideMissedLink(t *testing.T) {
	scene{before: "mkdir p, mkdir q, touch p/f, write p/f text", withoutFirst: "ln p/f q/g", withoutSecond: "rm p/f",
		want: "p q q/g=text"}.play(t)
}

// The first brick still has a file under an old name when that is written and removed. The old directory stays usable.
func TestRemovalOfFileWithStaleName(t *testing.T) {
	for _, removal := range []string{"rm q/g, rm q/h", "mv q/h q/g, rm q/g"} {
		scene{before: "mkdir p, mkdir q, touch p/f, ln p/f q/g, touch q/h", withoutFirst: "rm p/f",
			withoutSecond: "write q/g text, " + removal + ", touch p/new", want: "p p/new q"}.play(t)
	}
}

// The first brick still has a directory inside the one that is now moved into it.
func TestMoveBelowFormerChild(t *testing.T) {
	for _, e := range []scene{
		{withoutSecond: "mv a b/c/d/e", want: "b b/c b/c/d b/c/d/e b/c/d/e/x b/c/d/f"},
		{withoutSecond: "swap b/c/d/f a", want: "a b b/c b/c/d b/c/d/f b/c/d/f/x"},
	} {
		e.before = "mkdir a, mkdir a/x, mkdir a/x/c, mkdir a/x/c/d, touch a/x/c/d/f, mkdir b"
		e.withoutFirst = "mv a/x/c b/c"
		e.play(t)
	}
}

// The first brick has missed the move of a directory, and the second one leaves the new parent dirty as it goes. The
// directory is moved all the same: also if it was exchanged, or its old parent is gone.
func TestMissedMoveOfDirectory(t *testing.T) {
	for _, e := range []scene{
		{withoutFirst: "mv p/d q/d", want: "p q q/d q/e q/x q/y"},
		{withoutFirst: "swap p/d q/e", want: "p p/d q q/e q/x q/y"},
		{withoutFirst: "mv p/d q/d, rmdir p", want: "q q/d q/e q/x q/y"},
	} {
		e.before, e.between, e.withoutSecond = "mkdir p, mkdir p/d, mkdir q, mkdir q/e", "touch q/x", "touch q/y"
		e.play(t)
	}
}

// The first brick has missed the move of a directory, and the second one a name in it. Healing of the move leaves the
// directory's ctime as it is. Else distribution would take the mtime of another subvolume's copy.
func TestCtimeOfMovedDirectory(t *testing.T) {
	eachOrder(t, func(s *sim, first, second, third int) {
		c := s.connect(0)
		defer c.Close()
		s.do(c, "mkdir p", "mkdir p/d", "mkdir q")
		q, d := s.path(c, "q"), s.path(c, "p/d")
		time.Sleep(time.Minute) // the leases end
		s.whileOffline(c, first, func() { s.do(c, "mv p/d q/d") })
		s.whileOffline(c, second, func() {
			f := &fop.MknodReq{Req: req(), Parent: d, Name: "f", GFID: fop.NewGFID(), Type: fop.TypeReg}
			if _, err := c.Mknod(ctx, f); err != nil {
				s.t.Fatal(err)
			}
		})
		want := s.copyOf(third, d).iatt.Ctime
		s.confirmer.Inode(ctx, q)
		if got := s.copyOf(first, d).iatt.Ctime; got != want {
			s.t.Errorf("the ctime is %v, want %v", got, want)
		}
	})
}

// The second brick has missed nothing in the old parent of such a directory. That is usable while the third is offline.
func TestOldParentInThirdTurn(t *testing.T) {
	scene{before: "mkdir p, mkdir p/d, mkdir q", withoutFirst: "mv p/d q/d", between: "touch q/x",
		withoutSecond: "touch q/y", withoutThird: "touch p/new", want: "p p/new q q/d q/x q/y"}.play(t)
}

// Brick 0 has missed the move of a directory, and brick 1 is offline with the only good copy of its old parent. The
// healer does not hear that brick 2 is blamed there: a disk fails, or the blame comes just before its lock. It must not
// blame brick 1, or no copy is left that is right (replica 3, seed 100022475).
func TestOldParentKeepsItsSource(t *testing.T) {
	for _, diskFails := range []bool{true, false} {
		script(t, kind("replica 3"), func(s *sim) {
			c := s.connect(0)
			defer c.Close()
			s.do(c, "mkdir p", "mkdir p/d", "mkdir q")
			p, q := s.path(c, "p"), s.path(c, "q")
			time.Sleep(time.Minute) // the leases end
			s.whileOffline(c, 0, func() { s.do(c, "mv p/d q/d") })
			time.Sleep(time.Minute)
			s.leaveDirty(p)
			s.leaveDirty(q)
			c.links[0].misbehave(func(_ fop.Fop, request any) (a faults.Action) {
				if l, ok := request.(*fop.LookupReq); ok && l.GFID == p && diskFails {
					a.Err = syscall.EIO
				}
				if l, ok := request.(*fop.EntrylkReq); ok && l.GFID == p {
					s.blameFor(p, 0, 2, changes.Entry)
					s.blameFor(p, 1, 2, changes.Entry)
				}
				return a
			})
			c.links[1].hold()
			c.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: q, Name: "y", GFID: fop.NewGFID(), Type: fop.TypeReg})
			if blame := s.copyOf(2, p).pending[1]; !blame.IsZero() {
				t.Errorf("a disk fails %t: the old parent's only source is blamed, %v", diskFails, blame)
			}
		})
	}
}

// The first brick has missed that a directory was moved into its former child. That child is usable.
func TestParentBecomesChild(t *testing.T) {
	scene{before: "mkdir p, mkdir p/a, mkdir p/a/b, mkdir q", withoutFirst: "mv p/a/b q/b, mv p/a q/b/a",
		withoutSecond: "mkdir q/b/new", want: "p q q/b q/b/a q/b/new"}.play(t)
}

// A directory cannot be healed, since a disk refuses. A program waits for that once, whatever it makes there.
func TestHealingIsWaitedForOnce(t *testing.T) {
	script(t, kind("replica 3"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		s.do(c, "mkdir p", "mkdir p/d", "mkdir q", "touch f")
		p, f := s.path(c, "p"), s.path(c, "f")
		time.Sleep(time.Minute) // the leases end
		s.whileOffline(c, 0, func() { s.do(c, "mv p/d q/d") })
		c.links[0].misbehave(refuse(fop.OpRename))
		c.links[1].hold()
		begin := time.Now() // of the simulation's clock
		c.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: p, Name: "n", GFID: fop.NewGFID(), Type: fop.TypeReg})
		c.Link(ctx, &fop.LinkReq{Req: req(), GFID: f, Parent: p, Name: "l"})
		if took := time.Since(begin); took > 25*time.Second {
			t.Errorf("the two fops took %v", took)
		}
	})
}

// A stale name cannot be healed, since a disk refuses. The file's last right name is removed without a long wait.
func TestRemovalBesideUnhealableName(t *testing.T) {
	script(t, kind("replica 3"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		s.do(c, "mkdir p", "mkdir p/d", "mkdir q", "touch p/f", "ln p/f q/f")
		time.Sleep(time.Minute) // the leases end
		s.whileOffline(c, 0, func() { s.do(c, "rm p/f", "mv p/d d") })
		c.links[0].misbehave(refuse(fop.OpRename, fop.OpUnlink))
		begin := time.Now() // of the simulation's clock
		if s.do(c, "rm q/f"); time.Since(begin) > 2*time.Second {
			t.Errorf("the unlink took %v", time.Since(begin))
		}
	})
}

// The first brick has missed that a directory passes its group on. A symlink is made there. It has that group on all
// bricks after healing (TestRollingReboot, seed 358).
func TestGroupOfSymlinkInStaleDirectory(t *testing.T) {
	eachOrder(t, func(s *sim, first, _, _ int) {
		c := s.connect(0)
		defer c.Close()
		s.do(c, "mkdir d")
		d, g := s.path(c, "d"), fop.NewGFID()
		var chown error
		s.whileOffline(c, first, func() {
			_, chown = c.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: d, Valid: fop.SetGID | fop.SetMode, GID: 100,
				Mode: syscall.S_ISGID | 0o775})
		})
		_, err := c.Symlink(ctx, &fop.SymlinkReq{Req: req(), Parent: d, Name: "l", GFID: g, Target: "t"})
		if err := errors.Join(chown, err); err != nil {
			s.t.Fatal(err)
		}
		time.Sleep(time.Minute) // the leases end
		s.healAll()
		if got := s.copyOf(first, g).iatt.GID; got != 100 {
			s.t.Errorf("the group is %d, want 100", got)
		}
	})
}

// The first brick lacks a directory in which a file has a name, and the second one is offline. That name counts
// (TestRollingReboot, replica 3, seed 405).
func TestLinkCountWithDirectoryOnOneBrick(t *testing.T) {
	eachOrder(t, func(s *sim, first, second, _ int) {
		c := s.connect(0)
		defer c.Close()
		s.do(c, "mkdir p", "touch f")
		g := s.path(c, "f")
		time.Sleep(time.Minute) // the leases end
		s.whileOffline(c, first, func() { s.do(c, "mkdir p/d", "ln f p/d/g") })
		time.Sleep(time.Minute)
		s.whileOffline(c, second, func() {
			if r, err := c.Stat(ctx, &fop.StatReq{Req: req(), GFID: g}); err != nil {
				s.t.Error(err)
			} else if r.Iatt.Nlink != 2 {
				s.t.Errorf("%d links, want 2", r.Iatt.Nlink)
			}
		})
	})
}

// Another client makes a directory pass its group on. That has not come to brick 0 yet, when new names do. Their inodes
// end with one group on all bricks.
func TestNewNamesBesideChgrp(t *testing.T) {
	script(t, kind("replica 3"), func(s *sim) {
		c, other := s.connect(0), s.connect(1)
		defer c.Close()
		defer other.Close()
		other.links[0].misbehave(func(op fop.Fop, _ any) (a faults.Action) {
			if op == fop.OpSetattr {
				a.Wait = after(time.Second)
			}
			return a
		})
		var chgrp sync.WaitGroup
		chgrp.Go(func() {
			if _, err := other.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: fop.RootGFID,
				Valid: fop.SetGID | fop.SetMode, GID: 100, Mode: syscall.S_ISGID | 0o775}); err != nil {
				t.Error(err)
			}
		})
		time.Sleep(time.Second / 2)
		s.create(c, "f", "text")
		s.do(c, "touch g", "mkdir d")
		chgrp.Wait()
		time.Sleep(time.Minute)
		s.healSet(0)
	})
}

// A directory is below another by two moves, each of which one brick has missed. So only the third brick would refuse
// to move the upper one into it, which would cut both off from the root.
func TestMoveBelowItself(t *testing.T) {
	for _, command := range []string{"mv top/a top/a/b/c/in/a", "swap top/a/b/c/in/f top/a"} {
		eachOrder(t, func(s *sim, first, second, _ int) {
			c := s.connect(0)
			defer c.Close()
			s.do(c, "mkdir top", "mkdir top/a", "mkdir p", "mkdir p/b", "mkdir q", "mkdir q/c",
				"mkdir q/c/in", "touch q/c/in/f")
			s.rest()
			s.inTurn(c, []int{first, second}, "mv p/b top/a/b", "mv q/c top/a/b/c")
			want := s.tree(c)
			if err := s.resolve(c, command)(); fop.Errno(err) != syscall.EINVAL {
				s.t.Fatalf("%s: %v, want EINVAL", command, err)
			}
			s.rest()
			s.wantHealedTree(want)
		})
	}
}
