package readahead

import (
	"context"
	"math/rand/v2"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

const mib = 1 << 20

// A link is a Source at a distance. Each page of its file begins with the page's number plus the file's version.
type link struct {
	roundTrip, perMiB time.Duration
	disk              time.Duration // per MiB

	mu                   sync.Mutex
	version              uint64
	undelegated, local   bool
	failAhead            bool
	linkFree, diskFree   time.Time
	inFlight, mostFlight int
	fetched, ahead       int // bytes
}

func (l *link) change(do func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	do()
}

func (l *link) Cached(*fop.Req) (c fop.Cached) {
	l.change(func() {
		if !l.undelegated {
			c = fop.Cached{Clock: l.version,
				Iatt: fop.Iatt{GFID: fop.GFID{1}, Type: fop.TypeReg, Nlink: 1, Size: 1 << 40}}
		}
	})
	return c
}

func (*link) KeepsLocks(context.Context) bool { return true }

func (l *link) Delegate(context.Context, *fop.Req) { l.change(func() { l.undelegated = false }) }

func (l *link) Fetch(ctx context.Context, q *fop.ReadvReq) (r *fop.ReadvReply, err error) {
	n := len(q.Buf)
	after := func(free *time.Time, from time.Time, perMiB time.Duration) time.Time {
		if free.Before(from) {
			*free = from
		}
		*free = free.Add(perMiB * time.Duration(n) / mib)
		return *free
	}
	var arrives time.Time
	l.change(func() {
		l.fetched, l.inFlight = l.fetched+n, l.inFlight+n
		l.mostFlight = max(l.mostFlight, l.inFlight)
		if q.Ahead {
			l.ahead += n
		}
		spoil := byte(0)
		if q.Ahead && l.failAhead {
			err, spoil = syscall.EIO, 0xff
		}
		for k := 0; k < n; k += 4096 {
			q.Buf[k] = l.at(q.Off+int64(k)) ^ spoil
		}
		read := after(&l.diskFree, time.Now(), l.disk)
		r = &fop.ReadvReply{N: n, Waited: time.Until(read), Local: l.local}
		arrives = after(&l.linkFree, read, l.perMiB).Add(l.roundTrip)
	})
	defer l.change(func() { l.inFlight -= n })
	select {
	case <-ctx.Done():
		return nil, syscall.EINTR
	case <-time.After(time.Until(arrives)):
		return r, err
	}
}

func (l *link) at(off int64) byte { return byte(off/4096%251) + byte(l.version) }

// A reader is an open file whose reads are checked.
type reader struct {
	*File
	*link
	t *testing.T
}

// open returns a reader that is closed when the test ends, and must leave nothing in the budget.
func open(t *testing.T, l *link, b *Budget) reader {
	r := reader{New(l, b), l, t}
	t.Cleanup(r.Close)
	return r
}

func bubble(t *testing.T, test func(*testing.T, *Budget)) {
	var b Budget
	synctest.Test(t, func(t *testing.T) { test(t, &b) })
	if b.Used() != 0 || b.windows.Load() != 0 {
		t.Errorf("closed files have %d bytes and %d windows", b.Used(), b.windows.Load())
	}
}

func (r reader) read(off int64, buf []byte) {
	reply, err := r.Readv(r.t.Context(), &fop.ReadvReq{Off: off, Buf: buf})
	if err != nil || reply.N != len(buf) {
		r.t.Fatalf("read at %d: %+v, %v", off, reply, err)
	}
	for k := 0; k < len(buf); k += 4096 {
		if buf[k] != r.at(off+int64(k)) {
			r.t.Fatalf("wrong data at %d", off+int64(k))
		}
	}
}

// run reads n bytes from off on, size at a time.
func (r reader) run(off, n int64, size int) {
	buf := make([]byte, size)
	for end := off + n; off < end; off += int64(size) {
		r.read(off, buf)
	}
}

func far() *link { return &link{roundTrip: 2900 * time.Microsecond, perMiB: 840 * time.Microsecond} }

// The bytes in flight fill the link, but are not much more, since other requests wait behind them.
func TestWindowFitsTheLink(t *testing.T) {
	for _, c := range []struct{ roundTrip, perMiB time.Duration }{
		{100 * time.Microsecond, 8400 * time.Microsecond},
		{2900 * time.Microsecond, 840 * time.Microsecond},
		{10 * time.Millisecond, 840 * time.Microsecond},
		{50 * time.Millisecond, 8400 * time.Microsecond},
	} {
		bubble(t, func(t *testing.T, b *Budget) {
			r := open(t, &link{roundTrip: c.roundTrip, perMiB: c.perMiB}, b)
			r.run(0, 128*mib, 128<<10)
			r.change(func() { r.mostFlight = 0 })
			r.run(128*mib, 64*mib, 128<<10)
			synctest.Wait()
			need := int(c.roundTrip*mib/c.perMiB) + mib
			if r.mostFlight < need || r.mostFlight > 3*need+mib {
				t.Errorf("%v: %d KiB in flight, where the link takes %d", c, r.mostFlight>>10, need>>10)
			}
		})
	}
}

// Streams that wait for disks get all the memory, in equal parts, and give it back when they are idle.
func TestMemoryIsShared(t *testing.T) {
	for _, files := range []int{1, 3} {
		bubble(t, func(t *testing.T, b *Budget) {
			var readers sync.WaitGroup
			for range files {
				r := open(t, &link{roundTrip: time.Millisecond, disk: 6 * time.Millisecond}, b)
				readers.Go(func() {
					for off := int64(0); off < 128*mib; off += 2 * mib {
						if r.run(off, 2*mib, mib); b.Used() > Memory+mib*int64(files) { // take tries, and gives back
							t.Errorf("%d bytes are in use", b.Used())
						}
					}
					r.change(func() {
						if r.mostFlight < Memory/files-2*mib {
							t.Errorf("one of %d files had only %d MiB in flight", files, r.mostFlight/mib)
						}
					})
				})
			}
			readers.Wait()
			if time.Sleep(2*sweepEvery + time.Second); b.Used() != 0 || b.windows.Load() != 0 {
				t.Errorf("idle files keep %d bytes", b.Used())
			}
		})
	}
}

func TestNothingAheadOfOtherReaders(t *testing.T) {
	for name, read := range map[string]func(r reader, k int64){
		"scattered":   func(r reader, _ int64) { r.run(rand.Int64N(1<<27)*4096, 4096, 4096) },
		"page faults": func(r reader, k int64) { r.run(k*7919%1000*4*mib, 2*mib, mib) },
		"strided":     func(r reader, k int64) { r.run(k*mib, mib/2, mib/2) },
		"backwards":   func(r reader, k int64) { r.run((100-k)*mib, mib, mib) },
		"head":        func(r reader, k int64) { r.run(k*4096, 4096, 4096) },
		"local":       func(r reader, k int64) { r.link.local = true; r.run(k*mib, mib, mib) },
	} {
		bubble(t, func(t *testing.T, b *Budget) {
			r := open(t, far(), b)
			for k := range int64(64) {
				read(r, k)
			}
			if synctest.Wait(); r.ahead != 0 {
				t.Errorf("%s: %d bytes were read ahead", name, r.ahead)
			}
		})
	}
}

// Nearly all of a sequential read is fetched ahead, and once.
func TestStreamsAreRecognised(t *testing.T) {
	const size, reads = 128 << 10, 512
	for name, read := range map[string]func(r reader, k int64){
		"plain":     func(r reader, k int64) { r.run(k*size, size, size) },
		"reordered": func(r reader, k int64) { r.run(k/4*4*size+[]int64{1, 0, 3, 2}[k%4]*size, size, size) },
		"four":      func(r reader, k int64) { r.run(k%4<<30+k/4*size, size, size) },
		"among scattered": func(r reader, k int64) {
			for n := range k % 20 {
				r.run(1<<32+(k*20+n)*8192, 1, 1)
			}
			r.run(k*size, size, size)
		},
		"delegation lost": func(r reader, k int64) {
			r.change(func() { r.undelegated = r.undelegated || k == 0 })
			r.run(k*size, size, size)
		},
	} {
		bubble(t, func(t *testing.T, b *Budget) {
			r := open(t, far(), b)
			for k := range int64(reads) {
				read(r, k)
			}
			if synctest.Wait(); r.fetched-r.ahead > reads*size/8 || r.fetched > reads*size*3/2 {
				t.Errorf("%s: %d MiB were fetched, %d of them ahead", name, r.fetched/mib, r.ahead/mib)
			}
		})
	}
}

// A file that keeps changing is never read stale, and at most half as much again is fetched in vain.
func TestChangingFile(t *testing.T) {
	for _, every := range []int64{1, 3, 16} {
		bubble(t, func(t *testing.T, b *Budget) {
			r := open(t, far(), b)
			for off := int64(0); off < 48*mib; off += every * mib {
				r.run(off, every*mib, 256<<10)
				r.change(func() { r.version++ })
			}
			if synctest.Wait(); r.fetched > 72*mib {
				t.Errorf("with a change every %d MiB, %d were fetched for 48", every, r.fetched/mib)
			}
		})
	}
}

func TestChangeWhileWaiting(t *testing.T) {
	bubble(t, func(t *testing.T, b *Budget) {
		r := open(t, &link{perMiB: 8 * time.Millisecond}, b)
		r.run(0, 16*mib, mib)
		time.AfterFunc(time.Millisecond, func() { r.change(func() { r.version++ }) })
		r.run(16*mib, mib, mib)
	})
}

func TestErrorsAheadAreNotReported(t *testing.T) {
	bubble(t, func(t *testing.T, b *Budget) {
		r := open(t, far(), b)
		r.run(0, 16*mib, mib)
		r.change(func() { r.failAhead = true })
		r.run(16*mib, 33*mib, 3*mib/2)
	})
}
