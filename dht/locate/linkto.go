package locate

import (
	"cmp"
	"context"
	"syscall"

	"github.com/gofs/gofs/dht/intent"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A follower looks a name up on the subvolume to which its linkto file points.
type follower func(target int) (*fop.LookupReply, error)

// lookAhead sends q to the name's hashed subvolume. If expected is another one, it asks that at the same time, and
// follow has its answer ready.
func (f *Finder) lookAhead(ctx context.Context, q *fop.LookupReq, hashed int, expected *int) (*fop.LookupReply,
	follower, error) {
	follow := func(target int) (*fop.LookupReply, error) {
		elsewhere := *q
		elsewhere.Hash = fop.NameHash{}
		return f.LookupAt(ctx, target, &elsewhere)
	}
	if expected == nil || *expected == hashed {
		r, err := f.LookupAt(ctx, hashed, q)
		return r, follow, err
	}
	got := xlator.Each(2, func(k int) (*fop.LookupReply, error) {
		if k == 0 {
			return f.LookupAt(ctx, hashed, q)
		}
		return follow(*expected)
	})
	return got[0].Reply, func(target int) (*fop.LookupReply, error) {
		if target == *expected {
			return got[1].Reply, got[1].Err
		}
		return follow(target)
	}, got[0].Err
}

// followLinkto answers a lookup whose hashed subvolume has a linkto file.
func (f *Finder) followLinkto(ctx context.Context, q *fop.LookupReq, op subvols.Operation, hashed, target int,
	link *fop.LookupReply, follow follower) (*fop.LookupReply, error) {
	if target < 0 || target == hashed {
		return f.findEverywhere(ctx, q, op, hashed, nil)
	}
	r, err := follow(target)
	if subvols.UnlessGone(err) != nil {
		return nil, err
	}
	if err == nil && r.Iatt.GFID == link.Iatt.GFID {
		if _, again := f.vol.Linkto(r); !again && !r.Iatt.IsDir() {
			r.Parent = link.Parent
			f.RememberFile(target, r)
			return r, nil
		}
	}
	if !op.HasLocked(q) {
		return f.findLocked(ctx, q, op, hashed)
	}
	return f.findEverywhere(ctx, q, op, hashed, nil)
}

// findLocked repeats a lookup with the name locked. What looks like an interrupted operation is usually one that is
// still running, and is over by then.
func (f *Finder) findLocked(ctx context.Context, q *fop.LookupReq, op subvols.Operation,
	hashed int) (*fop.LookupReply, error) {
	lock, err := f.vol.LockName(ctx, &q.Req, hashed, q.Parent, q.Name)
	if err != nil {
		return nil, err
	}
	defer lock.Unlock(ctx)
	return f.findByName(ctx, q, op.With(lock))
}

// recover ends the interrupted operation on a locked name. It returns no reply and no error if the name does not exist.
func (f *Finder) recover(ctx context.Context, q *fop.LookupReq, op subvols.Operation, hashed int,
	subs []int) (*fop.LookupReply, error) {
	n := &intent.Name{Link: fop.Link{Parent: q.Parent, Name: q.Name}, Vol: f.vol, Hashed: hashed, Locks: op.Locks,
		Own: subvols.Unnoticed()}
	file, unrepaired, err := n.Recover(ctx, subs)
	switch {
	case err != nil || unrepaired != nil && unrepaired != intent.ErrIntentStays && op.Changing:
		return nil, cmp.Or(err, unrepaired)
	case file == nil:
		return nil, nil
	case unrepaired == nil:
		return nil, syscall.EREMCHG // look again
	}
	f.vol.Log.Warn("cannot recover an interrupted rename; the file stays readable", "parent", q.Parent, "name", q.Name,
		"op_errno", fop.Errno(unrepaired))
	f.RememberFile(file.Sub, file.LookupReply)
	return f.LookupAt(ctx, file.Sub, &fop.LookupReq{Req: q.Req, GFID: file.Iatt.GFID, Want: q.Want})
}

// leadToFile creates or corrects the linkto file for a file that was found away from its hashed subvolume. If that
// fails, the next lookup asks all subvolumes again.
func (f *Finder) leadToFile(ctx context.Context, q *fop.LookupReq, op subvols.Operation, hashed, file int,
	got subvols.Lookups) (*fop.LookupReply, error) {
	r := got[file].Reply
	f.RememberFile(file, r)
	if hashed < 0 || hashed == file || fop.IsDown(got[hashed].Err) {
		return r, nil
	}
	var err error
	if h := got[hashed].Reply; h == nil {
		own := subvols.Unnoticed()
		err = f.vol.MakeLinkto(ctx, &own, hashed, file, q.Parent, q.Name, &r.Iatt)
	} else if target, _ := f.vol.Linkto(h); target != file || h.Iatt.GFID != r.Iatt.GFID {
		err = f.RedirectLinkto(ctx, q, op, hashed, file, h, r)
	}
	if err != nil {
		f.vol.Log.Info("cannot create a linkto file", "subvol", f.vol.Names[hashed], "gfid", r.Iatt.GFID, "op_errno",
			fop.Errno(err))
	}
	if fop.IsMoved(err) {
		f.settleOldInode(ctx, &q.Req, hashed, file, r.Iatt.GFID)
	}
	return r, nil
}

// settleOldInode recovers the migration of file g if subvolume from still has its source. Bricks refuse a linkto file
// next to that inode, and no lookup would find it if it has only a hidden name.
func (f *Finder) settleOldInode(ctx context.Context, q *fop.Req, from, to int, g fop.GFID) {
	old, err := f.vol.Subs[from].Lookup(ctx, &fop.LookupReq{Req: subvols.Unnoticed(), GFID: g,
		Want: subvols.LookupWant})
	if err != nil || !IsMigrating(&old.Iatt, old.Xattrs) {
		return
	}
	if target, _ := f.vol.LinktoTarget(old.Xattrs); target == to {
		f.migrations.AwaitMigration(ctx, q, &Migrating{from, g})
	}
}

// RedirectLinkto replaces the linkto file was, on a name's hashed subvolume, with one for the file r. It returns EAGAIN
// if another client is changing the name or has done so, since the linkto file may then be right.
func (f *Finder) RedirectLinkto(ctx context.Context, q *fop.LookupReq, op subvols.Operation, hashed, file int, was,
	r *fop.LookupReply) error {
	if !op.HasLocked(q) {
		lock, err := f.vol.LockNameToHeal(ctx, &q.Req, hashed, q.Parent, q.Name)
		if err != nil {
			return err
		}
		defer lock.Unlock(ctx)
		for _, then := range []struct {
			sub  int
			said *fop.LookupReply
		}{{hashed, was}, {file, r}} {
			now, err := f.vol.Subs[then.sub].Lookup(ctx, q)
			if fop.IsGone(err) || err == nil && now.Iatt.GFID != then.said.Iatt.GFID {
				return syscall.EAGAIN
			} else if err != nil {
				return err
			}
		}
	}
	own := subvols.Unnoticed()
	return f.vol.ReplaceWithLinkto(context.WithoutCancel(ctx), &own, hashed, file, q.Parent, q.Name, &r.Iatt)
}
