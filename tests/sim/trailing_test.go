package sim

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
)

// These tests are about an arbiter that is far away, and trails (cluster/lease/trailing.go).

const arbiter = 2 // its place in a set

// farBills returns what cp -r, chmod -R and rm -r cost a client that is 0.5 ms from the data bricks.
func farBills(t *testing.T, conf config, far, buffered bool) (all []bill) {
	script(t, conf, func(s *sim) {
		s.farArbiter, s.buffered, s.keeps, s.latency = far, buffered, true, 500*time.Microsecond
		c := s.connect(0)
		defer c.Close()
		p := &writeBackProgram{t: t, c: c}
		var chmod func(dir fop.GFID)
		chmod = func(dir fop.GFID) {
			for _, e := range entriesOf(t, c, dir) {
				if s.chmod(c, e.Iatt.GFID, 0o700); e.Iatt.IsDir() {
					chmod(e.Iatt.GFID)
				}
			}
		}
		for _, work := range []func(){
			func() { p.copyTree("tree") },
			func() { chmod(fop.RootGFID) },
			func() { p.walk(fop.RootGFID, "tree", true) },
		} {
			time.Sleep(time.Minute)
			all = append(all, p.bill(work))
		}
		time.Sleep(time.Minute)
		if left := s.pending(s.confirmer); len(left) > 0 || s.ejections.Load() > 0 {
			t.Errorf("the arbiter was ejected %d times, and %d inodes have marks", s.ejections.Load(), len(left))
		}
	})
	return all
}

// A program waits for a far arbiter a few times in all, and not for each of 165 files and directories.
func TestFarArbiterSetsNoPace(t *testing.T) {
	const roundTrip = farther * 500 * time.Microsecond // on average
	for _, conf := range []config{kind("arbiter"), {name: "three sets", bricks: 9, sets: 3, arbiter: true}} {
		for _, buffered := range []bool{false, true} {
			t.Run(fmt.Sprint(conf.name, "/write-back=", buffered), func(t *testing.T) {
				near := farBills(t, conf, false, buffered)
				for k, far := range farBills(t, conf, true, buffered) {
					report, waits := t.Logf, (far.took-near[k].took)/roundTrip
					if int(waits) > 3*max(conf.sets, 1) { // each set waits once, to open an epoch
						report = t.Errorf
					}
					report("%s: %v with a far arbiter and %v with a near one, a difference of %d round trips",
						[]string{"cp -r", "chmod -R", "rm -r"}[k], far, near[k], int(waits))
				}
			})
		}
	}
}

// trailingScript runs f with a client whose arbiter trails. The volume has the tree of treeBefore, and no marks.
func trailingScript(t *testing.T, f func(s *sim, c *client)) {
	script(t, kind("arbiter"), func(s *sim) {
		s.farArbiter = true
		c := s.connect(0)
		defer c.Close()
		s.do(c, "mkdir a", "mkdir b", "mkdir a/empty", "touch a/f", "write a/f old", "touch b/g")
		time.Sleep(time.Minute)
		s.do(c, "rm b/g", "touch b/g") // this opens an epoch, which waits for all bricks
		time.Sleep(time.Minute)
		s.awaitClean(c)
		f(s, c)
	})
}

// awaitClean lets a client that was idle learn that the set is clean.
func (s *sim) awaitClean(c *client) {
	entriesOf(s.t, c, fop.RootGFID)
	time.Sleep(10 * time.Millisecond)
}

// holdBack keeps the arbiter from getting c's requests, after the first n, until release is called.
func holdBack(c *client, n int) (release func()) {
	held := make(chan struct{})
	c.links[arbiter].misbehave(func(fop.Fop, any) faults.Action {
		if n--; n >= 0 {
			return faults.Action{}
		}
		return faults.Action{Wait: held}
	})
	return func() { close(held) }
}

// trailingWork changes each kind of name, and leads to treeAfter.
var trailingWork = []string{"mkdir a/d", "mkdir a/d/e", "touch a/d/e/new", "mv a/f b/f", "ln b/f a/link", "rm b/g",
	"rmdir a/empty", "touch a/last"}

const treeAfter = "a a/d a/d/e a/d/e/new a/last a/link=old b b/f=old"

// wantTreeOf checks what a client sees.
func (s *sim) wantTreeOf(c *client, want string) {
	s.t.Helper()
	if got := s.tree(c); got != want {
		s.t.Errorf("client %d sees %q, want %q", c.id, got, want)
	}
}

