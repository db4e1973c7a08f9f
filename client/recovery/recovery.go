// Package recovery decides the fate of the changes that a client has acknowledged. It lies between a front end, such as
// the FUSE bridge, and a volume's graph, whose translators report an outage at once and keep nothing beyond it.
// docs/reference/durability.md describes what programs see.
//
//   - A change that write-behind buffers stays in a replay log until a quorum has it (replay_log.go). If write-behind
//     fails, the change is replayed (replay.go), kept in a conflict file (conflicts.go), or reported as lost
//     (losses.go).
//   - From then on its inode is listed until it is synced, so that a power failure can be reported (rollback.go).
//   - A request that meets an outage is paused (pause.go) and attempted again, but takes effect once (repeat.go).
//   - A program that has lost a lock makes no more changes, to any file (eviction.go).
//   - A name that may serve as a lock is not taken from memory (name_locks.go).
//   - A change shows in its inode's times, whatever the clients' clocks say (times.go).
//   - All of this is kept in a Memory, from which another process can carry on (memory.go), and
//     the replay log outlasts a shutdown on the local disk (spool.go).
//
// An outage is recovered from like a crash of the mount's process, since the changes are on record anyway. Retrying
// inside write-behind cannot work, because a lost lease is renewed only after the changes under it have ended.
//
// A [Client] has that state, and its methods each make one attempt at a request. For each attempt, the front end calls
// Admit and AdmitChange, gets a Header, and calls the Client's method for the fop, or the graph's if there is none.
// After an error that IsTransient, it asks its [Pacer] whether to try again.
//
// Most programs need none of that, and put [NewTranslator] on top of their graph. The FUSE bridge uses a Client
// directly, because it has to repeat whole requests of the kernel, also in another process.
package recovery

