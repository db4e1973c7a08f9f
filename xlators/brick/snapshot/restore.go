package snapshot

import (
	"cmp"
	"context"
	"fmt"
	"os"

	"github.com/gofs/gofs/xlators/fop"
)

// Restore takes Target back to one of its own snapshots; Source must be Target. It visits only what has changed since:
// it removes the wrong names, adds the missing ones, and resets data and attributes. Its own steps are changes like any
// others, so after an interruption it is simply run again.
func (b *Builder) Restore(ctx context.Context) error {
	for _, step := range []func(context.Context, *fop.InodeState) error{b.detachNames, b.attachNames, b.resetNamed} {
		if err := b.eachChanged(ctx, step); err != nil {
			return err
		}
	}
	return nil
}

// eachChanged calls f with the snapshot's inodes that may have changed since.
func (b *Builder) eachChanged(ctx context.Context, f func(context.Context, *fop.InodeState) error) error {
	changed, err := b.Target.ChangedInodes(b.ID, fop.Present)
	for _, g := range changed {
		in, err := b.Target.Inode(ctx, b.ID, g)
		if err == nil && in.Known() {
			err = f(ctx, in)
		}
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return fmt.Errorf("inode %s: %w", g, err)
		}
	}
	return err
}

// eachWrongName calls f with the names in dir that differ from the snapshot, and the inodes that should have them.
func (b *Builder) eachWrongName(ctx context.Context, dir *fop.InodeState,
	f func(fop.Link, *fop.InodeState) error) error {
	if !dir.IsDir() {
		return nil
	}
	names, err := b.Target.ChangedNames(ctx, b.ID, fop.Present, dir.GFID)
	for i := 0; i < len(names) && err == nil; i++ {
		at := fop.Link{Parent: dir.GFID, Name: names[i].Name}
		now, e1 := b.Target.liveName(ctx, at)
		want, e2 := b.Target.Inode(ctx, b.ID, names[i].GFID)
		// A migration can replace a symlink by a linkto file with the same GFID.
		if err = cmp.Or(e1, e2, ctx.Err()); err == nil && (now.GFID != want.GFID || now.Type != want.Type) {
			err = f(at, want)
		}
	}
	return err
}

func (b *Builder) detachNames(ctx context.Context, dir *fop.InodeState) error {
	return b.eachWrongName(ctx, dir, func(at fop.Link, _ *fop.InodeState) error { return b.detach(ctx, at, true) })
}

// detach removes a name and everything below it. With park, directories that the snapshot has elsewhere wait in the
// root instead, from where they can be moved into place in any order.
func (b *Builder) detach(ctx context.Context, at fop.Link, park bool) error {
	now, err := b.Target.liveName(ctx, at)
	if err = cmp.Or(err, ctx.Err()); err != nil || !now.Known() {
		return err
	} else if !now.IsDir() {
		_, err := b.Top.Unlink(ctx, &fop.UnlinkReq{Req: own(), Parent: at.Parent, Name: at.Name})
		return err
	}
	if park {
		if old, err := b.Target.Inode(ctx, b.ID, now.GFID); err != nil {
			return err
		} else if old.IsDir() {
			return b.move(ctx, at, parkingName(now.GFID))
		}
	}
	if err = b.detachAll(ctx, now.GFID, park); err == nil {
		_, err = b.Top.Rmdir(ctx, &fop.RmdirReq{Req: own(), Parent: at.Parent, Name: at.Name})
	}
	return err
}

func (b *Builder) detachAll(ctx context.Context, dir fop.GFID, park bool) error {
	names, err := b.Target.liveNames(ctx, dir)
	for i := 0; i < len(names) && err == nil; i++ {
		err = b.detach(ctx, fop.Link{Parent: dir, Name: names[i]}, park)
	}
	return err
}

func parkingName(dir fop.GFID) fop.Link {
	return fop.Link{Parent: fop.RootGFID, Name: ".gofs-restore-" + dir.String()}
}

func (b *Builder) attachNames(ctx context.Context, dir *fop.InodeState) error {
	if now, err := b.Target.liveInode(ctx, dir.GFID); err != nil || !now.IsDir() {
		return err // a missing directory is filled when its parent gets its names
	}
	return b.eachWrongName(ctx, dir, func(at fop.Link, want *fop.InodeState) error {
		if !want.Known() {
			return nil // a parked directory
		}
		created, err := b.attach(ctx, at, want)
		if err == nil && created {
			err = b.attachNames(ctx, want)
		}
		return err
	})
}

// resetNamed passes over an inode that attachNames has not brought back, since no directory of the snapshot has it. A
// file that was put directly on the brick is in all older snapshots, even if its directory is not (TestGeoBadInput).
func (b *Builder) resetNamed(ctx context.Context, in *fop.InodeState) error {
	if now, err := b.Target.liveInode(ctx, in.GFID); err != nil || !now.Known() {
		return err
	}
	return b.reset(ctx, in)
}

// reset restores an inode's data and attributes.
func (b *Builder) reset(ctx context.Context, in *fop.InodeState) error {
	if in.Type == fop.TypeReg {
		if err := cmp.Or(b.resetData(ctx, in), b.resetLog(ctx, in)); err != nil {
			return err
		}
	}
	return b.setAttributes(ctx, in)
}

func (b *Builder) resetData(ctx context.Context, in *fop.InodeState) error {
	path, err := b.Target.Locate(ctx, b.ID, in.GFID, fop.DataStream)
	if err != nil {
		return err
	}
	q := &fop.TruncateReq{Req: own(), GFID: in.GFID}
	if path == b.Target.livePath(in.GFID, fop.DataStream) { // it has at most been appended to
		q.Size = in.Size
	}
	if _, err := b.Top.Truncate(ctx, q); err != nil || q.Size == in.Size {
		return err
	}
	return b.setStream(ctx, in, fop.DataStream)
}

func (b *Builder) resetLog(ctx context.Context, in *fop.InodeState) error {
	if b.Target.logDir == "" {
		return nil
	}
	if err := b.Target.BeforeLogChange(in.GFID, 0); err != nil {
		return err
	} else if in.LogSize == 0 {
		return os.RemoveAll(b.Target.livePath(in.GFID, fop.LogStream))
	}
	return b.setStream(ctx, in, fop.LogStream)
}

// Empty makes Target look like a new brick, except that it keeps its snapshots.
func (b *Builder) Empty(ctx context.Context) error {
	return cmp.Or(b.detachAll(ctx, fop.RootGFID, false), b.setXattrs(ctx, fop.RootGFID, nil))
}
