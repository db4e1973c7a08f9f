package trash

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// ErrNothing is the error of a Restore whose selection has no entry.
var ErrNothing = errors.New("the trash has nothing for this path and time")

// ErrAmbiguous is the error of a Restore that would have to guess which of a directory's entries are meant.
var ErrAmbiguous = errors.New("files were deleted in this directory at different times; say since when they are to " +
	"come back, as in 'since 10m'")

var (
	errTaken   = errors.New("another file has this name now; move that away, or restore to another directory")
	errNoInode = errors.New("it was one of several names of a file that has been deleted for good")
	errNoDir   = errors.New("this directory is gone, and its deletion is not among the chosen entries; create it, " +
		"or restore to another directory")
	errOwners = errors.New("its directory belonged to another user than the one that has this path now; restore it " +
		"to another directory")
	errImpostor = errors.New("its path leads through a directory that another user may have made since; restore it " +
		"to a directory that you name")
	errForeign = errors.New("it is not from gofs's trash, and belongs neither to root nor to the directory's owner; " +
		"restore it to another directory, and check it")
)

// Restore puts back the newest entry of each name in a selection, and syncs the volume. into is an existing directory
// that gets s.Path under its last name, or "" for where that was.
//
// Without s.Since, a directory comes back as it was before its deletion began; see also checkOneDeletion.
//
// It replaces nothing. An entry whose name is taken, whose directory is missing, or that exceeds a quota stays in the
// trash, and is a Problem. Its memory grows with the largest directory.
func (t *Trash) Restore(ctx context.Context, s Selection, into string) error {
	s.Path = path.Clean("/" + s.Path)
	r := &restore{Trash: t, Selection: s, elsewhere: into != ""}
	var err error
	if r.tops, err = t.tops(ctx); err != nil {
		return err
	}
	parent, err := r.resolve(ctx, path.Clean("/"+cmp.Or(into, path.Dir(s.Path))))
	if err != nil {
		return err
	}
	parent.was, parent.since = path.Dir(s.Path), s.Since
	mirrors, err := t.descend(ctx, r.tops, path.Dir(s.Path))
	if err == nil && s.Path == "/" {
		err = r.checkOneDeletion(ctx)
	}
	if err == nil {
		err = r.fill(ctx, parent, mirrors, func(p string) bool { return s.Path == "/" || p == s.Path })
	}
	if err == nil && !r.found {
		return ErrNothing
	}
	return cmp.Or(err, xlator.SyncFS(ctx, t.Volume, fop.OwnRequest()))
}

// resolve returns the existing directory with a path. It follows no symlink.
func (r *restore) resolve(ctx context.Context, p string) (*target, error) {
	root, err := lookup(ctx, r.Volume, fop.RootGFID, "")
	if err != nil {
		return nil, err
	}
	dir := &target{path: "/", was: "/", gfid: fop.RootGFID, isPublic: isPublic(&root)}
	for _, name := range splitPath(p) {
		reached := path.Join(dir.path, name)
		a, err := lookup(ctx, r.Volume, dir.gfid, name)
		switch {
		case fop.IsGone(err):
			return nil, fmt.Errorf("there is no directory %s; create or restore it first, or choose another with "+
				"'to'. Paths begin at the top of the volume, and have no wildcards", reached)
		case err != nil:
			return nil, fmt.Errorf("%s: %w", reached, err)
		case a.GFID.IsTrash() && !r.elsewhere:
			return nil, fmt.Errorf("%s is the trash; give the path that the file had before it was deleted", reached)
		case !a.IsDir() || a.GFID.IsTrash():
			return nil, fmt.Errorf("%s is not a directory that files can be restored to", reached)
		}
		dir = &target{parent: dir, path: reached, was: reached, gfid: a.GFID, owner: a.UID, isPublic: isPublic(&a)}
		if a.UID != 0 && !r.elsewhere {
			if dir.notes, err = r.notesOf(ctx, dir); err != nil {
				return nil, err
			}
		}
	}
	return dir, nil
}

// notesOf returns the notes of a directory above the selection. What else it meets is no Problem of this restore.
func (r *restore) notesOf(ctx context.Context, dir *target) ([]*Entry, error) {
	unreported := &restore{Trash: &Trash{Volume: r.Volume}, Selection: r.Selection}
	mirrors, err := unreported.descend(ctx, r.tops, dir.parent.was)
	if err != nil {
		return nil, err
	}
	found, err := unreported.gather(ctx, dir.parent, mirrors, func(p string) bool { return p == dir.was })
	return found.notes[dir.was], err
}

// A restore is one call of Restore.
type restore struct {
	*Trash
	Selection
	elsewhere bool
	tops      []mirror
	found     bool // the selection has an entry
}

