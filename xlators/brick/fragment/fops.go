package fragment

import (
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// describe is inode.describe for attributes of one inode of any type.
func (x *store) describe(ctx context.Context, a *fop.Iatt, more ...*fop.Iatt) error {
	if a.Type != fop.TypeReg {
		return nil
	}
	_, err := with(ctx, x, a.GFID, shared, func(in *inode) (*fop.Empty, error) {
		for _, a := range append(more, a) {
			in.describe(a)
		}
		return nil, nil
	})
	return err
}

// describeChanged is describe after a successful change, which must not look as if it had been refused.
func (x *store) describeChanged(ctx context.Context, a *fop.Iatt, more ...*fop.Iatt) error {
	if a.Type == fop.TypeReg && a.Nlink == 0 && x.reap(ctx, a.GFID) {
		return nil
	}
	if err := x.describe(ctx, a, more...); err != nil && !fop.IsGone(err) {
		return syscall.EIO
	}
	return nil
}

// reap reports whether a file is gone, and if so deletes its log.
func (x *store) reap(ctx context.Context, g fop.GFID) bool {
	in, release := x.acquire(g, exclusive)
	defer release()
	_, err := in.lookup(ctx)
	if fop.IsGone(err) {
		in.reset()
	}
	return fop.IsGone(err)
}

// contentLimit returns how much of the fragment to send to a client that wants the file if it has at most limit bytes.
// The client learns the version from the xattr, so that must be the newest.
func (in *inode) contentLimit(limit uint32) uint32 {
	if len(in.records) > 0 || in.oldest() > 0 || in.base.Size > int64(limit) || in.disputed.Load() {
		return 0
	}
	return uint32(in.x.Length(int64(limit)))
}

func (x *store) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	plain := *q
	plain.Content = 0
	if q.Content > 0 && q.Name == "" {
		if a, err := with(ctx, x, q.GFID, shared, func(in *inode) (*fop.LookupReply, error) {
			whole := *q
			whole.Content = in.contentLimit(q.Content)
			a, err := x.Child.Lookup(ctx, &whole)
			if err == nil {
				in.describe(&a.Iatt)
			}
			return a, err
		}); err == nil {
			return a, nil
		}
	}
	for range 16 { // the name may be replaced while we look
		a, err := x.Child.Lookup(ctx, &plain)
		if err != nil {
			return nil, err
		}
		if err := x.describe(ctx, &a.Iatt); !fop.IsGone(err) {
			return a, err
		}
	}
	return nil, syscall.EIO
}

func (x *store) Stat(ctx context.Context, q *fop.StatReq) (*fop.StatReply, error) {
	a, err := x.Child.Stat(ctx, q)
	if err != nil {
		return nil, err
	}
	return a, x.describe(ctx, &a.Iatt)
}

func (x *store) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	in, release := x.acquire(q.GFID, exclusive)
	defer release()
	unloaded := in.load(ctx)
	plain := *q
	plain.Flags, plain.Content = childFlags(q.Flags), in.contentLimit(q.Content)
	a, err := x.Child.Open(ctx, &plain) // its errors for other file types take precedence
	if err != nil {
		return nil, err
	}
	if unloaded != nil {
		a.File.Close()
		return nil, unloaded
	}
	in.describe(&a.Iatt)
	a.File = in.newFile(a.File, q.Flags)
	return a, nil
}

// initial adds the xattrs of a new fragment, with version v unless the client has given one along with the contents.
func (x *store) initial(xs []fop.Xattr, v fop.Version) []fop.Xattr {
	xs = append(slices.Clip(xs), x.Config())
	if _, given := fop.XattrOf(xs, fop.FragmentVersionXattr); !given {
		xs = append(xs, v.Xattrs(0)...)
	}
	return xs
}

func (x *store) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	in, release := x.acquire(q.GFID, exclusive)
	defer release()
	full := *q
	full.Flags, full.Xattrs = childFlags(q.Flags), x.initial(q.Xattrs, fop.Version{})
	a, err := x.Child.Create(ctx, &full)
	if err == nil {
		in.reset()
		a.File = in.newFile(a.File, q.Flags)
	}
	return a, err
}

