package dht

import (
	"context"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// labelled is a replica set that sets fop.Iatt.Sets in its replies. The label is put on here, beside the flags of the
// delegation, because by the time a reply leaves dht the file may have migrated.
//
// Directories get no label, and so depend on all sets. Only whoever merges their copies can tell more.
type labelled struct {
	xlator.Subvolume
	terms *terms
	index int
	label fop.Sets
}

// mark labels the attributes of files.
func (l *labelled) mark(as ...*fop.Iatt) {
	for _, a := range as {
		if a.Known() && !a.IsDir() {
			a.Sets = l.label
		}
	}
}

// request is a pointer to one of package fop's requests.
type request[Q any] interface {
	*Q
	Header() *fop.Req
}

// honoured returns q, without its request for read delegations if the set is not delivering recalls.
func honoured[Q any, P request[Q]](l *labelled, q P) P {
	if h := *q.Header(); h.ReadDelegation {
		if _, h.ReadDelegation = l.RecallsSince(l.label); !h.ReadDelegation {
			return fop.With(q, h)
		}
	}
	return q
}

// entry labels the reply to a fop that creates a name.
func (l *labelled) entry(r *fop.EntryReply, err error) (*fop.EntryReply, error) {
	if err == nil {
		l.mark(&r.Iatt)
	}
	return r, err
}

// inode labels the reply to a fop that changes an inode.
func (l *labelled) inode(r *fop.InodeReply, err error) (*fop.InodeReply, error) {
	if err == nil {
		l.mark(&r.Pre, &r.Post)
	}
	return r, err
}

func (l *labelled) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	r, err := l.Subvolume.Lookup(ctx, honoured(l, q))
	if err == nil {
		l.mark(&r.Iatt)
	}
	return r, err
}

func (l *labelled) Stat(ctx context.Context, q *fop.StatReq) (*fop.StatReply, error) {
	r, err := l.Subvolume.Stat(ctx, honoured(l, q))
	if err == nil {
		l.mark(&r.Iatt)
	}
	return r, err
}

func (l *labelled) Mkdir(ctx context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	return l.entry(l.Subvolume.Mkdir(ctx, honoured(l, q)))
}

func (l *labelled) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	return l.entry(l.Subvolume.Mknod(ctx, honoured(l, q)))
}

func (l *labelled) Symlink(ctx context.Context, q *fop.SymlinkReq) (*fop.EntryReply, error) {
	return l.entry(l.Subvolume.Symlink(ctx, honoured(l, q)))
}

func (l *labelled) Link(ctx context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	return l.entry(l.Subvolume.Link(ctx, honoured(l, q)))
}

func (l *labelled) MakeFiles(ctx context.Context, qs []*fop.MknodReq) []xlator.Result[*fop.EntryReply] {
	asked := make([]*fop.MknodReq, len(qs))
	for k, q := range qs {
		asked[k] = honoured(l, q)
	}
	made := l.Subvolume.MakeFiles(ctx, asked)
	for _, r := range made {
		l.entry(r.Reply, r.Err)
	}
	return made
}

func (l *labelled) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	r, err := l.Subvolume.Unlink(ctx, honoured(l, q))
	if err == nil {
		l.mark(&r.Iatt)
	}
	return r, err
}

func (l *labelled) Rename(ctx context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	r, err := l.Subvolume.Rename(ctx, honoured(l, q))
	if err == nil {
		l.mark(&r.Iatt, &r.Replaced)
	}
	return r, err
}

func (l *labelled) Setattr(ctx context.Context, q *fop.SetattrReq) (*fop.InodeReply, error) {
	return l.inode(l.Subvolume.Setattr(ctx, honoured(l, q)))
}

func (l *labelled) Truncate(ctx context.Context, q *fop.TruncateReq) (*fop.InodeReply, error) {
	return l.inode(l.Subvolume.Truncate(ctx, honoured(l, q)))
}

func (l *labelled) Setxattr(ctx context.Context, q *fop.SetxattrReq) (*fop.InodeReply, error) {
	return l.inode(l.Subvolume.Setxattr(ctx, honoured(l, q)))
}

func (l *labelled) Removexattr(ctx context.Context, q *fop.RemovexattrReq) (*fop.InodeReply, error) {
	return l.inode(l.Subvolume.Removexattr(ctx, honoured(l, q)))
}

func (l *labelled) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	r, err := l.Subvolume.Create(ctx, honoured(l, q))
	if err == nil {
		l.mark(&r.Iatt)
		r.File = &labelledFile{r.File, l}
	}
	return r, err
}

func (l *labelled) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	r, err := l.Subvolume.Open(ctx, honoured(l, q))
	if err == nil {
		l.mark(&r.Iatt)
		r.File = &labelledFile{r.File, l}
	}
	return r, err
}

func (l *labelled) Opendir(ctx context.Context, q *fop.OpendirReq) (*xlator.OpendirReply, error) {
	r, err := l.Subvolume.Opendir(ctx, honoured(l, q))
	if err == nil {
		r.Dir = &labelledDir{r.Dir, l}
	}
	return r, err
}

// A labelledDir is a directory that is open on a labelled set.
type labelledDir struct {
	xlator.Dir
	l *labelled
}

func (d *labelledDir) Readdirp(ctx context.Context, q *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	r, err := d.Dir.Readdirp(ctx, honoured(d.l, q))
	if err == nil {
		for i := range r.Entries {
			d.l.mark(&r.Entries[i].Iatt)
		}
	}
	return r, err
}

// A labelledFile is a file that is open on a labelled set.
type labelledFile struct {
	xlator.File
	l *labelled
}

func (f *labelledFile) Writev(ctx context.Context, q *fop.WritevReq) (*fop.WritevReply, error) {
	r, err := f.File.Writev(ctx, honoured(f.l, q))
	if err == nil {
		f.l.mark(&r.Post)
	}
	return r, err
}

func (f *labelledFile) Fallocate(ctx context.Context, q *fop.FallocateReq) (*fop.InodeReply, error) {
	return f.l.inode(f.File.Fallocate(ctx, honoured(f.l, q)))
}

func (f *labelledFile) CopyFileRange(ctx context.Context, q *fop.CopyRangeReq, dst xlator.File) (*fop.CopyRangeReply,
	error) {
	to, ok := dst.(*labelledFile)
	if !ok {
		return nil, syscall.EXDEV
	}
	r, err := f.File.CopyFileRange(ctx, honoured(f.l, q), to.File)
	if err == nil {
		f.l.mark(&r.Post)
	}
	return r, err
}
