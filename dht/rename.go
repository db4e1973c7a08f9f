package dht

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"syscall"

	"github.com/gofs/gofs/dht/directory"
	"github.com/gofs/gofs/dht/intent"
	"github.com/gofs/gofs/dht/locate"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Rename locks and looks up both names, and leaves the rest to package intent for a file, or package directory.
func (d *distribute) Rename(ctx context.Context, q *fop.RenameReq) (r *fop.RenameReply, err error) {
	if fop.IsReserved(q.NewName) {
		return nil, syscall.EPERM
	}
	only := 0 // as for showParent
	if d.vol.Single() {
		r, err = onSingle(ctx, d, fop.LookupReq{Req: q.Req, Parent: q.OldParent, Name: q.OldName},
			func(int) (*fop.RenameReply, error) { return d.renameOn(ctx, 0, q) })
		if err == nil && r.Iatt.IsDir() {
			d.vol.Inodes.Set(r.Iatt.GFID, &subvols.Inode{Parent: q.NewParent, Name: q.NewName})
			subvols.ShowDir(&r.Iatt)
		}
	} else if r, only, err = d.renameIfSole(ctx, q); only == several {
		r, err = (&renaming{d: d, q: q, isDir: q.Was.IsDir(), soleOn: d.tree.SoleOn(q.Was.GFID)}).run(ctx)
	}
	if err == nil {
		d.showParent(only, &r.Iatt, &r.PreOldDir, &r.PostOldDir)
		d.showParent(only, &r.Iatt, &r.PreNewDir, &r.PostNewDir)
	}
	return r, err
}

// treeDomain is the lock domain of the tree lock, on the root.
const treeDomain = "dht.tree"

// lockTree takes the tree lock, which lets only one directory of the volume change its parent at a time, as Linux does
// within one machine. It returns q with guards that fail with EREMCHG once the lock is lost.
//
// A directory that is on subvolume only and stays there can close a loop nowhere else, so it is locked only there. For
// other directories, only is several.
func (d *distribute) lockTree(ctx context.Context, only int, q *fop.RenameReq) (_ *fop.RenameReq, unlock func(),
	err error) {
	lock := fop.InodelkReq{Req: fop.Req{Caller: q.Caller}, GFID: fop.RootGFID, Domain: treeDomain,
		Owner: d.vol.NewOwner(), Cmd: fop.LockWait, Type: fop.LkWrite}
	var guards fop.Guards
	if only >= 0 {
		l, err := d.vol.LockInode(ctx, only, q.Caller, lock.GFID, lock.Domain, lock.Cmd, lock.Type)
		if err != nil {
			return nil, nil, err
		}
		guards, unlock = l.Guards(), func() { l.Unlock(ctx) }
	} else {
		r, err := d.lockEverywhere(ctx, &lock)
		if err != nil {
			return nil, nil, err
		}
		lock.Cmd = fop.LockUnlock
		guards, unlock = r.Guards, func() { d.lockEverywhere(ctx, &lock) }
	}
	for i := range guards {
		guards[i].Err = syscall.EREMCHG
	}
	guarded := *q
	guarded.Guards = slices.Concat(q.Guards, guards)
	return &guarded, unlock, nil
}

// renameOn renames on subvolume only, which has the only copies of both parents. That needs the tree lock too: the
// bricks of a set could receive two conflicting renames in different orders, and each accept another one.
func (d *distribute) renameOn(ctx context.Context, only int, q *fop.RenameReq) (*fop.RenameReply, error) {
	sub := d.vol.Subs[only]
	if q.OldParent == q.NewParent {
		return sub.Rename(ctx, q)
	}
	was := &q.Was
	if !was.Known() {
		r, err := sub.Lookup(ctx, &fop.LookupReq{Req: fop.Req{Caller: q.Caller}, Parent: q.OldParent, Name: q.OldName})
		if err != nil {
			return nil, err
		}
		was = &r.Iatt
	}
	if !was.IsDir() && q.Flags != fop.RenameExchange {
		file := *q
		file.OnlyFile = true // a directory may have taken its place by now
		if r, err := sub.Rename(ctx, &file); !fop.IsUnexpected(err) {
			return r, err
		}
	}
	for range subvols.RaceTries {
		guarded, unlock, err := d.lockTree(ctx, only, q)
		if err != nil {
			return nil, err
		}
		r, err := sub.Rename(ctx, guarded)
		if unlock(); !fop.IsMoved(err) || guarded.Guards.Err() == nil {
			return r, err
		}
	}
	return nil, syscall.ENOTCONN
}

