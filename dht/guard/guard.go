// Package guard is the brick's part of distribution. It refuses requests for files and names that have moved to another
// subvolume.
//
// Clients cache the locations of files and the layouts of directories, and a rebalance changes both. A client with a
// stale cache would write to a copy that nobody reads any more, or create a name where nobody looks for it. The brick
// therefore returns EREMCHG, which makes the client refresh its cache and retry.
//
// The guard refuses:
//
//   - Any fop by an application on a file that is migrating or has migrated, which has the sticky bit and
//     layout.LinktoXattr on this brick. Internal requests are allowed (fop.Role).
//   - An application's attempt to set the sticky bit on a newly arrived file that still has layout.LinktoXattr.
//   - Any request whose name hash (fop.Req.Hash) is outside this brick's range, or is based on another layout version
//     or commit hash. A lookup of such a name returns EREMCHG instead of ENOENT.
//   - Any request that asks for a sole directory (fop.NameHash.Sole), once that has been distributed.
//
// It also recalls other clients' write delegations before an application locks a file (file.Lk).
//
// Invariant: by the time a request that freezes a file, shrinks a range or ends a sole mark returns, all requests
// that were admitted before it have finished.
//
// Intercepts: fops on inodes and open files, and those that create or look up names.
//
// Lock order: inode locks by ascending GFID (locks.go), then Guard.mu or inode.mu. Inode locks are held across calls to
// the child, but never while a request waits for another client's lock, nor exclusively while it waits for a recall.
//
// Volfile: none; the brick process adds the guard on top of its graph.
package guard

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Guard is the translator. Its methods are safe for concurrent use.
type Guard struct {
	xlator.Pass
	// Delegations is set before use, unless the brick grants none.
	Delegations Delegations

	started time.Time
	locks   inodeLocks
	turns   atomic.Uint64 // see Statfs

	mu   sync.Mutex
	open map[fop.GFID]*inode // guarded by mu; files that are open
	dirs map[fop.GFID]int    // guarded by mu; the number of open handles of each directory
	// migrating holds the inodes that may have layout.MigratingXattr without having the sticky bit yet. It is guarded
	// by mu; the field some mirrors its length, so that the common case needs no lock.
	migrating map[fop.GFID]struct{}
	some      atomic.Int64
}

// inode is the state that all open handles of a file share.
type inode struct {
	opens int // guarded by Guard.mu
	// moved caches the result of hasMoved. Any change that could affect the result resets it to nil.
	moved atomic.Pointer[bool]
	// replaced is the errno that the handles return once another inode has taken over the GFID, and 0 until then. It is
	// EREMCHG if the file has migrated away and back, and EBADFD if healing has recreated it on this brick.
	replaced atomic.Int32

	mu      sync.Mutex
	follows bool      // guarded by mu; whether writes are being tracked
	changed fop.Spans // guarded by mu
}

// Over returns a Guard on top of child.
func Over(child xlator.Xlator) *Guard {
	return &Guard{Pass: xlator.Pass{Child: child}, started: time.Now(), open: map[fop.GFID]*inode{},
		dirs:      map[fop.GFID]int{},
		migrating: map[fop.GFID]struct{}{}}
}

// own is the header of the guard's internal requests.
var own = fop.OwnRequest()

// hasMoved reports whether an inode is fenced: frozen for a migration, a linkto file, or an uncommitted copy.
func (x *Guard) hasMoved(ctx context.Context, g fop.GFID) (bool, error) {
	begun := x.isMigrating(g)
	if !begun {
		r, err := x.Child.Stat(ctx, &fop.StatReq{Req: own, GFID: g})
		if fop.IsGone(err) {
			return false, nil
		}
		if err != nil || !mayHaveMoved(&r.Iatt) {
			return false, err
		}
	}
	l, err := x.Child.Lookup(ctx, &fop.LookupReq{Req: own, GFID: g, Want: []string{layout.LinktoXattr,
		layout.MigratingXattr, layout.ArrivedXattr}})
	if err != nil && !fop.IsGone(err) {
		return false, err
	}
	if err == nil {
		if _, migrates := fop.XattrOf(l.Xattrs, layout.MigratingXattr); migrates {
			return true, nil
		}
	}
	if begun && err == nil { // a missing inode may be in the middle of being created with the xattr
		x.noteMigrating(g, false)
	}
	if err != nil || !mayHaveMoved(&l.Iatt) {
		return false, nil
	}
	if _, moved := fop.XattrOf(l.Xattrs, layout.LinktoXattr); moved || l.Iatt.Type == fop.TypeReg {
		return moved, nil
	}
	// A client that remembers a symlink or special file on this subvolume must not change the uncommitted copy.
	_, comes := fop.XattrOf(l.Xattrs, layout.ArrivedXattr)
	return comes, nil
}

