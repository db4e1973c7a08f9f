package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

// A node is a file or directory of the model: the same one in what each brick has.
type node struct {
	id   int
	dir  bool
	text string
	kids map[string]*node
}

// copyTree copies a tree; ids stay.
func copyTree(n *node) *node {
	c := *n
	c.kids = map[string]*node{}
	for name, k := range n.kids {
		c.kids[name] = copyTree(k)
	}
	return &c
}

// walk calls f with each node below n, its path, and the directory that names it, in order.
func walk(n *node, prefix string, f func(path, name string, at, dir *node)) {
	names := make([]string, 0, len(n.kids))
	for name := range n.kids {
		names = append(names, name)
	}
	slices.Sort(names)
	for _, name := range names {
		k := n.kids[name]
		f(prefix+name, name, k, n)
		walk(k, prefix+name+"/", f)
	}
}

func (n *node) find(id int) (found *node) {
	if n.id == id {
		return n
	}
	walk(n, "", func(_, _ string, at, _ *node) {
		if at.id == id {
			found = at
		}
	})
	return found
}

func (n *node) String() string {
	var out []string
	walk(n, "", func(path, _ string, at, _ *node) {
		if at.text != "" {
			path += "=" + at.text
		}
		out = append(out, path)
	})
	slices.Sort(out)
	return strings.Join(out, " ")
}

// A turner makes random changes, to what a brick has and to what is to be there in the end. What is done by one brick
// alone is never about a name that the other one changes alone.
type turner struct {
	rng  *rand.Rand
	side int // 0, 1: only these names; -1: any
	next *int
	all  *node // what is to be there in the end
	here *node // what the brick has
}

// mine reports whether this side may change the name of a node, or its content.
func (t *turner) mine(n *node) bool { return t.side < 0 || n.id%2 == t.side }

// command makes a change and returns it as words for sim.do; "": this time there is none.
func (t *turner) command() string {
	type spot struct {
		path, name string
		at, dir    *node
	}
	dirs := []spot{{"", "", t.here, nil}}
	var own []spot
	walk(t.here, "", func(path, name string, at, dir *node) {
		s := spot{path, name, at, dir}
		if at.dir {
			dirs = append(dirs, s)
		}
		if t.mine(at) {
			own = append(own, s)
		}
	})
	into := dirs[t.rng.IntN(len(dirs))]
	there := t.all.find(into.at.id)
	if t.rng.IntN(3) == 0 || len(own) == 0 {
		if there == nil { // removed by the other side
			return ""
		}
		*t.next += 2
		owner := t.side
		if owner < 0 {
			owner = t.rng.IntN(2)
		}
		n := &node{id: *t.next + owner, dir: t.rng.IntN(3) == 0, kids: map[string]*node{}}
		name := fmt.Sprint("n", n.id)
		into.at.kids[name], there.kids[name] = n, copyTree(n)
		word := "touch "
		if n.dir {
			word = "mkdir "
		}
		return word + strings.TrimPrefix(into.path+"/"+name, "/")
	}
	s := own[t.rng.IntN(len(own))]
	from := t.all.find(s.dir.id)
	same := t.all.find(s.at.id)
	if from == nil || same == nil {
		return ""
	}
	switch t.rng.IntN(3) {
	case 0:
		if s.at.dir {
			return ""
		}
		*t.next += 2
		s.at.text = fmt.Sprint("t", *t.next)
		same.text = s.at.text
		return "write " + s.path + " " + s.at.text
	case 1:
		if len(s.at.kids)+len(same.kids) > 0 {
			return ""
		}
		delete(s.dir.kids, s.name)
		delete(from.kids, s.name)
		if s.at.dir {
			return "rmdir " + s.path
		}
		return "rm " + s.path
	}
	// Two moves of directories could put each into the other: only one side does that.
	if there == nil || s.at.dir && (t.side == 0 || s.at.find(into.at.id) != nil || same.find(into.at.id) != nil) {
		return ""
	}
	*t.next += 2
	name := fmt.Sprint("m", *t.next+max(t.side, 0))
	delete(s.dir.kids, s.name)
	delete(from.kids, s.name)
	into.at.kids[name], there.kids[name] = s.at, same
	return "mv " + s.path + " " + strings.TrimPrefix(into.path+"/"+name, "/")
}

// TestAlternate: two bricks without a quorum take turns, and are healed only then, or not at all in between. All that
// was done is there in the end, as if it had been done to both.
func TestAlternate(t *testing.T) {
	eachSeed(t, byTier(2, 50, 100), func(t *testing.T, seed uint64) {
		script(t, configs[0], func(s *sim) {
			rng := rand.New(rand.NewPCG(seed, 0))
			m := s.connect(0)
			next := 0
			all := &node{dir: true, kids: map[string]*node{}}
			here := copyTree(all)
			var said []string
			turn := func(side, n int) {
				tr := &turner{rng: rng, side: side, next: &next, all: all, here: here}
				for range n {
					if c := tr.command(); c != "" {
						said = append(said, fmt.Sprint(side, ": ", c))
						s.do(m, c)
					}
				}
			}
			turn(-1, 12)
			before := copyTree(here)
			if rng.IntN(2) == 0 {
				time.Sleep(3 * time.Second)
			}
			s.alone(m, 0, rng, func() { turn(0, rng.IntN(8)) })
			time.Sleep(time.Duration(rng.IntN(int(time.Second))))
			here = before
			s.alone(m, 1, rng, func() { turn(1, rng.IntN(8)) })
			time.Sleep(3 * time.Second)
			s.healAll()
			time.Sleep(3 * time.Second)
			if got, want := s.tree(m), all.String(); got != want {
				t.Errorf("seed %d: there are\n%s, want\n%s, after\n%s", seed, got, want, strings.Join(said, "\n"))
			}
			m.Close()
			s.checkEqual(0)
		})
	})
}

// alone does something while brick i is there and the other one is not, and perhaps heals with it alone.
func (s *sim) alone(m *client, i int, rng *rand.Rand, f func()) {
	m.links[1-i].hold()
	s.clinks[1-i].hold()
	f()
	time.Sleep(time.Duration(rng.IntN(int(3 * time.Second))))
	if rng.IntN(2) == 0 {
		for _, g := range s.pending(s.confirmer) {
			if _, err := s.confirmer.Inode(ctx, g); err != nil {
				s.t.Errorf("healing %s with one brick: %v", short(g), err)
			}
		}
	}
	m.links[1-i].release()
	s.clinks[1-i].release()
}
