package gateway

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/gluster"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/fop"
)

// A client comes back with a new connection in two ways. It reconnects to the same server after losing its connection,
// or it switches to a new graph after getting a volfile that names another server (directions.go). Either way it opens
// its files again, and takes it for granted that it still has its locks.
//
// So a client's sessions are one mount to the bricks, and each takes over from the last:
//
//  1. The new session answers the handshake. The client then starts no more calls on the old one, and we hold those on
//     the new one.
//  2. It asks all gateways to yield. The old session finishes its calls, syncs, leaves its locks with the bricks, and
//     replies with its open files and locks. It is now retired.
//  3. The new session connects to the bricks, which fence the old one. It opens the files, reclaims the locks
//     (inheritance.go), and lets the client's calls go.
//
// If nobody yields, because the old gateway has crashed or cannot be reached, the pool's list says which files may have
// had locks (lock_list.go). Their descriptors fail from then on.
//
// For example, server1 enters maintenance while a mount holds a flock and is otherwise idle. The mount connects its new
// graph to server2 at once, which takes the lock over. Only at its next call does it open the file there, and ask
// server1 for the lock's "lockinfo". That is a formality, which a retired session answers. So does a session that finds
// itself superseded, as when the old graph reconnects after server1's reboot. But if server1 is down at that moment,
// the client gives the descriptor up, and no server can prevent that.

// A Pool connects the gateways of a pool. Its methods are mgmt.GatewayTakeOver and mgmt.GatewayListLocks.
type Pool interface {
	TakeOver(context.Context, *mgmt.SessionID) (*mgmt.Predecessor, error)
	ListLocks(context.Context, *mgmt.LockList) error
}

const (
	// A session yields once its client has sent nothing for idleTime, or after mostBusyTime. One call of a program can
	// be several requests, which all go to the graph at which it began. One that is still waiting for a lock then
	// fails.
	idleTime, mostBusyTime = 250 * time.Millisecond, 3 * time.Second
	// lingerTime is how long a disconnected client's locks wait for it. It tries to reconnect every 3 s.
	lingerTime = 8 * time.Second
	// manyFiles is from how many descriptors on a session spares the bricks by closeUnlocked.
	manyFiles = 1024
	// filesAtOnce is how many files a takeover syncs or opens at a time. Those on an offline set keep their turns.
	filesAtOnce = 256
)

// sessionID orders a client's connections as it does: the newest graph is the one that it is going to use.
func sessionID(volume string, c gluster.Client) mgmt.SessionID {
	sum := sha256.Sum256([]byte(volume + " " + c.Process)) // the process's ID is all that it takes to pose as it
	return mgmt.SessionID{Client: fmt.Sprintf("%x", sum[:16]),
		Incarnation: uint64(c.Graph)<<32 + uint64(c.Reconnects) + 1}
}

func graphOf(incarnation uint64) uint64 { return incarnation >> 32 }

