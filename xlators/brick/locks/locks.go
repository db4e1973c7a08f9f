// Package locks keeps the lock tables of a brick: inodelk and entrylk, which translators take against each other, and
// the POSIX and flock locks of programs.
//
// All state is in memory and dies with the brick process. A client's locks die with its connection, but programs' locks
// may be kept for a grace period (fop.KeepProgramLocks), and reclaimed even later (reclaim.go). An owner is
// (Caller.Client, LkOwner); for programs' locks it is (Caller.Mount, LkOwner).
//
// Additions to GlusterFS's protocol. For them this translator stands above features/index, unlike in GlusterFS:
//
//   - a lock request may carry a Mark, applied by Xattrop below before the grant is answered;
//   - Create may carry a Lock;
//   - Release undoes marks and unlocks many inodes in one message;
//   - clients can share a lock, and take turns under it (sharing.go).
//
// Intercepts: Create, Open, Brick.Locked, Brick.ProgramLocks,
// Inodelk, Entrylk, Release, Disconnect; on files Lk, Flush, Close; Mknod, Mkdir and Symlink (marks.go).
//
// Invariants: granted locks of one inode never conflict; a waiter is never kept waiting by a lock that is gone.
//
// Lock order: census.mu or holders.mu, then shard.mu. None is held across a call to the child or a watcher.
//
// Volfile:
//
//	volume v-locks
//	    type features/locks
//	    subvolumes v-index
//	end-volume
package locks

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

const shardCount = 64

type locks struct {
	xlator.Pass
	w       xlator.Watchers
	shards  [shardCount]shard
	census  census
	holders holders
}

// A shard holds the lock tables of the inodes whose GFID falls to it.
type shard struct {
	mu      sync.Mutex
	inodes  map[fop.GFID]*inode // guarded by mu, with everything below it
	history history
}

// An inode has at least one lock or waiter, or it is not in the map.
type inode struct {
	gfid    fop.GFID
	granted []*lock
	waiting []*waiter // FIFO
	posix   posixTable
}

func (in *inode) idle() bool {
	return len(in.granted) == 0 && len(in.waiting) == 0 && in.posix.idle()
}

// New creates a locks translator over one subvolume. Its locks cannot be reclaimed from a later process.
func New(env xlator.Env, _ xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
	return NewListing(env, subvols, nil, nil)
}

// NewListing is New for a brick that keeps a list of lock holders across restarts. The list must be empty, and
// inherited are the mounts that the last process left on it.
func NewListing(env xlator.Env, subvols []xlator.Xlator, list HolderList, inherited []uint64) (xlator.Xlator, error) {
	if len(subvols) != 1 {
		return nil, fmt.Errorf("features/locks %s: needs one subvolume, has %d", env.Name, len(subvols))
	}
	l := &locks{Pass: xlator.Pass{Child: subvols[0]},
		holders: holders{inherited: inherited, list: list, mountOf: map[uint64]uint64{},
			listings: map[uint64]uint64{}}}
	l.census.most, l.census.atMost = mostLocks, map[holder]int{}
	for i := range l.shards {
		l.shards[i].inodes = map[fop.GFID]*inode{}
		l.shards[i].history.lapsed = map[fop.GFID][]plock{}
		if len(inherited) > 0 {
			l.shards[i].history.locked = map[fop.GFID]bool{}
		}
	}
	return l, nil
}

func (l *locks) shard(g fop.GFID) *shard { return &l.shards[g[15]%shardCount] }

// get returns the inode's table, made if need be. The shard is locked.
func (s *shard) get(g fop.GFID) *inode {
	in := s.inodes[g]
	if in == nil {
		in = &inode{gfid: g, posix: posixTable{gfid: g, history: &s.history}}
		s.inodes[g] = in
	}
	return in
}

// put drops the table if nothing is in it. The shard is locked.
func (s *shard) put(in *inode) {
	if in.idle() {
		delete(s.inodes, in.gfid)
	}
}

// Watch adds f for contention events from here and all events from below.
func (l *locks) Watch(f func(xlator.Event)) {
	l.w.Add(f)
	l.Child.Watch(f)
}

// Create registers the lock before the child creates the inode. No other client knows the GFID yet, so nothing can
// conflict.
func (l *locks) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	held, err := l.lockNew(&q.Req, q.GFID, q.Lock, q.Mark)
	if err != nil {
		return nil, err
	}
	r, err := l.Child.Create(ctx, q)
	if err != nil {
		if held != nil {
			l.drop(q.GFID, held)
		}
		return nil, err
	}
	r.File = &file{PassFile: xlator.PassFile{Child: r.File}, l: l, gfid: q.GFID}
	return r, nil
}

// lockNew grants the lock that the creator of inode g asks for, or returns nil if it asks for none.
func (l *locks) lockNew(q *fop.Req, g fop.GFID, want *fop.Lock, marks []fop.Xattr) (*lock, error) {
	if want == nil {
		return nil, nil
	}
	held := &lock{domain: want.Domain, owner: owner{q.Caller.Client, want.Owner}, typ: fop.LkWrite, end: infinity,
		mark: countersOf(marks), machine: machineOf(q)}
	if !l.admit(holder{held.machine, false}, held.weight(marks)) {
		return nil, syscall.ENOLCK
	}
	s := l.shard(g)
	s.mu.Lock()
	defer s.mu.Unlock()
	in := s.get(g)
	in.granted = append(in.granted, held)
	return held, nil
}

func (l *locks) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	r, err := l.Child.Open(ctx, q)
	if err != nil {
		return nil, err
	}
	r.File = &file{PassFile: xlator.PassFile{Child: r.File}, l: l, gfid: q.GFID}
	return r, nil
}

