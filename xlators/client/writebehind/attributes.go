package writebehind

import (
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// blockSize is the unit in which we assume that the bricks allocate space.
const blockSize = 4096

// The functions below predict how xlators/brick/posix changes attributes. TestAnswersAreTrue compares the two.

// safeSize is a file size that every brick's filesystem supports. Beyond it a write may fail with EFBIG.
const safeSize = 1 << 40

// written applies a write to the attributes a. It returns false if the result cannot be predicted.
//
// We do not know where a sparse file's holes are, so every write counts as filling one until the bricks reply. Too high
// a block count is the safe error: programs such as tar take a low one to mean that there is no data.
func written(a *fop.Iatt, q *fop.WritevReq, appends bool) bool {
	off := uint64(q.Off)
	if appends {
		off = a.Size
	}
	if off > max(a.Size, safeSize) || a.Mode&(syscall.S_ISUID|syscall.S_ISGID) != 0 {
		return false
	}
	upTo := func(end uint64) uint64 { return (end + blockSize - 1) / blockSize * (blockSize / 512) }
	end := off + uint64(len(q.Data))
	a.Size = max(a.Size, end)
	a.Blocks = max(a.Blocks, min(upTo(a.Size), a.Blocks+upTo(end)-upTo(off-off%blockSize)))
	changedAt(a, q.Caller, true)
	return true
}

// changedAt advances an inode's ctime, and with data its mtime, to the caller's clock, as the bricks do.
func changedAt(a *fop.Iatt, c *fop.Caller, data bool) {
	if data {
		a.Mtime = fop.MtimeAfter(a.Ctime, a.Mtime, c.Time)
	}
	a.Ctime = a.Ctime.Later(c.Time)
}

// simple are the attributes whose change has no effect on others.
const simple = fop.SetMode | fop.SetUID | fop.SetGID | fop.SetAtime | fop.SetMtime

// setattr applies q to the attributes a. It returns false if the result cannot be predicted.
func setattr(a *fop.Iatt, q *fop.SetattrReq) bool {
	const special = syscall.S_ISUID | syscall.S_ISGID | syscall.S_ISVTX
	if a.Type != fop.TypeReg && !a.IsDir() || q.Valid&^simple != 0 || (a.Mode|q.Mode)&special != 0 ||
		q.Atime.Nsec > 999_999_999 || q.Mtime.Nsec > 999_999_999 {
		return false
	}
	q.Apply(a)
	changedAt(a, q.Caller, false)
	return true
}
