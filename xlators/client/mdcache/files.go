package mdcache

import (
	"context"
	"fmt"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/client/mdcache/readahead"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// openPatience is how long the acknowledgement of a recall waits for a deferred open. The open can take longer if the
// file is migrating, but then the brick is itself waiting for the acknowledgement, and the file is not being deleted.
const openPatience = 250 * time.Millisecond

// openWithin is how long an open may be deferred. During that time the file survives another client's unlink only if we
// answer the recall promptly. Most files are closed much sooner.
const openWithin = 250 * time.Millisecond

// opener is the caller of deferred opens, whose permissions have already been checked.
var opener = fop.Caller{Role: fop.Translator}

// file is an open file, whose open on the bricks may be deferred.
type file struct {
	c     *cache
	gfid  fop.GFID
	flags uint32

	turn   turn        // held while the file is opened on the bricks
	child  xlator.File // guarded by turn; nil while the open is deferred
	closed bool        // guarded by turn
	// due sends a deferred open after openWithin, and counts in memory.opening until then. It is nil for other opens.
	due *time.Timer

	ahead  atomic.Pointer[readahead.File] // nil until the first read that it could serve
	locked atomic.Bool                    // a program has asked for a lock through it
}

// A turn is a lock that may be held while waiting for the bricks.
type turn chan struct{}

func newTurn() turn    { return make(turn, 1) }
func (t turn) take()   { t <- struct{}{} }
func (t turn) giveUp() { <-t }

// Open implements xlator.Xlator. A read-only open of a cached file is deferred until it is needed, or for openWithin.
func (c *cache) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	t := c.ask(&q.Req)
	f := &file{c: c, gfid: q.GFID, flags: q.Flags, turn: newTurn()}
	if t.cacheable && q.Flags == syscall.O_RDONLY && len(q.Want) == 0 && !q.WatchMarks {
		if a, ok := c.openLater(t, f); ok {
			// The recall at the end of a term may just have missed f, and no further one would come.
			if term, _ := c.source.DelegationTerm(); term == t.term {
				c.opening.Add(1)
				f.due = time.AfterFunc(openWithin, func() {
					defer c.opening.Done()
					f.opened(context.Background()) // an error comes again when the file is read
				})
				return &xlator.OpenReply{File: f, OpenAnswer: fop.OpenAnswer{Iatt: a}}, nil
			}
			if err := f.Close(); err != nil {
				return nil, err
			}
			return c.Open(ctx, q)
		}
	}
	r, err := c.Child.Open(ctx, fop.With(q, t.withDelegation(q.Req)))
	if err != nil {
		return nil, err
	}
	if q.Flags&syscall.O_TRUNC == 0 {
		c.learn(t, &r.Iatt)
	} else {
		ch := c.begin(t, q.GFID)
		ch.data = true
		c.end(ch)
	}
	f.child, r.File = r.File, f
	return r, nil
}

// openLater registers a deferred open, provided that f is a cached regular file that is not losing a name.
func (m *memory) openLater(t question, f *file) (fop.Iatt, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	in := m.peek(f.gfid)
	if !in.current(t) || in.iatt.Type != fop.TypeReg || m.losing[f.gfid] > 0 || m.losing[fop.GFID{}] > 0 {
		return fop.Iatt{}, false
	}
	if in.files == nil {
		in.files = map[*file]struct{}{}
	}
	in.files[f] = struct{}{}
	m.waiting++
	return in.iatt, true
}

// loseName records that this client is removing a name of g, or of an unknown inode if g is zero, until done is called.
// Opens are not deferred meanwhile, because the file could be gone by the first read.
func (m *memory) loseName(g fop.GFID) (done func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.losing[g]++
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.losing[g]--; m.losing[g] == 0 {
			delete(m.losing, g)
		}
	}
}

// openNow unregisters a deferred open, because f has been opened on the bricks or closed.
func (m *memory) openNow(f *file) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if in := m.peek(f.gfid); in != nil {
		if _, waited := in.files[f]; waited {
			delete(in.files, f)
			m.waiting--
		}
	}
}

// someUnopened reports whether any open is deferred.
func (m *memory) someUnopened() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.waiting > 0
}

// unopened returns an inode's deferred opens.
func (m *memory) unopened(g fop.GFID) (files []*file) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if in := m.peek(g); in != nil {
		for f := range in.files {
			files = append(files, f)
		}
	}
	return files
}

// errClosed says that a file was closed before it was opened on the bricks. A rename over it would fail with EBADF, if
// openNamed could not tell that from other errors.
var errClosed = fmt.Errorf("the file is closed: %w", syscall.EBADF)

// opened returns the file on the bricks, and opens it there if necessary.
func (f *file) opened(ctx context.Context) (xlator.File, error) {
	child, _, err := f.openWith(ctx, 0)
	return child, err
}

// openWith is like opened. If it has to open the file, answer may include up to content bytes of its data.
func (f *file) openWith(ctx context.Context, content uint32) (child xlator.File, answer *fop.OpenAnswer, err error) {
	f.turn.take()
	defer f.turn.giveUp()
	if f.child != nil {
		return f.child, nil, nil
	}
	if f.closed {
		return nil, nil, errClosed
	}
	r, err := f.c.Child.Open(ctx, &fop.OpenReq{Req: fop.Req{Caller: &opener}, GFID: f.gfid, Flags: f.flags,
		Content: content})
	if err != nil {
		return nil, nil, err
	}
	f.child = r.File
	f.c.openNow(f)
	return f.child, &r.OpenAnswer, nil
}

// openSoon opens the file on the bricks, and waits for that for openPatience at most.
func (f *file) openSoon() {
	done := make(chan struct{})
	f.c.opening.Go(func() {
		defer close(done)
		f.opened(context.Background()) // an error comes again when the file is read
	})
	select {
	case <-done:
	case <-time.After(openPatience):
	}
}

