package dht

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// What clients do while a volume is rebalanced. Two things change then that a client remembers: which subvolume has a
// file, and which names belong on which (migrate.go, relayout.go). Bricks refuse requests that rely on what is not so
// any more, with EREMCHG (package guard). Then the client forgets what it knew, and asks again.

// settleTries bounds how often an operation begins anew because something moved. Each time a file or a range moved
// meanwhile, which takes milliseconds.
const settleTries = 100

// A migrating error says that a file is changing its subvolume, or that this was cut short. It is an EREMCHG.
type migrating struct {
	from int // the old subvolume
	gfid fop.GFID
}

func (m *migrating) Error() string { return fmt.Sprintf("%v migrates: %v", m.gfid, syscall.EREMCHG) }
func (m *migrating) Unwrap() error { return syscall.EREMCHG }

// lookupAt looks up on subvolume i. The error is migrating if the file is leaving it, or coming there.
func (d *distribute) lookupAt(ctx context.Context, i int, q *fop.LookupReq) (*fop.LookupReply, error) {
	r, err := d.subs[i].Lookup(ctx, q)
	if err == nil && r.Iatt.GFID != fop.RootGFID {
		d.arriving.end(i)
	}
	if err != nil || r.Iatt.IsDir() {
		return r, err
	}
	if isMigrating(&r.Iatt, r.Xattrs) {
		return nil, &migrating{i, r.Iatt.GFID}
	}
	// A subvolume that cannot be asked is passed over. Mostly the old one was removed, and the file has to stay in use.
	if from, _ := d.findOldCopy(ctx, i, r); from >= 0 {
		return nil, &migrating{from, r.Iatt.GFID}
	}
	return r, nil
}

// comesFrom returns the subvolume from which a file has just migrated to subvolume i; -1: none. Its old copy could be
// taken for the file if this one were removed. GlusterFS has no layout.ArrivedXattr, and leaves LinktoXattr until then.
func (d *distribute) comesFrom(i int, r *fop.LookupReply) int {
	if _, link := d.linkto(r); link {
		return -1
	}
	from, _ := d.arrivalMark(i, r.Xattrs)
	return from
}

// arrivalMark reads the mark that a file on subvolume i has kept from its arrival. from is -1 if it has none, or if no
// subvolume has the name in it. The file is no linkto file.
func (d *distribute) arrivalMark(i int, xs []fop.Xattr) (from int, marked bool) {
	for _, name := range []string{layout.ArrivedXattr, layout.LinktoXattr} {
		if v, ok := fop.XattrOf(xs, name); ok {
			if from := d.subvolumeCalled(v); from != i {
				return from, true
			}
		}
	}
	return -1, false
}

// firstMoved returns the first EREMCHG among answers.
func firstMoved(got lookups) error {
	for _, a := range got {
		if fop.IsMoved(a.Err) {
			return a.Err
		}
	}
	return nil
}

// isMigrating reports whether an inode is about to leave its subvolume, or has just left it. GlusterFS marks such a
// file by both the sticky and the set-group-id bit, and has no layout.MigratingXattr.
func isMigrating(a *fop.Iatt, xs []fop.Xattr) bool {
	const both = syscall.S_ISVTX | syscall.S_ISGID
	if _, ok := fop.XattrOf(xs, layout.MigratingXattr); ok {
		return true
	}
	_, leads := fop.XattrOf(xs, layout.LinktoXattr)
	return leads && a.Type == fop.TypeReg && a.Mode&both == both
}

// untilSettled does an operation again as long as it meets something that has moved. dirs are the directories whose
// layouts it relies on. do is told how often it was tried before.
func untilSettled[R any](ctx context.Context, d *distribute, q *fop.Req, dirs []fop.GFID,
	do func(try int) (R, error)) (R, error) {
	for try := 0; ; try++ {
		r, err := do(try)
		if !fop.IsMoved(err) {
			return r, err
		}
		if try == settleTries {
			return r, syscall.ENOTCONN
		}
		var m *migrating
		if !errors.As(err, &m) {
			for _, g := range dirs {
				d.doubtLayout(ctx, try, g)
			}
		} else if err := d.awaitMigration(ctx, q, m); err != nil {
			return r, err
		}
	}
}

// clearAfter is how often a file is looked up in vain, before it is taken for one that only some replicas call moved.
const clearAfter = 5

// clearLastingMarks is clearMarks, now and then, for files that keep an operation from ending. try is how often that
// was tried before.
func (d *distribute) clearLastingMarks(ctx context.Context, try int, files ...fop.GFID) {
	for _, g := range files {
		if try > 0 && try%clearAfter == 0 {
			d.clearMarks(ctx, g)
		}
	}
}

