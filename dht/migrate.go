package dht

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"syscall"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/locate"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
)

// A regular file migrates to another subvolume while programs use it (others: migrate_node.go):
//
//  1. The new subvolume gets the file's names: linkto files that lead to the old one. They are one inode, with the
//     file's GFID. That gets the data.
//  2. A large file is copied while programs go on. The bricks note what changes meanwhile (fop.StartTracking). That is
//     copied, too, in rounds, until little is left.
//  3. The names are locked, and the file is marked (begin). From now on bricks refuse programs, whose clients wait
//     until step 6 is done (moved.go). What has changed since it was copied, or a small file, is copied.
//  4. The new inode gets its owner, times, xattrs, and is made durable. Locks of programs are taken there (locks.go).
//  5. It gets its mode, and so is no linkto file any more: the decisive request.
//  6. The old file becomes a linkto file, or goes if none is needed there. Then the new one loses its marks (finish).
//
// Crash points: the next client that meets one of the two finds out from the new one whether step 5 was done. If so, it
// does step 6. Else it takes the marks away, and the old file is the file as before (settle). A copy that was
// begun stays behind in the new linkto file, until a mover comes to the file again.

// errStays: another name of the file belongs where the file is, or it has none any more.
var errStays = errors.New("the file was not moved")

// errNamesUnknown: the file has more names than its brick has noted. It is an EAGAIN, as they may just be changing.
var errNamesUnknown = fmt.Errorf("not all hard links of the file are known: %w", syscall.EAGAIN)

// migration is one file's change of its subvolume.
type migration struct {
	d        *distribute
	own      fop.Req // of requests that programs do not notice
	gfid     fop.GFID
	from, to int
	file     fop.Iatt // as programs see it
	links    []fop.Link
	foundAs  []fop.Link // the name under which a mover has found it, if one has
	rest     Rest       // nil: it goes as fast as it can
	// outgrown: there is no room where the file belongs. It goes where room is, whatever its names say.
	outgrown bool
	// locked: its names are locked. So their layouts do not change.
	locked bool
	// modeNoted: the mark on the old subvolume tells the file's mode, which may have been changed there.
	modeNoted bool
	// programLocks: programs have locks of it.
	programLocks bool
	// held are the locks that changes are bound to, and unlocks gives them up (migrate_locks.go).
	held    subvols.HeldLocks
	unlocks []func(context.Context)
}

// Migrate implements Migrator.
func (d *distribute) Migrate(ctx context.Context, parent fop.GFID, name string, rest Rest) (moved bool, size uint64,
	err error) {
	if d.vol.Single() {
		return false, 0, nil
	}
	own := subvols.OwnRequest(&fop.Req{})
	r, err := d.finder.Find(ctx, &fop.LookupReq{Req: own, Parent: parent, Name: name}, subvols.Operation{})
	if fop.IsGone(err) {
		return false, 0, nil // a program has removed it
	} else if err != nil || r.Iatt.IsDir() {
		return false, 0, err
	}
	from, err := d.finder.DataOf(ctx, &own, r.Iatt.GFID)
	if err != nil {
		return false, 0, err
	}
	to, err := d.tree.HashedOf(ctx, &own, parent, name)
	if err != nil || from == to {
		return false, 0, err
	}
	m := &migration{d: d, own: subvols.Unnoticed(), gfid: r.Iatt.GFID, from: from, to: to, file: r.Iatt, rest: rest,
		foundAs: []fop.Link{{Parent: parent, Name: name}}}
	if m.lacksRoom(ctx) {
		if m.outgrown = !d.vol.Stays[from]; m.outgrown { // else the subvolume could not be removed
			m.to = d.vol.Roomiest(d.vol.AskRoom(ctx, &own), from, subvols.Occupied(&r.Iatt))
		}
		if !m.outgrown || m.to < 0 {
			return false, 0, ErrFull
		}
	}
	err = m.run(ctx)
	if errors.Is(err, errStays) {
		return false, 0, nil
	}
	if errors.Is(err, errLocked) {
		return false, 0, ErrInUse
	}
	if errors.Is(err, errNamesUnknown) {
		return false, 0, ErrNames
	}
	switch fop.Errno(err) {
	case 0:
		if m.file.Type != fop.TypeReg {
			return true, 0, nil
		}
		return true, m.file.Size, nil
	case syscall.ENOSPC, syscall.EDQUOT:
		if fop.Errno(err) == syscall.ENOSPC && m.xattrsTooLarge(ctx) {
			return false, 0, ErrXattrs
		}
		return false, 0, ErrFull
	case syscall.EAGAIN:
		return false, 0, ErrInUse
	}
	return false, 0, err
}

