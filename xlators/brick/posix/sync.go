package posix

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/internal/tuning"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// The kernel tells of a failed write-back once, and not to the client whose data it was. That one would be told that
// all is durable, and leave a damaged copy without a mark. So after a failure every Release with Sync fails for a
// while, and each client blames this brick for what it has changed.

// SetLeaseIdle tells a translator that New made how long the volume's clients keep an unused lease without syncing, if
// that is not timeouts.LeaseIdle. It may be called at any time.
func SetLeaseIdle(x xlator.Xlator, d time.Duration) {
	if b, ok := x.(*brick); ok {
		b.syncs.leaseIdle.Store(int64(d))
	}
}

// syncs is what a brick knows of its syncs.
type syncs struct {
	all    sync.Mutex    // held during syncfs(2) until its error is noted: else another one could succeed in between
	begun  atomic.Uint64 // how many of these have begun; written with all held
	failed atomic.Pointer[failedSync]

	leaseIdle atomic.Int64 // a time.Duration
	// order is told of each change of a directory or of marks. These involve several inodes: a name comes with a handle
	// and after its directory's dirty mark, and a mark with a link in the index. btrfs would sync one of them alone.
	order  *durable.Order
	groups syncGroups
}

type failedSync struct {
	err error
	at  time.Time
}

// note notes the result of a sync, and returns it.
func (s *syncs) note(err error) error {
	if err != nil {
		s.failed.Store(&failedSync{err, time.Now()})
	}
	return err
}

// awaitAll waits for a syncfs(2) that is in progress.
func (s *syncs) awaitAll() {
	s.all.Lock()
	defer s.all.Unlock()
}

// fsync syncs one inode, and notes the result.
func (b *brick) fsync(fd int) error { return b.syncInode(unix.SYS_FSYNC, fd) }

// fdatasync is fsync for the data alone.
func (b *brick) fdatasync(fd int) error { return b.syncInode(unix.SYS_FDATASYNC, fd) }

// syncInode makes a system call that syncs fd, together with other syncs (sync_groups.go).
func (b *brick) syncInode(call uintptr, fd int) error {
	return b.afterSync(b.syncs.groups.do(func() error { return durable.WriteOut(fd) }, func() error {
		if err := b.syncs.order.BeforeSync(); err != nil {
			return err
		}
		return tuning.WaitingSyscall(call, uintptr(fd), 0, 0)
	}))
}

// beforeSync keeps the sync of one inode from overtaking earlier namespace operations and marks, and notes the result.
func (b *brick) beforeSync() error { return b.syncs.note(b.syncs.order.BeforeSync()) }

// afterSync checks the result of a sync, and notes it. The check locks an inode, so it uses one that nobody writes to.
func (b *brick) afterSync(err error) error {
	if err == nil {
		err = durable.CheckJournal(b.dot)
	}
	return b.syncs.note(err)
}

// recentError is the error of a sync that has failed within timeouts.SyncFailure.
func (s *syncs) recentError() error {
	if f := s.failed.Load(); f != nil && time.Since(f.at) < timeouts.SyncFailure(time.Duration(s.leaseIdle.Load())) {
		return f.err
	}
	return nil
}

// sync makes durable what a Release asks for.
func (b *brick) sync(q *fop.ReleaseReq) error {
	sync := b.syncItems
	if q.Alone {
		sync = b.syncEach
	}
	if err := sync(q.Items); err != nil {
		return err
	}
	// Directories and empty files lose nothing by a failed write-back. Distribution syncs such ones within a mkdir or a
	// rename, which would fail for all programs.
	if err := b.syncs.recentError(); err != nil && (!q.Alone || slices.ContainsFunc(q.Items, b.mayHaveData)) {
		return err
	}
	return nil
}

// mayHaveData reports whether an item is a file that is not known to be empty.
func (b *brick) mayHaveData(it fop.ReleaseItem) bool {
	r, err := b.Stat(context.Background(), &fop.StatReq{GFID: it.GFID})
	return err != nil && !fop.IsGone(err) || err == nil && r.Iatt.Type == fop.TypeReg && r.Iatt.Size > 0
}

// countsData reports whether the first of three counters, that of data, is not zero.
func countsData(counters []byte) bool { return len(counters) >= 4 && !zero(counters[:4]) }

