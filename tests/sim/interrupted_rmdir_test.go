package sim

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
)

// A halfRemoval is a case of TestFileInDirectoryWhoseRemovalWasInterrupted.
type halfRemoval struct {
	from  string // what is renamed over p/d; "": it is an rmdir
	stale bool   // brick 1 has missed a name in p before
	away  bool   // brick 0 is offline while the file is made
	alive bool   // the client that makes the file has tried the removal itself, and two disks failed
}

// An rmdir, or a rename over a directory, has come to brick 0 only. A program makes a file in the directory, which
// bricks 1 and 2 still have. Then brick 2 is offline, and brick 1 misses a name in the parent. If the program was told
// that the file is made, it stays.
func TestFileInDirectoryWhoseRemovalWasInterrupted(t *testing.T) {
	skipIfShort(t)
	for _, conf := range configs[1:3] {
		for _, from := range []string{"", "p/x", "q/x"} {
			for k := range 8 {
				h := halfRemoval{from: from, stale: k&1 != 0, away: k&2 != 0, alive: k&4 != 0}
				t.Run(fmt.Sprintf("%s %+v", conf.name, h), func(t *testing.T) { script(t, conf, h.run) })
			}
		}
	}
}

func (h halfRemoval) run(s *sim) {
	c := s.connect(0)
	defer c.Close()
	s.do(c, "mkdir p", "mkdir p/d", "mkdir p/x", "mkdir q", "mkdir q/x", "touch p/x/f", "touch q/x/f")
	p, d, others := s.path(c, "p"), s.path(c, "p/d"), []fop.GFID{s.path(c, "p/x/f"), s.path(c, "q/x/f")}
	time.Sleep(time.Minute) // the leases end
	if h.stale {
		s.blameFor(p, 0, 1, changes.Entry)
		s.blameFor(p, 2, 1, changes.Entry)
	}
	h.cut(s, c)
	completed := h.alive && h.stale // the stale brick makes a quorum for the client's own recovery
	if s.copyOf(0, d) != nil || s.copyOf(1, d) == nil || (s.copyOf(2, d) == nil) != completed {
		s.t.Fatal("the removal has not come to brick 0 alone")
	}

	if h.away {
		c.links[0].hold()
	}
	file, made := makeFile(c, d, "f")
	if made != nil && !fop.IsGone(made) && !(completed && h.away) { // recovery may complete the removal first
		s.t.Fatalf("making the file: %v", made)
	}
	time.Sleep(time.Minute)

	s.blameFor(p, 0, 1, changes.Entry)
	s.blameFor(p, 2, 1, changes.Entry)
	s.clinks[2].hold()
	s.confirmer.Inode(ctx, p)
	s.clinks[2].release()
	time.Sleep(time.Minute)
	s.healAll()
	s.checkEqual(0)
	if made == nil && s.copyOf(0, file) == nil {
		s.t.Error("the new file is lost")
	}
	if s.copyOf(0, others[0]) == nil || s.copyOf(0, others[1]) == nil {
		s.t.Error("the file of the renamed directory is lost")
	}
}

// cut makes the removal on brick 0.
func (h halfRemoval) cut(s *sim, c *client) {
	p, oldParent := s.path(c, "p"), s.path(c, "p")
	if h.from != "" {
		oldParent, _ = s.split(c, h.from)
	}
	rmdir, rename := s.clinks[0].Rmdir, s.clinks[0].Rename
	if h.alive {
		rmdir, rename = c.Rmdir, c.Rename
		for _, l := range c.links[1:] {
			l.misbehave(interrupting(func(op fop.Fop, _ any) (a faults.Action) {
				if op == fop.OpRmdir || op == fop.OpRename {
					a.Err = syscall.EROFS
				}
				return a
			}))
		}
	} else {
		s.leaveDirty(p)
		s.leaveDirty(oldParent)
		s.leaveDirty(s.path(c, "p/d"))
	}
	// The caller looks at what has come of it.
	if h.from == "" {
		rmdir(ctx, &fop.RmdirReq{Req: req(), Parent: p, Name: "d"})
	} else {
		rename(ctx, &fop.RenameReq{Req: req(), OldParent: oldParent, OldName: "x", NewParent: p, NewName: "d"})
	}
}

