package trash

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A Trash is all cans of a volume, as root or a User sees them. Its methods are not for concurrent use, but clients
// and other Trashes may work on the volume meanwhile. Any of them can be interrupted, and run again.
type Trash struct {
	// Volume is a client's graph, without this package's translator.
	Volume xlator.Xlator
	// User, which may be nil, limits List and Restore to what one user may see and do.
	User *User
	// Problem, which may be nil, is told of each entry that could not be read, restored or removed, by its original
	// path. It and Did may be called concurrently.
	Problem func(path string, err error)
	// Did, which may be nil, is told of the entries that were looked at, and of those that were restored or removed
	// with their bytes. It may block, to throttle the work.
	Did func(scanned, done, bytes uint64)
	// Older, which may be nil, is told of entries that a restore leaves since they were deleted before their directory.
	Older func(entries uint64)
}

// A Selection is the entries that were at or below a path, and were deleted in a span of time.
type Selection struct {
	Path         string    // from the volume's root
	Since, Until time.Time // both included; zero: no bound
}

func (s *Selection) covers(deleted time.Time) bool {
	return !deleted.Before(s.Since) && (s.Until.IsZero() || !deleted.After(s.Until))
}

// An Entry is a deleted name.
type Entry struct {
	Path     string // that it had
	Location string // the path of the file in the trash; "" if there is only a note
	Deleted  time.Time
	Type     fop.FileType
	UID, GID uint32
	Size     uint64   // in bytes; 0 for a note
	By       *Deleter // is set by List; nil if it is not known

	at     fop.Link // in its mirror
	realm  string   // of that
	bin    fop.GFID // likewise
	binUID uint32   // likewise
	iatt   fop.Iatt
	note   *note // nil for a file that is kept
	// shortened is the name of the note that has the file's full name, or "".
	shortened string
	// twins are older entries that a restore has found for the same name and file. Each client that tries to delete it
	// leaves one.
	twins []*Entry
}

// Kind returns "file", "directory", "symlink", "special", or "link" for a name whose file had others.
func (e *Entry) Kind() string {
	switch {
	case e.Type == fop.TypeDir:
		return "directory"
	case e.note != nil:
		return "link"
	case e.Type == fop.TypeReg:
		return "file"
	case e.Type == fop.TypeLink:
		return "symlink"
	}
	return "special"
}

// A mirror is a directory in the trash that has entries of one directory of the volume.
type mirror struct {
	gfid     fop.GFID
	at       fop.Link
	location string   // its path
	of       string   // the path of the directory that it stands for
	realm    string   // that of the directory with its can, to which its clients may be confined
	bin      fop.GFID // that it is in; zero for GlusterFS's
	binUID   uint32   // the user of that
}

func (m mirror) child(name string, g fop.GFID) mirror {
	return mirror{g, fop.Link{Parent: m.gfid, Name: name}, path.Join(m.location, name), path.Join(m.of, name), m.realm,
		m.bin, m.binUID}
}

// isBin reports whether a directory in m is a bin, rather than one that GlusterFS has made.
func (m mirror) isBin(g fop.GFID) bool { return m.gfid.IsCan() && g.IsTrash() }

func (t *Trash) problem(path string, err error) {
	if t.Problem != nil {
		t.Problem(path, err)
	}
}

func (t *Trash) did(scanned, done, bytes uint64) {
	if t.Did != nil {
		t.Did(scanned, done, bytes)
	}
}

// isFatal reports whether an error would not be confined to one entry.
func isFatal(ctx context.Context, err error) bool {
	return fop.IsDown(err) || err != nil && ctx.Err() != nil
}

// unlessFatal reports an entry's error, or returns it if the work cannot go on.
func (t *Trash) unlessFatal(ctx context.Context, path string, err error) error {
	switch hidden := err != nil && t.User.hides(path); {
	case isFatal(ctx, err) && hidden:
		return err
	case isFatal(ctx, err):
		return fmt.Errorf("%s: %w", path, err)
	case err != nil && !hidden:
		t.problem(path, err)
	}
	return nil
}

// cans returns all cans. Each is also the mirror of its parent, for the entries that GlusterFS has left.
func (t *Trash) cans(ctx context.Context) (cans []mirror, _ error) {
	if t.User != nil {
		return t.User.cans, nil
	}
	found, err := t.Volume.Find(ctx, fop.FindCans(asRoot()))
	if err != nil {
		return nil, err
	}
	up := treeOf(t.Volume)
	for _, g := range append(found.GFIDs, fop.TrashCan) {
		if !g.IsCan() {
			continue
		}
		lineage, err := up.lineage(ctx, fop.Link{Parent: g})
		if fop.IsGone(err) {
			continue
		} else if err != nil {
			return nil, err
		}
		location := "/" + path.Join(namesOf(lineage)...)
		cans = append(cans, mirror{gfid: g, location: location, of: path.Dir(location), realm: path.Dir(location)})
	}
	return cans, nil
}

