package locks

import (
	"sync"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// Locks take memory, so each machine may hold only so many (fop.Caller.Machine). Programs' locks count separately from
// translators' locks. Otherwise a program that has reached the limit would stop every write of its machine.
//
// Locks end in many ways, and none of them has to report here. We only add up what was requested, which gives an upper
// bound, and count what the tables really hold when that bound reaches the limit.

const (
	mostLocks = 1 << 18
	// lockSize is about how many bytes a lock takes. One with long names counts as several.
	lockSize = 256
	// recountPause keeps a machine that stays at its limit from making us count all the time.
	recountPause = time.Second
)

// A holder is what a limit applies to.
type holder struct {
	machine  uint64
	programs bool
}

// A census bounds the locks of each holder. Its mu comes before shard.mu.
type census struct {
	most int // mostLocks; tests have less

	mu      sync.Mutex
	atMost  map[holder]int // guarded by mu
	asked   int            // guarded by mu; the sum of the requests since the last count
	counted time.Time      // guarded by mu
}

func machineOf(q *fop.Req) uint64 {
	if q.Caller == nil {
		return 0
	}
	return q.Caller.Machine
}

// weight is how many locks k counts as, with these marks.
func (k *lock) weight(marks []fop.Xattr) int {
	size := len(k.domain) + len(k.name)
	for _, m := range marks {
		size += len(m.Name) + len(m.Value)
	}
	return 1 + size/lockSize
}

// admit reports whether a holder may have n more locks.
func (l *locks) admit(h holder, n int) bool {
	if h.machine == 0 {
		return true
	}
	c := &l.census
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.atMost[h]+n > c.most && (c.asked > c.most/16 || time.Since(c.counted) > recountPause) {
		l.recount()
	}
	if c.asked += n; c.atMost[h]+n > c.most {
		return false
	}
	c.atMost[h] += n
	return true
}

// recount replaces the bounds by exact numbers. census.mu is held.
func (l *locks) recount() {
	held := map[holder]int{}
	for i := range l.shards {
		s := &l.shards[i]
		s.mu.Lock()
		for _, in := range s.inodes {
			for _, k := range in.granted {
				held[holder{k.machine, false}] += k.weight(k.mark)
			}
			for _, w := range in.waiting {
				held[holder{w.lock.machine, false}] += w.lock.weight(nil)
			}
			for k := range in.posix.granted.all() {
				held[holder{k.machine, true}]++
			}
			for _, w := range in.posix.waiting {
				held[holder{w.lock.machine, true}]++
			}
		}
		s.mu.Unlock()
	}
	l.census.atMost, l.census.asked, l.census.counted = held, 0, time.Now()
}

// forgetMachines drops the bounds of machines that hold nothing any more.
func (l *locks) forgetMachines() {
	l.census.mu.Lock()
	defer l.census.mu.Unlock()
	l.recount()
}

// admitProgram reports whether a program's request stays within its machine's limit. A request in the middle of one of
// its owner's locks splits that in two, even if it is an unlock.
func (f *file) admitProgram(k *plock) bool {
	s := f.l.shard(f.gfid)
	s.mu.Lock()
	added := 0
	if in := s.inodes[f.gfid]; in != nil {
		for g := range in.posix.granted.within(k.flock, k.start, k.start) {
			if g.owner == k.owner && g.start < k.start && k.end < g.end {
				added++
			}
		}
	}
	s.mu.Unlock()
	if k.typ != fop.LkUnlock {
		added++
	}
	return added == 0 || f.l.admit(holder{k.machine, true}, added)
}
