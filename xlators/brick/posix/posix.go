package posix

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/disk/diskstats"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

var _ xlator.Xlator = (*brick)(nil)

// brick serves one directory.
type brick struct {
	log       *slog.Logger
	dir       string // absolute path of the brick
	dotPath   string // dir + "/.glusterfs"
	node      string // the UUID of the node that serves it, if that is known
	dot       int    // .glusterfs, open
	staging   int    // .glusterfs/staging, open
	parkDir   int    // .glusterfs/unlink, open
	gfid2path bool
	fragments bool       // the brick belongs to a dispersed set
	bigXattrs sync.Mutex // held while more than maxNamedXattrs of one inode are read, to bound their memory
	syncs     syncs
	sums      checksums
	reserve   reserve
	grants    grants
	quota     quotas
	full      atomic.Int64   // when the disk last had no space for clients, in Unix seconds
	removed   xlator.Instant // when a file went with its data
	usage     usage
	disk      uint64 // fop.StatfsReply.Disk
	fileModes modes
	dirModes  modes
	root      *inode      // pinned until Close
	overflows atomic.Bool // overflowDir exists
	foreign   bool        // there were files before the directory was a brick
	adopting  sync.Mutex  // held while a foreign object gets its GFID: it may have several names

	keepUnlinked bool      // option keep-unlinked
	inherited    []*inode  // pinned, and counted as open, until ReleaseUnlinked; set before the brick serves
	release      sync.Once // of inherited

	pool  xlator.Pool // for listings
	table *table
	dirty dirtyList
	names stripes // by (parent, name): what changes a name holds its stripe
	gfids stripes // by GFID: what changes a handle, or adds to the table, holds its stripe

	regions *dirtyRegions
	shares  atomic.Bool // the filesystem has shared blocks between two files

	health func() error // a check of the disk
	probes probes

	w     xlator.Watchers
	down  atomic.Bool // the disk is sick, or the brick closed
	ended atomic.Bool // BeginStop or Close was called

	done  chan struct{} // closed by Close
	wg    sync.WaitGroup
	close sync.Once

	retained retained
}

// New opens the brick in the option directory; see the package's documentation.
// It sets the process's umask to 0, so that objects get the modes that clients ask for,
// and raises its limit of open files.
func New(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
	if len(subvols) != 0 {
		return nil, fmt.Errorf("storage/posix %s: takes no subvolumes, has %d", env.Name, len(subvols))
	}
	paths, err := opts.Bool("gfid2path", true)
	if err != nil {
		return nil, err
	}
	interval, err := opts.Seconds("health-check-interval", 30*time.Second)
	if err != nil {
		return nil, err
	}
	timeout, err := opts.Seconds("health-check-timeout", 20*time.Second)
	if err != nil {
		return nil, err
	}
	unused, err := opts.Int("inode-lru-limit", defaultInodes)
	if err != nil {
		return nil, err
	}
	if unused <= 0 {
		unused = math.MaxInt32 // no limit
	}
	limit, err := opts.Int("size-limit", 0)
	if err != nil {
		return nil, err
	}
	log := env.Log
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	unix.Umask(0)
	raiseFileLimit()
	b := &brick{log: log, node: opts.Str("glusterd-uuid", ""), gfid2path: paths, dot: -1, staging: -1, parkDir: -1,
		table: newTable(int(unused), defaultDirs), regions: newDirtyRegions(), done: make(chan struct{})}
	if b.fragments, err = opts.Bool("fragments", false); err != nil {
		return nil, err
	}
	if b.fileModes, err = newModes(opts, "create-mask", "force-create-mode"); err != nil {
		return nil, err
	}
	if b.dirModes, err = newModes(opts, "create-directory-mask", "force-directory-mode"); err != nil {
		return nil, err
	}
	if b.reserve, err = parseReserve(opts.Str("reserve", "1")); err != nil {
		return nil, err
	}
	if b.keepUnlinked, err = opts.Bool("keep-unlinked", false); err != nil {
		return nil, err
	}
	b.dirty = dirtyList{b: b, m: map[*inode]struct{}{}}
	if err := b.open(opts.Str("directory", ""), opts.Str("volume-id", ""), opts.Str("brick-id", "")); err != nil {
		b.closeFds()
		return nil, fmt.Errorf("storage/posix %s: %w", env.Name, err)
	}
	if err = b.chownRoot(opts); err == nil && interval > 0 {
		err = b.checkHealth()
	}
	if err == nil {
		err = b.startChecksums(opts)
	}
	if err != nil {
		b.closeFds()
		return nil, fmt.Errorf("storage/posix %s: %w", env.Name, err)
	}
	if err := SetQuota(b, opts); err != nil {
		b.closeFds()
		return nil, fmt.Errorf("storage/posix %s: %w", env.Name, err)
	}
	b.disk = diskOf(b.dir)
	SetLimit(b, limit)
	b.health = b.checkHealth
	b.wg.Go(func() { b.flusher(b.done) })
	b.wg.Go(func() { b.regions.writeOut(b.done, b.syncs.awaitAll, b.submit) })
	if interval > 0 {
		written := diskstats.Of(b.dir)
		b.wg.Go(func() { b.watchHealth(interval, timeout, written) })
	}
	return b, nil
}

