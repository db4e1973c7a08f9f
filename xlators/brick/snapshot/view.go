package snapshot

import (
	"context"
	"os"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A view is a read-only brick with the state of one snapshot. It shows none of replication's marks: all bricks that
// have the snapshot are equally good, and there is nothing to heal.
type view struct {
	s      *Store
	id     fop.SnapshotID
	served func() bool
}

// NewView returns a translator that serves a snapshot. It refuses changes with EROFS, and returns EIO once the snapshot
// has been deleted, or while served returns false. served may be nil. A view holds no resources.
func NewView(s *Store, id fop.SnapshotID, served func() bool) xlator.Xlator {
	return &view{s, id, served}
}

func (v *view) withdrawn() bool { return v.served != nil && !v.served() }

// inode returns an inode that exists, or ESTALE.
func (v *view) inode(ctx context.Context, g fop.GFID) (*fop.InodeState, error) {
	if v.withdrawn() {
		return nil, errNoSnapshot
	}
	in, err := v.s.Inode(ctx, v.id, g)
	if err != nil {
		return nil, err
	} else if !in.Known() {
		return nil, syscall.ESTALE
	}
	in.Xattrs = slices.DeleteFunc(in.Xattrs, isMark)
	if in.Type == fop.TypeReg && (in.Size == 0 || in.Blocks == 0) && !in.IsPlaceholder() && v.isSplitBrain(g) {
		in.Size, in.Blocks = max(in.Size, 1), 1 // or tar would archive it as empty, without opening it
	}
	return in, nil
}

// typed is inode, but returns wrong if the inode has another type.
func (v *view) typed(ctx context.Context, g fop.GFID, t fop.FileType, wrong error) (*fop.InodeState, error) {
	in, err := v.inode(ctx, g)
	if err == nil && in.Type != t {
		return nil, wrong
	}
	return in, err
}

func wanted(in *fop.InodeState, names []string) []fop.Xattr {
	return slices.DeleteFunc(slices.Clone(in.Xattrs), func(x fop.Xattr) bool { return !slices.Contains(names, x.Name) })
}

func (v *view) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	r, g := &fop.LookupReply{}, q.GFID
	if q.Name != "" {
		dir, err := v.typed(ctx, q.Parent, fop.TypeDir, syscall.ENOTDIR)
		if err == nil {
			g, err = v.s.Name(ctx, v.id, fop.Link{Parent: q.Parent, Name: q.Name})
		}
		if err != nil {
			return nil, err
		} else if g.IsZero() || fop.IsBricksOwn(q.Parent, q.Name, q.Caller) {
			return nil, syscall.ENOENT
		}
		r.Parent = dir.Iatt
	}
	in, err := v.inode(ctx, g)
	if err != nil {
		return nil, err
	}
	r.Iatt, r.Xattrs = in.Iatt, wanted(in, q.Want)
	return r, nil
}

func (v *view) Stat(ctx context.Context, q *fop.StatReq) (*fop.StatReply, error) {
	in, err := v.inode(ctx, q.GFID)
	if err != nil {
		return nil, err
	}
	return &fop.StatReply{Iatt: in.Iatt}, nil
}

func (v *view) Readlink(ctx context.Context, q *fop.ReadlinkReq) (*fop.ReadlinkReply, error) {
	in, err := v.typed(ctx, q.GFID, fop.TypeLink, syscall.EINVAL)
	if err != nil {
		return nil, err
	}
	return &fop.ReadlinkReply{Iatt: in.Iatt, Target: in.Target}, nil
}

func (v *view) Links(ctx context.Context, q *fop.LinksReq) (*fop.LinksReply, error) {
	in, err := v.inode(ctx, q.GFID)
	if err != nil {
		return nil, err
	}
	return &fop.LinksReply{Links: in.Links}, nil
}

func (v *view) Getxattr(ctx context.Context, q *fop.GetxattrReq) (*fop.GetxattrReply, error) {
	in, err := v.inode(ctx, q.GFID)
	if err != nil {
		return nil, err
	}
	_, unlisted := fop.XattrOf(in.Xattrs, fop.UnlistedXattr)
	if unlisted && !q.Internal && fop.MayBeUnlisted(q.Name) {
		return nil, syscall.E2BIG
	}
	r := &fop.GetxattrReply{}
	for _, x := range in.Xattrs {
		visible := q.Internal || !fop.XattrIs(x.Name, fop.XattrInternal)
		if !visible && x.Name == fop.StoredLabel {
			visible, x.Name = true, fop.Label
		}
		if visible && (q.Name == "" || q.Name == x.Name) {
			r.Xattrs = append(r.Xattrs, x)
		}
	}
	if q.Name != "" && r.Xattrs == nil {
		return nil, syscall.ENODATA
	}
	return r, nil
}

func (v *view) Statfs(ctx context.Context, q *fop.StatfsReq) (*fop.StatfsReply, error) {
	return v.s.disk.Statfs(ctx, q)
}