// A client dies while the arbiter has only a part of what was acknowledged, alone or together with a data brick. The
// next client sees all of it, and can go on.
func TestTrailingClientDies(t *testing.T) {
	for _, with := range []int{-1, 0, 1} {
		for delivered := 0; delivered < 14; delivered += byTier(4, 1, 1) {
			t.Run(fmt.Sprintf("brick %d/%d requests", with, delivered), func(t *testing.T) {
				trailingScript(t, func(s *sim, c *client) {
					file := s.path(c, "a/f")
					holdBack(c, delivered)
					s.do(c, trailingWork...)
					s.chmod(c, file, 0o600)
					if s.crashAfterDelivery(c); with >= 0 {
						s.cutOff(with, nil)
					}
					next := s.connect(1)
					defer next.Close()
					s.awaitClean(next)
					s.wantTreeOf(next, treeAfter)
					s.wantMode(next, file, 0o600)
					s.do(next, "touch a/d/e/next", "rm a/last", "mv b/f b/h")
					s.reconnect()
					time.Sleep(time.Minute)
					s.healAll()
					s.checkEqual(0)
					s.wantTreeOf(next, "a a/d a/d/e a/d/e/new a/d/e/next a/link=old b b/h=old")
					s.wantMode(next, file, 0o600)
				})
			})
		}
	}
}

// The arbiter fails each of its queued requests in turn. The program does not notice, and the arbiter is healed even if
// a data brick goes offline first.
func TestTrailingArbiterFails(t *testing.T) {
	for failing := 0; failing < 13; failing += byTier(4, 1, 1) {
		t.Run(fmt.Sprint("request ", failing), func(t *testing.T) {
			trailingScript(t, func(s *sim, c *client) {
				n, held := 0, make(chan struct{})
				c.links[arbiter].misbehave(func(fop.Fop, any) faults.Action {
					if n++; n == failing+1 {
						return faults.Action{Err: syscall.ENOSPC, Wait: held}
					}
					return faults.Action{}
				})
				s.do(c, trailingWork...)
				close(held)
				time.Sleep(time.Minute)
				if s.ejections.Load() != 1 || !s.blamed(arbiter) {
					t.Errorf("the arbiter was ejected %d times; blamed: %v", s.ejections.Load(), s.blamed(arbiter))
				}
				s.cutOff(0, nil)
				s.wantTreeOf(c, treeAfter)
				s.do(c, "touch a/d/e/next", "rm a/d/e/next")
				s.reconnect()
				time.Sleep(time.Minute)
				s.healAll()
				s.checkEqual(0)
			})
		})
	}
}

// With one data brick left, a change is not acknowledged before the arbiter has it, and everything before it.
func TestArbiterVotesWhenNeeded(t *testing.T) {
	for _, command := range []string{"rm a/last", "touch a/next", "write a/last new"} {
		t.Run(command, func(t *testing.T) {
			trailingScript(t, func(s *sim, c *client) {
				release := holdBack(c, 0)
				s.do(c, "mkdir a/d", "touch a/last")
				dir, last, change := s.path(c, "a/d"), s.path(c, "a/last"), s.resolve(c, command)
				s.chmod(c, last, 0o600)
				c.links[1].misbehave(func(fop.Fop, any) faults.Action { return faults.Action{Err: syscall.EIO} })
				began := time.Now()
				time.AfterFunc(500*time.Millisecond, release)
				err := change()
				if err != nil || time.Since(began) < 500*time.Millisecond || s.copyOf(arbiter, dir) == nil {
					t.Errorf("it returned %v after %v, without the arbiter", err, time.Since(began))
				}
			})
		})
	}
}

// A data brick drops out of a trailing lease, and keeps its mark. When it is back and the other one is offline, that
// must not count against the arbiter, which alone has the latest names.
func TestMarkOfBrickThatDroppedOut(t *testing.T) {
	trailingScript(t, func(s *sim, c *client) {
		s.do(c, "rm b/g")
		s.cutOff(1, nil)
		s.do(c, "mkdir b/later")
		time.Sleep(time.Minute)
		s.reconnect()
		s.cutOff(0, nil)
		if names, err := listAll(c, s.path(c, "b"), "", func() {}); err != nil || len(names) != 1 ||
			names["later"].IsZero() {
			t.Errorf("b has %v, %v", names, err)
		}
		s.reconnect()
	})
}

// The arbiter's disk is replaced, and a data brick that is stale has kept the mark of a trailing lease on the root. The
// healer must not take the arbiter's missing inodes for ones that it never had, which would make the stale copy good.
func TestNewArbiterBesideOldMark(t *testing.T) {
	trailingScript(t, func(s *sim, c *client) {
		s.do(c, "touch f", "write f old")
		g := s.path(c, "f")
		s.cutOff(1, nil)
		s.do(c, "write f new")
		time.Sleep(time.Minute)
		s.reconnect()
		s.replaceDisk(arbiter)
		s.cutOff(0, nil)
		if got, err := s.read(c, g); err == nil {
			t.Errorf("read %q with the only good copy offline", got)
		}
		s.confirmer.Inode(ctx, fop.RootGFID)
		if got, err := s.read(c, g); err == nil {
			t.Errorf("read %q after healing, with the only good copy offline", got)
		}
		s.reconnect()
	})
}

// The marks of a client at work need no healing, and are not listed as if they did.
func TestHealerLeavesTrailingLease(t *testing.T) {
	trailingScript(t, func(s *sim, c *client) {
		s.do(c, "rm b/g")
		b := s.path(c, "b")
		if state, err := s.confirmer.Inspect(ctx, b); err != nil || state.Worst() != heal.Changing {
			t.Errorf("the directory is %+v, %v", state, err)
		}
	})
}

