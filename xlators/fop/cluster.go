package fop

import (
	"encoding/binary"
	"sync/atomic"
)

// XattropOp is how an xattrop combines stored and given arrays.
type XattropOp uint8

const (
	XattropAdd32  XattropOp = iota + 1 // arrays of BE32, see Sum32
	XattropAdd64                       // arrays of BE64
	XattropSet                         // get and set
	XattropWrap32                      // arrays of BE32 that may be negative, see Wrap32
)

// Sum32 returns the sum of the counters in old, which may be nil, and delta. A mark must never be lost:
//
//   - a sum beyond 2^32-1 stops there;
//   - an old value of another length than delta is no counter, and stays as it is.
//
// Deltas from 2^31 on are negative and wrap around. So one delta subtracts 2^31 at most.
func Sum32(old, delta []byte) []byte {
	if old != nil && len(old) != len(delta) {
		return append([]byte{}, old...)
	}
	sum := make([]byte, len(delta))
	copy(sum, old)
	for i := 0; i+4 <= len(delta); i += 4 {
		a, d := binary.BigEndian.Uint32(sum[i:]), binary.BigEndian.Uint32(delta[i:])
		if v := a + d; d < 1<<31 && v < a {
			binary.BigEndian.PutUint32(sum[i:], 1<<32-1)
		} else {
			binary.BigEndian.PutUint32(sum[i:], v)
		}
	}
	return sum
}

// Negated32 returns the delta that undoes this one.
func Negated32(delta []byte) []byte {
	back := make([]byte, len(delta))
	for i := 0; i+4 <= len(delta); i += 4 {
		binary.BigEndian.PutUint32(back[i:], -binary.BigEndian.Uint32(delta[i:]))
	}
	return back
}

// Wrap32 adds signed counters, wrapping around on overflow. An old value whose length differs from delta's is left
// unchanged.
func Wrap32(old, delta []byte) []byte {
	if old != nil && len(old) != len(delta) {
		return append([]byte{}, old...)
	}
	sum := make([]byte, len(delta))
	copy(sum, old)
	for i := 0; i+4 <= len(delta); i += 4 {
		binary.BigEndian.PutUint32(sum[i:], binary.BigEndian.Uint32(sum[i:])+binary.BigEndian.Uint32(delta[i:]))
	}
	return sum
}

// XattropReq changes counters in xattrs atomically (against other xattrops of the
// inode) and returns the new values. A missing xattr counts as zeros; a zero delta
// of a missing xattr reads zeros and stores nothing.
type XattropReq struct {
	Req
	GFID   GFID
	Op     XattropOp
	Deltas []Xattr
	// EntryCreate and EntryDelete are names for the granular entry index of this directory (indices/entry-changes). The
	// first are added before the counters change, the others removed after that.
	EntryCreate []string
	EntryDelete []string
	// WriteDelegation asks for one, as in InodelkReq. The client must have a lock's dirty mark on the inode, or add it
	// here.
	WriteDelegation bool
}

// XattropReply holds the new values, in the order of the request.
type XattropReply struct {
	Values          []Xattr
	WriteDelegation bool // the delegation is granted
}

// LockCmd is what an internal lock request wants.
type LockCmd uint8

const (
	LockTry     LockCmd = iota + 1 // EAGAIN on conflict
	LockWait                       // queue until granted
	LockUnlock                     // EINVAL if not held exactly so
	LockShare                      // begin a Sharing of an exclusive lock on a whole inode or directory
	LockUnshare                    // make a shared lock exclusive; EAGAIN if others take part, or it is broken
)

// Acquires reports whether the command asks for a new lock, as opposed to acting on one that the client holds.
func (c LockCmd) Acquires() bool { return c == LockTry || c == LockWait }

// InodelkReq locks a byte range of an inode in a domain: an internal lock between
// clients, which programs never see. Len 0: to infinity.
type InodelkReq struct {
	Req
	GFID   GFID
	Domain string
	Owner  LkOwner
	Cmd    LockCmd
	Type   LkType // LkRead or LkWrite
	Start  int64
	Len    int64
	// Mark (XattropAdd32 deltas) is applied as the lock is granted, before the answer.
	Mark []Xattr
	// Want names xattrs to return with the grant, after Mark.
	Want []string
	// WriteDelegation asks for the right to buffer changes while the lock is held. The brick recalls it
	// (xlator.RecallWrite) before another client sees the inode.
	WriteDelegation bool
	// IfBlameless refuses the lock with EBUSY if a pending counter among Want is not zero.
	IfBlameless bool
	// Everywhere asks distribution for a lock that stays exclusive while the file migrates. It cannot be combined with
	// the four fields above, and is not sent.
	Everywhere bool
	Share
}

// EntrylkReq locks names in a directory in a domain. Name "": all names.
type EntrylkReq struct {
	Req
	GFID            GFID // of the directory
	Domain          string
	Owner           LkOwner
	Cmd             LockCmd
	Name            string
	Mark            []Xattr
	Want            []string
	WriteDelegation bool // as in InodelkReq, for the directory's entries
	IfBlameless     bool // as in InodelkReq
	Share
}