// A renaming is a rename on a volume with several subvolumes. An attempt is repeated only if it has had no effect.
type renaming struct {
	d *distribute
	q *fop.RenameReq
	// everywhere is set when a stray copy of a directory was in the way, which only a lookup on all subvolumes moves.
	everywhere bool
	isDir      bool // the old name was a directory when last seen
	relieved   bool // as in newName
	// soleOn is the subvolume of that directory if it is expected to be sole and to stay there, and otherwise -1.
	soleOn int
	needed []fop.GFID // the directories that an attempt has found it must distribute first
}

// errSole ends an attempt that needs the directories in renaming.needed distributed.
var errSole = errors.New("a directory is sole")

func (m *renaming) run(ctx context.Context) (*fop.RenameReply, error) {
	d, q := m.d, m.q
	if subvols.Hidden(q.OldName) {
		return nil, syscall.EPERM
	}
	parents := slices.Compact([]fop.GFID{q.OldParent, q.NewParent})
	for try := range subvols.RaceTries {
		r, err := subvols.WhileBusy(func() (*fop.RenameReply, error) {
			return locate.UntilSettled(ctx, d.finder, &q.Req, parents, func(int) (*fop.RenameReply, error) {
				return m.attempt(ctx)
			})
		})
		switch {
		case err == errSole:
			for _, g := range m.needed { // the next attempt notices if one is gone
				if err := d.tree.Distribute(ctx, g); subvols.UnlessGone(err) != nil {
					return nil, err
				}
			}
		case fop.Errno(err) == syscall.ESTALE && try < subvols.CopyTries: // a subvolume lacks one of the parents
			for _, g := range parents {
				if d.tree.SoleOn(g) >= 0 { // no other subvolume has been asked for it
					d.tree.Outdate(g)
				} else if err := d.tree.MakeAllCopies(ctx, &q.Req, g); err != nil {
					return nil, err
				}
			}
		case fop.Errno(err) == syscall.EISDIR && !m.everywhere:
			m.everywhere = true
		case fop.Errno(err) == syscall.ENOSPC && !m.relieved && !fop.IsHalfDone(err) &&
			d.tree.Relieve(ctx, q.NewParent, q.NewName):
			m.relieved = true
		case err != intent.ErrRace:
			return r, err
		}
	}
	return nil, syscall.ENOTCONN
}

func (m *renaming) attempt(ctx context.Context) (*fop.RenameReply, error) {
	d, q := m.d, m.q
	if m.isDir && q.OldParent != q.NewParent {
		guarded, unlock, err := d.lockTree(ctx, m.soleOn, q)
		if err != nil {
			return nil, err
		}
		defer unlock()
		q = guarded
	}
	from := &intent.Name{Link: fop.Link{Parent: q.OldParent, Name: q.OldName}}
	to := &intent.Name{Link: fop.Link{Parent: q.NewParent, Name: q.NewName}, Vol: d.vol,
		Own: subvols.UnnoticedFor(&q.Req)}
	defer to.Unlock(ctx)
	if err := m.lock(ctx, from, to); err != nil {
		return nil, err
	}
	op := subvols.Operation{Locks: to.Locks, Changing: true}
	sole := m.soleParents()
	src, dst, err := m.findBoth(ctx, from.Link, to.Link, op)
	if err != nil {
		return nil, err
	}
	op.Everywhere = m.everywhere || src.Iatt.IsDir()

	ctx = context.WithoutCancel(ctx)
	var replaced *fop.LookupReply
	switch {
	case q.IfUnchanged != nil && (dst == nil || dst.Iatt.GFID != q.IfUnchanged.GFID):
		return nil, fop.ErrOtherWriter
	case !q.Replaces.IsZero() && (dst == nil || dst.Iatt.GFID != q.Replaces):
		return nil, fop.ErrUnexpected
	case dst == nil:
	case q.Flags == fop.RenameNoReplace:
		return nil, syscall.EEXIST
	case q.Flags == fop.RenameExchange && len(sole) > 0 && exchangeable(src, dst):
		m.needed = sole // or other clients could put a directory under one of the names
		return nil, errSole
	case q.Flags == fop.RenameExchange:
		return m.exchange(ctx, from, to, src, dst)
	case src.Iatt.GFID == dst.Iatt.GFID && src.Iatt.IsDir() && from.Link != to.Link:
		return nil, syscall.EAGAIN // a directory has one name, so an earlier rename is not finished
	case src.Iatt.GFID == dst.Iatt.GFID:
		return m.sameInode(ctx, dst)
	case src.Iatt.IsDir() && !dst.Iatt.IsDir():
		return nil, syscall.ENOTDIR
	case !src.Iatt.IsDir() && dst.Iatt.IsDir():
		return nil, syscall.EISDIR
	case dst.Iatt.IsDir():
		if replaced = dst.LookupReply; directory.IsSole(replaced) {
			break
		}
		if err := d.finder.CheckEmpty(ctx, &q.Req, dst.Iatt.GFID); err != nil {
			return nil, err
		}
	default:
		if err := d.finder.CheckOnlyCopy(ctx, dst.Sub, dst.LookupReply); err != nil {
			return nil, err
		}
		d.keepOpen(ctx, dst.Sub, dst.Iatt.GFID)
	}
	if err := m.checkCopies(from, to, src, dst, slices.Contains(sole, q.NewParent)); err != nil {
		return nil, err
	}
	if src.Iatt.IsDir() {
		q := fop.With(q, q.Req)
		q.Replaces = fop.GFID{} // the locks keep a directory's name
		return d.tree.Rename(ctx, q, op, from.Hashed, to.Hashed, src.LookupReply, replaced)
	}
	return to.Rename(ctx, q, from.Hashed, src, dst)
}

