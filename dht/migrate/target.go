package migrate

import (
	"cmp"
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/dht/intent"
	"github.com/gofs/gofs/dht/migration"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
)

// prepare does what can be done before a file is frozen: it creates the target's inode of a regular file that is not
// small, and copies a large one.
func (j *job) prepare(ctx context.Context, f *migration.File) error {
	// A client that arranges a directory would remove the target's linkto files whose names hash elsewhere.
	if j.displaced || len(f.Links) > 1 {
		for _, dir := range migration.Parents(f) {
			l, err := j.Vol.Finder.LockArrange(ctx, dir, fop.LockWait, fop.LkRead)
			if err != nil {
				return err
			}
			j.Hold(f, &l.HeldLock, l.Unlock)
		}
	}
	if j.Small || !f.IsRegular() {
		return nil
	}
	for _, l := range f.Links {
		if err := j.createName(ctx, f, l); err != nil {
			return err
		}
	}
	s, err := j.openStream(ctx, f)
	if j.streams[f] = s; err != nil || f.Size < j.Vol.CopiedAhead {
		return err
	}
	return s.copyAhead(ctx)
}

// linktoAt returns the target's linkto file with a name, or nil. The error is EAGAIN if a real file has that name.
func (j *job) linktoAt(ctx context.Context, l fop.Link) (*fop.LookupReply, error) {
	r, err := j.Vol.Subs[j.To].Lookup(ctx, migration.ByName(l))
	if fop.IsGone(err) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	if _, is := j.Vol.Linkto(r); !is {
		return nil, syscall.EAGAIN
	}
	return r, nil
}

// createName gives the target a linkto file with the file's GFID under one of its names.
func (j *job) createName(ctx context.Context, f *migration.File, l fop.Link) error {
	v := j.Vol
	for try := range subvols.SettleTries {
		r, err := j.linktoAt(ctx, l)
		switch {
		case err != nil:
		case r == nil:
			if err = v.PutLinkto(ctx, j.To, j.From, l, &f.Iatt); fop.IsDown(err) && try == 0 && v.IsUp(j.To) {
				v.Abandon(ctx, j.To, l)
				continue
			}
			j.created = append(j.created, l)
		case r.Iatt.GFID == f.GFID:
			return v.PointLinkto(ctx, &j.own, j.To, f.GFID, []fop.Xattr{v.LinktoXattr(j.From)})
		case intent.Is(r): // only the rename's recovery may remove it
			_, err = v.Finder.Find(ctx, migration.ByName(l), subvols.Operation{Changing: true, Everywhere: true})
		default: // on the name's hashed subvolume lookups must find a linkto file at all times
			var hashed int
			if hashed, err = v.Hashed(ctx, l); err == nil && hashed == j.To {
				return v.Finder.RedirectLinkto(ctx, migration.ByName(l), subvols.Operation{}, j.To, j.From, r,
					&fop.LookupReply{Iatt: f.Iatt})
			} else if err == nil {
				err = v.DropLinkto(ctx, &j.own, j.To, l.Parent, l.Name, r.Iatt.GFID)
			}
		}
		if err != nil && fop.Errno(err) != syscall.EEXIST {
			return err
		}
	}
	return syscall.EAGAIN
}

// removeCreated removes the linkto files of an aborted migration, unless their names hash to the target. Nothing leads
// to the others, so they would outlive the file. If this fails, the next rebalance or rmdir does it.
func (j *job) removeCreated(ctx context.Context, f *migration.File) {
	for _, l := range j.created {
		if hashed, err := j.Vol.Hashed(ctx, l); err == nil && hashed != j.To && f.CheckLocks() == nil {
			j.Vol.DropLinkto(ctx, new(f.On(j.To)), j.To, l.Parent, l.Name, f.GFID)
		}
	}
}

// complete makes the target's inode ready for the commit of a frozen file.
func (j *job) complete(ctx context.Context, f *migration.File) error {
	if err := j.Vol.DecideParents(ctx, j.To, f); err != nil {
		return err
	}
	if err := j.dropFormerNames(ctx, f); err != nil {
		return err
	}
	if !f.IsRegular() {
		return j.createNode(ctx, f)
	}
	for _, l := range f.Links {
		if has, err := j.Vol.HasName(ctx, j.To, f.GFID, l); !has {
			return cmp.Or[error](err, syscall.EAGAIN)
		}
	}
	if err := j.streams[f].copyRest(ctx); err != nil {
		return err
	}
	// A client that reaches other replicas may have healed the source meanwhile, and dropped an unacknowledged write.
	r, err := j.Vol.Subs[j.From].Lookup(ctx, migration.ByGFID(f.GFID))
	if err != nil || r.Iatt.Size != f.Size || r.Iatt.Mtime != f.Mtime {
		return cmp.Or[error](err, syscall.EAGAIN)
	}
	if err := j.copyAttributes(ctx, f); err != nil {
		return err
	}
	f.NoteTargetSynced()
	return j.streams[f].sync(ctx)
}

// dropFormerNames removes the names that the target's linkto file has and the file no longer does.
func (j *job) dropFormerNames(ctx context.Context, f *migration.File) error {
	links, err := j.Vol.NamesOn(ctx, j.To, f.GFID)
	if err != nil {
		return err
	}
	for _, l := range f.Without(links) {
		if err := j.dropFormerName(ctx, f, l); err != nil && !fop.IsGone(err) {
			return err
		}
	}
	return nil
}

