// Package fuse is the bridge from the kernel's FUSE requests to fops on a translator. It has tables of the inodes that
// the kernel knows and of open files and directories, and decides for how long the kernel may keep an answer. Changes
// go through package recovery, which keeps the promises of write-back. The bridge repeats the requests that it pauses
// (outage.go), and makes sync and umount wait for the bricks (fullsync.go).
//
// # Inode numbers and node ids
//
// The kernel calls an inode by a node id: the first half of its GFID. Users see GFID.Ino, the second half, as inode
// number. Both are 1 for the root of the mount, which may be a subdirectory of the volume.
//
// # Interrupts
//
// Any signal ends a wait for a lock with EINTR, and a terminating one ends a wait for an outage. No other request is
// cancelled: programs do not expect EINTR from a filesystem, and the Go runtime's preemption signals would cause many.
//
// # Caching
//
// The kernel keeps attributes and entries for the times in Options. Data stays cached over close and open as long as
// size, mtime and ctime stay the same. After a change the kernel forgets the attributes and asks for them. The change's
// own answer serves for that, as long as the kernel may keep attributes. Invalidate events from below are passed on.
// An open or a change does not trust the names that the kernel has kept (recheck.go).
//
// # Features of the kernel that are not used
//
// What this says of the kernel is from its source, and has not been tried.
//
//   - Timeouts beyond a second, even under a read delegation. A mount whose process is frozen or dead would serve stale
//     results for that long, and its successor does not know which names the kernel has. FUSE_NOTIFY_INC_EPOCH (Linux
//     6.16) invalidates all names at once, but would detach whatever is mounted below them.
//   - Cached listings (FOPEN_CACHE_DIR). A listing refreshes the attributes of many files in one request.
//   - The write-back cache, unless a mount asks for it. It applies to a whole mount, not just to delegated files, and
//     the kernel then trusts only its own sizes and times.
//   - Passthrough. A file cannot be taken back while it is open, so a program would go on reading a copy that has
//     become stale or has migrated.
//   - io_uring. The kernel resends unanswered requests only from the queues of /dev/fuse, so programs would hang or
//     fail when the mount's process dies. Kernels also have it off by default (fuse.enable_uring).
package fuse

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Options of a Bridge. DefaultOptions has the defaults.
type Options struct {
	recovery.Options // with Sync, the bridge also makes each write durable

	AttrTimeout     time.Duration // how long the kernel keeps attributes
	EntryTimeout    time.Duration // ... and names
	NegativeTimeout time.Duration // ... and that a name does not exist
	// GroupsTimeout is how long a process's supplementary groups are remembered; 0: not
	// at all.
	GroupsTimeout time.Duration

	// Squashes, if not nil, says whether bricks take root, or all users, for another user. It may change at any time.
	Squashes *atomic.Bool
	// Trash, if not nil, says whether the volume has to know who removes a name. It may change at any time.
	Trash *atomic.Bool

	// StrictOrder, if not nil, says whether a chmod that ends all writing must not overtake what programs have written
	// into mappings. It may change at any time.
	StrictOrder *atomic.Bool

	// Commits, if not nil, says whether close, namespace operations and changes of attributes wait for the bricks'
	// disks, as on NFS. That is for a mount that sync does not reach. It may change at any time.
	Commits *atomic.Bool

	// ManySets is true while the volume has more than one set. It may be nil.
	ManySets *atomic.Bool

	// Delegation, if not nil, returns a number that stays the same only while no other client changes a directory, or 0
	// if that cannot be told. It spares the bridge a lookup for each name that it checks (recheck.go).
	Delegation func(dir fop.GFID) uint64

	// MostNodes is from how many inodes on the kernel is asked to forget some; 0: never.
	MostNodes int

	// Shown is the value of the root's OptionsXattr.
	Shown string
	// Snapshot says that this is a mount of one, for snapshotXattr.
	Snapshot bool

	Atime Atime // which accesses change access times

	ACL       bool // the kernel checks ACLs; see acl.go
	SELinux   bool // labels of SELinux
	KeepCache bool // do not drop cached data when a file is opened, even if it changed
	DirectIO  bool // no data cache
	Ino32     bool // inode numbers of 32 bits, for programs that cannot take 64
}