// noSpace is a rule for a disk that takes no new inodes, and no marks if that is asked for.
func noSpace(forMarks bool) faults.Rule {
	return func(op fop.Fop, _ any) (a faults.Action) {
		if op == fop.OpMkdir || op == fop.OpMknod || op == fop.OpCreate || op == fop.OpXattrop && forMarks {
			a.Err = syscall.ENOSPC
		}
		return a
	}
}

// makeFile makes an empty file in a directory.
func makeFile(c *client, dir fop.GFID, name string) (fop.GFID, error) {
	g := fop.NewGFID()
	_, err := c.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: dir, Name: name, GFID: g, Type: fop.TypeReg})
	return g, err
}

// A rename over a directory has come to brick 0 only, whose disk is full then, and another brick is stale. Brick 0
// grants no lease, and votes later. A file that a program is told of stays.
func TestInterruptedRemovalOnFullBrick(t *testing.T) {
	for _, conf := range configs[1:3] {
		for stale := 1; stale <= 2; stale++ {
			script(t, conf, func(s *sim) {
				c := s.connect(0)
				defer c.Close()
				s.do(c, "mkdir p", "mkdir p/d", "mkdir q", "mkdir q/x")
				p, d := s.path(c, "p"), s.path(c, "p/d")
				c.links[stale].hold()
				s.do(c, "touch p/missed")
				time.Sleep(time.Minute)
				c.links[stale].release()
				halfRemoval{from: "q/x"}.cut(s, c)
				s.bricks[0].disk.Load().SetRule(noSpace(true))
				g, err := makeFile(c, d, "f")
				time.Sleep(time.Minute)
				s.bricks[0].disk.Load().SetRule(nil)
				s.confirmer.Inode(ctx, p)
				s.healAll()
				if err == nil && s.copyOf(0, g) == nil {
					t.Errorf("%s, brick %d is stale: the new file is lost", conf.name, stale)
				}
			})
		}
	}
}

// Bricks are rebooted in turn, and the first one stays dirty and stale in a parent. A program in the directory below
// does not have that parent healed, even if a client has died in its own.
func TestRollingRebootLeavesParentAlone(t *testing.T) {
	script(t, configs[1], func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		s.do(c, "mkdir p", "mkdir p/d", "touch p/first")
		p, d := s.path(c, "p"), s.path(c, "p/d")
		c.links[1].hold()
		s.do(c, "touch p/missed")
		time.Sleep(time.Minute)
		c.links[1].release()
		s.leaveDirty(d)
		c.links[0].hold()
		if _, err := makeFile(c, d, "f"); err != nil {
			t.Fatal(err)
		}
		if _, healed := s.copyOf(1, p).names["missed"]; healed {
			t.Error("the program has waited for the healing of the parent")
		}
	})
}

// A client hangs with the lease of a parent, and a brick is offline. A program in a dirty directory below goes on.
func TestHungClientInParent(t *testing.T) {
	script(t, configs[1], func(s *sim) {
		c, hung := s.connect(0), s.connect(1)
		defer c.Close()
		defer hung.Close()
		s.do(c, "mkdir d")
		d := s.path(c, "d")
		time.Sleep(time.Minute)
		s.do(hung, "touch x")
		wakes := after(time.Minute)
		for _, l := range hung.links {
			l.misbehave(func(fop.Fop, any) faults.Action { return faults.Action{Wait: wakes} })
		}
		s.leaveDirty(d)
		c.links[0].hold()
		_, err := makeFile(c, d, "f")
		select {
		case <-wakes:
			t.Error("the program has waited for the client that hung")
		default:
			if <-wakes; err != nil {
				t.Error(err)
			}
		}
	})
}