// lacksRoom reports whether the new subvolume would be full with the file. A dead mover's copy of it would count twice,
// and a large file could never follow. So only what that copy lacks needs room. If that is too much, the copy would
// take its room for ever, and is emptied.
func (m *migration) lacksRoom(ctx context.Context) bool {
	stats, need := m.d.vol.Room(ctx, new(subvols.OwnRequest(&fop.Req{}))), subvols.Occupied(&m.file)
	if m.to >= len(stats) || !m.d.vol.FullWith(stats[m.to], need) {
		return false
	}
	r, err := m.d.vol.Subs[m.to].Lookup(ctx, &fop.LookupReq{Req: m.own, GFID: m.gfid})
	if err != nil || subvols.Occupied(&r.Iatt) == 0 {
		return true
	}
	if !m.d.vol.FullWith(stats[m.to], need-min(need, subvols.Occupied(&r.Iatt))) {
		return false
	}
	m.emptyDeadCopy(ctx)
	return true
}

// emptyDeadCopy empties the new inode, unless another mover is at work on it. If that fails, the next walk tries again.
func (m *migration) emptyDeadCopy(ctx context.Context) {
	dead := &migration{d: m.d, own: m.own, gfid: m.gfid, from: m.from, to: m.to} // with locks of its own
	defer dead.unlockAll(ctx)
	if dead.lockMover(ctx) == nil && dead.lockFile(ctx, dead.to, moverDomain, fop.LockTry) == nil {
		dead.emptyNewInode(ctx)
	}
}

// emptyNewInode gives the room of a copy back, unless the new inode is the file by now. Locks 1 and 3 are held.
func (m *migration) emptyNewInode(ctx context.Context) {
	r, err := m.lookupDecided(ctx, m.to)
	if err != nil {
		return
	}
	if _, link := m.d.vol.Linkto(r); link {
		m.d.vol.Subs[m.to].Truncate(ctx, &fop.TruncateReq{Req: m.on(m.to), GFID: m.gfid})
	}
}

