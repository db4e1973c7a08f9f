package lease

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/internal/rules/timeouts"
)

// The reaper releases, in batches, the leases that have been idle for the post-op delay.
type reaper struct {
	mu      sync.Mutex
	held    map[*slot]struct{} // guarded by mu; slots that hold a lease
	stopped bool               // guarded by mu
	// taken counts the leases that there have been, and quiet is one more than it was at Table.BeginQuiet, or 0. Both
	// are guarded by mu.
	taken, quiet uint64
	wake         chan struct{}
	done         chan struct{}
	loop         sync.WaitGroup

	// busy is set if this client has taken a turn or had the bricks sync since the last tick.
	busy atomic.Bool
}

func (k *reaper) start(t *Table) {
	k.held = map[*slot]struct{}{}
	k.wake = make(chan struct{}, 1)
	k.done = make(chan struct{})
	every := max(t.postOpDelay/4, 10*time.Millisecond)
	k.loop.Go(func() { k.run(t, every) })
	k.loop.Go(func() { t.group.KeepClean(k.done, min(every, members.FreshFor/4)) })
}

// stop ends the loop and releases all leases.
func (k *reaper) stop(t *Table) {
	k.mu.Lock()
	stopped := k.stopped
	k.stopped = true
	k.mu.Unlock()
	if stopped {
		return
	}
	close(k.done)
	k.loop.Wait()
	t.group.Tasks.Wait()
	k.sweep(t, time.Now().Add(time.Hour))
	t.group.Tasks.Wait()
}

// isStopped reports whether the table is being closed. A lease that was converted then would escape the last sweep, and
// stay locked.
func (k *reaper) isStopped() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.stopped
}

// add notes that s holds a lease, which keeps its inode in the table.
func (k *reaper) add(t *Table, s *slot) {
	t.Get(s.in.gfid)
	k.mu.Lock()
	defer k.mu.Unlock()
	k.held[s] = struct{}{}
	k.taken++
}

func (k *reaper) remove(t *Table, s *slot) {
	k.mu.Lock()
	delete(k.held, s)
	k.mu.Unlock()
	t.Put(s.in)
}

// all lists the slots whose lease is held or being released, in no particular order.
func (k *reaper) all() []*slot {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Collect(maps.Keys(k.held))
}

// slots lists the slots whose lease is held and due, sorted by GFID with entry leases last, so that requests are
// deterministic. due is called with in.mu held, and its result may be out of date on return.
func (k *reaper) slots(due func(*Lease) bool) []*slot {
	all := slices.DeleteFunc(k.all(), func(s *slot) bool {
		s.in.mu.Lock()
		defer s.in.mu.Unlock()
		return s.state != held || !due(s.lease)
	})
	slices.SortFunc(all, (*slot).compare)
	return all
}

func (s *slot) compare(o *slot) int {
	if s.in != o.in || s == o {
		return s.in.gfid.Compare(o.in.gfid)
	} else if s == &s.in.names {
		return 1
	}
	return -1
}

// RenewAll forces all leases to be reacquired before their next use, which reveals what has happened to their inodes.
func (t *Table) RenewAll() {
	for _, s := range t.reaper.slots(func(*Lease) bool { return true }) {
		s.in.mu.Lock()
		if l := s.lease; s.state == held {
			t.afterRecall(l, func() { l.end(toRelease) })
		}
		s.in.mu.Unlock()
	}
}

// Wake runs the reaper now, after a brick has connected or disconnected. A new connection releases the older leases, so
// that the brick can join the next ones, whereas a disconnect releases nothing early. It does not block.
func (t *Table) Wake() {
	select {
	case t.reaper.wake <- struct{}{}:
	default:
	}
}

func (k *reaper) run(t *Table, every time.Duration) {
	tick := time.NewTicker(every)
	defer tick.Stop()
	for swept := time.Now(); ; {
		select {
		case <-k.done:
			return
		case <-k.wake:
		case <-tick.C:
			// Each sweep syncs the bricks, which adds up if many clients work on them, and holds up a program's own
			// syncs. So such clients sweep less often, but well within timeouts.SyncFailure.
			if k.busy.Swap(false) && time.Since(swept) < min(t.postOpDelay, timeouts.LeaseIdle) {
				continue
			}
		}
		k.sweep(t, time.Now())
		swept = time.Now()
	}
}

// KeepEntryLease restarts the idle time of the lease on a directory's entries, if this client has it.
func (in *Inode) KeepEntryLease() {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.names.state == held {
		in.names.lease.lastUse = time.Now()
		in.names.lease.uses++
	}
}

// An idleLease is a slot's lease as it was when no operation used it.
type idleLease struct {
	slot  *slot
	lease *Lease
	uses  uint64
}

// ifUnused calls f with in.mu held, if the slot still has the lease and no operation has used it since. It reports
// whether that is so.
func (c idleLease) ifUnused(f func()) bool {
	c.slot.in.mu.Lock()
	defer c.slot.in.mu.Unlock()
	unused := c.slot.state == held && c.slot.lease == c.lease && c.lease.users == 0 && c.lease.uses == c.uses
	if unused {
		f()
	}
	return unused
}

// settleIdle recalls the leases' write delegations and waits for write-back. It skips leases that are in use again, or
// an application resuming after a pause would lose write-back for up to timeouts.DelegationRetry.
//
// Write-back may need any of these leases, and would deadlock on a half-released one. So none is released until
// settleIdle returns (TestSweepBesideBufferedChange).
func (t *Table) settleIdle(idle []idleLease) {
	for _, c := range idle {
		if c.ifUnused(c.lease.expire) {
			t.settle(c.lease)
		}
	}
}

// sweep releases the leases that have been idle for the post-op delay or must be renewed. Syncing is slow, so it
// happens first, while they are still usable. Those used meanwhile are kept.
func (k *reaper) sweep(t *Table, now time.Time) {
	t.recallOutdated(t.group.View())
	idle := k.idle(t, now.Add(-t.postOpDelay))
	if len(idle) == 0 {
		return
	}
	durable := t.syncAll()
	t.settleIdle(idle)
	var slots []*slot
	var leases []*Lease
	for _, c := range idle {
		if c.ifUnused(c.slot.release) {
			slots, leases = append(slots, c.slot), append(leases, c.lease)
		}
	}
	for _, l := range leases {
		t.blameLost(l, durable)
	}
	t.unlock(leases)
	for _, s := range slots {
		t.vacate(s)
	}
}

// idle lists the leases that were last used before limit, or must be renewed.
func (k *reaper) idle(t *Table, limit time.Time) []idleLease {
	v := t.group.View()
	var out []idleLease
	due := func(l *Lease) bool { return l.users == 0 && (l.lastUse.Before(limit) || l.mustRenew(v)) }
	for _, s := range k.slots(due) {
		s.in.mu.Lock()
		if s.state == held && due(s.lease) {
			out = append(out, idleLease{s, s.lease, s.lease.uses})
		}
		s.in.mu.Unlock()
	}
	return out
}
