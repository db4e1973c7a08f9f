package dht

import (
	"context"
	"slices"
	"sync"
	"syscall"

	"github.com/gofs/gofs/dht/directory"
	"github.com/gofs/gofs/dht/locate"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// change runs a modifying fop on a file's subvolume, or on all copies of a directory (directory.Change).
func change[R any](ctx context.Context, d *distribute, q *fop.Req, g fop.GFID, timesOnly bool,
	do func(i int, h fop.Req) (R, error)) (R, error) {
	plain := func(i int) (R, error) { return do(i, *q) }
	if d.vol.Single() {
		return onSingle(ctx, d, fop.LookupReq{Req: *q, GFID: g}, plain)
	}
	c, err := d.finder.Where(ctx, q, g)
	if err != nil {
		var zero R
		return zero, err
	}
	if c.IsDir() {
		return directory.Change(ctx, d.tree, q, g, timesOnly, do)
	}
	return locate.OnFile(ctx, d.finder, q, g, plain)
}

// read runs a fop on a file's subvolume, or on one copy of a directory.
func read[R any](ctx context.Context, d *distribute, q *fop.Req, g fop.GFID, do func(i int) (R, error)) (R, error) {
	if d.vol.Single() {
		return onSingle(ctx, d, fop.LookupReq{Req: *q, GFID: g}, do)
	}
	c, err := d.finder.Where(ctx, q, g)
	if err != nil {
		var zero R
		return zero, err
	}
	if !c.IsDir() {
		return locate.OnFile(ctx, d.finder, q, g, do)
	}
	r, _, err := directory.OnCopy(d.tree, c, do)
	return r, err
}

func (d *distribute) Stat(ctx context.Context, q *fop.StatReq) (*fop.StatReply, error) {
	if d.vol.Single() {
		r, err := read(ctx, d, &q.Req, q.GFID,
			func(i int) (*fop.StatReply, error) { return d.vol.Subs[i].Stat(ctx, q) })
		if err == nil && r.Iatt.IsDir() {
			subvols.ShowDir(&r.Iatt)
		}
		return r, err
	}
	c, err := d.finder.Where(ctx, &q.Req, q.GFID)
	if err != nil {
		return nil, err
	}
	if c.IsDir() {
		l, err := d.finder.LookupGFID(ctx, &fop.LookupReq{Req: q.Req, GFID: q.GFID, Want: subvols.LookupWant})
		if err != nil {
			return nil, err
		}
		return &fop.StatReply{Iatt: l.Iatt}, nil
	}
	return locate.OnFile(ctx, d.finder, &q.Req, q.GFID,
		func(i int) (*fop.StatReply, error) { return d.vol.Subs[i].Stat(ctx, q) })
}

// Setattr reports the latest times of a directory's copies, and its link count, as Lookup does.
func (d *distribute) Setattr(ctx context.Context, q *fop.SetattrReq) (*fop.InodeReply, error) {
	var mu sync.Mutex
	var latest fop.Iatt // guarded by mu
	var links []uint32  // guarded by mu
	r, err := change(ctx, d, &q.Req, q.GFID, q.Valid&(fop.SetMode|fop.SetUID|fop.SetGID) == 0,
		func(i int, h fop.Req) (*fop.InodeReply, error) {
			r, err := d.vol.Subs[i].Setattr(ctx, fop.With(q, h))
			if err == nil && h.Hash.Sole {
				d.vol.ShowOnly(&r.Post, i)
			}
			if err == nil && r.Post.IsDir() {
				mu.Lock()
				defer mu.Unlock()
				if !latest.Known() { // zero would be later than a time before 1970
					latest = r.Post
				}
				latest.MergeTimes(&r.Post)
				links = append(links, r.Post.Nlink)
			}
			return r, err
		})
	if err == nil && r.Post.IsDir() {
		r.Post.Atime, r.Post.Mtime, r.Post.Ctime = latest.Atime, latest.Mtime, latest.Ctime
		r.Post.Nlink = d.tree.LinkCount(d.tree.ArrangedLayout(q.GFID), links)
		subvols.ShowDir(&r.Pre)
		subvols.ShowDir(&r.Post)
	}
	return r, err
}

func (d *distribute) Truncate(ctx context.Context, q *fop.TruncateReq) (*fop.InodeReply, error) {
	return d.resized(growing(ctx, d, q.GFID, 0, func() (*fop.InodeReply, error) {
		return read(ctx, d, &q.Req, q.GFID, func(i int) (*fop.InodeReply,
			error) {
			return d.vol.Subs[i].Truncate(ctx, q)
		})
	}))
}

func (d *distribute) Readlink(ctx context.Context, q *fop.ReadlinkReq) (*fop.ReadlinkReply, error) {
	return read(ctx, d, &q.Req, q.GFID, func(i int) (*fop.ReadlinkReply,
		error) {
		return d.vol.Subs[i].Readlink(ctx, q)
	})
}

func (d *distribute) Getxattr(ctx context.Context, q *fop.GetxattrReq) (*fop.GetxattrReply, error) {
	if !d.vol.Single() {
		if isVirtual(q.Name) {
			return d.virtual(ctx, q)
		} else if c, err := d.finder.Where(ctx, &q.Req, q.GFID); err != nil {
			return nil, err
		} else if c.IsDir() {
			return d.tree.Getxattr(ctx, q, c)
		}
	}
	return read(ctx, d, &q.Req, q.GFID, func(i int) (*fop.GetxattrReply,
		error) {
		return d.vol.Subs[i].Getxattr(ctx, q)
	})
}

func (d *distribute) Links(ctx context.Context, q *fop.LinksReq) (*fop.LinksReply, error) {
	return read(ctx, d, &q.Req, q.GFID, func(i int) (*fop.LinksReply, error) { return d.vol.Subs[i].Links(ctx, q) })
}

// outcome asks all subvolumes about a request, since the file or the layout may have moved since its commit point. It
// is done if one says so, and not done if all say so.
func (d *distribute) outcome(ctx context.Context, q *fop.DecideReq) (_ *fop.Answer, err error) {
	all := &fop.Answer{Outcome: fop.OutcomeNotDone}
	for _, a := range xlator.Wind(ctx, d.vol.Subs, xlator.Subvolume.Decide, q) {
		switch {
		case a.Err != nil:
			err = a.Err
		case a.Reply.Outcome == fop.OutcomeDone:
			return a.Reply, nil
		case a.Reply.Outcome != fop.OutcomeNotDone && all.Outcome != fop.OutcomeUnrecorded:
			all = a.Reply
		}
	}
	return all, err
}

// Decide settles a directory's names on all subvolumes, or a file's attributes where its data is.
func (d *distribute) Decide(ctx context.Context, q *fop.DecideReq) (*fop.Answer, error) {
	if d.vol.Single() {
		return d.vol.Subs[0].Decide(ctx, q)
	}
	if q.What == fop.DecideOutcome {
		return d.outcome(ctx, q)
	}
	if q.What == fop.DecideNames {
		if sub := d.confirmedSole(ctx, &q.Req, q.GFID); sub >= 0 {
			return &fop.Answer{Yes: true}, d.vol.DecideNamesOn(ctx, &q.Req, sub, q.GFID, q.Again)
		}
		return &fop.Answer{Yes: true}, d.vol.DecideNames(ctx, &q.Req, q.GFID, q.Again)
	}
	c, err := d.finder.Where(ctx, &q.Req, q.GFID)
	if err != nil {
		return nil, err
	}
	if c.IsDir() {
		return nil, syscall.EOPNOTSUPP
	}
	return d.vol.Subs[c.Cached].Decide(ctx, q)
}

func (d *distribute) Setxattr(ctx context.Context, q *fop.SetxattrReq) (*fop.InodeReply, error) {
	return change(ctx, d, &q.Req, q.GFID, false, func(i int, h fop.Req) (*fop.InodeReply, error) {
		r, err := d.vol.Subs[i].Setxattr(ctx, fop.With(q, h))
		return d.inodeReply(r, i, h, err)
	})
}

// inodeReply completes the reply of subvolume sub to a change of an inode that had the header h.
func (d *distribute) inodeReply(r *fop.InodeReply, sub int, h fop.Req, err error) (*fop.InodeReply, error) {
	switch {
	case err != nil || !r.Post.IsDir():
	case d.vol.Single() || h.Hash.Sole:
		d.vol.ShowOnly(&r.Pre, sub)
		d.vol.ShowOnly(&r.Post, sub)
	default: // one copy does not know the directory's times
		r.Pre, r.Post = fop.Iatt{}, fop.Iatt{}
	}
	return r, err
}

func (d *distribute) Removexattr(ctx context.Context, q *fop.RemovexattrReq) (*fop.InodeReply, error) {
	return change(ctx, d, &q.Req, q.GFID, false, func(i int, h fop.Req) (*fop.InodeReply, error) {
		r, err := d.vol.Subs[i].Removexattr(ctx, fop.With(q, h))
		return d.inodeReply(r, i, h, err)
	})
}

func (d *distribute) Xattrop(ctx context.Context, q *fop.XattropReq) (*fop.XattropReply, error) {
	return change(ctx, d, &q.Req, q.GFID, false, func(i int, h fop.Req) (*fop.XattropReply, error) {
		return d.vol.Subs[i].Xattrop(ctx, fop.With(q, h))
	})
}

// Inodelk and Entrylk of the layers above go where the inode's state lives.
func (d *distribute) Inodelk(ctx context.Context, q *fop.InodelkReq) (*fop.LockReply, error) {
	if q.Everywhere {
		return d.lockEverywhere(ctx, q)
	}
	return d.locked(ctx, &q.Req, q.GFID, func(i int) (*fop.LockReply, error) { return d.vol.Subs[i].Inodelk(ctx, q) })
}

func (d *distribute) Entrylk(ctx context.Context, q *fop.EntrylkReq) (*fop.LockReply, error) {
	return d.locked(ctx, &q.Req, q.GFID, func(i int) (*fop.LockReply, error) { return d.vol.Subs[i].Entrylk(ctx, q) })
}

// locked takes a lock on a file's subvolume or a directory's primary copy. It never falls back to another copy, where
// other clients would not see the lock.
func (d *distribute) locked(ctx context.Context, q *fop.Req, g fop.GFID,
	do func(i int) (*fop.LockReply, error)) (*fop.LockReply, error) {
	if d.vol.Single() {
		return do(0)
	}
	c, err := d.finder.Where(ctx, q, g)
	if err != nil {
		return nil, err
	}
	if c.IsDir() {
		return do(c.MDS)
	}
	return do(c.Cached)
}

// Release syncs all subvolumes if the request names no inode, or concerns a directory's entries. If that fails, the
// locks are released but the dirty marks stay.
func (d *distribute) Release(ctx context.Context, q *fop.ReleaseReq) (*fop.ReleaseReply, error) {
	if d.vol.Single() {
		return d.vol.Subs[0].Release(ctx, q)
	}
	var failed error
	if q.Sync && (len(q.Items) == 0 || slices.ContainsFunc(q.Items, func(it fop.ReleaseItem) bool {
		return it.Entry
	})) {
		whole := &fop.ReleaseReq{Req: q.Req, Sync: true, EveryBrick: q.EveryBrick, OnlyChanged: q.OnlyChanged}
		for _, a := range xlator.Wind(ctx, d.vol.Subs, xlator.Subvolume.Release, whole) {
			if a.Err != nil {
				failed = a.Err
			}
		}
	}
	out := &fop.ReleaseReply{Errnos: make([]uint32, len(q.Items))}
	for k, it := range q.Items {
		if failed != nil {
			it.Undo, it.EntryDelete = nil, nil
		}
		one := &fop.ReleaseReq{Req: q.Req, Sync: q.Sync, Items: []fop.ReleaseItem{it}}
		r, err := read(ctx, d, &q.Req, it.GFID, func(i int) (*fop.ReleaseReply, error) {
			return d.vol.Subs[i].Release(ctx, one)
		})
		if err != nil {
			out.Errnos[k] = uint32(fop.Errno(err))
		} else if len(r.Errnos) == 1 {
			out.Errnos[k] = r.Errnos[0]
		}
	}
	if failed != nil {
		return nil, failed
	}
	return out, nil
}

func (d *distribute) Forget(ctx context.Context, q *fop.ForgetReq) (*fop.Empty, error) {
	for _, g := range q.GFIDs {
		d.vol.Inodes.Drop(g)
	}
	for _, s := range d.vol.Subs {
		s.Forget(ctx, q) // a hint; nothing depends on it
	}
	return &fop.Empty{}, nil
}

// Disconnect tells all subvolumes.
func (d *distribute) Disconnect(ctx context.Context, q *fop.DisconnectReq) (*fop.Empty, error) {
	xlator.Wind(ctx, d.vol.Subs, xlator.Subvolume.Disconnect, q)
	return &fop.Empty{}, nil
}
