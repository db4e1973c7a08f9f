package bucket

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/gofs/gofs/client/gofs"
)

// lookupsAtOnce is how many keys of a page are looked up in parallel.
const lookupsAtOnce = 32

// A Query asks for a page of a listing.
type Query struct {
	Prefix, Delimiter string
	// After is the key or common prefix after which the page begins. With AfterVersion, it begins after that version
	// of the key.
	After, AfterVersion string
	Limit               int  // of objects and common prefixes together
	Versions            bool // asks for all versions and delete markers
	// Listing is random, and the same for all pages of a listing.
	Listing string
}

// A Page is a part of a listing, in the order of the keys' bytes. The versions of a key have the newest first.
type Page struct {
	Objects  []*Object
	Prefixes []string
	// Truncated says that more follows. Last and LastVersion are then the After and AfterVersion of the next page.
	Truncated         bool
	Last, LastVersion string
	// Remembered says that the next page is much cheaper with the same Query.Listing.
	Remembered bool
}

// List returns a page. It passes over the directories that the user may not read, except the one with the prefix.
func (b *Bucket) List(q Query) (*Page, error) {
	w, err := b.newWalk(q)
	if err != nil {
		return nil, err
	}
	top, _ := path.Split(q.Prefix)
	if q.Limit == 0 || top != "" && b.checkKey(top) != nil {
		return &w.page, nil
	}
	if top != "" && top == q.Prefix && top > q.After {
		err = w.offer(candidate{key: top})
	}
	if err == nil {
		err = w.visit(top)
	}
	if err == nil {
		err = w.resolve()
	}
	if err != nil && err != fs.SkipAll {
		return nil, err
	}
	w.page.Remembered = w.remembers
	return &w.page, w.describeEarlier()
}

// A walk makes one page. It visits the tree in the order of the keys, and collects candidates until they might fill the
// page. It then looks those up together, and goes on if some were no objects. fs.SkipAll ends it.
type walk struct {
	*Bucket
	Query
	settings *Settings
	history  *gofs.Volume // versionsDir, if the page has earlier versions
	listing  string       // Query.Listing, with all that the names of a directory depend on

	candidates []candidate
	lastPrefix string
	page       Page
	remembers  bool
}

type candidate struct {
	key      string
	isPrefix bool
	objects  []*Object
}

func (b *Bucket) newWalk(q Query) (w *walk, err error) {
	w = &walk{Bucket: b, Query: q}
	top, err := b.root.Stat(".")
	if err != nil {
		return nil, err
	} else if w.settings, err = b.Settings(); err != nil {
		return nil, err
	}
	w.listing = fmt.Sprintf("%q %v %v %v %q", q.Listing, inodeOf(top), b.user, q.Versions, q.Prefix)
	if q.Versions && w.settings.Versioning != "" {
		w.history, err = b.versions()
	}
	return w, unlessGone(err)
}

