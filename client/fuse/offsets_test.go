package fuse

import (
	"math"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

func TestNarrowOffsets(t *testing.T) {
	var o narrowOffsets
	for _, off := range []uint64{0, 7, 1 << 30, 1 << 40, fop.AfterDot, fop.AfterDotDot, math.MaxInt64, 1 << 40} {
		narrow := o.narrow(off)
		if back, ok := o.widen(narrow); narrow > math.MaxInt32 || !ok || back != off {
			t.Errorf("%#x becomes %#x, and then %#x", off, narrow, back)
		}
	}
	if _, ok := o.widen(math.MaxInt32); ok {
		t.Error("an offset that was never given out is accepted")
	}
}