// run does all steps. EAGAIN: the file is in use, or has changed too much meanwhile.
func (m *migration) run(ctx context.Context) error {
	defer m.unlockAll(ctx)
	if err := m.lockMover(ctx); err != nil {
		return err
	}
	if err := m.findNames(ctx); err != nil {
		return err
	}
	if m.outgrown || len(m.links) > 1 {
		if err := m.lockDirs(ctx); err != nil {
			return err
		}
	}
	if m.file.Type != fop.TypeReg {
		return m.migrateNode(ctx)
	}
	for _, l := range m.links {
		if err := m.makeName(ctx, l); err != nil {
			return err
		}
	}
	if err := m.lockFile(ctx, m.to, moverDomain, fop.LockTry); err != nil {
		return err
	}
	c, err := m.openCopy(ctx)
	if err != nil {
		return err
	}
	defer c.close()
	// If lock 1 was lost before lock 3 was taken, the new subvolume may have the file by now, which the copy would
	// overwrite. Opening the old file has told of such a loss.
	if err := m.held.Check(ctx); err != nil {
		return err
	}
	// A squashed mount may lack the right to give the new inode its attributes, e.g. root's group. A refusal after the
	// copy would leave the data behind, and each refused write would copy again. So the attributes come first.
	if m.outgrown {
		if err := m.copyAttributes(ctx); err != nil {
			return err
		}
	}
	if m.file.Size >= m.d.copiedAhead {
		if err := c.copyAhead(ctx); err != nil {
			c.discard(ctx, err)
			return err
		}
	}

	if err := m.lockOutPrograms(ctx); err != nil {
		return err
	}
	if err := m.lockArrival(ctx); err != nil {
		return err
	}
	if err := m.checkUnmarked(ctx); err != nil {
		return err
	}
	if err := m.checkLeftLocks(ctx); err != nil {
		return err
	}
	ctx = context.WithoutCancel(ctx)
	err = m.begin(ctx)
	if err == nil {
		err = m.decideLinks(ctx, m.from)
	}
	if err == nil {
		err = m.checkNames(ctx)
	}
	if err == nil {
		err = m.complete(ctx, c)
	}
	if err == nil {
		err = m.makeMarksDurable(ctx)
	}
	if err == nil {
		err = m.awaitLocks(ctx)
	}
	if err == nil {
		err = m.held.Check(ctx)
	}
	if err != nil {
		if e := m.undo(ctx); e != nil {
			m.warnMarked(e)
		}
		c.discard(ctx, err)
		return err
	}
	if err := m.decide(ctx); err != nil {
		return err // it may have happened: the next client finds out
	}
	m.d.vol.Inodes.Set(m.gfid, &subvols.Inode{Cached: m.to})
	if err = c.sync(ctx); err == nil {
		err = m.finish(ctx)
	}
	if err != nil {
		m.d.vol.Log.Info("the old copy of a migrated file is still marked as migrating", "gfid", m.gfid, "op_errno",
			fop.Errno(err))
	}
	return nil
}

func (m *migration) warnMarked(err error) {
	m.d.vol.Log.Warn("a migration failed; the file remains marked as migrating until a client next accesses it",
		"gfid", m.gfid, "op_errno",
		fop.Errno(err))
}

// checkUnmarked returns EAGAIN if another client has moved the file since its names were found, or has begun to. Movers
// of older versions take no lock against that. The marks are the other client's, and must stay: without them the old
// file, which is empty, would be taken for the file.
func (m *migration) checkUnmarked(ctx context.Context) error {
	r, err := m.d.vol.Subs[m.from].Lookup(ctx, &fop.LookupReq{Req: m.own, GFID: m.gfid, Want: subvols.LookupWant})
	if err != nil {
		return err
	}
	if _, link := m.d.vol.Linkto(r); link || locate.IsMigrating(&r.Iatt, r.Xattrs) {
		return syscall.EAGAIN
	}
	return nil
}

// begin marks the file. When it returns no change by a program is under way, and none will be made. From the first mark
// on programs are refused. Then the file's mode is noted in the mark, and changed. That is for a brick that begins
// anew.
func (m *migration) begin(ctx context.Context) error {
	if _, err := m.d.vol.Subs[m.from].Setxattr(ctx, m.markRequest()); err != nil {
		return err
	}
	// A program may have changed it just before the mark. If a write failed, the size could come from a replica that
	// has it, and the data from one that has not (rebalanced replica 3, seed 17000292).
	r, err := m.lookupAfter(ctx, m.from, &fop.DecideReq{Req: m.own, GFID: m.gfid, What: fop.DecideAttributes})
	if err != nil {
		return err
	}
	m.file, m.modeNoted = r.Iatt, true
	if _, err := m.d.vol.Subs[m.from].Setxattr(ctx, m.markRequest()); err != nil {
		return err
	}
	if err := m.setMode(ctx, m.from, m.file.Mode|syscall.S_ISVTX|syscall.S_ISGID); err != nil {
		return err
	}
	return m.callLocks(ctx)
}

// markRequest has bricks refuse programs. Once it is known for sure, the mark tells the mode that the file has. Before
// that it has one byte, and the file's own mode counts.
func (m *migration) markRequest() *fop.SetxattrReq {
	mode, frozen := []byte{0}, m.links
	if m.modeNoted { // bricks refuse to remove the names already
		mode, frozen = binary.BigEndian.AppendUint32(nil, m.file.Mode&07777), nil
	}
	return &fop.SetxattrReq{Req: binding(m.on(m.from)), GFID: m.gfid, Internal: true, Frozen: frozen,
		Xattrs: []fop.Xattr{{Name: layout.MigratingXattr, Value: mode}, m.d.vol.LinktoXattr(m.to)}}
}

