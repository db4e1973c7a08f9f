package wire

import (
	"errors"
	"io"
	"net"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/internal/tuning"
	"github.com/gofs/gofs/xlators/xlator"
)

const (
	// copyPayload is up to which size a payload is copied behind its message. That is cheaper than another element in
	// writev, and the payload's owner need not wait for the socket.
	copyPayload = 16 << 10
	// lazyDelay is how long a frame of SendLazy waits for company at most.
	lazyDelay = 2 * time.Millisecond
	// maxQueued bounds the bytes that wait for a peer that does not read.
	maxQueued = 64 << 20
)

var errNotReading = errors.New("the peer has stopped reading")

// A Writer puts frames on a stream. The first sender writes on its own goroutine. What
// other goroutines send meanwhile is queued, and goes out in one writev after it. All
// methods are safe for concurrent use.
//
// Frames with a payload above SliceSize are bulk. They go one after another, and all others overtake them. Since Send
// returns only when a bulk frame is written, the frames of one goroutine still keep their order.
//
// The first error closes the stream and is returned ever after.
type Writer struct {
	// Backlog, if not 0, is how many bytes may be queued before Send waits until its frame is written. Set it before
	// the first send.
	Backlog int
	// Sliced makes payloads travel in slices, for a Reader with Interjected. Set it before the first bulk frame.
	Sliced bool

	dst    io.WriteCloser
	gather bool // SendTogether lets others run first

	sent  xlator.Instant // when something was written last
	bytes atomic.Uint64  // written in all

	mu     sync.Mutex
	busy   bool  // a goroutine is writing, and writes or hands on what is queued
	err    error // the first error
	queue  []frame
	queued int     // bytes in queue
	bulk   []frame // of the first, the head and some slices may be written already
	lazy   *time.Timer
	armed  bool // lazy will fire
	drains sync.WaitGroup

	// Owned by the goroutine that set busy:
	batch []frame
	iov   net.Buffers
}

// buffersWriter is a stream that takes many buffers at once, as Secure does. net.Buffers knows only the streams of
// package net.
type buffersWriter interface {
	WriteBuffers(net.Buffers) (int64, error)
}

// frame is one frame to be written: header and message, then the payload.
type frame struct {
	head    *xlator.Buf
	payload []byte
	begun   bool          // head is that of a KindSlice
	wait    bool          // the sender waits even without a payload
	done    chan struct{} // closed when it is written; nil: the sender does not wait
}

func (f *frame) isBulk() bool { return len(f.payload) > SliceSize }

// release ends the Writer's use of f.
func (f *frame) release() {
	if f.head.Free(); f.done != nil {
		close(f.done)
	}
}

// NewWriter writes to dst, which it closes at the first error.
func NewWriter(dst io.WriteCloser) *Writer {
	w := &Writer{dst: dst, gather: tuning.Gather.On()}
	w.sent.Set(time.Now())
	return w
}

// Idle returns for how long nothing was written.
func (w *Writer) Idle(now time.Time) time.Duration {
	return now.Sub(w.sent.Get())
}

// Bytes returns how many bytes were written so far.
func (w *Writer) Bytes() uint64 { return w.bytes.Load() }

// Send sends a frame. head.B holds HeaderSize bytes of room and then the message; the
// Writer fills in the header with h and frees head. payload is not used any more when
// Send returns. A nil error says that the frame is written or queued, not that it will
// arrive.
func (w *Writer) Send(h Header, head *xlator.Buf, payload []byte) error {
	return w.send(finishFrame(h, head, payload))
}

// SendNow is Send without a payload, and returns when the frame is written: it is for
// the last one.
func (w *Writer) SendNow(h Header, head *xlator.Buf) error {
	f := finishFrame(h, head, nil)
	f.wait = true
	return w.send(f)
}

