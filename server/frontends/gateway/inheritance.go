package gateway

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/protocol/gluster"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/fop"
)

// A session holds the locks that it has taken over through open files of its own, since an idle client may not reopen
// its files for days. The descriptors that the client then reopens are the file's heirs. Their I/O relies on the locks,
// and closing the last of them releases those.
//
// A client does not say which of its old descriptors it is reopening, so the locks stay until all heirs are closed.
// That would keep a flock from a program on the same mount that has been waiting for it. But in a switch, the client
// presents lockinfo for the descriptors that it knows to have locks, and locks on the whole file end with the last of
// these claimants, if there have been as many as the locks have owners. The client cannot be trusted further than that:
// it forgets all of a descriptor's locks when a part is unlocked.
//
// Invariant: a reopened descriptor either has all locks of the earlier session on its file, or its I/O fails
// (TestReopenedFileHasItsLocksOrFails).

const (
	// lockInfo is the xattr that a client copies from its old graph to the new one, in order to move its locks.
	lockInfo, lockInfoValue = "trusted.glusterfs.lockinfo", "gofs"
	// inheritedFD stands for an inheritedFile in session.held.
	inheritedFD = math.MaxInt64
	// The phase reopening lasts for reopenTime, and up to mostReopenTime while reopens are in progress.
	reopenTime, mostReopenTime = 30 * time.Second, 10 * time.Minute
)

// A phase says how far a client is with reopening its files. It never says so itself, and a reopen looks like an open.
type phase uint8

const (
	// arriving lasts until the first request that is no step of a graph switch. Any open may be a reopen.
	arriving phase = iota
	// reopening follows. After a reconnect, the client sends its reopens with process ID 0, while its programs already
	// do I/O through anonymous descriptors.
	reopening
	// settled is the last phase, in which a client's first session begins. Only failed reopens are still repeated.
	settled
)

// An inheritance is what a session has from the earlier ones. It is guarded by session.mu.
type inheritance struct {
	phase   phase
	since   time.Time // when that began
	reopens int       // in progress
	// awake is when the first request came after reopenTime. Until then, the client may merely have been frozen.
	awake time.Time
	// reconnected says that the client will reopen its files at once, even if it is idle.
	reconnected bool

	inherited map[fop.GFID]*inheritedFile
	// lost has the files whose reopened descriptors fail, and anyLost says that all do.
	lost    map[fop.GFID]struct{}
	anyLost bool
	// unopened has the files whose reopen with process ID 0 has failed. The client goes on using them anonymously.
	// retries counts the failed reopens with a program's ID, which libgfapi repeats at the program's next call.
	unopened map[fop.GFID]bool
	retries  map[fop.GFID]int
	yielded  bool // the last session has told us what it had
	unsynced bool // one has ended without syncing, so nobody knows which of its writes a power failure could undo
	// unyielded says that the client has switched graphs, and that its last session may still have its locks.
	unyielded bool
}

type inheritedFile struct {
	uses      use
	holder    *handle          // has the locks, and keeps a file without a name; nil if neither is needed
	heirs     map[*handle]bool // true for claimants
	awaited   int              // descriptors that the client has yet to reopen
	unclaimed int              // owners of its locks at the takeover, less the claimants that have come
}

// hasInheritedLocks reports whether the session holds locks on a file that it has taken over.
func (s *session) hasInheritedLocks(g fop.GFID) bool { return s.held.CountOf(g, inheritedFD) > 0 }

// inherit is step 3 of a takeover.
func (s *session) inherit(ctx context.Context, before *mgmt.Predecessor) {
	from := before.Yielded
	s.yielded = from != nil
	if from == nil {
		from = &mgmt.YieldedSession{Lost: before.List.Files, AnyLost: before.List.AnyFile, Unsynced: true}
	}
	s.anyLost, s.unsynced = from.AnyLost, from.Unsynced
	for _, text := range from.Lost {
		g, _ := fop.ParseGFID(text) // a gateway has written it
		s.lose(g, errors.New("an earlier session has lost them, or was not reached"))
	}
	for _, text := range from.Unopened {
		g, _ := fop.ParseGFID(text)
		s.unopened[g] = true
	}
	var files errgroup.Group
	files.SetLimit(filesAtOnce)
	for _, f := range from.Files {
		files.Go(func() error { s.inheritFile(ctx, f); return nil })
	}
	files.Wait()
	s.reconnected, s.since = from.Used && graphOf(from.Incarnation) == graphOf(s.id.Incarnation), time.Now()
}

