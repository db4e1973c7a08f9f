package sim

import (
	"fmt"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

// checkSets checks that marks explain where the replicas of a set differ. They need not be healed. But a copy that is
// wrong, and that no other copy blames, would be believed sooner or later, and few runs come so far.
func (s *sim) checkSets() {
	n := s.conf.replicas()
	for from := 0; from < len(s.bricks); from += n {
		todo, seen := []fop.GFID{fop.RootGFID}, map[fop.GFID]bool{}
		for len(todo) > 0 {
			g := todo[0]
			if todo = todo[1:]; !seen[g] {
				seen[g] = true
				todo = append(todo, s.checkSet(from, n, g)...)
			}
		}
	}
}

// checkSet is checkSets for the copies of an inode on n bricks, the first of which is from. It returns what the copies
// of a directory lead to.
func (s *sim) checkSet(from, n int, g fop.GFID) (next []fop.GFID) {
	m := changelog.NewMatrix(n, s.quorumRule())
	m.Stores = quorum.All(n)
	if s.conf.arbiter {
		m.Stores = quorum.All(n - 1)
	}
	copies := make([]*copied, n)
	for i := range n {
		c := s.copyOf(from+i, g)
		if c == nil || c.iatt.Nlink == 0 { // without a name it goes when it is closed
			continue
		}
		copies[i] = c
		m.Replied |= quorum.Of(i)
		m.Dirty[i] = c.dirty
		copy(m.Pending[i][:], c.pending[from:from+n])
		for _, name := range sortedNames(c.names) {
			next = append(next, c.names[name])
		}
	}
	for i := range m.Replied.Each {
		for j := range m.Replied.Each {
			s.checkPair(copies, i, j, &m, m.Replied&m.Stores, func(format string, args ...any) {
				s.show(g)
				s.fail("at the end, %s on the set of brick %d: %s", short(g), from, fmt.Sprintf(format, args...))
			})
		}
	}
	return next
}
