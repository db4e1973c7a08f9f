package sim

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/xlators/fop"
)

// TestBrickLostBeforeOthersAreHealed: one brick of three was offline, and is back but not healed, when another one is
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

// TestOneAfterAnother: of three bricks two are offline one after the other, and the first one is not healed, or not
// wholly, before the other one goes. All that programs do succeeds: of each file there is a good copy among the two
// that are there, and the other one is healed first.
func TestOneAfterAnother(t *testing.T) {
	for _, c := range []struct {
		conf config
		prey []int // with an arbiter only one copy of the data may be missed
	}{{configs[1], []int{0, 1, 2}}, {configs[2], []int{0, 2}}, {configs[2], []int{1, 2}}} {
		eachSeed(t, byTier(1, 20, 40), func(t *testing.T, seed uint64) {
			script(t, c.conf, func(s *sim) {
				m, p := s.connect(0), s.newProgram(seed)
				defer p.report()
				p.work(m, 12)
				for range 2 {
					// a third one could leave two that each blame the other, and only the one that is offline knows
					// better
					for range 2 {
						s.without(m, c.prey[p.rng.IntN(len(c.prey))], p.rng, func(i int) {
							p.note("without brick ", i)
							p.work(m, p.rng.IntN(8))
						})
					}
					time.Sleep(3 * time.Second)
					s.healAll()
				}
				p.finish(m)
			})
		})
	}
}

// TestReplicaAdded: a set of two copies gets a third brick, or an arbiter, while one of the two has missed changes. So
// only one of three bricks is right. All that programs do succeeds, before and while the others are healed.
func TestReplicaAdded(t *testing.T) {
	for _, three := range configs[1:3] {
		eachSeed(t, byTier(1, 20, 40), func(t *testing.T, seed uint64) {
			script(t, three, func(s *sim) {
				p := s.newProgram(seed)
				defer p.report()
				m, stale := s.connectToTwo(), p.rng.IntN(2)
				p.work(m, 12)
				time.Sleep(time.Duration(p.rng.IntN(int(3 * time.Second))))
				m.links[stale].hold()
				p.note("without brick ", stale)
				p.work(m, 1+p.rng.IntN(8))
				m.links[stale].release()
				p.note("with both bricks")
				p.work(m, p.rng.IntN(4))
				m.Close()

				s.addThird()
				p.note("with three bricks")
				m = s.connect(1)
				for range 3 {
					p.work(m, p.rng.IntN(6))
					if p.rng.IntN(2) == 0 {
						s.healSome(p.rng)
					}
				}
				p.finish(m)
			})
		})
	}
}

// connectToTwo connects a client that knows only the first two bricks.
func (s *sim) connectToTwo() *client {
	conf, bricks := s.conf, s.bricks
	defer func() { s.conf, s.bricks = conf, bricks }()
	s.conf, s.bricks = configs[0], bricks[:2]
	return s.connect(0)
}

// addThird has the first two bricks blame the third one for all of the root, as add-brick does (server/brick).
func (s *sim) addThird() {
	all := changes.One(changes.Data, changes.Metadata, changes.Entry)
	for _, l := range s.clinks[:2] {
		if _, err := l.Xattrop(ctx, &fop.XattropReq{Req: req(), GFID: fop.RootGFID, Op: fop.XattropAdd32,
			Deltas: []fop.Xattr{{Name: "trusted.afr.v-client-2", Value: all.Bytes()}}}); err != nil {
			s.t.Fatal(err)
		}
	}
}

// A program makes random changes of a tree. Each has to succeed.
type program struct {
	*turner
	s    *sim
	seed uint64
	said []string
}

func (s *sim) newProgram(seed uint64) *program {
	all := &node{dir: true, kids: map[string]*node{}}
	return &program{s: s, seed: seed,
		turner: &turner{rng: rand.New(rand.NewPCG(seed, 0)), side: -1, next: new(0), all: all, here: copyTree(all)}}
}

// work makes up to n changes.
func (p *program) work(m *client, n int) {
	for range n {
		if c := p.command(); c != "" {
			p.said = append(p.said, c)
			p.s.do(m, c)
		}
	}
}

func (p *program) note(what ...any) { p.said = append(p.said, "# "+fmt.Sprint(what...)) }

// finish checks the tree before healing and after it, and closes the client.
func (p *program) finish(m *client) {
	s := p.s
	if got, want := s.tree(m), p.all.String(); got != want {
		s.t.Errorf("there are\n%s, want\n%s", got, want)
	}
	time.Sleep(3 * time.Second)
	s.healAll()
	time.Sleep(3 * time.Second)
	if got, want := s.tree(m), p.all.String(); got != want {
		s.t.Errorf("after healing there are\n%s, want\n%s", got, want)
	}
	m.Close()
	s.checkEqual(0)
}

// report shows what was done, if the test has failed.
func (p *program) report() {
	if s := p.s; s.t.Failed() {
		logTrace(s.t, s.trace)
		s.t.Logf("%s, seed %d, after\n%s", s.conf.name, p.seed, strings.Join(p.said, "\n"))
	}
}

// without does something while brick i is offline. Before and after it some inodes may be healed.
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
