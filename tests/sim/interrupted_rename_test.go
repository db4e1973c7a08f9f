package sim

import (
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
)

// In most of these tests, "mv a/x b/y" reaches the holder only.

// A renamedFile is how a/x, with "text" in it, is made before the rename.
type renamedFile struct {
	name           string
	before, missed []string // commands with all bricks, and without the absent one
}

func renamedFiles() []renamedFile {
	return []renamedFile{
		{"hard link", []string{"touch a/x", "write a/x text", "ln a/x l"}, nil},
		{"missed hard link", []string{"touch l", "write l text"}, []string{"ln l a/x"}},
		{"missed file over another", []string{"touch b/y"}, []string{"touch a/x", "write a/x text"}},
	}
}

// keepsOneName interrupts the rename, and gives the directories a and b to meanwhile. After all healing, the file has
// to have one of the two names at least.
func (f renamedFile) keepsOneName(t *testing.T, r roles, meanwhile func(s *sim, dirs [2]fop.GFID)) {
	script(t, kind("replica 3"), func(s *sim) {
		m := s.connect(0)
		defer m.Close()
		s.do(m, "mkdir a", "mkdir b")
		s.do(m, f.before...)
		dirs := [2]fop.GFID{s.path(m, "a"), s.path(m, "b")}
		s.interruptedRename(m, r.absent, r.lacking, f.missed)
		meanwhile(s, dirs)
		s.healAll()
		s.checkEqual(0)
		if tree := s.tree(m); !strings.Contains(tree, "a/x=text") && !strings.Contains(tree, "b/y=text") {
			s.t.Errorf("%s, %+v: there are %s", f.name, r, tree)
		}
	})
}

// healWithout has the healer come to an inode while a brick is offline. It may have to wait.
func (s *sim) healWithout(away int, g fop.GFID) {
	s.clinks[away].hold()
	defer s.clinks[away].release()
	s.confirmer.Inode(ctx, g)
}

// Any two bricks heal one of the directories, and then any two the other one.
func TestInterruptedRenameKeepsOneName(t *testing.T) {
	skipIfShort(t)
	for k := range 18 {
		first, away := k/9, [2]int{k % 3, k / 3 % 3}
		t.Run(fmt.Sprintf("%c first, without %v", "ab"[first], away), func(t *testing.T) {
			for _, f := range renamedFiles() {
				for _, r := range allRoles() {
					f.keepsOneName(t, r, func(s *sim, dirs [2]fop.GFID) {
						s.healWithout(away[0], dirs[first])
						s.healWithout(away[1], dirs[1-first])
					})
				}
			}
		})
	}
}

// A healer dies after each of its marks in turn. The two bricks without the rename go on.
func TestHealerDiesBetweenDirectories(t *testing.T) {
	for k := range 20 {
		first, marks := k%2, int32(k/4)
		t.Run(fmt.Sprint(k), func(t *testing.T) {
			for _, r := range allRoles() {
				renamedFiles()[0].keepsOneName(t, r, func(s *sim, dirs [2]fop.GFID) {
					s.misbehaveForHealer(failAfterMarks(marks))
					s.healWithout(r.lacking, dirs[first])
					s.misbehaveForHealer(nil)
					s.healWithout(r.holder, dirs[k/2%2])
				})
			}
		})
	}
}

func (s *sim) misbehaveForHealer(rule faults.Rule) {
	for _, l := range s.clinks {
		l.misbehave(rule)
	}
}

// failAfterMarks is a rule that lets n marks through. From the next one on, all fails but locking and unlocking.
func failAfterMarks(n int32) faults.Rule {
	var marks atomic.Int32
	return func(op fop.Fop, _ any) (a faults.Action) {
		if op == fop.OpXattrop {
			marks.Add(1)
		}
		if marks.Load() > n && op != fop.OpEntrylk && op != fop.OpInodelk {
			a.Err = syscall.EIO
		}
		return a
	}
}

// The other bricks remove the new directory. The holder loses its copy of that, and must not decide the old one then.
func TestDestinationIsRemoved(t *testing.T) {
	for _, r := range allRoles() {
		renamedFiles()[0].keepsOneName(t, r, func(s *sim, dirs [2]fop.GFID) {
			m := s.connect(1)
			defer m.Close()
			s.doWithout(m, r.holder, "rmdir b")
			s.confirmer.Inode(ctx, fop.RootGFID)
			s.healWithout(r.lacking, dirs[0])
		})
	}
}

// A client dies after a rename, and the bricks are rebooted in turn. Healing of a takes two votes in b. Programs go on
// there when the last voter is offline.
func TestRollingRebootAfterDeadRenamer(t *testing.T) {
	eachOrder(t, func(s *sim, first, second, third int) {
		dying, m := s.connect(0), s.connect(1)
		defer dying.Close()
		defer m.Close()
		s.do(dying, "mkdir a", "mkdir b", "touch a/x")
		s.rest()
		s.do(dying, "mv a/x b/x")
		dying.links[first].hold()
		s.do(dying, "mkdir a/m")
		s.crashAfterDelivery(dying)
		s.inTurn(m, []int{second, third}, "touch a/n", "touch b/n")
	})
}

// A healer leaves brick 1 as the last voter of b, and dies. That brick loses power, and the names in b stay.
func TestLastVoterLosesPower(t *testing.T) {
	script(t, kind("replica 3"), func(s *sim) {
		dying := s.connect(0)
		defer dying.Close()
		s.do(dying, "mkdir a", "mkdir b", "touch a/x")
		a := s.path(dying, "a")
		s.rest()
		s.do(dying, "mv a/x b/x")
		dying.links[0].hold()
		s.do(dying, "mkdir b/n")
		s.crashAfterDelivery(dying)
		time.Sleep(time.Second)
		s.misbehaveForHealer(failAfterMarks(1))
		s.healWithout(2, a)
		s.misbehaveForHealer(nil)
		s.loses(1, func() {})
		s.wantHealedTree("a b b/n b/x")
	})
}