// clearMarks makes the replicas of a file agree that it has not moved. A client that died while it marked the file has
// left the marks on some of them. Those refuse programs, while others say that there is no migration to wait for. No
// client went on from there: it would have had the others blamed for the missing marks.
//
// The marks of an arrival from a subvolume that was removed since go, too. No lookup ends that migration, and bricks
// would refuse programs for ever.
func (d *distribute) clearMarks(ctx context.Context, g fop.GFID) {
	own := unnoticed()
	c, err := d.where(ctx, &own, g)
	if err != nil || c.isDir() {
		return
	}
	m := &migration{d: d, own: own, gfid: g, from: c.cached}
	defer m.unlockAll(ctx)
	if m.lockFile(ctx, m.from, migrationDomain, fop.LockTry) != nil {
		return
	}
	ctx = context.WithoutCancel(ctx)
	r, err := d.lookupAt(ctx, c.cached, &fop.LookupReq{Req: own, GFID: g, Want: lookupWant})
	if err != nil {
		return
	}
	if _, link := d.linkto(r); link {
		return
	}
	// Programs are not kept out, and may be changing the mode: so it stays (rebalanced replica 3, seed 11004375).
	err = m.removeXattrs(ctx, m.from, layout.MigratingXattr, layout.LinktoXattr, layout.ArrivedXattr)
	if err != nil {
		m.warnMarked(err)
	}
}

// doubtLayout is outdate after bricks have refused a name. try is how often the operation was tried before.
//
// A mover that died may have left a new layout on some replicas only. If the others are no quorum, names are refused by
// whichever layout is read. So now and then the replicas are made to agree (tests/sim: TestLayoutOnOneReplica).
func (d *distribute) doubtLayout(ctx context.Context, try int, dir fop.GFID) {
	if try > 0 && try%decideLayoutAfter == 0 { // where it fails, the operation goes on to be refused, and says so
		xlator.Wind(ctx, d.subs, xlator.Xlator.State, &fop.StateReq{Req: unnoticed(), GFID: dir,
			Ask: fop.TellDecideAttributes})
	}
	d.outdate(dir)
}

// decideLayoutAfter is more than clearAfter: a file's marks are the likelier reason.
const decideLayoutAfter = 3 * clearAfter

// outdate has a directory's layout read again before it is next used.
func (d *distribute) outdate(dir fop.GFID) {
	if c := d.inodes.get(dir); c != nil && c.isDir() {
		old := *c
		old.outdated = true
		d.inodes.set(dir, &old)
	}
}

// awaitMigration returns when a file has changed its subvolume. If the client that moved it has died, this one ends the
// migration.
func (d *distribute) awaitMigration(ctx context.Context, q *fop.Req, m *migrating) error {
	err := d.awaitOrSettle(ctx, q, m)
	if fop.IsDown(err) && d.isUp(m.from) && d.repeatRemoval(ctx, m) {
		return d.awaitOrSettle(ctx, q, m)
	}
	return err
}

// repeatRemoval is giveUpHalfMade for the old copy of a file, if that file has arrived on another subvolume.
// Else an old copy that only one replica still has would keep programs from the file until the third brick is back.
func (d *distribute) repeatRemoval(ctx context.Context, m *migrating) (asked bool) {
	left := &migration{d: d, own: unnoticed(), gfid: m.gfid, from: m.from}
	for i := range d.except(m.from) {
		r, err := left.lookupDecided(ctx, i)
		if err == nil && d.comesFrom(i, r) == m.from && !isMigrating(&r.Iatt, r.Xattrs) {
			return left.giveUpHalfMade(ctx, m.from, xlator.LinksOn(ctx, d.subs[i], left.own.Caller, m.gfid))
		}
	}
	return false
}

// awaitOrSettle is one try of awaitMigration.
func (d *distribute) awaitOrSettle(ctx context.Context, q *fop.Req, m *migrating) error {
	left := &migration{d: d, own: unnoticed(), gfid: m.gfid, from: m.from}
	defer left.unlockAll(ctx)
	l, err := d.lockInode(ctx, m.from, q.Caller, m.gfid, migrationDomain, fop.LockWait, fop.LkWrite)
	if err == nil {
		left.keep(&l.heldLock, l.unlock)
	} else if !fop.IsGone(err) { // else only the new one has marks left
		return err
	}
	err = left.settle(context.WithoutCancel(ctx))
	if errors.Is(err, errLockLost) { // the caller meets the marks again, if they are still there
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
		d.log.Warn(what, "gfid", m.gfid, "subvol", d.names[m.from], "op_errno", fop.Errno(err))
		return syscall.EIO // whatever the disk says: the program has not asked for a change
	}
	return err
}

// hasArrived reports whether another subvolume has the file, unmarked. Without this check a disk error on the old one
// would give programs EIO for a file that is whole (rebalanced replica 3, seed 13021358).
func (d *distribute) hasArrived(ctx context.Context, m *migrating) bool {
	for i := range d.except(m.from) {
		r, err := d.lookupAt(ctx, i, &fop.LookupReq{Req: unnoticed(), GFID: m.gfid, Want: lookupWant})
		if err != nil {
			continue
		}
		if _, link := d.linkto(r); !link {
			d.rememberFile(i, r)
			return true
		}
	}
	return false
}
