package durable

import (
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/tuning"
)

// On ext4, a sync that returns 0 has not always worked. It waits for the journal's transaction only if that is still
// open. If the transaction has been aborted instead, because the disk refused a block of the journal or the filesystem
// was shut down, nobody tells the caller, and after the next mount the file is empty or gone. So every sync here ends
// with CheckJournal (TestSyncOfAbortedJournal in xlators/brick/posix).

// absentXattr is a name that no file has. Clients may not set those with its prefix.
const absentXattr = "trusted.glusterfs.absent"

// CheckJournal returns EIO if fd is on an ext4 that has stopped committing changes, or is read-only. It follows a sync
// or an O_DSYNC write that has succeeded, which counts only if the result is nil. Only root gets a useful answer.
func CheckJournal(fd int) error {
	var st unix.Statfs_t
	if unix.Fstatfs(fd, &st) == nil && st.Type != unix.EXT4_SUPER_MAGIC {
		return nil
	}
	// This joins a transaction, and changes nothing. Calls that only read do not notice an aborted journal.
	if err := unix.Fremovexattr(fd, absentXattr); err == unix.EIO || err == unix.EROFS {
		return unix.EIO
	}
	return nil
}

// InOrder reports whether the filesystem of path is known to commit changes of metadata in the order in which they were
// made, so that the sync of one inode covers all earlier ones. XFS and ext4 have one journal, and tmpfs loses all or
// nothing. btrfs syncs that inode alone, and so may any other.
func InOrder(path string) bool {
	var st unix.Statfs_t
	return unix.Statfs(path, &st) == nil &&
		(st.Type == unix.XFS_SUPER_MAGIC || st.Type == unix.EXT4_SUPER_MAGIC || st.Type == unix.TMPFS_MAGIC)
}

// Fsync is fsync(2) with CheckJournal. Its errors are errnos.
func Fsync(fd int) error { return checked(unix.SYS_FSYNC, fd) }

// Fdatasync is fdatasync(2) with CheckJournal. Its errors are errnos.
func Fdatasync(fd int) error { return checked(unix.SYS_FDATASYNC, fd) }

// Syncfs is syncfs(2) with CheckJournal. Its errors are errnos.
func Syncfs(fd int) error { return checked(unix.SYS_SYNCFS, fd) }

// WriteOut hands a file's data to the disk and waits for that, but makes nothing durable. It is the first step of a
// sync, whose result its error becomes: the kernel reports a failed write-back only once. Its errors are errnos.
func WriteOut(fd int) error {
	if err := unix.SyncFileRange(fd, 0, 0, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT); err != unix.ENOSYS {
		return err
	}
	return nil
}

// Sync is f.Sync with CheckJournal. Its errors are of type *fs.PathError.
func Sync(f *os.File) error {
	if err := f.Sync(); err != nil {
		return err
	}
	if err := CheckJournal(int(f.Fd())); err != nil {
		return &fs.PathError{Op: "sync", Path: f.Name(), Err: err}
	}
	return nil
}

func checked(call uintptr, fd int) error {
	if err := tuning.WaitingSyscall(call, uintptr(fd), 0, 0); err != nil {
		return err
	}
	return CheckJournal(fd)
}
