package afr

import (
	"context"
	"math"
	"slices"
	"sync"
	"syscall"

	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

// A database such as sqlite changes its locks nine times in every transaction. If it is the only user of its file, none
// of that needs to reach the bricks. So under a write delegation we take a wide lock for it, a write lock on the whole
// file in the application's own name, and then only keep track of what the application believes it holds.
//
// The bricks thus always hold at least what the application does, and a failure can never let two holders in. Before
// anybody else can notice the excess, the lock is narrowed to what is really held: when the delegation is recalled,
// which a brick does before it reports a conflict, and when another local owner or file wants a lock.

// widenEvery is how many lock requests a file sends to the bricks between attempts at a wide lock.
const widenEvery = 32

// A wideLock belongs to one owner and one open file.
type wideLock struct {
	f       *file
	request fop.LkReq
	view    uint64        // the View.Version before it was requested
	busy    chan struct{} // a lock that is held while waiting for bricks; it guards holders
	holders set           // the bricks that have granted it, or none once it is narrowed
}

// wideLocks has a client's wide locks. The zero value is ready.
type wideLocks struct {
	mu     sync.Mutex
	of     map[fop.GFID]*wideLock // guarded by mu
	active map[fop.GFID]int       // guarded by mu: the applications' lock requests that are in progress
}

// count adds n to the requests in progress on g, and returns its wide lock or nil.
func (s *wideLocks) count(g fop.GFID, n int) *wideLock {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.active == nil {
		s.of, s.active = map[fop.GFID]*wideLock{}, map[fop.GFID]int{}
	}
	if s.active[g] += n; s.active[g] == 0 {
		delete(s.active, g)
	}
	return s.of[g]
}

// add enters w, unless a request other than the caller's is in progress and could run into it.
func (s *wideLocks) add(g fop.GFID, w *wideLock) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.active[g] != 1 || s.of[g] != nil {
		return false
	}
	s.of[g] = w
	return true
}

func (s *wideLocks) remove(g fop.GFID, w *wideLock) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.of[g] == w {
		delete(s.of, g)
	}
}

// Lk takes, tests or releases an application's lock.
func (f *file) Lk(ctx context.Context, q *fop.LkReq) (*fop.LkReply, error) {
	if q.Type != fop.LkUnlock { // a lock that was lost must not be taken again, or changed, as if nothing had happened
		if err := f.checkLocks(ctx); err != nil {
			return nil, err
		}
	}
	if q.Check {
		return &fop.LkReply{Type: fop.LkUnlock}, nil
	}
	defer f.r.spreader.beginRequest(lockOwner{f.in.GFID(), q.Owner})()
	w := f.r.wide.count(f.in.GFID(), 1)
	defer f.r.wide.count(f.in.GFID(), -1)
	if w == nil {
		w = f.widen(ctx, q)
	}
	if reply := w.answer(f, q); reply != nil {
		return reply, nil
	}
	w.narrow()
	lost := q.Type == fop.LkUnlock && fop.Errno(f.checkLocks(context.WithoutCancel(ctx))) == syscall.EBADFD
	reply, err := f.lockOnBricks(ctx, q)
	if lost {
		return nil, syscall.EBADFD
	}
	return reply, err
}

// widen tries to take a wide lock for the owner of q, if the file is locked often and is not locked now.
func (f *file) widen(ctx context.Context, q *fop.LkReq) *wideLock {
	if f.lockRequests.Add(1) < widenEvery || q.Flock || q.Cmd == fop.LkGet || q.Type == fop.LkUnlock ||
		!q.ByProgram() || f.flags&syscall.O_ACCMODE == syscall.O_RDONLY || f.hasLock() {
		return nil
	}
	end := f.in.BeginLockAtOnce()
	if end == nil {
		return nil
	}
	defer end()
	f.lockRequests.Store(0)
	g, w := f.in.GFID(), &wideLock{f: f, request: *q, view: f.r.group.View().Version, busy: make(chan struct{}, 1)}
	w.request.Cmd, w.request.Type, w.request.Start, w.request.End = fop.LkSet, fop.LkWrite, 0, math.MaxInt64
	w.busy <- struct{}{}
	defer func() { <-w.busy }()
	if slices.ContainsFunc(f.r.locked.of(g), (*file).hasLock) || !f.r.wide.add(g, w) {
		return nil
	}
	answers := members.Ask(f.r.group.All(), func(i int) (*fop.LkReply, error) { return f.lkOn(ctx, i, &w.request) })
	var replies [quorum.MaxBricks]*fop.LkReply
	usable := answers.OK() == f.r.group.All()
	for i := range answers.OK().Each { // the owner may hold locks that were not taken through us
		replies[i] = answers.Of(i)
		usable = usable && len(replies[i].Was) == 0
	}
	if !usable || !f.in.OnRecall(w.narrow) {
		f.takeBack(ctx, &w.request, &replies)
		return w
	}
	f.r.locked.add(f)
	w.holders = answers.OK()
	return w
}

// answer performs q without the bricks, or returns nil. A suspended process may have lost its locks, so the bricks must
// have been heard from lately, which a clean set implies. w may be nil.
func (w *wideLock) answer(f *file, q *fop.LkReq) *fop.LkReply {
	if w == nil || f != w.f || q.Owner != w.request.Owner || q.Flock || q.Start > q.End {
		return nil
	}
	w.busy <- struct{}{}
	defer func() { <-w.busy }()
	if w.holders == 0 || f.r.group.View().Version != w.view || !f.r.group.Clean.Now() {
		return nil
	}
	if q.Cmd == fop.LkGet {
		return &fop.LkReply{Type: fop.LkUnlock}
	}
	reply := &fop.LkReply{Type: q.Type, PID: q.PID, Start: q.Start, End: q.End, Was: w.held(q.Start, q.End)}
	f.noteLock(q, w.holders)
	return reply
}

// held returns what the application holds between two offsets, in order.
func (w *wideLock) held(start, end uint64) (ranges []fop.LkRange) {
	for _, l := range w.f.locks.Within(w.f.in.GFID(), start, end) {
		ranges = append(ranges, fop.LkRange{Type: l.Type, Start: max(start, l.Start), End: min(end, l.End)})
	}
	return ranges
}

// narrow ends a wide lock, and leaves the bricks with what the application holds. That takes only downgrades and
// unlocks, which no brick refuses. It may be called repeatedly, and on nil.
func (w *wideLock) narrow() {
	if w == nil {
		return
	}
	w.busy <- struct{}{}
	defer func() { <-w.busy }()
	defer w.f.r.wide.remove(w.f.in.GFID(), w)
	if w.holders == 0 {
		return
	}
	w.holders = 0
	for _, q := range w.request.Undo(&fop.LkReply{Was: w.held(0, math.MaxInt64)}) {
		switch q.Type {
		case fop.LkUnlock:
			w.f.unlock(context.Background(), &q)
		case fop.LkRead:
			if w.f.checkLocks(context.Background()) == nil { // a lock that was lost must not be taken again silently
				w.f.askForLock(context.Background(), &q, func(all set) set { return all })
			}
		}
	}
}
