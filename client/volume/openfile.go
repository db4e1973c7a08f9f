package volume

import (
	"context"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// reopener is the caller of the graph switch's own requests, whose permissions the bricks do not check.
var reopener = fop.Caller{Role: fop.Translator}

// openFile is an open file that follows the newest graph.
type openFile struct {
	s      *graphSwitch
	gfid   fop.GFID
	flags  uint32
	number uint64

	lostLocks atomic.Bool // see checkLocks

	mu     sync.Mutex // guards the fields below
	at     *handle    // where it is open
	stays  bool       // the newest graph did not have it, so only move tries again, and fops do not
	moving bool       // it is being opened on another graph
	closed bool
}

// handle is a file open on one graph. It closes when the last fop on it is done.
type handle struct {
	g    *instance // with a reference
	file xlator.File
	refs int // guarded by openFile.mu; 1 for being openFile.at

	// current ends when the file has moved on or the handle is closed. Both are guarded by openFile.mu.
	current context.Context
	leave   context.CancelFunc
	closed  sync.Once // a move may take a reference again after the program has closed the file
}

// newHandle takes over a reference to g.
func newHandle(g *instance, file xlator.File) *handle {
	p := &handle{g: g, file: file, refs: 1}
	p.current, p.leave = context.WithCancel(context.Background())
	return p
}

var _ xlator.File = (*openFile)(nil)

// newOpenFile takes over the reference to g. If that is not the newest graph any more
// the file is moved, as the files were that had been open before.
func newOpenFile(ctx context.Context, g *instance, file xlator.File, gfid fop.GFID, flags uint32) *openFile {
	flags &^= syscall.O_CREAT | syscall.O_EXCL | syscall.O_TRUNC
	f := &openFile{s: g.s, gfid: gfid, flags: flags, number: g.s.number.Add(1), at: newHandle(g, file)}
	g.s.filesMu.Lock()
	if g.s.files[gfid] == nil {
		g.s.files[gfid] = map[*openFile]bool{}
	}
	g.s.files[gfid][f] = true
	g.s.filesMu.Unlock()
	if g.s.cur.Load() != g {
		f.move(ctx)
	}
	return f
}

// move moves the file to the newest graph if it is still open.
func (f *openFile) move(ctx context.Context) {
	f.mu.Lock()
	closed := f.closed
	f.mu.Unlock()
	if !closed {
		f.release(f.follow(ctx, true))
	}
}

// use returns where the file is open, with a reference, after moving it to the newest graph if it can.
func (f *openFile) use(ctx context.Context) *handle { return f.follow(ctx, false) }

// follow implements use. With retry, it also tries to move a file that the newest graph did not have before.
func (f *openFile) follow(ctx context.Context, retry bool) *handle {
	f.mu.Lock()
	p := f.at
	p.refs++
	if f.stays && !retry || f.moving || p.g == f.s.cur.Load() {
		f.mu.Unlock()
		return p
	}
	f.moving = true // other fops go on where the file is
	f.mu.Unlock()
	defer f.release(p)

	g := f.s.use()
	file, err := f.openOn(ctx, g.top)
	if err == nil {
		defer f.release(f.moveTo(ctx, newHandle(g, file)))
	} else {
		g.drop()
	}
	stays := fop.IsGone(err) || err != nil && f.isUnlinked(ctx, p.g) // any other failure may be temporary
	f.mu.Lock()
	defer f.mu.Unlock()
	if stays && !f.stays {
		f.s.log.Warn("a deleted file that is still open keeps this mount on the old brick list until it is closed",
			"gfid", f.gfid)
	}
	f.moving, f.stays = false, stays
	f.at.refs++
	return f.at
}

func (f *openFile) isUnlinked(ctx context.Context, on *instance) bool {
	r, err := on.top.Stat(ctx, &fop.StatReq{Req: fop.Req{Caller: &reopener}, GFID: f.gfid})
	return err == nil && r.Iatt.Nlink == 0
}

func (f *openFile) hasToStay() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.stays && !f.closed
}

// moveTo switches the file to the handle now, together with its locks. If a lock cannot be taken there, or the file has
// been closed, it does not move. moveTo returns the handle that is no longer needed.
func (f *openFile) moveTo(ctx context.Context, now *handle) (left *handle) {
	changing := f.s.changing(f.gfid)
	changing.Lock()
	defer changing.Unlock()
	ctx = context.WithoutCancel(ctx) // an interrupted check would look like a lost lock, or hide one
	if err := f.takeLocks(ctx, f.at, now); err != nil {
		f.takeLocks(ctx, f.at, f.at) // otherwise closing now would release those that it did get
		return now
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return now
	}
	left, f.at = f.at, now
	left.leave()
	return left
}