// SendTogether is Send where other goroutines are about to send too. They get to run first, and
// what they send goes out in the same write. So the peer wakes up once for all of them. This is
// the work-around tuning.Gather.
func (w *Writer) SendTogether(h Header, head *xlator.Buf, payload []byte) error {
	w.mu.Lock()
	alone := w.gather && w.err == nil && !w.busy
	if alone {
		w.busy = true
	}
	w.mu.Unlock()
	if !alone {
		return w.Send(h, head, payload)
	}
	runtime.Gosched()
	w.mu.Lock()
	return w.sendOwned(finishFrame(h, head, payload)) // unlocks
}

func (w *Writer) send(f frame) error {
	w.mu.Lock()
	if w.err != nil || w.busy {
		f.wait = f.wait || w.Backlog > 0 && w.queued+len(f.head.B) > w.Backlog
		return w.enqueue(f) // unlocks
	}
	w.busy = true
	return w.sendOwned(f) // unlocks
}

// sendOwned writes what is queued and f. The caller has set busy and holds mu, which is
// released.
func (w *Writer) sendOwned(f frame) error {
	if err := w.err; err != nil {
		w.busy = false
		w.dropLocked()
		w.mu.Unlock()
		f.head.Free()
		return err
	}
	w.push(f)
	ahead := 0 // bulk frames up to f. SendTogether may have let others in, for which a small frame does not wait
	if f.isBulk() {
		ahead = len(w.bulk)
	}
	for ; ; w.mu.Lock() {
		if w.takeBatch(); ahead > 0 && w.takeBulk() {
			ahead--
		}
		w.mu.Unlock()
		if !w.write() || ahead == 0 {
			return w.next()
		}
	}
}

// push adds f to its queue. mu is held.
func (w *Writer) push(f frame) {
	if f.isBulk() {
		w.bulk = append(w.bulk, f)
		return
	}
	if w.queue = append(w.queue, f); f.done == nil {
		w.queued += len(f.head.B)
	}
}

// takeBatch moves the frames of the queue that may go now to w.batch. mu is held.
func (w *Writer) takeBatch() {
	n := len(w.queue)
	if len(w.bulk) > 0 && w.bulk[0].begun {
		if long := slices.IndexFunc(w.queue, func(f frame) bool {
			return len(f.head.B)+len(f.payload) > HeaderSize+MaxInterjected
		}); long >= 0 {
			n = long
		}
	}
	w.batch = append(w.batch[:0], w.queue[:n]...)
	w.queue = slices.Delete(w.queue, 0, n)
	for _, f := range w.batch {
		if f.done == nil {
			w.queued -= len(f.head.B)
		}
	}
}

// takeBulk adds the next part of the first bulk frame to w.batch, and reports whether that is its last. mu is held.
func (w *Writer) takeBulk() (last bool) {
	f := &w.bulk[0]
	if !w.Sliced || len(f.payload) <= SliceSize {
		w.batch = append(w.batch, *f)
		w.bulk = slices.Delete(w.bulk, 0, 1)
		return true
	}
	w.batch = append(w.batch, frame{head: f.head, payload: f.payload[:SliceSize]})
	f.head, f.payload, f.begun = &xlator.Buf{B: make([]byte, HeaderSize)}, f.payload[SliceSize:], true
	(&Header{Kind: KindSlice}).put(f.head.B)
	return false
}

// SendLazy queues a frame that is not urgent: it goes out with the next one that is
// sent, or soon.
func (w *Writer) SendLazy(h Header, head *xlator.Buf) error {
	f := finishFrame(h, head, nil)
	w.mu.Lock()
	if w.err == nil && !w.busy && !w.armed {
		w.armed = true
		if w.lazy == nil {
			w.lazy = time.AfterFunc(lazyDelay, w.flushLazy)
		} else {
			w.lazy.Reset(lazyDelay)
		}
	}
	return w.enqueue(f)
}

// Post queues a frame and returns without waiting for the stream.
func (w *Writer) Post(h Header, head *xlator.Buf) error {
	f := finishFrame(h, head, nil)
	w.mu.Lock()
	if w.err == nil && !w.busy {
		w.busy = true
		w.drains.Go(w.drain)
	}
	return w.enqueue(f)
}

