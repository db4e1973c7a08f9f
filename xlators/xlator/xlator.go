// Package xlator is the waist of gofs: the interface that every translator offers to the one above it. The lowest ones
// are the system calls on a brick, the highest one is the FUSE bridge's view of a whole volume.
//
// A translator calls those below it and knows nothing of those above it. Every fop has the shape (ctx, *XReq) (*XReply,
// error); a goroutine's stack is the call frame.
//
// Contract, for callers and implementers alike:
//
//   - Concurrency: all methods may be called at any time from any goroutine. A translator that holds a lock
//     across a call to its child, as dht/guard does, says so in its package comment.
//   - Requests are read-only: one request may be on its way to several subvolumes. Replies belong to the caller and are
//     never nil when err is nil.
//   - Errors wrap a syscall.Errno (fop.Errno finds it). ENOTCONN means that the brick was not reached, or that the
//     connection went before it answered, and nothing else. The fop may have happened.
//   - Cancellation: a cancelled ctx makes a waiting fop return EINTR soon. Any layer that must finish or undo what it
//     has begun (a mark, a lock, a change in several steps) detaches with context.WithoutCancel until that is done, so
//     a cancelled fop may still take effect.
//   - Buffers: WritevReq.Data, WritevReq.More and ReadvReq.Buf are not touched after the method returned.
package xlator

import (
	"context"
	"log/slog"
	"sync"

	"github.com/gofs/gofs/xlators/fop"
)

// Xlator is one node of a graph: an inode-and-name view of a subtree of bricks.
type Xlator interface {
	Entries
	Inodes
	Cluster
	// Brick returns the control interface of the one brick that this translator leads to, or nil if it combines bricks.
	Brick() Brick
	// Watch adds a function that is told of every Event from here or below. It is
	// called synchronously and must not block or call fops. A new watcher is told at
	// once, by a ChildUp, about a translator that is up.
	Watch(func(Event))
	// Close tears down this translator and those below it.
	Close() error
}

// Entries are the fops on names.
type Entries interface {
	Lookup(context.Context, *fop.LookupReq) (*fop.LookupReply, error)
	Create(context.Context, *fop.CreateReq) (*CreateReply, error)
	Mkdir(context.Context, *fop.MkdirReq) (*fop.EntryReply, error)
	Mknod(context.Context, *fop.MknodReq) (*fop.EntryReply, error)
	Symlink(context.Context, *fop.SymlinkReq) (*fop.EntryReply, error)
	Link(context.Context, *fop.LinkReq) (*fop.EntryReply, error)
	Unlink(context.Context, *fop.UnlinkReq) (*fop.RemoveReply, error)
	Rmdir(context.Context, *fop.RmdirReq) (*fop.RemoveReply, error)
	Rename(context.Context, *fop.RenameReq) (*fop.RenameReply, error)
}

// Inodes are the fops on inodes.
type Inodes interface {
	Stat(context.Context, *fop.StatReq) (*fop.StatReply, error)
	Setattr(context.Context, *fop.SetattrReq) (*fop.InodeReply, error)
	Truncate(context.Context, *fop.TruncateReq) (*fop.InodeReply, error)
	Readlink(context.Context, *fop.ReadlinkReq) (*fop.ReadlinkReply, error)
	Statfs(context.Context, *fop.StatfsReq) (*fop.StatfsReply, error)
	// Find returns the inodes that exist below, none included. It may take milliseconds on each brick.
	Find(context.Context, *fop.FindReq) (*fop.FindReply, error)
	// Links returns the recorded names of an inode; the root has none. The list may be incomplete or stale, so the
	// caller verifies it.
	Links(context.Context, *fop.LinksReq) (*fop.LinksReply, error)
	Getxattr(context.Context, *fop.GetxattrReq) (*fop.GetxattrReply, error)
	Setxattr(context.Context, *fop.SetxattrReq) (*fop.InodeReply, error)
	Removexattr(context.Context, *fop.RemovexattrReq) (*fop.InodeReply, error)
	Open(context.Context, *fop.OpenReq) (*OpenReply, error)
	Opendir(context.Context, *fop.OpendirReq) (*OpendirReply, error)
}

