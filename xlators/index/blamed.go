package index

import (
	"math/bits"
	"slices"

	"github.com/gofs/gofs/xlators/fop"
)

// blameSet tells which bricks an inode may blame: a bit for each pending key that was seen, and anyBrick.
type blameSet uint16

const (
	// anyBrick: it is not known which, since the inode was listed before this process began.
	anyBrick blameSet = 1 << maxKeys
	maxKeys           = 15
)

// blameCounts are the numbers of inodes that blame a brick, by its pending key. An inode that is counted may have a
// zero counter by now. An inode with a counter that is not zero is counted. linkSet.mu guards them.
type blameCounts struct {
	keys   []string
	counts [maxKeys + 1]int // the last one is for anyBrick
}

// bit returns the bit of a key, anyBrick if there are too many keys.
func (a *blameCounts) bit(key string) blameSet {
	i := slices.Index(a.keys, key)
	switch {
	case i < 0 && len(a.keys) == maxKeys:
		return anyBrick
	case i < 0:
		i = len(a.keys)
		a.keys = append(a.keys, key)
	}
	return 1 << i
}

// setBlame replaces what is known of g. The lock is held.
func (s *linkSet) setBlame(g fop.GFID, now blameSet) {
	was := s.known[g]
	for d := was ^ now; d != 0; d &= d - 1 {
		i := bits.TrailingZeros16(uint16(d))
		if now&(1<<i) != 0 {
			s.counts[i]++
		} else {
			s.counts[i]--
		}
	}
	s.known[g] = now
}

// noteBlame updates what is known of g by some of its watched xattrs. If sure, xs are their present values. If not, one
// that is not zero may be set, and the others say nothing. The lock is held.
func (s *linkSet) noteBlame(g fop.GFID, xs []fop.Xattr, sure bool) {
	now, ok := s.known[g]
	if !ok {
		return
	}
	for i := range xs {
		switch x := &xs[i]; {
		case !watched(x.Name, s.prefix):
		case !zero(x.Value) || sure && len(x.Value) != counterSize:
			now |= s.bit(x.Name)
		case sure:
			now &^= s.bit(x.Name) &^ anyBrick
		}
	}
	s.setBlame(g, now)
}

// blamed answers xlator.Brick.Blamed.
func (s *linkSet) blamed() (keys []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.complete || s.counts[maxKeys] > 0 {
		return []string{fop.AllBlamed}
	}
	for i, k := range s.keys {
		if s.counts[i] > 0 {
			keys = append(keys, k)
		}
	}
	return keys
}