// DefaultOptions has GlusterFS's timeouts.
func DefaultOptions() Options {
	return Options{AttrTimeout: time.Second, EntryTimeout: time.Second, GroupsTimeout: 300 * time.Second,
		ACL: true, Options: recovery.Options{OutageTimeout: recovery.DefaultOutageTimeout}}
}

// Bridge answers the kernel. It implements go-fuse's RawFileSystem, whose methods are
// called concurrently.
//
// None of its locks is held while another one is taken or a fop is called. The exception is dirHandle.mu, which is held
// across Readdirp: the kernel reads one open directory at a time. node.attaching, node.accessing and
// fileHandle.borrowed exist to be held across fops, and come before all others.
type Bridge struct {
	gofuse.RawFileSystem // what is not implemented: ENOSYS
	top                  xlator.Xlator
	opts                 Options
	log                  *slog.Logger

	nodes    nodeTable
	names    nameTable
	retries  retries
	pins     pinTable
	files    handleTable[*fileHandle]
	dirs     handleTable[*dirHandle]
	groups   groupCache
	programs programs
	notices  noticeQueue
	renamed  renames

	client     *recovery.Client
	memory     *recovery.Memory // the client's
	unopened   unopenedTable
	locks      fop.LockTable // of programs, for memory
	pauses     pauses
	unmounting atomic.Bool // this process has unmounted the filesystem itself

	accesses accessSet

	writeback      bool // the kernel collects writes; set by Mount
	lastPageAtRisk bool // the kernel may have the fault that dropLastPage is for; set by Mount and Resume
	resumed        bool // the kernel may have pages that an earlier process gave it; set by restoreState

	places   int64        // MountOptions.MaxBackground; set by Mount
	dropping atomic.Int64 // writes in dropWritten

	device atomic.Pointer[device] // nil until mounted
	// mounted ends when the mount does, and with it what programs wait for.
	mounted   context.Context
	unmounted context.CancelFunc

	wg    sync.WaitGroup
	lists sync.WaitGroup // background work on open files and directories
}

var _ gofuse.RawFileSystem = (*Bridge)(nil)

// New creates a bridge to top, which stays the caller's to close after Bridge.Close.
func New(top xlator.Xlator, opts Options) *Bridge {
	if opts.Root.IsZero() {
		opts.Root = fop.RootGFID
	}
	if opts.Log == nil {
		opts.Log = slog.New(slog.DiscardHandler)
	}
	b := &Bridge{RawFileSystem: gofuse.NewDefaultRawFileSystem(), top: top, opts: opts, log: opts.Log}
	b.pauses.waiting = map[uint64]*pause{}
	b.mounted, b.unmounted = context.WithCancel(background)
	b.nodes.init(opts.Root, opts.MostNodes)
	b.names.init(opts.Delegation)
	b.retries.threads = map[uint32]retry{}
	b.pins.pins = map[uint32]pin{}
	b.files.init()
	b.dirs.init()
	b.groups.init(opts.GroupsTimeout)
	b.notices.init()
	b.accesses.at = map[*node]fop.Time{}
	opts.Lineage = b.programs.lineageOf
	b.client = recovery.New(b.mounted, recovery.CommittingNames(top, b.commits), frontEnd{b}, opts.Options)
	b.memory = b.client.Memory()
	b.names.log.init(b.memory.NamesArea(), b.names.now())
	top.Watch(b.event)
	b.wg.Go(b.sendNotices)
	b.wg.Go(b.pruneNodes)
	return b
}

// Close closes what is still open and ends the Bridge's goroutines. The mount must be
// gone. Changes that are still retained are abandoned, so call Drain first unless another process takes over.
func (b *Bridge) Close() {
	b.unmounted()
	b.lists.Wait()
	b.client.Close()
	b.notices.close()
	b.wg.Wait()
	b.pins.expire(0)
	if d := b.device.Load(); d != nil && d.left.Load() {
		return // the next process has them open, and locks through them
	}
	for _, f := range b.files.clear() {
		f.close()
	}
	for _, d := range b.dirs.clear() {
		d.close()
	}
}

// String names the filesystem.
func (b *Bridge) String() string { return "gofs" }

// status turns an error into the kernel's errno.
func status(err error) gofuse.Status { return gofuse.Status(fop.ForProgram(err)) }

// noID is FUSE_INVALID_UIDGID.
const noID = 1<<32 - 1