// Cluster are the fops that translators do on their own account.
type Cluster interface {
	Xattrop(context.Context, *fop.XattropReq) (*fop.XattropReply, error)
	Inodelk(context.Context, *fop.InodelkReq) (*fop.LockReply, error)
	Entrylk(context.Context, *fop.EntrylkReq) (*fop.LockReply, error)
	Release(context.Context, *fop.ReleaseReq) (*fop.ReleaseReply, error)
	// Decide settles interrupted changes of an inode, so that all clients read the same from then on. The answer is
	// no if there is only one copy, which leaves nothing to decide.
	Decide(context.Context, *fop.DecideReq) (*fop.Answer, error)
	// Forget may be lost; it is a hint.
	Forget(context.Context, *fop.ForgetReq) (*fop.Empty, error)
	// Disconnect is called by protocol/server when a client is gone, after the last of its fops returned. A client that
	// is about to be closed, and followed by another process, calls it with KeepProgramLocks.
	Disconnect(context.Context, *fop.DisconnectReq) (*fop.Empty, error)
}

// A File is an open file as one layer sees it. A layer that has nothing to do with
// data returns its child's File and so is never on the data path.
type File interface {
	Readv(context.Context, *fop.ReadvReq) (*fop.ReadvReply, error)
	Writev(context.Context, *fop.WritevReq) (*fop.WritevReply, error)
	Fsync(context.Context, *fop.FsyncReq) (*fop.InodeReply, error)
	Flush(context.Context, *fop.FlushReq) (*fop.Empty, error)
	Fallocate(context.Context, *fop.FallocateReq) (*fop.InodeReply, error)
	Seek(context.Context, *fop.SeekReq) (*fop.SeekReply, error)
	Lk(context.Context, *fop.LkReq) (*fop.LkReply, error)
	// CopyFileRange copies to dst, a File of the same Xlator. EXDEV: these two cannot
	// be copied between on the bricks; the caller copies by reading and writing.
	CopyFileRange(ctx context.Context, q *fop.CopyRangeReq, dst File) (*fop.CopyRangeReply, error)
	Rchecksum(context.Context, *fop.RchecksumReq) (*fop.RchecksumReply, error)
	// Close gives the file up: POSIX locks taken through it and, if it has no name any
	// more, its data. It does not wait for other machines. Call it once, after all other
	// methods returned.
	Close() error
}

// A Dir is an open directory.
type Dir interface {
	Readdirp(context.Context, *fop.ReaddirpReq) (*fop.ReaddirpReply, error)
	Fsync(context.Context, *fop.FsyncReq) (*fop.Empty, error)
	Close() error
}

// CreateReply answers Create.
type CreateReply struct {
	fop.EntryReply
	File File
}

// OpenReply answers Open.
type OpenReply struct {
	fop.OpenAnswer
	File File
}

// OpendirReply answers Opendir.
type OpendirReply struct {
	Dir  Dir
	Iatt fop.Iatt
}

// EventKind is the subject of an Event.
type EventKind uint8

