package dht

import (
	"context"
	"syscall"

	"github.com/gofs/gofs/dht/directory"
	"github.com/gofs/gofs/dht/locate"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
)

// Unlink removes the name next to the data, and then its linkto file. It locks the name only if there is one.
func (d *distribute) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	if d.vol.Single() {
		r, err := onSingle(ctx, d, fop.LookupReq{Req: q.Req, Parent: q.Parent, Name: q.Name},
			func(i int) (*fop.RemoveReply, error) { return d.vol.Subs[i].Unlink(ctx, q) })
		return d.removeReply(r, 0, err)
	}
	u := &unlinking{d: d, q: *q, begunOn: -1, expected: d.takePlace(q.Was.GFID)}
	return u.run(ctx)
}

// run tries until the name is gone, or cannot be removed.
func (u *unlinking) run(ctx context.Context) (*fop.RemoveReply, error) {
	d, q := u.d, &u.q
	for range subvols.RaceTries {
		r, err := locate.UntilSettled(ctx, d.finder, &q.Req, []fop.GFID{q.Parent},
			func(try int) (*fop.RemoveReply, error) {
				d.finder.ClearLastingMarks(ctx, try, u.files...)
				return u.once(ctx)
			})
		switch {
		case fop.IsHalfDone(err), fop.Errno(err) == syscall.EAGAIN:
		case u.begunOn >= 0 && fop.IsGone(err) && u.absent:
			if err := d.vol.CheckOwn(ctx, u.begunOn, &q.Req); err != nil {
				return nil, err
			}
			return &fop.RemoveReply{Iatt: fop.Iatt{GFID: u.q.GFID}}, nil
		case u.begunOn >= 0 && fop.IsGone(err):
			// Healing could still bring the name back, so have the replicas agree and look once more.
			if err := d.vol.DecideName(ctx, u.begunOn, q.Parent, q.Name); subvols.UnlessGone(err) != nil {
				return nil, err
			}
			u.absent = true
		default:
			return r, err
		}
	}
	return nil, syscall.EAGAIN
}

// An unlinking is an unlink, which may take several attempts.
type unlinking struct {
	d *distribute
	q fop.UnlinkReq
	// begunOn is the subvolume where some replicas may have removed the name, or -1. Once it is set, q has the file's
	// GFID, so that a retry cannot remove a newer file.
	begunOn int
	absent  bool       // the replicas of begunOn have agreed since
	files   []fop.GFID // the file of the last attempt
	// expected is the subvolume on which the caches place the file q.Was, or -1. Only the first attempt uses it.
	expected int
}

// once is one attempt. It returns EAGAIN if the name changed between the lookup and the unlink.
func (u *unlinking) once(ctx context.Context) (*fop.RemoveReply, error) {
	d, q := u.d, &u.q
	hashed, err := d.tree.HashedOf(ctx, &q.Req, q.Parent, q.Name)
	if err != nil {
		return nil, err
	}
	op := subvols.Operation{Changing: true}
	// The caches save a lookup. If they are wrong, the brick refuses the GFID or the layout version.
	cached, g := u.expected, q.Was.GFID
	u.expected = -1
	decides, header := d.atHashed(d.tree.ArrangedLayout(q.Parent), q.Req, q.Name)
	if cached < 0 || decides != hashed || g.IsZero() || !q.GFID.IsZero() && q.GFID != g {
		header.Hash = d.vol.HashOf(q.Name)
		if cached, g, err = d.fileToUnlink(ctx, q, op); err != nil {
			return nil, err
		}
	}
	if hashed != cached {
		lock, err := d.vol.LockName(ctx, &q.Req, hashed, q.Parent, q.Name)
		if err != nil {
			return nil, err
		}
		defer lock.Unlock(ctx)
		op = op.With(lock)
		op.Expected = new(cached)
		if cached, g, err = d.fileToUnlink(ctx, q, op); err != nil {
			return nil, err
		}
	}
	d.keepOpen(ctx, cached, g)
	u.files = []fop.GFID{g}
	qq := *q
	qq.GFID = g
	if hashed == cached { // without a lock, the layout may change
		qq.Hash = header.Hash
	} else {
		qq.Req = op.Locks.On(q.Req, cached)
	}
	r, err := d.vol.Subs[cached].Unlink(ctx, &qq)
	switch {
	case fop.IsHalfDone(err):
		q.GFID, u.begunOn, u.absent = g, cached, false
		return nil, err
	case fop.IsGone(err): // another file has the name now, or the file has migrated
		return nil, syscall.EAGAIN
	case err == nil && hashed != cached:
		op.Locks[0].DropLinktoOnUnlock(q.Req, g, cached, q.Parent)
	}
	return d.removeReply(r, onlyIf(qq.Hash, cached), err)
}

