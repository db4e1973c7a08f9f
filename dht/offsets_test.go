package dht

import (
	"math"
	"testing"
)

// The kernel seeks to no negative offset, and the highest ones have meanings of their own.
func TestOffsets(t *testing.T) {
	const n = 5
	for _, x := range []uint64{1, 1 << 40, 1<<62/n - 1, 1<<62/n + 1, 1<<62 + 12345, math.MaxInt64} {
		for id := range n {
			y := encodeOff(x, id, n)
			if back, from := decodeOff(y, n); y >= beforeLate || from != id || back>>5 != x>>5 {
				t.Errorf("%#x of subvolume %d is %#x, and comes back as %#x of %d", x, id, y, back, from)
			}
		}
	}
}
