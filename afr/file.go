package afr

import (
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/afr/read"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/lease"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A file is open on every brick that was online at the time of Open, and is opened on the others on demand.
type file struct {
	r     *replicaSet
	in    *lease.Inode // with a reference
	flags uint32
	runs  members.Runs

	mu     sync.Mutex
	files  [quorum.MaxBricks]xlator.File // guarded by mu once the file is handed out
	closed bool                          // guarded by mu
	// locks are the locks that applications have taken through the file. Their Handle field stores the set of children
	// that hold them. Guarded by mu.
	locks fop.LockTable

	lostOn       atomic.Uint32 // the set of children that will never have the file; see noteLostOn
	lockRequests atomic.Int64  // since the last attempt at a wide lock
	lockLost     atomic.Bool   // one of locks has lost its quorum; written with mu held
	locksChecked atomic.Uint64 // the View.Version at which that was last checked
}

// Open opens the file on all online bricks, so that each keeps the data if it is unlinked, and learns which copies are
// good. See single_copy.go for an exception.
func (r *replicate) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	for tries := 0; ; tries++ {
		reply, err := r.open(ctx, q, false)
		if err == nil || !r.reader.Healed(ctx, err, tries) {
			return reply, err
		}
	}
}

// open is Open without healing. waited is set once we have waited for concurrent unlinks.
func (r *replicate) open(ctx context.Context, q *fop.OpenReq, waited bool) (*xlator.OpenReply, error) {
	g, v := r.group, r.group.View()
	if !g.Usable(v.Up) {
		return nil, members.ErrDown
	}
	if q.Flags&syscall.O_TRUNC != 0 {
		if _, err := r.Truncate(ctx, &fop.TruncateReq{Req: q.Req, GFID: q.GFID}); err != nil {
			return nil, err
		}
	}
	look := g.BeginLook(v)
	with := *q
	with.Flags &^= syscall.O_TRUNC
	// Two shortcuts ask fewer bricks. If one turns out to be outdated, its file stays open until all bricks have been
	// asked, since the file may lose its last name meanwhile.
	sound := r.leases.SoundFor(q.GFID, v)
	if q.Flags&syscall.O_ACCMODE == syscall.O_RDONLY && sound != 0 && g.Format.Needed() == 1 {
		reply, err := r.openSingle(ctx, with, g.Prefer(q.GFID, sound), v)
		if err == nil && look.Outdated() {
			defer reply.File.Close()
		} else if err == nil || !members.TryAnother(err) {
			return reply, err
		}
	}
	if sound == g.All() && g.ArbiterMayTrail() {
		if reply := r.openAhead(ctx, with, v); reply != nil && !look.Outdated() {
			return reply, nil
		} else if reply != nil {
			defer reply.File.Close()
		}
	}
	o := r.openOnline(ctx, with, v)
	o.Clean = sound == v.Up && !look.Outdated()
	if !g.Quorum.Entitles(g.Quorum.Excusing(o.Present, o.gone|o.moved)) {
		o.file.closeAll()
		if !waited && o.Present != 0 && o.gone != 0 {
			r.reader.AwaitRemovers(ctx, &q.Req, q.GFID, o.Present)
			return r.open(ctx, q, true)
		}
		errs := o.answers.Errs()
		return nil, members.LackedBy(q.GFID, o.Present, o.gone, g.Explained(g.Verdict(g.All(), errs), q.GFID, "", errs))
	}
	found, err := r.judgeOpening(ctx, q, &o, v)
	if err != nil {
		o.file.closeAll()
		return nil, err
	}
	o.file.in = r.leases.Get(q.GFID)
	o.file.in.Opened(look.Version)
	r.reader.Remember(q.GFID, &o.Marks, look)
	out := &xlator.OpenReply{File: o.file}
	out.Iatt, out.Xattrs = found.Iatt, found.Xattrs
	if q.Content > 0 && g.Format.Needed() != 1 {
		if content, ok := g.Format.Join(o.Replies[:], o.Present, o.Present.Lowest()); ok {
			out.Content = content
		}
	}
	return out, nil
}

// An opening is what the online bricks have answered to an Open.
type opening struct {
	*read.Survey
	file        *file // open on the children in Present
	gone, moved set   // the children that lack the file, and those that have fenced it
	answers     members.Answers[*xlator.OpenReply]
}

