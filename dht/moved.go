package dht

import (
	"context"
	"errors"
	"syscall"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/locate"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// ClearMarks makes the replicas of a file agree that it has not moved. A client that died while it marked the file has
// left the marks on some of them. Those refuse programs, while others say that there is no migration to wait for. No
// client went on from there: it would have had the others blamed for the missing marks.
//
// The marks of an arrival from a subvolume that was removed since go, too. No lookup ends that migration, and bricks
// would refuse programs for ever.
func (d *distribute) ClearMarks(ctx context.Context, g fop.GFID) {
	own := subvols.Unnoticed()
	c, err := d.finder.Where(ctx, &own, g)
	if err != nil || c.IsDir() {
		return
	}
	m := &migration{d: d, own: own, gfid: g, from: c.Cached}
	defer m.unlockAll(ctx)
	if m.lockFile(ctx, m.from, migrationDomain, fop.LockTry) != nil {
		return
	}
	ctx = context.WithoutCancel(ctx)
	r, err := d.finder.LookupAt(ctx, c.Cached, &fop.LookupReq{Req: own, GFID: g, Want: subvols.LookupWant})
	if err != nil {
		return
	}
	if _, link := d.vol.Linkto(r); link {
		return
	}
	// Programs are not kept out, and may be changing the mode: so it stays (rebalanced replica 3, seed 11004375).
	err = m.removeXattrs(ctx, m.from, layout.MigratingXattr, layout.LinktoXattr, layout.ArrivedXattr)
	if err != nil {
		m.warnMarked(err)
	}
}

// AwaitMigration returns when a file has changed its subvolume. If the client that moved it has died, this one ends the
// migration.
func (d *distribute) AwaitMigration(ctx context.Context, q *fop.Req, m *locate.Migrating) error {
	err := d.awaitOrSettle(ctx, q, m)
	if fop.IsDown(err) && d.vol.IsUp(m.From) && d.repeatRemoval(ctx, m) {
		return d.awaitOrSettle(ctx, q, m)
	}
	return err
}

// repeatRemoval is giveUpHalfMade for the old copy of a file, if that file has arrived on another subvolume.
// Else an old copy that only one replica still has would keep programs from the file until the third brick is back.
func (d *distribute) repeatRemoval(ctx context.Context, m *locate.Migrating) (asked bool) {
	left := &migration{d: d, own: subvols.Unnoticed(), gfid: m.GFID, from: m.From}
	for i := range d.vol.Except(m.From) {
		r, err := left.lookupDecided(ctx, i)
		if err == nil && d.finder.ComesFrom(i, r) == m.From && !locate.IsMigrating(&r.Iatt, r.Xattrs) {
			return left.giveUpHalfMade(ctx, m.From, xlator.LinksOn(ctx, d.vol.Subs[i], left.own.Caller, m.GFID))
		}
	}
	return false
}

// awaitOrSettle is one try of AwaitMigration.
func (d *distribute) awaitOrSettle(ctx context.Context, q *fop.Req, m *locate.Migrating) error {
	left := &migration{d: d, own: subvols.Unnoticed(), gfid: m.GFID, from: m.From}
	defer left.unlockAll(ctx)
	l, err := d.vol.LockInode(ctx, m.From, q.Caller, m.GFID, migrationDomain, fop.LockWait, fop.LkWrite)
	if err == nil {
		left.keep(&l.HeldLock, l.Unlock)
	} else if !fop.IsGone(err) { // else only the new one has marks left
		return err
	}
	err = left.settle(context.WithoutCancel(ctx))
	if errors.Is(err, subvols.ErrLockLost) { // the caller meets the marks again, if they are still there
		return nil
	}
	if fop.IsGone(err) { // it was removed, or has migrated again (rebalanced replica 3, seed 86537)
		return nil
	}
	if err != nil && !fop.IsDown(err) {
		if d.hasArrived(ctx, m) {
			return nil
		}
		what := "an interrupted file migration cannot be recovered"
		if fop.Errno(err) == syscall.EROFS {
			what += " by a read-only client; stat the file on a server's mount, or on a writable mount"
		}
		d.vol.Log.Warn(what, "gfid", m.GFID, "subvol", d.vol.Names[m.From], "op_errno", fop.Errno(err))
		return syscall.EIO // whatever the disk says: the program has not asked for a change
	}
	return err
}

// hasArrived reports whether another subvolume has the file, unmarked. Without this check a disk error on the old one
// would give programs EIO for a file that is whole (rebalanced replica 3, seed 13021358).
func (d *distribute) hasArrived(ctx context.Context, m *locate.Migrating) bool {
	for i := range d.vol.Except(m.From) {
		r, err := d.finder.LookupAt(ctx, i, &fop.LookupReq{Req: subvols.Unnoticed(), GFID: m.GFID,
			Want: subvols.LookupWant})
		if err != nil {
			continue
		}
		if _, link := d.vol.Linkto(r); !link {
			d.finder.RememberFile(i, r)
			return true
		}
	}
	return false
}
