package locate

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
)

// FilesNamed returns the subvolumes that have a file with this name. A migrating file does not count.
func (f *Finder) FilesNamed(ctx context.Context, parent fop.GFID, name string) (subvolumes []string) {
	q := &fop.LookupReq{Req: subvols.OwnRequest(&fop.Req{}), Parent: parent, Name: name,
		Want: subvols.LookupWant}
	for i, a := range f.LookupOn(ctx, q) {
		if a.Err != nil || a.Reply.Iatt.IsDir() {
			continue
		}
		if _, link := f.vol.Linkto(a.Reply); link {
			continue
		}
		if _, arrived := fop.XattrOf(a.Reply.Xattrs, layout.ArrivedXattr); arrived ||
			IsMigrating(&a.Reply.Iatt, a.Reply.Xattrs) {
			return nil
		}
		subvolumes = append(subvolumes, f.vol.Names[i])
	}
	return subvolumes
}

// Two subvolumes can have different files with the same name if someone wrote to the bricks directly. A listing sees
// the one on the earlier subvolume first, whereas a lookup prefers the hashed subvolume. So a listing records the
// duplicates that it finds, and later listings show the same file as a lookup.
//
// The first listing of a large directory may already have returned the other file. Preventing that would cost every
// listing a lookup for each renamed file.

// ErrTwice tells the administrator how to resolve a duplicate name. gofs cannot know which file to keep.
var ErrTwice = errors.New("each of these bricks has a file with this name, but applications see only one; copy what " +
	"you need from the others, then remove them from their bricks")

// mostTwice limits how many duplicates are recorded. Further ones are listed once, but not logged or looked up.
const mostTwice = 4096

// namesTwice are the names that are known to be on several subvolumes.
type namesTwice struct {
	mu    sync.Mutex
	names map[fop.Link]struct{} // guarded by mu
}

// add reports whether the name is new, and there was room for it.
func (t *namesTwice) add(l fop.Link) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, known := t.names[l]; known || len(t.names) == mostTwice {
		return false
	}
	if t.names == nil {
		t.names = map[fop.Link]struct{}{}
	}
	t.names[l] = struct{}{}
	return true
}

// among returns the indexes of the duplicate names among the entries of dir.
func (t *namesTwice) among(dir fop.GFID, es []fop.Dirent) (places []int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for k := range es {
		if _, known := t.names[fop.Link{Parent: dir, Name: es[k].Name}]; known {
			places = append(places, k)
		}
	}
	return places
}

// NamesTwice returns the duplicate names that have been recorded.
func (f *Finder) NamesTwice(dir fop.GFID) (names []string) {
	f.twice.mu.Lock()
	defer f.twice.mu.Unlock()
	for l := range f.twice.names {
		if l.Parent == dir {
			names = append(names, l.Name)
		}
	}
	slices.Sort(names)
	return names
}

// NoteTwice checks a name that a listing or lookup has seen twice. Usually its file has merely migrated meanwhile.
func (f *Finder) NoteTwice(ctx context.Context, dir fop.GFID, name string) {
	if on := f.FilesNamed(ctx, dir, name); len(on) > 1 && f.twice.add(fop.Link{Parent: dir, Name: name}) {
		f.vol.Log.Warn(ErrTwice.Error(), "parent", dir, "name", name, "subvols", on)
	}
}

// ListAsLookedUp gives entries whose name is on several subvolumes the file that a lookup finds.
func (f *Finder) ListAsLookedUp(ctx context.Context, q *fop.Req, dir fop.GFID, es []fop.Dirent) {
	for _, k := range f.twice.among(dir, es) {
		e := &es[k]
		r, err := f.Find(ctx, &fop.LookupReq{Req: *q, Parent: dir, Name: e.Name}, subvols.Operation{})
		if err == nil && r.Iatt.GFID != e.Iatt.GFID {
			*e = fop.Dirent{Name: e.Name, Off: e.Off, Iatt: fop.Iatt{GFID: r.Iatt.GFID, Type: r.Iatt.Type}}
		}
	}
}
