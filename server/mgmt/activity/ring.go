package activity

import (
	"encoding/binary"
	"errors"
	"io"
	"os"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
)

// A ring is the path of a file with one slot for each minute of a day, as in RRDtool. A minute overwrites the same
// minute of the day before, so the file never grows beyond 57,600 bytes. It is never synced: a slot says which minute
// it has, and one that a power failure has left old or empty is a gap in a graph.
type ring string

// A slot is the work of one minute, in little-endian byte order.
type slot struct {
	End int64 // of the minute, in minutes since 1970
	mgmt.Counts
}

const (
	day      = 24 * time.Hour
	slots    = int64(day / time.Minute)
	slotSize = 40
)

// minuteOf returns the slot.End of the minute that ends at t, and the offset of its slot.
func minuteOf(t time.Time) (end, offset int64) {
	end = max(t.Unix()/60, 1)
	return end, end % slots * slotSize
}

// write records the work of the minute that ends at t.
func (r ring) write(t time.Time, work mgmt.Counts) error {
	f, err := os.OpenFile(string(r), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	end, offset := minuteOf(t)
	return errors.Join(binary.Write(io.NewOffsetWriter(f, offset), binary.LittleEndian, slot{end, work}), f.Close())
}

// fill sets each sample of h to the mean of the minutes of its period that have been recorded.
func (r ring) fill(h *mgmt.History) error {
	f, err := os.Open(string(r))
	if err != nil {
		return err
	}
	defer f.Close()
	data := make([]byte, slots*slotSize)
	if _, err := f.ReadAt(data, 0); err != nil && err != io.EOF {
		return err
	}
	t := h.Until
	for i := len(h.Samples) - 1; i >= 0; i-- {
		var work mgmt.Counts
		var recorded time.Duration
		for start := t.Add(-h.Period); t.After(start); t = t.Add(-time.Minute) {
			var s slot
			end, offset := minuteOf(t)
			if _, err := binary.Decode(data[offset:], binary.LittleEndian, &s); err == nil && s.End == end {
				work, recorded = work.Plus(s.Counts), recorded+time.Minute
			}
		}
		if recorded > 0 {
			h.Samples[i] = new(work.Over(recorded))
		}
	}
	return nil
}
