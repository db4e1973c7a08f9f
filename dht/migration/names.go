package migration

import (
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// ByGFID returns an internal lookup of an inode, with dht's xattrs.
func ByGFID(g fop.GFID) *fop.LookupReq {
	return &fop.LookupReq{Req: subvols.Unnoticed(), GFID: g, Want: subvols.LookupWant}
}

// ByName is like ByGFID for a name.
func ByName(l fop.Link) *fop.LookupReq {
	return &fop.LookupReq{Req: subvols.Unnoticed(), Parent: l.Parent, Name: l.Name, Want: subvols.LookupWant}
}

// Parents returns the directories of the files' names, sorted and without duplicates.
func Parents(files ...*File) (dirs []fop.GFID) {
	for _, f := range files {
		for _, l := range f.Links {
			dirs = append(dirs, l.Parent)
		}
	}
	slices.SortFunc(dirs, fop.GFID.Compare)
	return slices.Compact(dirs)
}

// Without removes the file's own names from links.
func (f *File) Without(links []fop.Link) []fop.Link {
	return slices.DeleteFunc(links, func(l fop.Link) bool { return slices.Contains(f.Links, l) })
}

// Hashed returns the subvolume that a name hashes to.
func (v *Volume) Hashed(ctx context.Context, l fop.Link) (int, error) {
	return v.Tree.HashedOf(ctx, new(subvols.Unnoticed()), l.Parent, l.Name)
}

// HasName reports whether a name leads to GFID g on a subvolume.
func (v *Volume) HasName(ctx context.Context, sub int, g fop.GFID, l fop.Link) (bool, error) {
	r, err := v.Subs[sub].Lookup(ctx, ByName(l))
	if fop.IsGone(err) {
		return false, nil
	}
	return err == nil && r.Iatt.GFID == g, err
}

// DecideParents waits for namespace operations in the files' directories, and decides those that were interrupted.
func (v *Volume) DecideParents(ctx context.Context, sub int, files ...*File) error {
	for _, dir := range Parents(files...) {
		if err := v.DecideNamesOn(ctx, new(subvols.Unnoticed()), sub, dir, ""); err != nil && !fop.IsGone(err) {
			return err
		}
	}
	return nil
}

// Abandon lets a replica set drop an inode that only one of its online bricks has under these names. The caller knows
// that the file is safe elsewhere. The set cannot know that, and would return ENOTCONN until all its bricks are back.
func (v *Volume) Abandon(ctx context.Context, sub int, links ...fop.Link) {
	for _, l := range links {
		v.DecideNamesOn(ctx, new(subvols.Unnoticed()), sub, l.Parent, l.Name) // an error may concern other names
	}
}

// NamesOn returns the names of g on a subvolume, sorted. It considers those that the bricks have recorded, and hints.
func (v *Volume) NamesOn(ctx context.Context, sub int, g fop.GFID, hints ...fop.Link) ([]fop.Link, error) {
	links, err := xlator.AskLinks(ctx, v.Subs[sub], subvols.Unnoticed().Caller, g)
	if err != nil {
		return nil, err
	}
	links = append(links, hints...)
	slices.SortFunc(links, fop.Link.Compare)
	return v.confirm(ctx, sub, g, slices.Compact(links))
}

// confirm returns the candidates that really are names of g. One that seems not to be may be part of an unfinished
// link or rename, so its directory is decided before it is dismissed.
func (v *Volume) confirm(ctx context.Context, sub int, g fop.GFID, candidates []fop.Link) (links []fop.Link, _ error) {
	for _, l := range candidates {
		has, err := v.HasName(ctx, sub, g, l)
		if !has && err == nil {
			if err = v.DecideParents(ctx, sub, &File{Links: []fop.Link{l}}); err == nil {
				has, err = v.HasName(ctx, sub, g, l)
			}
		}
		if err != nil {
			return nil, err
		}
		if has {
			links = append(links, l)
		}
	}
	return links, nil
}

// Scan lists a whole subvolume to find the names of g, for when its bricks had no space to record them all. So that
// one scan can serve many files, it also returns up to spare names of other files that have hard links.
func (v *Volume) Scan(ctx context.Context, sub int, g fop.GFID, spare int) (map[fop.GFID][]fop.Link, error) {
	found := map[fop.GFID][]fop.Link{}
	for todo := []fop.GFID{fop.RootGFID}; len(todo) > 0 && ctx.Err() == nil; {
		dir := todo[len(todo)-1]
		todo = todo[:len(todo)-1]
		err := v.EachEntry(ctx, new(subvols.Unnoticed()), sub, dir, func(e *fop.Dirent) {
			if a := &e.Iatt; a.IsDir() {
				todo = append(todo, a.GFID)
			} else if a.GFID == g || a.Nlink > 1 && spare > 0 {
				found[a.GFID] = append(found[a.GFID], fop.Link{Parent: dir, Name: e.Name})
				spare--
			}
		})
		if err != nil && !fop.IsGone(err) {
			return nil, err
		}
	}
	return found, ctx.Err()
}

// distributeParents comes before all else, since a lock does not keep a name in a sole directory from changing.
func (b *Batch) distributeParents(ctx context.Context, f *File) error {
	for _, dir := range Parents(f) {
		if err := b.Vol.Tree.Distribute(ctx, dir); fop.IsGone(err) { // so is the name
			return syscall.EAGAIN
		} else if err != nil {
			return err
		}
	}
	return nil
}

// lockNames locks a file's names on their hashed subvolumes, in the same order as a rename does.
func (b *Batch) lockNames(ctx context.Context, f *File) error {
	bySub := map[int][]fop.Link{}
	for _, l := range f.Links {
		hashed, err := b.Vol.Hashed(ctx, l)
		if err != nil {
			return err
		}
		bySub[hashed] = append(bySub[hashed], l)
	}
	owner := b.Vol.NewOwner()
	for _, sub := range b.Vol.InLockOrder() {
		for _, l := range bySub[sub] {
			lock, err := b.Vol.LockNameAs(ctx, new(subvols.Unnoticed()), owner, sub, l.Parent, l.Name)
			if err != nil {
				return err
			}
			b.Hold(f, &lock.HeldLock, lock.Unlock)
		}
	}
	return nil
}

// tryName returns the request that locks a small file's name. The brick checks that the name hashes to it.
func (b *Batch) tryName(f *File) (any, fop.ReleaseItem) {
	l := f.Links[0]
	q := &fop.EntrylkReq{Req: subvols.Unnoticed(), GFID: l.Parent, Domain: subvols.EntryDomain,
		Owner: b.Vol.NewOwner(), Cmd: fop.LockTry, Name: l.Name}
	q.Hash = b.Vol.HashOf(l.Name)
	return q, fop.ReleaseItem{GFID: l.Parent, Domain: q.Domain, Owner: q.Owner, Entry: true, Name: l.Name}
}

// retireNames points the committed files' linkto files at the target, and removes the names that the source no longer
// needs. Without the name locks the layout may be changing, so recovery leaves a linkto file for every name.
//
// A listing in progress may have passed the target before a file arrived there. The source keeps a placeholder for it.
func (b *Batch) retireNames(ctx context.Context) {
	own, unlisted := subvols.Unnoticed(), map[fop.GFID]bool{}
	for _, dir := range Parents(b.In(Committed)...) {
		open, err := b.Vol.Subs[b.From].InUse(ctx, &fop.InodeReq{Req: own, GFID: dir})
		unlisted[dir] = err == nil && !open.Yes
	}
	unlinks := map[*File][]any{}
	b.Each(Committed, func(f *File) error {
		for _, l := range f.Links {
			hashed, err := b.Vol.Hashed(ctx, l)
			elsewhere := err == nil && hashed != b.From
			if elsewhere && hashed != b.To && !f.detached { // if this fails, the next lookup corrects it
				b.Vol.PointLinkto(ctx, &own, hashed, f.GFID, []fop.Xattr{b.Vol.LinktoXattr(b.To)})
			}
			if needless := elsewhere && b.namesLocked; needless && unlisted[l.Parent] {
				unlinks[f] = append(unlinks[f],
					&fop.UnlinkReq{Req: f.On(b.From), Parent: l.Parent, Name: l.Name, GFID: f.GFID})
			} else if needless || !f.IsRegular() {
				if err := b.PutPlaceholder(ctx, f, b.From, b.To, l); err != nil {
					return err
				}
			}
		}
		return nil
	})
	b.Send(ctx, Committed, b.From, func(f *File) []any { return unlinks[f] }, unlessGone)
}

// PutPlaceholder atomically replaces a name on sub with a linkto file that has a GFID of its own and points to other.
func (b *Batch) PutPlaceholder(ctx context.Context, f *File, sub, other int, l fop.Link) error {
	a := &fop.Iatt{GFID: fop.NewGFID()}
	if err := b.Vol.PutLinkto(ctx, sub, other, fop.Link{Parent: l.Parent, Name: subvols.HiddenName(a.GFID)},
		a); err != nil {
		return err
	}
	return b.unhide(ctx, f, sub, a.GFID, l)
}

// PutLinkto creates a linkto file on sub, wherever its name hashes to, and if necessary its directory.
func (v *Volume) PutLinkto(ctx context.Context, sub, other int, l fop.Link, a *fop.Iatt) error {
	q := &fop.MknodReq{Req: subvols.Unnoticed(), Parent: l.Parent, Name: l.Name, GFID: a.GFID, Type: fop.TypeReg,
		Mode: syscall.S_ISVTX, Xattrs: []fop.Xattr{v.LinktoXattr(other)}}
	q.Caller.UID, q.Caller.GID = a.UID, a.GID
	_, err := v.Subs[sub].Mknod(ctx, q)
	if fop.Errno(err) == syscall.ESTALE {
		if err = v.Tree.MakeAllCopies(ctx, new(subvols.Unnoticed()), l.Parent); err == nil {
			_, err = v.Subs[sub].Mknod(ctx, q)
		}
	}
	return err
}

// unhide renames inode g from its hidden name to l.
func (b *Batch) unhide(ctx context.Context, f *File, sub int, g fop.GFID, l fop.Link) error {
	_, err := b.Vol.Subs[sub].Rename(ctx, &fop.RenameReq{Req: f.On(sub), OldParent: l.Parent,
		OldName: subvols.HiddenName(g), NewParent: l.Parent, NewName: l.Name})
	return err
}

// linkNode replaces the remaining placeholders on the target with links to a committed symlink or special file.
func (b *Batch) linkNode(ctx context.Context, f *File) error {
	for _, l := range f.Links {
		has, err := b.Vol.HasName(ctx, b.To, f.GFID, l)
		if !has && err == nil {
			_, err = b.Vol.Subs[b.To].Link(ctx, &fop.LinkReq{Req: f.On(b.To), GFID: f.GFID, Parent: l.Parent,
				Name: subvols.HiddenName(f.GFID)})
			if err == nil || fop.Errno(err) == syscall.EEXIST {
				err = b.unhide(ctx, f, b.To, f.GFID, l)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}
