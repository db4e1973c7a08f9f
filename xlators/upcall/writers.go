package upcall

import (
	"context"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gofs/gofs/internal/timeouts"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// writers has, by inode, the clients that may answer their programs before this brick has what they change
// (fop.InodelkReq.WriteDelegation). They have locks on the inode.
//
// What always holds: another client sees the inode only after that client was called back (xlator.RecallWrite), and has
// acknowledged that everything is here, or was silent for timeouts.WriteRecall. In the second case clients consult
// the other bricks too, until the holder must have given up this one (timeouts.Distrust).
//
// Example: a client has lost this brick, but not the others, and does not know it yet. Its program wrote. Another
// client would read the old content here. So it waits until the first one has blamed this brick, or is disconnected.
// After that this brick does not answer for its set for a while (warn).
type writers struct {
	some atomic.Int64 // how many inodes there are
	mu   sync.Mutex
	// of has a client once, however many leases it has on the inode. Guarded by mu.
	of map[fop.GFID][]uint64
	// calling counts the callbacks about each inode that are waited for. Guarded by mu.
	calling map[fop.GFID]int
	// searches are under way, and began while there were inodes in of. Guarded by mu.
	searches map[*search]bool
	held     xlator.Instant // until when no client may begin to answer early
	// warnedUntil is until when a client that was lost may have changes that it has not blamed this brick for yet.
	warnedUntil xlator.Instant
	ping        atomic.Int64 // a time.Duration; see SetPingTimeout
}

func (e *writers) init() {
	e.of, e.calling, e.searches = map[fop.GFID][]uint64{}, map[fop.GFID]int{}, map[*search]bool{}
}

// begin lets client answer early about g. It does not while a callback about g is waited for: the acknowledgement
// would end the new permission, too, and the client would not know.
func (e *writers) begin(g fop.GFID, client uint64) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.calling[g] > 0 {
		return false
	}
	if !slices.Contains(e.of[g], client) {
		e.of[g] = append(e.of[g], client)
	}
	e.some.Store(int64(len(e.of)))
	return true
}

// count adds n to calling for each callback.
func (e *writers) count(cs []*callback, n int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, c := range cs {
		if e.calling[c.gfid] += n; e.calling[c.gfid] == 0 {
			delete(e.calling, c.gfid)
		}
	}
}

// end ends what begin began, since the client has yielded.
func (e *writers) end(g fop.GFID, client uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.remove(g, client)
}