func (s *session) inheritFile(ctx context.Context, from mgmt.OpenFile) {
	g, _ := fop.ParseGFID(from.GFID)
	owners := map[uint64]bool{}
	for _, k := range from.Locks {
		owners[k.Owner] = true
	}
	f := &inheritedFile{uses: use(from.Uses), heirs: map[*handle]bool{}, awaited: from.Descriptors,
		unclaimed: len(owners)}
	var err error
	if f.uses&listing == 0 {
		f.holder, err = s.reclaim(ctx, g, from)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		s.inherited[g] = f
	} else if len(from.Locks) > 0 {
		s.lose(g, err)
	}
}

// reclaim opens a file, and takes all its locks again or none.
func (s *session) reclaim(ctx context.Context, g fop.GFID, from mgmt.OpenFile) (*handle, error) {
	h := &handle{gfid: g, flags: syscall.O_RDWR}
	if use(from.Uses)&writing == 0 {
		h.flags = syscall.O_RDONLY
	}
	r, err := s.graph.Open(ctx, &fop.OpenReq{Req: fop.OwnRequest(), GFID: h.gfid, Flags: h.flags})
	if err != nil {
		return nil, err
	}
	h.file = r.File
	s.account.Handles.Add(1)
	for _, k := range from.Locks {
		lk := &fop.LkReq{Req: fop.OwnRequest(), Cmd: fop.LkSet, Reclaim: true, Type: fop.LkType(k.Type),
			Owner: fop.LkOwner(k.Owner), PID: k.PID, Start: k.Start, End: k.End}
		if _, err := s.lockBoth(ctx, h, inheritedFD, lk); err != nil {
			s.closeHandle(inheritedFD, h)
			return nil, err
		}
	}
	return h, nil
}

// lose makes a file's reopened descriptors fail. mu is held, unless the session has yet to begin.
func (s *session) lose(g fop.GFID, why error) {
	if _, known := s.lost[g]; !known {
		s.log.Error("a client may have lost locks or writes, so its descriptors of the file fail from now on",
			"volume", s.volume, "gfid", g, "reason", why)
	}
	s.lost[g] = struct{}{}
}

// loseThrough is lose for a loss that has shown on a handle. That fails too, even if it was not reopened, and the loss
// is remembered for as long as it is open. mu is held.
func (s *session) loseThrough(h *handle, why error) {
	h.reopened = true
	s.lose(h.gfid, why)
}

// noteUse is called for each request. A switch comes before all others, and looks up and opens by GFID.
func (q *request) noteUse() {
	switch {
	case q.phase == reopening && q.awake.IsZero() && time.Since(q.since) >= reopenTime:
		q.awake = time.Now()
	case q.phase != arriving:
	case q.Procedure == gluster.Lookup && (q.Name == "" || q.Dir.IsZero()):
	case q.Procedure == gluster.Open, q.Procedure == gluster.Opendir:
	case q.Procedure == gluster.Release, q.Procedure == gluster.Releasedir:
	case q.Procedure == gluster.Fsetxattr && len(q.Xattrs) == 1 && q.Xattrs[0].Name == lockInfo:
	default:
		q.phase, q.since = reopening, time.Now()
	}
}

// mayReopen reports whether the request may be about a descriptor of an earlier session. mu is held.
func (q *request) mayReopen() bool {
	byClient := q.user.PID == 0 || q.FD == gluster.Anonymous
	return q.phase == arriving || q.retries[q.GFID] > 0 || byClient && (q.phase == reopening || q.unopened[q.GFID])
}

// mayReturnTo reports whether the client has a descriptor of a file that it has failed to reopen. mu is held.
func (s *session) mayReturnTo(g fop.GFID) bool { return s.unopened[g] || s.retries[g] > 0 }

