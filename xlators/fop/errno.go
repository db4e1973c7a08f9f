package fop

import (
	"context"
	"errors"
	"fmt"
	"syscall"
)

// Errno returns the errno that err stands for, through any wrapping, and 0 for nil. It is EINTR for a cancelled and
// ETIMEDOUT for an expired context, and EIO for an error that carries none.
func Errno(err error) syscall.Errno {
	if err == nil {
		return 0
	}
	if e, ok := errors.AsType[syscall.Errno](err); ok {
		return e
	}
	if errors.Is(err, context.Canceled) {
		return syscall.EINTR
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return syscall.ETIMEDOUT
	}
	return syscall.EIO
}

// IsDown reports whether err says that the brick could not be reached (ENOTCONN),
// as opposed to an answer from it.
func IsDown(err error) bool { return Errno(err) == syscall.ENOTCONN }

// ErrDegraded is the ENOTCONN of a request with Req.AllQuorums.
var ErrDegraded = fmt.Errorf("a replica set without quorum needs all of its bricks online and healed for this: %w",
	syscall.ENOTCONN)

// IsFull reports whether err says that a brick is out of space, on its disk (ENOSPC) or within its limit (EDQUOT).
func IsFull(err error) bool { return Errno(err) == syscall.ENOSPC || Errno(err) == syscall.EDQUOT }

// IsMoved reports whether err says that what was asked for may be on another subvolume now (EREMCHG): the file
// migrates, or the name does not belong there any more.
func IsMoved(err error) bool { return Errno(err) == syscall.EREMCHG }

// IsGone reports whether err means that the inode or name does not exist there.
func IsGone(err error) bool {
	e := Errno(err)
	return e == syscall.ENOENT || e == syscall.ESTALE
}

// Undecided is the error of a lookup whose name an interrupted operation has left on some replicas, but not on a
// quorum. Applications are told that the name does not exist, but healing may yet decide that it does.
type Undecided struct{ Why error }

func (u *Undecided) Error() string { return "some replica has it: " + u.Why.Error() }
func (u *Undecided) Unwrap() error { return u.Why }

// IsUndecided reports whether err is Undecided.
func IsUndecided(err error) bool { return isA[*Undecided](err) }

// HalfDone is the error of a change that some replicas may have applied, while others report that the inode has moved
// or is missing, or that they are full. The change must not be retried, since an append could be applied twice.
type HalfDone struct{ Why error }

func (h *HalfDone) Error() string {
	return "some replicas may have applied the change: " + h.Why.Error()
}
func (h *HalfDone) Unwrap() error { return h.Why }

// IsHalfDone reports whether err is HalfDone.
func IsHalfDone(err error) bool { return isA[*HalfDone](err) }

// isA reports whether err is an E, through any wrapping.
func isA[E error](err error) bool {
	_, is := errors.AsType[E](err)
	return is
}

// MayHaveChanged reports whether a brick that answers with err may have done the fop, wholly or in part. Example:
// EIO, or a connection that was lost. Errors such as EPERM are refusals, which every good copy would repeat.
func MayHaveChanged(err error) bool {
	switch Errno(err) {
	case 0, syscall.ENOENT, syscall.ESTALE, syscall.EEXIST, syscall.ENOTEMPTY, syscall.ENOTDIR, syscall.EISDIR,
		syscall.EPERM, syscall.EACCES, syscall.EROFS, syscall.EINVAL, syscall.ENODATA, syscall.EXDEV, syscall.EMLINK,
		syscall.ENAMETOOLONG, syscall.ELOOP, syscall.EBADF, syscall.EBADFD, syscall.EOPNOTSUPP, syscall.ENOSYS,
		syscall.ERANGE, syscall.E2BIG, syscall.EBUSY, syscall.EFBIG, syscall.ENXIO, syscall.EREMCHG:
		return false
	}
	return true
}