// findPredecessor is step 2. It waits for the pool's majority if the client relies on the pool's list.
func (s *session) findPredecessor(ctx context.Context) (before *mgmt.Predecessor, err error) {
	id := s.id
	if !s.planned { // or else it has not been cut off
		id.Machine = s.list.last.Machine
	}
	err = keepTrying(ctx, func() (err error) {
		before, err = s.pool.TakeOver(ctx, &id)
		if err == nil && s.needsList && !before.Confirmed && before.Yielded == nil && !before.Superseded {
			return errors.New("the pool has no majority, so it is not known which locks the client had")
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	if before.Yielded != nil && before.Yielded.Incarnation < before.List.Incarnation {
		before.Yielded = nil // it had been cut off, and the session that followed it has crashed
	}
	// What has been yielded to us must reach the later session, which is about to ask for it.
	before.Superseded = before.Yielded == nil && (before.Superseded || s.id.Incarnation < before.List.Incarnation)
	return before, nil
}

// keepTrying repeats an attempt for outageTimeout. A client whose new graph fails loses all its open files.
func keepTrying(ctx context.Context, attempt func() error) error {
	for end := time.Now().Add(outageTimeout); ; {
		if err := attempt(); err == nil || time.Now().After(end) || sleep.For(ctx, time.Second) != nil {
			return err
		}
	}
}

// sessionsOf returns a client's sessions, the latest first, and whether one is or has been succeeded by a later than q.
func (g *Gateway) sessionsOf(q *mgmt.SessionID) (sessions []*session, superseded bool) {
	g.mu.Lock()
	sessions = slices.Clone(g.sessions[q.Client])
	g.mu.Unlock()
	slices.SortFunc(sessions, func(a, b *session) int { return cmp.Compare(b.id.Incarnation, a.id.Incarnation) })
	return sessions, slices.ContainsFunc(sessions, func(s *session) bool {
		return max(s.id.Incarnation, s.successor.Load()) > q.Incarnation
	})
}

// find answers mgmt.AskFind.
func (g *Gateway) find(_ context.Context, q *mgmt.SessionID) (*mgmt.Found, error) {
	sessions, superseded := g.sessionsOf(q)
	return &mgmt.Found{Superseded: superseded, Earlier: slices.ContainsFunc(sessions, func(s *session) bool {
		return s.id.Incarnation < q.Incarnation && s.serving.Err() == nil
	})}, nil
}

// yield answers mgmt.AskYield.
func (g *Gateway) yield(ctx context.Context, q *mgmt.SessionID) (*mgmt.Predecessor, error) {
	sessions, superseded := g.sessionsOf(q)
	r := &mgmt.Predecessor{}
	for _, s := range sessions {
		if s.id.Incarnation < q.Incarnation && !superseded {
			r.Yielded = cmp.Or(r.Yielded, s.yield(ctx, q.Incarnation))
		}
	}
	_, r.Superseded = g.sessionsOf(q) // a later one may have asked at the same time
	return r, nil
}

// yield retires the session, and returns what it had. It returns nil if the session has ended otherwise, or ctx ends
// before it has begun to retire.
func (s *session) yield(ctx context.Context, successor uint64) *mgmt.YieldedSession {
	select {
	case <-s.begun: // it may be taking over itself
	case <-ctx.Done():
		return nil
	}
	s.ending.Lock()
	defer s.ending.Unlock()
	if s.serving.Err() != nil || s.awaitIdle(ctx) != nil {
		return nil
	}
	s.successor.Store(successor)
	s.stopServing()
	s.working.Wait()
	synced := s.syncAll(ctx)
	yielded := s.describe()
	yielded.Unsynced = yielded.Unsynced || !synced
	s.retire(len(s.held.Inodes()) > 0)
	if len(s.handles) > manyFiles {
		s.closeUnlocked(ctx)
	}
	s.graph.EndTenure()
	s.closeAll()
	s.log.Info("a client has moved on", "volume", s.volume, "files", len(yielded.Files), "lost", len(yielded.Lost))
	return yielded
}

// awaitIdle waits until no request has been in progress for idleTime, or mostBusyTime has passed.
func (s *session) awaitIdle(ctx context.Context) error {
	for end := time.Now().Add(mostBusyTime); time.Now().Before(end); {
		before := s.traffic.Load()
		if err := sleep.For(ctx, idleTime); err != nil || s.traffic.Load() == before && s.busy.Load() == 0 {
			return err
		}
	}
	return nil
}

// syncAll syncs the files that are open for writing, since the next session could not tell if a write were lost later.
// It reports whether it has reached all of them.
func (s *session) syncAll(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, outageTimeout)
	defer cancel()
	var syncs errgroup.Group
	syncs.SetLimit(filesAtOnce)
	for _, h := range s.handles { // no request is left to change them
		if h.uses()&writing == 0 {
			continue
		}
		syncs.Go(func() error {
			_, err := h.file.Fsync(ctx, &fop.FsyncReq{Req: fop.OwnRequest()})
			if fop.IsDown(err) || err != nil && ctx.Err() != nil {
				return err
			}
			if err = cmp.Or(err, s.takeSuspicion(h)); err != nil {
				s.mu.Lock()
				defer s.mu.Unlock()
				s.loseThrough(h, err)
			}
			return nil
		})
	}
	return syncs.Wait() == nil
}

// describe returns what the next session needs, including what this one has inherited and the client has yet to reopen.
func (s *session) describe() *mgmt.YieldedSession {
	s.mu.Lock()
	defer s.mu.Unlock()
	uses, descriptors := map[fop.GFID]use{}, map[fop.GFID]int{}
	for _, h := range s.handles {
		uses[h.gfid] |= h.uses()
		descriptors[h.gfid]++
	}
	for g, f := range s.inherited {
		uses[g] |= f.uses
		descriptors[g] += f.awaited
	}
	// Once the client has reopened its files, the next session must not fail the descriptors that it has opened since.
	mayReopen := s.phase == arriving || s.phase == reopening && s.client.Reconnects > 0
	if !mayReopen {
		s.forgetClosedLosses()
	}
	r := &mgmt.YieldedSession{Incarnation: s.id.Incarnation, Lost: sortedTexts(s.lost),
		AnyLost: s.anyLost && mayReopen, Unsynced: s.unsynced, Used: s.phase != arriving}
	for _, text := range r.Lost {
		if g, _ := fop.ParseGFID(text); s.mayReturnTo(g) {
			r.Unopened = append(r.Unopened, text)
		}
	}
	for g, u := range uses {
		f := mgmt.OpenFile{GFID: g.String(), Uses: uint8(u), Descriptors: descriptors[g]}
		for _, k := range s.held.On(g) {
			f.Locks = append(f.Locks,
				mgmt.RangeLock{Type: uint8(k.Type), Owner: uint64(k.Owner), PID: k.PID, Start: k.Start, End: k.End})
		}
		r.Files = append(r.Files, f)
	}
	return r
}

// closeUnlocked closes the files that have a name and no locks. The bricks would keep them open for the grace period,
// beside those of the next session. The price is that a file is lost if it is deleted before that has opened it.
func (s *session) closeUnlocked(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, mostBusyTime)
	defer cancel()
	var closing errgroup.Group
	closing.SetLimit(filesAtOnce)
	for fd, h := range maps.Clone(s.handles) {
		closing.Go(func() error {
			r, err := s.graph.Stat(ctx, &fop.StatReq{Req: fop.OwnRequest(), GFID: h.gfid})
			if err == nil && r.Iatt.Nlink > 0 && s.held.Count(h.gfid) == 0 {
				s.closeHandle(fd, h)
				s.mu.Lock()
				defer s.mu.Unlock()
				delete(s.handles, fd)
			}
			return nil
		})
	}
	closing.Wait()
}

// sortedTexts returns a set of files as the management protocol has them.
func sortedTexts[V any](files map[fop.GFID]V) (texts []string) {
	for g := range files {
		texts = append(texts, g.String())
	}
	slices.Sort(texts)
	return texts
}

// A retiree is what is left of a session whose client has a later one.
type retiree struct {
	hadLocks bool
	mu       sync.Mutex
	open     map[int64]bool // guarded by mu; has each open descriptor, and whether it was used for locks
}

// reopenedFD is the one descriptor that a retiree gives out. We do not know what the client has done with those files.
const reopenedFD = 0

// retire leaves the requests that are still to come to a retiree.
func (s *session) retire(hadLocks bool) {
	r := &retiree{hadLocks: hadLocks, open: map[int64]bool{}}
	s.mu.Lock()
	defer s.mu.Unlock()
	for fd, h := range s.handles {
		r.open[fd] = h.locks
	}
	s.retiree = r
}

// isNeeded reports whether the client may yet ask for lockinfo.
func (r *retiree) isNeeded() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.hadLocks && len(r.open) > 0
}

// answer replies to what a client sends to its old graph: the steps of its switch, and the odd request that is late.
func (r *retiree) answer(q *gluster.Fop) (*gluster.Result, syscall.Errno) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch out := new(gluster.Result); {
	case q.Procedure == gluster.Open, q.Procedure == gluster.Opendir:
		if q.Flags&gluster.Truncating != 0 || !r.open[reopenedFD] && len(r.open) > 0 { // not after a reconnect
			break
		}
		out.FD, r.open[reopenedFD] = reopenedFD, true
		return out, 0
	case q.Procedure == gluster.Release, q.Procedure == gluster.Releasedir:
		if q.FD != reopenedFD {
			delete(r.open, q.FD)
		}
		return out, 0
	case q.Procedure == gluster.Fgetxattr && q.Name == lockInfo:
		if !r.open[q.FD] { // its locks were lost at an earlier switch
			return out, syscall.ENOLCK
		}
		out.Xattrs = gluster.Dict{{Name: lockInfo, Value: []byte(lockInfoValue)}}
		return out, 0
	}
	return &gluster.Result{}, dismissal(q)
}
