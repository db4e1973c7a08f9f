package recovery

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// An openFile is a file that is open through the translator.
type openFile struct {
	Handle
	t      *translator
	n      *heldInode
	number uint64
	users  atomic.Int32 // its program, and calls of inodeTable.eachFile; the last one closes the graph's file
	// lostLock is set while a lock of the file is known to be lost. Its writes then fail at once, and are not buffered.
	lostLock atomic.Bool
}

// newFile wraps a file of the graph.
func (t *translator) newFile(child xlator.File, g fop.GFID, a *fop.Iatt, flags uint32) *openFile {
	f := &openFile{t: t, n: t.table.hold(g, a), number: t.table.requests.Add(1)}
	f.Inode, f.File, f.Flags = &f.n.Inode, child, flags
	f.users.Store(1)
	t.c.Opened(&f.Handle)
	t.c.memory.NoteOpened(Opened{Number: f.number, GFID: g, Flags: flags})
	t.table.mu.Lock()
	defer t.table.mu.Unlock()
	f.n.files = append(f.n.files, f)
	return f
}

// locks returns a summary of the locks that are held through f.
func (f *openFile) locks() []fop.HeldLock {
	all := f.t.table.locks.Summary(f.n.gfid)
	return slices.DeleteFunc(all, func(l fop.HeldLock) bool { return l.Handle != f.number })
}

// noteLock records a lock that the caller of q has got, or an unlock.
func (f *openFile) noteLock(q fop.LkReq) {
	if q.PID = 0; f.t.c.opts.Lineage != nil && q.Caller != nil {
		q.PID = uint32(f.t.c.opts.Lineage(*q.Caller)[0])
	}
	f.t.table.locks.Record(f.n.gfid, f.number, &q)
	f.t.c.NoteLocks(f.n.gfid, &f.t.table.locks)
}

func (f *openFile) Readv(ctx context.Context, q *fop.ReadvReq) (*fop.ReadvReply, error) {
	r, err := retry(ctx, f.t, f.n.gfid, q, f.File.Readv)
	if err == nil && r.Iatt.Known() {
		f.n.learn(&r.Iatt)
	}
	return r, err
}

func (f *openFile) Seek(ctx context.Context, q *fop.SeekReq) (*fop.SeekReply, error) {
	return retry(ctx, f.t, f.n.gfid, q, f.File.Seek)
}

func (f *openFile) Rchecksum(ctx context.Context, q *fop.RchecksumReq) (*fop.RchecksumReply, error) {
	return retry(ctx, f.t, f.n.gfid, q, f.File.Rchecksum)
}

func (f *openFile) isAppend(q *fop.WritevReq) bool {
	return f.Flags&syscall.O_APPEND != 0 && q.Flags&fop.WriteInPlace == 0
}

// Writev makes one append to a file at a time. One of more than maxIO bytes is made in parts, as by the kernel, and
// other clients' appends can come between them. If a part fails, the earlier ones stay. A short count would hide the
// error, which may be the only report of a loss, so a caller that needs the count passes one part at a time.
func (f *openFile) Writev(ctx context.Context, q *fop.WritevReq) (*fop.WritevReply, error) {
	if !f.isAppend(q) {
		return f.writeOnce(ctx, q)
	}
	select {
	case f.n.appending <- struct{}{}:
		defer func() { <-f.n.appending }()
	case <-ctx.Done():
		return nil, syscall.EINTR
	}
	for all, part := (&fop.WritevReply{}), *q; ; {
		part.Off, part.Data = 0, q.Data[all.N:min(all.N+maxIO, len(q.Data))]
		r, err := f.writeOnce(ctx, &part)
		if err != nil {
			return nil, err
		}
		all.N, all.Pre, all.Post = all.N+r.N, cmp.Or(all.Pre, r.Pre), r.Post
		if r.N < maxIO || all.N == len(q.Data) {
			return all, nil
		}
	}
}

// writeOnce is Writev for a single request.
func (f *openFile) writeOnce(ctx context.Context, q *fop.WritevReq) (*fop.WritevReply, error) {
	r, err := once(ctx, f.t, f.n.gfid, q, f.write)
	if err != nil {
		f.n.learn(&fop.Iatt{})
		return nil, err
	}
	f.n.learn(&r.Post)
	return r, nil
}

// write is one attempt at Writev.
func (f *openFile) write(ctx context.Context, a Attempt, q *fop.WritevReq) (*fop.WritevReply, error) {
	if err := f.t.c.TakeLoss(&f.Handle); err != nil {
		return nil, err
	}
	mode := WriteMode{Append: f.isAppend(q), Unbuffered: f.Flags&syscall.O_DIRECT != 0 || f.lostLock.Load()}
	q.More = nil // the replay log takes one piece at a time
	return f.t.c.Write(ctx, a, &f.Handle, q, mode)
}

func (f *openFile) Fsync(ctx context.Context, q *fop.FsyncReq) (*fop.InodeReply, error) {
	return retry(ctx, f.t, f.n.gfid, q, func(ctx context.Context, q *fop.FsyncReq) (*fop.InodeReply, error) {
		return f.t.c.Fsync(ctx, &f.Handle, q)
	})
}

func (f *openFile) Fallocate(ctx context.Context, q *fop.FallocateReq) (*fop.InodeReply, error) {
	return retry(ctx, f.t, f.n.gfid, q, func(ctx context.Context, q *fop.FallocateReq) (*fop.InodeReply, error) {
		defer f.n.learn(&fop.Iatt{})
		return f.t.c.Fallocate(ctx, &f.Handle, q)
	})
}

