package sim

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// An index lists what may need healing, and answers xlator.Brick.Pending, as
// features/index does on a disk.
type index struct {
	xlator.Pass
	disk *fsJournal

	mu  sync.Mutex
	has map[string]map[fop.GFID]bool // guarded by mu: by the name of a mark, the inodes where it may not be zero
}

// newIndex makes the index of a disk, over child.
func newIndex(disk *fsJournal, child xlator.Xlator) *index {
	x := &index{Pass: xlator.Pass{Child: child}, disk: disk, has: map[string]map[fop.GFID]bool{}}
	for _, g := range disk.all() {
		if r, err := disk.inodes.Getxattr(ctx, &fop.GetxattrReq{Req: req(), GFID: g, Internal: true}); err == nil {
			x.mark(g, r.Xattrs, false)
		}
	}
	return x
}

// mark notes values of marks; never (zeros of deltas) takes a note back if add.
func (x *index) mark(g fop.GFID, xs []fop.Xattr, add bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, v := range xs {
		c, _ := changes.Parse(v.Value)
		if !strings.HasPrefix(v.Name, changelog.KeyPrefix) || add && c.IsZero() {
			continue
		}
		switch with := x.has[v.Name]; {
		case c.IsZero():
			delete(with, g)
		case with == nil:
			x.has[v.Name] = map[fop.GFID]bool{g: true}
		default:
			with[g] = true
		}
	}
}

// makeMarked has the child make inode g, which begins with these marks.
func makeMarked[Q, R any](ctx context.Context, x *index, do func(context.Context, Q) (R, error), q Q, g fop.GFID,
	marks []fop.Xattr) (R, error) {
	x.mark(g, marks, true)
	return do(ctx, q)
}

func (x *index) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	return makeMarked(ctx, x, x.Child.Create, q, q.GFID, q.Mark)
}

func (x *index) Mkdir(ctx context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	return makeMarked(ctx, x, x.Child.Mkdir, q, q.GFID, q.Mark)
}

func (x *index) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	return makeMarked(ctx, x, x.Child.Mknod, q, q.GFID, q.Mark)
}

func (x *index) Symlink(ctx context.Context, q *fop.SymlinkReq) (*fop.EntryReply, error) {
	return makeMarked(ctx, x, x.Child.Symlink, q, q.GFID, q.Mark)
}

func (x *index) Xattrop(ctx context.Context, q *fop.XattropReq) (*fop.XattropReply, error) {
	x.mark(q.GFID, q.Deltas, true)
	x.disk.miss(q.GFID, q.EntryCreate, true)
	r, err := x.Child.Xattrop(ctx, q)
	switch {
	case err == nil:
		x.mark(q.GFID, r.Values, false)
		x.disk.miss(q.GFID, q.EntryDelete, false)
	case fop.IsGone(err):
		x.mu.Lock()
		for _, with := range x.has {
			delete(with, q.GFID)
		}
		x.mu.Unlock()
		x.disk.forget(q.GFID)
	}
	return r, err
}

func (x *index) Release(ctx context.Context, q *fop.ReleaseReq) (*fop.ReleaseReply, error) {
	r := &fop.ReleaseReply{Errnos: make([]uint32, len(q.Items))}
	items := make([]fop.ReleaseItem, len(q.Items))
	for i, it := range q.Items {
		items[i] = fop.ReleaseItem{GFID: it.GFID}
	}
	if sync, err := x.Child.Release(ctx, &fop.ReleaseReq{Req: q.Req, Sync: q.Sync, Items: items}); err != nil {
		return sync, err
	}
	for i, it := range q.Items {
		if len(it.Undo)+len(it.EntryDelete) > 0 {
			_, err := x.Xattrop(ctx, &fop.XattropReq{Req: q.Req, GFID: it.GFID, Op: fop.XattropAdd32, Deltas: it.Undo,
				EntryDelete: it.EntryDelete})
			r.Errnos[i] = uint32(fop.Errno(err))
		}
	}
	return r, nil
}

// listed returns the inodes with (pending) blame of others, or that are dirty.
func (x *index) listed(pending bool) (gs []fop.GFID) {
	x.mu.Lock()
	for key, with := range x.has {
		if pending == (key != changelog.DirtyKey) {
			gs = slices.AppendSeq(gs, maps.Keys(with))
		}
	}
	x.mu.Unlock()
	slices.SortFunc(gs, fop.GFID.Compare)
	return slices.DeleteFunc(slices.Compact(gs), func(g fop.GFID) bool { return !x.isThere(g) })
}

// blamed returns the names of the marks that are set on any inode that is there.
func (x *index) blamed() (keys []string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for key, with := range x.has {
		if key == changelog.DirtyKey {
			continue
		}
		for g := range with {
			if x.isThere(g) {
				keys = append(keys, key)
				break
			}
		}
	}
	slices.Sort(keys)
	return keys
}

func (x *index) isThere(g fop.GFID) bool {
	_, err := x.disk.inodes.Stat(ctx, &fop.StatReq{GFID: g})
	return err == nil
}

type indexControl struct {
	xlator.Brick
	x *index
}

func (x *index) Brick() xlator.Brick { return indexControl{x.Child.Brick(), x} }

func (c indexControl) Blamed(context.Context, *fop.Req) (*fop.BlamedReply, error) {
	return &fop.BlamedReply{Blamed: c.x.blamed()}, nil
}

func (c indexControl) Pending(context.Context, *fop.PendingReq) (*fop.PendingReply, error) {
	return &fop.PendingReply{Count: uint64(len(c.x.listed(true)))}, nil
}

func (x *index) Opendir(ctx context.Context, q *fop.OpendirReq) (*xlator.OpendirReply, error) {
	l := &listing{}
	switch q.GFID {
	case fop.IndexPending, fop.IndexDirty:
		l.add(x.listed(q.GFID == fop.IndexPending))
	case fop.IndexEntries:
		l.add(x.disk.dirs())
	default:
		for _, n := range x.disk.names(fop.IndexNames(q.GFID)) {
			l.es = append(l.es, fop.Dirent{Name: n})
		}
		if len(l.es) == 0 {
			return x.Child.Opendir(ctx, q)
		}
	}
	return &xlator.OpendirReply{Dir: l, Iatt: fop.Iatt{GFID: q.GFID, Type: fop.TypeDir}}, nil
}

// A listing is one of the index's lists.
type listing struct{ es []fop.Dirent }

func (l *listing) add(gs []fop.GFID) {
	for _, g := range gs {
		l.es = append(l.es, fop.Dirent{Name: g.String(), Iatt: fop.Iatt{GFID: g, Type: fop.TypeReg}})
	}
}

func (l *listing) Readdirp(context.Context, *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	return &fop.ReaddirpReply{Entries: l.es, EOF: true}, nil
}

func (l *listing) Fsync(context.Context, *fop.FsyncReq) (*fop.Empty, error) { return &fop.Empty{}, nil }
func (l *listing) Close() error                                             { return nil }