// fileToUnlink finds the file that has the name, and the subvolume with its data.
func (d *distribute) fileToUnlink(ctx context.Context, q *fop.UnlinkReq, op subvols.Operation) (cached int, g fop.GFID,
	err error) {
	r, err := d.finder.Find(ctx, &fop.LookupReq{Req: q.Req, Parent: q.Parent, Name: q.Name}, op)
	switch {
	case err != nil:
		return 0, g, err
	case r.Iatt.IsDir():
		return 0, g, syscall.EISDIR
	case !q.GFID.IsZero() && q.GFID != r.Iatt.GFID:
		return 0, g, syscall.ESTALE
	}
	if cached, err = d.finder.DataOf(ctx, &q.Req, r.Iatt.GFID); err == nil {
		err = d.finder.CheckOnlyCopy(ctx, cached, r)
	}
	return cached, r.Iatt.GFID, err
}

// removeReply completes a subvolume's reply to an unlink or rmdir. only is as for showParent.
func (d *distribute) removeReply(r *fop.RemoveReply, only int, err error) (*fop.RemoveReply, error) {
	if err == nil {
		d.showParent(only, &r.Iatt, &r.PreDir, &r.PostDir)
	}
	return r, err
}

// Rmdir removes a directory that is empty on all subvolumes.
func (d *distribute) Rmdir(ctx context.Context, q *fop.RmdirReq) (*fop.RemoveReply, error) {
	if d.vol.Single() {
		r, err := d.vol.Subs[0].Rmdir(ctx, q)
		return d.removeReply(r, 0, err)
	}
	if r, only, err := d.rmdirIfSole(ctx, q); only != several {
		return d.removeReply(r, only, err)
	}
	empty := q.Was.GFID // only the first attempt believes the caches
	return subvols.WhileBusy(func() (*fop.RemoveReply, error) {
		return locate.UntilSettled(ctx, d.finder, &q.Req, []fop.GFID{q.Parent}, func(int) (*fop.RemoveReply, error) {
			defer func() { empty = fop.GFID{} }()
			return d.rmdirOnce(ctx, q, empty)
		})
	})
}

// rmdirOnce is one attempt. It returns EREMCHG if the layout has changed, and EAGAIN if another client is in the way.
//
// The directory empty is not listed first. It may yet have leftovers, which applications do not see. A brick then
// refuses, the copies that are gone are restored, and the error is EAGAIN.
func (d *distribute) rmdirOnce(ctx context.Context, q *fop.RmdirReq, empty fop.GFID) (*fop.RemoveReply, error) {
	hashed, err := d.tree.HashedOf(ctx, &q.Req, q.Parent, q.Name)
	if err != nil {
		return nil, err
	}
	lock, err := d.vol.LockName(ctx, &q.Req, hashed, q.Parent, q.Name)
	if err != nil {
		return nil, err
	}
	defer lock.Unlock(ctx)
	op := subvols.Operation{Changing: true, Everywhere: !empty.IsZero() && d.tree.SoleOn(empty) < 0}.With(lock)
	there, err := d.finder.Find(ctx, &fop.LookupReq{Req: q.Req, Parent: q.Parent, Name: q.Name}, op)
	if err != nil {
		return nil, err
	}
	g := there.Iatt.GFID
	if !there.Iatt.IsDir() {
		return nil, syscall.ENOTDIR
	}
	if !q.GFID.IsZero() && q.GFID != g {
		return nil, syscall.ESTALE
	}
	sole := directory.IsSole(there) // it has no leftovers, so its bricks can tell whether it is empty
	if g == empty || sole {
		d.vol.AwaitFinish(g, subvols.AllNames)
	} else if err := d.finder.CheckEmpty(ctx, &q.Req, g); err != nil {
		return nil, err
	}
	d.streaks.add(q.Parent, len(d.vol.Subs)-1)
	r, err := d.tree.Rmdir(context.WithoutCancel(ctx), q, op, hashed, there)
	if g == empty && !sole && fop.Errno(err) == syscall.ENOTEMPTY {
		return nil, syscall.EAGAIN
	}
	return d.removeReply(r, several, err)
}