// background is the context of everything that is not interrupted.
var background = context.Background()

// req is what each request to the translator begins with.
func (b *Bridge) req(h *gofuse.InHeader) fop.Req {
	return b.client.Header(b.caller(h), h.NodeId)
}

// remover is req for a request that may delete a file, which the trash keeps for that user.
func (b *Bridge) remover(h *gofuse.InHeader) fop.Req {
	c := b.caller(h)
	trashes := b.opts.Trash != nil && b.opts.Trash.Load()
	if trashes && h.Uid == noID && !c.Check {
		if user, ok := userOf(h.Pid); ok {
			c.UID = user.UID
		}
	}
	if trashes {
		c.PID = processOf(c.PID)
	}
	return b.client.Header(c, h.NodeId)
}

// caller returns the user on whose behalf a request is made.
//
// The kernel has checked all rights, and names a user only where something is made. In other requests the ids may be
// those of an id-mapped mount, which mean nothing to the bricks.
//
// The kernel knows nothing of squashing, and would let root do everything. So bricks that squash are told the user of
// each request, and decide.
func (b *Bridge) caller(h *gofuse.InHeader) *fop.Caller {
	if b.squashes() {
		if user, ok := userOf(h.Pid); ok {
			if h.Uid != noID {
				user.UID, user.GID = h.Uid, h.Gid
			}
			user.PID, user.Time, user.Check = h.Pid, fop.TimeOf(time.Now()), true
			return user
		}
		if mayBeUnseenRoot(h) {
			return &fop.Caller{PID: unseenPID, Time: fop.TimeOf(time.Now()), Check: true}
		}
	}
	if h.Uid == noID {
		return &fop.Caller{PID: h.Pid, Time: fop.TimeOf(time.Now())}
	}
	return &fop.Caller{UID: h.Uid, GID: h.Gid, PID: h.Pid, Groups: b.groups.of(h.Pid, h.Uid, h.Gid),
		Time: fop.TimeOf(time.Now())}
}

// node returns the node that a request is about.
func (b *Bridge) node(h *gofuse.InHeader) (*node, gofuse.Status) { return b.nodeOf(h, h.NodeId) }

// nodeOf returns a node that a request names. The kernel may know it from the process that served the mount before this
// one.
func (b *Bridge) nodeOf(h *gofuse.InHeader, id uint64) (*node, gofuse.Status) {
	if n := b.nodes.get(id); n != nil {
		return n, gofuse.OK
	}
	r, err := b.find(h, id)
	if err != nil {
		return nil, status(err)
	}
	return b.nodes.ensure(r.Iatt.GFID), gofuse.OK
}

// find looks the inode up whose node id is not known here. ESTALE: it does not exist.
func (b *Bridge) find(h *gofuse.InHeader, id uint64) (*fop.LookupReply, error) {
	q := b.req(h)
	found, err := b.top.Find(background, &fop.FindReq{Req: q, Head: id})
	if err != nil {
		return nil, err
	}
	for _, g := range found.GFIDs {
		r, err := b.top.Lookup(background, &fop.LookupReq{Req: q, GFID: g})
		if err == nil || !fop.IsGone(err) {
			return r, err
		}
	}
	return nil, syscall.ESTALE
}

// handleTable has open files or directories by number: see handleOf.
type handleTable[H any] struct {
	mu   sync.RWMutex
	open map[uint64]H // guarded by mu
}

func (t *handleTable[H]) init() { t.open = map[uint64]H{} }

func (t *handleTable[H]) put(id uint64, h H) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.open[id] = h
}

// get returns the zero H for a number that is not open.
func (t *handleTable[H]) get(id uint64) H {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.open[id]
}

func (t *handleTable[H]) all() []H {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.Collect(maps.Values(t.open))
}

// find returns any handle that matches, or the zero H. It calls matches with the table locked.
func (t *handleTable[H]) find(matches func(H) bool) (none H) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, h := range t.open {
		if matches(h) {
			return h
		}
	}
	return none
}

func (t *handleTable[H]) remove(id uint64) (h H, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	h, ok = t.open[id]
	delete(t.open, id)
	return h, ok
}

func (t *handleTable[H]) clear() map[uint64]H {
	t.mu.Lock()
	defer t.mu.Unlock()
	open := t.open
	t.open = map[uint64]H{}
	return open
}