// Mknod creates a fragment. One that a healer creates without contents is incomplete, rather than an empty file.
func (x *store) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	full := *q
	switch {
	case q.Type != fop.TypeReg:
	case q.ByHealer():
		full.Xattrs = x.initial(q.Xattrs, fop.Version{Number: fop.Rebuilding})
	case q.Copy != nil && len(q.Copy.Content) > 0:
		full.Xattrs = append(x.initial(q.Xattrs, fop.Version{}), fop.Xattr{Name: freshXattr, Value: []byte{1}})
	default:
		full.Xattrs = x.initial(q.Xattrs, fop.Version{})
	}
	in, release := x.acquire(q.GFID, exclusive)
	a, err := x.Child.Mknod(ctx, &full)
	if err == nil && a.Iatt.Nlink == 1 { // otherwise it has linked an existing inode
		in.reset()
	} else if fop.MayHaveChanged(err) {
		in.loaded.Store(false)
	}
	if release(); err != nil {
		return nil, err
	}
	return a, x.describeChanged(ctx, &a.Iatt)
}

func (x *store) Mkdir(ctx context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	full := *q
	full.Xattrs = append(slices.Clip(q.Xattrs), fop.Pair{}.Xattr(fop.FragmentVersionXattr))
	return x.Child.Mkdir(ctx, &full)
}

func (x *store) Link(ctx context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	a, err := x.Child.Link(ctx, q)
	if err != nil {
		return nil, err
	}
	return a, x.describeChanged(ctx, &a.Iatt)
}

func (x *store) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	a, err := x.Child.Unlink(ctx, q)
	if err != nil {
		return nil, err
	}
	return a, x.describeChanged(ctx, &a.Iatt)
}

func (x *store) Rename(ctx context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	a, err := x.Child.Rename(ctx, q)
	if err == nil {
		err = x.describeChanged(ctx, &a.Replaced)
	}
	if err != nil {
		return nil, err
	}
	return a, x.describeChanged(ctx, &a.Iatt)
}

func (x *store) inodeReply(ctx context.Context, a *fop.InodeReply, err error) (*fop.InodeReply, error) {
	if err != nil {
		return nil, err
	}
	return a, x.describeChanged(ctx, &a.Post, &a.Pre)
}

// changeAttributes performs a fop that may set or remove capabilities, which inode.modify must not undo.
func changeAttributes[Q any](ctx context.Context, x *store, g fop.GFID,
	do func(context.Context, Q) (*fop.InodeReply, error), q Q) (*fop.InodeReply, error) {
	_, release := x.acquire(g, shared)
	a, err := do(ctx, q)
	release()
	return x.inodeReply(ctx, a, err)
}

func (x *store) Setattr(ctx context.Context, q *fop.SetattrReq) (*fop.InodeReply, error) {
	return changeAttributes(ctx, x, q.GFID, x.Child.Setattr, q)
}

func (x *store) Setxattr(ctx context.Context, q *fop.SetxattrReq) (*fop.InodeReply, error) {
	return changeAttributes(ctx, x, q.GFID, x.Child.Setxattr, q)
}

func (x *store) Removexattr(ctx context.Context, q *fop.RemovexattrReq) (*fop.InodeReply, error) {
	return changeAttributes(ctx, x, q.GFID, x.Child.Removexattr, q)
}

// Truncate is refused, like every modification of data that is not a fop.Change.
func (*store) Truncate(context.Context, *fop.TruncateReq) (*fop.InodeReply, error) {
	return nil, syscall.EINVAL
}

func (x *store) Opendir(ctx context.Context, q *fop.OpendirReq) (*xlator.OpendirReply, error) {
	a, err := x.Child.Opendir(ctx, q)
	if err == nil {
		a.Dir = dir{a.Dir, x}
	}
	return a, err
}

type dir struct {
	xlator.Dir
	x *store
}

func (d dir) Readdirp(ctx context.Context, q *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	list, err := d.Dir.Readdirp(ctx, q)
	if err != nil {
		return nil, err
	}
	for k := range list.Entries {
		if a := &list.Entries[k].Iatt; a.Nlink > 0 && d.x.describe(ctx, a) != nil {
			*a = fop.Iatt{GFID: a.GFID, Type: a.Type}
		}
	}
	return list, nil
}
