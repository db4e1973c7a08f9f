package sim

import (
	"fmt"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
)

// dieDuring has a new client run a command, and die when its decisive request has reached only the bricks in the mask
// reached. The client does not see the brick away, unless that is -1.
func (s *sim) dieDuring(command string, reached, away int) {
	c := s.connect(4)
	defer c.Close()
	if away >= 0 {
		c.links[away].hold()
	}
	work := s.resolve(c, command)
	var once sync.Once
	dead := make(chan struct{})
	for i, l := range c.links {
		l.misbehave(func(op fop.Fop, q any) (a faults.Action) {
			stamp := q.(interface{ Header() *fop.Req }).Header().Stamp
			if stamp != nil && !stamp.Prepare || op == fop.OpMkdir || op == fop.OpCreate || op == fop.OpMknod {
				once.Do(func() { time.AfterFunc(100*time.Millisecond, func() { c.crash(); close(dead) }) })
				if a.Late = dead; reached>>i&1 == 0 {
					a.Wait = dead
				}
			}
			return a
		})
	}
	err := work()
	once.Do(func() { s.t.Fatalf("%s was never sent: %v", command, err) })
	<-dead
}

// A client dies in the middle of an operation, which has reached any subset of the bricks. Whichever two bricks the
// next client finds, it sees the tree from before or after the operation, and that is the tree after healing. In the
// degraded cases, one brick has missed the last write to the file that the operation deletes.
func TestInterruptedOperationIsDecidedOnce(t *testing.T) {
	const before = "a a/d a/d/f a/x=x b b/e b/y=new"
	for command, after := range map[string]string{
		"mv a/x b/y": "a a/d a/d/f b b/e b/y=x",
		"mv a/d b/e": "a a/x=x b b/e b/e/f b/y=new",
		"ln a/x b/z": before + " b/z=x",
		"rm b/y":     "a a/d a/d/f a/x=x b b/e",
		"rmdir b/e":  "a a/d a/d/f a/x=x b b/y=new",
	} {
		for k := 0; k < 8*3*2*2; k += byTier(13, 1, 1) {
			reached, away, degraded, conf := k%8, k/8%3, k/24%2 == 1, configs[1+k/48]
			if degraded && conf.arbiter && away == 0 {
				continue // the only good data is offline
			}
			t.Run(fmt.Sprintf("%s, %s, on %03b, without %d, %t", conf.name, command, reached, away, degraded),
				func(t *testing.T) {
					script(t, conf, func(s *sim) {
						m := s.connect(0)
						defer m.Close()
						s.do(m, "mkdir a", "mkdir b", "mkdir a/d", "mkdir b/e", "touch a/d/f", "touch a/x", "touch b/y",
							"write a/x x")
						if s.rest(); degraded {
							s.doWithout(m, 1, "write b/y new")
						} else {
							s.do(m, "write b/y new")
						}
						s.rest()
						s.dieDuring(command, reached, -1)
						var seen string
						s.whileOffline(m, away, func() { seen = s.tree(m) })
						if seen != after && (seen != before || reached&^(1<<away) != 0) {
							t.Errorf("the next client sees %s", seen)
						}
						if again := s.tree(m); again != seen {
							t.Errorf("with all bricks, it sees %s instead of %s", again, seen)
						}
						s.healWithout((away+1)%3, s.path(m, "a"))
						s.healWithout((away+2)%3, s.path(m, "b"))
						s.wantHealedTree(seen)
						s.checkEqual(0)
					})
				})
		}
	}
}

// A creation reaches two bricks, and the new inode is used. The third brick then becomes the only good copy of the
// parent that the healer can reach.
func TestUsedAfterInterruptedCreation(t *testing.T) {
	for creation, use := range map[string][]string{
		"mkdir p/d": {"touch p/d/f", "write p/d/f text"},
		"touch p/f": {"write p/f text"},
	} {
		for _, r := range allRoles() {
			script(t, kind("replica 3"), func(s *sim) {
				m := s.connect(0)
				defer m.Close()
				s.do(m, "mkdir p")
				s.rest()
				s.dieDuring(creation, 7&^(1<<r.lacking), -1)
				s.doWithout(m, r.lacking, use...)
				s.doWithout(m, r.holder, "touch p/n")
				s.healWithout(r.absent, s.path(m, "p"))
				s.wantInTree(m, "f=text")
			})
		}
	}
}

