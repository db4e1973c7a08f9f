package sim

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// roles are the parts of three bricks in a change that is interrupted.
type roles struct {
	holder  int // has the undecided name in the end
	lacking int // has taken part in the change, and lacks that name
	absent  int // was offline
}

func allRoles() []roles {
	return []roles{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}}
}

// After each of the following courses the holder has the only copy of a file, with "old" in it. The others had
// acknowledged "new".

// renamedFile is distributed replica 3, seed 100038314.
func (o roles) renamedFile(s *sim, m *client) {
	s.interruptedRename(m, o.absent, o.lacking, []string{"touch a/x", "write a/x old"})
	s.doWithout(m, o.holder, "write a/x new", "rm a/x")
}

// onlyVoter leaves the holder alone to vote on the new name, by blame that the absent brick has kept from earlier.
func (o roles) onlyVoter(s *sim, m *client) {
	s.doWithout(m, o.lacking, "touch b/other")
	o.renamedFile(s, m)
}

func (o roles) replacedFile(s *sim, m *client) {
	s.interruptedRename(m, o.absent, o.lacking, []string{"touch a/x", "write a/x old"})
	s.doWithout(m, o.holder, "write a/x new", "touch a/z", "mv a/z a/x")
}

func (o roles) renamedDirectory(s *sim, m *client) {
	s.interruptedRename(m, o.absent, o.lacking, []string{"mkdir a/x", "touch a/x/f", "write a/x/f old"})
	s.doWithout(m, o.holder, "write a/x/f new", "rm a/x/f", "rmdir a/x")
}

// openFile is distributed replica 3, seed 100017519: copies without a name are written.
func (o roles) openFile(s *sim, m *client) {
	s.do(m, "touch a/x", "write a/x old")
	g, a, b := s.path(m, "a/x"), s.path(m, "a"), s.path(m, "b")
	s.rest()
	open, err := m.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDWR})
	if err != nil {
		s.t.Fatal(err)
	}
	defer open.File.Close()
	s.whileOffline(m, o.absent, func() {
		s.do(m, "mv a/x b/y")
		m.links[o.holder].misbehave(refuse(fop.OpUnlink))
		if removeName(m, fop.Link{Parent: b, Name: "y"}, false) == nil {
			s.t.Fatal("one brick of three has acknowledged an unlink")
		}
		m.links[o.holder].misbehave(nil)
	})
	kept, err := s.bricks[o.absent].Open(ctx, &fop.OpenReq{Req: req(), GFID: g})
	if err != nil {
		s.t.Fatal(err)
	}
	defer kept.File.Close()
	s.whileOffline(m, o.holder, func() {
		s.confirmer.Inode(ctx, a)
		if _, err := open.File.Writev(ctx, &fop.WritevReq{Req: req(), Data: []byte("new")}); err != nil {
			s.t.Fatal(err)
		}
	})
}

// Copies that are removed take their blame along. The stale one must not come back, whichever bricks healing begins
// with.
func TestStaleCopyOutlivesTheOthers(t *testing.T) {
	skipIfShort(t)
	for name, course := range map[string]func(roles, *sim, *client){"renamed file": roles.renamedFile,
		"replaced file": roles.replacedFile, "renamed directory": roles.renamedDirectory,
		"open file": roles.openFile, "only voter": roles.onlyVoter} {
		for _, o := range allRoles() {
			for _, away := range []int{-1, o.lacking, o.absent} {
				t.Run(fmt.Sprintf("%s/%+v/without %d", name, o, away), func(t *testing.T) {
					script(t, kind("replica 3"), func(s *sim) {
						m := s.connect(0)
						s.do(m, "mkdir a", "mkdir b")
						course(o, s, m)
						m.Close()
						s.checkNothingOld(away)
					})
				})
			}
		}
	}
}

// checkNothingOld heals, at first without a brick unless that is -1. No file may have "old" in it then.
func (s *sim) checkNothingOld(away int) {
	time.Sleep(time.Minute)
	m := s.connect(1)
	defer m.Close()
	if pending := s.pending(s.confirmer); away >= 0 {
		s.whileOffline(m, away, func() {
			for range 3 {
				for _, g := range pending {
					s.confirmer.Inode(ctx, g)
				}
			}
		})
	}
	s.healAll()
	if got := s.tree(m); strings.Contains(got, "=old") {
		s.t.Errorf("there are %s", got)
	}
	s.checkEqual(0)
}

// A linkto file leaves tombstones, and comes back with its GFID while one of these bricks is offline. Of the names,
// some belong on the other subvolume.
func TestOldTombstoneInRollingRestart(t *testing.T) {
	for _, other := range []string{"a/y0", "a/y1", "a/y2", "a/y3"} {
		script(t, kind("distributed replica 3"), func(s *sim) {
			m := s.connect(0)
			defer m.Close()
			s.do(m, "mkdir a", "touch a/x")
			s.withoutReplica(m, 2, func() { s.do(m, "mv a/x "+other, "mv "+other+" a/x") })
			s.healSet(0)
			s.healSet(1)
			s.withoutReplica(m, 1, func() { s.do(m, "mv a/x "+other) })
			s.withoutReplica(m, 2, func() { s.do(m, "touch a/n0", "touch a/n1", "touch a/n2", "touch a/n3") })
		})
	}
}

// Brick 2 has missed a link, and brick 1 has lost it with its power. Both remove the first name, and have tombstones.
func TestLinkLostWithPower(t *testing.T) {
	script(t, kind("replica 3"), func(s *sim) {
		m := s.connect(0)
		defer m.Close()
		s.do(m, "mkdir a", "mkdir b", "touch a/x", "write a/x text")
		g := s.path(m, "a/x")
		s.rest()
		m.links[2].hold()
		s.do(m, "ln a/x b/l")
		s.loses(1, func() {})
		m.links[2].release()
		time.Sleep(10 * time.Second)
		s.whileOffline(m, 0, func() {
			s.setMtime(m, g, 1)
			s.do(m, "rm a/x")
		})
		s.wantHealedTree("a b b/l=text")
	})
}

// wantHealedTree heals all. A new client then has to see one of the trees.
func (s *sim) wantHealedTree(trees ...string) {
	s.t.Helper()
	time.Sleep(time.Minute) // the leases end
	s.healAll()
	m := s.connect(5)
	defer m.Close()
	if got := s.tree(m); !slices.Contains(trees, got) {
		s.t.Errorf("there are %s, want one of %q", got, trees)
	}
}
