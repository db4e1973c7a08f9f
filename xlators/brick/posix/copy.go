package posix

import (
	"context"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/brick/posix/checksum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

const (
	// copyStep is how many bytes are copied at a time. Other changes of the range wait that long.
	copyStep = 32 << 20
	// verifiedStep is the same for data that has to be read first.
	verifiedStep = 4 << 20
	// sharingCost is a generous guess of how many shared bytes take one byte of the filesystem's metadata.
	sharingCost = 64
)

// A copying is one CopyFileRange. The two files share their blocks if the filesystem can do that, as XFS and btrfs can.
// Otherwise the kernel copies the data.
type copying struct {
	from, to *file
	src, dst int64 // the offsets of the next step
	shared   int64 // bytes
}

// CopyFileRange implements xlator.File. EXDEV: dst is not a File of this brick.
func (f *file) CopyFileRange(ctx context.Context, q *fop.CopyRangeReq, dst xlator.File) (*fop.CopyRangeReply, error) {
	to, ok := dst.(*file)
	if !ok || to.b != f.b {
		return nil, syscall.EXDEV
	}
	if f.b.down.Load() {
		return nil, syscall.ENOTCONN
	}
	if q.Off < 0 || q.DstOff < 0 || q.Len < 0 {
		return nil, syscall.EINVAL
	}
	from, err := f.attrs()
	if err != nil {
		return nil, err
	}
	length := max(min(q.Len, int64(from.Size)-q.Off), 0)
	if err := f.b.checkSpace(q.Caller, f.b.spaceToCopy(q, length)); err != nil {
		return nil, err
	}
	pre, err := to.before()
	if err != nil {
		return nil, err
	}
	if err := f.b.syncMark(to.in, to.fd, q.DstOff, &pre); err != nil {
		return nil, err
	}
	claimed, err := to.claimRange(q.Caller, &pre, q.DstOff, length)
	if err != nil {
		return nil, err
	}
	defer to.written(claimed)
	c := &copying{from: f, to: to, src: q.Off, dst: q.DstOff}
	done, err := c.run(ctx, length)
	if err != nil && done == 0 {
		to.in.changed() // the step that failed may have copied a part
		return nil, err
	}
	post, err := to.after(timeC|timeM, q.Caller)
	if err != nil {
		return nil, err
	}
	return &fop.CopyRangeReply{N: done, Shared: min(c.shared, done), Pre: pre, Post: post}, nil
}

// spaceToCopy returns the free space that a copy of n bytes needs to begin.
func (b *brick) spaceToCopy(q *fop.CopyRangeReq, n int64) fop.Space {
	if n = min(n, 1<<30); b.shares.Load() && q.Off%block == 0 && q.DstOff%block == 0 {
		n /= sharingCost
	}
	return fop.Space{Bytes: n}
}

// run copies n bytes, and returns how many it has copied when the source ends or an error occurs.
func (c *copying) run(ctx context.Context, n int64) (done int64, _ error) {
	for done < n {
		shared := c.shared
		step, err := c.step(min(n-done, copyStep))
		if err != nil || step == 0 {
			return done, err
		}
		if c.shared-shared < step {
			c.to.dirtied(ctx, c.dst, step)
		}
		c.src, c.dst, done = c.src+step, c.dst+step, done+step
	}
	return done, nil
}

// step copies up to n bytes, with their checksums if the brick has any.
func (c *copying) step(n int64) (int64, error) {
	b := c.from.b
	b.sums.gate.RLock()
	defer b.sums.gate.RUnlock()
	from, to := b.sumsOf(c.from.in), b.sumsOf(c.to.in)
	if from == nil {
		return c.inKernel(n)
	}
	done, err := from.CopyTo(to, c.src, c.dst, n, func(n int64) error {
		copied, err := c.inKernel(n)
		if err == nil && copied < n { // the source has been cut behind our back
			return syscall.EIO
		}
		return err
	})
	if done > 0 || err != nil {
		return done, err
	}
	return c.verified(from, to, min(n, verifiedStep))
}

// verified is step for data whose checksums have to be computed. It reads and verifies the source first.
func (c *copying) verified(from, to *checksum.File, n int64) (int64, error) {
	buf, changes := c.from.b.pool.Get(int(n)), from.Changes()
	defer buf.Free()
	got, err := from.Read(buf.B, c.src, c.from.preadRaw)
	if err != nil || got == 0 {
		return 0, err
	}
	return int64(got), to.Change(checksum.Write(c.dst, buf.B[:got]), func() error {
		copied, err := c.inKernel(int64(got))
		if err != nil || copied == int64(got) && from.Changes() == changes {
			return err
		}
		// The kernel may have copied something other than what the new checksums describe.
		_, err = c.to.pwrite(buf.B[:got], c.dst, fop.WriteInPlace)
		return partly(1, err)
	})
}

// inKernel shares or copies n bytes, which must not be 0, or fewer if the source ends.
//
// copy_file_range(2) would share the blocks too, but does not say whether it has. It also takes over after any error of
// the ioctl, such as for a range that is not aligned.
func (c *copying) inKernel(n int64) (done int64, _ error) {
	if unix.IoctlFileCloneRange(c.to.fd, &unix.FileCloneRange{Src_fd: int64(c.from.fd), Src_offset: uint64(c.src),
		Src_length: uint64(n), Dest_offset: uint64(c.dst)}) == nil {
		c.from.b.shares.Store(true)
		c.shared += n
		return n, nil
	}
	for done < n {
		copied, err := unix.CopyFileRange(c.from.fd, new(c.src+done), c.to.fd, new(c.dst+done), int(n-done), 0)
		if err == unix.EINTR {
			continue
		} else if err != nil || copied == 0 {
			return done, partly(int(done), err)
		}
		done += int64(copied)
	}
	return done, nil
}
