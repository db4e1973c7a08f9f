package gofs

import (
	"runtime"
	"testing"

	"github.com/gofs/gofs/tests/memvolume"
)

// No layer from here to the bricks copies the other locks of a file in order to change one.
func TestLockAmongMany(t *testing.T) {
	f := must(dial(t, memvolume.New(t).NewLink(), Options{}).Create("f"))
	held := int64(0)
	allocated := func(among int64) uint64 {
		for ; held < among; held++ {
			want(t, nil, f.TryLock(Lock{Offset: 2 * held, Length: 1}))
		}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for i := range int64(100) {
			l := Lock{Offset: 2 * i, Length: 1, Shared: true}
			want(t, nil, f.Unlock(l), f.TryLock(l))
		}
		runtime.ReadMemStats(&after)
		return after.TotalAlloc - before.TotalAlloc
	}
	if few, many := allocated(100), allocated(2000); many > 3*few {
		t.Errorf("the same requests allocate %d bytes among 100 locks, and %d among 2,000", few, many)
	}
}