// LockReply answers a granted Inodelk or Entrylk.
type LockReply struct {
	// Session of the connection that holds the lock; see Req.Session.
	Session uint64
	// Lost takes the place of Session when a set of bricks grants the lock. The set trips it once it knows that fewer
	// than a quorum still hold the lock.
	Lost *Breaker
	// Guards take the place of both for InodelkReq.Everywhere. They fail with ENOTCONN once the lock is lost.
	Guards Guards
	// Under is set if a set has granted a lock on a name by itself. No brick has checked Req.Hash then.
	Under *Delegation
	// WriteDelegation says that the requested delegation is granted.
	WriteDelegation bool
	Iatt            Iatt
	Xattrs          []Xattr
	// Sharing is the one that the lock or turn belongs to, and Alone says that nobody else takes part in it.
	Sharing Sharing
	Alone   bool
}

// A Delegation is a write delegation on a directory's entries, as those see it who have locked a name under it.
type Delegation struct {
	// Recalled is tripped before another client can see or change the directory, provided that the lock is not lost.
	Recalled Breaker
	// Xattrs is a cache for the holders of such locks. It may hold xattrs of the directory that change only under a
	// lock on all its names, and is emptied when they may have.
	Xattrs atomic.Pointer[[]Xattr]
}

// ReleaseItem is one lock to give up, with the marks to undo first.
type ReleaseItem struct {
	GFID   GFID
	Domain string
	Owner  LkOwner
	Entry  bool   // an entrylk on Name, else an inodelk 0..infinity
	Name   string // "" all names
	Break  bool   // the lock is a turn, and its Sharing is to be broken
	// NoUnlock: only undo the marks, keep the lock.
	NoUnlock bool
	Undo     []Xattr // XattropAdd32 deltas, negative ones usually
	// MarksLeft is how many dirty marks were added under the lock, and are not undone: they stay for the healer. The
	// changes that they announced are over all the same (xlators/brick/upcall).
	MarksLeft uint32
	// EntryDelete as in XattropReq.
	EntryDelete []string
	// Covers are the pending counters for data that were raised under the lock, and Missed the ranges that were changed
	// under it. The bricks that these counters blame lack no more than those ranges (xlators/brick/regions). Missed
	// without Covers adds to the known regions.
	Covers []Xattr
	Missed []Span
	// FoundClean are the names in Covers whose bricks the client has seen without a dirty mark for data, since it
	// connected to this one.
	FoundClean []string
}

// ReleaseReq ends many locks in one message. First the changes under them are made durable (Sync). Then their marks are
// undone. Then they are unlocked.
type ReleaseReq struct {
	Req
	Sync bool
	// Alone, with Sync, syncs only the items' inodes, one by one. Otherwise a brick may sync its whole filesystem,
	// which is slow while applications are writing large files to it.
	Alone bool
	// Fsyncdir says that the request is an application's fsync of the directories in Items, which saves opening them.
	// The brick first recalls other clients' write delegations, and fails if it lacks a directory. Nothing is unlocked.
	Fsyncdir bool
	Items    []ReleaseItem
	// Delegations has this graph give up its write delegations for good, and wait until the bricks have everything that
	// it buffered. It is not combined with the other fields, and not sent.
	Delegations bool
	// Buffered has write-behind send its changes of these inodes at once, and wait until each has arrived or failed. It
	// is not combined with the other fields, and not sent.
	Buffered []GFID
	// EveryBrick makes a request that SyncsAll fail unless all bricks of each set take part. It is not sent.
	EveryBrick bool
	// OnlyChanged lets such a request pass over a replica set that this client has not changed since it last synced
	// it. It is not sent.
	OnlyChanged bool
}

// SyncsAll reports whether the request asks for everything to be made durable, as syncfs(2) does.
func (q *ReleaseReq) SyncsAll() bool { return q.Sync && !q.Alone && len(q.Items) == 0 }

// SyncOf returns the request that makes just these inodes durable, and ends no lock. Without Alone, a brick may sync
// its whole filesystem for them.
func SyncOf(h Req, inodes ...GFID) *ReleaseReq {
	q := &ReleaseReq{Req: h, Sync: true, Alone: true}
	for _, g := range inodes {
		q.Items = append(q.Items, ReleaseItem{GFID: g, NoUnlock: true})
	}
	return q
}

// ReleaseReply answers Release: one errno per item, 0 for done. If the brick cannot make its data durable, the whole
// Release fails and no mark is undone. The locks are released all the same.
type ReleaseReply struct{ Errnos []uint32 }

// ForgetReq says that the client no longer knows these inodes; caches about them may go.
type ForgetReq struct {
	Req
	GFIDs []GFID
}

// DisconnectReq says that a client is gone. The locks of its translators go at once, and all requests that wait for a
// lock.
type DisconnectReq struct {
	Req
	Client   uint64
	Programs ProgramLocks
}

// ProgramLocks says what becomes of the locks that programs hold through a client whose connection is gone.
type ProgramLocks uint8

const (
	DropProgramLocks ProgramLocks = iota
	// KeepProgramLocks: they stay for a grace period. The client is expected to come back and reclaim them.
	KeepProgramLocks
	// DropLostLocks ends the grace period: the locks that the client has not reclaimed lapse.
	DropLostLocks
)
