package slowdisk

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"testing"
)

type memoryDisk []byte

func (d memoryDisk) WriteAt(p []byte, off int64) (int, error) { return copy(d[off:], p), nil }

func TestReplay(t *testing.T) {
	var log bytes.Buffer
	r := recorder{to: &log}
	flush := func() int {
		defer r.add(0, nil)
		return log.Len()
	}
	r.add(0, []byte("ab"))
	r.add(1, []byte("c"))
	first := flush()
	flush() // it has nothing to write
	r.add(3, []byte("d"))
	second := flush()
	r.add(0, []byte("never flushed"))
	log.Truncate(log.Len() - 1)

	var got []string
	disk := memoryDisk("....")
	if err := replay(&log, disk, func(from, until Moment) {
		got = append(got, fmt.Sprint(string(disk), " ", from, until))
	}); err != nil {
		t.Fatal(err)
	}
	want := []string{fmt.Sprint(".... ", 0, first), fmt.Sprint("ac.. ", first, second),
		fmt.Sprint("ac.d ", second, int64(math.MaxInt64))}
	if !slices.Equal(got, want) {
		t.Errorf("images = %q, want %q", got, want)
	}
}