// tops returns the cans and their bins.
func (t *Trash) tops(ctx context.Context) ([]mirror, error) {
	cans, err := t.cans(ctx)
	tops := slices.Clone(cans)
	for _, can := range cans {
		err = cmp.Or(err, t.list(ctx, can.gfid, func(names []fop.Dirent) error {
			for _, e := range names {
				if bin := can.child(e.Name, e.Iatt.GFID); can.isBin(bin.gfid) {
					bin.at, bin.of, bin.bin, bin.binUID = fop.Link{}, can.of, bin.gfid, userOfBin(e.Name)
					tops = append(tops, bin)
				}
			}
			return nil
		}))
	}
	return tops, err
}

// list calls visit with batches of the names in a directory, which may have been removed.
func (t *Trash) list(ctx context.Context, dir fop.GFID, visit func([]fop.Dirent) error) error {
	r, err := t.Volume.Opendir(ctx, &fop.OpendirReq{Req: asRoot(), GFID: dir})
	if err == nil {
		defer r.Dir.Close()
		err = xlator.ListAll(ctx, r.Dir, fop.ReaddirpReq{Req: asRoot(), Size: 64 << 10, Plus: true},
			func(names []fop.Dirent) error {
				defer t.forget(names)
				return visit(names)
			})
	}
	if fop.IsGone(err) {
		return nil
	}
	return err
}

// forget lets the translators drop what they know of some files, as the kernel does.
func (t *Trash) forget(names []fop.Dirent) {
	q := &fop.ForgetReq{Req: fop.OwnRequest()}
	for _, e := range names {
		if !e.Iatt.IsDir() {
			q.GFIDs = append(q.GFIDs, e.Iatt.GFID)
		}
	}
	t.Volume.Forget(context.Background(), q)
}

// read calls visit with batches of the entries in m that are in the span of s, and returns the mirrors in m. It reads
// notes only if asked to; their entries lack Path and Type otherwise.
func (t *Trash) read(ctx context.Context, m mirror, s *Selection, withNotes bool,
	visit func([]*Entry) error) (below []mirror, err error) {
	err = t.list(ctx, m.gfid, func(names []fop.Dirent) error {
		var entries []*Entry
		for _, d := range names {
			if d.Iatt.IsDir() {
				if !m.isBin(d.Iatt.GFID) {
					below = append(below, m.child(d.Name, d.Iatt.GFID))
				}
				continue
			}
			e, err := t.entry(ctx, m, d, s, withNotes || t.User != nil)
			if e != nil {
				e, err = t.User.filter(ctx, e)
			}
			if e != nil {
				entries = append(entries, e)
			} else if !fop.IsGone(err) {
				if err = t.unlessFatal(ctx, path.Join(m.location, d.Name), err); err != nil {
					return err
				}
			}
		}
		t.did(uint64(len(names)), 0, 0)
		return cmp.Or(visit(entries), ctx.Err())
	})
	return below, err
}

var errStray = errors.New("this name was not given by the trash, and stays until it is moved out through a mount")

// entry returns the entry with a name in m. It is nil if that is not in the span of s, or only has a file's full name.
func (t *Trash) entry(ctx context.Context, m mirror, d fop.Dirent, s *Selection, withNotes bool) (_ *Entry, err error) {
	if d.Iatt.Nlink == 0 { // this also reports the names that an offline set has left out
		if d.Iatt, err = lookup(ctx, t.Volume, m.gfid, d.Name); err != nil {
			return nil, err
		}
	}
	name, deleted, ok := parseEntry(d.Name)
	if !ok {
		return nil, errStray
	} else if !s.covers(deleted) {
		return nil, nil
	}
	a := &d.Iatt
	e := &Entry{Deleted: deleted, at: fop.Link{Parent: m.gfid, Name: d.Name}, realm: m.realm, bin: m.bin,
		binUID: m.binUID, iatt: *a}
	switch {
	case !isNote(a):
		e.Location, e.Type, e.UID, e.GID, e.Size = path.Join(m.location, d.Name), a.Type, a.UID, a.GID, a.Size
		if withNotes && len(name) == longestName {
			name, err = t.fullName(ctx, e, name)
		}
	case !withNotes:
		return e, nil
	default:
		if e.note, err = readNote(ctx, t.Volume, a); err != nil || e.note.Shortened {
			return nil, err
		}
		name, e.Type, e.UID, e.GID = string(e.note.Name), e.note.Type, e.note.UID, e.note.GID
	}
	if e.Path = path.Join(m.of, name); err != nil {
		return nil, err
	}
	return e, nil
}