// Two clients that work in one directory come to share it, although each would rather have a trailing lease.
func TestTrailingLeaseGivesWayToSharing(t *testing.T) {
	trailingScript(t, func(s *sim, c *client) {
		other := s.connect(1)
		defer other.Close()
		s.awaitClean(other)
		syncs := 0
		s.bricks[0].disk.Load().SetRule(func(_ fop.Fop, q any) faults.Action {
			if r, ok := q.(*fop.ReleaseReq); ok && r.Sync {
				syncs++
			}
			return faults.Action{}
		})
		for k := range 40 {
			s.do([]*client{c, other}[k%2], fmt.Sprint("mkdir b/", k))
		}
		if syncs > 4 || s.ejections.Load() > 0 {
			t.Errorf("the lease changed hands %d times, and the arbiter was ejected %d times", syncs,
				s.ejections.Load())
		}
	})
}

// A lease that was taken before the client knew the set to be clean begins to trail later.
func TestLeaseBeginsToTrail(t *testing.T) {
	trailingScript(t, func(s *sim, c *client) {
		b := s.path(c, "b")
		time.Sleep(time.Minute)
		mkdir := func(name string) {
			_, err := c.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: b, Name: name, GFID: fop.NewGFID()})
			if err != nil {
				t.Fatal(err)
			}
		}
		mkdir("first")
		time.Sleep(10 * time.Millisecond)
		mkdir("second")
		began := time.Now()
		time.AfterFunc(500*time.Millisecond, holdBack(c, 0))
		if mkdir("third"); time.Since(began) >= 500*time.Millisecond {
			t.Error("the client still waits for the arbiter")
		}
		s.wantNoDirtyMark(b)
	})
}

// The arbiter's filesystem may allow less than those of the data bricks. It could never be healed of such a change.
func TestTrailingArbiterKeepsItsLimits(t *testing.T) {
	trailingScript(t, func(s *sim, c *client) {
		limits := map[fop.Fop]syscall.Errno{fop.OpSetxattr: syscall.E2BIG, fop.OpSymlink: syscall.ENAMETOOLONG}
		s.bricks[arbiter].disk.Load().SetRule(func(op fop.Fop, _ any) faults.Action {
			return faults.Action{Err: limits[op]}
		})
		_, ofXattr := c.Setxattr(ctx, &fop.SetxattrReq{Req: req(), GFID: s.path(c, "a/f"),
			Xattrs: []fop.Xattr{{Name: "user.large", Value: make([]byte, 5000)}}})
		_, ofSymlink := c.Symlink(ctx, &fop.SymlinkReq{Req: req(), Parent: s.path(c, "b"), Name: "long",
			GFID: fop.NewGFID(), Target: strings.Repeat("x", 2000)})
		if got := []error{ofXattr, ofSymlink}; !slices.Equal(got, []error{syscall.E2BIG, syscall.ENAMETOOLONG}) {
			t.Errorf("got %v", got)
		}
	})
}

// Brick 0 loses a client whose lock is still on its way to the arbiter. Another client, which cannot reach brick 1,
// changes the file. The first one's older change must not land on top of that.
func TestLateLockIsRefused(t *testing.T) {
	trailingScript(t, func(s *sim, c *client) {
		g, other := s.path(c, "a/f"), s.connect(1)
		defer other.Close()
		release := holdBack(c, 0)
		s.chmod(c, g, 0o600)
		c.links[0].hold()
		other.links[1].hold()
		s.chmod(other, g, 0o640)
		time.Sleep(time.Minute)
		release()
		time.Sleep(time.Minute)
		if got := s.copyOf(arbiter, g).iatt.Mode; got != 0o640 {
			t.Errorf("the arbiter has mode %o", got)
		}
	})
}

// A change fails on brick 0, and its client then loses both data bricks. The arbiter gets it only after another client
// has made a later one. With brick 1 offline, the arbiter's copy must not be the one that is read.
func TestLateArbiterBlamesNobody(t *testing.T) {
	trailingScript(t, func(s *sim, c *client) {
		g, other := s.path(c, "a/f"), s.connect(1)
		defer other.Close()
		release := holdBack(c, 0)
		s.chmod(c, g, 0o600)
		c.links[0].misbehave(func(fop.Fop, any) faults.Action { return faults.Action{Err: syscall.EIO} })
		var late sync.WaitGroup
		late.Go(func() { c.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: g, Valid: fop.SetMode, Mode: 0o400}) })
		time.Sleep(10 * time.Millisecond)
		c.links[0].hold()
		c.links[1].hold()
		s.healAll()
		s.chmod(other, g, 0o640)
		time.Sleep(time.Minute)
		release()
		late.Wait()
		s.cutOff(1, nil)
		s.wantMode(other, g, 0o640)
		s.reconnect()
	})
}
