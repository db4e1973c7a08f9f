package trash

import (
	"container/heap"
	"maps"
	"slices"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// maxBuckets bounds a histogram. A purge deletes up to one bucket more than it has to.
const maxBuckets = 1 << 16

// A histogram has the space that the entries of one bin take, by the time of their deletion.
type histogram struct {
	step    time.Duration
	amounts map[int64]fop.Space // by the time in steps
	all     fop.Space
}

func newHistogram() *histogram {
	return &histogram{step: time.Microsecond, amounts: map[int64]fop.Space{}}
}

func (h *histogram) add(e *Entry) {
	space, bucket := spaceOf(e), e.Deleted.UnixMicro()/h.step.Microseconds()
	h.amounts[bucket], h.all = h.amounts[bucket].Plus(space), h.all.Plus(space)
	for len(h.amounts) > maxBuckets {
		wider := map[int64]fop.Space{}
		for bucket, space := range h.amounts {
			wider[bucket/2] = wider[bucket/2].Plus(space)
		}
		h.step, h.amounts = 2*h.step, wider
	}
}

func spaceOf(e *Entry) fop.Space { return fop.Space{Bytes: int64(e.iatt.Blocks) * 512, Inodes: 1} }

// A share is what a bin has left while a purge is being planned.
type share struct {
	*histogram
	bin     fop.GFID
	buckets []int64 // the oldest first
	weight  int64
}

// shares are a heap with the largest on top.
type shares []*share

func (s shares) Len() int           { return len(s) }
func (s shares) Less(i, k int) bool { return s[i].weight > s[k].weight }
func (s shares) Swap(i, k int)      { s[i], s[k] = s[k], s[i] }
func (s *shares) Push(x any)        { *s = append(*s, x.(*share)) }
func (s *shares) Pop() (last any)   { last, *s = (*s)[len(*s)-1], (*s)[:len(*s)-1]; return last }

// planPurge returns for each bin the time before which its entries have to go. It always takes the oldest of whichever
// bin is the largest, so that one user's deletions do not cost the others their trash.
func planPurge(bins map[fop.GFID]*histogram, weigh func(fop.Space) int64,
	isEnough func(gone fop.Space) bool) map[fop.GFID]time.Time {

	var left shares
	for bin, h := range bins {
		heap.Push(&left, &share{h, bin, slices.Sorted(maps.Keys(h.amounts)), weigh(h.all)})
	}
	ends := map[fop.GFID]time.Time{}
	for gone := (fop.Space{}); len(left) > 0 && !isEnough(gone); {
		s := heap.Pop(&left).(*share)
		oldest := s.amounts[s.buckets[0]]
		gone, ends[s.bin] = gone.Plus(oldest), time.UnixMicro((s.buckets[0]+1)*s.step.Microseconds())
		if s.buckets, s.weight = s.buckets[1:], s.weight-weigh(oldest); len(s.buckets) > 0 {
			heap.Push(&left, s)
		}
	}
	return ends
}