func (m *migration) setMode(ctx context.Context, i int, mode uint32) error {
	_, err := m.d.vol.Subs[i].Setattr(ctx, m.modeRequest(i, mode))
	return err
}

func (m *migration) modeRequest(i int, mode uint32) *fop.SetattrReq {
	q := &fop.SetattrReq{Req: m.on(i), GFID: m.gfid, Valid: fop.SetMode, Mode: mode & 07777}
	q.Binding = mode != m.file.Mode && mode&syscall.S_ISGID != 0
	return q
}

func binding(q fop.Req) fop.Req {
	q.Binding = true
	return q
}

// undo takes the marks away: the file stays where it is.
func (m *migration) undo(ctx context.Context) error {
	if m.modeNoted {
		if err := m.setMode(ctx, m.from, m.file.Mode); err != nil {
			return err
		}
	}
	return m.removeXattrs(ctx, m.from, layout.MigratingXattr, layout.LinktoXattr)
}

// removeXattrs removes those that are there.
func (m *migration) removeXattrs(ctx context.Context, i int, names ...string) error {
	_, err := m.d.vol.Subs[i].Removexattr(ctx, &fop.RemovexattrReq{Req: m.on(i), GFID: m.gfid, Names: names,
		Internal: true})
	return err
}

// complete makes the new inode's data and attributes those of the file, but for its mode.
func (m *migration) complete(ctx context.Context, c *fileCopy) error {
	if err := c.copyRest(ctx); err != nil {
		return err
	}
	if err := m.checkData(ctx); err != nil {
		return err
	}
	if err := m.copyAttributes(ctx); err != nil {
		return err
	}
	if _, err := m.d.vol.Subs[m.to].Setxattr(ctx, &fop.SetxattrReq{Req: binding(m.on(m.to)),
		GFID: m.gfid, Internal: true,
		Xattrs: []fop.Xattr{m.d.vol.ArrivedXattr(m.from)}}); err != nil {
		return err
	}
	return c.sync(ctx)
}

// checkData returns EAGAIN if the file has other data than when it was marked. Programs cannot change it, but a client
// that sees other replicas may have healed it. Then writes are gone that were never acknowledged. The copy would have
// the old size, with zeros at its end (rebalanced replica 3, seed 756).
func (m *migration) checkData(ctx context.Context) error {
	r, err := m.d.vol.Subs[m.from].Lookup(ctx, &fop.LookupReq{Req: m.own, GFID: m.gfid, Want: subvols.LookupWant})
	if err == nil && (r.Iatt.Size != m.file.Size || r.Iatt.Mtime != m.file.Mtime) {
		err = syscall.EAGAIN
	}
	return err
}

// decide makes the new inode the file. The sticky bit follows in finish, as the inode could be taken for one that
// migrates.
func (m *migration) decide(ctx context.Context) error {
	return m.setMode(ctx, m.to, m.file.Mode&^syscall.S_ISVTX)
}