// openOnline opens the file on all online bricks, and reads its marks.
func (r *replicate) openOnline(ctx context.Context, q fop.OpenReq, v *members.View) opening {
	g := r.group
	q.Want, q.WatchMarks = slices.Concat(q.Want, g.Marks), true
	if g.Format.Needed() == 1 {
		q.Content = 0 // a brick may have answered before it was healed: see read/consistent_read.go
	}
	answers := members.Ask(v.Up, func(i int) (*xlator.OpenReply, error) {
		one := q
		return g.Children[i].Open(ctx, &one)
	})
	o := opening{Survey: &read.Survey{Marks: g.Matrix()}, answers: answers}
	o.file = &file{r: r.replicaSet, flags: q.Flags}
	for i, a := range answers.Each {
		switch {
		case a.Err == nil:
			o.file.files[i] = a.Reply.File
			o.Replies[i] = &fop.LookupReply{Iatt: a.Reply.Iatt, Xattrs: a.Reply.Xattrs, Content: a.Reply.Content,
				HasContent: a.Reply.Content != nil}
			o.Present |= quorum.Of(i)
			o.Iatt = &o.Replies[i].Iatt
			g.EnterMarks(&o.Marks, i, a.Reply.Xattrs)
		case fop.IsGone(a.Err):
			o.gone |= quorum.Of(i)
		case fop.IsMoved(a.Err):
			o.moved |= quorum.Of(i)
		}
	}
	return o
}

// judgeOpening returns the attributes of a good copy, or the reason why the file cannot be used. It may replace
// o.Survey by a more complete one.
func (r *replicate) judgeOpening(ctx context.Context, q *fop.OpenReq, o *opening, v *members.View) (*fop.LookupReply,
	error) {
	err := r.reader.CheckNotRemoved(ctx, q.GFID, &o.Marks, o.gone)
	if err == nil && r.group.Quorum.Met(o.moved) { // only the copies that refused may know that the others are stale
		o.Survey, err = r.reader.Survey(ctx, &fop.LookupReq{Req: q.Req, GFID: q.GFID, Want: q.Want}, v)
	}
	if err != nil {
		return nil, err
	}
	reply, err := r.reader.Answer(ctx, &fop.LookupReq{Req: q.Req, Want: q.Want}, o.Survey)
	switch {
	case fop.IsDown(err) && o.moved != 0:
		// Most copies have no fence, so this one has missed its removal. It refuses applications until it is healed,
		// and may be the only one with good data.
		return nil, &members.Unhealed{GFID: q.GFID, Whole: true, Why: err}
	case err == nil && o.Marks.ChangesLost() && r.reader.Chosen.Of(q.GFID) == 0:
		r.group.LogSplitBrain(q.GFID, changes.Data)
		return nil, syscall.EIO // the kernel does not ask before it reports the end of an empty file
	}
	return reply, err
}

func (f *file) closeAll() {
	for i := range f.files {
		if f.files[i] != nil {
			f.files[i].Close()
			f.files[i] = nil
		}
	}
}