// mayHaveMoved reports whether an inode's xattrs have to be read to tell if it is fenced. A fenced regular file has the
// sticky bit, but other types show nothing in their mode.
func mayHaveMoved(a *fop.Iatt) bool {
	return a.Type == fop.TypeReg && a.Mode&syscall.S_ISVTX != 0 || a.Type != fop.TypeReg && a.Type != fop.TypeDir
}

func (x *Guard) isMigrating(g fop.GFID) bool {
	if x.some.Load() == 0 {
		return false
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	_, ok := x.migrating[g]
	return ok
}

// noteMarks is called before g gets these xattrs, since the request may take effect in spite of an error. A new inode
// can have an intent record too, if a healer copies it.
func (x *Guard) noteMarks(g fop.GFID, xattrs []fop.Xattr) {
	if _, begins := fop.XattrOf(xattrs, layout.MigratingXattr); begins {
		x.noteMigrating(g, true)
	}
}

// noteMigrating records that g has gained or lost layout.MigratingXattr.
func (x *Guard) noteMigrating(g fop.GFID, begins bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if begins {
		x.migrating[g] = struct{}{}
	} else {
		delete(x.migrating, g)
	}
	x.some.Store(int64(len(x.migrating)))
}

// onInode runs a fop on inode g, unless it comes from an application and the file has moved.
func onInode[Q, R any](ctx context.Context, x *Guard, h *fop.Req, g fop.GFID,
	do func(xlator.Xlator, context.Context, Q) (R, error), q Q) (R, error) {
	if h.ByProgram() {
		defer x.share(g, g)()
		if moved, err := x.hasMoved(ctx, g); moved || err != nil {
			var none R
			return none, refusal(err)
		}
	}
	return ifSole(ctx, x, h, g, do, q)
}

// ifSole runs a fop on inode g, unless it asks for a sole directory and g is not that. The caller has locked g.
func ifSole[Q, R any](ctx context.Context, x *Guard, h *fop.Req, g fop.GFID,
	do func(xlator.Xlator, context.Context, Q) (R, error), q Q) (R, error) {
	if h.Hash.Sole {
		if err := x.belongs(ctx, h.Hash, g); err != nil {
			var none R
			return none, err
		}
	}
	return do(x.Child, ctx, q)
}

// refusal is err, or EREMCHG if there is none.
func refusal(err error) error {
	if err == nil {
		return syscall.EREMCHG
	}
	return err
}

// change runs a fop that modifies the attributes or xattrs of inode g. An internal one locks the inode exclusively,
// because it may begin or end a migration, or change a directory's range.
func change[Q, R any](ctx context.Context, x *Guard, h *fop.Req, g fop.GFID,
	do func(xlator.Xlator, context.Context, Q) (R, error), q Q) (R, error) {
	if h.ByProgram() {
		return onInode(ctx, x, h, g, do, q)
	}
	unlock, err := x.exclude(ctx, h, g)
	if err != nil {
		var none R
		return none, err
	}
	defer unlock()
	r, err := ifSole(ctx, x, h, g, do, q)
	x.mu.Lock()
	in := x.open[g]
	x.mu.Unlock()
	if in != nil {
		in.moved.Store(nil)
	}
	return r, err
}

// belongs returns EREMCHG unless this brick's layout entry for dir admits the hash h.
func (x *Guard) belongs(ctx context.Context, h fop.NameHash, dir fop.GFID) error {
	r, err := x.Child.Lookup(ctx, &fop.LookupReq{Req: own, GFID: dir,
		Want: []string{layout.Xattr, layout.VersionXattr, layout.SoleXattr}})
	if err != nil {
		return err
	}
	if e, _ := layout.Read(r.Xattrs); !e.Admits(h) {
		return syscall.EREMCHG
	}
	return nil
}

// makeName runs a fop that creates a name in dir, provided that the name belongs on this brick.
func makeName[Q, R any](ctx context.Context, x *Guard, h *fop.Req, dir fop.GFID,
	do func(xlator.Xlator, context.Context, Q) (R, error), q Q) (R, error) {
	if h.Hash.Known {
		defer x.share(dir, dir)()
		if err := x.belongs(ctx, h.Hash, dir); err != nil {
			var none R
			return none, err
		}
	}
	return do(x.Child, ctx, q)
}

// Lookup returns EREMCHG instead of ENOENT if the name may be on another subvolume. It does not refuse a file that has
// moved, because the client can tell that from the xattrs.
func (x *Guard) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	r, err := x.Child.Lookup(ctx, q)
	if q.Hash.Known && fop.Errno(err) == syscall.ENOENT {
		if e := x.belongs(ctx, q.Hash, q.Parent); e != nil {
			return nil, e
		}
	}
	return r, err
}

