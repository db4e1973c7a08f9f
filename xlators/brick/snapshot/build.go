package snapshot

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A Source has snapshots on this machine. It is a Store, or a connection to the process that has one.
type Source interface {
	Inode(context.Context, fop.SnapshotID, fop.GFID) (*fop.InodeState, error)
	List(context.Context, fop.SnapshotID, fop.GFID) ([]fop.Binding, error)
	Locate(context.Context, fop.SnapshotID, fop.GFID, fop.Stream) (string, error)
	Checksums(_ context.Context, _ fop.SnapshotID, _ fop.GFID, length int64, blocks fop.Span) ([]uint32, error)
}

// A Builder gives a brick that has no clients the state of a snapshot. It uses ordinary operations, so the brick's own
// snapshots stay as they are. The caller syncs the brick afterwards.
type Builder struct {
	Source Source
	ID     fop.SnapshotID
	Target *Store
	// Top is Target, or a translator above it that has to see the changes, such as the heal index.
	Top xlator.Xlator
	// Built, if set, is called for each name that Clone has created.
	Built func(*fop.InodeState)
}

// Clone fills an empty brick.
func (b *Builder) Clone(ctx context.Context) error { return b.cloneTree(ctx, fop.Link{}, fop.RootGFID) }

func (b *Builder) cloneTree(ctx context.Context, at fop.Link, g fop.GFID) error {
	in, err := b.Source.Inode(ctx, b.ID, g)
	created := false
	if err == nil && g != fop.RootGFID {
		created, err = b.attach(ctx, at, in)
	}
	for of := range fop.Streams {
		if err == nil && created && in.Length(of) > 0 {
			err = b.setStream(ctx, in, of)
		}
	}
	var entries []fop.Binding
	if err == nil && in.IsDir() {
		entries, err = b.Source.List(ctx, b.ID, g)
	}
	if err = cmp.Or(err, ctx.Err()); err != nil {
		return fmt.Errorf("%s: %w", at.Name, err)
	}
	for _, e := range entries {
		if err := b.cloneTree(ctx, fop.Link{Parent: g, Name: e.Name}, e.GFID); err != nil {
			return fmt.Errorf("%s/%w", at.Name, err)
		}
	}
	if b.Built != nil {
		b.Built(in)
	}
	return b.setAttributes(ctx, in)
}

// attach gives an inode a free name. It creates the inode if the brick lacks it, and moves a directory.
func (b *Builder) attach(ctx context.Context, at fop.Link, in *fop.InodeState) (created bool, err error) {
	h, g := own(), in.GFID
	now, err := b.Target.liveInode(ctx, g)
	switch {
	case err != nil:
		return false, err
	case !in.Known():
		err = errDamaged
	case now.IsDir() && len(now.Links) == 1:
		err = b.move(ctx, now.Links[0], at)
	case now.Known():
		_, err = b.Top.Link(ctx, &fop.LinkReq{Req: h, Parent: at.Parent, Name: at.Name, GFID: g})
	case in.IsDir():
		_, err = b.Top.Mkdir(ctx, &fop.MkdirReq{Req: h, Parent: at.Parent, Name: at.Name, GFID: g, Mode: 0o700})
	case in.Type == fop.TypeLink:
		_, err = b.Top.Symlink(ctx,
			&fop.SymlinkReq{Req: h, Parent: at.Parent, Name: at.Name, GFID: g, Target: in.Target})
	default:
		_, err = b.Top.Mknod(ctx, &fop.MknodReq{Req: h, Parent: at.Parent, Name: at.Name, GFID: g, Type: in.Type,
			Mode: 0o600, Rdev: in.Rdev})
	}
	return !now.Known(), err
}

func (b *Builder) move(ctx context.Context, from, to fop.Link) error {
	_, err := b.Top.Rename(ctx, &fop.RenameReq{Req: own(), OldParent: from.Parent, OldName: from.Name,
		NewParent: to.Parent, NewName: to.Name})
	return err
}