// An unnoticedRemoval is a case of TestFileInDirectoryWhoseRemovalGoesUnnoticed.
type unnoticedRemoval struct {
	from     string // as in a halfRemoval
	stale    int    // the brick that misses a name in the parent, or 0
	away     int    // the brick that is offline when the healer comes first, or 0
	loseVote bool   // that brick is blamed in the parent meanwhile
}

// A directory's removal has come to brick 0 only, and a program makes a file in it. Its client does not decide the
// directory's name: brick 0 is offline, and a healer has taken the directory's dirty marks. Whichever bricks have a
// vote on that name later, the file stays.
func TestFileInDirectoryWhoseRemovalGoesUnnoticed(t *testing.T) {
	skipIfShort(t)
	for _, conf := range configs[1:3] {
		for _, from := range []string{"", "p/x", "q/x"} {
			for k := range 18 {
				u := unnoticedRemoval{from: from, stale: k % 3, away: k / 3 % 3, loseVote: k >= 9}
				if !u.loseVote || u.away != 0 {
					t.Run(fmt.Sprintf("%s %+v", conf.name, u), func(t *testing.T) { script(t, conf, u.run) })
				}
			}
		}
	}
}

func (u unnoticedRemoval) run(s *sim) {
	c := s.connect(0)
	defer c.Close()
	s.do(c, "mkdir p", "mkdir p/d", "mkdir p/x", "mkdir q", "mkdir q/x", "touch p/x/f", "touch q/x/f")
	p, q, d := s.path(c, "p"), s.path(c, "q"), s.path(c, "p/d")
	others := []fop.GFID{s.path(c, "p/x/f"), s.path(c, "q/x/f")}
	time.Sleep(time.Minute) // the leases end
	halfRemoval{from: u.from}.cut(s, c)
	c.links[0].hold()
	s.clinks[0].hold()
	s.confirmer.Inode(ctx, d)
	file, err := makeFile(c, d, "f")
	if err != nil {
		s.t.Fatal(err)
	}
	time.Sleep(time.Minute)
	c.links[0].release()
	s.clinks[0].release()

	outvote := func(i int) {
		s.blameFor(p, 0, i, changes.Entry)
		s.blameFor(p, 3-i, i, changes.Entry)
	}
	if u.stale != 0 {
		outvote(u.stale)
	}
	if u.away != 0 {
		s.clinks[u.away].hold()
		s.confirmer.Inode(ctx, q)
		s.confirmer.Inode(ctx, p)
		s.clinks[u.away].release()
	}
	if u.loseVote {
		outvote(u.away)
	}
	s.healAll()
	s.checkEqual(0)
	if s.copyOf(0, file) == nil {
		s.t.Error("the new file is lost")
	}
	if s.copyOf(0, others[0]) == nil || s.copyOf(0, others[1]) == nil {
		s.t.Error("the file of the renamed directory is lost")
	}
}

// Two disks refuse to finish an interrupted rename while a program waits for that. They are not asked hundreds of
// times.
func TestRefusedHealingBacksOff(t *testing.T) {
	script(t, configs[1], func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		s.do(c, "mkdir p", "mkdir p/d", "mkdir p/x")
		p, d := s.path(c, "p"), s.path(c, "p/d")
		time.Sleep(time.Minute) // the leases end
		s.blameFor(p, 0, 1, changes.Entry)
		s.blameFor(p, 2, 1, changes.Entry)
		halfRemoval{from: "p/x", alive: true}.cut(s, c)
		before := c.links[1].sent()
		makeFile(c, d, "f")                            // it may fail
		if n := c.links[1].sent() - before; n > 6000 { // about 2,200; 63,000 without the growing pause
			t.Errorf("%d messages to one brick", n)
		}
	})
}

// removeBehindStale has p/d removed with all that is in it, while brick stale is offline. That brick has the directory
// with a name, and blames brick first for it: just as after a removal that was interrupted on brick first.
func (s *sim) removeBehindStale(c *client, first, stale int) {
	s.do(c, "mkdir p", "mkdir p/d")
	time.Sleep(time.Minute) // the leases end
	c.links[first].hold()
	s.do(c, "mkdir p/d/f")
	time.Sleep(time.Minute)
	c.links[first].release()
	c.links[stale].hold()
	s.do(c, "rmdir p/d/f")
	time.Sleep(time.Minute)
	s.do(c, "rmdir p/d")
	c.links[stale].release()
}

