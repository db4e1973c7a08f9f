package locate

import (
	"context"
	"slices"
	"strings"
	"syscall"

	"github.com/gofs/gofs/dht/intent"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A Leftover is an entry on a subvolume that applications do not see.
type Leftover struct {
	Sub int
	fop.Dirent
}

// Unpark recovers the rename that parked a file in dir. If the file is still parked afterwards it was replaced, and is
// deleted, unless it is an orphan. A drain needs this, because no lookup leads to a parked file whose intent is gone.
func (f *Finder) Unpark(ctx context.Context, dir fop.GFID, parked Leftover) error {
	own := subvols.Unnoticed()
	// Without RENAME_EXCHANGE a file gets its hidden name before its intent exists, so wait for running renames.
	running, err := f.vol.LockName(ctx, &own, parked.Sub, dir, subvols.AllNames)
	if err != nil {
		return subvols.UnlessGone(err)
	}
	running.Unlock(ctx)
	if err := f.vol.DecideNames(ctx, &own, dir, ""); err != nil {
		return err
	}
	for i := range f.vol.Subs {
		var name string
		err := f.vol.EachEntry(ctx, &own, i, dir, func(e *fop.Dirent) {
			if intent.ParkedName(e.Iatt.GFID, e.Name) == parked.Name {
				name = e.Name
			}
		})
		if err == nil && name != "" {
			_, err = f.Find(ctx, &fop.LookupReq{Req: own, Parent: dir, Name: name},
				subvols.Operation{Changing: true, Everywhere: true})
		}
		if subvols.UnlessGone(err) != nil {
			return err
		}
	}
	// A power loss must not bring the intent back without the file.
	if err := f.vol.MakeDurableOn(ctx, &own, f.vol.InLockOrder(), dir); err != nil {
		return err
	}
	if err := f.remove(ctx, &own, dir, parked); err != syscall.ENOTEMPTY {
		return err
	}
	return nil
}

// CheckEmpty returns ENOTEMPTY if applications can see a name in dir, and otherwise removes the leftovers there. It
// returns EAGAIN if another client keeps one of the names locked.
func (f *Finder) CheckEmpty(ctx context.Context, q *fop.Req, dir fop.GFID) error {
	f.vol.AwaitFinish(dir, subvols.AllNames)
	hidden, err := f.onlyHidden(ctx, q, dir)
	if err == nil && slices.ContainsFunc(hidden, func(e Leftover) bool { return intent.IsParked(e.Name) }) {
		// The listings are not atomic, so they may have missed the intent of a file that was parked meanwhile.
		_, err = f.onlyHidden(ctx, q, dir)
	}
	if err != nil {
		return err
	}
	return subvols.OnEach(hidden, func(e Leftover) error { return f.remove(ctx, q, dir, e) })
}

// onlyHidden removes the stale linkto files in dir and returns its hidden entries. Its errors are those of CheckEmpty.
func (f *Finder) onlyHidden(ctx context.Context, q *fop.Req, dir fop.GFID) ([]Leftover, error) {
	var all []Leftover
	for _, a := range xlator.Each(len(f.vol.Subs), func(i int) (left []Leftover, err error) {
		err = f.vol.List(ctx, &fop.Req{Caller: q.Caller}, i, dir, func(e *fop.Dirent) error {
			if !subvols.Hidden(e.Name) && !subvols.IsLinkto(e) {
				return syscall.ENOTEMPTY
			}
			left = append(left, Leftover{i, *e})
			return nil
		})
		return left, subvols.UnlessGone(err)
	}) {
		if a.Err != nil {
			return nil, a.Err
		}
		all = append(all, a.Reply...)
	}
	// Linkto files come first, because they may bring a parked file back.
	for _, e := range all {
		if !subvols.Hidden(e.Name) {
			if err := f.checkAbsent(ctx, q, dir, e.Name); err != nil {
				return nil, err
			}
		}
	}
	return slices.DeleteFunc(all, func(e Leftover) bool { return !subvols.Hidden(e.Name) }), nil
}

// checkAbsent returns ENOTEMPTY if a name exists, and otherwise removes its linkto files.
func (f *Finder) checkAbsent(ctx context.Context, q *fop.Req, dir fop.GFID, name string) error {
	hashed, err := f.tree.HashedOf(ctx, q, dir, name)
	if err != nil {
		return err
	}
	lock, err := f.vol.LockNameToHeal(ctx, q, hashed, dir, name)
	if err != nil {
		return err
	}
	defer lock.Unlock(ctx)
	op := subvols.Operation{Changing: true, Everywhere: true}.With(lock)
	if _, err = f.Find(ctx, &fop.LookupReq{Req: subvols.OwnRequest(q), Parent: dir, Name: name}, op); err == nil {
		return syscall.ENOTEMPTY
	}
	return subvols.UnlessGone(err)
}

// recoveredPrefix begins the name that a parked file gets if its own is unknown.
const recoveredPrefix = "gofs-recovered-"

// isOrphan reports whether a hidden entry is a parked file whose intent may have been lost with its subvolume. Nothing
// then says whether the file was replaced.
func (f *Finder) isOrphan(e Leftover) bool {
	return f.vol.HasLost && intent.IsParked(e.Name) && !e.Iatt.IsDir() && !subvols.IsLinkto(&e.Dirent)
}

// reveal gives an orphan a name that applications see. It reports whether the file was still parked.
func (f *Finder) reveal(ctx context.Context, dir fop.GFID, e Leftover) (bool, error) {
	own, name := subvols.Unnoticed(), recoveredPrefix+strings.TrimPrefix(e.Name, subvols.HiddenPrefix)
	_, err := f.vol.Subs[e.Sub].Rename(ctx, &fop.RenameReq{Req: own, OldParent: dir, OldName: e.Name, NewParent: dir,
		NewName: name, Flags: fop.RenameNoReplace, NotDir: true})
	if err != nil {
		return false, subvols.UnlessGone(err)
	}
	f.vol.Log.Warn("a file has lost its name along with a subvolume, and has a new one", "parent", dir, "name", name)
	if !f.vol.Single() { // this creates its linkto file
		_, err = f.Find(ctx, &fop.LookupReq{Req: own, Parent: dir, Name: name}, subvols.Operation{Everywhere: true})
	}
	return true, subvols.UnlessGone(err)
}

// remove deletes a hidden entry. It reveals an orphan instead, and then returns ENOTEMPTY.
func (f *Finder) remove(ctx context.Context, q *fop.Req, dir fop.GFID, e Leftover) (err error) {
	if f.isOrphan(e) {
		if revealed, err := f.reveal(ctx, dir, e); err != nil || !revealed {
			return err
		}
		return syscall.ENOTEMPTY
	}
	own, sub := subvols.OwnRequest(q), f.vol.Subs[e.Sub]
	if e.Iatt.IsDir() {
		_, err = sub.Rmdir(ctx, &fop.RmdirReq{Req: own, Parent: dir, Name: e.Name, GFID: e.Iatt.GFID})
	} else {
		_, err = sub.Unlink(ctx, &fop.UnlinkReq{Req: own, Parent: dir, Name: e.Name, GFID: e.Iatt.GFID})
	}
	return subvols.UnlessGone(err)
}