// visit offers the keys below a directory.
func (w *walk) visit(dir string) error {
	names, err := w.names(dir)
	if errors.Is(err, fs.ErrPermission) && len(dir) > len(w.Prefix) {
		return nil
	} else if err != nil {
		return err
	}
	for _, name := range names[w.first(dir, names):] {
		key := dir + name
		if prefix := w.commonPrefix(key); prefix != "" {
			if prefix > w.After && prefix != w.lastPrefix {
				w.lastPrefix, err = prefix, w.offer(candidate{key: prefix, isPrefix: true})
			}
		} else {
			if key > w.After || key == w.After && w.AfterVersion != "" {
				err = w.offer(candidate{key: key})
			}
			if err == nil && isDirKey(key) {
				err = w.visit(key)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// first returns the index of the first name in a directory that is on the way to After, or follows it.
func (w *walk) first(dir string, names []string) int {
	rest, inside := strings.CutPrefix(w.After, dir)
	if !inside && w.After > dir {
		return len(names)
	} else if !inside {
		return 0
	}
	if i := strings.IndexByte(rest, '/'); i >= 0 {
		rest = rest[:i+1]
	}
	i, _ := slices.BinarySearch(names, rest)
	return i
}

// commonPrefix returns the one under which a key is listed, or "".
func (w *walk) commonPrefix(key string) string {
	i := strings.Index(key[len(w.Prefix):], w.Delimiter)
	if w.Delimiter == "" || i < 0 {
		return ""
	}
	return key[:len(w.Prefix)+i+len(w.Delimiter)]
}

func (w *walk) offer(c candidate) error {
	w.candidates = append(w.candidates, c)
	if len(w.page.Objects)+len(w.page.Prefixes)+len(w.candidates) <= w.Limit &&
		(w.history == nil || len(w.candidates) < lookupsAtOnce) { // the history of one may fill the page
		return nil
	}
	return w.resolve()
}

// resolve moves the candidates to the page.
func (w *walk) resolve() error {
	candidates := w.candidates
	w.candidates = nil
	var lookups errgroup.Group
	lookups.SetLimit(lookupsAtOnce)
	for i := range candidates {
		if c := &candidates[i]; !c.isPrefix {
			lookups.Go(func() (err error) {
				c.objects, err = w.objectsAt(c.key)
				return err
			})
		}
	}
	if err := lookups.Wait(); err != nil {
		return err
	}
	p := &w.page
	isFull := func() bool {
		p.Truncated = len(p.Objects)+len(p.Prefixes) == w.Limit
		return p.Truncated
	}
	for _, c := range candidates {
		if c.isPrefix {
			if isFull() {
				return fs.SkipAll
			}
			p.Prefixes, p.Last, p.LastVersion = append(p.Prefixes, c.key), c.key, ""
		}
		for _, o := range c.objects {
			if isFull() {
				return fs.SkipAll
			}
			if p.Objects, p.Last = append(p.Objects, o), c.key; w.Versions {
				p.LastVersion = o.Version
			}
		}
	}
	return nil
}

// objectsAt returns what the page has of a key, or a little more than fits. Earlier versions have only their places.
func (w *walk) objectsAt(key string) (objects []*Object, err error) {
	current, _, err := w.look(key)
	if current != nil {
		current.Latest, objects = true, append(objects, current)
		w.settings.presents(current)
	}
	var places []place
	if err == nil && w.history != nil && !isDirKey(key) {
		places, err = w.earlier(key, current)
	}
	if err != nil {
		return nil, err
	}
	latest := place{}
	if current == nil && len(places) > 0 {
		latest = places[0]
	}
	if key == w.After {
		objects, places = resume(objects, places, w.AfterVersion)
	}
	for _, p := range places[:min(len(places), w.Limit+1)] {
		objects = append(objects, &Object{Key: key, Modified: p.time(), Version: p.version(), Latest: p == latest,
			Marker: p.marker, place: p})
	}
	return objects, nil
}

// resume returns those of a key's versions that follow one. That may have been deleted since, and an earlier one may
// have become current.
func resume(current []*Object, earlier []place, version string) ([]*Object, []place) {
	if len(current) > 0 && current[0].Version == version {
		return nil, earlier
	} else if i := slices.IndexFunc(earlier, func(p place) bool { return p.version() == version }); i >= 0 {
		return nil, earlier[i+1:]
	}
	return slices.DeleteFunc(current, func(o *Object) bool { return o.place.position >= version }),
		slices.DeleteFunc(earlier, func(p place) bool { return p.position >= version })
}

// describeEarlier completes the page's objects from the histories, and leaves out those that have been deleted.
func (w *walk) describeEarlier() error {
	objects := w.page.Objects
	var lookups errgroup.Group
	lookups.SetLimit(lookupsAtOnce)
	for i, o := range objects {
		if o.info == nil && !o.Marker {
			lookups.Go(func() error {
				found, _, err := lookIn(w.history, historyOf(o.Key)+o.place.name(), o.Key)
				if objects[i] = nil; found != nil && !w.refile(found, o.place) {
					objects[i], found.place, found.Version = found, o.place, o.Version
				}
				return err
			})
		}
	}
	err := lookups.Wait()
	w.page.Objects = slices.DeleteFunc(objects, func(o *Object) bool { return o == nil })
	return err
}