// setStream replaces a stream of the live brick, which Target must have saved if it needs it.
func (b *Builder) setStream(ctx context.Context, in *fop.InodeState, of fop.Stream) error {
	if of == fop.LogStream {
		_ = os.Mkdir(b.Target.logDir, 0o700) // a new brick has none yet
	}
	f, err := os.OpenFile(b.Target.livePath(in.GFID, of), os.O_RDWR|os.O_CREATE|unix.O_NOFOLLOW, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	write := func() error { return fill(ctx, f, b.Source, b.ID, in, of) }
	if of == fop.LogStream {
		return write()
	}
	disk, length := b.Target.disk, in.Length(of)
	if err := disk.Replace(in.GFID, length, write); err != nil || !disk.KeepsChecksums() {
		return err
	}
	return copySums(f, length,
		func(blocks fop.Span) ([]uint32, error) { return b.Source.Checksums(ctx, b.ID, in.GFID, length, blocks) },
		func(block int64, sums []uint32) error { return disk.ImportChecksums(in.GFID, block, sums) })
}

// fill replaces the contents of f by a stream of a snapshot.
func fill(ctx context.Context, f *os.File, src Source, id fop.SnapshotID, in *fop.InodeState, of fop.Stream) error {
	if in.Length(of) == 0 {
		return f.Truncate(0)
	}
	var result error
	for copied := ""; ; {
		path, err := src.Locate(ctx, id, in.GFID, of)
		if err != nil || path == copied {
			return cmp.Or(err, result)
		}
		if copied, result = path, f.Truncate(0); result == nil {
			_, result = copyFile(ctx, f, path, in.Length(of))
		}
	}
}

// setAttributes sets the owner first, since that removes capabilities, and the times last.
func (b *Builder) setAttributes(ctx context.Context, in *fop.InodeState) error {
	q := &fop.SetattrReq{Req: own(), GFID: in.GFID, Valid: fop.SetUID | fop.SetGID, UID: in.UID, GID: in.GID,
		Mode: in.Mode, Atime: in.Atime, Mtime: in.Mtime, Ctime: in.Ctime, Writer: in.Writer}
	_, err := b.Top.Setattr(ctx, q)
	if err == nil {
		err = b.setXattrs(ctx, in.GFID, withFullHeal(in))
	}
	if q.Valid = fop.SetMode | fop.SetAtime | fop.SetMtime | fop.SetCtime; err == nil {
		_, err = b.Top.Setattr(ctx, q)
	}
	return err
}

// withFullHeal returns an inode's xattrs. Where a directory blames a brick for entries, it also does so for data. That
// has the healer compare all names, rather than those in the heal index, which a snapshot does not keep.
func withFullHeal(in *fop.InodeState) []fop.Xattr {
	xs := slices.Clone(in.Xattrs)
	for i, x := range xs {
		if in.IsDir() && isBlame(x) && len(x.Value) == 12 && isZero(x.Value[:4]) && !isZero(x.Value[8:]) {
			xs[i].Value = slices.Concat([]byte{0, 0, 0, 1}, x.Value[4:])
		}
	}
	return xs
}

// setXattrs replaces an inode's xattrs. Marks go through Xattrop, which keeps the heal index up to date.
func (b *Builder) setXattrs(ctx context.Context, g fop.GFID, want []fop.Xattr) error {
	now, unlisted, err := b.Target.liveXattrs(ctx, g)
	if err != nil {
		return err
	}
	var marks, others []fop.Xattr
	var extra []string
	for _, x := range now {
		if _, wanted := fop.XattrOf(want, x.Name); !wanted {
			if extra = append(extra, x.Name); isMark(x) {
				marks = append(marks, fop.Xattr{Name: x.Name, Value: make([]byte, len(x.Value))})
			}
		}
	}
	for _, x := range want {
		if isMark(x) {
			marks = append(marks, x)
		} else if x.Name != fop.UnlistedXattr || !unlisted { // otherwise the inode still has its xattrs
			others = append(others, x)
		}
	}
	if marks != nil {
		_, err = b.Top.Xattrop(ctx, &fop.XattropReq{Req: own(), GFID: g, Op: fop.XattropSet, Deltas: marks})
	}
	if err == nil && extra != nil {
		_, err = b.Top.Removexattr(ctx, &fop.RemovexattrReq{Req: own(), GFID: g, Names: extra, Internal: true})
	}
	if err == nil && others != nil {
		_, err = b.Top.Setxattr(ctx, &fop.SetxattrReq{Req: own(), GFID: g, Xattrs: others, Internal: true})
	}
	return err
}