// openOrReopen opens the request's inode. Unless that fails, done must follow once the handle has its descriptor.
func (q *request) openOrReopen(ctx context.Context, flags uint32) (_ *handle, done func(), _ error) {
	q.mu.Lock()
	if !q.mayReopen() {
		q.mu.Unlock()
		h, err := q.openHandle(ctx, q.header, flags, q.FD != gluster.Anonymous)
		return h, func() {}, err
	}
	q.reopens++
	f, header, counts := q.inherited[q.GFID], q.header, q.FD != gluster.Anonymous
	if wanted := (&handle{flags: flags}).uses(); f != nil && (f.uses == listing || wanted&^f.uses == 0) {
		header = fop.OwnRequest()         // the client asks as root, who may be squashed
		counts = counts && f.awaited == 0 // an earlier session has already admitted it
	}
	mayHaveLocks := q.unyielded && q.phase == arriving
	q.mu.Unlock()
	done = func() { q.endReopen(q.GFID) }
	h, err := q.openHandle(ctx, header, flags, counts)
	if err == nil && mayHaveLocks && h.file != nil {
		q.loseIfLocked(ctx, h)
	}
	q.noteReopen(h, err)
	if err != nil {
		done()
	}
	return h, done, err
}

// endReopen closes the holder of a file without locks once all its descriptors are back.
func (s *session) endReopen(g fop.GFID) {
	var unneeded *handle
	s.mu.Lock()
	s.reopens--
	if f := s.inherited[g]; f != nil && f.awaited == 0 && len(f.heirs) == 0 && !s.hasInheritedLocks(g) {
		unneeded, f.holder = f.holder, nil
	}
	s.mu.Unlock()
	if unneeded != nil {
		s.closeHandle(inheritedFD, unneeded)
	}
}

// noteReopen records the result of a reopen.
func (q *request) noteReopen(h *handle, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.anyLost && (err != nil && !fop.IsGone(err) || err == nil && h.dir == nil) {
		q.lose(q.GFID, errors.New("an earlier session had locked too many files to name them"))
	}
	_, lost := q.lost[q.GFID]
	f, byProgram := q.inherited[q.GFID], q.user.PID != 0
	switch {
	case q.FD == gluster.Anonymous:
	case err == nil:
		if byProgram && q.phase != arriving && q.retries[q.GFID] > 0 { // or else it may be another descriptor
			q.retries[q.GFID]--
		}
	case !lost && f == nil:
	case !byProgram:
		q.unopened[q.GFID] = true
	case !q.fuse && q.phase == arriving && (f == nil || q.retries[q.GFID] < f.awaited): // or else it is a retry
		q.retries[q.GFID]++
	}
	if err != nil {
		return
	}
	h.reopened, h.suspect = true, q.unsynced && (h.uses()&writing != 0 || q.Procedure == gluster.Fsync)
}

// noteFailedLookup records a failed reopen if the lookup is a step of a switch, since no open will follow.
func (q *request) noteFailedLookup(err error) {
	q.mu.Lock()
	inSwitch := q.phase == arriving
	q.mu.Unlock()
	if inSwitch && !fop.IsGone(err) {
		q.noteReopen(nil, err)
	}
}

// addHeir is called for a reopened handle that has got its descriptor. mu is held.
func (s *session) addHeir(h *handle) {
	f := s.inherited[h.gfid]
	if f == nil {
		return
	}
	f.awaited = max(f.awaited-1, 0)
	if s.hasInheritedLocks(h.gfid) {
		f.heirs[h] = false
		s.useForLocks(h)
	}
}

// underInheritedLocks returns the context for I/O through a handle, or EBADFD if it has lost a lock.
// done must follow.
func (s *session) underInheritedLocks(ctx context.Context, h *handle) (_ context.Context, done func(), _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.inherited[h.gfid]
	switch _, lost := s.lost[h.gfid]; {
	case h.reopened && lost:
		return nil, nil, syscall.EBADFD
	case !h.reopened || f == nil || !s.hasInheritedLocks(h.gfid):
		return ctx, func() {}, nil
	}
	f.holder.users.Add(1)
	return recovery.UnderLocks(ctx, f.holder.file), f.holder.users.Done, nil
}

// claimLocks answers the lockinfo that a client presents for a descriptor. If that fails, it gives the descriptor up.
func (q *request) claimLocks(value []byte) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	h := q.handles[q.FD]
	if h == nil {
		return syscall.EBADF
	}
	if !h.reopened || !q.yielded || string(value) != lockInfoValue {
		q.loseThrough(h, errors.New("the client has moved here without them"))
	}
	if _, lost := q.lost[h.gfid]; lost {
		return syscall.ENOLCK
	}
	if f := q.inherited[h.gfid]; f != nil && f.holder != nil && h.locks {
		f.heirs[h], f.unclaimed = true, f.unclaimed-1
	}
	q.useForLocks(h)
	return nil
}

