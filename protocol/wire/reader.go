package wire

import (
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/xlators/xlator"
)

// readBuffer is how much one read(2) may fetch: many small frames, or the beginning
// of a big one, whose payload then goes straight to where it belongs.
const readBuffer = 64 << 10

// A Reader takes frames from a stream. Its methods are for one goroutine at a time,
// except Idle and Stuck.
type Reader struct {
	Most uint32 // if not 0, a longer message is an error
	// Admit, if not nil, is called with each header before memory is allocated for the frame. It may block, and Next
	// returns its error.
	Admit func(Header) error
	// Interjected, if not nil, says that payloads come in slices. It gets each frame between two of them, as a caller
	// of Next would. Its error is returned by the method that was reading the payload.
	Interjected func(Header, *xlator.Buf) error

	src  io.Reader
	pool *xlator.Pool
	buf  []byte
	r, w int // the unread bytes are buf[r:w]

	payload int  // bytes of the current frame's payload not yet taken
	slice   int  // those of them that come before the next KindSlice
	between bool // the current frame is between two slices of another

	last  xlator.Instant // when bytes arrived last
	since xlator.Instant // when the reader began to wait for the rest of a frame; not set: it does not
	gap   xlator.Instant // likewise for the next slice, whatever has come in between
	bytes atomic.Uint64  // read in all
}

// NewReader reads from src and takes memory from pool.
func NewReader(src io.Reader, pool *xlator.Pool) *Reader {
	r := &Reader{src: src, pool: pool, buf: make([]byte, readBuffer)}
	r.last.Set(time.Now())
	return r
}

// Idle returns for how long nothing arrived.
func (r *Reader) Idle(now time.Time) time.Duration {
	return now.Sub(r.last.Get())
}

// Stuck returns for how long the reader has been waiting for the rest of a frame that
// has begun, or for its next slice; 0 if it is not.
func (r *Reader) Stuck(now time.Time) time.Duration {
	for _, since := range []time.Time{r.gap.Get(), r.since.Get()} {
		if !since.IsZero() {
			return now.Sub(since)
		}
	}
	return 0
}

// beginWait notes that the reader waits for the rest of a frame, unless it does so already.
func (r *Reader) beginWait() {
	if r.since.Get().IsZero() {
		r.since.Set(time.Now())
	}
}

// Bytes returns how many bytes were read so far.
func (r *Reader) Bytes() uint64 { return r.bytes.Load() }

// Next returns the next frame's header and its message; the caller frees the message.
// It is nil if it is empty. The payload, if there is one, must be taken with Payload or Discard first.
// io.EOF: the stream ended between two frames.
func (r *Reader) Next() (Header, *xlator.Buf, error) {
	if err := r.Discard(); err != nil {
		return Header{}, nil, err
	}
	h, err := r.header()
	if err != nil {
		return Header{}, nil, err
	}
	if r.between && h.Message+h.Payload > MaxInterjected {
		return Header{}, nil, fmt.Errorf("%w: %d bytes between two slices", ErrMalformed, h.Message+h.Payload)
	}
	r.expect(int(h.Payload))
	if r.Admit != nil {
		if err := r.Admit(h); err != nil {
			return Header{}, nil, err
		}
	}
	if h.Message == 0 {
		return h, nil, nil
	}
	if r.Most > 0 && h.Message > r.Most {
		return Header{}, nil, fmt.Errorf("%w: %d bytes, at most %d are allowed", ErrMalformed, h.Message, r.Most)
	}
	m := r.pool.Get(int(h.Message))
	if err := r.full(m.B, func(int) {}); err != nil {
		m.Free()
		return Header{}, nil, err
	}
	return h, m, nil
}

// header reads the fixed part of the next frame.
func (r *Reader) header() (Header, error) {
	for r.w-r.r < HeaderSize {
		ahead := readBuffer
		if r.between { // most likely a slice follows, which should go straight to where it belongs
			ahead = HeaderSize - (r.w - r.r)
		}
		begun := r.w > r.r || r.between
		if r.w > r.r {
			r.beginWait()
		}
		if err := r.fill(ahead); err != nil && begun {
			return Header{}, unexpected(err)
		} else if err != nil {
			return Header{}, err
		}
	}
	h, err := parseHeader(r.buf[r.r:])
	r.r += HeaderSize
	r.since.Clear()
	return h, err
}