// openOn opens the inode on another graph. If the volume has become read-only, what was
// open for writing can be read on, and written again when it no longer is.
func (f *openFile) openOn(ctx context.Context, top xlator.Xlator) (xlator.File, error) {
	file, err := xlator.Reopen(ctx, top.Open, f.gfid, f.flags, nil) // moveTo brings the locks
	if fop.Errno(err) != syscall.EROFS {
		return file, err
	}
	reading := f.flags&^(syscall.O_ACCMODE|syscall.O_APPEND) | syscall.O_RDONLY
	if file, err = xlator.Reopen(ctx, top.Open, f.gfid, reading, nil); err != nil {
		return nil, err
	}
	return &readOnlyFile{xlator.PassFile{Child: file}}, nil
}

// readOnlyFile is a file that was opened for writing on a volume that is read-only now.
type readOnlyFile struct{ xlator.PassFile }

func (*readOnlyFile) Writev(context.Context, *fop.WritevReq) (*fop.WritevReply, error) {
	return nil, syscall.EROFS
}

func (*readOnlyFile) Fallocate(context.Context, *fop.FallocateReq) (*fop.InodeReply, error) {
	return nil, syscall.EROFS
}

func (f *readOnlyFile) CopyFileRange(ctx context.Context, q *fop.CopyRangeReq, dst xlator.File) (*fop.CopyRangeReply,
	error) {
	if _, readOnly := dst.(*readOnlyFile); readOnly {
		return nil, syscall.EROFS
	}
	return f.Child.CopyFileRange(ctx, q, dst)
}

// release gives a reference back.
func (f *openFile) release(p *handle) {
	f.mu.Lock()
	p.refs--
	last := p.refs == 0
	if last {
		p.leave()
	}
	f.mu.Unlock()
	if last {
		p.closed.Do(func() {
			p.file.Close()
			p.g.drop()
		})
	}
}

// onFile performs a fop where the file is.
func onFile[Q, R any](ctx context.Context, f *openFile, do func(xlator.File, context.Context, Q) (R, error), q Q) (R,
	error) {
	p := f.use(ctx)
	defer f.release(p)
	if err := f.checkLocks(); err != nil {
		var none R
		return none, err
	}
	return do(p.file, ctx, q)
}

func (f *openFile) Readv(ctx context.Context, q *fop.ReadvReq) (*fop.ReadvReply, error) {
	return onFile(ctx, f, xlator.File.Readv, q)
}

func (f *openFile) Writev(ctx context.Context, q *fop.WritevReq) (*fop.WritevReply, error) {
	return onFile(ctx, f, xlator.File.Writev, q)
}

func (f *openFile) Fsync(ctx context.Context, q *fop.FsyncReq) (*fop.InodeReply, error) {
	return onFile(ctx, f, xlator.File.Fsync, q)
}

func (f *openFile) Fallocate(ctx context.Context, q *fop.FallocateReq) (*fop.InodeReply, error) {
	return onFile(ctx, f, xlator.File.Fallocate, q)
}

func (f *openFile) Seek(ctx context.Context, q *fop.SeekReq) (*fop.SeekReply, error) {
	return onFile(ctx, f, xlator.File.Seek, q)
}

func (f *openFile) Rchecksum(ctx context.Context, q *fop.RchecksumReq) (*fop.RchecksumReply, error) {
	return onFile(ctx, f, xlator.File.Rchecksum, q)
}

// Flush takes away the POSIX locks of a process that has closed the file.
func (f *openFile) Flush(ctx context.Context, q *fop.FlushReq) (*fop.Empty, error) {
	return unmoving(ctx, f, func(p *handle) (*fop.Empty, error) {
		f.s.held.Flush(f.gfid, q.Owner)
		return p.file.Flush(ctx, q)
	})
}

// CopyFileRange copies on the bricks if both files are on the same graph.
func (f *openFile) CopyFileRange(ctx context.Context, q *fop.CopyRangeReq, dst xlator.File) (*fop.CopyRangeReply,
	error) {
	d, ok := dst.(*openFile)
	if !ok {
		return nil, syscall.EXDEV
	}
	from, to := f.use(ctx), d.use(ctx)
	defer f.release(from)
	defer d.release(to)
	if from.g != to.g || f.checkLocks() != nil || d.checkLocks() != nil { // reads and writes report the loss
		return nil, syscall.EXDEV
	}
	if _, readOnly := to.file.(*readOnlyFile); readOnly {
		return nil, syscall.EROFS
	}
	return from.file.CopyFileRange(ctx, q, to.file)
}

// Close closes the file where it is.
func (f *openFile) Close() error {
	f.s.filesMu.Lock()
	if delete(f.s.files[f.gfid], f); len(f.s.files[f.gfid]) == 0 {
		delete(f.s.files, f.gfid)
	}
	f.s.filesMu.Unlock()
	f.mu.Lock()
	f.closed = true
	at := f.at
	f.mu.Unlock()
	f.release(at)
	f.s.held.Close(f.gfid, f.number)
	return nil
}
