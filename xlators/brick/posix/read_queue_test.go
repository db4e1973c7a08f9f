package posix

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/gofs/gofs/xlators/fop"
)

// Reads that arrive in any order reach the disk in the order of their offsets, in batches, and piece by piece.
func TestReadsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var q readQueue
		var batches [][2]int64
		mib := func(k int64) fop.Span { return fop.Span{Off: k << 20, End: (k + 1) << 20} }
		if b := q.enter(mib(1)); b.Off != 0 {
			t.Errorf("the second read of a piece requests %v, and so leaves a gap", b)
		}
		for _, k := range []int64{10, 9, 12, 11, 14, 13, 15, 41, 40, 16, 17} {
			go func() {
				if b := q.enter(mib(k)); b.End > b.Off {
					batches = append(batches, [2]int64{b.Off >> 20, b.End >> 20})
				}
				q.leave(mib(k))
			}()
			synctest.Wait()
		}
		q.leave(mib(1))
		synctest.Wait()
		if want := [][2]int64{{9, 13}, {13, 16}, {40, 42}, {16, 18}}; !slices.Equal(batches, want) || q.busy {
			t.Errorf("the disk is asked for %v, want %v", batches, want)
		}
	})
}