// Close makes all later sends fail, closes the stream and waits for the Writer's
// goroutines.
func (w *Writer) Close() error {
	w.fail(net.ErrClosed)
	w.drains.Wait()
	return nil
}

// finishFrame completes a frame's bytes.
func finishFrame(h Header, head *xlator.Buf, payload []byte) frame {
	h.Message = uint32(len(head.B) - HeaderSize)
	h.Payload = uint32(len(payload))
	h.put(head.B)
	if len(payload) <= copyPayload {
		head.B = append(head.B, payload...)
		payload = nil
	}
	return frame{head: head, payload: payload}
}

// enqueue is called with mu held and releases it. If f has a payload, or is to be waited
// for, it returns when that is written.
func (w *Writer) enqueue(f frame) error {
	if w.err == nil && w.queued > maxQueued {
		w.failLocked(errNotReading)
	}
	if err := w.err; err != nil {
		w.mu.Unlock()
		f.head.Free()
		return err
	}
	if f.payload != nil || f.wait {
		f.done = make(chan struct{})
	}
	w.push(f)
	w.mu.Unlock()
	if f.done != nil {
		<-f.done
	}
	return nil
}

// write puts out w.batch, and reports whether that has worked. The caller has set busy.
func (w *Writer) write() bool {
	var err error
	n := 0
	if len(w.batch) == 1 && w.batch[0].payload == nil {
		b := w.batch[0].head.B
		n = len(b)
		_, err = w.dst.Write(b)
	} else {
		iov := w.iov[:0]
		for _, f := range w.batch {
			iov = append(iov, f.head.B)
			n += len(f.head.B)
			if f.payload != nil {
				iov = append(iov, f.payload)
				n += len(f.payload)
			}
		}
		w.iov = iov
		if d, ok := w.dst.(buffersWriter); ok {
			_, err = d.WriteBuffers(iov)
		} else {
			_, err = w.iov.WriteTo(w.dst)
		}
		clear(iov)
		w.iov = iov
	}
	w.sent.Set(time.Now())
	w.bytes.Add(uint64(n))
	for _, f := range w.batch {
		f.release()
	}
	if clear(w.batch); err != nil {
		w.fail(err)
	}
	return err == nil
}

// next gives up busy, or hands it to a goroutine if more piled up: the sender wants to
// go on with its own work.
func (w *Writer) next() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err == nil && len(w.queue)+len(w.bulk) > 0 {
		w.drains.Go(w.drain)
		return nil
	}
	w.busy = false
	w.dropLocked()
	return w.err
}

// drain writes what is queued until nothing is. It owns busy.
func (w *Writer) drain() {
	for {
		w.mu.Lock()
		if w.err != nil || len(w.queue)+len(w.bulk) == 0 {
			w.busy = false
			w.dropLocked()
			w.mu.Unlock()
			return
		}
		if w.takeBatch(); len(w.bulk) > 0 {
			w.takeBulk()
		}
		w.mu.Unlock()
		w.write()
	}
}

func (w *Writer) flushLazy() {
	w.mu.Lock()
	w.armed = false
	if w.err == nil && !w.busy && len(w.queue) > 0 {
		w.busy = true
		w.drains.Go(w.drain)
	}
	w.mu.Unlock()
}

func (w *Writer) fail(err error) {
	w.mu.Lock()
	w.failLocked(err)
	w.mu.Unlock()
}

func (w *Writer) failLocked(err error) {
	if w.err != nil {
		return
	}
	w.err = err
	w.dst.Close()
	if w.lazy != nil {
		w.lazy.Stop()
	}
	if !w.busy {
		w.dropLocked()
	}
}

// dropLocked throws away the queue after an error.
func (w *Writer) dropLocked() {
	if w.err == nil {
		return
	}
	for _, f := range slices.Concat(w.queue, w.bulk) {
		f.release()
	}
	w.queue, w.queued, w.bulk = nil, 0, nil
}