// Find has to list the layers for an inode that has been deleted since.
func (v *view) Find(ctx context.Context, q *fop.FindReq) (*fop.FindReply, error) {
	r, err := v.s.disk.Find(ctx, q)
	if err == nil && len(r.GFIDs) == 0 {
		r.GFIDs, err = v.s.ChangedInodes(v.id, fop.Present)
		r.GFIDs = slices.DeleteFunc(r.GFIDs, func(g fop.GFID) bool { return !q.Matches(g) })
	}
	return r, err
}

func (v *view) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	if q.Flags&(syscall.O_ACCMODE|syscall.O_TRUNC) != syscall.O_RDONLY {
		return nil, syscall.EROFS
	}
	in, err := v.typed(ctx, q.GFID, fop.TypeReg, syscall.EISDIR)
	if err != nil {
		return nil, err
	}
	_, corrupt := fop.XattrOf(in.Xattrs, fop.BadFileXattr)
	if corrupt || v.isSplitBrain(q.GFID) || v.isSuspect(ctx, q.GFID) {
		return nil, syscall.EIO
	}
	return &xlator.OpenReply{OpenAnswer: fop.OpenAnswer{Iatt: in.Iatt, Xattrs: wanted(in, q.Want)},
		File: &oldFile{v, &fop.InodeState{Iatt: in.Iatt}}}, nil
}

// isSplitBrain reports whether clients must not read a file, because it was in split-brain. The daemons' view, which
// has no served, does show it, so that the snapshot can be rebuilt.
func (v *view) isSplitBrain(g fop.GFID) bool {
	c, _ := v.s.chain.Load().from(v.id)
	return v.served != nil && len(c) > 0 && c[0].keepsBlame(g)
}

func (v *view) Opendir(ctx context.Context, q *fop.OpendirReq) (*xlator.OpendirReply, error) {
	in, err := v.typed(ctx, q.GFID, fop.TypeDir, syscall.ENOTDIR)
	if err != nil {
		return nil, err
	}
	return &xlator.OpendirReply{Iatt: in.Iatt, Dir: &oldDir{v, q.GFID}}, nil
}

func (*view) Release(_ context.Context, q *fop.ReleaseReq) (*fop.ReleaseReply, error) {
	return &fop.ReleaseReply{Errnos: make([]uint32, len(q.Items))}, nil
}

func (v *view) Brick() xlator.Brick { return viewControl{disk: v.s.disk.Brick()} }

// viewControl reports that nothing awaits healing, so that clients ask only one brick of a set.
type viewControl struct {
	xlator.BareBrick
	disk xlator.Brick
}

func (viewControl) Pending(context.Context, *fop.PendingReq) (*fop.PendingReply, error) {
	return &fop.PendingReply{}, nil
}

func (viewControl) Blamed(context.Context, *fop.Req) (*fop.BlamedReply, error) {
	return &fop.BlamedReply{}, nil
}

func (c viewControl) ProbeDisk(ctx context.Context, q *fop.Req) (*fop.Empty, error) {
	return c.disk.ProbeDisk(ctx, q)
}

func (*view) Watch(f func(xlator.Event)) { f(xlator.Event{Kind: xlator.ChildUp}) }
func (*view) Close() error               { return nil }

func (*view) Decide(context.Context, *fop.DecideReq) (*fop.Answer, error) {
	return &fop.Answer{}, nil
}

func (*view) Forget(context.Context, *fop.ForgetReq) (*fop.Empty, error) {
	return &fop.Empty{}, nil
}

func (*view) Disconnect(context.Context, *fop.DisconnectReq) (*fop.Empty, error) {
	return &fop.Empty{}, nil
}

func (*view) Create(context.Context, *fop.CreateReq) (*xlator.CreateReply, error) {
	return nil, syscall.EROFS
}

func (*view) Mkdir(context.Context, *fop.MkdirReq) (*fop.EntryReply, error) {
	return nil, syscall.EROFS
}

func (*view) Mknod(context.Context, *fop.MknodReq) (*fop.EntryReply, error) {
	return nil, syscall.EROFS
}

func (*view) Symlink(context.Context, *fop.SymlinkReq) (*fop.EntryReply, error) {
	return nil, syscall.EROFS
}

func (*view) Link(context.Context, *fop.LinkReq) (*fop.EntryReply, error) {
	return nil, syscall.EROFS
}

func (*view) Unlink(context.Context, *fop.UnlinkReq) (*fop.RemoveReply, error) {
	return nil, syscall.EROFS
}

func (*view) Rmdir(context.Context, *fop.RmdirReq) (*fop.RemoveReply, error) {
	return nil, syscall.EROFS
}

func (*view) Rename(context.Context, *fop.RenameReq) (*fop.RenameReply, error) {
	return nil, syscall.EROFS
}

func (*view) Setattr(context.Context, *fop.SetattrReq) (*fop.InodeReply, error) {
	return nil, syscall.EROFS
}

