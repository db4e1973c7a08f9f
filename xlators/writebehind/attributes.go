package writebehind

import (
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// blockSize is the size of the blocks in which disks give room.
const blockSize = 4096

// The functions below say in advance what xlators/posix does to attributes. TestAnswersAreTrue compares the two.

// safeSize is a size that a file can have on each brick's filesystem. Beyond it a write may fail with EFBIG.
const safeSize = 1 << 40

// written makes a the attributes after a write, as the bricks will have them. false: that cannot be told.
//
// It is not known where a file's holes are. Programs such as tar take too few blocks for missing data. So each write to
// such a file counts as one into a hole, until the bricks have it.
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

// changedAt moves the times of a changed inode, as the bricks do: to the client's clock.
func changedAt(a *fop.Iatt, c *fop.Caller, data bool) {
	if data {
		a.Mtime = fop.MtimeAfter(a.Ctime, a.Mtime, c.Time)
	}
	a.Ctime = a.Ctime.Later(c.Time)
}

// simple are the attributes whose change has no effect on others.
const simple = fop.SetMode | fop.SetUID | fop.SetGID | fop.SetAtime | fop.SetMtime

// setattr makes a the attributes after q. false: that cannot be told.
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