// A target is a directory that gets entries. It is looked up, or created, only once there is one.
type target struct {
	parent *target
	path   string
	was    string    // the path that its entries had it by
	entry  *Entry    // its note, or nil
	notes  []*Entry  // of all directories that have had the path was, also after the selection's end
	since  time.Time // older entries stay in the trash
	owner  uint32    // that it has, or will get; is set with gfid
	gfid   fop.GFID  // zero until then
	err    error     // why it cannot be used; it has been reported
	// isPublic says that it exists already, and that users who do not trust each other create names in it.
	isPublic bool
	access   *access // for a User, who guards it; nil until it is needed
}

// isRecreated reports whether a restore has made the directory, and has yet to give it the attributes in its note.
func (dir *target) isRecreated() bool {
	return dir.entry != nil && dir.gfid == dir.entry.iatt.GFID.OutsideTrash()
}

func isPublic(a *fop.Iatt) bool { return a.Mode&0o1002 == 0o1002 }

// mayBeImpostor reports whether an entry would go below a directory that another user has made where anybody can, as in
// /tmp. The one that it was in may have been renamed since, which leaves no note.
func (dir *target) mayBeImpostor(e *Entry) bool {
	for ; dir.parent != nil; dir = dir.parent {
		isNoted := dir.entry != nil && dir.entry.UID == dir.owner
		if dir.parent.isPublic && !isNoted && dir.owner != 0 && dir.owner != e.UID {
			return true
		}
	}
	return false
}

// isForeign reports whether an entry was at or below a directory of another user than the one who has that path now. It
// was in the first that was deleted after it.
func (dir *target) isForeign(e *Entry) bool {
	for ; dir != nil; dir = dir.parent {
		var first *Entry
		for _, n := range dir.notes {
			if !n.Deleted.Before(e.Deleted) && (first == nil || n.Deleted.Before(first.Deleted)) {
				first = n
			}
		}
		isAdministrators := dir.owner == 0 && dir.entry == nil
		if first != nil && first.UID != dir.owner && !isAdministrators {
			return true
		}
	}
	return false
}

// fill restores the entries of some mirrors of one directory, and all below them, as far as their paths are wanted.
func (r *restore) fill(ctx context.Context, dir *target, mirrors []mirror, wanted func(path string) bool) error {
	in, err := r.gather(ctx, dir, mirrors, wanted)
	if err != nil {
		return err
	}
	if r.found = r.found || len(in.newest) > 0; len(in.newest) > 0 {
		if err := r.open(ctx, dir); err != nil || dir.err != nil {
			return err
		}
	}
	var files []*Entry
	for p, e := range in.newest {
		if e.Type == fop.TypeDir {
			in.below[p] = slices.Clip(in.below[p]) // it is visited even without mirrors
			continue
		}
		if files = append(files, e); in.below[p] != nil && !r.isDirectory(ctx, dir, path.Base(p)) {
			delete(in.below, p) // an earlier directory of that name
		}
		delete(in.newest, p)
	}
	if err := r.each(ctx, files, func(e *Entry) error { return r.putBack(ctx, e, dir) }); err != nil {
		return err
	}
	for _, p := range slices.Sorted(maps.Keys(in.below)) {
		sub := &target{parent: dir, path: path.Join(dir.path, path.Base(p)), was: p, entry: in.newest[p],
			notes: in.notes[p], since: dir.since}
		if sub.entry == nil && p == r.Path {
			if err := r.checkOneDeletion(ctx); err != nil {
				return err
			}
		} else if r.Since.IsZero() && sub.entry != nil && sub.entry.note.Began.After(sub.since) {
			sub.since = sub.entry.note.Began
		}
		if err := r.fillDirectory(ctx, sub, in.below[p]); err != nil {
			return err
		}
	}
	return nil
}

func (r *restore) isDirectory(ctx context.Context, dir *target, name string) bool {
	a, _ := lookup(ctx, r.Volume, dir.gfid, name)
	return a.IsDir()
}

// contents are what the trash has of the names in one directory, by their original paths.
type contents struct {
	newest map[string]*Entry   // in the selection
	notes  map[string][]*Entry // as in target
	below  map[string][]mirror
}