// An rmdir reaches one brick. The others then fill the directory and change its attributes, while the first
// brick gets the latest change of the parent. No timestamp or counter tells this from a completed rmdir.
func TestFilesOutliveAbortedRmdir(t *testing.T) {
	eachOrder(t, func(s *sim, first, second, third int) {
		m := s.connect(0)
		defer m.Close()
		s.do(m, "mkdir p", "mkdir p/d")
		p, d := s.path(m, "p"), s.path(m, "p/d")
		s.rest()
		s.dieDuring("rmdir p/d", 1<<first, -1)
		s.healWithout(first, d)
		s.whileOffline(m, first, func() {
			s.do(m, "touch p/d/f", "write p/d/f text")
			s.setMtime(m, d, 1)
		})
		s.whileOffline(m, second, func() { makeFile(m, p, "n") }) // it may have to wait for that brick
		s.healWithout(third, p)
		s.wantInTree(m, "p/d/f=text")
	})
}

// A link reaches only a brick with a stale copy. The others delete the file, and then go offline in turn.
func TestAbortedLinkRevivesNothing(t *testing.T) {
	eachOrder(t, func(s *sim, stale, second, third int) {
		if s.conf.arbiter && third == 2 {
			return // the file's only good data would be offline during the link
		}
		m := s.connect(0)
		defer m.Close()
		s.do(m, "mkdir a", "mkdir b", "touch a/x", "write a/x old")
		b := s.path(m, "b")
		s.rest()
		s.doWithout(m, stale, "write a/x new")
		s.dieDuring("ln a/x b/y", 1<<stale, second)
		s.doWithout(m, stale, "rm a/x")
		for _, away := range []int{third, second} {
			s.whileOffline(m, away, func() {
				if _, err := m.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: b, Name: "y"}); err == nil {
					s.t.Errorf("without brick %d, the link exists", away)
				}
				s.confirmer.Inode(ctx, b)
			})
		}
		s.wantHealedTree("a b")
	})
}

func failWith(errno syscall.Errno, ops ...fop.Fop) faults.Rule {
	return func(op fop.Fop, _ any) (a faults.Action) {
		if slices.Contains(ops, op) {
			a.Err = errno
		}
		return a
	}
}

// The only brick with a file's latest data replaces it, and the arbiter refuses. The stale copy must not take over.
func TestRefusalDoesNotAbortDeletionOfSoleCopy(t *testing.T) {
	for _, errno := range []syscall.Errno{syscall.EROFS, syscall.EPERM, syscall.EIO} {
		script(t, kind("arbiter"), func(s *sim) {
			m := s.connect(0)
			defer m.Close()
			s.do(m, "touch x", "write x x", "touch y", "write y old")
			s.rest()
			s.whileOffline(m, 1, func() {
				s.do(m, "write y new")
				s.bricks[2].disk.Load().SetRule(failWith(errno, fop.OpRename))
				s.resolve(m, "mv x y")() // it fails, but may take effect
				s.bricks[2].disk.Load().SetRule(nil)
			})
			s.wantHealedTree("y=x")
		})
	}
}

// Two full disks can neither replay a rename nor mark themselves stale. Other names remain readable, and the rename is
// completed when there is space.
func TestVerdictWaitsForSpace(t *testing.T) {
	script(t, kind("arbiter"), func(s *sim) {
		m := s.connect(0)
		defer m.Close()
		s.do(m, "touch x", "touch other")
		s.dieDuring("mv x y", 1<<2, -1)
		for _, b := range s.bricks[:2] {
			b.disk.Load().SetRule(failWith(syscall.ENOSPC, fop.OpRename, fop.OpXattrop))
		}
		s.rest()
		s.path(m, "other")
		for _, b := range s.bricks[:2] {
			b.disk.Load().SetRule(nil)
		}
		s.wantHealedTree("other y")
	})
}