import (
	"cmp"
	"context"
	"hash/maphash"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/internal/rules/receipt"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// maxIO is how many bytes the Client appends, or merges into one write, at a time.
const maxIO = 1 << 20

// Options configure a Client. All of them may be zero.
type Options struct {
	// Root is the directory that programs see as the top; the zero GFID: the volume's root.
	Root fop.GFID

	// Memory lets another process carry on if this one dies. It stays the caller's to close.
	Memory *Memory

	// Spool is a local directory for the changes that Drain cannot send at once; "": there is none. It must be the same
	// only for clients with the same volume and Root. See spool.go.
	Spool string

	// CloseWaits, if not nil, says whether close, changes of attributes and namespace operations wait for the bricks.
	// It may change at any time. See writeback.go.
	CloseWaits *atomic.Bool

	// OutageTimeout is how long a request waits for unreachable bricks before it fails with ENOTCONN. With Hard it
	// waits forever. Without Connections, the Client cannot tell one outage from the next, and stops waiting for good
	// after the first timeout. See pause.go.
	OutageTimeout time.Duration
	Hard          bool
	Connections   *Connections

	// Lineage returns the Program that makes a request, followed by its ancestors. The result is not modified. If
	// Lineage is nil, a lost lock stops only the I/O through its own file.
	Lineage func(fop.Caller) []Program

	// Writer is the client's name in writer stamps, a random odd number, if the front end has to know it.
	Writer uint32
	// FinishAttempts is for NewTranslator. With it, the end of a context interrupts only pauses and waits for locks, as
	// a signal does on a mount, and not an attempt that is under way.
	FinishAttempts bool
	// SyncGivesUp is for NewTranslator too. With it, xlator.SyncFS times out like any other fop, and does not wait for
	// free space. The retained changes stay.
	SyncGivesUp bool
	// BufferBytes, for NewTranslator, is about how much may be buffered before creates and writes wait for the bricks.
	// With 0, only write-behind's own limits apply.
	BufferBytes int

	// OnLoss, if not nil, is called whenever acknowledged changes may have been lost, instead of failing later calls.
	// It returns before any sync of these changes does, and must not block. It is for a front end with WriteThrough
	// whose own clients keep what they have not synced, and can send it again.
	OnLoss func()
	// OnOutage, if not nil, is called for each attempt that fails for lack of bricks. It must not block.
	OnOutage func()

	WriteThrough bool // no change is answered before the bricks have it
	DirSync      bool // namespace operations are durable when they are answered
	Sync         bool // both of these

	Log *slog.Logger
}

// A FrontEnd has the caches and the open files of a Client's programs. Its methods are called concurrently, from New
// on. Only KeepOpen and CheckLocks may call fops.
type FrontEnd interface {
	// Inode returns the state of an inode that is open or cached, and otherwise nil.
	Inode(fop.GFID) *Inode
	// Changes returns a number that grows with each change of the volume. SyncFS may do nothing while it stands still.
	Changes() uint64
	// Stale is called when the replay has changed an inode, so that earlier replies about it may be out of date.
	Stale(fop.GFID)
	// Discard drops all that is cached of an inode, because it may be of a version that the bricks never got.
	Discard(fop.GFID)

	// IsOpen reports whether a program has a file open.
	IsOpen(fop.GFID) bool
	// KeepOpen has the bricks open a file for the programs that have it open, before the replay removes its name.
	KeepOpen(fop.GFID)
	// CheckLocks is xlator.CheckLocks for an open file of g, which has this number in the locks of Client.NoteLocks.
	CheckLocks(g fop.GFID, file uint64) error

	// MayBeSubject reports whether g can be the inode that an unlink, rmdir or rename was made for. It is asked only
	// if Attempt.Subject is zero.
	MayBeSubject(g fop.GFID) bool
}

// A Client keeps track of one client's changes until they are durable. It is safe for concurrent use.
//
// Its fops differ from a translator's in that they may modify their requests. If an earlier attempt turns out to have
// taken effect, the attributes in the reply may be unknown.
//
// Lock order: losses.mu, unsyncedList.mu and replayLog.mu before holders.mu, Memory.mu and the locks of FrontEnd.Inode.
// None is held during a fop, so a Client can run under a virtual clock.
type Client struct {
	top   xlator.Xlator
	times *timesKeeper // a part of top
	front FrontEnd
	opts  Options
	log   *slog.Logger

	memory    *Memory  // Options.Memory, or a private one
	secret    fop.GFID // identifies this client to the bricks, in all processes that share memory
	writer    uint32   // its name in writer stamps, likewise; it is odd
	replayLog replayLog
	losses    losses
	holders   holders
	names     nameLocks
	unsynced  unsyncedList
	synced    atomic.Uint64 // FrontEnd.Changes as of the last syncBricks
	rollbacks atomic.Uint64 // how many there have been
	// expired is connectivity.changes plus one when a request last timed out.
	expired atomic.Uint64

	requester   fop.GFID // its fop.RequestID.Client, in all processes that share memory
	interrupted interruptions

	inheritedDoubt bool // the previous process may have lost a lock; set by BeginReclaims

	inUse  context.Context // see New
	endUse context.CancelFunc
	closed chan struct{} // closed by Close
	wg     sync.WaitGroup
}

// background is the context of everything that is not interrupted.
var background = context.Background()

// New returns a Client for the graph top, which stays the caller's to close after Client.Close. inUse ends when no
// program is left, which interrupts all syncs. The replay goes on until Close.
func New(inUse context.Context, top xlator.Xlator, front FrontEnd, opts Options) *Client {
	opts.Root, opts.Connections = cmp.Or(opts.Root, fop.RootGFID), cmp.Or(opts.Connections, &Connections{})
	times := &timesKeeper{Pass: xlator.Pass{Child: top}, front: front}
	if s, commits := top.(*syncedDirs); commits {
		times.Child = s.Child
		top = &syncedDirs{Pass: xlator.Pass{Child: times}, commits: s.commits, connections: opts.Connections}
	} else {
		top = times
	}
	if opts.Sync || opts.DirSync {
		top = &syncedDirs{Pass: xlator.Pass{Child: top}, connections: opts.Connections}
	}
	c := &Client{top: top, front: front, opts: opts, log: cmp.Or(opts.Log, slog.New(slog.DiscardHandler)),
		times: times, memory: opts.Memory, closed: make(chan struct{})}
	if c.memory == nil {
		c.memory = privateMemory()
	}
	c.inUse, c.endUse = context.WithCancel(inUse)
	c.secret, c.requester = c.memory.secret(), c.memory.requester()
	c.writer = cmp.Or(opts.Writer, uint32(receipt.ClientOf(c.secret))) | 1
	c.replayLog.init()
	c.names.seed = maphash.MakeSeed()
	c.holders.byProgram, c.holders.byInode = map[Program]*holder{}, map[fop.GFID][]lockedFile{}
	c.unsynced.init(c.memory)
	c.losses.instead = opts.OnLoss
	c.losses.inherit(c.memory)
	c.memory.watchCrashes(func() { c.rolledBack(isInherited) })
	top.Watch(c.event)
	c.wg.Go(c.keepSyncing)
	c.wg.Go(c.keepReplaying)
	return c
}

// Resume begins to replay and sync the changes that the previous process has left in Options.Memory. The front end
// calls it before the first request, once it knows that process's open files and locks (Memory.Left).
func (c *Client) Resume() {
	c.inheritReplayLog()
	c.wg.Go(c.retrySyncInherited)
}

// Close ends the Client's goroutines. Changes that are still retained are abandoned, so call Drain first unless another
// process takes over.
func (c *Client) Close() {
	c.endUse()
	close(c.closed)
	c.wg.Wait()
	if c.opts.Memory == nil {
		c.memory.Close()
	}
}

// Memory returns the Memory in which the front end records its open files and locks. It is never nil.
func (c *Client) Memory() *Memory { return c.memory }

// Admit returns nil unless a request about an inode could overtake a retained change. The error is ENOSPC or EDQUOT if
// that change is waiting for space, and otherwise fop.ErrHeldBack. head is the inode's GFID.Head.
func (c *Client) Admit(head uint64) error { return c.replayLog.admit(head) }

// AdmitListing is Admit for a request that depends on all names in a directory: a listing, an fsync, or a change of
// attributes, whose mtime a replayed name would undo.
func (c *Client) AdmitListing(head uint64) error {
	return cmp.Or(c.replayLog.admit(head), c.replayLog.holds.Load().onListing(head))
}

// Header returns the header for one attempt at a request about the inode with this GFID.Head. Its breaker stops the
// request if a buffered change fails after Admit. It sets caller.Writer.
func (c *Client) Header(caller *fop.Caller, head uint64) fop.Req {
	caller.Writer = fop.NewWriterStamp(c.writer)
	return fop.Req{Caller: caller, Breaker: c.replayLog.breakerFor(head)}
}