// on returns the file on child i, opening it if it was not there before.
func (f *file) on(ctx context.Context, i int) (xlator.File, error) {
	f.mu.Lock()
	c := f.files[i]
	f.mu.Unlock()
	if c != nil {
		return c, nil
	}
	c, err := f.openOn(ctx, i)
	if err != nil {
		return nil, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed { // closed during openAll
		c.Close()
		return nil, syscall.EBADF
	}
	if f.files[i] != nil {
		c.Close()
	} else {
		f.files[i] = c
	}
	return f.files[i], nil
}

// openOn opens the inode that child i has now. The caller closes it, or enters it into f.files.
func (f *file) openOn(ctx context.Context, i int) (xlator.File, error) {
	return xlator.Reopen(ctx, f.r.group.Children[i].Open, f.in.GFID(), f.flags, nil) // spreadLock brings the locks
}

// replace installs c as the file on child i and closes the previous one. If f has been closed meanwhile, it closes c
// instead, which would otherwise leak.
func (f *file) replace(i int, c xlator.File) {
	f.mu.Lock()
	if !f.closed {
		c, f.files[i] = f.files[i], c
	}
	f.mu.Unlock()
	if c != nil {
		c.Close()
	}
}

// onChild performs a fop on child i's file. EBADFD means that the file could not be reclaimed after a reconnect,
// because it was missing or another program may have had its lock. We then reopen it once, unless the application would
// continue without a lock that it believes it holds.
func onChild[R any](ctx context.Context, f *file, i int, do func(xlator.File) (R, error)) (R, error) {
	var zero R
	for again := false; ; again = true {
		c, err := f.on(ctx, i)
		if err != nil {
			return zero, err
		}
		reply, err := do(c)
		if fop.Errno(err) != syscall.EBADFD || again || f.lostLock(ctx) {
			return reply, err
		}
		f.drop(i, c)
	}
}

// drop closes child i's file c, if it still is f's.
func (f *file) drop(i int, c xlator.File) {
	f.mu.Lock()
	mine := f.files[i] == c
	if mine {
		f.files[i] = nil
	}
	f.mu.Unlock()
	if mine {
		c.Close()
	}
}

// readFile does a reading fop, a method expression such as xlator.File.Seek, on a good copy.
func readFile[Q, R any, P request[Q]](ctx context.Context, f *file, q P,
	do func(xlator.File, context.Context, P) (R, error)) (R, error) {
	return whileOpen(ctx, f, q.Header(), func() (R, error) {
		return read.From(ctx, f.r.reader, q.Header(), f.in.GFID(), changes.Data, func(i int) (R, error) {
			return onChild(ctx, f, i, func(c xlator.File) (R, error) { return do(c, ctx, q) })
		})
	})
}

// whileOpen calls do for the read q, unless the file has lost a lock. It returns EREMCHG if the file has left the set.
func whileOpen[R any](ctx context.Context, f *file, q *fop.Req, do func() (R, error)) (R, error) {
	if err := f.checkLocks(ctx); err != nil {
		var none R
		return none, err
	}
	reply, err := do()
	if fop.IsDown(err) && f.r.isFenced(ctx, q, f.in.GFID()) {
		err = syscall.EREMCHG
	}
	return reply, err
}

// Readv pieces the range together if no copy has all of it intact (docs/manual/bitrot.md).
func (f *file) Readv(ctx context.Context, q *fop.ReadvReq) (*fop.ReadvReply, error) {
	g := f.r.group
	online := g.View().Up
	reply, err := whileOpen(ctx, f, &q.Req, func() (*fop.ReadvReply, error) {
		return f.r.reader.Data(ctx, q, f.in.GFID(), &f.runs, func(i int) (*fop.ReadvReply, error) {
			return onChild(ctx, f, i, func(c xlator.File) (*fop.ReadvReply, error) { return c.Readv(ctx, q) })
		})
	})
	if !fop.IsRotten(err) {
		return reply, err
	}
	if g.Storing()&^(online&g.View().Up) != 0 {
		err = members.ErrDown // the offline copy is probably intact
	}
	return xlator.ReadHalves(q.Buf, q.Off, fop.ChecksumBlock, err,
		func(buf []byte, off int64) (*fop.ReadvReply, error) {
			return f.Readv(ctx, &fop.ReadvReq{Req: q.Req, Off: off, Buf: buf})
		})
}

func (f *file) Seek(ctx context.Context, q *fop.SeekReq) (*fop.SeekReply, error) {
	return readFile(ctx, f, q, xlator.File.Seek)
}

func (f *file) Rchecksum(ctx context.Context, q *fop.RchecksumReq) (*fop.RchecksumReply, error) {
	return readFile(ctx, f, q, xlator.File.Rchecksum)
}

// changeData performs a data change by calling do for each data brick.
func changeData[Q, R any, P request[Q]](ctx context.Context, f *file, t *transaction, q P, touches lease.Footprint,
	do func(c xlator.File, ctx context.Context, q P) (R, error)) (R, error) {
	t.r, t.through, t.class, t.dataOnly = f.r, f, changes.Data, true
	return changeInode(ctx, t, q.Header(), f.in.GFID(), touches, func(ctx context.Context, to set,
		header func(i int) fop.Req) members.Answers[R] {
		return onChildren(ctx, f, to, func(i int, c xlator.File) (R, error) {
			return do(c, ctx, fop.With(q, header(i)))
		})
	})
}

// onChildren is onChild for the children in to, at once.
//
// A child that has had the file open for long may hold a previous generation, and refuse although it is not stale. So
// unless all refuse, such a child reopens the file and is asked again.
func onChildren[R any](ctx context.Context, f *file, to set,
	do func(i int, c xlator.File) (R, error)) members.Answers[R] {
	answers := members.Ask(to, func(i int) (R, error) {
		return onChild(ctx, f, i, func(c xlator.File) (R, error) { return do(i, c) })
	})
	if answers.OK() == to || fenced(answers.Errs()) == to || f.hasLock() { // reopening would drop the lock
		return answers
	}
	for k, i := range answers.Children {
		a := &answers.Results[k]
		if !fop.IsMoved(a.Err) {
			continue
		}
		c, err := f.openOn(ctx, i)
		if err != nil {
			continue
		}
		if a.Reply, a.Err = do(i, c); fop.IsMoved(a.Err) {
			c.Close()
		} else {
			f.replace(i, c)
		}
	}
	return answers
}

// Writev writes to all data bricks. Each brick picks the offset of an append itself, so appends are serialised.
func (f *file) Writev(ctx context.Context, q *fop.WritevReq) (*fop.WritevReply, error) {
	touches := lease.Range(q.Off, q.Off+int64(len(q.Data))-1)
	t := &transaction{span: touches.Span(), more: q.More, syncs: (f.flags|q.Flags)&syscall.O_DSYNC != 0}
	if len(q.More) > 0 {
		touches = lease.Range(0, math.MaxInt64)
	}
	if f.flags&syscall.O_APPEND != 0 && q.Flags&fop.WriteInPlace == 0 {
		touches = lease.Range(0, math.MaxInt64)
		t.span, t.brickDecides, t.appends = fop.Span{}, true, true
	}
	relay := f.relayPlan(t, q)
	return changeData(ctx, f, t, q, touches, func(c xlator.File, ctx context.Context,
		q *fop.WritevReq) (*fop.WritevReply, error) {
		q.Relay = relay()
		a, err := xlator.WriteAll(ctx, c, q) // a short write on one copy would make copies differ
		if err != nil && a != nil && !fop.MayHaveChanged(err) {
			return a, syscall.EIO // a refusal would say that nothing was written
		}
		if err == nil && t.brickDecides {
			end := int64(a.Post.Size)
			t.leases[0].Changed(fop.Span{Off: end - int64(a.N), End: end})
		}
		return a, err
	})
}

// Fsync syncs the file on all data bricks. If the file is shared, it waits for the disks first and takes its turn only
// to judge their answers, so that other clients can go on writing, and their syncs can commit together with ours.
func (f *file) Fsync(ctx context.Context, q *fop.FsyncReq) (*fop.InodeReply, error) {
	covered := f.r.leases.BeginSync(fop.ReleaseItem{GFID: f.in.GFID()})
	var ahead sync.Map // the error, or nil, of each child's File that has been synced
	if g := f.r.group; f.in.Shared(changes.Data) {
		onChildren(ctx, f, g.View().Up&g.Storing(), func(_ int, c xlator.File) (*fop.InodeReply, error) {
			reply, err := c.Fsync(ctx, q)
			if !fop.IsDown(err) { // a disk reports its failure only once
				ahead.Store(c, err)
			}
			return reply, err
		})
	}
	t := &transaction{syncs: true, fsync: q}
	reply, err := changeData(ctx, f, t, q, lease.Nothing, func(c xlator.File, ctx context.Context,
		q *fop.FsyncReq) (*fop.InodeReply, error) {
		if result, ok := ahead.Load(c); ok {
			err, _ := result.(error)
			return &fop.InodeReply{}, err // the attributes would be out of date
		}
		return c.Fsync(ctx, q)
	})
	if err == nil {
		covered.End(t.done, q.Datasync)
	}
	return reply, err
}

func (f *file) Fallocate(ctx context.Context, q *fop.FallocateReq) (*fop.InodeReply, error) {
	t := &transaction{span: fop.Span{Off: q.Off, End: q.Off + q.Len}}
	if q.Mode&(unix.FALLOC_FL_COLLAPSE_RANGE|unix.FALLOC_FL_INSERT_RANGE) != 0 { // what follows moves
		t.span, t.brickDecides = fop.From(q.Off), true
	}
	return changeData(ctx, f, t, q, lease.Range(0, math.MaxInt64), xlator.File.Fallocate)
}

// CopyFileRange has each brick copy locally. That is correct only if all copies of the source are identical and we hold
// its lease. Otherwise it returns EXDEV, and the caller falls back to reading and writing.
func (f *file) CopyFileRange(ctx context.Context, q *fop.CopyRangeReq, dst xlator.File) (*fop.CopyRangeReply, error) {
	d, ok := dst.(*file)
	if !ok || d.r != f.r || d.in == f.in || q.Len <= 0 {
		return nil, syscall.EXDEV
	}
	if err := f.checkLocks(ctx); err != nil {
		return nil, err
	}
	r := f.r
	// A write beyond the range may extend the source, and so change how much a brick copies.
	reads, writes := lease.Range(q.Off, math.MaxInt64), lease.Range(q.DstOff, q.DstOff+q.Len-1)
	type half struct {
		in      *lease.Inode
		touches lease.Footprint
		lease   *lease.Lease
	}
	from, to := &half{in: f.in, touches: reads}, &half{in: d.in, touches: writes}
	halves := []*half{from, to}
	slices.SortFunc(halves, func(a, b *half) int { // or two clients could wait for each other
		return a.in.GFID().Compare(b.in.GFID())
	})
	for _, h := range halves {
		var err error
		if h.lease, err = r.leases.Begin(ctx, &q.Req, h.in, changes.Data, h.touches); err != nil {
			return nil, err
		}
		defer r.leases.End(h.lease, h.touches)
	}
	if !from.lease.Identical(r.group.View()) {
		return nil, syscall.EXDEV
	}
	var rotten, unshared atomic.Bool
	t := &transaction{
		r:        r,
		through:  d,
		class:    changes.Data,
		dataOnly: true,
		leases:   []*lease.Lease{to.lease},
		span:     writes.Span(),
	}
	reply, err := run(ctx, t, &q.Req, func(ctx context.Context, on set,
		header func(i int) fop.Req) members.Answers[*fop.CopyRangeReply] {
		return onChildren(ctx, d, on, func(i int, dst xlator.File) (*fop.CopyRangeReply, error) {
			src, err := f.on(ctx, i)
			if err != nil {
				return nil, err
			}
			a, err := copyAll(ctx, src, fop.With(q, header(i)), dst)
			rotten.CompareAndSwap(false, fop.IsRotten(err))
			unshared.CompareAndSwap(false, err == nil && a.Shared == 0)
			return a, err
		})
	})
	if err != nil && rotten.Load() { // reads can piece the source together, and the writes replace what was copied
		return nil, syscall.EXDEV
	}
	if err == nil && unshared.Load() { // the bricks' filesystems may differ
		reply.Shared = 0
	}
	return reply, err
}

// copyAll copies until q.Len bytes are copied or the source ends, so that all bricks copy the same.
func copyAll(ctx context.Context, src xlator.File, q *fop.CopyRangeReq, dst xlator.File) (*fop.CopyRangeReply, error) {
	var total *fop.CopyRangeReply
	for {
		r, err := src.CopyFileRange(ctx, q, dst)
		if err != nil {
			return nil, err
		}
		if total == nil {
			total = r
		} else {
			total.N, total.Shared, total.Post = total.N+r.N, total.Shared+r.Shared, r.Post
		}
		q.Off, q.DstOff, q.Len = q.Off+r.N, q.DstOff+r.N, q.Len-r.N
		if r.N == 0 || q.Len <= 0 {
			return total, nil
		}
	}
}

// Close closes on all bricks.
func (f *file) Close() error {
	if w := f.r.wide.count(f.in.GFID(), 0); w != nil && w.f == f {
		w.narrow()
	}
	f.r.single.forget(f)
	f.r.locked.forget(f)
	f.mu.Lock()
	f.closed = true
	f.closeAll()
	f.mu.Unlock()
	f.r.leases.Put(f.in)
	return nil
}