// endAfterUnlock ends what begin began, unless the client has another lease on g. A directory has one for its names,
// and one for its attributes, and the brick does not know under which the client answers early. If the first unlock
// ended that, other clients would see old names (TestWriteDelegationOutlastsOtherLease).
//
// Lock order: mu, then readers.mu. So no lease begins between the check and the end.
func (e *writers) endAfterUnlock(g fop.GFID, client uint64, k *readers) {
	if e.some.Load() == 0 {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if !k.announced(g, client) {
		e.remove(g, client)
	}
}

// remove ends the callbacks to client about g. mu is held.
func (e *writers) remove(g fop.GFID, client uint64) {
	if !slices.Contains(e.of[g], client) {
		return
	}
	for s := range e.searches {
		s.noteArrived(g, client)
	}
	of := slices.DeleteFunc(e.of[g], func(c uint64) bool { return c == client })
	if len(of) > 0 {
		e.of[g] = of
	} else {
		delete(e.of, g)
	}
	e.some.Store(int64(len(e.of)))
}

// others returns the clients that may answer early about g, besides this one. Client 0 is the brick's own process,
// which passes on nothing of what it sees.
func (e *writers) others(g fop.GFID, client uint64) (cs []uint64) {
	if e.some.Load() == 0 || client == 0 {
		return nil
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, c := range e.of[g] {
		if c != client {
			cs = append(cs, c)
		}
	}
	return cs
}

// disconnect forgets a client.
func (e *writers) disconnect(client uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	forgetClient(e.of, client)
	e.some.Store(int64(len(e.of)))
}

// has reports whether a client may answer early about any inode.
func (e *writers) has(client uint64) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, cs := range e.of {
		if slices.Contains(cs, client) {
			return true
		}
	}
	return false
}

// warn is called before this brick gives up waiting for a client that answers early. That client may go on with the
// other bricks, so that old answers come from this one (replica 2, seed 17009182). So all clients are told, before
// they get any such answer. They ask all bricks then, and the others still wait.
func (x *Upcall) warn() {
	x.writers.warnedUntil.Set(time.Now().Add(timeouts.Distrust(time.Duration(x.writers.ping.Load()))))
	x.w.Tell(xlator.Event{Kind: xlator.Invalidate})
}

// SetPingTimeout says how long the volume's clients take to give up a silent brick, if that is not timeouts.Ping. It
// may be called at any time, and applies to the write delegations that are revoked from then on.
func (x *Upcall) SetPingTimeout(d time.Duration) { x.writers.ping.Store(int64(d)) }

// grantWrite lets the client of a request answer early about g, as it has just got the lock. It does not if other
// clients wanted to see g a moment ago: each look would call it back.
func (x *Upcall) grantWrite(q *fop.Req, g fop.GFID) bool {
	client := clientOf(q)
	if client == 0 || time.Now().Before(x.writers.held.Get()) || x.readers.wasRecalled(g) || x.namesCached(q, g) {
		return false
	}
	// A lookup makes its promise and then looks for delegations, so of the two at least one sees the other.
	return x.writers.begin(g, client) && !x.namesCached(q, g)
}

// namesCached reports whether g is a directory whose names clients may be caching without a delegation on it.
func (x *Upcall) namesCached(q *fop.Req, g fop.GFID) bool {
	if !x.readers.namesGuaranteed(g) {
		return false
	}
	r, err := x.Child.Stat(context.Background(), &fop.StatReq{Req: *q, GFID: g})
	return err != nil || r.Iatt.IsDir()
}

// SuspendWriteBack has all clients wait for this brick for so long; 0: they may answer early again. It returns when the brick
// has all that programs were told of, unless it reports that the brick has just given up on a client.
func (x *Upcall) SuspendWriteBack(ctx context.Context, d time.Duration) (gaveUp bool) {
	if x.writers.held.Set(time.Now().Add(d)); d == 0 {
		return false
	}
	x.writers.mu.Lock()
	inodes := slices.Collect(maps.Keys(x.writers.of))
	x.writers.mu.Unlock()
	x.recallWriters(ctx, &fop.Req{Caller: &fop.Caller{Client: anyClient}}, inodes...)
	return time.Now().Before(x.writers.warnedUntil.Get())
}

// anyClient stands for one that no client is.
const anyClient = math.MaxUint64

// recallWriters returns when the client of a request may see the inodes gs as they are here: nothing of them is on its way.
func (x *Upcall) recallWriters(ctx context.Context, q *fop.Req, gs ...fop.GFID) error {
	if x.writers.some.Load() == 0 {
		return nil
	}
	var cs []*callback
	for _, g := range gs {
		if clients := x.writers.others(g, clientOf(q)); len(clients) > 0 {
			x.readers.noteRecall(g)
			cs = append(cs, x.callbacksTo(clients, xlator.RecallWrite, g)...)
		}
	}
	if len(cs) > 0 && !x.recall(ctx, cs, true) {
		return syscall.EINTR
	}
	return nil
}

// recall is call for callbacks after which their clients answer early no more.
func (x *Upcall) recall(ctx context.Context, cs []*callback, writers bool) bool {
	x.writers.count(cs, 1)
	defer x.writers.count(cs, -1)
	if !x.call(ctx, cs, writers) {
		return false
	}
	for _, c := range cs {
		x.writers.end(c.gfid, c.client)
	}
	return true
}

// wasRecalled reports whether clients were called back about g lately.
func (k *readers) wasRecalled(g fop.GFID) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	at, called := k.called[g]
	return called && time.Since(at) < timeouts.Contended
}

// noteRecall notes that a client is called back about g now.
func (k *readers) noteRecall(g fop.GFID) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.call(g)
}

// looks does a fop that reads the inode g.
func looks[Q, R any](ctx context.Context, x *Upcall, q *fop.Req, g fop.GFID, do func(context.Context, Q) (R, error),
	req Q) (R, error) {
	if err := x.recallWriters(ctx, q, g); err != nil {
		var none R
		return none, err
	}
	return do(ctx, req)
}

func (x *Upcall) Getxattr(ctx context.Context, q *fop.GetxattrReq) (*fop.GetxattrReply, error) {
	return looks(ctx, x, &q.Req, q.GFID, x.Child.Getxattr, q)
}

func (f *file) Readv(ctx context.Context, q *fop.ReadvReq) (*fop.ReadvReply, error) {
	return looks(ctx, f.x, &q.Req, f.gfid, f.Child.Readv, q)
}

func (f *file) Seek(ctx context.Context, q *fop.SeekReq) (*fop.SeekReply, error) {
	return looks(ctx, f.x, &q.Req, f.gfid, f.Child.Seek, q)
}

func (f *file) Rchecksum(ctx context.Context, q *fop.RchecksumReq) (*fop.RchecksumReply, error) {
	return looks(ctx, f.x, &q.Req, f.gfid, f.Child.Rchecksum, q)
}
