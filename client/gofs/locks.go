package gofs

import (
	"io/fs"
	"math"

	"github.com/gofs/gofs/xlators/fop"
)

// A Lock describes an advisory lock on a regular file. The zero value is an exclusive lock on the whole file.
//
// It conflicts with the fcntl(2) locks of programs on mounts, and belongs to the File, like one from F_OFD_SETLK. So
// two Files exclude each other even within one program, and goroutines that share a File do not. A new lock replaces
// what the File held in that range.
//
// A lock outlasts the failure of a server. But another program can take it once most servers have lost their
// connections to this client: at once if those are reset, and otherwise after 49 s of silence. A lock usually protects
// other files too, so then all changes through the connection fail with ErrLockLost, as do reads through the File that
// the cache cannot serve. Changes that were buffered under the lock go to conflict files. Close the File, and open and
// lock it anew.
type Lock struct {
	// Shared asks for a read lock, which needs a File that is open for reading. Otherwise it must be open for writing.
	Shared bool
	// Offset and Length are the range. A Length of 0 reaches to the end of the file, however far that grows.
	Offset, Length int64
	// Flock asks for a lock that conflicts with flock(2) instead. It has no range, and any File can take it.
	Flock bool
}

// Lock waits until it has the lock, or the File's context ends. The File then sees all writes of earlier holders.
func (f *File) Lock(l Lock) error {
	return f.do("lock", func(c call) error { return f.open.lock(c, l, fop.LkWait) })
}

// TryLock is Lock, but fails with ErrLocked instead of waiting for another holder.
func (f *File) TryLock(l Lock) error {
	return f.do("lock", func(c call) error { return f.open.lock(c, l, fop.LkSet) })
}

// Unlock waits until the servers have the changes made under the lock, and releases what the File holds in the range of
// l. It fails if a write to the file has been lost. After any error, Close the File to be rid of the lock.
func (f *File) Unlock(l Lock) error {
	return f.attempt("unlock", func(c call) error { return f.open.unlock(c, l) })
}

func (f *openFile) lock(c call, l Lock, cmd fop.LkCmd) error {
	typ, allowed := fop.LkWrite, f.isWritable()
	if l.Shared {
		typ, allowed = fop.LkRead, f.isReadable()
	}
	if err := f.checkIO(allowed || l.Flock, l.Offset, l.Length); err != nil {
		return err
	}
	if l.Flock {
		f.flocked.Store(true)
	} else {
		f.locked.Store(true)
	}
	return f.setLock(c, l, cmd, typ)
}

func (f *openFile) unlock(c call, l Lock) error {
	if err := f.checkIO(true, l.Offset, l.Length); err != nil {
		return err
	}
	return f.setLock(c, l, fop.LkSet, fop.LkUnlock)
}

func (f *openFile) setLock(c call, l Lock, cmd fop.LkCmd, typ fop.LkType) error {
	if l.Flock && (l.Offset != 0 || l.Length != 0) {
		return fs.ErrInvalid
	}
	q := &fop.LkReq{Req: c.req(), Cmd: cmd, Type: typ, Owner: f.owner, PID: c.user.PID, Start: uint64(l.Offset),
		End: math.MaxInt64, Flock: l.Flock}
	if l.Length > 0 {
		q.End = uint64(l.Offset + l.Length - 1)
	}
	_, err := f.file.Lk(c.ctx, q)
	return err
}
