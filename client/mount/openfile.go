package mount

import (
	"context"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// reopener opens files again on a new graph. The bricks do not ask whether it may: the program's open was allowed.
var reopener = fop.Caller{Role: fop.Translator}

// openFile is an open file that follows the newest generation.
type openFile struct {
	s      *graphSwitch
	gfid   fop.GFID
	flags  uint32
	number uint64
	// unusedCopy: the last copy may have become whole, but the file has not moved there.
	unusedCopy atomic.Bool

	mu     sync.Mutex
	at     *handle       // where it is open
	stays  bool          // it could not move: it has no name (nameless.go)
	scarce bool          // it stays since too few of its bricks have it (nameless_scarce.go)
	paused chan struct{} // not nil: it is being copied, and fops wait until the channel is closed
	moving bool          // it is being opened on another generation
	closed bool
	// A copy has failed so often, and is not tried before nextCopy: programs wait for each.
	failedCopies int
	nextCopy     time.Time
}

// handle is a file open on one generation. It closes when the last fop on it is done.
type handle struct {
	g    *generation // with a reference
	file xlator.File
	refs int // guarded by openFile.mu; 1 for being openFile.at

	// current ends when the file has moved on, is paused, or the handle is closed. Both are guarded by openFile.mu.
	current context.Context
	leave   context.CancelFunc
	closed  sync.Once // a move may take a reference again after the program has closed the file
}

// newHandle takes over a reference to g.
func newHandle(g *generation, file xlator.File) *handle {
	p := &handle{g: g, file: file, refs: 1}
	p.current, p.leave = context.WithCancel(context.Background())
	return p
}

var _ xlator.File = (*openFile)(nil)

// newOpenFile takes over the reference to g. If that is not the newest generation any more
// the file is moved, as the files were that had been open before.
func newOpenFile(ctx context.Context, g *generation, file xlator.File, gfid fop.GFID, flags uint32) *openFile {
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

// move moves the file to the newest generation if it is still open.
func (f *openFile) move(ctx context.Context) {
	f.mu.Lock()
	closed := f.closed
	f.mu.Unlock()
	if !closed {
		f.release(f.use(ctx))
	}
}

// use returns where the file is open, after moving it to the newest generation.
func (f *openFile) use(ctx context.Context) *handle {
	f.mu.Lock()
	for f.paused != nil {
		over := f.paused
		f.mu.Unlock()
		<-over
		f.mu.Lock()
	}
	if f.stays || f.moving || f.at.g == f.s.cur.Load() {
		defer f.mu.Unlock()
		f.at.refs++
		return f.at
	}
	f.moving = true // other fops go on where the file is
	old := f.at.g
	old.refs.Add(1)
	defer old.drop()
	f.mu.Unlock()

	g := f.s.use()
	file, err := f.reopen(ctx, g.top)
	if err != nil {
		scarce := isScarceOn(ctx, g.top, f.gfid) && hasNoName(ctx, old.top, f.gfid)
		g.drop()
		f.mu.Lock()
		defer f.mu.Unlock()
		f.moving, f.stays, f.scarce = false, scarce || fop.IsGone(err), scarce // anything else may pass
		f.at.refs++
		return f.at
	}
	left, _ := moveTo(ctx, []*openFile{f}, []*handle{newHandle(g, file)}) // if it fails, the next fop tries again
	f.mu.Lock()
	f.moving = false
	f.at.refs++
	p := f.at
	f.mu.Unlock()
	f.release(left[0])
	return p
}

// moveTo has files of one inode used on another generation, where they were opened as now, with all their locks. If a
// lock cannot be taken there, none moves. It returns for each file the handle that is not needed any more.
func moveTo(ctx context.Context, files []*openFile, now []*handle) (left []*handle, err error) {
	changing := files[0].s.changing(files[0].gfid)
	changing.Lock()
	defer changing.Unlock()
	for i, f := range files {
		if err := f.takeLocks(ctx, now[i]); err != nil {
			for _, f := range files[:i+1] {
				f.takeLocks(ctx, f.at) // else those that were taken would go with the new handles
			}
			return now, err
		}
	}
	for i, f := range files {
		left = append(left, f.replace(now[i]))
	}
	return left, nil
}

// replace has the file used through now, and returns the handle that it had. A file that has been closed returns now.
func (f *openFile) replace(now *handle) (left *handle) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return now
	}
	left, f.at, f.stays, f.scarce = f.at, now, false, false
	f.unusedCopy.Store(false)
	left.leave()
	return left
}

// reopen opens the file on another graph. errHalf: that has only half a copy of it.
func (f *openFile) reopen(ctx context.Context, top xlator.Xlator) (xlator.File, error) {
	file, err := f.openOn(ctx, top)
	if err != nil {
		return nil, err
	}
	if err := checkWhole(ctx, top, f.gfid); err != nil {
		file.Close()
		return nil, err
	}
	return file, nil
}

// openOn opens the inode on another graph. If the volume has become read-only, what was
// open for writing can be read on, and written again when it no longer is.
func (f *openFile) openOn(ctx context.Context, top xlator.Xlator) (xlator.File, error) {
	q := &fop.OpenReq{Req: fop.Req{Caller: &reopener}, GFID: f.gfid, Flags: f.flags}
	r, err := top.Open(ctx, q)
	if err == nil {
		return r.File, nil
	}
	if fop.Errno(err) != syscall.EROFS {
		return nil, err
	}
	q.Flags = f.flags&^(syscall.O_ACCMODE|syscall.O_APPEND) | syscall.O_RDONLY
	if r, err = top.Open(ctx, q); err != nil {
		return nil, err
	}
	return &readOnlyFile{xlator.PassFile{Child: r.File}}, nil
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

// CopyFileRange copies on the bricks if both files are on the same generation.
func (f *openFile) CopyFileRange(ctx context.Context, q *fop.CopyRangeReq, dst xlator.File) (*fop.CopyRangeReply,
	error) {
	d, ok := dst.(*openFile)
	if !ok {
		return nil, syscall.EXDEV
	}
	from, to := f.use(ctx), d.use(ctx)
	defer f.release(from)
	defer d.release(to)
	if from.g != to.g {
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
