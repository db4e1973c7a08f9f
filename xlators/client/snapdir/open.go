package snapdir

import (
	"context"
	"math"
	"slices"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

func (x *snapdir) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	in, virtual := x.resolve(q.GFID)
	if !virtual {
		return x.Child.Open(ctx, q)
	}
	g, err := x.graphs.acquire(ctx, in.snapshot)
	if err != nil {
		return nil, err
	}
	r, err := contained(g.top.Open(ctx, &fop.OpenReq{Req: q.Req, GFID: in.real, Flags: q.Flags}))
	if err != nil {
		g.release()
		return nil, err
	}
	disarm(&r.Iatt)
	r.Iatt.GFID = q.GFID
	r.File = &file{r.File, g, r.Iatt}
	return r, nil
}

// A file is open in a snapshot.
type file struct {
	xlator.File
	graph *graph
	iatt  fop.Iatt
}

func (f *file) Readv(ctx context.Context, q *fop.ReadvReq) (*fop.ReadvReply, error) {
	r, err := contained(f.File.Readv(ctx, q))
	if err == nil {
		disarm(&r.Iatt)
		r.Iatt.GFID = f.iatt.GFID
	}
	return r, err
}

func (f *file) Seek(ctx context.Context, q *fop.SeekReq) (*fop.SeekReply, error) {
	return contained(f.File.Seek(ctx, q))
}

func (f *file) Lk(ctx context.Context, q *fop.LkReq) (*fop.LkReply, error) {
	return contained(f.File.Lk(ctx, q))
}

func (f *file) Flush(ctx context.Context, q *fop.FlushReq) (*fop.Empty, error) {
	return contained(f.File.Flush(ctx, q))
}

func (f *file) Fsync(context.Context, *fop.FsyncReq) (*fop.InodeReply, error) {
	return &fop.InodeReply{Pre: f.iatt, Post: f.iatt}, nil
}

func (*file) CopyFileRange(context.Context, *fop.CopyRangeReq, xlator.File) (*fop.CopyRangeReply, error) {
	return nil, syscall.EXDEV
}

func (f *file) Close() error {
	defer f.graph.release()
	return f.File.Close()
}

func (x *snapdir) Opendir(ctx context.Context, q *fop.OpendirReq) (*xlator.OpendirReply, error) {
	in, virtual := x.resolve(q.GFID)
	if !virtual {
		return x.openLive(ctx, q)
	} else if in.isHiddenDir() {
		all, err := x.graphs.catalog.List(ctx)
		return &xlator.OpendirReply{Dir: &snapshotList{x: x, in: in, all: all}, Iatt: x.hiddenDir(in.under)}, err
	}
	g, err := x.graphs.acquire(ctx, in.snapshot)
	if err != nil {
		return nil, err
	}
	r, err := contained(g.top.Opendir(ctx, &fop.OpendirReq{Req: q.Req, GFID: in.real}))
	if err != nil {
		g.release()
		return nil, err
	}
	r.Dir = &oldDir{dir: r.Dir, x: x, in: in, graph: g}
	r.Iatt.GFID = in.real
	if _, err := contained(r, x.show(ctx, g.top, in, &r.Iatt)); err != nil {
		r.Dir.Close()
		return nil, err
	}
	return r, nil
}

func (x *snapdir) openLive(ctx context.Context, q *fop.OpendirReq) (*xlator.OpendirReply, error) {
	s := *x.settings.Load()
	s.Listed = s.Listed && q.GFID == fop.RootGFID
	r, err := x.Child.Opendir(ctx, q)
	if err == nil && (s.Listed || !s.Yields) && x.isReserved(ctx, q.Req, q.GFID, s.Name) {
		r.Dir = &liveDir{r.Dir, x, s}
	}
	return r, err
}

// A liveDir leaves out a real entry that the hidden directory covers, and may list that one instead.
type liveDir struct {
	xlator.Dir
	x *snapdir
	Settings
}

// afterHidden is the offset after the hidden directory, which is listed last.
const afterHidden = math.MaxInt64 - 1<<16

func (d *liveDir) Readdirp(ctx context.Context, q *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	if q.Off == afterHidden {
		return &fop.ReaddirpReply{EOF: true}, nil
	}
	r, err := d.Dir.Readdirp(ctx, q)
	if err != nil {
		return nil, err
	}
	if len(r.Entries) == 1 && r.Entries[0].Name == d.Name && !r.EOF { // an empty reply would end the listing
		next := *q
		next.Off = r.Entries[0].Off
		return d.Readdirp(ctx, &next)
	}
	r.Entries = slices.DeleteFunc(r.Entries, func(e fop.Dirent) bool { return e.Name == d.Name })
	if d.Listed && (r.EOF || len(r.Entries) == 0) {
		r.Entries = append(r.Entries, fop.Dirent{Name: d.Name, Off: afterHidden, Iatt: d.x.hiddenDir(fop.RootGFID)})
	}
	return r, nil
}

// nothingToSync is embedded in directories that cannot change.
type nothingToSync struct{}

func (nothingToSync) Fsync(context.Context, *fop.FsyncReq) (*fop.Empty, error) {
	return &fop.Empty{}, nil
}

// A snapshotList is an open hidden directory.
type snapshotList struct {
	nothingToSync
	x   *snapdir
	in  inode
	all []Snapshot
}

func (d *snapshotList) Readdirp(ctx context.Context, q *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	const atOnce = 8
	r, off := &fop.ReaddirpReply{EOF: true}, min(q.Off, uint64(len(d.all)))
	for some := range slices.Chunk(d.all[off:], atOnce) {
		for i, found := range xlator.Each(len(some), func(i int) (*fop.LookupReply, error) {
			return forward(ctx, d.x, inode{snapshot: some[i]}, xlator.Xlator.Lookup,
				&fop.LookupReq{Req: q.Req, GFID: d.in.under})
		}) {
			if off++; !fop.IsGone(found.Err) { // an unreachable snapshot is listed, and its lookup tells the error
				g := d.x.virtual(inode{snapshot: some[i], under: d.in.under}, d.in.under)
				r.Entries = append(r.Entries,
					fop.Dirent{Name: some[i].Name, Off: off, Iatt: fop.Iatt{GFID: g, Type: fop.TypeDir}})
			}
		}
	}
	return r, nil
}

func (*snapshotList) Close() error { return nil }

// An oldDir is open in a snapshot.
type oldDir struct {
	nothingToSync
	dir   xlator.Dir
	x     *snapdir
	in    inode
	graph *graph
}

func (d *oldDir) Readdirp(ctx context.Context, q *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	r, err := contained(d.dir.Readdirp(ctx, q))
	for i := 0; err == nil && i < len(r.Entries); i++ {
		_, err = contained(r, d.x.show(ctx, d.graph.top, d.in, &r.Entries[i].Iatt))
	}
	return r, err
}

func (d *oldDir) Close() error {
	defer d.graph.release()
	return d.dir.Close()
}