// gather reads some mirrors of one directory.
func (r *restore) gather(ctx context.Context, dir *target, mirrors []mirror, wanted func(path string) bool) (contents,
	error) {
	in := contents{map[string]*Entry{}, map[string][]*Entry{}, map[string][]mirror{}}
	add := func(entries []*Entry) error {
		for _, e := range slices.DeleteFunc(entries, func(e *Entry) bool { return !wanted(e.Path) }) {
			if e.Type == fop.TypeDir {
				in.notes[e.Path] = append(in.notes[e.Path], e)
			}
			if e.Deleted.Before(dir.since) && r.Older != nil {
				r.Older(1)
			} else if r.covers(e.Deleted) && !e.Deleted.Before(dir.since) {
				in.newest[e.Path] = newer(e, in.newest[e.Path])
			}
		}
		return nil
	}
	for _, m := range mirrors {
		children, err := r.read(ctx, m, &Selection{Since: r.Since}, true, add)
		if err = r.unlessFatal(ctx, m.location, err); err != nil {
			return contents{}, err
		}
		for _, child := range children {
			if wanted(child.of) {
				in.below[child.of] = append(in.below[child.of], child)
			}
		}
	}
	for _, top := range r.tops { // of confined clients
		if top.of == dir.was || !within(top.of, dir.was) {
			continue
		}
		if p := path.Join(dir.was, splitPath(top.of[len(dir.was):])[0]); wanted(p) && p == top.of {
			in.below[p] = append(in.below[p], top)
		} else if wanted(p) {
			in.below[p] = slices.Clip(in.below[p]) // it is visited even without mirrors
		}
	}
	return in, nil
}

// newer returns the newer of two entries of one name. The second may be nil.
func newer(a, b *Entry) *Entry {
	if b == nil {
		return a
	} else if b.Deleted.After(a.Deleted) {
		a, b = b, a
	}
	if a.iatt.GFID == b.iatt.GFID {
		a.twins = append(append(a.twins, b), b.twins...)
	}
	return a
}

// fillDirectory restores a directory with what it had.
func (r *restore) fillDirectory(ctx context.Context, dir *target, mirrors []mirror) error {
	if dir.entry != nil {
		if err := r.open(ctx, dir); err != nil || dir.err != nil {
			return err
		}
	}
	if err := r.fill(ctx, dir, mirrors, func(string) bool { return true }); err != nil {
		return err
	}
	for _, m := range mirrors {
		r.removeIfEmpty(ctx, m)
	}
	defer r.Volume.Forget(ctx, &fop.ForgetReq{Req: fop.OwnRequest(), GFIDs: []fop.GFID{dir.gfid}})
	if dir.entry == nil {
		return nil
	}
	return r.unlessFatal(ctx, dir.path, r.finishDirectory(ctx, dir))
}

// open sets the gfid of a target, or its err. It returns only fatal errors.
//
// A new directory is root's until it is complete. Its GFID follows from that of its note, so that a restore which has
// been interrupted recognizes it.
func (r *restore) open(ctx context.Context, dir *target) error {
	if !dir.gfid.IsZero() || dir.err != nil {
		return nil
	}
	if err := r.open(ctx, dir.parent); err != nil || dir.parent.err != nil {
		dir.err = dir.parent.err
		return err
	}
	q := &fop.MkdirReq{Req: asRoot(), Parent: dir.parent.gfid, Name: path.Base(dir.path), Mode: 0o700}
	a, err := lookup(ctx, r.Volume, q.Parent, q.Name)
	dir.isPublic = isPublic(&a)
	if dir.owner = a.UID; dir.entry != nil && (!a.IsDir() || a.UID == 0) {
		dir.owner = dir.entry.UID
	}
	switch e := dir.entry; {
	case e != nil && dir.isForeign(e):
		err = errOwners
	case !fop.IsGone(err):
	case e != nil:
		if q.GFID = e.iatt.GFID.OutsideTrash(); r.User != nil { // a squashed client could not give it away later
			q.Caller.UID, q.Caller.GID = e.UID, e.GID
		}
		if err = r.User.mayPutBack(ctx, e, dir.parent); err == nil {
			a, err = ensureDirectory(ctx, r.Volume, q)
		}
	case r.elsewhere:
		q.GFID = fop.NewGFID()
		a, err = ensureDirectory(ctx, r.Volume, q)
	default:
		err = errNoDir
	}
	if err == nil && (!a.IsDir() || a.GFID.IsTrash()) {
		err = errTaken
	}
	if dir.err = err; err == nil {
		dir.gfid = a.GFID
	}
	return r.unlessFatal(ctx, dir.path, err)
}

// finishDirectory gives a directory that we have created its attributes, and removes its note. One that a program has
// created again keeps its own.
func (r *restore) finishDirectory(ctx context.Context, dir *target) error {
	e := dir.entry
	if dir.isRecreated() {
		if err := r.setAttributes(ctx, dir.gfid, e.note); err != nil {
			return err
		}
		r.did(0, 1, 0)
	}
	return r.remove(ctx, e.at, e.iatt.GFID)
}