// fullName returns the name that a file had before it was shortened, if a note has that.
func (t *Trash) fullName(ctx context.Context, e *Entry, short string) (string, error) {
	name := entryName(noteName, e.Deleted)
	a, err := lookup(ctx, t.Volume, e.at.Parent, name)
	var n *note
	if err == nil {
		n, err = readNote(ctx, t.Volume, &a)
	}
	if isFatal(ctx, err) {
		return "", err
	} else if err != nil || !n.Shortened || n.GFID != e.iatt.GFID.String() {
		return short, nil
	}
	e.shortened = name
	return string(n.Name), nil
}

// within reports whether the clean path p is dir or lies below it.
func within(p, dir string) bool {
	return dir == "/" || p == dir || len(p) > len(dir) && p[len(dir)] == '/' && p[:len(dir)] == dir
}

// descend returns the mirrors of the directory dir that lie at or below some tops.
func (t *Trash) descend(ctx context.Context, tops []mirror, dir string) (mirrors []mirror, _ error) {
	for _, m := range tops {
		if !within(dir, m.of) {
			continue
		}
		for _, name := range splitPath(dir[len(m.of):]) {
			a, err := lookup(ctx, t.Volume, m.gfid, name)
			if err != nil && !fop.IsGone(err) {
				return nil, err
			} else if !a.IsDir() || m.isBin(a.GFID) {
				break
			}
			m = m.child(name, a.GFID)
		}
		if m.of == dir {
			mirrors = append(mirrors, m)
		}
	}
	return mirrors, nil
}

// A walk goes through the entries of a Selection.
type walk struct {
	*Trash
	Selection
	withNotes bool // as for read
	visit     func([]*Entry) error
	leave     func(mirror) // if not nil, is called for each mirror after those below it
}

func (w *walk) run(ctx context.Context) error {
	w.Path = path.Clean("/" + w.Path)
	tops, err := w.tops(ctx)
	if err != nil {
		return err
	}
	below := slices.DeleteFunc(slices.Clone(tops), func(m mirror) bool { return !within(m.of, w.Path) })
	if w.Path != "/" {
		parents, err := w.descend(ctx, tops, path.Dir(w.Path))
		if err != nil {
			return err
		}
		for _, parent := range parents {
			children, err := w.read(ctx, parent, &w.Selection, true, func(entries []*Entry) error {
				return w.visit(slices.DeleteFunc(entries, func(e *Entry) bool { return e.Path != w.Path }))
			})
			if err != nil {
				return err
			}
			below = append(below, slices.DeleteFunc(children, func(m mirror) bool { return m.of != w.Path })...)
		}
	}
	return w.through(ctx, below)
}

func (w *walk) through(ctx context.Context, mirrors []mirror) error {
	for _, m := range mirrors {
		below, err := w.read(ctx, m, &w.Selection, w.withNotes, w.visit)
		if err = w.unlessFatal(ctx, m.location, err); err == nil {
			err = w.through(ctx, below)
		}
		if err != nil {
			return err
		}
		if w.leave != nil {
			w.leave(m)
		}
		w.Volume.Forget(ctx, &fop.ForgetReq{Req: fop.OwnRequest(), GFIDs: []fop.GFID{m.gfid}})
	}
	return nil
}

// A Total is an amount of entries, and the bytes of their files.
type Total struct{ Entries, Bytes uint64 }

func (t *Total) add(e *Entry) { t.Entries, t.Bytes = t.Entries+1, t.Bytes+e.Size }

// List returns the newest entries of a selection, up to limit and the newest first, and the total of all. The error is
// ENOTCONN if a set is offline.
func (t *Trash) List(ctx context.Context, s Selection, limit int) (newest []*Entry, all Total, _ error) {
	trim := func() {
		slices.SortFunc(newest, func(a, b *Entry) int {
			return cmp.Or(b.Deleted.Compare(a.Deleted), cmp.Compare(a.Path, b.Path))
		})
		newest = newest[:min(len(newest), limit)]
	}
	w := &walk{Trash: t, Selection: s, withNotes: true, visit: func(entries []*Entry) error {
		for _, e := range entries {
			all.add(e)
		}
		if newest = append(newest, entries...); len(newest) > 2*limit {
			trim()
		}
		return nil
	}}
	err := w.run(ctx)
	if trim(); err == nil {
		err = t.each(ctx, newest, func(e *Entry) error { return t.findDeleter(ctx, e) })
	}
	return newest, all, err
}
