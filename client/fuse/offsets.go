package fuse

import "github.com/gofs/gofs/xlators/fop"

// narrowOffsets gives the entries of an open directory offsets of 31 bits. A program without large-file support gets
// EOVERFLOW for any other, such as the hashes of ext4. The zero value is ready to use.
//
// Small offsets and those of the dots mean the same in every handle. The others are numbered as they appear.
type narrowOffsets struct {
	wide    []uint64
	numbers map[uint64]int // indexes into wide
}

const (
	narrowDot = 1<<30 + iota
	narrowDotDot
	firstNumbered
)

func (o *narrowOffsets) narrow(off uint64) uint64 {
	switch {
	case off < narrowDot:
		return off
	case off == fop.AfterDot:
		return narrowDot
	case off == fop.AfterDotDot:
		return narrowDotDot
	case o.numbers == nil:
		o.numbers = map[uint64]int{}
	}
	if _, ok := o.numbers[off]; !ok {
		o.numbers[off], o.wide = len(o.wide), append(o.wide, off)
	}
	return firstNumbered + uint64(o.numbers[off])
}

// widen is the inverse of narrow. It returns false for a number that this handle has not given out.
func (o *narrowOffsets) widen(off uint64) (uint64, bool) {
	switch {
	case off < narrowDot:
		return off, true
	case off == narrowDot:
		return fop.AfterDot, true
	case off == narrowDotDot:
		return fop.AfterDotDot, true
	case off-firstNumbered < uint64(len(o.wide)):
		return o.wide[off-firstNumbered], true
	}
	return 0, false
}

// narrowing returns add for entries whose offsets have yet to be narrowed.
func (o *narrowOffsets) narrowing(add func(*fop.Dirent) bool) func(*fop.Dirent) bool {
	return func(e *fop.Dirent) bool {
		narrowed := *e
		narrowed.Off = o.narrow(e.Off)
		return add(&narrowed)
	}
}
