package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// An aftermath is a rename of the directory a/x to b/y that only the holder does. The others go on without that brick.
type aftermath struct {
	roles
	target   bool   // there is an empty directory b/y
	outdated string // a directory in which the absent brick has outdated blame of the lacking one, or ""
	later    []string
}

// eachAftermath runs all of them that have these later commands, and gives check the tree after healing. The seed
// chooses the GFIDs, and so the order in which inodes are healed.
func eachAftermath(t *testing.T, later []string, check func(a aftermath, paths []string) bool) {
	eachSeed(t, 2, func(t *testing.T, seed uint64) {
		for _, r := range allRoles() {
			for k := range 6 {
				a := aftermath{r, k%2 == 1, []string{"", "a", "b"}[k/2], later}
				if a.outdated != "" && strings.Contains(strings.Join(later, " "), a.outdated+"/") {
					continue // the two bricks blame each other there, and programs get ENOTCONN
				}
				t.Run(fmt.Sprintf("%+v", a), func(t *testing.T) {
					script(t, kind("replica 3"), func(s *sim) {
						cryptotest.SetGlobalRandom(s.t, seed)
						if tree := a.run(s); !check(a, strings.Fields(tree)) {
							s.t.Errorf("seed %d: there are %s", seed, tree)
						}
					})
				})
			}
		}
	})
}

func (a aftermath) run(s *sim) (tree string) {
	m := s.connect(0)
	defer m.Close()
	s.do(m, "mkdir a", "mkdir b", "mkdir c", "mkdir a/x", "touch a/x/f", "write a/x/f text")
	if a.target {
		s.do(m, "mkdir b/y")
	}
	s.rest()
	if a.outdated != "" {
		s.doWithout(m, a.lacking, "touch "+a.outdated+"/other")
	}
	s.interruptedRename(m, a.absent, a.lacking, nil)
	s.doWithout(m, a.holder, a.later...)
	time.Sleep(time.Minute) // the leases end
	s.healAll()
	s.checkEqual(0)
	return s.tree(m)
}

// The rename cannot be finished: its new parent has been moved into the directory.
func TestInterruptedRenameIntoLaterChild(t *testing.T) {
	skipIfShort(t)
	for _, later := range [][]string{{"mv b a/x/b"}, {"mv b c/b", "mv c a/x/c"}, {"mv b a/x/b", "touch a/x/b/n"},
		{"mv b a/x/b", "touch a/n"}} {
		eachAftermath(t, later, func(_ aftermath, paths []string) bool {
			return slices.Contains(paths, "a/x/f=text") && (slices.Contains(paths, "a/x/b") ||
				slices.Contains(paths, "a/x/c/b"))
		})
	}
}

// Different bricks may decide the two names. The directory keeps one, and a failed rename does not remove its target.
func TestInterruptedRenameAndLaterChanges(t *testing.T) {
	skipIfShort(t)
	for _, later := range [][]string{{}, {"touch a/n"}, {"touch b/n"}, {"touch a/x/n"}, {"touch a/n", "touch b/n"}} {
		eachAftermath(t, later, func(a aftermath, paths []string) bool {
			return slices.Contains(paths, "a/x/f=text") != slices.Contains(paths, "b/y/f=text") &&
				(!a.target || slices.Contains(paths, "b/y"))
		})
	}
}

// inTurn runs one command without each of the bricks, in their order.
func (s *sim) inTurn(m *client, bricks []int, commands ...string) {
	for k, command := range commands {
		s.whileOffline(m, bricks[k], func() { s.do(m, command) })
	}
}

// Bricks 0 and 1 keep stale names of a file that they have removed. Its interrupted rename over b/y is not finished for
// that.
func TestRemovedFileReplacesNothing(t *testing.T) {
	script(t, kind("replica 3"), func(s *sim) {
		m := s.connect(0)
		defer m.Close()
		s.do(m, "mkdir a", "mkdir b", "mkdir c", "mkdir d", "touch c/l", "write c/l old", "touch b/y")
		s.rest()
		s.inTurn(m, []int{0, 1}, "mv c/l d/l", "mv d/l a/x")
		s.interruptedRename(m, 1, 0, nil)
		s.rest()
		s.inTurn(m, []int{2, 2}, "rm a/x", "write b/y new")
		s.confirmer.Inode(ctx, s.path(m, "b"))
		s.wantHealedTree("a b b/y=new c d")
	})
}

// Each brick has a stale name of a removed file, brick 0 by a loss of power. The file is not taken for stranded.
func TestRemovedFileStaysRemovedAfterLossOfPower(t *testing.T) {
	script(t, kind("replica 3"), func(s *sim) {
		m, dying := s.connect(0), s.connect(1)
		defer m.Close()
		defer dying.Close()
		s.do(m, "mkdir a", "mkdir b", "mkdir c", "touch a/x")
		s.rest()
		s.do(dying, "mv a/x b/y")
		s.crashAfterDelivery(dying)
		s.loses(0, func() {})
		s.rest()
		s.do(m, "touch b/w") // brick 1 goes offline with a dirty mark

		m.links[0].misbehave(refuse(fop.OpUnlink)) // else the client would heal a/x with its partner b
		s.inTurn(m, []int{1}, "mv b/y c/z")
		m.links[0].misbehave(nil)
		s.inTurn(m, []int{2}, "rm c/z")
		s.wantHealedTree("a b b/w c")
	})
}

// A stale copy's dirty mark does not make a removed file wait for the third brick, or programs with it.
func TestLinksRemovedInRollingCrashes(t *testing.T) {
	script(t, kind("replica 3"), func(s *sim) {
		m := s.connect(0)
		defer m.Close()
		s.do(m, "mkdir a", "mkdir b", "mkdir c", "touch a/x", "ln a/x b/y", "ln a/x c/z")
		s.rest()
		s.do(m, "touch a/w") // brick 0 goes offline with a dirty mark
		s.inTurn(m, []int{0, 1, 2, 2}, "rm a/x", "rm b/y", "rm c/z", "touch a/n")
	})
}