// soleParents returns the parents that may be sole. That does not matter while all other subvolumes are arriving, since
// no directory has a second copy then.
func (m *renaming) soleParents() []fop.GFID {
	if m.d.vol.Arriving.Any() && len(m.d.vol.WithCopies()) == 1 {
		return nil
	}
	parents := []fop.GFID{m.q.OldParent, m.q.NewParent}
	return slices.DeleteFunc(parents, func(g fop.GFID) bool { return !m.d.tree.MayBeSole(g) })
}

// checkCopies returns errSole if the rename involves several subvolumes and a directory that is on only one.
// intoSole says that the new parent may have been sole when the names were looked up.
func (m *renaming) checkCopies(from, to *intent.Name, src, dst *intent.Entry, intoSole bool) error {
	soleDir, stays := directory.IsSole(src.LookupReply), false
	if src.Iatt.IsDir() {
		stays = soleDir && from.Hashed == to.Hashed
	} else {
		stays = src.Sub == to.Hashed && (dst == nil || dst.Sub == src.Sub)
	}
	if src.Iatt.IsDir() && m.soleOn >= 0 && (!stays || m.soleOn != to.Hashed) {
		m.soleOn = -1
		return intent.ErrRace // it takes the tree lock everywhere, and looks for stray copies at the new name
	}
	m.needed = nil
	if !stays && intoSole {
		m.needed = append(m.needed, to.Parent)
	}
	if !stays && soleDir {
		m.needed = append(m.needed, src.Iatt.GFID)
	}
	if m.needed != nil {
		return errSole
	}
	return nil
}

// lock sets the hashed subvolumes of both names, and locks them in the order of subvolume, directory and name. It puts
// the locks in to.Locks, even after an error.
func (m *renaming) lock(ctx context.Context, from, to *intent.Name) (err error) {
	vol, names := m.d.vol, []*intent.Name{from, to}
	for _, n := range names {
		if n.Hashed, err = m.d.tree.HashedOf(ctx, &m.q.Req, n.Parent, n.Name); err != nil {
			return err
		}
	}
	switch cmp.Or(cmp.Compare(vol.Names[from.Hashed], vol.Names[to.Hashed]), from.Compare(to.Link)) {
	case 0:
		names = names[:1]
	case 1:
		slices.Reverse(names)
	}
	owner := vol.NewOwner()
	for _, n := range names {
		l, err := vol.LockNameAs(ctx, &m.q.Req, owner, n.Hashed, n.Parent, n.Name)
		if err != nil {
			return err
		}
		to.Locks = append(to.Locks, l)
	}
	return nil
}

