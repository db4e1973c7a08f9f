package slowdisk

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"sync"
	"testing"
)

// A Recording is a fast disk that keeps a log of its writes and flushes. From that it can tell what it would have held
// after a power failure at any moment.
type Recording struct {
	Device string // as New returns it

	t     testing.TB
	order order
}

// A Moment is a point in the life of a Recording. Later ones are larger, or equal if the disk was idle in between.
type Moment int64

// An Image is what the disk is certain to hold if it loses power after From, and no later than Until.
type Image struct {
	Path        string // of a sparse file, which may be changed
	From, Until Moment
}

// Record is New for a disk that records.
func Record(t testing.TB, image string) *Recording {
	t.Helper()
	r := &Recording{t: t, order: order{Timing: Timing{Rate: math.MaxInt64}, Image: image, At: image + ".slow",
		Log: image + ".log"}}
	r.copySparse(image, r.replayed())
	r.Device = attach(t, r.order)
	return r
}

// replayed is the file that begins as a copy of the image, and to which Replay applies the log.
func (r *Recording) replayed() string { return r.order.Image + ".replayed" }

func (r *Recording) copySparse(from, to string) {
	out, err := exec.Command("cp", "--sparse=always", "--remove-destination", from, to).CombinedOutput()
	if err != nil {
		r.t.Fatalf("cp: %v: %s", err, out)
	}
}

// Now returns a moment after all requests that the disk has answered.
func (r *Recording) Now() Moment {
	info, err := os.Stat(r.order.Log)
	if err != nil {
		r.t.Fatal(err)
	}
	return Moment(info.Size())
}

// Flush empties the disk's cache although nobody has asked for that, as a disk may at any time.
func (r *Recording) Flush() {
	f, err := os.Open(r.order.At + "/" + servedName)
	if err == nil {
		err = errors.Join(f.Sync(), f.Close())
	}
	if err != nil {
		r.t.Fatal(err)
	}
}

// Replay calls visit with each image that a power failure from begin to end could leave, if the disk loses all writes
// since the last flush. A flush without new writes makes no new image. Replay may be called once.
func (r *Recording) Replay(begin, end Moment, visit func(Image)) {
	log, err := os.Open(r.order.Log)
	if err != nil {
		r.t.Fatal(err)
	}
	defer log.Close()
	disk, err := os.OpenFile(r.replayed(), os.O_WRONLY, 0)
	if err != nil {
		r.t.Fatal(err)
	}
	defer disk.Close()
	err = replay(io.LimitReader(log, int64(end)), disk, func(from, until Moment) {
		if until >= begin {
			image := Image{Path: r.order.Image + ".crashed", From: from, Until: min(until, end)}
			r.copySparse(disk.Name(), image.Path)
			visit(image)
		}
	})
	if err != nil {
		r.t.Fatalf("replay %s: %v", log.Name(), err)
	}
}

// An entry of the log is followed by Length bytes that were written at Offset. One without any is a flush.
type entry struct{ Offset, Length int64 }

// A recorder writes a log. It is safe for concurrent use, and records nothing without a Writer.
type recorder struct {
	mu sync.Mutex
	to io.Writer // guarded by mu
}

// add records a write, or a flush if there is no data.
func (r *recorder) add(off int64, data []byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.to == nil {
		return nil
	}
	if err := binary.Write(r.to, binary.BigEndian, entry{off, int64(len(data))}); err != nil {
		return err
	}
	_, err := r.to.Write(data)
	return err
}

// replay applies the flushed writes of a log to disk, and calls held with the time for which it has each content. The
// log may end in the middle of an entry.
func replay(log io.Reader, disk io.WriterAt, held func(from, until Moment)) error {
	type write struct {
		off  int64
		data []byte
	}
	var cached []write
	var from, now Moment
	for log := bufio.NewReader(log); ; {
		var e entry
		err := binary.Read(log, binary.BigEndian, &e)
		data := make([]byte, e.Length)
		if err == nil {
			_, err = io.ReadFull(log, data)
		}
		switch {
		case err == io.EOF || err == io.ErrUnexpectedEOF:
			held(from, math.MaxInt64)
			return nil
		case err != nil:
			return err
		case e.Length > 0:
			cached = append(cached, write{e.Offset, data})
		case cached != nil:
			held(from, now)
			for _, w := range cached {
				if _, err := disk.WriteAt(w.data, w.off); err != nil {
					return fmt.Errorf("write the image: %w", err)
				}
			}
			cached, from = nil, now
		}
		now += Moment(binary.Size(e) + len(data))
	}
}