// takeSuspicion returns EIO once, after a sync, for a handle whose earlier writes a power failure may have undone.
func (s *session) takeSuspicion(h *handle) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	suspect := h.suspect
	if h.suspect = false; suspect && s.graph.PowerFailed() {
		s.log.Error("a client's gateway has crashed, and a brick has lost power, so unsynced writes may be lost",
			"volume", s.volume, "gfid", h.gfid)
		return syscall.EIO
	}
	return nil
}

// removeHeir releases the inherited locks that end with a handle.
func (s *session) removeHeir(ctx context.Context, h *handle) {
	s.mu.Lock()
	f := s.inherited[h.gfid]
	if f == nil {
		s.mu.Unlock()
		return
	}
	wasClaimant, wasHeir := f.heirs[h]
	delete(f.heirs, h)
	if wasHeir && len(f.heirs) == 0 {
		gaveUp := !s.fuse && s.phase == arriving && !wasClaimant // without lockinfo, libgfapi closes and tries again
		if s.hasInheritedLocks(h.gfid) && (f.awaited > 0 || gaveUp) {
			s.lose(h.gfid, errors.New("the client has closed the file before it had reopened all its descriptors"))
		}
		delete(s.inherited, h.gfid)
		s.mu.Unlock()
		s.closeHandle(inheritedFD, f.holder)
		return
	}
	var ended []fop.LkReq
	if wasClaimant && f.unclaimed <= 0 && !slices.Contains(slices.Collect(maps.Values(f.heirs)), true) {
		ended = slices.DeleteFunc(s.held.Of(h.gfid, inheritedFD), func(k fop.LkReq) bool { return !k.IsWhole() })
		f.holder.users.Add(1)
		defer f.holder.users.Done()
	}
	s.mu.Unlock()
	for _, k := range ended {
		k.Req, k.Cmd, k.Type = fop.OwnRequest(), fop.LkSet, fop.LkUnlock
		s.lockBoth(ctx, f.holder, inheritedFD, &k) // an unlock takes effect even if it fails
	}
}

// settle ends the phase reopening once the client has had enough time, and closes the holders that no descriptor needs.
func (s *session) settle() {
	s.mu.Lock()
	isOver := s.reopens == 0 && time.Since(s.since) >= reopenTime
	hasHadTime := s.client.Reconnects == 0 || !s.awake.IsZero() && time.Since(s.awake) >= tidyPause
	if s.phase == reopening && hasHadTime && (isOver || time.Since(s.since) >= mostReopenTime) {
		s.phase, s.anyLost, s.unsynced = settled, false, false
	}
	var unneeded []*handle
	if s.phase == settled && s.reopens == 0 || s.reconnected && isOver {
		unneeded = s.disinherit()
	}
	if s.phase == settled && s.reopens == 0 {
		s.forgetClosedLosses()
	}
	s.mu.Unlock()
	for _, h := range unneeded {
		s.closeHandle(inheritedFD, h)
	}
}

// forgetClosedLosses forgets the lost files of which the client has no old descriptor left. mu is held.
func (s *session) forgetClosedLosses() {
	if len(s.lost) == 0 {
		return
	}
	reopened := map[fop.GFID]bool{}
	for _, h := range s.handles {
		reopened[h.gfid] = reopened[h.gfid] || h.reopened
	}
	maps.DeleteFunc(s.lost, func(g fop.GFID, _ struct{}) bool { return !reopened[g] && !s.mayReturnTo(g) })
}

// disinherit forgets the inherited files that lack either locks or heirs, and returns their holders. mu is held.
func (s *session) disinherit() (holders []*handle) {
	for g, f := range s.inherited {
		isLocked := s.hasInheritedLocks(g)
		if s.phase == settled && !s.mayReturnTo(g) {
			f.awaited = 0 // it has closed the others while it had no connection
		}
		if isLocked && len(f.heirs) > 0 {
			continue
		}
		if isLocked && f.awaited > 0 {
			s.lose(g, errors.New("the client has not reopened it in time"))
		}
		delete(s.inherited, g)
		if f.holder != nil {
			holders = append(holders, f.holder)
		}
	}
	return holders
}
