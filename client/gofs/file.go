package gofs

import (
	"cmp"
	"context"
	"io"
	"io/fs"
	"math"
	"os"
	"sync/atomic"
	"syscall"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// maxIO is how many bytes one request reads or writes.
const maxIO = 1 << 20

// SeekData and SeekHole make File.Seek find the next data or hole from an offset on, as lseek(2) does. Beyond the last
// data, SeekData fails with ENXIO.
const SeekData, SeekHole = 3, 4

// A File is an open file or directory. It stays open until its Close or the Volume's, even if it is unreachable for the
// garbage collector.
//
// There is no page cache, so a read usually costs a round trip: use io.Copy, or buffers of up to 1 MiB.
type File struct {
	open *openFile
	ctx  context.Context
}

// openFile is what the Files from one OpenFile share.
type openFile struct {
	conn   *conn
	manner *manner
	name   string
	flag   int
	gfid   fop.GFID
	file   xlator.File // nil for a directory
	dir    xlator.Dir  // nil for a file
	owner  fop.LkOwner

	beside fop.GFID    // the original of CreateBeside
	shares atomic.Bool // a copy into it has shared blocks

	calls           gate
	locked, flocked atomic.Bool // it may hold a lock on a range, or a flock

	turn    chan struct{} // has a token during a call that uses the fields below, and that may pause
	offset  int64
	listing listing
}

// WithContext returns the same open file, with its offset and locks, but with ctx for its calls.
func (f *File) WithContext(ctx context.Context) *File {
	if f == nil {
		return nil
	}
	return &File{f.open, ctx}
}

// Name returns the name by which the file was opened.
func (f *File) Name() string {
	if f == nil || f.open == nil {
		return ""
	}
	return f.open.name
}

func (f *File) isValid() bool { return f != nil && f.open != nil && f.ctx != nil }

// attempt makes a call on the file, even if its context has ended.
func (f *File) attempt(op string, do func(call) error) error {
	if !f.isValid() {
		return pathError(op, f.Name(), fs.ErrInvalid)
	}
	return pathError(op, f.Name(), f.open.calls.admit(f.call(), do))
}

// do makes a call on the file.
func (f *File) do(op string, do func(call) error) error {
	return f.attempt(op, func(c call) error {
		if c.ctx.Err() != nil {
			return syscall.EINTR
		}
		return do(c)
	})
}

// inTurn is do for a call that uses the file's position.
func (f *File) inTurn(op string, do func(call) error) error {
	return f.do(op, func(c call) error {
		select {
		case f.open.turn <- struct{}{}:
			defer func() { <-f.open.turn }()
			return do(c)
		case <-c.ctx.Done():
			return syscall.EINTR
		}
	})
}

// onInode is Volume.onInode for an open file.
func (f *File) onInode(op string, act action) error {
	return f.do(op, func(c call) error {
		a, err := c.stat(f.open.gfid)
		if err != nil {
			return err
		}
		return act(c, &a)
	})
}

// Read implements io.Reader. It fills p unless the file ends.
func (f *File) Read(p []byte) (n int, err error) {
	err = f.inTurn("read", func(c call) (err error) {
		n, err = f.open.read(c, p, f.open.offset)
		if f.open.offset += int64(n); n > 0 && err == io.EOF {
			return nil
		}
		return err
	})
	return n, err
}

// ReadAt implements io.ReaderAt.
func (f *File) ReadAt(p []byte, off int64) (n int, err error) {
	err = f.do("read", func(c call) (err error) {
		n, err = f.open.read(c, p, off)
		return err
	})
	return n, err
}

// checkIO returns the error for using a range of the file. allowed says whether it is open for that use.
func (f *openFile) checkIO(allowed bool, off, length int64) error {
	switch {
	case !allowed:
		return syscall.EBADF
	case f.file == nil:
		return syscall.EISDIR
	case off < 0 || length < 0 || off > math.MaxInt64-length:
		return fs.ErrInvalid
	}
	return nil
}

func (f *openFile) read(c call, p []byte, off int64) (n int, err error) {
	if err := f.checkIO(f.isReadable(), off, int64(len(p))); err != nil {
		return 0, err
	}
	for n < len(p) {
		if c.ctx.Err() != nil {
			return n, syscall.EINTR
		}
		piece := p[n:min(len(p), n+maxIO)]
		r, err := f.file.Readv(c.ctx, &fop.ReadvReq{Req: c.req(), Off: off + int64(n), Buf: piece})
		if err != nil {
			return n, err
		}
		if n += r.N; r.N < len(piece) {
			return n, io.EOF
		}
	}
	return n, nil
}

// WriteTo implements io.WriterTo, so that io.Copy reads in large pieces.
func (f *File) WriteTo(w io.Writer) (total int64, err error) {
	for buf := make([]byte, 16<<10); ; {
		n, err := f.Read(buf)
		if err == io.EOF {
			return total, nil
		} else if err != nil {
			return total, err
		}
		written, err := w.Write(buf[:n])
		if total += int64(written); err != nil || written < n {
			return total, cmp.Or(err, io.ErrShortWrite)
		}
		if n < len(buf) {
			return total, nil
		} else if n < maxIO {
			buf = make([]byte, min(8*n, maxIO))
		}
	}
}

// Write implements io.Writer. With O_APPEND, up to 1 MiB is appended in one piece, whatever other clients do.
func (f *File) Write(p []byte) (n int, err error) {
	err = f.inTurn("write", func(c call) (err error) {
		n, err = f.open.write(c, p, &f.open.offset)
		return err
	})
	return n, err
}

// WriteString is Write for a string.
func (f *File) WriteString(s string) (int, error) { return f.Write([]byte(s)) }

// WriteAt implements io.WriterAt. It fails for a file that was opened with O_APPEND.
func (f *File) WriteAt(p []byte, off int64) (n int, err error) {
	err = f.do("write", func(c call) (err error) {
		if f.open.has(os.O_APPEND) {
			return fs.ErrInvalid
		}
		n, err = f.open.write(c, p, &off)
		return err
	})
	return n, err
}

// write writes at *off, and moves that to the end of what it has written.
func (f *openFile) write(c call, p []byte, off *int64) (n int, err error) {
	if err := f.checkIO(f.isWritable(), *off, int64(len(p))); err != nil {
		return 0, err
	}
	for n < len(p) {
		if c.ctx.Err() != nil {
			return n, syscall.EINTR
		}
		r, err := f.file.Writev(c.ctx, &fop.WritevReq{Req: c.req(), Off: *off, Data: p[n:min(len(p), n+maxIO)]})
		if c.changed(r, err) != nil || r.N == 0 {
			return n, cmp.Or(err, error(syscall.ENOSPC))
		}
		if n, *off = n+r.N, *off+int64(r.N); f.has(os.O_APPEND) && r.Post.Known() {
			*off = int64(r.Post.Size)
		}
	}
	return n, nil
}

// Seek implements io.Seeker, and also takes SeekData and SeekHole. A directory can only go back to its start.
func (f *File) Seek(offset int64, whence int) (at int64, err error) {
	err = f.inTurn("seek", func(c call) error {
		to, err := f.open.locate(c, offset, whence)
		if err != nil || to < 0 {
			return cmp.Or(err, fs.ErrInvalid)
		}
		at, f.open.offset, f.open.listing = to, to, listing{}
		return nil
	})
	return at, err
}

// locate returns the offset that Seek asks for.
func (f *openFile) locate(c call, offset int64, whence int) (int64, error) {
	switch {
	case f.dir != nil && (offset != 0 || whence != io.SeekStart):
		return 0, syscall.EISDIR
	case whence == io.SeekStart:
		return offset, nil
	case whence == io.SeekCurrent:
		return f.offset + offset, nil
	case whence == io.SeekEnd:
		a, err := c.stat(f.gfid)
		return int64(a.Size) + offset, err
	case whence != SeekData && whence != SeekHole || offset < 0:
		return 0, fs.ErrInvalid
	}
	r, err := f.file.Seek(c.ctx, &fop.SeekReq{Req: c.req(), Off: offset, Whence: whence})
	if err != nil {
		return 0, err
	}
	return r.Off, nil
}

// Truncate sets the size of a file that is open for writing. If the file grows, the new part is a hole.
func (f *File) Truncate(size int64) error {
	return f.do("truncate", func(c call) error {
		o := f.open
		if err := o.checkIO(o.isWritable(), size, 0); err != nil {
			return err
		}
		if o.locked.Load() || o.flocked.Load() {
			c.ctx = recovery.UnderLocks(c.ctx, o.file)
		}
		q := &fop.TruncateReq{Req: c.req(), GFID: o.gfid, Size: uint64(size)}
		q.Caller = &fop.Caller{PID: q.Caller.PID, Time: q.Caller.Time} // the permission was checked at the open
		return c.changed(c.graph.Truncate(c.ctx, q))
	})
}

// Sync makes a file's data and attributes durable, or the names in a directory. If a change has been lost it fails, but
// only once for each File: a Sync that succeeds after EIO does not bring the data back.
func (f *File) Sync() error {
	return f.do("sync", func(c call) (err error) {
		if q := (&fop.FsyncReq{Req: c.req()}); f.open.dir != nil {
			_, err = f.open.dir.Fsync(c.ctx, q)
		} else {
			_, err = f.open.file.Fsync(c.ctx, q)
		}
		return err
	})
}

// Close interrupts the file's waiting calls, waits until the servers have its writes (but see Options.WriteBack), and
// releases its locks. The file is closed even if that fails; the Volume then keeps trying to send the writes.
func (f *File) Close() error {
	if !f.isValid() {
		return pathError("close", f.Name(), fs.ErrInvalid)
	}
	o := f.open
	return pathError("close", o.name, o.conn.calls.admit(f.call(), func(c call) error {
		if !o.calls.close() {
			return fs.ErrClosed
		}
		return o.release(c)
	}))
}

// release closes the graph's file, once no call can use it.
func (f *openFile) release(c call) error {
	c.files.Delete(f)
	if f.dir != nil {
		return f.dir.Close()
	}
	var err error
	// Closing would end the locks too, but without waiting for the bricks, or saying whether they had been lost.
	if f.flocked.Load() {
		err = f.unlock(c, Lock{Flock: true})
	}
	if f.locked.Load() {
		err = cmp.Or(err, f.unlock(c, Lock{}))
	}
	_, unsent := f.file.Flush(c.ctx, &fop.FlushReq{Req: c.req(), Owner: f.owner, NoLocks: true})
	return cmp.Or(err, unsent, f.file.Close())
}
