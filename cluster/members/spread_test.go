package members

import (
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A disk does one read at a time, and counts.
type disk struct {
	slowness     time.Duration // 1 for a hard disk, 0 if the file is cached
	stall        time.Duration // added to the next read
	fails        bool
	free         time.Time
	head         int64
	reads, seeks int
}

// copies is one open file on three disks, of which the first is local and so the usual one.
type copies struct {
	g     *Group
	runs  Runs
	mu    sync.Mutex
	disks [3]disk
	buf   []byte
}

func newCopies(t *testing.T, opts xlator.Options, slowness ...time.Duration) *copies {
	c := &copies{g: group(t, opts), buf: make([]byte, 1<<20)}
	c.g.Follow(0, xlator.Event{Kind: xlator.ChildUp, Local: true})
	for i := range c.disks {
		c.disks[i].slowness = slowness[i]
	}
	return c
}

// send begins a read, and returns a function that waits for it.
func (c *copies) send(q *fop.ReadvReq) (wait func()) {
	read := c.g.BeginRead(q, &c.runs, c.g.Prefer(fop.GFID{}, quorum.All(3)), quorum.All(3))
	c.mu.Lock()
	defer c.mu.Unlock()
	d, work := &c.disks[read.Child], time.Duration(len(q.Buf))*6
	if d.reads++; d.fails {
		return func() { read.End(nil, syscall.ESTALE) }
	}
	if d.head != q.Off {
		d.seeks, work = d.seeks+1, work+8*time.Millisecond
	}
	waited := max(time.Until(d.free), 0) + work*d.slowness + d.stall
	d.stall = 0
	d.head, d.free = q.Off+int64(len(q.Buf)), time.Now().Add(waited)
	var done sync.WaitGroup
	done.Go(func() {
		time.Sleep(waited + 100*time.Microsecond)
		read.End(&fop.ReadvReply{Waited: waited}, nil)
	})
	return done.Wait
}

// run reads 1,024 MiB in order, with a window of so many MiB.
func (c *copies) run(window int, ahead bool) {
	var waits []func()
	for k := range 1024 + window {
		if k >= window {
			waits[k-window]()
		}
		if k < 1024 {
			waits = append(waits, c.send(&fop.ReadvReq{Off: int64(k) << 20, Buf: c.buf, Ahead: ahead}))
		}
	}
}

// scatter does 1,024 small reads, 16 at once.
func (c *copies) scatter() {
	var readers sync.WaitGroup
	for range 16 {
		readers.Go(func() {
			for range 64 {
				c.send(&fop.ReadvReq{Off: rand.Int64N(1 << 40), Buf: c.buf[:4096]})()
			}
		})
	}
	readers.Wait()
}

func TestReadsPerCopy(t *testing.T) {
	long, alone := func(c *copies) { c.run(48, true) }, [3]int{1024, 0, 0}
	equal, even := []time.Duration{1, 1, 1}, [3]int{400, 400, 400}
	for _, c := range []struct {
		name     string
		opts     xlator.Options
		slowness []time.Duration
		read     func(*copies)
		most     [3]int // reads by copy
		seeks    int    // at most
	}{
		{"long run", nil, equal, long, even, 64},
		{"scattered", nil, equal, (*copies).scatter, even, 1024},
		{"run without read-ahead", nil, equal, func(c *copies) { c.run(2, false) }, alone, 0},
		{"long run, cached", nil, []time.Duration{0, 1, 1}, long, alone, 0},
		{"scattered, cached", nil, []time.Duration{0, 1, 1}, (*copies).scatter, alone, 1024},
		{"long run, one slow", nil, []time.Duration{1, 20, 1}, long, [3]int{560, 32, 560}, 64},
		{"long run, the usual one slow", nil, []time.Duration{20, 1, 1}, long, [3]int{64, 560, 560}, 64},
		{"scattered, one slow", nil, []time.Duration{1, 20, 1}, (*copies).scatter, [3]int{560, 48, 560}, 1024},
		{"long run after a stall", nil, equal, func(c *copies) { c.disks[1].stall = 40 * time.Millisecond; long(c) },
			even, 64},
		{"long run after scattered reads", nil, equal, func(c *copies) {
			c.disks[0].stall = time.Second
			c.send(&fop.ReadvReq{Off: 1 << 40, Buf: c.buf})()
			long(c)
		}, even, 66},
		{"one has lost the file", nil, equal, func(c *copies) { c.disks[1].fails = true; c.scatter() },
			[3]int{560, 16, 560}, 1024},
		{"choose-local", xlator.Options{"choose-local": "on"}, equal, long, alone, 0},
		{"read-hash-mode", xlator.Options{"read-hash-mode": "1", "choose-local": "off"}, equal, long, alone, 0},
		{"read-subvolume", xlator.Options{"read-subvolume-index": "2"}, equal, long, [3]int{0, 0, 1024}, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newCopies(t, c.opts, c.slowness...)
			c.read(f)
			var reads, seeks = make([]int, 3), 0
			for i, d := range f.disks {
				reads[i], seeks = d.reads, seeks+d.seeks
			}
			if seeks > c.seeks || !slices.EqualFunc(reads, c.most[:], func(n, most int) bool { return n <= most }) {
				t.Errorf("%s: %v reads and %d seeks, want at most %v and %d", c.name, reads, seeks, c.most, c.seeks)
			}
		})
	}
}
