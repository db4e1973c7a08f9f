package posix

import (
	"encoding/binary"
	"fmt"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/disk/usagefile"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A brick with option size-limit counts what it stores, shows the limit in Statfs, and answers EDQUOT beyond it.
//
// Copies that counted differently would refuse different writes. So the count does not depend on the filesystem: an
// inode costs one block, and a file the blocks that it has up to its end. Healers and migrations are counted, and never
// refused.
//
// The count is saved once a second, and may be off after a crash. So each start counts again while the brick serves.
// A brick without a limit counts nothing, until it gets one or is asked to (Count).
// In a file with holes, blocks that XFS keeps behind the end cannot be told from data. It frees them at a close, or
// within five minutes. So the parts with such files are counted again for a while.

const (
	block      = 4096
	doubtEvery = 3 * time.Minute
	doubtTimes = 3
	// usageFile, in .glusterfs, has the parts of the count, 8 bytes each.
	usageFile = usagefile.Name
)

// usage is the count, in bytes.
type usage struct {
	limit   atomic.Int64          // 0: there is none
	begun   atomic.Bool           // changes are counted
	ended   atomic.Pointer[error] // how the count of what was there before has ended; nil: it has not
	used    atomic.Int64          // the sum of parts
	claimed atomic.Int64          // by changes under way
	parts   [256]atomic.Int64     // by the GFIDs' first byte; changed under the stripe of such a GFID
	doubts  [256]atomic.Int32     // how many times more a part is to be counted again
	unsaved atomic.Bool
}

func (u *usage) add(part byte, n int64) {
	if n != 0 {
		u.parts[part].Add(n)
		u.used.Add(n)
		u.unsaved.Store(true)
	}
}

func wholeBlocks(n uint64) int64 { return int64(min(n, 1<<60)+block-1) / block * block }

// costOf is what an inode counts for. Blocks behind a file's end come and go as XFS likes.
func costOf(st *unix.Statx_t) int64 {
	if typeOf(st) != fop.TypeReg {
		return block
	}
	return block + wholeBlocks(min(st.Size, st.Blocks*512))
}

// SetLimit gives a translator that New made a limit in bytes, or changes it. A limit is never taken away.
func SetLimit(x xlator.Xlator, limit int64) {
	if b, ok := x.(*brick); ok && limit > 0 {
		b.beginCounting()
		b.usage.limit.Store(limit)
	}
}

// Usage returns how many bytes a translator that New made stores, and may store. Both are 0 if it has no limit.
func Usage(x xlator.Xlator) (used, limit uint64) {
	if b, ok := x.(*brick); ok && b.usage.isLimited() {
		return uint64(max(b.usage.used.Load(), 0)), uint64(b.usage.limit.Load())
	}
	return 0, 0
}

// Count has a translator that New made count what it stores, also without a limit, and returns the bytes so far.
// whole says that it has seen every inode. A volume needs that before it can be given a size that its files fit in.
func Count(x xlator.Xlator) (used uint64, whole bool, err error) {
	b, ok := x.(*brick)
	if !ok {
		return 0, false, syscall.ENOTSUP
	}
	b.beginCounting()
	if ended := b.usage.ended.Load(); ended != nil {
		whole, err = *ended == nil, *ended
	}
	return uint64(max(b.usage.used.Load(), 0)), whole, err
}

func (u *usage) isLimited() bool { return u.limit.Load() > 0 }

// free returns how many bytes of the limit are neither used nor claimed, including granted ones. It can be negative.
func (u *usage) free() int64 { return u.limit.Load() - u.claimed.Load() - u.used.Load() }

// claim keeps n bytes for a change, or answers EDQUOT. unclaim must follow, when the change is counted.
func (b *brick) claim(c *fop.Caller, n int64) error {
	u := &b.usage
	if n == 0 {
		return nil
	}
	for {
		u.claimed.Add(n) // also without a limit, which may come before unclaim
		short := b.grants.total[limitBytes].Load() - u.free()
		if !u.isLimited() || short <= 0 || exempt(c) || b.grants.draw(c, limitBytes, n) {
			return nil
		}
		if u.claimed.Add(-n); !b.grants.recall(limitBytes, short) {
			return syscall.EDQUOT
		}
	}
}

func (b *brick) unclaim(n int64) {
	if n != 0 {
		b.usage.claimed.Add(-n)
	}
}

// claimRange claims what n bytes at off may add to the file. written must follow, with what it returns.
func (f *file) claimRange(c *fop.Caller, pre *fop.Iatt, off, n int64) (claimed int64, err error) {
	if !f.b.usage.begun.Load() || n <= 0 || off < 0 {
		return 0, nil
	}
	begin, end := off/block*block, wholeBlocks(uint64(off)+uint64(n))
	if !pre.HasHoles() {
		begin = max(begin, wholeBlocks(pre.Size))
	}
	if pre.HasHoles() || off > int64(pre.Size) {
		f.b.usage.doubts[f.in.gfid[0]].Store(doubtTimes)
	}
	claimed = max(end-begin, 0)
	if err = f.b.claim(c, claimed); err == nil {
		return claimed, nil
	}
	if hole, e := unix.Seek(f.fd, off, unix.SEEK_HOLE); e == nil && hole-off >= n {
		return 0, nil // a full volume still lets programs write over what they have
	}
	return 0, err
}

// claimAllocation is claimRange for Fallocate. Blocks behind a file's end are not counted, so programs get none.
func (f *file) claimAllocation(q *fop.FallocateReq, pre *fop.Iatt) (claimed int64, err error) {
	switch {
	case !f.b.usage.isLimited() || q.Mode&unix.FALLOC_FL_PUNCH_HOLE != 0:
		return 0, nil
	case q.Mode&unix.FALLOC_FL_KEEP_SIZE != 0 && q.Len > int64(pre.Size)-q.Off && !exempt(q.Caller):
		return 0, syscall.EOPNOTSUPP
	}
	return f.claimRange(q.Caller, pre, q.Off, q.Len)
}

func exempt(c *fop.Caller) bool { return c != nil && c.Role != fop.Program }

// written counts the file anew after a change of its data.
func (f *file) written(claimed int64) {
	f.b.recount(f.in, f.fd)
	f.b.quota.end(f.in, f.fd)
	f.b.unclaim(claimed)
}

// recount counts a regular file anew. fd is open on it, or -1.
func (b *brick) recount(in *inode, fd int) {
	if !b.usage.begun.Load() {
		return
	}
	defer b.gfids.lock(b.gfids.of(in.gfid))()
	var st unix.Statx_t
	if !in.gone.Load() && (fd >= 0 && statFd(fd, &st) == nil || statAt(b.dot, in.rel(), &st) == nil) {
		b.charge(in, costOf(&st))
	}
}

// charge makes cost what an inode counts for; 0: it is gone. in's stripe is held.
func (b *brick) charge(in *inode, cost int64) {
	if b.usage.begun.Load() {
		b.usage.add(in.gfid[0], cost-in.cost)
		in.cost = cost
	}
}

// limited returns the disk's numbers as those of a disk with the size of the limit.
func (u *usage) limited(disk *fop.StatfsReply) *fop.StatfsReply {
	if !u.isLimited() {
		return disk
	}
	limit := u.limit.Load()
	all, free := uint64(limit/block), uint64(min(max(limit-u.used.Load(), 0), limit)/block)
	inodes := min(free, disk.Ffree)
	return &fop.StatfsReply{Bsize: block, Frsize: block, Blocks: all, Bfree: free,
		Bavail: min(free, disk.Bavail*disk.Frsize/block), Files: min(all, disk.Files), Ffree: inodes, Favail: inodes,
		Namemax: disk.Namemax}
}

// beginCounting starts from the saved count, if there is one. It does nothing the second time.
func (b *brick) beginCounting() {
	if b.usage.begun.Swap(true) {
		return
	}
	for i, n := range usagefile.Read(b.dir) {
		b.usage.add(byte(i), n)
	}
	b.wg.Go(b.keepCounting)
}

// keepCounting counts everything, and then the parts that are in doubt, until the brick is closed.
func (b *brick) keepCounting() {
	b.countAll()
	for {
		select {
		case <-b.done:
			return
		case <-time.After(doubtEvery):
		}
		for part := range b.usage.doubts {
			if left := &b.usage.doubts[part]; left.Load() > 0 && b.countPart(byte(part)) == nil {
				left.Add(-1)
			}
		}
	}
}

// saveUsage writes the count. A failure is put right by the next start.
func (b *brick) saveUsage() {
	if !b.usage.unsaved.Swap(false) {
		return
	}
	var text []byte
	for i := range b.usage.parts {
		text = binary.BigEndian.AppendUint64(text, uint64(b.usage.parts[i].Load()))
	}
	if fd, err := unix.Openat(b.dot, usageFile, unix.O_CREAT|unix.O_WRONLY|unix.O_CLOEXEC, 0600); err == nil {
		_, _ = unix.Pwrite(fd, text, 0)
		unix.Close(fd)
	}
}

// countAll counts what is on the disk, until it is done or the brick is closed.
func (b *brick) countAll() {
	for part := range b.usage.parts {
		select {
		case <-b.done:
			return
		default:
		}
		if err := b.countPart(byte(part)); err != nil {
			b.log.Warn("cannot measure the brick's usage; its size limit may be inaccurate",
				"brick", b.dir, "error", err)
			b.usage.ended.Store(&err)
			return
		}
	}
	b.usage.ended.Store(new(error))
}

// countPart counts the inodes whose GFIDs begin with part. Their changes wait meanwhile, so they are read once before.
func (b *brick) countPart(part byte) error {
	found := false
	err := b.eachInode(part, func(fop.GFID, *unix.Statx_t) { found = true })
	if err != nil || !found && b.usage.parts[part].Load() == 0 {
		return err
	}
	defer b.gfids.lock(b.gfids.ofPart(part)...)()
	var sum int64
	err = b.eachInode(part, func(g fop.GFID, st *unix.Statx_t) {
		sum += costOf(st)
		if in := b.table.pin(g); in != nil {
			in.cost = costOf(st)
			b.put(in)
		}
	})
	if err == nil {
		b.usage.add(part, sum-b.usage.parts[part].Load())
	}
	return err
}

// eachInode calls f for the handles, parked ones too, whose GFIDs begin with part. The root is left out.
func (b *brick) eachInode(part byte, f func(fop.GFID, *unix.Statx_t)) error {
	top, dirs := fmt.Sprintf("%02x/", part), []string{"unlink/"}
	entries, err := os.ReadDir(b.dotPath + "/" + top)
	for _, e := range entries {
		dirs = append(dirs, top+e.Name()+"/")
	}
	for i := 0; i < len(dirs) && err == nil; i++ {
		entries, err = os.ReadDir(b.dotPath + "/" + dirs[i])
		for _, e := range entries {
			var st unix.Statx_t
			g, err := fop.ParseGFID(e.Name())
			if err == nil && g[0] == part && g != fop.RootGFID && statAt(b.dot, dirs[i]+e.Name(), &st) == nil {
				f(g, &st)
			}
		}
	}
	return err
}