// finish makes the new inode whole, has all names lead to it, and makes the old file a linkto file. It may be done
// again. The new inode is durable, but for what is done here: else a loss of power could take it after the old file has
// gone.
func (m *migration) finish(ctx context.Context) error {
	var needless []fop.Link // the old subvolume needs no linkto file for them
	for _, l := range m.links {
		hashed, err := m.d.tree.HashedOf(ctx, &m.own, l.Parent, l.Name)
		if err != nil || hashed == m.from {
			continue // without a layout, a lookup puts the linkto file right
		}
		if m.locked {
			needless = append(needless, l)
		}
		if hashed == m.to {
			continue
		}
		if err := m.d.vol.PointLinkto(ctx, &m.own, hashed, m.gfid,
			[]fop.Xattr{m.d.vol.LinktoXattr(m.to)}); err != nil &&
			!fop.IsGone(err) {
			return err
		}
	}
	err := m.setMode(ctx, m.from, syscall.S_ISVTX)
	if err == nil {
		_, err = m.d.vol.Subs[m.from].Truncate(ctx, &fop.TruncateReq{Req: m.on(m.from), GFID: m.gfid})
	}
	if err != nil && !fop.IsGone(err) { // most replicas may have removed it, when this was done before
		return err
	}
	if err := m.removeXattrs(ctx, m.to, layout.LinktoXattr); err != nil {
		return err
	}
	if m.file.Mode&syscall.S_ISVTX != 0 {
		if err := m.setMode(ctx, m.to, m.file.Mode); err != nil {
			return err
		}
	}
	for _, l := range needless {
		if err := m.leaveName(ctx, l); err != nil {
			return err
		}
	}
	if err := m.removeXattrs(ctx, m.from, layout.MigratingXattr); err != nil && !fop.IsGone(err) {
		return err
	}
	return m.endArrival(ctx)
}

// makeMarksDurable comes before the decisive request. Else the old inode could come back without its marks, as the file
// that it was, beside the new one.
func (m *migration) makeMarksDurable(ctx context.Context) error {
	return m.d.vol.MakeDurable(ctx, &m.own, m.from, m.gfid)
}

// endArrival takes the last mark from the new inode, when the old one is durably gone. Else a loss of power could
// bring that back, and two subvolumes would have the file.
func (m *migration) endArrival(ctx context.Context) error {
	var changed []fop.GFID
	if m.file.Type == fop.TypeReg { // others have only lost their names, and a brick would sync its whole disk for them
		changed = append(changed, m.gfid)
	}
	for _, l := range m.links {
		changed = append(changed, l.Parent)
	}
	if err := m.d.vol.MakeDurable(ctx, &m.own, m.from, changed...); err != nil {
		return err
	}
	return m.removeXattrs(ctx, m.to, layout.ArrivedXattr)
}

// hasOwnMode reports whether a marked file has a mode that no mover gives. It may be newer than the one in the mark.
// Example: of two bricks one has kept a dead mover's mark, and has followed the other in a program's chmod.
func hasOwnMode(a *fop.Iatt) bool {
	const migrates = syscall.S_ISVTX | syscall.S_ISGID
	return a.Type == fop.TypeReg && a.Mode&migrates != migrates && a.Mode&07777 != syscall.S_ISVTX
}

