package sim

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/xlator"
)

// An fsJournal notes what changes on a disk, so that a power failure can take away what was
// not durable. As on XFS: namespace operations, attributes and xattrs are lost from some
// moment on, in the order in which they were made; what was written to files is lost or
// not, write by write; making one inode durable makes all of its writes durable, and the
// namespace operations and attributes up to its last one. The size that an append gives a file
// is journalled too, and so does not survive without the receipt that came before it.
type fsJournal struct {
	xlator.Pass
	stored
	logs *redoLogs

	mu  sync.Mutex // held for the whole of each change: what is noted first happened first
	log []noted    // guarded by mu
	// Before log[synced] all is durable, but for the writes in unsynced: their places in log, by file. Guarded by mu.
	synced   int
	unsynced map[fop.GFID][]int
	// steady: the disk never loses power, and its brick never ends. Nothing is noted.
	steady bool
	// marksFirst: a write reaches the disk only after the marks that its file got before it, as on real bricks
	// (xlators/brick/posix: syncMark). Without that more can go wrong, which bricks that keep their power make up for.
	marksFirst bool
}

// stored is what is on a disk: inodes, and the names in the index of missed changes.
type stored struct {
	inodes xlator.Xlator
	missed map[fop.GFID]map[string]bool
	open   map[fop.GFID]xlator.File // files are kept open while changes are made again, as they were then
	filled map[*fop.MknodReq]bool   // the creations whose content has reached the disk
}

func (s stored) close(g fop.GFID) {
	if f := s.open[g]; f != nil {
		f.Close()
		delete(s.open, g)
	}
}

// anew forgets a file that has no name any more and is about to be made once more: no client
// had it open then.
func (s stored) anew(g fop.GFID) {
	if r, err := s.inodes.Stat(ctx, &fop.StatReq{GFID: g}); err == nil && r.Iatt.Nlink == 0 {
		s.close(g)
	}
}

// A noted change can be made again.
type noted struct {
	again   func(stored)
	inodes  []fop.GFID // that it is about
	data    bool       // a write, as opposed to names and attributes
	marks   bool       // an xattrop
	receipt bool       // it stores the receipts of appends
	durable bool
}

// newFSJournal makes an empty disk; opts are those of package mem.
func newFSJournal(opts xlator.Options) (*fsJournal, error) {
	j := &fsJournal{stored: stored{missed: map[fop.GFID]map[string]bool{}, open: map[fop.GFID]xlator.File{}}}
	j.unsynced, j.filled, j.logs = map[fop.GFID][]int{}, map[*fop.MknodReq]bool{}, newRedoLogs()
	var err error
	if j.inodes, err = mem.New(xlator.Env{}, opts, nil); err != nil {
		return nil, err
	}
	j.Pass = xlator.Pass{Child: j.inodes}
	// The root is as old as the world, also when it is made again.
	born := fop.TimeOf(time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC))
	_, err = j.inodes.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: fop.RootGFID,
		Valid: fop.SetAtime | fop.SetMtime | fop.SetCtime, Atime: born, Mtime: born, Ctime: born})
	return j, err
}

// afterLoss returns the disk as it is after a power failure. keepAll: only the process ended.
func (j *fsJournal) afterLoss(rng *rand.Rand, keepAll bool) (*fsJournal, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	n, err := newFSJournal(nil)
	if err != nil {
		return nil, err
	}
	n.logs = j.logs.afterLoss(rng, keepAll)
	kept := 0 // so much of the log is durable but for writes
	for i := range j.log {
		if j.log[i].durable && !j.log[i].data {
			kept = i + 1
		}
	}
	switch rng.IntN(3) {
	case 0:
		kept += rng.IntN(len(j.log) - kept + 1)
	case 1:
		kept = len(j.log)
	}
	odds := rng.IntN(3) // of 2, that a write was on its way to the disk
	unmarked := map[fop.GFID]bool{}
	for i, c := range j.log {
		if (j.marksFirst && c.marks || c.receipt) && i >= kept {
			unmarked[c.inodes[0]] = true
		}
		if keepAll || c.durable || !c.data && i < kept || c.data && rng.IntN(2) < odds && !unmarked[c.inodes[0]] {
			c.again(n.stored)
			c.durable = c.durable || !keepAll // what was there after the failure is on the disk
			n.note(c)
		}
	}
	for g := range n.open {
		n.close(g)
	}
	return n, nil
}

// all returns every inode that is on the disk.
func (j *fsJournal) all() (gs []fop.GFID) {
	j.mu.Lock()
	defer j.mu.Unlock()
	seen := map[fop.GFID]bool{}
	for _, c := range j.log {
		for _, g := range c.inodes {
			if seen[g] {
				continue
			}
			seen[g] = true
			if _, err := j.inodes.Stat(ctx, &fop.StatReq{GFID: g}); err == nil {
				gs = append(gs, g)
			}
		}
	}
	return gs
}

