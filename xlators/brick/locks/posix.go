package locks

import (
	"context"
	"math"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A program is the owner of POSIX and flock locks. While a mount changes to another graph, it has two connections, and
// takes the locks of its programs again over the new one. They are the same locks then, and not those of another
// client.
type program struct {
	mount  uint64 // fop.Caller.Mount
	client uint64 // the connection, if the mount is not known
	lk     fop.LkOwner
}

func programOf(q *fop.Req, lk fop.LkOwner) program {
	switch {
	case q.Caller == nil:
		return program{lk: lk}
	case q.Caller.Mount != 0:
		return program{mount: q.Caller.Mount, lk: lk}
	}
	return program{client: q.Caller.Client, lk: lk}
}

// A plock is a granted POSIX or flock lock. One owner's plocks of one kind never
// overlap.
type plock struct {
	owner      program
	client     uint64 // the connection that it was taken over last
	machine    uint64 // fop.Caller.Machine
	flock      bool
	typ        fop.LkType
	start, end uint64 // inclusive
	pid        uint32
	by         *file // that it was taken through; the lock ends when this is closed
	// lost: the connection that it was taken over is gone. The client may come back and reclaim it.
	lost bool
}

// held describes the lock to other processes.
func (k *plock) held() fop.ProgramLock {
	return fop.ProgramLock{LkRange: fop.LkRange{Type: k.typ, Start: k.start, End: shownEnd(k.end)},
		Mount: k.owner.mount, Owner: k.owner.lk, Flock: k.flock}
}

func (k *plock) conflicts(o *plock) bool {
	return k.flock == o.flock && k.owner != o.owner && (k.typ == fop.LkWrite || o.typ == fop.LkWrite) &&
		k.start <= o.end && o.start <= k.end
}

type pwaiter struct {
	lock    plock
	granted chan struct{} // closed under shard.mu when the lock was granted, or refused
	was     []fop.LkRange // set before granted is closed
	refused error         // set before granted is closed
	since   time.Time
}

// A posixTable holds the program locks of one inode; guarded by shard.mu.
type posixTable struct {
	gfid    fop.GFID
	history *history // the shard's
	granted plocks
	waiting []*pwaiter
}

func (t *posixTable) idle() bool { return t.granted.isEmpty() && len(t.waiting) == 0 }

// set replaces what k.owner holds in k's range by k: splitting, and merging with
// neighbours of the same type, as fcntl(2) says. It returns what was there.
//
// A client that undoes k would revive a lock which its program gave up while the connection was lost. So what that
// client has not reclaimed is not returned.
func (t *posixTable) set(k plock) (was []fop.LkRange) {
	asked := k
	mergeable := func(g *plock) bool { return g.typ == asked.typ && g.by == asked.by }
	overlaps := func(g *plock) bool { return g.start <= asked.end && asked.start <= g.end }
	for _, g := range t.granted.take(k.flock, max(k.start, 1)-1, k.end+1, func(g *plock) bool {
		return g.owner == asked.owner && (overlaps(g) || mergeable(g))
	}) {
		if unclaimed := g.lost && g.client == k.client; overlaps(&g) && !unclaimed {
			was = append(was, fop.LkRange{Type: g.typ, Start: max(g.start, asked.start),
				End: shownEnd(min(g.end, asked.end))})
		}
		if mergeable(&g) { // touching or overlapping: one lock
			k.start, k.end = min(k.start, g.start), max(k.end, g.end)
			continue
		}
		if g.start < asked.start {
			left := g
			left.end = asked.start - 1
			t.granted.add(left)
		}
		if g.end > asked.end {
			right := g
			right.start = asked.end + 1
			t.granted.add(right)
		}
	}
	if k.typ != fop.LkUnlock {
		t.granted.add(k)
	}
	return was
}

// setNew is set for anything but a reclaim.
func (t *posixTable) setNew(k plock) (was []fop.LkRange) {
	if k.typ != fop.LkUnlock {
		t.history.noteNew(t.gfid, &k)
	}
	return t.set(k)
}

// shownEnd is the end of a lock as requests say it.
func shownEnd(end uint64) uint64 { return min(end, math.MaxInt64) }

// grant gives waiters what has become free. A read lock that is granted may replace its owner's write lock, and so free
// an earlier waiter. So it goes on until nothing more is granted.
func (t *posixTable) grant() {
	for before := 0; before != len(t.waiting); {
		before = len(t.waiting)
		t.grantOnce()
	}
}

// grantOnce looks at each waiter once, in order.
func (t *posixTable) grantOnce() {
	kept := t.waiting[:0]
	for _, w := range t.waiting {
		if t.granted.conflict(&w.lock) == nil {
			w.was = t.setNew(w.lock)
			close(w.granted)
		} else {
			kept = append(kept, w)
		}
	}
	clear(t.waiting[len(kept):])
	t.waiting = kept
}

// endsWith reports whether k leaves the table when a client is disconnected in this way.
func (k *plock) endsWith(client uint64, programs fop.ProgramLocks) bool {
	return k.client == client && (programs == fop.DropProgramLocks || programs == fop.DropLostLocks && k.lost)
}

// dropClient takes locks from a client, as programs demands.
func (t *posixTable) dropClient(client uint64, programs fop.ProgramLocks) {
	for k := range t.granted.all() {
		k.lost = k.lost || programs == fop.KeepProgramLocks && k.client == client
	}
	for _, k := range t.granted.drop(func(k *plock) bool { return k.endsWith(client, programs) }) {
		if k.lost {
			t.history.lapse(t.gfid, k)
		}
	}
	if programs == fop.DropLostLocks {
		return // the client is there
	}
	t.waiting = slices.DeleteFunc(t.waiting, func(w *pwaiter) bool { return w.lock.client == client })
}

// dropOwner removes the locks of o, of one kind.
func (t *posixTable) dropOwner(o program, flock bool) {
	t.granted.take(flock, 0, math.MaxUint64, func(k *plock) bool { return k.owner == o })
}

// dropFile removes the locks that were taken through f. Those of a lost connection stay until they lapse.
func (t *posixTable) dropFile(f *file) {
	t.granted.drop(func(k *plock) bool { return k.by == f && !k.lost })
}

// A file is an open file that programs can lock through.
type file struct {
	xlator.PassFile
	l      *locks
	gfid   fop.GFID
	locked atomic.Bool // a lock has been requested through it
}

// Lk does fcntl(2) and flock(2) locking.
func (f *file) Lk(ctx context.Context, q *fop.LkReq) (*fop.LkReply, error) {
	k := plock{owner: programOf(&q.Req, q.Owner), client: ownerOf(&q.Req, 0).client, flock: q.Flock, typ: q.Type,
		start: q.Start, end: q.End, pid: q.PID, by: f, machine: machineOf(&q.Req)}
	if k.end >= math.MaxInt64 {
		k.end = math.MaxUint64 - 1 // so that end+1 never wraps
	}
	if k.start > k.end {
		return nil, syscall.EINVAL
	}
	// The holder of a write delegation may have locked more than its applications need, and gives that up at a recall.
	recall := func() {
		_, _ = f.l.Child.Brick().Delegated(ctx, &fop.DelegatedReq{Req: q.Req, GFID: f.gfid, Recall: true})
	}
	if q.Cmd == fop.LkGet {
		if r := f.test(&k, q.ByProgram()); r.Type == fop.LkUnlock {
			return r, nil
		}
		recall()
		return f.test(&k, q.ByProgram()), nil
	}
	if !f.admitProgram(&k) {
		return nil, syscall.ENOLCK
	}
	f.locked.Store(true)
	var listing uint64
	if k.typ != fop.LkUnlock {
		if q.Reclaim {
			was, ok := f.reclaim(k, q.Listing)
			if !ok {
				return nil, syscall.ENOLCK
			}
			listing = f.l.holders.add(&k) // only now, or the next process would grant what we have refused
			return granted(q, was, listing), nil
		}
		listing = f.l.holders.add(&k)
	}
	w, was, err := f.tryOrQueue(k, q.Cmd == fop.LkWait)
	if (w != nil || err != nil) && !k.flock {
		if recall(); err != nil {
			_, was, err = f.tryOrQueue(k, false)
		}
	}
	if err != nil {
		return nil, err
	}
	if w == nil {
		return granted(q, was, listing), nil
	}
	select {
	case <-w.granted:
	case <-ctx.Done():
		if f.withdraw(w) {
			return nil, syscall.EINTR
		}
	}
	if w.refused != nil {
		return nil, w.refused
	}
	return granted(q, w.was, listing), nil
}

func granted(q *fop.LkReq, was []fop.LkRange, listing uint64) *fop.LkReply {
	r := &fop.LkReply{Type: q.Type, PID: q.PID, Start: q.Start, End: q.End}
	if q.Type != fop.LkUnlock {
		r.Was, r.Listing = was, listing
	}
	return r
}

// test is F_GETLK. A program acts on hearing that k is free, so for reclaims that answer counts like a grant.
func (f *file) test(k *plock, byProgram bool) *fop.LkReply {
	s := f.l.shard(f.gfid)
	s.mu.Lock()
	defer s.mu.Unlock()
	in := s.get(f.gfid)
	defer s.put(in)
	c := in.posix.granted.conflict(k)
	if c == nil {
		if byProgram {
			s.history.noteNew(f.gfid, k)
		}
		return &fop.LkReply{Type: fop.LkUnlock}
	}
	return &fop.LkReply{Type: c.typ, PID: c.pid, Start: c.start, End: shownEnd(c.end)}
}

// tryOrQueue sets the lock, or queues a waiter for it, or answers EAGAIN.
//
// Two owners that share a flock, and each want it exclusive, would wait for each other. So an owner that waits for a
// flock gives up the one it had.
func (f *file) tryOrQueue(k plock, wait bool) (w *pwaiter, was []fop.LkRange, err error) {
	s := f.l.shard(f.gfid)
	s.mu.Lock()
	defer s.mu.Unlock()
	in := s.get(f.gfid)
	defer s.put(in)
	if k.typ == fop.LkUnlock || in.posix.granted.conflict(&k) == nil {
		was = in.posix.setNew(k)
		in.posix.grant() // an unlock or a downgrade lets others in
		return nil, was, nil
	}
	if !wait {
		return nil, nil, syscall.EAGAIN
	}
	w = &pwaiter{lock: k, granted: make(chan struct{}), since: time.Now()}
	in.posix.waiting = append(in.posix.waiting, w)
	if k.flock {
		in.posix.dropOwner(k.owner, true)
		in.posix.grant()
	}
	return w, nil, nil
}

// withdraw takes w out of the queue; false: it was granted or refused.
func (f *file) withdraw(w *pwaiter) bool {
	s := f.l.shard(f.gfid)
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case <-w.granted:
		return false
	default:
	}
	in := s.get(f.gfid)
	in.posix.waiting = slices.DeleteFunc(in.posix.waiting, func(x *pwaiter) bool { return x == w })
	s.put(in)
	return true
}

// Flush drops the owner's POSIX locks on the inode, whichever file took them, as close(2) must.
func (f *file) Flush(ctx context.Context, q *fop.FlushReq) (*fop.Empty, error) {
	f.drop(func(t *posixTable) { t.dropOwner(programOf(&q.Req, q.Owner), false) })
	return f.Child.Flush(ctx, q)
}

func (f *file) drop(drop func(*posixTable)) {
	s := f.l.shard(f.gfid)
	s.mu.Lock()
	defer s.mu.Unlock()
	in := s.get(f.gfid)
	drop(&in.posix)
	in.posix.grant()
	s.put(in)
}

// Close drops the locks that were taken through this file.
func (f *file) Close() error {
	if f.locked.Load() {
		f.drop(func(t *posixTable) { t.dropFile(f) })
	}
	return f.Child.Close()
}

// CopyFileRange hands the child its own file.
func (f *file) CopyFileRange(ctx context.Context, q *fop.CopyRangeReq, dst xlator.File) (*fop.CopyRangeReply, error) {
	d, ok := dst.(*file)
	if !ok {
		return nil, syscall.EXDEV
	}
	return f.Child.CopyFileRange(ctx, q, d.Child)
}
