package georep

import (
	"cmp"
	"context"
	"syscall"

	"golang.org/x/sync/errgroup"

	"github.com/gofs/gofs/protocol/geo"
	"github.com/gofs/gofs/xlators/fop"
)

func (l *lane) listPage(ctx context.Context, q *geo.Request, reply *geo.Reply) error {
	if err := l.decide(ctx, fop.DecideReq{GFID: q.GFID, What: fop.DecideNames}); err != nil {
		return err
	}
	const enough = 2000
	err := l.list(ctx, q.GFID, uint64(q.Off), func(page []fop.Dirent) error {
		for _, e := range page {
			if l.trashAt != (fop.Link{Parent: q.GFID, Name: e.Name}) {
				reply.Entries = append(reply.Entries, geo.Entry{Name: e.Name, GFID: e.Iatt.GFID, Type: e.Iatt.Type})
			}
			if len(reply.Entries) == enough {
				reply.Off = int64(e.Off)
				return errEnough
			}
		}
		return nil
	})
	if err == errEnough {
		return nil
	}
	return err
}

func (l *lane) bind(ctx context.Context, q *geo.Request, reply *geo.Reply) error {
	if q.Create && q.Fresh && q.Type != fop.TypeDir && !l.retry {
		return l.create(ctx, q, reply)
	}
	there, err := l.named(ctx, q.At)
	if err != nil || there.GFID == q.GFID {
		return err
	} else if there.Known() {
		if err := l.park(ctx, q.At, there.GFID, q.GFID); err != nil {
			return err
		}
	}
	switch a, err := l.inode(ctx, q.GFID); {
	case err != nil:
		return err
	case a.IsDir():
		return l.moveDirectory(ctx, q.GFID, q.At)
	case a.Known():
		_, err := l.Link(ctx, &fop.LinkReq{Req: asRoot(), GFID: q.GFID, Parent: q.At.Parent, Name: q.At.Name})
		return err
	case q.Create:
		return l.create(ctx, q, reply)
	case q.Seed:
		seed, err := l.seedOf(ctx, q)
		if seed.Type == fop.TypeReg && q.Type == fop.TypeReg {
			reply.Off = int64(seed.Size)
		}
		return cmp.Or(err, errMissing)
	}
	return errMissing
}

func (l *lane) create(ctx context.Context, q *geo.Request, reply *geo.Reply) (err error) {
	var made *fop.EntryReply
	h, dir, name := asRoot(), q.At.Parent, q.At.Name
	switch h.Caller.UID, h.Caller.GID = q.UID, q.GID; q.Type {
	case fop.TypeDir:
		made, err = l.Mkdir(ctx, &fop.MkdirReq{Req: h, Parent: dir, Name: name, GFID: q.GFID, Mode: q.Mode})
	case fop.TypeLink:
		made, err = l.Symlink(ctx, &fop.SymlinkReq{Req: h, Parent: dir, Name: name, GFID: q.GFID, Target: q.Target})
	default:
		node := &fop.MknodReq{Req: h, Parent: dir, Name: name, GFID: q.GFID, Type: q.Type, Mode: q.Mode, Rdev: q.Rdev}
		if q.Type == fop.TypeReg {
			node.Copy = &fop.Copy{Content: q.Data, Atime: q.Atime, Mtime: q.Mtime, Ctime: h.Caller.Time}
		}
		made, err = l.Mknod(ctx, node)
	}
	if err != nil {
		return err
	}
	if !made.Iatt.Known() || made.Iatt.Size < uint64(len(q.Data)) { // it was interrupted, so the sender has to compare
		return nil
	}
	l.decided.Add(q.GFID, true)
	if reply.Created = true; q.Seed {
		return l.fillFromSeed(ctx, q)
	} else if q.Type == fop.TypeDir || q.Size > int64(len(q.Data)) {
		return nil // SetAttrs follows
	}
	return l.setAttributes(ctx, &made.Iatt, &q.Inode, reply)
}

func (l *lane) rename(ctx context.Context, from, to fop.Link) error {
	_, err := l.Rename(ctx, &fop.RenameReq{Req: asRoot(), OldParent: from.Parent, OldName: from.Name,
		NewParent: to.Parent, NewName: to.Name})
	return err
}

func (l *lane) moveDirectory(ctx context.Context, g fop.GFID, to fop.Link) error {
	l.moving.Lock()
	defer l.moving.Unlock()
	from, err := l.nameOf(ctx, g)
	if err != nil {
		return err
	}
	return l.rename(ctx, from, to)
}

// findTrash sets l.trash if the directory exists. moving is held.
func (l *lane) findTrash(ctx context.Context) error {
	if !l.trash.IsZero() {
		return nil
	} else if err := l.decide(ctx, fop.DecideReq{GFID: fop.RootGFID, What: fop.DecideNames}); err != nil {
		return err
	}
	a, err := l.named(ctx, l.trashAt)
	l.trash = a.GFID
	return err
}