// control adds this translator's part of xlator.Brick to its child's.
type control struct {
	xlator.Brick
	l *locks
}

// Brick implements xlator.Xlator.
func (l *locks) Brick() xlator.Brick { return control{l.Child.Brick(), l} }

func (c control) Locked(_ context.Context, q *fop.LockedReq) (*fop.Answer, error) {
	if q.GFID.IsZero() {
		return &fop.Answer{Yes: c.l.holdsAny(ownerOf(&q.Req, 0).client)}, nil
	}
	s := c.l.shard(q.GFID)
	s.mu.Lock()
	defer s.mu.Unlock()
	in := s.inodes[q.GFID]
	if in == nil {
		return &fop.Answer{}, nil
	}
	asked := func(k *lock) bool { return q.Domain == "" || k.domain == q.Domain }
	return &fop.Answer{Yes: slices.ContainsFunc(in.granted, asked) ||
		slices.ContainsFunc(in.waiting, func(w *waiter) bool { return asked(w.lock) })}, nil
}

// holdsAny reports whether a client holds an inodelk or entrylk. It costs as much as that client's Disconnect.
func (l *locks) holdsAny(client uint64) (held bool) {
	for i := 0; i < len(l.shards) && !held; i++ {
		s := &l.shards[i]
		s.mu.Lock()
		for _, in := range s.inodes {
			held = held || slices.ContainsFunc(in.granted, func(k *lock) bool { return k.owner.client == client })
		}
		s.mu.Unlock()
	}
	return held
}

func (c control) ProgramLocks(_ context.Context, q *fop.ProgramLocksReq) (*fop.ProgramLocksReply, error) {
	r := &fop.ProgramLocksReply{}
	s := c.l.shard(q.GFID)
	s.mu.Lock()
	if q.Migrate {
		s.history.noteNew(q.GFID, nil)
	}
	var clients []uint64
	if in := s.inodes[q.GFID]; in != nil {
		r.Any = !in.posix.idle()
		for k := range in.posix.granted.all() {
			r.Locks = append(r.Locks, k.held())
			if !slices.Contains(clients, k.client) {
				clients = append(clients, k.client)
			}
		}
	}
	s.mu.Unlock()
	if q.Migrate {
		for _, client := range clients {
			c.l.w.Tell(xlator.Event{Kind: xlator.Contention, GFID: q.GFID, Domain: fop.MigratingLocks, Client: client})
		}
	}
	return r, nil
}

// Inodelk locks a byte range.
func (l *locks) Inodelk(ctx context.Context, q *fop.InodelkReq) (*fop.LockReply, error) {
	k := &lock{domain: q.Domain, owner: ownerOf(&q.Req, q.Owner), typ: q.Type, start: q.Start, end: infinity}
	if q.Len > 0 && q.Start+q.Len-1 >= q.Start {
		k.end = q.Start + q.Len - 1
	}
	return l.request(ctx, &q.Req, q.GFID, q.Cmd, k, q.Share,
		grantWith{q.WriteDelegation, q.IfBlameless, q.Mark, q.Want})
}

// Entrylk locks a name, or all names of a directory.
func (l *locks) Entrylk(ctx context.Context, q *fop.EntrylkReq) (*fop.LockReply, error) {
	k := &lock{domain: q.Domain, owner: ownerOf(&q.Req, q.Owner), typ: fop.LkWrite, entry: true, name: q.Name}
	return l.request(ctx, &q.Req, q.GFID, q.Cmd, k, q.Share,
		grantWith{q.WriteDelegation, q.IfBlameless, q.Mark, q.Want})
}

func ownerOf(q *fop.Req, lk fop.LkOwner) owner {
	if q.Caller == nil {
		return owner{0, lk}
	}
	return owner{q.Caller.Client, lk}
}

// Release makes durable and undoes marks below, then unlocks.
func (l *locks) Release(ctx context.Context, q *fop.ReleaseReq) (*fop.ReleaseReply, error) {
	r, err := l.Child.Release(ctx, q)
	for i := range q.Items {
		it := &q.Items[i]
		if it.NoUnlock {
			continue
		}
		k := &lock{domain: it.Domain, owner: ownerOf(&q.Req, it.Owner), typ: fop.LkWrite, entry: it.Entry,
			name: it.Name, end: infinity}
		if it.Entry {
			k.end = 0
		}
		// If the lock is not there, it went with an earlier connection.
		_ = l.unlock(it.GFID, k, it.Break)
	}
	return r, err
}

// Disconnect drops everything the client held or waited for.
func (l *locks) Disconnect(ctx context.Context, q *fop.DisconnectReq) (*fop.Empty, error) {
	l.delist(q)
	for i := range l.shards {
		s := &l.shards[i]
		s.mu.Lock()
		for _, in := range s.inodes {
			in.dropClient(q.Client, q.Programs)
			in.grant()
			s.put(in)
		}
		s.mu.Unlock()
	}
	l.forgetMachines()
	return l.Child.Disconnect(ctx, q)
}

func (in *inode) dropClient(client uint64, programs fop.ProgramLocks) {
	in.posix.dropClient(client, programs)
	if programs == fop.DropLostLocks {
		return
	}
	kept := in.granted[:0]
	for _, k := range in.granted {
		if k.owner.client != client {
			kept = append(kept, k)
		} else {
			k.interrupt()
		}
	}
	clear(in.granted[len(kept):])
	in.granted = kept
	waiting := in.waiting[:0]
	for _, w := range in.waiting {
		if w.lock.owner.client != client {
			waiting = append(waiting, w)
		}
	}
	clear(in.waiting[len(waiting):])
	in.waiting = waiting
}

// renotify is the shortest time between two events to a holder about contention.
const renotify = 100 * time.Millisecond
