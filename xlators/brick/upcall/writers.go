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

	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// writers is the table of write delegations (fop.InodelkReq.WriteDelegation). Each holder also has a lock on the inode.
//
// Invariant: another client sees the inode only after the holder has acknowledged a recall (xlator.RecallWrite), which
// means that its buffered changes have arrived, or has been silent for timeouts.WriteRecall. In the second case clients
// consult the other bricks too, until the holder must have given up on this one (timeouts.Distrust).
//
// For example, a holder has lost contact with this brick only, has not noticed yet, and buffers a write. Another client
// would read old data here, so it has to wait until the recall times out or the holder is disconnected. For a while
// after that, this brick does not answer on behalf of its set for that inode (see revocations).
type writers struct {
	some atomic.Int64 // len(of), for reading without mu
	mu   sync.Mutex
	// of lists the holders by inode, each once however many leases it has there. Guarded by mu.
	of map[fop.GFID][]uint64
	// withheld counts each inode's outstanding recalls and prepared changes (Upcall.Prepare). Guarded by mu.
	withheld map[fop.GFID]int
	// searches are those in progress that began while some inode was delegated. Guarded by mu.
	searches map[*search]bool
	held     xlator.Instant // no delegation is granted before this time
}

func (e *writers) init() {
	e.of, e.withheld, e.searches = map[fop.GFID][]uint64{}, map[fop.GFID]int{}, map[*search]bool{}
}

// begin grants client a write delegation on g. It refuses while a recall of g is outstanding, whose acknowledgement
// would end the new delegation too, without the client knowing.
func (e *writers) begin(g fop.GFID, client uint64) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.withheld[g] > 0 {
		return false
	}
	if !slices.Contains(e.of[g], client) {
		e.of[g] = append(e.of[g], client)
	}
	e.some.Store(int64(len(e.of)))
	return true
}

// withhold adds n to the reasons for which g is not delegated.
func (e *writers) withhold(g fop.GFID, n int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.withheld[g] += n; e.withheld[g] == 0 {
		delete(e.withheld, g)
	}
}

// end removes a delegation that has been returned or revoked.
func (e *writers) end(g fop.GFID, client uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.remove(g, client)
}

// endAfterUnlock removes client's delegation on g, unless it still has another lease there. A directory has one lease
// for its entries and one for its attributes, and the brick does not know which of them the client buffers under. If
// the first unlock ended the delegation, others would see stale names (TestWriteDelegationOutlastsOtherLease).
//
// Lock order: mu, then readers.mu. No delegation can therefore be granted between the check and the removal.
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

// remove deletes client's delegation on g, and tells the searches in progress. mu is held.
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

// others returns the holders of write delegations on g other than client. It returns none for client 0, the brick's own
// process, which does not pass on what it reads.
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

// heldBy returns the inodes on which a client holds write delegations.
func (e *writers) heldBy(client uint64) (gs []fop.GFID) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for g, cs := range e.of {
		if slices.Contains(cs, client) {
			gs = append(gs, g)
		}
	}
	return gs
}

// has reports whether client holds a write delegation on g.
func (e *writers) has(g fop.GFID, client uint64) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Contains(e.of[g], client)
}

// grantWrite tries to grant a write delegation on g to a client that has just locked it. It refuses if g was recalled a
// moment ago, since it would probably be recalled again. It also refuses while another client is changing g, whose
// further changes would recall nothing. That client has a directory's other lease, for attributes or for entries.
func (x *Upcall) grantWrite(q *fop.Req, g fop.GFID) bool {
	client := clientOf(q)
	inUse := func() bool { return x.readers.changedByOther(g, client) || x.namesCached(q, g) }
	if client == 0 || time.Now().Before(x.writers.held.Get()) || x.readers.wasRecalled(g) || inUse() {
		return false
	}
	// A lookup or a change records itself and then looks for delegations, so of the two at least one sees the other.
	return x.writers.begin(g, client) && !inUse()
}

// namesCached reports whether g is a directory whose names clients may be caching without a delegation on it.
func (x *Upcall) namesCached(q *fop.Req, g fop.GFID) bool {
	if !x.readers.namesGuaranteed(g) {
		return false
	}
	r, err := x.Child.Stat(context.Background(), &fop.StatReq{Req: *q, GFID: g})
	return err != nil || r.Iatt.IsDir()
}

// SuspendWriteBack recalls all write delegations and grants none for the duration d. A d of 0 ends the suspension.
// Otherwise the brick has every acknowledged change when it returns, except from the clients in revoked. Those have
// recently lost a delegation without returning it, each at its time.
func (x *Upcall) SuspendWriteBack(ctx context.Context, d time.Duration) (revoked map[uint64]time.Time) {
	if x.writers.held.Set(time.Now().Add(d)); d == 0 {
		return nil
	}
	x.writers.mu.Lock()
	inodes := slices.Collect(maps.Keys(x.writers.of))
	x.writers.mu.Unlock()
	x.recallWriters(ctx, &fop.Req{Caller: &fop.Caller{Client: anyClient}}, inodes...)
	return x.revoked.recentHolders()
}

// anyClient is a number that no client has, so that it conflicts with all of them.
const anyClient = math.MaxUint64

// recallWriters recalls other clients' write delegations on the inodes gs, so that q can read them, and warns q's
// client of any that were revoked. It returns EINTR if ctx ends first.
func (x *Upcall) recallWriters(ctx context.Context, q *fop.Req, gs ...fop.GFID) error {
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
	x.warn(clientOf(q), gs...)
	return nil
}

// recall sends callbacks as call does, and then removes their recipients' write delegations.
func (x *Upcall) recall(ctx context.Context, cs []*callback, writers bool) bool {
	for _, c := range cs {
		x.writers.withhold(c.gfid, 1)
		defer x.writers.withhold(c.gfid, -1)
	}
	if !x.call(ctx, cs, writers) {
		return false
	}
	for _, c := range cs {
		x.writers.end(c.gfid, c.client)
	}
	return true
}

// wasRecalled reports whether a delegation on g was recalled within timeouts.Contended.
func (k *readers) wasRecalled(g fop.GFID) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	at, called := k.called[g]
	return called && time.Since(at) < timeouts.Contended
}

// noteRecall records that a delegation on g is being recalled.
func (k *readers) noteRecall(g fop.GFID) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.call(g)
}

// looks performs a fop that reads g, after recalling other clients' write delegations.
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