// park moves a name into the trash if it still refers to g. There it is named after the inode that replaces it.
func (l *lane) park(ctx context.Context, at fop.Link, g, successor fop.GFID) error {
	l.moving.Lock()
	defer l.moving.Unlock()
	a, err := l.named(ctx, at)
	if err = cmp.Or(err, l.findTrash(ctx)); err != nil || a.GFID != g {
		return err
	}
	if l.trash.IsZero() {
		q := &fop.MkdirReq{Req: asRoot(), Parent: fop.RootGFID, Name: l.trashAt.Name, GFID: fop.NewGFID(), Mode: 0o700}
		if _, err := l.Mkdir(ctx, q); err != nil {
			return err
		}
		l.trash = q.GFID
	}
	to := fop.Link{Parent: l.trash, Name: successor.String()}
	if taken, err := l.named(ctx, to); err != nil {
		return err
	} else if taken.Known() {
		to.Name = fop.NewGFID().String()
	}
	return l.rename(ctx, at, to)
}

// predecessor returns what was parked to make way for g.
func (l *lane) predecessor(ctx context.Context, g fop.GFID) (fop.Iatt, error) {
	l.moving.Lock()
	err := l.findTrash(ctx)
	at := fop.Link{Parent: l.trash, Name: g.String()}
	l.moving.Unlock()
	if err != nil || at.Parent.IsZero() {
		return fop.Iatt{}, err
	}
	return l.named(ctx, at)
}

// seedOf returns what had the path of a new inode. A tree that was copied to the secondary beforehand has other GFIDs,
// so it is parked as a whole. Each of its directories in turn then becomes the predecessor of the new one.
//
// That takes it away from its parent, which the snapshot may have elsewhere. So only SendAll may ask for this, since it
// visits every name, and only entries of a directory that is still in the trash are moved.
func (l *lane) seedOf(ctx context.Context, q *geo.Request) (fop.Iatt, error) {
	if a, err := l.predecessor(ctx, q.GFID); err != nil || a.Known() {
		return a, err
	}
	dir, err := l.predecessor(ctx, q.At.Parent)
	if err != nil || !dir.IsDir() {
		return fop.Iatt{}, err
	}
	at := fop.Link{Parent: dir.GFID, Name: q.At.Name}
	a, err := l.named(ctx, at)
	if err != nil || !a.IsDir() || q.Type != fop.TypeDir {
		return a, err
	}
	l.moving.Lock()
	defer l.moving.Unlock()
	if still, err := l.named(ctx, fop.Link{Parent: l.trash, Name: q.At.Parent.String()}); still.GFID != dir.GFID {
		return fop.Iatt{}, err
	}
	return a, l.rename(ctx, at, fop.Link{Parent: l.trash, Name: q.GFID.String()})
}

// fillFromSeed copies within the secondary, by reflinks if it can. The sender compares the result.
func (l *lane) fillFromSeed(ctx context.Context, q *geo.Request) error {
	seed, err := l.seedOf(ctx, q)
	if err != nil || seed.Type != fop.TypeReg {
		return err
	}
	from, err := l.open(ctx, seed.GFID, syscall.O_RDONLY)
	if err != nil {
		return err
	}
	defer from.Close()
	if err := l.openFile(ctx, q.GFID); err != nil {
		return err
	}
	return from.scan(ctx, fop.Span{End: min(int64(seed.Size), q.Size)}, func(part fop.Span, isData bool) error {
		if !isData {
			return nil
		}
		span := &fop.CopyRangeReq{Req: asRoot(), Off: part.Off, DstOff: part.Off, Len: part.End - part.Off}
		if r, err := from.CopyFileRange(ctx, span, l.file.File); err == nil && r.N == span.Len {
			return nil
		}
		data, err := from.read(ctx, part)
		if err != nil {
			return err
		}
		return l.file.write(ctx, part.Off, data)
	})
}

func (l *lane) unlink(ctx context.Context, at fop.Link, g fop.GFID) error {
	_, err := l.Unlink(ctx, &fop.UnlinkReq{Req: asRoot(), Parent: at.Parent, Name: at.Name, GFID: g})
	if fop.IsGone(err) {
		if a, failed := l.named(ctx, at); a.GFID != g {
			return failed
		}
	}
	return err
}

func (l *lane) purge(ctx context.Context) error {
	l.moving.Lock()
	defer l.moving.Unlock()
	if err := l.findTrash(ctx); err != nil || l.trash.IsZero() {
		return err
	}
	defer func() { l.trash = fop.GFID{} }()
	return l.removeTree(ctx, l.trashAt, l.trash)
}

func (l *lane) removeTree(ctx context.Context, at fop.Link, dir fop.GFID) error {
	if err := l.decide(ctx, fop.DecideReq{GFID: dir, What: fop.DecideNames}); err != nil {
		return err
	}
	err := l.list(ctx, dir, 0, func(page []fop.Dirent) (err error) {
		var files errgroup.Group
		files.SetLimit(lanes)
		for i := 0; i < len(page) && err == nil; i++ {
			if at, a := (fop.Link{Parent: dir, Name: page[i].Name}), &page[i].Iatt; a.IsDir() {
				err = l.removeTree(ctx, at, a.GFID)
			} else {
				files.Go(func() error { return l.unlink(ctx, at, a.GFID) })
			}
		}
		return cmp.Or(err, files.Wait())
	})
	if err == nil {
		_, err = l.Rmdir(ctx, &fop.RmdirReq{Req: asRoot(), Parent: at.Parent, Name: at.Name, GFID: dir})
	}
	return err
}
