package directory

import (
	"cmp"
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// AnswerDirectory answers a lookup from the replies of all subvolumes, at least one of which has a directory, and heals
// that as far as it can. ups is the value that Volume.Ups had before they were asked. It returns EREMCHG if the name
// turns out not to be the directory's, and has to be looked up again. Other errors are those of checkName.
func (t *Tree) AnswerDirectory(ctx context.Context, q *fop.LookupReq, op subvols.Operation, hashed int, ups uint64,
	got subvols.Lookups) (*fop.LookupReply, error) {
	m := t.merge(got, hashed)
	g := m.Reply.Iatt.GFID
	if g == fop.RootGFID {
		t.readCommit(got)
	}
	if sub := m.Layout.Sole(); sub >= 0 && !op.Distributing && t.AnswerIfSole(q, sub, m.Reply) {
		return m.Reply, nil
	}
	if q.Name == "" && m.lacksCopies() { // creating a copy takes the directory's name
		if _, home, err := t.findCopies(ctx, g); err == nil && home.Name != "" {
			r, err := t.lookup(ctx, &fop.LookupReq{Req: q.Req, Parent: home.Parent, Name: home.Name, Want: q.Want}, op)
			if err == nil && r.Iatt.GFID == g {
				return r, nil
			}
		}
	}
	c := &subvols.Inode{Ups: ups, Parent: q.Parent, Name: q.Name}
	c.Why, c.Differ = t.heal(context.WithoutCancel(ctx), q, op, hashed, m)
	switch why := cmp.Or(c.Why, c.Differ); {
	case fop.IsMoved(why) && q.Name != "":
		t.Outdate(q.Parent) // the name may hash elsewhere by now, and the next attempt would lock it here again
		return nil, why
	case why == errRenamed:
		return nil, syscall.ENOENT
	case m.clash && fop.IsDown(why):
		return nil, why
	case m.clash:
		t.vol.Log.Error("a name is a file on one subvolume and a directory on another", "parent", q.Parent, "name",
			q.Name)
		return nil, syscall.EIO
	case why != nil && !forbidden(why) && !fop.IsDown(why) && fop.Errno(why) != syscall.EROFS:
		t.vol.Log.Warn("a directory could not be healed", "gfid", g, "op_errno", fop.Errno(why))
	}
	if err := t.checkName(ctx, q, m, c); err != nil {
		return nil, err
	}
	c.Layout, c.Marked, c.MDS, c.PrimaryOffline = m.Layout, m.marked >= 0, m.primary, m.primaryOffline
	if old := t.vol.Inodes.Get(g); old != nil {
		if c.Tried = old.Tried; q.Name == "" {
			c.Parent, c.Name = old.Parent, old.Name
		}
	}
	if t.vol.Inodes.Set(g, c); c.Why == nil {
		t.Seen(ctx, &m.Reply.Iatt)
	}
	if slices.ContainsFunc(got, func(a xlator.Result[*fop.LookupReply]) bool { return a.Err != nil }) {
		m.Reply.Iatt.Flags &^= fop.IattReadDelegated // a copy that appears later would not recall the delegation
	}
	noteDelegatedCopies(&m.Reply.Iatt, got)
	return m.Reply, nil
}

// heal puts missing copies in place, reconciles the attributes and completes the layout, and updates m. Each step is
// idempotent, so the next lookup continues after a crash. differ is the error of the second step, which does not hold
// up the third.
func (t *Tree) heal(ctx context.Context, q *fop.LookupReq, op subvols.Operation, hashed int,
	m *merged) (err, differ error) {
	g := m.Reply.Iatt.GFID
	if m.canGather(q, hashed) {
		// In a sole parent no lock keeps other clients from removing the name, so what we have read may be outdated.
		inSole := len(m.copies) == 1 && (t.hasSole || t.MayBeSole(q.Parent))
		if inSole {
			if err := t.distribute(ctx, q.Parent); err != nil {
				return err, nil
			}
		}
		locked := op.HasLocked(q)
		if !locked {
			lock, err := t.vol.LockNameToHeal(ctx, &q.Req, hashed, q.Parent, q.Name)
			if err != nil {
				return err, nil
			}
			defer lock.Unlock(ctx)
			op = op.With(lock)
		}
		if inSole || !locked {
			if err := t.refresh(ctx, q, hashed, m); err != nil {
				return err, nil
			}
		}
	}
	if m.canGather(q, hashed) {
		if m.marked >= 0 {
			if err := t.endMark(ctx, op, m); err != nil {
				return err, nil
			}
		}
		err := t.gather(ctx, q, op, m)
		if err = cmp.Or(t.refresh(ctx, q, hashed, m), err); err != nil {
			return err, nil
		}
		m.uneven = true // mkdir sets neither xattrs nor all mode bits
	}
	if m.uneven {
		// A new brick without space for an xattr must not keep the directory from being removed.
		count, _ := MdsOf(m.Reply.Xattrs)
		if differ = t.reconcile(ctx, &q.Req, g); fop.IsFull(differ) && len(m.bare) > 0 && count == 0 {
			differ = nil
		} else if differ == nil {
			differ = t.refresh(ctx, q, hashed, m) // the primary may have changed
		}
	}
	if len(m.Down) > 0 {
		return syscall.ENOTCONN, differ
	}
	if !m.Layout.Whole() {
		err = t.healLayout(ctx, q, m)
	}
	return err, differ
}

// lacksCopies reports whether a directory has to be distributed, or has not been completely.
func (m *merged) lacksCopies() bool { return len(m.missing) > 0 || m.marked >= 0 && len(m.copies) > 1 }

// canGather reports whether copies are lacking, and the lookup q shows where to put them. With a subvolume offline,
// only the hashed copy proves that the directory exists: it is the last to be removed.
func (m *merged) canGather(q *fop.LookupReq, hashed int) bool {
	return m.lacksCopies() && q.Name != "" && (len(m.Down) == 0 || slices.Contains(m.copies, hashed))
}

// refresh reads m again. It returns EREMCHG if q no longer leads to the directory.
func (t *Tree) refresh(ctx context.Context, q *fop.LookupReq, hashed int, m *merged) error {
	now, err := t.mergeAgain(ctx, q, hashed, m.Reply.Iatt.GFID)
	if fop.IsGone(err) {
		return syscall.EREMCHG
	} else if err == nil {
		*m = *now
	}
	return err
}

// healLayout fills the holes in a layout without shrinking any range, so that no name changes its subvolume. Only
// overlapping ranges are dealt out afresh.
func (t *Tree) healLayout(ctx context.Context, q *fop.LookupReq, m *merged) error {
	g := m.Reply.Iatt.GFID
	lock, err := subvols.Patiently(ctx, func(ctx context.Context) (*subvols.InodeLock,
		error) {
		return t.LockLayout(ctx, &q.Req, g)
	})
	if err != nil {
		return err
	}
	defer lock.Unlock(ctx)
	now, err := t.ReadCopies(ctx, &q.Req, g)
	switch {
	case err != nil || len(now.Down) > 0:
		return cmp.Or[error](err, syscall.ENOTCONN)
	case now.Layout.Whole():
		m.Layout = now.Layout
		return nil
	case len(now.missing) > 0: // a mkdir or rmdir is in progress
		return syscall.EAGAIN
	}
	lay, ok := now.Layout.Fill(t.vol.Stays, layout.NoCommit)
	if !ok {
		lay = t.NewLayout(ctx, &q.Req, g, q.Parent, q.Name, layout.NoCommit, nil)
	}
	lay = lay.After(now.Layout)
	own := subvols.OwnRequest(&q.Req)
	own.Caller.Time = now.Reply.Iatt.Ctime
	if err = t.writeLayout(ctx, own, subvols.HeldLocks{&lock.HeldLock}, g, lay); err == nil {
		m.Layout = lay
	}
	return err
}

// HealRoot gives the root its first layout. It does nothing once it has succeeded.
func (t *Tree) HealRoot(ctx context.Context, q *fop.Req) error {
	if t.rootDone.Load() {
		return nil
	}
	root := &fop.LookupReq{Req: fop.Req{Caller: q.Caller}, GFID: fop.RootGFID,
		Want: append(slices.Clone(subvols.LookupWant), layout.CommitHashXattr)}
	m, err := t.mergeAgain(ctx, root, -1, fop.RootGFID)
	if err == nil {
		if t.readCommit(m.got); !m.Layout.Whole() || len(m.Down) > 0 {
			err, _ = t.heal(context.WithoutCancel(ctx), root, subvols.Operation{}, -1, m)
		}
	}
	t.rootDone.Store(err == nil)
	return err
}

// MakeAllCopies creates the copies of a directory that online subvolumes lack. It returns ESTALE if the directory is
// gone, and ENOTCONN or EIO if a copy cannot be created now.
func (t *Tree) MakeAllCopies(ctx context.Context, q *fop.Req, dir fop.GFID) error {
	if err := t.Distribute(ctx, dir); err != nil {
		return err
	}
	_, err := subvols.WhileBusy(func() (*merged, error) {
		c, err := t.learn(ctx, q, dir)
		if err != nil {
			return nil, err
		}
		m, err := t.ReadCopies(ctx, q, dir)
		if err == nil && len(m.missing) > 0 {
			err = unhealed(c)
		}
		return m, err
	})
	return err
}

// unhealed returns the error for an operation that needs a copy or a range which the lookup behind c did not provide.
func unhealed(c *subvols.Inode) error {
	switch fop.Errno(c.Why) {
	case 0, syscall.EAGAIN, syscall.EREMCHG, syscall.ESTALE: // another client is changing the directory
		return syscall.EAGAIN
	case syscall.ENOTCONN:
		return syscall.ENOTCONN
	}
	return syscall.EIO
}

// forbidden reports whether healing failed for lack of permission; a client invited to /home/anna, for example, may not
// create /home on a new subvolume. Operations carry on without that copy, which would be empty.
func forbidden(err error) bool { return fop.Errno(err) == syscall.EACCES }
