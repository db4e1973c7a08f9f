package layout

import (
	"cmp"
	"math"
	"slices"
)

// Fill closes the holes in a layout. It never shrinks a range, so a client with the old layout still creates names in
// the right place. A hole is divided equally among the able subvolumes that have no range or, if there are none, added
// to an adjacent range. Entries that grow get the given commit hash, which must be NoCommit if existing names may hash
// into the hole. ok is false if there are no ranges, or if they overlap.
func (l Layout) Fill(able []bool, commit uint32) (filled Layout, ok bool) {
	var used, free []int
	for i, e := range l {
		if e.InUse() {
			used = append(used, i)
		} else if i < len(able) && able[i] {
			free = append(free, i)
		}
	}
	if len(used) == 0 {
		return nil, false
	}
	slices.SortFunc(used, func(a, b int) int { return cmp.Compare(l[a].Start, l[b].Start) })
	type hole struct {
		start, stop uint64 // inclusive
		beside      int
	}
	var holes []hole
	next := uint64(0)
	for k, i := range used {
		start := uint64(l[i].Start)
		if start < next {
			return nil, false
		}
		if start > next {
			holes = append(holes, hole{next, start - 1, used[max(k-1, 0)]})
		}
		next = uint64(l[i].Stop) + 1
	}
	if next <= math.MaxUint32 {
		holes = append(holes, hole{next, math.MaxUint32, used[len(used)-1]})
	}
	out := slices.Clone(l)
	for k, h := range holes {
		n := (len(free) + len(holes) - k - 1) / (len(holes) - k) // divide the remaining entries among the holes
		n = min(n, int(min(h.stop-h.start+1, math.MaxInt32)))
		if n == 0 {
			e := &out[h.beside]
			e.Start, e.Stop = uint32(min(uint64(e.Start), h.start)), uint32(max(uint64(e.Stop), h.stop))
			e.Commit = commit
			continue
		}
		part := (h.stop - h.start + 1) / uint64(n)
		for j, i := range free[:n] {
			start, stop := h.start+uint64(j)*part, h.start+uint64(j+1)*part-1
			if j == n-1 {
				stop = h.stop
			}
			out[i] = Entry{Commit: commit, Type: TypeDM, Start: uint32(start), Stop: uint32(stop)}
		}
		free = free[n:]
	}
	return out, out.Whole()
}