func (x *Guard) Mkdir(ctx context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	return makeName(ctx, x, &q.Req, q.Parent, xlator.Xlator.Mkdir, q)
}

// Mknod refuses to create a linkto file on the brick that has the real file, since it would become a hard link to it.
func (x *Guard) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	defer x.share(q.GFID, q.Parent)()
	if err := x.checkLinkto(ctx, &q.Req, q.GFID, q.Xattrs); err != nil {
		return nil, err
	}
	if q.Hash.Known {
		if err := x.belongs(ctx, q.Hash, q.Parent); err != nil {
			return nil, err
		}
	}
	if q.Existing {
		return x.linkGeneration(ctx, q)
	}
	x.noteMarks(q.GFID, q.Xattrs)
	r, err := x.Child.Mknod(ctx, q)
	if err == nil && r.Iatt.Nlink <= 1 { // otherwise an existing inode has only gained a name
		why := syscall.EREMCHG
		if q.ByHealer() {
			why = syscall.EBADFD
		}
		x.replace(q.GFID, why)
	}
	return r, err
}

// linkGeneration implements fop.MknodReq.Existing.
func (x *Guard) linkGeneration(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	r, err := x.Child.Lookup(ctx, &fop.LookupReq{Req: own, GFID: q.GFID, Want: []string{fop.GenerationXattr}})
	switch {
	case err != nil:
		return nil, err
	case r.Iatt.Nlink == 0 || fop.GenerationOf(r.Xattrs) != fop.GenerationOf(q.Xattrs):
		return nil, syscall.ESTALE
	case r.Iatt.Type != q.Type:
		return nil, syscall.EEXIST
	}
	return x.Child.Link(ctx, &fop.LinkReq{Req: q.Req, GFID: q.GFID, Parent: q.Parent, Name: q.Name})
}

// replace invalidates the open handles of g's previous generation, whose writes would otherwise be lost. Their clients
// get the errno why, and reopen the file.
func (x *Guard) replace(g fop.GFID, why syscall.Errno) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if in := x.open[g]; in != nil {
		in.replaced.Store(int32(why))
		delete(x.open, g)
	}
}

// checkLinkto returns EREMCHG if the xattrs would turn the real file into a linkto file. Healers are exempt, because a
// file that has just arrived still has the linkto xattr.
func (x *Guard) checkLinkto(ctx context.Context, q *fop.Req, g fop.GFID, xattrs []fop.Xattr) error {
	_, link := fop.XattrOf(xattrs, layout.LinktoXattr)
	_, migrates := fop.XattrOf(xattrs, layout.MigratingXattr)
	if !link || migrates || q.ByHealer() {
		return nil
	}
	r, err := x.Child.Stat(ctx, &fop.StatReq{Req: own, GFID: g})
	if err == nil && (r.Iatt.Type != fop.TypeReg || r.Iatt.Mode&07777 != syscall.S_ISVTX) {
		return syscall.EREMCHG
	}
	if err != nil && !fop.IsGone(err) {
		return err
	}
	return nil
}

func (x *Guard) Symlink(ctx context.Context, q *fop.SymlinkReq) (*fop.EntryReply, error) {
	x.noteMarks(q.GFID, q.Xattrs)
	return makeName(ctx, x, &q.Req, q.Parent, xlator.Xlator.Symlink, q)
}

func (x *Guard) Rename(ctx context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	if !q.Hash.Sole || q.OldParent == q.NewParent {
		return makeName(ctx, x, &q.Req, q.NewParent, xlator.Xlator.Rename, q)
	}
	defer x.share(q.OldParent, q.NewParent)()
	if err := x.belongs(ctx, q.Hash, q.OldParent); err != nil {
		return nil, err
	}
	return ifSole(ctx, x, &q.Req, q.NewParent, xlator.Xlator.Rename, q)
}

