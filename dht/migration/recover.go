package migration

import (
	"cmp"
	"context"
	"errors"
	"syscall"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/locate"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// AwaitMigration waits for a migration to end, and concludes it if its mover has died. The caller then looks for the
// file again. The error is ENOTCONN if a subvolume is needed but offline, and EIO if one refuses the recovery.
func (v *Volume) AwaitMigration(ctx context.Context, _ *fop.Req, m *locate.Migrating) error {
	err := v.recover(ctx, m)
	if err != nil && ctx.Err() == nil && v.IsUp(m.From) {
		// Trouble with the remains on the source must not keep applications from a file that has arrived.
		if to, r, _ := v.findTarget(ctx, m.From, m.GFID); r != nil && AtRest(r) {
			v.Finder.RememberFile(to, r)
			return nil
		} else if r != nil && fop.IsDown(err) {
			v.Abandon(ctx, m.From, xlator.LinksOn(ctx, v.Subs[to], subvols.Unnoticed().Caller, m.GFID)...)
			err = v.recover(ctx, m)
		}
	}
	switch {
	case err == nil, errors.Is(err, subvols.ErrLockLost), fop.IsGone(err), fop.Errno(err) == syscall.EAGAIN:
		return nil // the caller comes back if a record is still there
	case fop.IsDown(err), ctx.Err() != nil:
		return err
	}
	what := "an interrupted file migration cannot be recovered"
	if fop.Errno(err) == syscall.EROFS {
		what += " by a read-only client; stat the file on a server's mount, or on a writable mount"
	}
	v.Log.Warn(what, "gfid", m.GFID, "subvol", v.Names[m.From], "op_errno", fop.Errno(err))
	return syscall.EIO
}

// AwaitCommit returns when no mover can commit g on a target any more. It serves clients that have lost the source.
func (v *Volume) AwaitCommit(ctx context.Context, target int, g fop.GFID) {
	b, f := v.inDoubt(-1, g)
	defer b.Unlock(ctx)
	b.seizeLock(ctx, f, target, targetDomain, fop.LockWait)
}

// ClearMarks removes the records that no migration accounts for: those that a mover left on a minority of replicas,
// and an arrival from a subvolume that has since been removed. Bricks would otherwise refuse applications for ever.
// If it fails, the caller's next retry calls it again.
func (v *Volume) ClearMarks(ctx context.Context, g fop.GFID) {
	c, err := v.Finder.Where(ctx, new(subvols.Unnoticed()), g)
	if err != nil || c.IsDir() {
		return
	}
	b, f := v.inDoubt(c.Cached, g)
	defer b.Unlock(ctx)
	if b.seizeLock(ctx, f, b.From, frozenDomain, fop.LockTry) != nil {
		return
	}
	if r, err := v.Finder.LookupAt(ctx, b.From, ByGFID(g)); err == nil && v.roleOf(r) == data {
		v.Subs[b.From].Removexattr(context.WithoutCancel(ctx),
			f.unmark(b.From, layout.MigratingXattr, layout.LinktoXattr, layout.ArrivedXattr))
	}
}

// inDoubt returns a batch of one file whose state and target are not known yet.
func (v *Volume) inDoubt(from int, g fop.GFID) (*Batch, *File) {
	f := &File{Iatt: fop.Iatt{GFID: g}, State: InDoubt, detached: true}
	return &Batch{Vol: v, From: from, To: -1, Files: []*File{f}}, f
}

// seizeLock takes one of the mover's locks. A client that is confined to a directory cannot lock a missing inode, and
// does not need to.
func (b *Batch) seizeLock(ctx context.Context, f *File, sub int, domain string, cmd fop.LockCmd) error {
	if b.lockInodes(ctx, InDoubt, sub, domain, cmd); fop.IsGone(f.Err) {
		f.Err = nil
	}
	return f.Err
}

// recover takes over the mover's locks, reads the state from the records, and concludes the migration.
func (v *Volume) recover(ctx context.Context, m *locate.Migrating) error {
	b, f := v.inDoubt(m.From, m.GFID)
	defer b.Unlock(ctx)
	if err := b.seizeLock(ctx, f, b.From, frozenDomain, fop.LockWait); err != nil {
		return err
	}
	ctx = context.WithoutCancel(ctx)
	r, source, err := v.observe(ctx, b.From, f.GFID)
	target := noData
	switch {
	case err != nil, source == data:
	case source == noData:
		if err = b.readArrival(ctx, f); f.detached {
			return err // the mover has finished
		}
	default:
		if err = b.readIntent(ctx, f, r); err == nil && b.To >= 0 {
			target, err = b.readOutcome(ctx, f, source)
		}
		if _, linkto := v.Linkto(r); linkto && r.Iatt.Size == 0 && f.detached {
			source = emptied // a frozen file whose own mode is 01000 would have a copy waiting on the target
		}
	}
	if err != nil {
		return err
	}
	f.State = stateOf(source, target)
	b.Conclude(ctx)
	return f.Err
}

// readIntent learns the file's mode, names and target from the source.
func (b *Batch) readIntent(ctx context.Context, f *File, source *fop.LookupReply) (err error) {
	v := b.Vol
	f.Iatt, f.intent = source.Iatt, intentOf(source)
	if f.Links, err = v.NamesOn(ctx, b.From, f.GFID); err != nil {
		return err
	}
	if !f.IsRegular() && len(f.Links) < int(f.Nlink) { // a regular file got all its names before the commit
		found, err := v.Scan(ctx, b.From, f.GFID, 0)
		if err == nil {
			f.Links, err = v.NamesOn(ctx, b.From, f.GFID, found[f.GFID]...)
		}
		if err != nil {
			return err
		}
	}
	// The target may have been removed, or renamed because the volume's replica count has changed.
	if b.To, _ = v.LinktoTarget(source.Xattrs); b.To < 0 || b.To == b.From {
		b.To, _, err = v.findTarget(ctx, b.From, f.GFID)
	}
	return err
}

// readOutcome locks the target, and finds out whether the commit took effect there.
func (b *Batch) readOutcome(ctx context.Context, f *File, source role) (role, error) {
	v := b.Vol
	if err := b.seizeLock(ctx, f, b.To, targetDomain, fop.LockWait); err != nil {
		return noData, err
	}
	if !f.IsRegular() {
		if named, err := b.isNamed(ctx, f); !named {
			f.detached = false
			return noData, err
		}
	}
	r, target, err := v.observe(ctx, b.To, f.GFID)
	if fop.IsDown(err) && source == outgoing && v.IsUp(b.To) {
		v.Abandon(ctx, b.To, f.Links...)
		r, target, err = v.observe(ctx, b.To, f.GFID)
	}
	if r == nil {
		return noData, err
	}
	ours := target == data && !AtRest(r) && arrivalID(r) == f.intent.id
	f.detached = stateOf(source, target) == Committed && !ours
	return target, nil
}

// isNamed reports whether a symlink or special file has been committed, that is, has a visible name on the target.
func (b *Batch) isNamed(ctx context.Context, f *File) (bool, error) {
	if err := b.Vol.DecideParents(ctx, b.To, f); err != nil {
		return false, err
	}
	for _, l := range f.Links {
		r, err := b.Vol.Subs[b.To].Lookup(ctx, ByName(l))
		if err == nil && r.Iatt.GFID == f.GFID && r.Iatt.Type == f.Type || err != nil && !fop.IsGone(err) {
			return err == nil, err
		}
	}
	return false, nil
}

// readArrival finds and locks a target that still has the arrival record of a retired source.
func (b *Batch) readArrival(ctx context.Context, f *File) error {
	v := b.Vol
	to, r, _ := v.findTarget(ctx, b.From, f.GFID)
	if r == nil || v.Finder.ComesFrom(to, r) != b.From {
		return nil
	}
	// The linkto xattr that we are about to remove must not become part of the next migration's intent.
	if err := b.seizeLock(ctx, f, to, frozenDomain, fop.LockTry); err != nil {
		return err
	}
	r, is, err := v.observe(ctx, to, f.GFID)
	if is != data || v.Finder.ComesFrom(to, r) != b.From {
		return err
	}
	b.To, f.Iatt, f.detached = to, r.Iatt, false
	f.Links = xlator.LinksOn(ctx, v.Subs[to], subvols.Unnoticed().Caller, f.GFID)
	return nil
}

// findTarget searches the other subvolumes for the file. If none has it, it returns -1, along with an error unless all
// of them have answered.
func (v *Volume) findTarget(ctx context.Context, from int, g fop.GFID) (to int, _ *fop.LookupReply, unknown error) {
	for i := range v.Except(from) {
		r, is, err := v.observe(ctx, i, g)
		if is == data {
			return i, r, nil
		}
		unknown = cmp.Or(unknown, err)
	}
	return -1, nil, unknown
}

// observe looks g up after the subvolume's replicas have agreed on its metadata, so that all clients see the same
// outcome of an interrupted step. The reply is nil if there is no such inode.
func (v *Volume) observe(ctx context.Context, sub int, g fop.GFID) (r *fop.LookupReply, is role, err error) {
	if err = v.decide(ctx, sub, g, fop.DecideMetadata); err == nil {
		r, err = v.Subs[sub].Lookup(ctx, ByGFID(g))
	}
	if err != nil {
		return nil, noData, unlessGone(nil, Replies{{Err: err}})
	}
	return r, v.roleOf(r), nil
}

func (v *Volume) decide(ctx context.Context, sub int, g fop.GFID, what fop.Decision) error {
	_, err := v.Subs[sub].Decide(ctx, &fop.DecideReq{Req: subvols.Unnoticed(), GFID: g, What: what})
	return err
}

func (v *Volume) roleOf(r *fop.LookupReply) role {
	_, linkto := v.Linkto(r)
	marked := locate.IsMigrating(&r.Iatt, r.Xattrs)
	switch in := intentOf(r); {
	case !marked && linkto:
		return noData
	case !marked:
		return data
	case linkto && in.hasMode && in.mode != syscall.S_ISVTX: // otherwise 01000 may be the file's own mode
		return emptied
	}
	return outgoing
}