// sync makes an inode durable, or everything.
func (j *fsJournal) sync(g fop.GFID, everything bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	last := len(j.log) - 1
	for ; last >= j.synced && !everything && !slices.Contains(j.log[last].inodes, g); last-- {
	}
	for ; j.synced <= last; j.synced++ {
		if c := &j.log[j.synced]; !c.data {
			c.durable = true
		}
	}
	files := []fop.GFID{g}
	if everything {
		files = slices.Collect(maps.Keys(j.unsynced))
	}
	for _, g := range files {
		for _, i := range j.unsynced[g] {
			j.log[i].durable = true
		}
		delete(j.unsynced, g)
	}
}

// again makes a change, and notes how it is made again.
func again[Q, R any](j *fsJournal, do func(xlator.Xlator, context.Context, Q) (R, error), ctx context.Context, q Q,
	h *fop.Req, about ...fop.GFID) (R, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	dated(h)
	r, err := do(j.inodes, ctx, q)
	if err == nil && !j.steady {
		_, marks := any(q).(*fop.XattropReq)
		set, _ := any(q).(*fop.SetxattrReq)
		j.note(noted{again: func(s stored) { do(s.inodes, ctx, q) }, inodes: slices.Clone(about), marks: marks,
			receipt: set != nil && fop.ReceiptsOf(set.Xattrs) != nil})
	}
	return r, err
}

func (j *fsJournal) note(c noted) {
	if j.steady {
		return
	}
	if c.data && !c.durable {
		j.unsynced[c.inodes[0]] = append(j.unsynced[c.inodes[0]], len(j.log))
	}
	j.log = append(j.log, c)
}

// dated gives a request the time at which it is made, if it has none.
func dated(h *fop.Req) {
	if c := h.Caller; c != nil && c.Time.IsZero() {
		d := *c
		d.Time = fop.TimeOf(time.Now())
		h.Caller = &d
	}
}

func (j *fsJournal) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	dated(&q.Req)
	r, err := j.inodes.Create(ctx, q)
	if err != nil {
		return nil, err
	}
	j.note(noted{again: func(s stored) {
		s.anew(q.GFID)
		if r, err := s.inodes.Create(ctx, q); err == nil {
			s.open[q.GFID] = r.File
		}
	}, inodes: []fop.GFID{q.Parent, q.GFID}})
	r.File = &journaled{File: r.File, j: j, gfid: q.GFID, flags: q.Flags}
	return r, nil
}

func (j *fsJournal) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	if q.Flags&syscall.O_TRUNC != 0 {
		if _, err := j.Truncate(ctx, &fop.TruncateReq{Req: q.Req, GFID: q.GFID}); err != nil {
			return nil, err
		}
	}
	r, err := j.inodes.Open(ctx, q)
	if err == nil {
		r.File = &journaled{File: r.File, j: j, gfid: q.GFID, flags: q.Flags}
	}
	return r, err
}

func (j *fsJournal) Mkdir(ctx context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	return again(j, xlator.Xlator.Mkdir, ctx, q, &q.Req, q.Parent, q.GFID)
}

func (j *fsJournal) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	dated(&q.Req)
	r, err := j.inodes.Mknod(ctx, q)
	if err != nil {
		return r, err
	}
	// The content reaches the disk like any other write. It is noted first, so that its fate is known to the creation.
	empty := q
	if q.Copy != nil && len(q.Copy.Content) > 0 {
		empty = new(*q)
		empty.Copy = new(*q.Copy)
		empty.Copy.Content = nil
		j.note(noted{data: true, inodes: []fop.GFID{q.GFID}, again: func(s stored) { s.filled[q] = true }})
	}
	j.note(noted{again: func(s stored) {
		s.anew(q.GFID)
		s.inodes.Mknod(ctx, either(s.filled[q], q, empty))
		if o, err := s.inodes.Open(ctx, &fop.OpenReq{Req: q.Req, GFID: q.GFID}); err == nil {
			s.close(q.GFID)
			s.open[q.GFID] = o.File
		}
	}, inodes: []fop.GFID{q.Parent, q.GFID}})
	return r, nil
}

func (j *fsJournal) Symlink(ctx context.Context, q *fop.SymlinkReq) (*fop.EntryReply, error) {
	return again(j, xlator.Xlator.Symlink, ctx, q, &q.Req, q.Parent, q.GFID)
}

func (j *fsJournal) Link(ctx context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	return again(j, xlator.Xlator.Link, ctx, q, &q.Req, q.Parent, q.GFID)
}

func (j *fsJournal) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	return again(j, xlator.Xlator.Unlink, ctx, q, &q.Req, q.Parent)
}

func (j *fsJournal) Rmdir(ctx context.Context, q *fop.RmdirReq) (*fop.RemoveReply, error) {
	return again(j, xlator.Xlator.Rmdir, ctx, q, &q.Req, q.Parent)
}

func (j *fsJournal) Rename(ctx context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	return again(j, xlator.Xlator.Rename, ctx, q, &q.Req, q.OldParent, q.NewParent)
}

func (j *fsJournal) Setattr(ctx context.Context, q *fop.SetattrReq) (*fop.InodeReply, error) {
	return again(j, xlator.Xlator.Setattr, ctx, q, &q.Req, q.GFID)
}