func (*view) Truncate(context.Context, *fop.TruncateReq) (*fop.InodeReply, error) {
	return nil, syscall.EROFS
}

func (*view) Setxattr(context.Context, *fop.SetxattrReq) (*fop.InodeReply, error) {
	return nil, syscall.EROFS
}

func (*view) Removexattr(context.Context, *fop.RemovexattrReq) (*fop.InodeReply, error) {
	return nil, syscall.EROFS
}

func (*view) Xattrop(context.Context, *fop.XattropReq) (*fop.XattropReply, error) {
	return nil, syscall.EROFS
}

func (*view) Inodelk(context.Context, *fop.InodelkReq) (*fop.LockReply, error) {
	return nil, syscall.EROFS
}

func (*view) Entrylk(context.Context, *fop.EntrylkReq) (*fop.LockReply, error) {
	return nil, syscall.EROFS
}

// An oldDir is a directory that is open in a snapshot. Offsets count the sorted names, and so are the same on all
// bricks of a set.
type oldDir struct {
	v    *view
	gfid fop.GFID
}

func (d *oldDir) Readdirp(ctx context.Context, q *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	names, err := d.v.s.List(ctx, d.v.id, d.gfid)
	if err != nil {
		return nil, err
	}
	const entrySize, largestReply = 152, 1 << 20
	r, off := &fop.ReaddirpReply{}, q.Off
	for left := min(max(q.Size, 1), largestReply); left > 0 && off < uint64(len(names)); off++ {
		name := names[off]
		if fop.IsBricksOwn(d.gfid, name.Name, q.Caller) {
			continue
		}
		in, err := d.v.inode(ctx, name.GFID)
		if err != nil {
			return nil, syscall.EIO
		}
		e := fop.Dirent{Name: name.Name, Off: off + 1, Iatt: in.Iatt, Xattrs: wanted(in, q.Want)}
		r.Entries, left = append(r.Entries, e), left-entrySize-len(e.Name)
		for _, x := range e.Xattrs {
			left -= len(x.Name) + len(x.Value)
		}
	}
	r.EOF = off >= uint64(len(names))
	return r, nil
}

func (*oldDir) Fsync(context.Context, *fop.FsyncReq) (*fop.Empty, error) {
	return &fop.Empty{}, nil
}

func (*oldDir) Close() error { return nil }

// An oldFile is a file that is open in a snapshot. It has no descriptor, because its data can move at any time.
type oldFile struct {
	v  *view
	in *fop.InodeState
}

func (f *oldFile) Readv(_ context.Context, q *fop.ReadvReq) (*fop.ReadvReply, error) {
	if f.v.withdrawn() {
		return nil, errNoSnapshot
	}
	n, err := f.v.s.readAt(f.v.id, f.in, fop.DataStream, q.Buf, q.Off)
	if err != nil {
		return nil, err
	}
	return &fop.ReadvReply{N: n, Iatt: f.in.Iatt}, nil
}

func (f *oldFile) Seek(_ context.Context, q *fop.SeekReq) (*fop.SeekReply, error) {
	size := int64(f.in.Size)
	if q.Whence != unix.SEEK_DATA && q.Whence != unix.SEEK_HOLE {
		return nil, syscall.EINVAL
	} else if q.Off < 0 || q.Off >= size {
		return nil, syscall.ENXIO
	}
	return withStream(f.v.s, f.v.id, f.in.GFID, fop.DataStream, func(file *os.File) (*fop.SeekReply, error) {
		off, err := file.Seek(q.Off, q.Whence)
		if err != nil {
			return nil, err
		} else if off >= size && q.Whence == unix.SEEK_DATA {
			return nil, syscall.ENXIO
		}
		return &fop.SeekReply{Off: min(off, size)}, nil
	})
}

func (f *oldFile) Fsync(context.Context, *fop.FsyncReq) (*fop.InodeReply, error) {
	return &fop.InodeReply{Pre: f.in.Iatt, Post: f.in.Iatt}, nil
}

func (*oldFile) Flush(context.Context, *fop.FlushReq) (*fop.Empty, error) {
	return &fop.Empty{}, nil
}

func (*oldFile) Writev(context.Context, *fop.WritevReq) (*fop.WritevReply, error) {
	return nil, syscall.EROFS
}

func (*oldFile) Fallocate(context.Context, *fop.FallocateReq) (*fop.InodeReply, error) {
	return nil, syscall.EROFS
}

func (*oldFile) Lk(context.Context, *fop.LkReq) (*fop.LkReply, error) {
	return nil, syscall.EOPNOTSUPP
}

func (*oldFile) Rchecksum(context.Context, *fop.RchecksumReq) (*fop.RchecksumReply, error) {
	return nil, syscall.EOPNOTSUPP
}

func (*oldFile) CopyFileRange(context.Context, *fop.CopyRangeReq, xlator.File) (*fop.CopyRangeReply, error) {
	return nil, syscall.EXDEV
}

func (*oldFile) Close() error { return nil }