func (x *Guard) Rmdir(ctx context.Context, q *fop.RmdirReq) (*fop.RemoveReply, error) {
	if q.Hash.Sole {
		defer x.share(q.Parent, q.Parent)()
	}
	return ifSole(ctx, x, &q.Req, q.Parent, xlator.Xlator.Rmdir, q)
}

// Entrylk refuses to lock a name that hashes to another subvolume, since other clients would lock it there.
func (x *Guard) Entrylk(ctx context.Context, q *fop.EntrylkReq) (*fop.LockReply, error) {
	r, err := x.Child.Entrylk(ctx, q)
	if err != nil || !q.Hash.Known || q.Cmd == fop.LockUnlock {
		return r, err
	}
	if err := x.belongs(ctx, q.Hash, q.GFID); err != nil {
		back := *q
		back.Cmd = fop.LockUnlock
		x.Child.Entrylk(context.WithoutCancel(ctx), &back)
		return nil, err
	}
	return r, nil
}

// Link creates a hard link, unless the file has moved.
func (x *Guard) Link(ctx context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	defer x.share(q.GFID, q.Parent)()
	if q.ByProgram() {
		if moved, err := x.hasMoved(ctx, q.GFID); moved || err != nil {
			return nil, refusal(err)
		}
	}
	if q.Hash.Known {
		if err := x.belongs(ctx, q.Hash, q.Parent); err != nil {
			return nil, err
		}
	}
	return x.Child.Link(ctx, q)
}

// Unlink removes a name, unless its file has moved. That check needs the file's GFID, which distribution supplies.
func (x *Guard) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	if q.OnlyLinkto && q.Hash.Known {
		defer x.share(q.Parent, q.Parent)()
		if err := x.belongs(ctx, q.Hash, q.Parent); !fop.IsMoved(err) {
			return nil, refusal(err)
		}
		return x.Child.Unlink(ctx, q)
	}
	if q.GFID.IsZero() {
		return x.Child.Unlink(ctx, q)
	}
	defer x.share(q.GFID, q.Parent)()
	if q.ByProgram() {
		if moved, err := x.hasMoved(ctx, q.GFID); moved || err != nil {
			return nil, refusal(err)
		}
	}
	if q.Hash.Known {
		if err := x.belongs(ctx, q.Hash, q.Parent); err != nil {
			return nil, err
		}
	}
	// Such a request may come straight from the client's cache, without a lookup that would conclude the migration.
	if q.Hash.Known && q.ByProgram() {
		r, err := x.Child.Lookup(ctx, &fop.LookupReq{Req: own, GFID: q.GFID, Want: []string{layout.ArrivedXattr}})
		if err == nil && len(r.Xattrs) > 0 {
			return nil, syscall.EREMCHG
		}
	}
	return x.Child.Unlink(ctx, q)
}

func (x *Guard) Stat(ctx context.Context, q *fop.StatReq) (*fop.StatReply, error) {
	r, err := x.Child.Stat(ctx, q)
	if err == nil {
		err = x.checkSeen(ctx, &q.Req, &r.Iatt)
	}
	if err != nil {
		return nil, err
	}
	return r, nil
}

// checkSeen returns EREMCHG if a program would see attributes of a file that has moved.
func (x *Guard) checkSeen(ctx context.Context, q *fop.Req, a *fop.Iatt) error {
	if !q.ByProgram() || !mayHaveMoved(a) && !x.isMigrating(a.GFID) {
		return nil
	}
	if moved, err := x.hasMoved(ctx, a.GFID); moved || err != nil {
		return refusal(err)
	}
	return nil
}

func (x *Guard) Setattr(ctx context.Context, q *fop.SetattrReq) (*fop.InodeReply, error) {
	if q.ByProgram() && q.Valid&fop.SetMode != 0 && q.Mode&syscall.S_ISVTX != 0 {
		return onInode(ctx, x, &q.Req, q.GFID, setSticky, q)
	}
	return change(ctx, x, &q.Req, q.GFID, xlator.Xlator.Setattr, q)
}

// setSticky refuses an application's sticky bit while the file still has the linkto xattr from its arrival. The two
// together would make it a linkto file, which a lookup could remove.
func setSticky(child xlator.Xlator, ctx context.Context, q *fop.SetattrReq) (*fop.InodeReply, error) {
	r, err := child.Lookup(ctx, &fop.LookupReq{Req: own, GFID: q.GFID, Want: []string{layout.LinktoXattr}})
	if err == nil {
		if _, leads := fop.XattrOf(r.Xattrs, layout.LinktoXattr); leads && r.Iatt.Type == fop.TypeReg {
			return nil, syscall.EREMCHG
		}
	} else if !fop.IsGone(err) {
		return nil, err
	}
	return child.Setattr(ctx, q)
}