func (j *fsJournal) Truncate(ctx context.Context, q *fop.TruncateReq) (*fop.InodeReply, error) {
	return again(j, xlator.Xlator.Truncate, ctx, q, &q.Req, q.GFID)
}

func (j *fsJournal) Setxattr(ctx context.Context, q *fop.SetxattrReq) (*fop.InodeReply, error) {
	return again(j, xlator.Xlator.Setxattr, ctx, q, &q.Req, q.GFID)
}

func (j *fsJournal) Removexattr(ctx context.Context, q *fop.RemovexattrReq) (*fop.InodeReply, error) {
	return again(j, xlator.Xlator.Removexattr, ctx, q, &q.Req, q.GFID)
}

func (j *fsJournal) Xattrop(ctx context.Context, q *fop.XattropReq) (*fop.XattropReply, error) {
	return again(j, xlator.Xlator.Xattrop, ctx, q, &q.Req, q.GFID)
}

// Release is how clients make durable; index has taken the rest out of it.
func (j *fsJournal) Release(ctx context.Context, q *fop.ReleaseReq) (*fop.ReleaseReply, error) {
	if q.Sync {
		for _, it := range q.Items {
			j.sync(it.GFID, false)
		}
		if len(q.Items) == 0 {
			j.sync(fop.GFID{}, true)
		}
	}
	return j.inodes.Release(ctx, q)
}

// miss notes in the index of a directory that names in it were missed, or not any more.
func (j *fsJournal) miss(g fop.GFID, names []string, add bool) {
	if len(names) == 0 {
		return
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	again := func(s stored) {
		for _, n := range names {
			if s.missed[g] == nil {
				s.missed[g] = map[string]bool{}
			}
			if s.missed[g][n] = add; !add {
				delete(s.missed[g], n)
			}
		}
		if len(s.missed[g]) == 0 {
			delete(s.missed, g)
		}
	}
	again(j.stored)
	j.note(noted{again: again, inodes: []fop.GFID{g}})
}

// dirs lists the directories in which names were missed, names those of one.
func (j *fsJournal) dirs() []fop.GFID {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.SortedFunc(maps.Keys(j.missed), fop.GFID.Compare)
}

func (j *fsJournal) names(g fop.GFID) []string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Sorted(maps.Keys(j.missed[g]))
}

// forget drops what was noted about a directory that is gone.
func (j *fsJournal) forget(g fop.GFID) {
	j.mu.Lock()
	defer j.mu.Unlock()
	delete(j.missed, g)
	j.note(noted{again: func(s stored) { delete(s.missed, g) }})
}

// journaled is an open file.
type journaled struct {
	xlator.File
	j     *fsJournal
	gfid  fop.GFID
	flags uint32
}

func (f *journaled) Writev(ctx context.Context, q *fop.WritevReq) (*fop.WritevReply, error) {
	f.j.mu.Lock()
	defer f.j.mu.Unlock()
	dated(&q.Req)
	r, err := f.File.Writev(ctx, q)
	if err != nil {
		return nil, err
	}
	p := *q
	p.Data = slices.Clone(q.Data[:r.N])
	if f.flags&syscall.O_APPEND != 0 && q.Flags&fop.WriteInPlace == 0 {
		p.Off = int64(r.Post.Size) - int64(r.N)
	}
	f.again(func(g xlator.File) { g.Writev(ctx, &p) })
	return r, nil
}

func (f *journaled) Fallocate(ctx context.Context, q *fop.FallocateReq) (*fop.InodeReply, error) {
	f.j.mu.Lock()
	defer f.j.mu.Unlock()
	dated(&q.Req)
	r, err := f.File.Fallocate(ctx, q)
	if err == nil {
		f.again(func(g xlator.File) { g.Fallocate(ctx, q) })
	}
	return r, err
}

// again notes a write; j.mu is held.
func (f *journaled) again(do func(xlator.File)) {
	f.j.note(noted{data: true, inodes: []fop.GFID{f.gfid}, again: func(s stored) {
		if r, err := s.inodes.Open(ctx, &fop.OpenReq{Req: req(), GFID: f.gfid, Flags: syscall.O_RDWR}); err == nil {
			do(r.File)
			r.File.Close()
		}
	}})
}

func (f *journaled) Fsync(ctx context.Context, q *fop.FsyncReq) (*fop.InodeReply, error) {
	f.j.sync(f.gfid, false)
	return f.File.Fsync(ctx, q)
}

func (j *fsJournal) Opendir(ctx context.Context, q *fop.OpendirReq) (*xlator.OpendirReply, error) {
	r, err := j.inodes.Opendir(ctx, q)
	if err == nil {
		r.Dir = &journaledDir{Dir: r.Dir, j: j, gfid: q.GFID}
	}
	return r, err
}

// journaledDir is an open directory.
type journaledDir struct {
	xlator.Dir
	j    *fsJournal
	gfid fop.GFID
}

func (d *journaledDir) Fsync(ctx context.Context, q *fop.FsyncReq) (*fop.Empty, error) {
	d.j.sync(d.gfid, false)
	return d.Dir.Fsync(ctx, q)
}
