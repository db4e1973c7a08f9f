package snapshot

import (
	"cmp"
	"math/bits"
	"slices"
	"sync"

	"github.com/gofs/gofs/xlators/fop"
)

// A tracker records in memory which keys have changed, for a Sender. An operation notes its keys when it has ended, and
// the Sender reads them after it has drained the tracker. So whatever it has read too early is noted again.
//
// Its methods are safe for concurrent use. A nil tracker records nothing.
type tracker struct {
	mu         sync.Mutex // guards the rest
	on         bool
	changes    changeSet
	overflowed bool // changes is incomplete
}

// A changeSet has the keys that have changed. Each inode stands for its attributes and its redo log too.
type changeSet struct {
	names  map[fop.Link]struct{}
	inodes map[fop.GFID]*dirtyRanges // nil if no data has changed
	words  int                       // in all of those
}

// mostTracked bounds the keys of a tracker, to about 200 MiB.
const mostTracked = 2 << 20

func (c *changeSet) len() int { return len(c.names) + len(c.inodes) + c.words }

// An occasion says when a change is recorded. The tracker is off while the Sender compares snapshots instead, but those
// know nothing of a change for which no old state was saved.
type occasion int

const (
	whileOn occasion = iota
	always
)

// record calls add with the changes.
func (t *tracker) record(when occasion, add func(*changeSet)) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.overflowed || !t.on && when == whileOn {
		return
	}
	if t.changes.inodes == nil {
		t.changes = changeSet{names: map[fop.Link]struct{}{}, inodes: map[fop.GFID]*dirtyRanges{}}
	}
	if add(&t.changes); t.changes.len() > mostTracked {
		t.changes, t.overflowed = changeSet{}, true
	}
}

func (c *changeSet) addInode(g fop.GFID) {
	if _, has := c.inodes[g]; !has && !g.IsZero() {
		c.inodes[g] = nil
	}
}

func (c *changeSet) addData(g fop.GFID, s fop.Span) {
	if g.IsZero() {
		return
	} else if c.inodes[g] == nil {
		c.inodes[g] = &dirtyRanges{}
	}
	d := c.inodes[g]
	before := len(d.words)
	d.add(s)
	c.words += len(d.words) - before
}

// noteInode records a change of an inode's attributes or redo log.
func (t *tracker) noteInode(g fop.GFID) { t.record(whileOn, func(c *changeSet) { c.addInode(g) }) }

// noteData records a change of a file's data and attributes.
func (t *tracker) noteData(g fop.GFID, s fop.Span) {
	t.record(whileOn, func(c *changeSet) { c.addData(g, s) })
}

// noteUnsaved is noteData for a change that the snapshots know nothing of. s may be empty.
func (t *tracker) noteUnsaved(g fop.GFID, s fop.Span) {
	t.record(always, func(c *changeSet) { c.addData(g, s) })
}

// noteNames records a namespace operation that has returned err: its names, their directories, and the inodes that
// have gained or lost one. Those may be zero. The names of a refused operation may not even be valid.
func (t *tracker) noteNames(err error, names []fop.Link, inodes ...fop.GFID) {
	if t == nil || err != nil && !fop.MayHaveChanged(err) {
		return
	}
	t.record(whileOn, func(c *changeSet) {
		for _, at := range names {
			if fop.CheckName(at.Name) == nil {
				c.names[at] = struct{}{}
				c.addInode(at.Parent)
			}
		}
		for _, g := range inodes {
			c.addInode(g)
		}
	})
}

func (t *tracker) turn(on bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.on = on
}

func (t *tracker) len() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.changes.len()
}

// drain returns the changes so far, and forgets them. It returns false if there have been too many.
func (t *tracker) drain() (c changeSet, complete bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	c, t.changes = t.changes, changeSet{}
	return c, !t.overflowed
}

// dirtyRanges is a superset of the bytes that have changed in a file. fop.Spans alone would turn a few thousand random
// writes into a whole image, and the copy would never catch up. So short ranges go into a sparse bitmap.
type dirtyRanges struct {
	words map[int64]uint64 // bit k of word i is grain 64i+k
	long  fop.Spans
}

const (
	grain     = 32 << 10
	longRange = 64 * grain
)

func (d *dirtyRanges) add(s fop.Span) {
	if s.Off < 0 || s.End <= s.Off {
		return
	} else if s.End-s.Off >= longRange || s.End > endless-grain {
		d.long.Add(s)
		return
	}
	if d.words == nil {
		d.words = map[int64]uint64{}
	}
	for k := s.Off / grain; k*grain < s.End; k++ {
		d.words[k/64] |= 1 << (k % 64)
	}
}

// spans returns the ranges in no particular order. d may be nil.
func (d *dirtyRanges) spans() []fop.Span {
	if d == nil {
		return nil
	}
	all := slices.Clone(d.long.All())
	for i, word := range d.words {
		for word != 0 { // take the lowest run of ones
			first := bits.TrailingZeros64(word)
			end := first + bits.TrailingZeros64(^(word >> first))
			all = append(all, fop.Span{Off: (64*i + int64(first)) * grain, End: (64*i + int64(end)) * grain})
			word = word >> end << end
		}
	}
	return all
}

const endless = 1<<63 - 1

// spanOf returns n bytes from off on, or all of them if that is beyond what a file can have.
func spanOf(off, n int64) fop.Span {
	if off >= 0 && n > endless-off {
		return fop.From(off)
	}
	return fop.Span{Off: off, End: off + n}
}

// union returns the whole blocks that any of the spans touches, in order. It reuses the slice.
func union(spans []fop.Span) []fop.Span {
	slices.SortFunc(spans, func(a, b fop.Span) int { return cmp.Compare(a.Off, b.Off) })
	out := spans[:0]
	for _, s := range spans {
		if s.Off -= s.Off % blockSize; s.End <= endless-blockSize {
			s.End += (blockSize - s.End%blockSize) % blockSize
		}
		if last := len(out) - 1; last >= 0 && s.Off <= out[last].End {
			out[last].End = max(out[last].End, s.End)
		} else {
			out = append(out, s)
		}
	}
	return out
}
