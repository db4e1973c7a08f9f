package diskstats

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

func TestSectors(t *testing.T) {
	const table = `   8       0 sda 1 2 3 4 5 6 700 8 9 10 11 12 13 40 15 16 17
   8       1 sda1 1 2 3 4 5 6 600 8 9 10 11 12 13 30 15
   8      16 sdb 1 2 3
`
	for device, want := range map[uint64]uint64{unix.Mkdev(8, 0): 740, unix.Mkdev(8, 1): 630, unix.Mkdev(8, 16): 0,
		0: 0} {
		if got := sectors(table, device); got != want {
			t.Errorf("device %#x has written %d sectors, want %d", device, got, want)
		}
	}
}

func TestWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var written atomic.Uint64
		var got []time.Duration
		Counter(written.Load).Watch(func() {
			time.Sleep(2*Step + Step/2)
			written.Add(8)
			time.Sleep(2 * Step)
		}, func(stalled time.Duration) { got = append(got, stalled) })
		if want := []time.Duration{Step, 2 * Step, 0, Step}; !slices.Equal(got, want) {
			t.Errorf("it reported %v, want %v", got, want)
		}
	})
}