// Readv reads from the cache if it can. Otherwise a deferred open fetches a small file's data in the same request.
func (f *file) Readv(ctx context.Context, q *fop.ReadvReq) (*fop.ReadvReply, error) {
	t := f.c.ask(&q.Req)
	r := f.c.read(t, f.gfid, q)
	if r == nil && f.c.await(f.gfid) {
		r = f.c.read(t, f.gfid, q)
	}
	if q.Off == 0 && t.cacheable {
		f.c.run(q.Req, f.c.reads(t, f.gfid, time.Now()))
	}
	if r != nil {
		return r, nil
	}
	child, answer, err := f.openWith(ctx, contentWanted)
	if err != nil {
		return nil, err
	}
	if answer != nil && answer.Content != nil && answer.Iatt.Known() &&
		uint64(len(answer.Content)) == answer.Iatt.Size && q.Off >= 0 {
		f.c.learnContent(t, &answer.Iatt, answer.Content)
		return readFrom(answer.Content, &answer.Iatt, q), nil
	}
	return f.readData(ctx, child, q)
}

// delegated returns the cached state of g, or zero if it has none.
func (m *memory) delegated(t question, g fop.GFID) fop.Cached {
	m.mu.Lock()
	defer m.mu.Unlock()
	if in := m.peek(g); in.current(t) {
		return fop.Cached{Iatt: in.iatt, Term: in.term, Clock: max(in.recalled, in.changed)}
	}
	return fop.Cached{}
}

// onFile does a fop on the open file that changes nothing.
func onFile[Q, R any](ctx context.Context, f *file, do func(xlator.File, context.Context, Q) (R, error), q Q) (R,
	error) {
	child, err := f.opened(ctx)
	if err != nil {
		var none R
		return none, err
	}
	return do(child, ctx, q)
}

func (f *file) Fsync(ctx context.Context, q *fop.FsyncReq) (*fop.InodeReply, error) {
	return onFile(ctx, f, xlator.File.Fsync, q)
}

func (f *file) Flush(ctx context.Context, q *fop.FlushReq) (*fop.Empty, error) {
	return onFile(ctx, f, xlator.File.Flush, q)
}

func (f *file) Seek(ctx context.Context, q *fop.SeekReq) (*fop.SeekReply, error) {
	return onFile(ctx, f, xlator.File.Seek, q)
}

func (f *file) Lk(ctx context.Context, q *fop.LkReq) (*fop.LkReply, error) {
	f.locked.Store(true)
	return onFile(ctx, f, xlator.File.Lk, q)
}

func (f *file) Rchecksum(ctx context.Context, q *fop.RchecksumReq) (*fop.RchecksumReply, error) {
	return onFile(ctx, f, xlator.File.Rchecksum, q)
}

// beginData begins a change of the file's content.
func (f *file) beginData(q *fop.Req) *change {
	ch := f.c.begin(f.c.ask(q), f.gfid)
	ch.data = true
	return &ch
}

// changing performs a fop that changes an open file, and ends ch. post extracts the new attributes from the reply.
func changing[Q, R any, P request[Q]](f *file, q P, ch *change, do func(P) (*R, error), post func(*R) *fop.Iatt) (*R,
	error) {
	r, err := do(fop.With(q, ch.withDelegation(*q.Header())))
	if err != nil {
		f.c.end(*ch)
		return nil, err
	}
	f.c.end(*ch, post(r))
	return r, nil
}

func (f *file) Writev(ctx context.Context, q *fop.WritevReq) (*fop.WritevReply, error) {
	child, err := f.opened(ctx)
	if err != nil {
		return nil, err
	}
	ch := f.beginData(&q.Req)
	ch.write, ch.appends = q, f.flags&syscall.O_APPEND != 0 && q.Flags&fop.WriteInPlace == 0
	return changing(f, q, ch, func(q *fop.WritevReq) (*fop.WritevReply, error) { return child.Writev(ctx, q) },
		func(r *fop.WritevReply) *fop.Iatt {
			if r.N < len(q.Data) || r.More > 0 {
				ch.write = nil
			}
			return &r.Post
		})
}

func (f *file) Fallocate(ctx context.Context, q *fop.FallocateReq) (*fop.InodeReply, error) {
	child, err := f.opened(ctx)
	if err != nil {
		return nil, err
	}
	return changing(f, q, f.beginData(&q.Req), func(q *fop.FallocateReq) (*fop.InodeReply, error) {
		return child.Fallocate(ctx, q)
	},
		func(r *fop.InodeReply) *fop.Iatt { return &r.Post })
}

func (f *file) CopyFileRange(ctx context.Context, q *fop.CopyRangeReq, dst xlator.File) (*fop.CopyRangeReply, error) {
	d, ok := dst.(*file)
	if !ok {
		return nil, syscall.EXDEV
	}
	from, err := f.opened(ctx)
	if err != nil {
		return nil, err
	}
	to, err := d.opened(ctx)
	if err != nil {
		return nil, err
	}
	return changing(d, q, d.beginData(&q.Req), func(q *fop.CopyRangeReq) (*fop.CopyRangeReply, error) {
		return from.CopyFileRange(ctx, q, to)
	}, func(r *fop.CopyRangeReply) *fop.Iatt { return &r.Post })
}

// Close closes the file where it is open.
func (f *file) Close() error {
	if ahead := f.ahead.Load(); ahead != nil {
		ahead.Close()
	}
	if f.due != nil && f.due.Stop() {
		f.c.opening.Done()
	}
	f.turn.take()
	defer f.turn.giveUp()
	f.closed = true
	if f.child == nil {
		f.c.openNow(f)
		return nil
	}
	return f.child.Close()
}
