package writebehind

import (
	"context"
	"slices"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// Only the head of a queue is in flight, so the link is idle for a round trip after each request. Large writes that
// wait behind each other are therefore sent as one, a burst, whose pieces overlap on their way to the disks
// (protocol/client/burst.go).
//
// A long burst wastes less of the link. A short one takes less memory, and lets a recall finish sooner. So its length
// is a time: a burst carries what the bricks took in burstTime at the speed of the one before. While it is under way,
// the program may fill the next.
//
// For example, the link carries 1 Gbit/s and a round trip takes 3 ms. The first MiB takes 13 ms, so the next burst has
// 6 MiB and takes 55 ms. From then on they have 9 MiB, and the link is busy 94 % of the time.

const (
	// burstTime is how long a burst should take. Far from the bricks it may take burstTrips times as long as a single
	// write, up to longestBurstTime.
	burstTime        = 80 * time.Millisecond
	burstTrips       = 4
	longestBurstTime = time.Second
	// largestBurst is in bytes. Beyond mostInBursts buffered bytes in all files, each has only leastWindow. The mount's
	// replay log has room for twice mostInBursts.
	largestBurst = 16 << 20
	mostInBursts = 2 * largestBurst
)

// pace is what an inode's large writes have shown. The zero value allows no bursts.
type pace struct {
	burst    int           // how many bytes the next may have
	quickest time.Duration // of any large write
}

// learn notes how long a request with that many bytes has taken.
func (p *pace) learn(bytes int, took time.Duration) {
	if took = max(took, time.Microsecond); p.quickest == 0 || took < p.quickest {
		p.quickest = took
	}
	aim := min(max(burstTime, burstTrips*p.quickest), longestBurstTime)
	p.burst = int(min(float64(bytes)*float64(aim)/float64(took), largestBurst))
}

// hasRoom reports whether that many more bytes may be buffered for in. mu is held.
func (b *writeBehind) hasRoom(in *inode, bytes int) bool {
	window := leastWindow
	if b.bytes+bytes <= mostInBursts {
		window = max(window, 2*in.pace.burst)
	}
	return in.bytes == 0 || in.bytes+bytes <= window
}

// fitsBurst reports whether the change is a large write to a known place.
func (c *change) fitsBurst() bool {
	return c.write != nil && c.bytes >= smallWrite && len(c.write.q.More) == 0 &&
		c.write.file.flags&syscall.O_APPEND == 0
}

// burst returns the changes at the head of the queue that can be sent as one. The first fitsBurst. mu is held.
func (in *inode) burst() []*change {
	head, n := in.queue[0], 1
	for bytes := head.bytes; n < len(in.queue); n++ {
		c := in.queue[n]
		if bytes += c.bytes; !c.fitsBurst() || c.write.file != head.write.file || bytes > in.pace.burst {
			break
		}
	}
	return slices.Clone(in.queue[:n])
}

// sendingBurst returns a change.make for large writes, which also learns the inode's pace.
func (b *writeBehind) sendingBurst(cs []*change) func(context.Context) (*fop.Iatt, error) {
	all, bytes := write{file: cs[0].write.file, q: cs[0].write.q}, cs[0].bytes
	for _, c := range cs[1:] {
		all.q.More = append(all.q.More, fop.Piece{Off: c.write.q.Off, Data: c.write.q.Data})
		all.q.Caller, bytes = c.write.q.Caller, bytes+c.bytes
	}
	return func(ctx context.Context) (*fop.Iatt, error) {
		began := time.Now()
		post, err := all.make(ctx)
		b.mu.Lock()
		defer b.mu.Unlock()
		cs[0].in.pace.learn(bytes, time.Since(began))
		return post, err
	}
}
