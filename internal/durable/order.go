package durable

import (
	"sync"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/tuning"
)

// An Order makes any filesystem act like one that is InOrder, as far as the changes go that it is told of. Its methods
// are safe for concurrent use.
type Order struct {
	commit func() error // nil if the filesystem keeps the order itself
	eager  bool         // it is mounted with -o sync, so that any write is a sync

	mu        sync.Mutex // held during commit, so that a second caller does not return before the first
	committed uint64     // guarded by mu; how many of the changes are on the disk
	changes   atomic.Uint64
}

// NewOrder returns the Order for the directory at path, whose descriptor fd has to stay open. syncAll syncs its whole
// filesystem, which is all that an unknown one offers.
func NewOrder(path string, fd int, syncAll func() error) *Order {
	var st unix.Statfs_t
	_ = unix.Fstatfs(fd, &st) // or it counts as an unknown one
	o := &Order{eager: st.Flags&unix.ST_SYNCHRONOUS != 0}
	switch {
	case InOrder(path):
	case uint32(st.Type) == unix.BTRFS_SUPER_MAGIC:
		o.commit = func() error { return commitBtrfs(fd) }
	default:
		o.commit = syncAll
	}
	o.Changed() // by a process that was killed
	return o
}

// Changed follows a change of metadata that the sync of another inode must not overtake.
func (o *Order) Changed() {
	if o.commit == nil {
		return
	}
	if o.changes.Add(1); o.eager {
		_ = o.BeforeSync() // the next sync tries again, and reports the error
	}
}

// BeforeSync makes those changes durable, unless they are already or the sync of any inode will do that.
func (o *Order) BeforeSync() error {
	if o.commit == nil {
		return nil
	}
	needed := o.changes.Load()
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.committed >= needed {
		return nil
	}
	covered := o.changes.Load()
	err := o.commit()
	if err == nil {
		o.committed = covered
	}
	return err
}

// commitBtrfs commits the open transaction. Unlike syncfs(2), it does not wait for the dirty data of all files.
func commitBtrfs(fd int) error {
	const startSync, waitSync = 0x80089418, 0x40089416 // BTRFS_IOC_START_SYNC and BTRFS_IOC_WAIT_SYNC
	var transaction uint64
	for _, request := range [...]uintptr{startSync, waitSync} {
		err := tuning.WaitingSyscall(unix.SYS_IOCTL, uintptr(fd), request, uintptr(unsafe.Pointer(&transaction)))
		if err != nil {
			return err
		}
	}
	return nil
}