// findBoth looks up both names. dst is nil if the new name is free. If the old one turns out to be a directory's, the
// error may be intent.ErrRace, because the tree lock comes before the names.
func (m *renaming) findBoth(ctx context.Context, from, to fop.Link, op subvols.Operation) (src, dst *intent.Entry,
	err error) {
	q := m.q
	findOld := func() (*intent.Entry, error) { return m.find(ctx, from, q.Was.GFID, op) }
	findNew := func() (*intent.Entry, error) {
		op := op
		op.Everywhere = m.everywhere || m.isDir && m.soleOn < 0
		dst, err := m.find(ctx, to, q.Over.GFID, op)
		if fop.Errno(err) == syscall.ENOENT && q.Flags != fop.RenameExchange {
			return nil, nil
		}
		return dst, err
	}
	unexpected := func(src *intent.Entry) bool { return src.Iatt.IsDir() && !m.isDir }

	if q.Was.Known() && from != to { // the caches say which kind of lookup the new name needs
		finds := []func() (*intent.Entry, error){findOld, findNew}
		got := xlator.Each(len(finds), func(k int) (*intent.Entry, error) { return finds[k]() })
		if got[0].Err != nil || !unexpected(got[0].Reply) {
			return got[0].Reply, got[1].Reply, cmp.Or(got[0].Err, got[1].Err)
		}
	}
	if src, err = findOld(); err != nil {
		return nil, nil, err
	}
	if unexpected(src) {
		m.isDir, m.soleOn = true, m.d.tree.SoleOn(src.Iatt.GFID)
		if q.OldParent != q.NewParent {
			return nil, nil, intent.ErrRace
		}
	}
	dst, err = findNew()
	return src, dst, err
}

// find looks up a name and, for a file, the subvolume with its data. The caches say that it is the inode was, or zero.
func (m *renaming) find(ctx context.Context, at fop.Link, was fop.GFID, op subvols.Operation) (*intent.Entry, error) {
	if sub := m.d.takePlace(was); sub >= 0 {
		op.Expected = &sub
	}
	r, err := m.d.finder.Find(ctx, &fop.LookupReq{Req: m.q.Req, Parent: at.Parent, Name: at.Name}, op)
	if err != nil {
		return nil, err
	}
	sub, err := m.d.finder.DataOf(ctx, &m.q.Req, r.Iatt.GFID)
	return &intent.Entry{Sub: sub, LookupReply: r}, err
}

// sameInode answers a rename between two names of one inode, which changes nothing. The answer still promises that the
// new name exists, so the replicas have to agree on it.
func (m *renaming) sameInode(ctx context.Context, dst *intent.Entry) (*fop.RenameReply, error) {
	q, own, sub := m.q, subvols.OwnRequest(&m.q.Req), m.d.vol.Subs[dst.Sub]
	if !dst.Iatt.IsDir() {
		if err := m.d.vol.DecideName(ctx, dst.Sub, q.NewParent, q.NewName); err != nil {
			return nil, err
		}
		r, err := sub.Lookup(ctx, &fop.LookupReq{Req: own, Parent: q.NewParent, Name: q.NewName})
		if err != nil || r.Iatt.GFID != dst.Iatt.GFID {
			return nil, cmp.Or(subvols.UnlessGone(err), intent.ErrRace)
		}
	}
	return &fop.RenameReply{Iatt: dst.Iatt}, nil
}

// exchangeable reports whether two entries are files on one subvolume. No other exchange would be atomic.
func exchangeable(a, b *intent.Entry) bool {
	return !a.Iatt.IsDir() && !b.Iatt.IsDir() && a.Sub == b.Sub
}

// exchange swaps two files, or fails with EINVAL.
func (m *renaming) exchange(ctx context.Context, from, to *intent.Name, src,
	dst *intent.Entry) (*fop.RenameReply, error) {
	if !exchangeable(src, dst) {
		return nil, syscall.EINVAL
	}
	r, err := m.d.vol.Subs[src.Sub].Rename(ctx, m.q)
	relink := func(n *intent.Name, file *intent.Entry) {
		if err == nil && n.Hashed != file.Sub { // if this fails, the next lookup notices the wrong GFID
			m.d.vol.ReplaceWithLinkto(ctx, &m.q.Req, n.Hashed, file.Sub, n.Parent, n.Name, &file.Iatt)
		}
	}
	relink(from, dst)
	relink(to, src)
	return r, err
}
