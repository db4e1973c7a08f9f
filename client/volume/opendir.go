package volume

import (
	"cmp"
	"context"
	"hash/maphash"
	"slices"
	"sync"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// openDir is an open directory. It leaves an old graph at once, and is opened again when it is used: many programs
// have a directory open all the time, and read it once or never.
//
// Offsets mean nothing on another graph. A program that goes on there with an old one would get names twice, and
// miss others. Example: a database that copies a directory file by file asks for the end of the listing seconds after
// its beginning. So the directory is then listed as a whole, and what was given keeps its place and offset.
type openDir struct {
	s    *graphSwitch
	gfid fop.GFID

	mu  sync.Mutex
	dir xlator.Dir // guarded by mu; nil: it is to be opened again
	g   *instance  // guarded by mu; where dir is open, with a reference
	// given are the entries since offset 0, in their order. Guarded by mu.
	given []givenEntry
	seed  maphash.Seed
	moved bool // guarded by mu: given is of another graph
	// whole is the listing with which the program goes on since it has moved; nil: it has not. Guarded by mu.
	whole *wholeListing
}

// givenEntry is an entry that a program got: the hash of its name, and the offset after it.
type givenEntry struct{ name, off uint64 }

// A wholeListing has all names of a directory: first those that were given, in the same order, then the others.
type wholeListing struct {
	entries []placedEntry
	placeOf map[uint64]int // by offset
}

// placedEntry is an entry with its place. Names that were given, and have been removed since, have theirs, too.
type placedEntry struct {
	fop.Dirent
	place int
}

var _ xlator.Dir = (*openDir)(nil)

// newOpenDir takes over the reference to g.
func newOpenDir(g *instance, dir xlator.Dir, gfid fop.GFID) *openDir {
	d := &openDir{s: g.s, gfid: gfid, dir: dir, g: g, seed: maphash.MakeSeed()}
	g.s.filesMu.Lock()
	g.s.dirs[d] = true
	g.s.filesMu.Unlock()
	d.leave()
	return d
}

// leave closes the directory on an old graph.
func (d *openDir) leave() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.dir != nil && d.g != d.s.cur.Load() {
		d.close()
	}
}

// close is called with mu held.
func (d *openDir) close() error {
	err := d.dir.Close()
	d.g.drop()
	d.dir, d.g, d.moved = nil, nil, len(d.given) > 0
	return err
}

// use opens the directory if it is not open. mu is held.
func (d *openDir) use(ctx context.Context) error {
	if d.dir != nil {
		return nil
	}
	g := d.s.use()
	r, err := g.top.Opendir(ctx, &fop.OpendirReq{Req: fop.Req{Caller: &reopener}, GFID: d.gfid})
	if err != nil {
		g.drop()
		return err
	}
	d.dir, d.g = r.Dir, g
	return nil
}

// Readdirp leaves out the attributes of a first shard, so that they have to be looked up and pass checkAssembled.
func (d *openDir) Readdirp(ctx context.Context, q *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	r, err := d.list(ctx, q)
	for i := 0; err == nil && i < len(r.Entries); i++ {
		if a := &r.Entries[i].Iatt; a.IsFirstShard() {
			r.Entries = slices.Clone(r.Entries)
			r.Entries[i].Iatt = fop.Iatt{GFID: a.GFID, Type: a.Type}
		}
	}
	return r, err
}

// list returns the next entries. A directory that was removed since is empty.
func (d *openDir) list(ctx context.Context, q *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if q.Off == 0 {
		d.given, d.moved, d.whole = nil, false, nil
	}
	err := error(nil)
	if d.whole == nil {
		err = d.use(ctx)
	}
	if err == nil && d.moved && d.whole == nil {
		d.whole, err = d.listWhole(ctx, q)
	}
	switch {
	case fop.IsGone(err):
		return &fop.ReaddirpReply{EOF: true}, nil
	case err != nil:
		return nil, err
	case d.whole != nil:
		return d.whole.from(q), nil
	}
	r, err := d.dir.Readdirp(ctx, q)
	if err == nil {
		d.note(q.Off, r.Entries)
	}
	return r, err
}

// note adds the entries that follow offset off. The program may have asked for some of them before.
func (d *openDir) note(off uint64, es []fop.Dirent) {
	next := len(d.given)
	if next > 0 && d.given[next-1].off != off {
		next = slices.IndexFunc(d.given, func(g givenEntry) bool { return g.off == off }) + 1
	}
	for i := range es {
		if next < len(d.given) && d.given[next].off == es[i].Off {
			next++
			continue
		}
		d.given = append(d.given, givenEntry{maphash.String(d.seed, es[i].Name), es[i].Off})
		next = len(d.given)
	}
}

// freshOffsets are for names that were not given before the graph changed. Offsets of translators may be among
// them; those that were given are left out.
const freshOffsets = 1 << 60

// listWhole lists all names on the new graph.
func (d *openDir) listWhole(ctx context.Context, q *fop.ReaddirpReq) (*wholeListing, error) {
	w := &wholeListing{placeOf: make(map[uint64]int, len(d.given))}
	places := make(map[uint64]int, len(d.given)) // by name
	for i, g := range slices.Backward(d.given) { // the first place counts
		places[g.name], w.placeOf[g.off] = i, i
	}
	next, fresh := len(d.given), uint64(freshOffsets)
	request := fop.ReaddirpReq{Req: q.Req, Size: wholeSize, Want: q.Want}
	err := xlator.ListAll(ctx, d.dir, request, func(es []fop.Dirent) error {
		for _, e := range es {
			place, was := places[maphash.String(d.seed, e.Name)]
			if was {
				e.Off = d.given[place].off
			} else {
				for taken := true; taken; _, taken = w.placeOf[fresh] {
					fresh++
				}
				place, e.Off = next, fresh
				w.placeOf[fresh] = place
				next++
			}
			e.Iatt = fop.Iatt{GFID: e.Iatt.GFID, Type: e.Iatt.Type} // the rest may be old when the program gets it
			w.entries = append(w.entries, placedEntry{e, place})
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	slices.SortFunc(w.entries, func(a, b placedEntry) int { return cmp.Compare(a.place, b.place) })
	return w, nil
}

// wholeSize is how much is asked for at once when a directory is listed as a whole, in bytes.
const wholeSize = 128 << 10

// from answers with the entries after an offset. What was not given since the listing began leads to its end.
func (w *wholeListing) from(q *fop.ReaddirpReq) *fop.ReaddirpReply {
	r := &fop.ReaddirpReply{EOF: true}
	place, given := w.placeOf[q.Off]
	if !given {
		return r
	}
	i, _ := slices.BinarySearchFunc(w.entries, place+1, func(e placedEntry, place int) int {
		return cmp.Compare(e.place, place)
	})
	for size := 0; i < len(w.entries) && (size == 0 || size < q.Size); i++ {
		size += len(w.entries[i].Name) + 128
		r.Entries = append(r.Entries, w.entries[i].Dirent)
	}
	r.EOF = i == len(w.entries)
	return r
}

func (d *openDir) Fsync(ctx context.Context, q *fop.FsyncReq) (*fop.Empty, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.use(ctx); err != nil {
		return nil, err
	}
	return d.dir.Fsync(ctx, q)
}

func (d *openDir) Close() error {
	d.s.filesMu.Lock()
	delete(d.s.dirs, d)
	d.s.filesMu.Unlock()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.dir == nil {
		return nil
	}
	return d.close()
}