// eachOrder runs a script for sets of three, with their bricks in each order.
func eachOrder(t *testing.T, f func(s *sim, a, b, c int)) {
	for _, conf := range configs[1:3] {
		for k := range 6 {
			a, b := k/2, (k/2+1+k%2)%3
			t.Run(fmt.Sprint(conf.name, " ", a, b), func(t *testing.T) {
				script(t, conf, func(s *sim) { f(s, a, b, 3-a-b) })
			})
		}
	}
}

// A tree is removed in a rolling reboot, and the third brick goes while the parent is dirty. Programs go on there.
func TestTreeRemovedInRollingReboot(t *testing.T) {
	eachOrder(t, func(s *sim, first, second, third int) {
		c := s.connect(0)
		defer c.Close()
		s.removeBehindStale(c, first, second)
		c.links[third].hold()
		time.Sleep(time.Minute)
		s.do(c, "touch p/new")
	})
}

// A tree is removed while a brick is offline. Another brick loses power, and forgets the last rmdir. The tree does not
// come back.
func TestRemovedTreeAfterLossOfPower(t *testing.T) {
	eachOrder(t, func(s *sim, first, second, third int) {
		c := s.connect(0)
		defer c.Close()
		s.removeBehindStale(c, first, second)
		s.loses(third, func() {})
		time.Sleep(time.Minute)
		s.healAll()
		if tree := s.tree(c); strings.Contains(tree, "p/d") {
			s.t.Errorf("the volume has %s", tree)
		}
	})
}

// A stale brick blames one that has been healed since, and has missed a chmod. The third one alone knows that, while
// the healed one is offline. An rmdir fails on the stale brick: the mode stays (replica 3, seed 1000000853).
func TestInterruptedRmdirKeepsMode(t *testing.T) {
	eachOrder(t, func(s *sim, healed, knowing, stale int) {
		c := s.connect(0)
		defer c.Close()
		p := &writeBackProgram{t: s.t, c: c}
		s.do(c, "mkdir d")
		d := s.path(c, "d")
		time.Sleep(time.Minute) // the leases end
		s.whileOffline(c, stale, func() {
			p.check(c.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: d, Valid: fop.SetMode, Mode: 0o700}))
		})
		s.blameFor(d, stale, healed, changes.Metadata, changes.Entry)
		c.links[stale].misbehave(func(op fop.Fop, _ any) (a faults.Action) {
			if op == fop.OpRmdir {
				a.Err = syscall.EIO
			}
			return a
		})
		s.whileOffline(c, healed, func() { c.Rmdir(ctx, &fop.RmdirReq{Req: req(), Parent: fop.RootGFID, Name: "d"}) })
		s.healSet(0)
		if has := s.copyOf(stale, d); has != nil && has.iatt.Mode != 0o700 {
			s.t.Errorf("the directory has mode %o", has.iatt.Mode)
		}
	})
}

// One brick has missed that a directory was renamed and removed, and another one forgets the removal with its power.
// The directory does not come back, whichever parent is healed first.
func TestRenamedTreeAfterLossOfPower(t *testing.T) {
	for _, parent := range []string{"a", "b"} {
		eachOrder(t, func(s *sim, first, second, third int) {
			c := s.connect(0)
			defer c.Close()
			s.do(c, "mkdir a", "mkdir b", "mkdir a/d")
			d := s.path(c, "a/d")
			s.inTurn(c, []int{first, second}, "mkdir a/d/f", "mv a/d b/d")
			s.rest()
			c.links[second].hold()
			s.do(c, "rmdir b/d/f", "rmdir b/d")
			s.loses(third, c.links[second].release)
			s.rest()
			s.confirmer.Inode(ctx, d)
			s.confirmer.Inode(ctx, s.path(c, parent))
			s.wantHealedTree("a b")
		})
	}
}
