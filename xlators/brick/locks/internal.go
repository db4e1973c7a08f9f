package locks

import (
	"context"
	"math"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

const infinity = math.MaxInt64

type owner struct {
	client uint64
	lk     fop.LkOwner
}

// A lock is an inodelk (a range) or an entrylk (a name).
type lock struct {
	domain     string
	owner      owner
	machine    uint64 // fop.Caller.Machine
	typ        fop.LkType
	entry      bool
	name       string // entry: "" is all names
	start, end int64  // not entry: inclusive
	notified   time.Time
	mark       []fop.Xattr // that is stored with the grant, or under the lock; guarded by shard.mu

	joins   bool     // it was requested with fop.Share.Join
	turn    bool     // it is a turn within sharing
	sharing *sharing // guarded by shard.mu; for a waiter that joins, the one that it would join now
}

func (k *lock) conflicts(o *lock) bool {
	if k.entry != o.entry || k.owner == o.owner || k.domain != o.domain || k.turn != o.turn {
		return false
	}
	if together := k.sharing != nil && k.sharing == o.sharing; together != k.turn {
		return false // sharers do not exclude each other, and turns exclude only those of the same sharing
	}
	if k.entry {
		return k.name == "" || o.name == "" || k.name == o.name
	}
	return (k.typ == fop.LkWrite || o.typ == fop.LkWrite) && k.start <= o.end && o.start <= k.end
}

// same reports whether o names exactly the lock k, as an unlock must.
func (k *lock) same(o *lock) bool {
	return k.entry == o.entry && k.owner == o.owner && k.domain == o.domain &&
		k.name == o.name && k.start == o.start && k.end == o.end
}

type waiter struct {
	lock    *lock
	granted chan struct{} // closed under shard.mu when the lock was granted, or refused
	refused error         // set before granted is closed, if the lock was not granted: see Clear
	since   time.Time
}

// mayGrant reports whether k can be granted now. A stream of small locks would starve a large one, so a conflict with
// an earlier waiter counts too. But it does not for an owner that holds a lock in the domain already: the waiter may
// wait for that one.
func (in *inode) mayGrant(k *lock, before []*waiter) bool {
	if !k.turn {
		k.sharing = in.joinable(k)
	}
	nested := false
	for _, g := range in.granted {
		if k.conflicts(g) {
			return false
		}
		nested = nested || g.owner == k.owner && g.domain == k.domain
	}
	if nested {
		return true
	}
	for _, w := range before {
		if k.conflicts(w.lock) {
			return false
		}
	}
	return true
}

// grant gives waiters what has become free, first come first served.
func (in *inode) grant() {
	kept := in.waiting[:0]
	for _, w := range in.waiting {
		if w.lock.turn && w.lock.sharing.broken {
			w.refused = fop.ErrBroken
			close(w.granted)
		} else if in.mayGrant(w.lock, kept) {
			in.granted = append(in.granted, w.lock)
			close(w.granted)
		} else {
			kept = append(kept, w)
		}
	}
	clear(in.waiting[len(kept):])
	in.waiting = kept
	in.posix.grant()
}

// holders returns the contention events for the holders of locks that conflict with k.
func (in *inode) holders(k *lock, now time.Time) []xlator.Event {
	var es []xlator.Event
	for _, g := range in.granted {
		if !k.conflicts(g) || now.Sub(g.notified) < renotify {
			continue
		}
		g.notified = now
		es = append(es, xlator.Event{Kind: xlator.Contention, GFID: in.gfid, Domain: g.domain,
			Entry: g.entry, Name: g.name, Client: g.owner.client, Join: k.joins || k.turn,
			Shared: g.sharing != nil && !g.turn})
	}
	return es
}

// contention returns the events for all holders that keep a request waiting. Turns are returned without being asked.
func (in *inode) contention() (es []xlator.Event) {
	for _, w := range in.waiting {
		if !w.lock.turn {
			es = append(es, in.holders(w.lock, time.Now())...)
		}
	}
	return es
}

func (l *locks) tell(events []xlator.Event) {
	for _, e := range events {
		l.w.Tell(e)
	}
}

// grantWith is what a request wants done along with the grant; see fop.InodelkReq.
type grantWith struct {
	delegate    bool
	ifBlameless bool
	mark        []fop.Xattr
	want        []string
}

// request performs an Inodelk or Entrylk.
func (l *locks) request(ctx context.Context, q *fop.Req, g fop.GFID, cmd fop.LockCmd, k *lock, share fop.Share,
	with grantWith) (*fop.LockReply, error) {
	r := &fop.LockReply{}
	var err error
	k.machine = machineOf(q)
	switch k.joins, k.turn = share.Join, share.Turn; {
	case cmd == fop.LockUnlock:
		return r, l.unlock(g, k, false)
	case cmd == fop.LockShare || cmd == fop.LockUnshare:
		return r, l.convert(g, k, cmd, share.Sharing)
	case !cmd.Acquires():
		err = syscall.EINVAL
	case !l.admit(holder{k.machine, false}, k.weight(with.mark)):
		err = syscall.ENOLCK
	case k.entry && !k.turn && len(with.mark) == 0:
		err = l.acquireNames(ctx, q, g, k, cmd == fop.LockWait)
	default:
		err = l.acquire(ctx, g, k, cmd == fop.LockWait, share.Sharing.ID)
	}
	if err != nil {
		return nil, err
	}
	l.describe(g, k, r)
	l.noteMark(g, k, with.mark)
	if err := l.markAndRead(context.WithoutCancel(ctx), q, g, with, r); err != nil {
		l.drop(g, k)
		return nil, err
	}
	return r, nil
}

// markAndRead sets the marks and reads the xattrs that a lock request asks for with the grant.
func (l *locks) markAndRead(ctx context.Context, q *fop.Req, g fop.GFID, with grantWith, out *fop.LockReply) error {
	if len(with.mark) > 0 {
		r, err := l.Child.Xattrop(ctx, &fop.XattropReq{Req: *q, GFID: g, Op: fop.XattropAdd32, Deltas: with.mark,
			WriteDelegation: with.delegate && out.Sharing.ID == 0})
		if err != nil {
			return err
		}
		out.WriteDelegation = r.WriteDelegation && l.mayDelegate(q, g)
	}
	if with.want == nil {
		return nil
	}
	r, err := l.Child.Lookup(ctx, &fop.LookupReq{Req: *q, GFID: g, Want: with.want})
	if err == nil && with.ifBlameless && slices.ContainsFunc(r.Xattrs, blames) {
		err = syscall.EBUSY
	}
	if err != nil {
		l.unmark(ctx, q, g, with.mark)
		return err
	}
	out.Iatt, out.Xattrs = r.Iatt, r.Xattrs
	return nil
}

// blames reports whether x is a pending counter that is not zero.
func blames(x fop.Xattr) bool {
	return strings.HasPrefix(x.Name, fop.MarkPrefix) && x.Name != fop.DirtyXattr &&
		slices.ContainsFunc(x.Value, func(b byte) bool { return b != 0 })
}

// unmark undoes the marks of a lock that is not granted after all. No Release will come from the client, so the
// translators below would wait for the end of its changes for good. If the disk refuses, the healer finds the marks.
func (l *locks) unmark(ctx context.Context, q *fop.Req, g fop.GFID, mark []fop.Xattr) {
	if len(mark) == 0 {
		return
	}
	it := fop.ReleaseItem{GFID: g}
	for _, m := range mark {
		it.Undo = append(it.Undo, fop.Xattr{Name: m.Name, Value: fop.Negated32(m.Value)})
	}
	l.Child.Release(ctx, &fop.ReleaseReq{Req: *q, Items: []fop.ReleaseItem{it}})
}

// acquire grants k. If it is not free, acquire either waits or returns EAGAIN. sharing is the ID that a turn names.
func (l *locks) acquire(ctx context.Context, g fop.GFID, k *lock, wait bool, sharing uint64) error {
	s := l.shard(g)
	s.mu.Lock()
	in := s.get(g)
	if k.turn {
		if k.sharing = in.sharingOf(k.owner.client, sharing); k.sharing == nil {
			s.put(in)
			s.mu.Unlock()
			return fop.ErrBroken
		}
	}
	if in.mayGrant(k, in.waiting) {
		in.granted = append(in.granted, k)
		s.mu.Unlock()
		return nil
	}
	var events []xlator.Event
	if !k.turn {
		events = in.holders(k, time.Now())
	}
	var w *waiter
	if wait {
		w = &waiter{lock: k, granted: make(chan struct{}), since: time.Now()}
		in.waiting = append(in.waiting, w)
	}
	s.mu.Unlock()
	l.tell(events)
	if !wait {
		return syscall.EAGAIN
	}
	return l.await(ctx, g, w)
}

// await waits for w, and reminds the holders as long as it does.
func (l *locks) await(ctx context.Context, g fop.GFID, w *waiter) error {
	remind := time.NewTicker(time.Second)
	defer remind.Stop()
	for {
		select {
		case <-w.granted:
			return w.refused
		case <-remind.C:
			s := l.shard(g)
			s.mu.Lock()
			events := s.get(g).holders(w.lock, time.Now())
			s.put(s.get(g))
			s.mu.Unlock()
			l.tell(events)
		case <-ctx.Done():
			if l.withdraw(g, w) {
				return syscall.EINTR
			}
			return w.refused // or granted in the meantime; the caller holds it
		}
	}
}

// withdraw takes w out of the queue; false: it was granted or refused.
func (l *locks) withdraw(g fop.GFID, w *waiter) bool {
	s := l.shard(g)
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case <-w.granted:
		return false
	default:
	}
	in := s.get(g)
	for i := range in.waiting {
		if in.waiting[i] == w {
			in.waiting = append(in.waiting[:i], in.waiting[i+1:]...)
			break
		}
	}
	in.grant()
	s.put(in)
	return true
}

// drop removes the granted lock k itself.
func (l *locks) drop(g fop.GFID, k *lock) {
	s := l.shard(g)
	s.mu.Lock()
	defer s.mu.Unlock()
	in := s.get(g)
	for i := range in.granted {
		if in.granted[i] == k {
			in.remove(i)
			break
		}
	}
	in.grant()
	s.put(in)
}

// unlock removes the lock that k describes, or returns EINVAL. breaks is fop.ReleaseItem.Break.
func (l *locks) unlock(g fop.GFID, k *lock, breaks bool) error {
	s := l.shard(g)
	s.mu.Lock()
	defer s.mu.Unlock()
	in := s.get(g)
	defer s.put(in)
	for i := range in.granted {
		if in.granted[i].same(k) {
			if breaks {
				in.granted[i].interrupt()
			}
			in.remove(i)
			in.grant()
			return nil
		}
	}
	return syscall.EINVAL
}

func (in *inode) remove(i int) {
	last := len(in.granted) - 1
	in.granted[i] = in.granted[last]
	in.granted[last] = nil
	in.granted = in.granted[:last]
}
