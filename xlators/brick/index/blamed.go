package index

import (
	"context"
	"maps"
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
	// surveyed has the keys that the last SurveyBlame found, and those that were raised since it began. It includes
	// fop.AllBlamed until that survey is complete, and is nil before the first.
	surveyed map[string]bool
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
	s.noteSurveyed(xs)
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

// noteSurveyed adds the counters among xs that are not zero to the survey. The lock is held.
func (s *linkSet) noteSurveyed(xs []fop.Xattr) {
	for i := 0; s.surveyed != nil && i < len(xs); i++ {
		if !s.zeros(xs[i : i+1]) {
			if s.surveyed[xs[i].Name] = true; len(s.surveyed) > mostSurveyed {
				s.surveyed = nil
			}
		}
	}
}

// mostSurveyed bounds blameCounts.surveyed, since a client can make up any number of keys.
const mostSurveyed = 1024

// SurveyBlame reads the counters of all pending inodes, unless the index knows them anyway. It does not after a
// restart, or if there are very many.
func (x *Index) SurveyBlame(ctx context.Context) error {
	x.surveying.Lock()
	defer x.surveying.Unlock()
	s := x.sets[Pending]
	if !slices.Contains(s.blamed(), fop.AllBlamed) {
		return nil
	}
	locked := func(f func()) {
		s.mu.Lock()
		defer s.mu.Unlock()
		f()
	}
	locked(func() { s.surveyed = map[string]bool{fop.AllBlamed: true} })
	for cursor := uint64(0); ; {
		inodes, next, err := s.list(ctx, cursor, 1024)
		if err != nil {
			return err
		}
		for _, g := range inodes {
			q := &fop.GetxattrReq{Req: fop.OwnRequest(), GFID: g, Internal: true}
			if r, err := x.Child.Getxattr(ctx, q); err == nil {
				locked(func() { s.noteSurveyed(r.Xattrs) })
			} else if !fop.IsGone(err) {
				return err
			}
		}
		if cursor = next; next == 0 {
			locked(func() { delete(s.surveyed, fop.AllBlamed) })
			return nil
		}
	}
}

// Blames returns the keys of the counters that are not zero, for each pending inode. If there are more than most of
// these inodes, it returns only that.
func (x *Index) Blames(ctx context.Context, most int) (keys map[fop.GFID][]string, more bool, _ error) {
	s := x.sets[Pending]
	keys = map[fop.GFID][]string{}
	for cursor, seen := uint64(0), 0; ; {
		inodes, next, err := s.list(ctx, cursor, 1024)
		if seen += len(inodes); err != nil || seen > most {
			return nil, err == nil, err
		}
		for _, g := range inodes {
			q := &fop.GetxattrReq{Req: fop.OwnRequest(), GFID: g, Internal: true}
			r, err := x.Child.Getxattr(ctx, q)
			if fop.IsGone(err) {
				continue
			} else if err != nil {
				return nil, false, err
			}
			for i := range r.Xattrs {
				if !s.zeros(r.Xattrs[i : i+1]) {
					keys[g] = append(keys[g], r.Xattrs[i].Name)
				}
			}
		}
		if cursor = next; next == 0 {
			return keys, false, nil
		}
	}
}

// SurveyedBlame is xlator.Brick.Blamed, but falls back on the last survey instead of answering fop.AllBlamed.
func (x *Index) SurveyedBlame() []string {
	s := x.sets[Pending]
	keys := s.blamed()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.surveyed != nil && slices.Contains(keys, fop.AllBlamed) {
		return slices.Collect(maps.Keys(s.surveyed))
	}
	return keys
}