// settle ends the migration of a file whose mover has died, or has lost its lock. The file is locked on the old
// subvolume, unless it is gone from there.
func (m *migration) settle(ctx context.Context) error {
	d := m.d
	old, err := m.lookupDecided(ctx, m.from)
	if fop.IsGone(err) {
		return m.forgetOld(ctx)
	} else if err != nil {
		return err
	}
	if !locate.IsMigrating(&old.Iatt, old.Xattrs) {
		if _, link := d.vol.Linkto(old); link {
			return m.forgetOld(ctx)
		}
		return nil
	}
	m.file, m.modeNoted = old.Iatt, true
	switch v, ok := fop.XattrOf(old.Xattrs, layout.MigratingXattr); {
	case !ok: // by GlusterFS, which does not note the file's own bits
		m.file.Mode &^= syscall.S_ISVTX | syscall.S_ISGID
	case len(v) == 4 && !hasOwnMode(&old.Iatt):
		m.file.Mode = binary.BigEndian.Uint32(v)
	default:
		m.modeNoted = false
	}
	if m.links, err = m.namesThere(ctx); err != nil {
		return err
	}
	if m.to, _ = d.vol.LinktoTarget(old.Xattrs); m.to < 0 {
		if m.to, err = m.findNewCopy(ctx); err != nil {
			return err
		}
	}
	_, emptied := d.vol.Linkto(old)
	switch {
	case m.file.Type != fop.TypeReg && (m.to < 0 || m.to == m.from):
		return m.removeXattrs(ctx, m.from, layout.MigratingXattr, layout.LinktoXattr)
	case m.to < 0 && emptied: // it had migrated, and went with its new subvolume
		return m.removeXattrs(ctx, m.from, layout.MigratingXattr)
	case m.to < 0 || m.to == m.from:
		return m.undo(ctx)
	}
	if err := m.lockArrival(ctx); err != nil && !fop.IsGone(err) {
		return fmt.Errorf("a file was about to migrate to %s: %w", d.vol.Names[m.to], err)
	}
	if m.file.Type != fop.TypeReg {
		return m.settleNode(ctx)
	}
	now, err := m.lookupDecided(ctx, m.to)
	if fop.IsDown(err) && !emptied && m.giveUpHalfMade(ctx, m.to, m.links) { // no program has used the new inode
		now, err = m.lookupDecided(ctx, m.to)
	}
	gone := fop.IsGone(err)
	if err != nil && !gone {
		return fmt.Errorf("a file was about to migrate to %s: %w", d.vol.Names[m.to], err)
	}
	if emptied && gone { // it had migrated, and was removed since
		return m.removeXattrs(ctx, m.from, layout.MigratingXattr)
	}
	if gone {
		return m.undo(ctx)
	}
	if _, link := d.vol.Linkto(now); link {
		return m.undo(ctx)
	}
	// The old inode's mark may come from a stale replica, and tell a wrong mode (rebalanced replica 2, seed 1766).
	// A file that has lost the mark of its arrival has got its sticky bit before, so finish gives it none.
	if _, arrives := fop.XattrOf(now.Xattrs, layout.ArrivedXattr); !arrives {
		m.file.Mode &^= syscall.S_ISVTX
	}
	if _, err := d.vol.Subs[m.to].Release(ctx, &fop.ReleaseReq{Req: m.on(m.to), Sync: true}); err != nil {
		return err
	}
	return m.finish(ctx)
}

// lookupDecided looks the file up on subvolume i after the replicas there have agreed on it. If the client that
// migrated it has died, some may say that the new inode is the file, and others not. One client would then remove the
// old file, and another the new one (seed 1295 of rebalanced replica sets).
//
// Size and times may still differ. Programs wait for this, and would get errors while a large copy is healed.
func (m *migration) lookupDecided(ctx context.Context, i int) (*fop.LookupReply, error) {
	return m.lookupAfter(ctx, i, &fop.DecideReq{Req: m.own, GFID: m.gfid, What: fop.DecideMetadata})
}

// lookupAfter looks the file up on subvolume i after the replicas there were told to decide.
func (m *migration) lookupAfter(ctx context.Context, i int, decide *fop.DecideReq) (*fop.LookupReply, error) {
	sub := m.d.vol.Subs[i]
	_, err := sub.Decide(ctx, decide)
	if err != nil {
		return nil, err
	}
	return sub.Lookup(ctx, &fop.LookupReq{Req: m.own, GFID: m.gfid, Want: subvols.LookupWant})
}

// forgetOld takes the marks of a new inode that name its old subvolume. There nothing is left of the file.
func (m *migration) forgetOld(ctx context.Context) error {
	for i := range m.d.vol.Except(m.from) {
		if err := m.forgetOldAt(ctx, i); err != nil {
			return err
		}
	}
	return nil
}

// forgetOldAt is forgetOld for the inode on subvolume i. If the file leaves that, its marks are for the way back, and
// without them there would be two files.
func (m *migration) forgetOldAt(ctx context.Context, i int) error {
	r, err := m.lookupDecided(ctx, i)
	if err != nil || m.d.finder.ComesFrom(i, r) != m.from {
		return nil
	}
	if m.lockFile(ctx, i, migrationDomain, fop.LockTry) != nil {
		return nil
	}
	r, err = m.lookupDecided(ctx, i)
	if err != nil || m.d.finder.ComesFrom(i, r) != m.from || locate.IsMigrating(&r.Iatt, r.Xattrs) {
		return nil
	}
	return m.removeXattrs(ctx, i, layout.LinktoXattr, layout.ArrivedXattr)
}
