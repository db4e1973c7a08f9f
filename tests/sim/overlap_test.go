package sim

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

// TestBrickLostBeforeOthersAreHealed: one brick of three was away, and is back but not healed, when another one is
// lost. Everything can be used all the same: what programs want is healed first.
func TestBrickLostBeforeOthersAreHealed(t *testing.T) {
	for _, c := range []struct {
		conf       config
		back, lost int
	}{{configs[1], 2, 1}, {configs[1], 0, 2}, {configs[2], 1, 2}, {configs[2], 2, 1}} {
		t.Run(c.conf.name, func(t *testing.T) {
			script(t, c.conf, func(s *sim) {
				m := s.connect(0)
				s.do(m, "mkdir d", "mkdir d/old", "touch d/f", "write d/f old", "touch g", "mkdir gone", "touch gone/x")
				time.Sleep(3 * time.Second)
				m.links[c.back].hold()
				s.do(m, "write d/f new", "mkdir e", "mkdir e/e", "touch e/e/f", "write e/e/f text", "touch d/old/h",
					"rm gone/x", "mv g d/g", "touch many")
				time.Sleep(3 * time.Second)
				m.links[c.back].release()
				time.Sleep(time.Second)
				m.links[c.lost].hold()
				for _, l := range []*link{s.clinks[c.lost]} {
					l.hold()
				}
				const seen = "d d/f=new d/g d/old d/old/h e e/e e/e/f=text gone many"
				if got := s.tree(m); got != seen {
					t.Errorf("there are\n%s, want\n%s", got, seen)
				}
				s.do(m, "write d/f newer", "write e/e/f more", "touch e/e/g", "mkdir d/old/i", "rmdir gone",
					"mv many e/many", "rm d/g", "touch new")
				const want = "d d/f=newer d/old d/old/h d/old/i e e/e e/e/f=more e/e/g e/many new"
				if got := s.tree(m); got != want {
					t.Errorf("there are\n%s, want\n%s", got, want)
				}
				time.Sleep(3 * time.Second)
				m.links[c.lost].release()
				s.clinks[c.lost].release()
				time.Sleep(time.Second)
				s.healAll()
				time.Sleep(3 * time.Second)
				if got := s.tree(m); got != want {
					t.Errorf("after healing there are\n%s, want\n%s", got, want)
				}
				m.Close()
				s.checkEqual(0)
			})
		})
	}
}

// TestOneAfterAnother: of three bricks two are away one after the other, and the first one is not healed, or not
// wholly, before the other one goes. All that programs do succeeds: of each file there is a good copy among the two
// that are there, and the other one is healed first.
func TestOneAfterAnother(t *testing.T) {
	for _, c := range []struct {
		conf config
		prey []int // with an arbiter only one copy of the data may be missed
	}{{configs[1], []int{0, 1, 2}}, {configs[2], []int{0, 2}}, {configs[2], []int{1, 2}}} {
		for seed := range uint64(overlaps) {
			if *seedFlag >= 0 {
				seed = uint64(*seedFlag)
			}
			script(t, c.conf, func(s *sim) {
				rng := rand.New(rand.NewPCG(seed, 0))
				m := s.connect(0)
				next := 0
				all := &node{dir: true, kids: map[string]*node{}}
				here := copyTree(all)
				var said []string
				tr := &turner{rng: rng, side: -1, next: &next, all: all, here: here}
				work := func(n int) {
					for range n {
						if c := tr.command(); c != "" {
							said = append(said, c)
							s.do(m, c)
						}
					}
				}
				defer func() {
					if t.Failed() {
						s.report(t)
						t.Logf("%s, seed %d, after\n%s", c.conf.name, seed, strings.Join(said, "\n"))
					}
				}()
				work(12)
				for range 2 {
					// a third one could leave two that each blame the other, and only the one that is away knows better
					for range 2 {
						s.without(m, c.prey[rng.IntN(len(c.prey))], rng, func(i int) {
							said = append(said, fmt.Sprint("# without brick ", i))
							work(rng.IntN(8))
						})
					}
					time.Sleep(3 * time.Second)
					s.healAll()
				}
				if got, want := s.tree(m), all.String(); got != want {
					t.Errorf("there are\n%s, want\n%s", got, want)
				}
				time.Sleep(3 * time.Second)
				s.healAll()
				time.Sleep(3 * time.Second)
				if got, want := s.tree(m), all.String(); got != want {
					t.Errorf("after healing there are\n%s, want\n%s", got, want)
				}
				m.Close()
				s.checkEqual(0)
			})
			if t.Failed() || *seedFlag >= 0 {
				return
			}
		}
	}
}

// without does something while brick i is away. Before and after it some inodes may be healed.
func (s *sim) without(m *client, i int, rng *rand.Rand, f func(i int)) {
	time.Sleep(time.Duration(rng.IntN(int(3 * time.Second))))
	m.links[i].hold()
	s.clinks[i].hold()
	f(i)
	if rng.IntN(3) == 0 {
		s.healSome(rng)
	}
	time.Sleep(time.Duration(rng.IntN(int(3 * time.Second))))
	m.links[i].release()
	s.clinks[i].release()
	if rng.IntN(3) == 0 {
		s.healSome(rng)
	}
}

// healSome heals about half of what is pending.
func (s *sim) healSome(rng *rand.Rand) {
	for _, g := range s.pending(s.confirmer) {
		if rng.IntN(2) == 0 {
			if _, err := s.confirmer.Inode(ctx, g); err != nil {
				s.t.Errorf("healing %s: %v", short(g), err)
			}
		}
	}
}

// overlaps is how many seeds TestOneAfterAnother has for each kind of set.
const overlaps = 100