func (r *restore) setAttributes(ctx context.Context, g fop.GFID, n *note) error {
	for _, inherited := range []string{fop.ACLAccess, fop.ACLDefault} {
		_, err := r.Volume.Removexattr(ctx, &fop.RemovexattrReq{Req: asRoot(), GFID: g, Names: []string{inherited}})
		if errno := fop.Errno(err); errno != 0 && errno != syscall.ENODATA && errno != syscall.EOPNOTSUPP {
			return err
		}
	}
	for _, x := range n.Xattrs {
		q := &fop.SetxattrReq{Req: asRoot(), GFID: g, Xattrs: []fop.Xattr{{Name: string(x.Name), Value: x.Value}}}
		if fop.XattrIs(string(x.Name), fop.XattrInternal) {
			return errBadNote
		} else if _, err := r.Volume.Setxattr(ctx, q); err != nil {
			return err
		}
	}
	_, err := r.Volume.Setattr(ctx, &fop.SetattrReq{Req: asRoot(), GFID: g, UID: n.UID, GID: n.GID, Mode: n.Mode,
		Atime: fop.TimeOf(n.Atime), Mtime: fop.TimeOf(n.Mtime),
		Valid: fop.SetUID | fop.SetGID | fop.SetMode | fop.SetAtime | fop.SetMtime})
	return err
}

// putBack restores a name that is not a directory's.
func (r *restore) putBack(ctx context.Context, e *Entry, dir *target) (err error) {
	if dir.isForeign(e) {
		return errOwners
	} else if !r.elsewhere && dir.mayBeImpostor(e) {
		return errImpostor
	} else if err := r.User.mayPutBack(ctx, e, dir); err != nil {
		return err
	}
	file, name := e.iatt.GFID, path.Base(e.Path)
	if !e.at.Parent.IsTrash() || e.at.Parent.IsCan() { // without this package's translator, anybody can write there
		if a, err := lookup(ctx, r.Volume, dir.gfid, ""); err != nil || !r.elsewhere && e.UID != 0 && e.UID != a.UID {
			return cmp.Or(err, errForeign)
		}
	}
	if e.note == nil {
		_, err = r.Volume.Rename(ctx, &fop.RenameReq{Req: asRoot(), OldParent: e.at.Parent, OldName: e.at.Name,
			NewParent: dir.gfid, NewName: name, Flags: fop.RenameNoReplace})
	} else {
		file, _ = fop.ParseGFID(e.note.GFID) // parseNote has checked it
		err = r.linkAgain(ctx, file, e.realm, fop.Link{Parent: dir.gfid, Name: name})
	}
	isLeft := e.note != nil
	if fop.Errno(err) == syscall.EEXIST { // perhaps its deletion, or an earlier restore, was interrupted
		there, failed := lookup(ctx, r.Volume, dir.gfid, name)
		if err, isLeft = failed, true; err == nil && there.GFID != file {
			err = errTaken
		}
	}
	if err == nil && isLeft {
		err = r.remove(ctx, e.at, e.iatt.GFID)
	}
	for _, twin := range e.twins {
		if err == nil {
			err = r.remove(ctx, twin.at, file)
		}
	}
	for _, e := range append(e.twins, e) {
		if err == nil && e.shortened != "" {
			err = r.remove(ctx, fop.Link{Parent: e.at.Parent, Name: e.shortened}, fop.GFID{})
		}
	}
	if err == nil {
		r.did(0, 1, e.Size)
	}
	r.Volume.Forget(ctx, &fop.ForgetReq{Req: fop.OwnRequest(), GFIDs: []fop.GFID{file}})
	return err
}

// linkAgain gives a file one of its names back. A client has written the note, so the file must be in its realm.
func (r *restore) linkAgain(ctx context.Context, file fop.GFID, realm string, at fop.Link) error {
	if _, err := lookup(ctx, r.Volume, file, ""); fop.IsGone(err) || err == nil && !r.isIn(ctx, file, realm) {
		return errNoInode
	} else if err != nil {
		return err
	}
	_, err := r.Volume.Link(ctx, &fop.LinkReq{Req: asRoot(), GFID: file, Parent: at.Parent, Name: at.Name})
	return err
}

func (r *restore) isIn(ctx context.Context, file fop.GFID, dir string) bool {
	return dir == "/" || slices.ContainsFunc(xlator.LinksOn(ctx, r.Volume, &fop.Caller{}, file), func(l fop.Link) bool {
		lineage, err := treeOf(r.Volume).lineage(ctx, l)
		return err == nil && within("/"+path.Join(namesOf(lineage)...), dir)
	})
}