const (
	// ChildUp: the brick (or set) below can be used. Session is the new connection's. It comes without a ChildDown
	// before it if an idle connection is replaced; all that depended on the old one has ended then too.
	ChildUp EventKind = iota + 1
	// ChildDown: it cannot. Every lock held through it is lost. It is told before any
	// fop on the lost connection fails, and before a new connection is made.
	ChildDown
	// Contention: another client waits for a lock on (GFID, Domain) that this one holds.
	Contention
	// Invalidate: what is cached about GFID may be wrong, because another client has changed it or blamed a brick.
	// Without a GFID it says that a brick has revoked a write delegation, so that any of its replies may be stale.
	Invalidate
	// Recall ends the read delegation on GFID (fop.Req.ReadDelegation), which another client is about to change. The
	// brick waits for the acknowledgement of Callback, which in turn waits for Before. Without a GFID it ends the term,
	// and with it all delegations of Sets (Delegator).
	Recall
	// RecallWrite ends the write delegation on GFID (fop.IattWriteDelegated), because another client is about to see
	// the inode or this one is about to unlock it. The receiver stops buffering, and makes Before wait until its
	// buffered changes have reached the bricks.
	RecallWrite
	// ChildHung: the brick says that its disk hangs. It tells all its clients, once in each timeouts.Heartbeat, until
	// the disk writes again. See Ejector.
	ChildHung
	// Rollback: the brick below has lost power, and with it changes that it had acknowledged and not synced. A set
	// tells it unless its other bricks have all of this client's. It is told before any fop can reach the brick
	// again.
	Rollback
	// Pause asks a mount to finish its changes and hold back new ones until Resume, while a snapshot is taken. Both go
	// only from protocol/server to protocol/client.
	Pause
	Resume
	// ChildIdle: the connection below will be closed if it stays unused. It is not sent.
	ChildIdle
)

// Event is what a translator reports to those above it.
type Event struct {
	Kind    EventKind
	Session uint64 // ChildUp
	Local   bool   // ChildUp: the brick is on this machine
	Refused bool   // ChildDown: the brick does not admit this client
	GFID    fop.GFID
	Domain  string
	Entry   bool // Contention about an entrylk
	Name    string
	// Join says that the waiter of a Contention would share the lock, and Shared that ours is shared already but is in
	// its way all the same.
	Join, Shared bool
	// KeepNames says that a Recall comes from a brick, and so with the guarantee that timeouts.NameGuarantee describes.
	KeepNames bool
	// Expired says that a RecallWrite comes from this client's own idle lease, and not from another client's access.
	Expired bool
	// Excused says that an Invalidate is only about blame for bricks in the client's fop.PendingReq.Excused.
	Excused bool
	// Sets is the subvolume that the event comes from, and Term what begins there with a Recall without a GFID.
	Sets fop.Sets
	Term uint64
	// Client is the connection to be told; used between locks or upcall and protocol/server.
	Client uint64
	// Callback is a number that the client acknowledges (xlator.Brick.Ack), or 0.
	Callback uint64
	Before   *sync.WaitGroup // for Recall and RecallWrite: what the acknowledgement waits for
	Reason   string          // for logs
}

// An Ejector is a subvolume that can be given up although its connection stands.
type Ejector interface {
	// Eject makes the requests that are under way there fail with ENOTCONN, and tells ChildDown. It does not tell
	// ChildUp before the brick's disk has taken a write. It does not block.
	Eject(reason string)
}

// A Pauser is a connection that tells its brick when the mount has finished its changes, after a Pause.
type Pauser interface {
	// DelayPause makes that wait for changes which the caller has acknowledged but not sent. after must not block, and
	// has to call report once they are done.
	DelayPause(after func(report func()))
}

// A Relayer is a File on a brick that can get the data of a write from another brick.
type Relayer interface {
	// PlanRelay prepares a write of the data in q to each of files, of which some may be nil. The result, which
	// may be nil, goes into fop.WritevReq.Relay of all these requests, and they should be made concurrently. It affects
	// only how the data travels: each Writev does and returns what it would otherwise, but may ignore cancellation.
	// PlanRelay does not block.
	PlanRelay(files []File, q *fop.WritevReq) any
}

// Env is what a translator is given besides its options and subvolumes.
type Env struct {
	Name string // of the volume in the volfile
	Log  *slog.Logger
	// Crashes is the table that protocol/client uses. If it is nil, each has its own.
	Crashes *Crashes
	// AddLockDoubts, if it is set, gets 1 from protocol/client before a brick may refuse to give a program's lock back,
	// and -1 if it has not. It does not block.
	AddLockDoubts func(delta int)
}

// New creates a translator. opts are those of its volfile stanza.
type New func(env Env, opts Options, subvols []Xlator) (Xlator, error)