// raiseFileLimit lets the process open as many files as the kernel and its rights allow:
// every file that a client has open is open here.
func raiseFileLimit() {
	const want = 1 << 20
	var l unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &l) != nil || l.Cur >= want {
		return
	}
	if unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: want, Max: max(want, l.Max)}) != nil {
		l.Cur = l.Max
		_ = unix.Setrlimit(unix.RLIMIT_NOFILE, &l)
	}
}

// Watch implements xlator.Xlator.
func (b *brick) Watch(f func(xlator.Event)) {
	b.w.Add(f)
	if !b.down.Load() {
		f(xlator.Event{Kind: xlator.ChildUp})
	}
}

// Close writes what is not on disk yet and closes the brick. Files that are still open
// stay usable; close them.
func (b *brick) Close() error {
	b.close.Do(func() {
		close(b.done)
		b.wg.Wait()
		b.releaseRetained()
		if a := b.quota.on.Load(); a != nil {
			a.stop()
		}
		b.ended.Store(true)
		b.flush()
		if s := b.sums.store.Load(); s != nil {
			s.Close()
		}
		b.down.Store(true)
		b.grants.close()
		b.closeFds()
	})
	return nil
}

func (b *brick) closeFds() {
	b.table.close()
	if b.root != nil {
		b.table.unpin(b.root)
	}
	for _, fd := range []int{b.dot, b.staging, b.parkDir} {
		if fd >= 0 {
			unix.Close(fd)
		}
	}
}

// Forget implements xlator.Xlator: unused directories leave the table, and give their descriptors back. Files stay
// until newer ones need their place: the next client that lists them would pay four more system calls for each.
func (b *brick) Forget(_ context.Context, q *fop.ForgetReq) (*fop.Empty, error) {
	for _, g := range q.GFIDs {
		b.table.evict(g, fop.TypeDir)
	}
	return &fop.Empty{}, nil
}

// Disconnect ends the client's grant and reservations. All its other state is kept above this translator.
func (b *brick) Disconnect(_ context.Context, q *fop.DisconnectReq) (*fop.Empty, error) {
	b.grants.end(q.Client)
	if a := b.quota.on.Load(); a != nil {
		a.book.Release(q.Client)
	}
	return &fop.Empty{}, nil
}

// Inodelk answers EOPNOTSUPP: features/locks does the locking.
func (b *brick) Inodelk(context.Context, *fop.InodelkReq) (*fop.LockReply, error) {
	return nil, unix.EOPNOTSUPP
}

// Entrylk answers EOPNOTSUPP: features/locks does the locking.
func (b *brick) Entrylk(context.Context, *fop.EntrylkReq) (*fop.LockReply, error) {
	return nil, unix.EOPNOTSUPP
}
