package posix

import (
	"context"
	"crypto/sha256"
	"hash"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/brick/posix/checksum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

var _ xlator.File = (*file)(nil)

// fileFlags are the open(2) flags that reach the kernel. O_APPEND is done by each write.
const fileFlags = unix.O_ACCMODE | unix.O_DIRECT | unix.O_SYNC | unix.O_DSYNC | unix.O_TRUNC | unix.O_NOATIME

// A file is one open regular file.
type file struct {
	b      *brick
	in     *inode // pinned, and counted in opens, until Close
	fd     int
	direct bool   // fd has O_DIRECT
	append bool   // opened with O_APPEND
	syncs  uint32 // O_SYNC, O_DSYNC or 0, as it was opened
	reads  readQueue

	mu    sync.Mutex
	plain int // a descriptor without O_DIRECT, for I/O that is not aligned; -1: none yet; guarded by mu
}

// newFile takes over the pin of in and fd.
func (b *brick) newFile(in *inode, fd, flags int) *file {
	return &file{b: b, in: in, fd: fd, direct: flags&unix.O_DIRECT != 0, append: flags&unix.O_APPEND != 0,
		syncs: uint32(flags & unix.O_SYNC), plain: -1}
}

// Open implements xlator.Inodes. EISDIR: a directory; ELOOP: a symlink; ENXIO: another
// kind that only the client can open.
func (b *brick) Open(_ context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	in, err := b.get(q.GFID)
	if err != nil {
		return nil, err
	}
	var f *file
	var r *xlator.OpenReply
	open := func() (err error) {
		f, err = b.openFile(in, int(q.Flags))
		return err
	}
	if q.Flags&unix.O_TRUNC != 0 {
		err = b.changeData(in, checksum.Truncate(0), open)
	} else {
		err = open()
	}
	if f == nil {
		b.put(in)
		return nil, err
	}
	if err == nil {
		r, err = f.opened(q)
	}
	if err != nil {
		_ = f.Close()
		return nil, err
	}
	return r, nil
}

// openFile opens the pinned inode in and takes over the pin.
func (b *brick) openFile(in *inode, flags int) (*file, error) {
	switch in.typ {
	case fop.TypeReg:
	case fop.TypeDir:
		return nil, syscall.EISDIR
	case fop.TypeLink:
		return nil, syscall.ELOOP
	default:
		return nil, syscall.ENXIO
	}
	if b.unfitToServe(in) {
		return nil, syscall.EIO
	}
	at := flags & unix.O_APPEND
	flags = flags&fileFlags | unix.O_NOFOLLOW | unix.O_CLOEXEC
	// Under the stripe, so that an unlink of the last name either sees this open or is
	// seen by it.
	unlock := b.gfids.lock(b.gfids.of(in.gfid))
	defer unlock()
	if in.gone.Load() { // the handle may be that of another inode with its GFID by now
		return nil, syscall.ESTALE
	}
	if flags&(unix.O_ACCMODE|unix.O_TRUNC) != unix.O_RDONLY {
		b.quota.track(in)
	}
	fd, err := unix.Openat(b.dot, in.rel(), flags, 0)
	if err == syscall.EINVAL && flags&unix.O_DIRECT != 0 {
		flags &^= unix.O_DIRECT
		fd, err = unix.Openat(b.dot, in.rel(), flags, 0)
	}
	if err == syscall.ENOENT {
		return nil, syscall.ESTALE
	}
	if err != nil {
		return nil, err
	}
	in.opens.Add(1)
	return b.newFile(in, fd, flags|at), nil
}

// opened makes the answer to a successful open.
func (f *file) opened(q *fop.OpenReq) (*xlator.OpenReply, error) {
	var a fop.Iatt
	var err error
	if q.Flags&unix.O_TRUNC != 0 {
		f.written(0)
		a, err = f.after(timeC|timeM, q.Caller)
	} else {
		a, err = f.attrs()
	}
	if err != nil {
		return nil, err
	}
	r := &xlator.OpenReply{File: f}
	r.Iatt = a
	if r.Xattrs, err = f.b.want(f.in, q.Want); err != nil {
		return nil, err
	}
	if n := min(uint64(q.Content), a.Size); q.Content > 0 && q.Flags&unix.O_ACCMODE != unix.O_WRONLY {
		content := make([]byte, n)
		if k, err := f.pread(content, 0); err == nil {
			r.Content = content[:k]
		} else if !fop.IsRotten(err) {
			return nil, err
		}
	}
	return r, nil
}

// attrs is brick.attrs through the descriptor, which works whatever became of the name.
func (f *file) attrs() (fop.Iatt, error) {
	gen := f.in.gen.Load()
	var st unix.Statx_t
	if err := statFd(f.fd, &st); err != nil {
		return fop.Iatt{}, err
	}
	a := f.b.iatt(f.in, &st)
	f.in.setLast(a, gen)
	return a, nil
}

func (f *file) before() (fop.Iatt, error) {
	f.in.mu.Lock()
	a := f.in.last
	f.in.mu.Unlock()
	if a.Known() {
		return a, nil
	}
	return f.attrs()
}

func (f *file) after(which times, c *fop.Caller) (fop.Iatt, error) {
	f.b.touchBy(f.in, which, c)
	f.in.changed()
	return f.attrs()
}

// Readv implements xlator.File.
func (f *file) Readv(_ context.Context, q *fop.ReadvReq) (*fop.ReadvReply, error) {
	if f.b.down.Load() {
		return nil, syscall.ENOTCONN
	}
	if q.Off < 0 {
		return nil, syscall.EINVAL
	}
	n, waited, err := f.readInTurn(q)
	if err != nil {
		return nil, err
	}
	a, err := f.before()
	if err != nil {
		return nil, err
	}
	r := &fop.ReadvReply{N: n, Iatt: a, Waited: waited}
	if q.Lend && !f.direct {
		r.Lent, r.LentSums = f.lend()
	}
	return r, nil
}

// pread reads until buf is full or the file ends, and verifies the data if the brick keeps checksums.
func (f *file) pread(buf []byte, off int64) (int, error) {
	return f.b.readData(f.in, buf, off, f.preadRaw)
}

func (f *file) preadRaw(buf []byte, off int64) (n int, err error) {
	for n < len(buf) {
		k, err := f.preadSome(buf[n:], off+int64(n))
		if err == syscall.EINTR {
			continue
		}
		if err != nil {
			return n, err
		}
		if k == 0 {
			break
		}
		n += k
	}
	return n, nil
}

// Writev implements xlator.File.
func (f *file) Writev(ctx context.Context, q *fop.WritevReq) (*fop.WritevReply, error) {
	if f.b.down.Load() {
		return nil, syscall.ENOTCONN
	}
	if q.Off < 0 {
		return nil, syscall.EINVAL
	}
	pre, err := f.before()
	if err != nil {
		return nil, err
	}
	at := q.Off
	if (f.append || q.Flags&syscall.O_APPEND != 0) && q.Flags&fop.WriteInPlace == 0 {
		at = int64(pre.Size)
	}
	if err := f.b.syncMark(f.in, f.fd, at, &pre); err != nil {
		return nil, err
	}
	// A full disk still accepts overwrites, although these may need blocks too, for a hole or for copy-on-write.
	if need := (fop.Space{Bytes: int64(len(q.Data))}); at+need.Bytes <= int64(pre.Size) {
		f.b.drawIfFull(q.Caller, need)
	} else if err := f.b.checkSpace(q.Caller, need); err != nil {
		return nil, err
	}
	claimed, err := f.claimRange(q.Caller, &pre, at, int64(len(q.Data)))
	if err != nil {
		return nil, err
	}
	defer f.written(claimed)
	withTimes := (f.syncs|q.Flags)&unix.O_SYNC == unix.O_SYNC // these are known only afterwards, so an fsync follows
	synced := f.syncs != 0 || q.Flags&unix.O_SYNC == unix.O_DSYNC
	if synced {
		if err := f.b.beforeSync(); err != nil {
			return nil, err
		}
	}
	n, err := f.write(q)
	if synced {
		n, err = f.afterSyncedWrite(n, err)
	}
	if err != nil && n == 0 {
		f.in.changed()
		return nil, err
	}
	post, err := f.after(timeC|timeM, q.Caller)
	if err != nil {
		return nil, err
	}
	if withTimes {
		if err := f.sync(false); err != nil {
			return nil, partly(n, err)
		}
	} else if !synced && !f.direct {
		f.dirtied(ctx, at, int64(n))
	}
	return &fop.WritevReply{N: n, Pre: pre, Post: post}, nil
}

// write is pwrite with the upkeep of checksums. If that fails, nothing counts as written.
func (f *file) write(q *fop.WritevReq) (n int, err error) {
	change := checksum.Write(q.Off, q.Data)
	if f.append && q.Flags&fop.WriteInPlace == 0 {
		change = checksum.Append(q.Data)
	}
	if failed := f.b.changeData(f.in, change, func() error {
		n, err = f.pwrite(q.Data, q.Off, q.Flags)
		return partly(n, err)
	}); err == nil && failed != nil {
		return 0, partly(n, failed)
	}
	return n, err
}

// pwrite writes all of data, unless an error, which it then returns, stops it.
func (f *file) pwrite(data []byte, off int64, flags uint32) (n int, err error) {
	for {
		k, err := f.pwriteSome(data[n:], off+int64(n), flags)
		if err == syscall.EINTR {
			continue
		}
		if err != nil {
			return n, err
		}
		if n += k; n >= len(data) || k == 0 {
			return n, nil
		}
	}
}

// Fsync implements xlator.File.
func (f *file) Fsync(_ context.Context, q *fop.FsyncReq) (*fop.InodeReply, error) {
	if f.b.down.Load() {
		return nil, syscall.ENOTCONN
	}
	if err := f.sync(q.Datasync); err != nil {
		return nil, err
	}
	a, err := f.attrs()
	if err != nil {
		return nil, err
	}
	return &fop.InodeReply{Pre: a, Post: a}, nil
}

// Flush implements xlator.File; the locks that it drops are kept above.
func (f *file) Flush(context.Context, *fop.FlushReq) (*fop.Empty, error) {
	if f.b.down.Load() {
		return nil, syscall.ENOTCONN
	}
	return &fop.Empty{}, nil
}

// Lk answers EOPNOTSUPP: features/locks does the locking.
func (f *file) Lk(context.Context, *fop.LkReq) (*fop.LkReply, error) {
	return nil, syscall.EOPNOTSUPP
}

// Fallocate implements xlator.File.
func (f *file) Fallocate(_ context.Context, q *fop.FallocateReq) (*fop.InodeReply, error) {
	if f.b.down.Load() {
		return nil, syscall.ENOTCONN
	}
	const keep, punch, zeros = unix.FALLOC_FL_KEEP_SIZE, unix.FALLOC_FL_PUNCH_HOLE, unix.FALLOC_FL_ZERO_RANGE
	switch q.Mode {
	case 0, keep, keep | punch, zeros, zeros | keep:
	default:
		return nil, syscall.EOPNOTSUPP
	}
	if q.Mode&punch == 0 {
		if err := f.b.checkSpace(q.Caller, fop.Space{Bytes: min(q.Len, 1<<40)}); err != nil {
			return nil, err
		}
	}
	pre, err := f.before()
	if err != nil {
		return nil, err
	}
	if q.Mode&(punch|unix.FALLOC_FL_ZERO_RANGE) != 0 { // parts of blocks are written over
		if err := f.b.syncMark(f.in, f.fd, q.Off, &pre); err != nil {
			return nil, err
		}
	}
	claimed, err := f.claimAllocation(q, &pre)
	if err != nil {
		return nil, err
	}
	defer f.written(claimed)
	change := checksum.Fallocate(q.Off, q.Len, q.Mode&(punch|zeros) != 0, q.Mode&keep == 0)
	err = f.b.changeData(f.in, change, func() (err error) {
		for err = syscall.EINTR; err == syscall.EINTR; {
			err = unix.Fallocate(f.fd, q.Mode, q.Off, q.Len)
		}
		return err
	})
	if err != nil {
		f.in.changed()
		return nil, err
	}
	post, err := f.after(timeC|timeM, q.Caller)
	if err != nil {
		return nil, err
	}
	return &fop.InodeReply{Pre: pre, Post: post}, nil
}

// Seek implements xlator.File.
func (f *file) Seek(_ context.Context, q *fop.SeekReq) (*fop.SeekReply, error) {
	if f.b.down.Load() {
		return nil, syscall.ENOTCONN
	}
	if q.Whence != unix.SEEK_DATA && q.Whence != unix.SEEK_HOLE {
		return nil, syscall.EINVAL
	}
	off, err := f.seek(q.Off, q.Whence)
	if err != nil {
		return nil, err
	}
	return &fop.SeekReply{Off: off}, nil
}

// Rchecksum implements xlator.File.
func (f *file) Rchecksum(ctx context.Context, q *fop.RchecksumReq) (*fop.RchecksumReply, error) {
	if f.b.down.Load() {
		return nil, syscall.ENOTCONN
	}
	if q.Off < 0 || q.Len < 0 || q.Block < 0 || q.Block > 0 && q.Len/q.Block > fop.MaxChecksums {
		return nil, syscall.EINVAL
	}
	f.distrustPages()
	block := q.Block
	if block == 0 {
		block = q.Len
	}
	c := &digest{f: f, sum: sha256.New(), buf: make([]byte, min(block, 128<<10)), zero: true}
	r := &fop.RchecksumReply{}
	a, err := f.attrs()
	skipsHoles := err == nil && a.HasHoles() && q.Block > 0 && q.Block <= int64(len(c.buf))
	for r.N < q.Len {
		if skipsHoles && q.Len-r.N >= block && c.isHole(q.Off+r.N, block, int64(a.Size)) {
			r.N, r.Blocks = r.N+block, append(r.Blocks, c.ofZeros()...)
			continue
		}
		n, err := c.of(ctx, q.Off+r.N, min(block, q.Len-r.N))
		if err != nil {
			return nil, err
		}
		if r.N += n; n > 0 && q.Block > 0 {
			r.Blocks = c.sum.Sum(r.Blocks)
		}
		if n < block {
			break
		}
	}
	if r.Zero = c.zero; q.Block > 0 {
		r.SHA256 = sha256.Sum256(r.Blocks)
	} else {
		c.sum.Sum(r.SHA256[:0])
	}
	return r, nil
}

// A digest is computed block by block.
type digest struct {
	f    *file
	sum  hash.Hash // of the last block
	buf  []byte
	zero bool // all blocks so far

	holeEnd int64  // of the last hole that isHole has found
	zeroSum []byte // what ofZeros has returned
}

// isHole reports whether n bytes from off on are a hole, in a file of this size. off must not decrease between calls. A
// block that was lost is no hole (file.seek), so reading it fails.
func (c *digest) isHole(off, n, size int64) bool {
	if off >= c.holeEnd {
		if data, err := c.f.seek(off, unix.SEEK_DATA); err == nil {
			c.holeEnd = data
		} else if err == unix.ENXIO {
			c.holeEnd = size
		}
	}
	return n <= c.holeEnd-off
}

// ofZeros returns the checksum of as many zeros as buf has room for.
func (c *digest) ofZeros() []byte {
	if c.zeroSum == nil {
		clear(c.buf)
		sum := sha256.Sum256(c.buf)
		c.zeroSum = sum[:]
	}
	return c.zeroSum
}

// of computes the checksum of n bytes from off on, and returns how many there are.
func (c *digest) of(ctx context.Context, off, n int64) (had int64, err error) {
	c.sum.Reset()
	for had < n {
		if ctx.Err() != nil {
			return had, syscall.EINTR
		}
		k, err := c.f.pread(c.buf[:min(n-had, int64(len(c.buf)))], off+had)
		if err != nil {
			return had, err
		}
		if k == 0 {
			break
		}
		c.sum.Write(c.buf[:k])
		c.zero = c.zero && zero(c.buf[:k])
		had += int64(k)
	}
	return had, nil
}

// Close implements xlator.File.
func (f *file) Close() error {
	err := unix.Close(f.fd)
	f.mu.Lock()
	if f.plain >= 0 {
		unix.Close(f.plain)
		f.plain = -1
	}
	f.mu.Unlock()
	f.b.recount(f.in, -1)
	f.b.closed(f.in)
	f.b.put(f.in)
	return err
}