// dropFormerName leaves a placeholder if another subvolume may have the name. It may belong to another file by now,
// which lookups would not find without a linkto file.
func (j *job) dropFormerName(ctx context.Context, f *migration.File, l fop.Link) error {
	elsewhere, hidden := false, subvols.Hidden(l.Name)
	for i, a := range j.Vol.LookupAll(ctx, migration.ByName(l)) {
		elsewhere = elsewhere || i != j.To && (!fop.IsGone(a.Err) || fop.IsUndecided(a.Err))
	}
	if hidden || !elsewhere {
		_, err := j.Vol.Subs[j.To].Unlink(ctx, &fop.UnlinkReq{Req: f.On(j.To), Parent: l.Parent, Name: l.Name,
			GFID: f.GFID, OnlyLinkto: !hidden})
		return err
	}
	hashed, err := j.Vol.Hashed(ctx, l)
	if err != nil {
		return err
	}
	lock, err := j.Vol.LockNameToHeal(ctx, &j.own, hashed, l.Parent, l.Name)
	if err != nil {
		return err
	}
	defer lock.Unlock(ctx)
	if r, err := j.linktoAt(ctx, l); r == nil || r.Iatt.GFID != f.GFID {
		return err
	}
	return j.PutPlaceholder(ctx, f, j.To, j.From, l)
}

// createNode creates a symlink or special file under a hidden name. It cannot share its GFID with a linkto file, which
// is a regular one, so placeholders hold its names until the commit.
func (j *job) createNode(ctx context.Context, f *migration.File) (err error) {
	for _, l := range f.Links {
		if _, err := j.linktoAt(ctx, l); err != nil {
			return err
		}
		if err := j.PutPlaceholder(ctx, f, j.To, j.From, l); err != nil {
			return err
		}
	}
	target, dir, name, xs := j.Vol.Subs[j.To], f.Links[0].Parent, subvols.HiddenName(f.GFID), []fop.Xattr{j.Arrival(f)}
	if f.Type == fop.TypeLink {
		var r *fop.ReadlinkReply
		if r, err = j.Vol.Subs[j.From].Readlink(ctx, &fop.ReadlinkReq{Req: j.own, GFID: f.GFID}); err == nil {
			_, err = target.Symlink(ctx, &fop.SymlinkReq{Req: f.AllQuorums(j.To), Parent: dir, Name: name, GFID: f.GFID,
				Target: r.Target, Xattrs: xs})
		}
	} else {
		_, err = target.Mknod(ctx, &fop.MknodReq{Req: f.AllQuorums(j.To), Parent: dir, Name: name, GFID: f.GFID,
			Type: f.Type, Mode: f.Mode & 07777, Rdev: f.Rdev, Xattrs: xs})
	}
	if fop.Errno(err) == syscall.EEXIST { // a client has just created another linkto file
		return syscall.EAGAIN
	} else if err == nil {
		err = j.copyAttributes(ctx, f)
	}
	if err == nil && f.Type != fop.TypeLink { // the chown may have cleared mode bits
		_, err = target.Setattr(ctx, &fop.SetattrReq{Req: f.On(j.To), GFID: f.GFID, Valid: fop.SetMode,
			Mode: f.Mode & 07777})
	}
	return err
}

// createSmall creates each of the frozen small files with a single request, and makes them durable.
func (j *job) createSmall(ctx context.Context) {
	xattrs, taken := map[*migration.File][]fop.Xattr{}, map[*migration.File]bool{}
	j.Send(ctx, migration.Frozen, j.From, func(f *migration.File) []any {
		hasInternal := f.Sharding != "" || f.Links[0].Parent.IsTrash() // such as fop.DeleterXattr
		if f.Flags&fop.IattNoXattrs != 0 && !hasInternal {
			return nil
		}
		return []any{&fop.GetxattrReq{Req: j.own, GFID: f.GFID, Internal: true}}
	}, func(f *migration.File, got migration.Replies) error {
		if got[0].Err == nil {
			xattrs[f] = migratingXattrs(got[0].Reply.(*fop.GetxattrReply).Xattrs)
		}
		return got[0].Err
	})
	create := func(f *migration.File) []any {
		q := &fop.MknodReq{Req: f.AllQuorums(j.To), Parent: f.Links[0].Parent, Name: f.Links[0].Name, GFID: f.GFID,
			Type: fop.TypeReg, Mode: syscall.S_ISVTX,
			Xattrs: slices.Concat([]fop.Xattr{j.Vol.LinktoXattr(j.From), j.Arrival(f)}, xattrs[f], f.Receipts),
			Copy:   &fop.Copy{Content: f.Content, Atime: f.Atime, Mtime: f.Mtime, Ctime: f.Ctime, Writer: f.Writer}}
		q.Caller.UID, q.Caller.GID = f.UID, f.GID
		return []any{q}
	}
	j.Send(ctx, migration.Frozen, j.To, create, func(f *migration.File, got migration.Replies) error {
		if fop.Errno(got[0].Err) != syscall.EEXIST {
			return got[0].Err
		}
		taken[f] = true
		return nil
	})
	if len(taken) > 0 { // by linkto files; while these are being replaced, lookups have to search all subvolumes
		j.All(migration.Frozen, func(fs []*migration.File) error {
			return j.Vol.Tree.Distrust(ctx, fs[0].Links[0].Parent)
		})
		j.Send(ctx, migration.Frozen, j.To, func(f *migration.File) []any {
			if !taken[f] {
				return nil
			}
			return append([]any{&fop.UnlinkReq{Req: f.On(j.To), Parent: f.Links[0].Parent, Name: f.Links[0].Name,
				GFID: f.GFID, OnlyLinkto: true}}, create(f)...)
		}, migration.FirstError)
	}
	j.All(migration.Frozen, func(files []*migration.File) error { return j.SyncTarget(ctx, files) })
}