// expect notes that so many bytes of the current payload are left, and that the first of them comes next.
func (r *Reader) expect(bytes int) {
	if r.payload, r.slice = bytes, bytes; r.Interjected != nil {
		r.slice = min(bytes, SliceSize)
	}
}

// take returns how many of the payload's next bytes follow without interruption, at most want. The caller reads them.
func (r *Reader) take(want int) (int, error) {
	if r.slice == 0 {
		if err := r.nextSlice(); err != nil {
			return 0, err
		}
	}
	n := min(want, r.slice)
	r.payload, r.slice = r.payload-n, r.slice-n
	return n, nil
}

// nextSlice hands over the frames that come before the next slice of the current payload.
func (r *Reader) nextSlice() error {
	left := r.payload
	r.payload, r.between = 0, true
	r.gap.Set(time.Now())
	defer r.gap.Clear()
	for {
		h, msg, err := r.Next()
		if err != nil {
			return err
		}
		if h == (Header{Kind: KindSlice}) {
			r.between = false
			r.expect(left)
			return nil
		}
		if err := r.Interjected(h, msg); err != nil {
			return err
		}
	}
}

// Payload fills p with the next len(p) bytes of the current frame's payload.
func (r *Reader) Payload(p []byte) error { return r.PayloadReporting(p, func(int) {}) }

// PayloadReporting is Payload, and calls filled with the number of bytes in p as that grows.
func (r *Reader) PayloadReporting(p []byte, filled func(n int)) error {
	if len(p) > r.payload {
		return fmt.Errorf("%w: payload shorter than expected", ErrMalformed)
	}
	for done := 0; done < len(p); {
		n, err := r.take(len(p) - done)
		if err == nil {
			err = r.full(p[done:done+n], func(k int) { filled(done + k) })
		}
		if err != nil {
			return err
		}
		done += n
	}
	return nil
}

// Discard skips what is left of the current frame's payload.
func (r *Reader) Discard() error {
	for r.payload > 0 {
		left, err := r.take(r.payload)
		if err != nil {
			return err
		}
		for left > 0 {
			if r.r == r.w {
				r.beginWait()
				if err := r.fill(readBuffer); err != nil {
					return unexpected(err)
				}
			}
			n := min(left, r.w-r.r)
			r.r, left = r.r+n, left-n
		}
		r.since.Clear()
	}
	return nil
}

// full fills p, first from the buffer. A long rest is read directly. A short one is read through the buffer, so that
// the same read fetches what follows.
func (r *Reader) full(p []byte, filled func(n int)) error {
	n := copy(p, r.buf[r.r:r.w])
	r.r += n
	if filled(n); n == len(p) {
		return nil
	}
	r.since.Set(time.Now())
	for ; n < len(p); filled(n) {
		if len(p)-n >= readBuffer/2 {
			k, err := r.src.Read(p[n:])
			n += k
			r.arrived(k)
			if err != nil && n < len(p) {
				return unexpected(err)
			}
			continue
		}
		if err := r.fill(readBuffer); err != nil {
			return unexpected(err)
		}
		k := copy(p[n:], r.buf[r.r:r.w])
		r.r += k
		n += k
	}
	r.since.Clear()
	return nil
}

// fill reads more bytes into the buffer: at least one, and at most that many.
func (r *Reader) fill(most int) error {
	if r.r == r.w {
		r.r, r.w = 0, 0
	} else if len(r.buf)-r.w < HeaderSize {
		r.w = copy(r.buf, r.buf[r.r:r.w])
		r.r = 0
	}
	for range 100 {
		n, err := r.src.Read(r.buf[r.w:min(len(r.buf), r.w+most)])
		r.w += n
		if n > 0 {
			r.arrived(n)
			return nil
		}
		if err != nil {
			return err
		}
	}
	return io.ErrNoProgress
}

func (r *Reader) arrived(n int) {
	if n > 0 {
		r.last.Set(time.Now())
		r.bytes.Add(uint64(n))
	}
}

func unexpected(err error) error {
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}