// syncMark makes the file's dirty mark durable, if that is new. It comes before data is changed from offset at
// on; pre is the file as it is, and fd is as for syncPinned.
//
// Such a write may reach the disk before the filesystem's journal. If all bricks lost power then, their copies could
// differ without a mark, and never be healed. A write at the end needs no sync: the new size is in the journal after
// the mark.
func (b *brick) syncMark(in *inode, fd int, at int64, pre *fop.Iatt) error {
	if at >= int64(pre.Size) || !in.marks.unsynced() {
		return nil
	}
	return b.syncPinned(in, fd)
}

// dataMarks tells whether the disk has a file's dirty mark for data. It is safe for concurrent use.
type dataMarks struct {
	set    atomic.Uint32 // how often the mark has been set
	synced atomic.Uint32 // that count at the beginning of a sync that has succeeded
}

func (m *dataMarks) unsynced() bool { return m.synced.Load() != m.set.Load() }

// sync is fsync(2) or fdatasync(2).
//
// The second leaves the times in memory. They are an xattr, and XFS would commit its log for that, which is a second
// flush. It does include a new mark, for which the next overwrite would otherwise need a sync of its own.
func (f *file) sync(dataOnly bool) error {
	if dataOnly && !f.in.marks.unsynced() {
		return f.b.fdatasync(f.fd)
	}
	f.b.writeMdata(f.in)
	return f.b.syncPinned(f.in, f.fd)
}

// afterSyncedWrite takes the result of a write with O_DSYNC, and returns it as far as it can be trusted.
func (f *file) afterSyncedWrite(n int, err error) (int, error) {
	if err != nil {
		_ = f.b.syncAll() // notes a failed write-back, which the errno does not tell from a full filesystem
	}
	if lost := f.b.afterSync(nil); lost != nil {
		return 0, lost
	}
	return n, err
}

// distrustPages has the kernel forget a file's data, if a sync has ever failed. It may keep what the disk has
// refused, and the healer would find that equal to the good copy.
func (f *file) distrustPages() {
	if f.b.syncs.failed.Load() != nil {
		unix.Fadvise(f.fd, 0, 0, unix.FADV_DONTNEED)
	}
}

// syncEach makes the items' inodes durable, all at the same time: the filesystem then writes its log once for many.
func (b *brick) syncEach(items []fop.ReleaseItem) error {
	for _, r := range xlator.Each(len(items), func(i int) (struct{}, error) {
		return struct{}{}, b.syncFile(items[i].GFID)
	}) {
		if r.Err != nil && !fop.IsGone(r.Err) {
			return r.Err
		}
	}
	return nil
}

// syncItems makes the items' inodes durable. Without items: everything.
func (b *brick) syncItems(items []fop.ReleaseItem) error {
	if n := len(items); n > 0 && n <= smallBatch && !hasEntry(items) {
		return b.syncEach(items)
	}
	b.dirty.all()
	return b.syncAll()
}

// syncAll makes the whole filesystem durable. The root's descriptor was open all the time, so that no error of a
// write-back since then is missed.
func (b *brick) syncAll() error {
	before := b.syncs.begun.Load()
	b.syncs.all.Lock()
	defer b.syncs.all.Unlock()
	if b.syncs.begun.Load() != before { // one that began after this call serves it, too
		return b.syncs.recentError()
	}
	b.syncs.begun.Add(1)
	return b.afterSync(tuning.WaitingSyscall(unix.SYS_SYNCFS, uintptr(b.root.fd), 0, 0))
}

func hasEntry(items []fop.ReleaseItem) bool {
	for i := range items {
		if items[i].Entry {
			return true
		}
	}
	return false
}

// syncFile makes one inode durable. With fdatasync(2) ext4 would leave out its owner and its marks.
func (b *brick) syncFile(g fop.GFID) error {
	in, err := b.get(g)
	if err != nil {
		return err
	}
	defer b.put(in)
	in.expectSyncs()
	b.writeMdata(in)
	return b.syncPinned(in, in.fd)
}

// syncPinned is syncFile without the times that are only in memory. fd is open on the inode, or -1.
func (b *brick) syncPinned(in *inode, fd int) (err error) {
	marks := in.marks.set.Load()
	switch {
	case fd >= 0:
		err = b.fsync(fd)
	case in.typ != fop.TypeReg: // it cannot be opened
		err = b.syncAll()
	default:
		err = b.withReadFd(in, b.fsync)
	}
	if err == nil {
		in.marks.synced.Store(marks)
	}
	return err
}

// withReadFd calls do with a descriptor of the regular file in.
func (b *brick) withReadFd(in *inode, do func(fd int) error) error {
	return b.atHandle(in, func(rel string) error {
		fd, err := unix.Openat(b.dot, rel, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_CLOEXEC|unix.O_NOATIME, 0)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		return do(fd)
	})
}