func (f *openFile) CopyFileRange(ctx context.Context, q *fop.CopyRangeReq,
	dst xlator.File) (*fop.CopyRangeReply, error) {
	to, ok := dst.(*openFile)
	if !ok {
		return nil, syscall.EXDEV
	}
	return retry(ctx, f.t, to.n.gfid, q, func(ctx context.Context, q *fop.CopyRangeReq) (*fop.CopyRangeReply, error) {
		if err := f.t.c.Admit(f.n.gfid.Head()); err != nil {
			return nil, err
		}
		defer to.n.learn(&fop.Iatt{})
		return f.t.c.CopyFileRange(ctx, f.File, q, to.File, to.Inode)
	})
}

func (f *openFile) Lk(ctx context.Context, q *fop.LkReq) (*fop.LkReply, error) {
	if q.Cmd == fop.LkGet {
		return retry(ctx, f.t, f.n.gfid, q, f.File.Lk)
	}
	f.n.locked.Store(true)
	return retry(ctx, f.t, f.n.gfid, q, f.setLock)
}

// setLock is one attempt to take, change or give up a lock.
func (f *openFile) setLock(ctx context.Context, q *fop.LkReq) (*fop.LkReply, error) {
	if q.Type != fop.LkWrite {
		if err := f.t.c.BeforeUnlock(&f.Handle); err != nil {
			return nil, err
		}
		if err := f.t.c.AwaitHolders(f.locks()); err != nil {
			return nil, err
		}
	}
	r, err := f.File.Lk(ctx, q)
	if err == nil || q.Type == fop.LkUnlock {
		f.noteLock(*q)
	}
	if err != nil {
		return nil, err
	}
	if q.Type == fop.LkUnlock {
		return r, f.t.c.PeekLoss(&f.Handle) // the next holder will not see a write that was lost
	}
	f.lostLock.Store(false) // no lock is granted while one is lost
	return r, nil
}

func (f *openFile) Flush(ctx context.Context, q *fop.FlushReq) (*fop.Empty, error) {
	if f.Flags&syscall.O_ACCMODE == syscall.O_RDONLY && !f.mayUnlock(q) {
		return &fop.Empty{}, nil
	}
	return retry(ctx, f.t, f.n.gfid, q, f.flush)
}

// mayUnlock reports whether a Flush can give up a lock.
func (f *openFile) mayUnlock(q *fop.FlushReq) bool { return !q.NoLocks && f.n.locked.Load() }

// flush is one attempt at Flush. The graph sees it only if there may be locks, since it would wait for the bricks.
func (f *openFile) flush(ctx context.Context, q *fop.FlushReq) (_ *fop.Empty, err error) {
	locked := f.mayUnlock(q)
	if err := f.t.c.BeforeClose(&f.Handle, locked); err != nil {
		return nil, err
	}
	if locked {
		if err := f.t.c.AwaitHolders(f.locks()); err != nil {
			return nil, err
		}
		f.t.table.locks.Flush(f.n.gfid, q.Owner)
		f.t.c.NoteLocks(f.n.gfid, &f.t.table.locks)
		_, err = f.File.Flush(ctx, q)
	}
	return &fop.Empty{}, cmp.Or(f.t.c.PeekLoss(&f.Handle), err)
}

// Close waits for buffered writes only if the file has locks and was not flushed.
func (f *openFile) Close() error {
	t := f.t
	t.c.Released(&f.Handle, f.locks())
	t.c.memory.NoteClosed(f.number)
	if f.n.locked.Load() {
		t.table.locks.Close(f.n.gfid, f.number)
		t.c.NoteLocks(f.n.gfid, &t.table.locks)
	}
	t.table.mu.Lock()
	f.n.files = slices.DeleteFunc(f.n.files, func(other *openFile) bool { return other == f })
	t.table.mu.Unlock()
	t.drop(f.n)
	return f.endUse()
}

func (f *openFile) endUse() error {
	if f.users.Add(-1) > 0 {
		return nil
	}
	return f.File.Close()
}

// An openDir is a directory that is open through the translator.
type openDir struct {
	xlator.Dir
	t    *translator
	gfid fop.GFID
	n    *heldInode

	knownLoss KnownLoss
}

func (d *openDir) Close() error {
	d.t.drop(d.n)
	return d.Dir.Close()
}

// Readdirp leaves out the attributes of inodes that have retained changes.
func (d *openDir) Readdirp(ctx context.Context, q *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	r, err := retry(ctx, d.t, d.gfid, q, d.Dir.Readdirp)
	if err != nil {
		return nil, err
	}
	isHeld := func(e fop.Dirent) bool { return d.t.c.Admit(e.Iatt.GFID.Head()) != nil }
	if !slices.ContainsFunc(r.Entries, isHeld) {
		return r, nil
	}
	r.Entries = slices.Clone(r.Entries) // a cache below may share them
	for i, e := range r.Entries {
		if isHeld(e) {
			r.Entries[i].Iatt = fop.Iatt{GFID: e.Iatt.GFID, Type: e.Iatt.Type}
		}
	}
	return r, nil
}

func (d *openDir) Fsync(ctx context.Context, q *fop.FsyncReq) (*fop.Empty, error) {
	return retry(ctx, d.t, d.gfid, q, func(ctx context.Context, q *fop.FsyncReq) (*fop.Empty, error) {
		return &fop.Empty{}, d.t.c.FsyncDir(ctx, d.gfid, d.Dir, &d.knownLoss, q)
	})
}