func (x *Guard) Setxattr(ctx context.Context, q *fop.SetxattrReq) (*fop.InodeReply, error) {
	return change(ctx, x, &q.Req, q.GFID, func(child xlator.Xlator, ctx context.Context,
		q *fop.SetxattrReq) (*fop.InodeReply, error) {
		if err := x.checkLinkto(ctx, &q.Req, q.GFID, q.Xattrs); err != nil {
			return nil, err
		}
		x.noteMarks(q.GFID, q.Xattrs)
		return child.Setxattr(ctx, q)
	}, q)
}

func (x *Guard) Removexattr(ctx context.Context, q *fop.RemovexattrReq) (*fop.InodeReply, error) {
	return change(ctx, x, &q.Req, q.GFID, func(child xlator.Xlator, ctx context.Context,
		q *fop.RemovexattrReq) (*fop.InodeReply, error) {
		r, err := child.Removexattr(ctx, q)
		if slices.Contains(q.Names, layout.MigratingXattr) && (err == nil || fop.IsGone(err)) {
			x.noteMigrating(q.GFID, false)
		}
		return r, err
	}, q)
}

func (x *Guard) Xattrop(ctx context.Context, q *fop.XattropReq) (*fop.XattropReply, error) {
	if q.Hash.Sole {
		defer x.share(q.GFID, q.GFID)()
	}
	return ifSole(ctx, x, &q.Req, q.GFID, xlator.Xlator.Xattrop, q)
}

func (x *Guard) Readlink(ctx context.Context, q *fop.ReadlinkReq) (*fop.ReadlinkReply, error) {
	return onInode(ctx, x, &q.Req, q.GFID, xlator.Xlator.Readlink, q)
}

func (x *Guard) Getxattr(ctx context.Context, q *fop.GetxattrReq) (*fop.GetxattrReply, error) {
	return onInode(ctx, x, &q.Req, q.GFID, xlator.Xlator.Getxattr, q)
}

// Truncate records the truncated range before it unlocks the inode, so that a mover cannot miss it.
func (x *Guard) Truncate(ctx context.Context, q *fop.TruncateReq) (*fop.InodeReply, error) {
	defer x.share(q.GFID, q.GFID)()
	if q.ByProgram() {
		if moved, err := x.hasMoved(ctx, q.GFID); moved || err != nil {
			return nil, refusal(err)
		}
	}
	r, err := x.Child.Truncate(ctx, q)
	x.mu.Lock()
	in := x.open[q.GFID]
	x.mu.Unlock()
	if in != nil {
		in.note(fop.From(int64(q.Size)))
	}
	return r, err
}

// control adds this translator's part of xlator.Brick to its child's.
type control struct {
	xlator.Brick
	x *Guard
}

// Brick implements xlator.Xlator.
func (x *Guard) Brick() xlator.Brick { return control{x.Child.Brick(), x} }

func (c control) InUse(_ context.Context, q *fop.InodeReq) (*fop.Answer, error) {
	c.x.mu.Lock()
	defer c.x.mu.Unlock()
	open := c.x.dirs[q.GFID] > 0 || c.x.open[q.GFID] != nil
	return &fop.Answer{Yes: open || time.Since(c.x.started) < timeouts.Reopen}, nil
}

func (c control) TrackWrites(ctx context.Context, q *fop.TrackReq) (*fop.TrackReply, error) {
	unlock, err := c.x.exclude(ctx, &q.Req, q.GFID) // waits for the writes in flight
	if err != nil {
		return nil, err
	}
	defer unlock()
	c.x.mu.Lock()
	in := c.x.open[q.GFID]
	c.x.mu.Unlock()
	if in == nil {
		return nil, syscall.ENODATA
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	if q.Do == fop.StartTracking {
		in.follows, in.changed = true, fop.Spans{}
		return &fop.TrackReply{}, nil
	}
	if !in.follows {
		return nil, syscall.ENODATA
	}
	if q.Do == fop.TakeWrites {
		taken := in.changed
		in.changed = fop.Spans{}
		return &fop.TrackReply{Spans: taken}, nil
	}
	return &fop.TrackReply{Spans: in.changed.Clone()}, nil
}

// note records that the data in s may have changed, if writes are being tracked.
func (in *inode) note(s fop.Span) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.follows {
		in.changed.Add(s)
	}
}
