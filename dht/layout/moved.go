package layout

import (
	"cmp"
	"slices"
)

// SameRanges reports whether each subvolume has the same range in both layouts.
func (l Layout) SameRanges(m Layout) bool {
	return slices.EqualFunc(l, m, func(a, b Entry) bool { return a.Start == b.Start && a.Stop == b.Stop })
}

// Fixed reports whether the layout was set by hand, and so must not be rewritten.
func (l Layout) Fixed() bool {
	return slices.ContainsFunc(l, func(e Entry) bool { return e.InUse() && e.Type == TypeDMUser })
}

// Common returns the intersection of each subvolume's ranges in the two layouts, without a commit hash.
func (l Layout) Common(m Layout) Layout {
	out := make(Layout, len(l))
	for i := range l {
		out[i].Commit = NoCommit
		if start, stop := max(l[i].Start, m[i].Start), min(l[i].Stop, m[i].Stop); overlap(l[i], m[i]) > 0 {
			out[i].Start, out[i].Stop = start, stop
		}
	}
	return out
}

// overlap is how many hashes two ranges share.
func overlap(a, b Entry) uint64 {
	start, stop := max(a.Start, b.Start), min(a.Stop, b.Stop)
	if !a.InUse() || !b.InUse() || start > stop {
		return 0
	}
	return uint64(stop-start) + 1
}

// kept is how many hashes stay on their subvolumes when l becomes m.
func (l Layout) kept(m Layout) (sum uint64) {
	for i := range l {
		sum += overlap(l[i], m[i])
	}
	return sum
}

// Moved returns the balanced layout that should replace l. The arguments and the sizes of the ranges are those of New,
// but the ranges are ordered so that fewer files have to move. A layout that is within a few percent of the ideal is
// kept, because disk sizes vary slightly.
func (l Layout) Moved(shares []Share, rotation uint32, spread int) Layout {
	fresh := turns(shares, rotation, spread)
	best := deal(shares, fresh, NoCommit)
	if l.Whole() && l.near(best) {
		return slices.Clone(l)
	}

	// Subvolumes with a range keep their order. The others are inserted where they displace the fewest hashes.
	order := slices.DeleteFunc(slices.Clone(fresh), func(i int) bool { return !l[i].InUse() })
	slices.SortFunc(order, func(a, b int) int { return cmp.Compare(l[a].Start, l[b].Start) })
	others := slices.DeleteFunc(slices.Clone(fresh), func(i int) bool { return l[i].InUse() })
	order = append(order, others...)
	for _, i := range others {
		from := slices.Index(order, i)
		rest := slices.Delete(slices.Clone(order), from, from+1)
		most := uint64(0)
		for at := range order {
			now := slices.Insert(slices.Clone(rest), at, i)
			if k := l.kept(deal(shares, now, NoCommit)); at == 0 || k > most {
				most, order = k, now
			}
		}
	}
	if now := deal(shares, order, NoCommit); l.kept(now) > l.kept(best) {
		return now
	}
	return best
}

// toleranceDivisor gives the tolerance for the size of a range: 5%.
const toleranceDivisor = 20

// near reports whether the same subvolumes have ranges in l and in m, and of almost the same sizes.
func (l Layout) near(m Layout) bool {
	return slices.EqualFunc(l, m, func(a, b Entry) bool {
		is, should := overlap(a, a), overlap(b, b)
		return a.InUse() == b.InUse() && max(is, should)-min(is, should) <= should/toleranceDivisor
	})
}
