package mdcache

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// entry is a name in a listing.
type entry struct {
	name string
	off  uint64 // the offset of the next entry
	gfid fop.GFID
	typ  fop.FileType
	sets fop.Sets
}

// dir is an open directory. Its listing either comes from the cache, or is collected for it.
type dir struct {
	c    *cache
	gfid fop.GFID

	turn  turn       // held while the directory is opened on the bricks
	child xlator.Dir // guarded by turn; nil: it is not open there
	// list is the cached listing in use since offset 0, or nil if entries come from the bricks. next is the index of
	// the next entry to return. Guarded by turn.
	list []entry
	next int
	// noted are the entries from the beginning on; nil if some may be missing. Guarded by turn.
	noted []entry
	since question // when the listing began; guarded by turn
}

// Opendir implements xlator.Xlator.
func (c *cache) Opendir(ctx context.Context, q *fop.OpendirReq) (*xlator.OpendirReply, error) {
	c.await(q.GFID)
	d, a, err := c.opendir(ctx, q)
	if err != nil {
		return nil, err
	}
	return &xlator.OpendirReply{Dir: d, Iatt: a}, nil
}

func (c *cache) opendir(ctx context.Context, q *fop.OpendirReq) (*dir, fop.Iatt, error) {
	t, d := c.ask(&q.Req), &dir{c: c, gfid: q.GFID, turn: newTurn()}
	if t.cacheable {
		if list, a := c.listing(t, q.GFID); list != nil {
			return d, a, nil
		}
		// It may be opened only for fsync or openat. With Check, a brick has to say whether the caller may read it.
		if a, ok := c.attributes(t, q.GFID); ok && a.IsDir() && !q.Caller.Check {
			return d, a, nil
		}
	}
	r, err := c.Child.Opendir(ctx, fop.With(q, t.withDelegation(q.Req)))
	if err != nil {
		return nil, fop.Iatt{}, err
	}
	c.learn(t, &r.Iatt)
	d.child = r.Dir
	return d, r.Iatt, nil
}

// listing returns a directory's cached entries, or nil. It also returns nil if many of the files have no cached
// attributes, because the kernel would ask for those one by one, whereas a brick lists many at once.
func (m *memory) listing(t question, g fop.GFID) ([]entry, fop.Iatt) {
	m.mu.Lock()
	defer m.mu.Unlock()
	dir := m.peek(g)
	if !dir.current(t) || dir.list == nil || len(dir.busy) > 0 {
		return nil, fop.Iatt{}
	}
	unknown := 0
	for i := range dir.list {
		if e := &dir.list[i]; e.typ != fop.TypeDir && !m.peek(e.gfid).current(t) {
			if unknown++; unknown > 4+len(dir.list)/16 {
				return nil, fop.Iatt{}
			}
		}
	}
	return dir.list, dir.iatt
}

// Readdirp implements xlator.Dir.
func (d *dir) Readdirp(ctx context.Context, q *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	r, err := d.read(ctx, q)
	if err == nil && r.EOF {
		d.c.run(q.Req, d.c.listed(d.c.ask(&q.Req), d.gfid, time.Now()))
	}
	return r, err
}

// read returns part of the listing. Rewinding to offset 0 starts again with the current names.
func (d *dir) read(ctx context.Context, q *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	t := d.c.ask(&q.Req)
	child, r, err := d.begin(ctx, t, q)
	if r != nil || err != nil {
		return r, err
	}
	r, err = child.Readdirp(ctx, fop.With(q, t.withDelegation(q.Req)))
	if err == nil && t.cacheable {
		d.note(t, q, r)
	}
	return r, err
}

// begin answers from memory, or returns the directory as it is open on the bricks.
func (d *dir) begin(ctx context.Context, t question, q *fop.ReaddirpReq) (xlator.Dir, *fop.ReaddirpReply, error) {
	d.turn.take()
	defer d.turn.giveUp()
	if q.Off == 0 && t.cacheable {
		d.list, _ = d.c.listing(t, d.gfid)
	} else if q.Off == 0 {
		d.list = nil
	}
	if d.list != nil {
		return nil, d.fromMemory(t, q), nil
	}
	child, err := d.opened(ctx)
	if fop.IsGone(err) { // it was removed after the application had opened it
		return nil, &fop.ReaddirpReply{EOF: true}, nil
	}
	return child, nil, err
}

// opened opens the directory on the bricks if it is not open there. turn is held.
func (d *dir) opened(ctx context.Context) (xlator.Dir, error) {
	if d.child == nil {
		r, err := d.c.Child.Opendir(ctx, &fop.OpendirReq{Req: fop.Req{Caller: &opener}, GFID: d.gfid})
		if err != nil {
			return nil, err
		}
		d.child = r.Dir
	}
	return d.child, nil
}

// fromMemory lists what follows q.Off. The kernel takes an entry with attributes for a lookup, and names may have
// changed since offset 0. So only names that still lead to their inodes have attributes. d.turn is held.
func (d *dir) fromMemory(t question, q *fop.ReaddirpReq) *fop.ReaddirpReply {
	if q.Off == 0 {
		d.next = 0
	} else if d.next == 0 || d.list[d.next-1].off != q.Off {
		d.next = slices.IndexFunc(d.list, func(e entry) bool { return e.off == q.Off }) + 1
		if d.next == 0 { // an offset that was never given
			return &fop.ReaddirpReply{EOF: true}
		}
	}
	m := &d.c.memory
	m.mu.Lock()
	defer m.mu.Unlock()
	const entryCost = 128 // what an entry counts for in q.Size, besides its name
	r, dir := &fop.ReaddirpReply{}, m.peek(d.gfid)
	r.Entries = make([]fop.Dirent, 0, min(len(d.list)-d.next, max(q.Size, 0)/entryCost+1))
	for size := 0; d.next < len(d.list) && (size == 0 || size < q.Size); d.next++ {
		e := &d.list[d.next]
		size += len(e.name) + entryCost
		a := fop.Iatt{GFID: e.gfid, Type: e.typ}
		if in := m.peek(e.gfid); q.Plus && in.current(t) {
			if g, _ := m.named(t, dir, e.name); g == e.gfid && dir.busy[e.name] == 0 {
				a = in.iatt
			}
		}
		r.Entries = append(r.Entries, fop.Dirent{Name: e.name, Off: e.off, Iatt: a})
	}
	r.EOF = d.next == len(d.list)
	return r
}

// note caches the attributes in part of a listing, and the listing itself once it is complete.
func (d *dir) note(t question, q *fop.ReaddirpReq, r *fop.ReaddirpReply) {
	for i := range r.Entries {
		d.c.learn(t, &r.Entries[i].Iatt)
	}
	d.turn.take()
	defer d.turn.giveUp()
	if q.Off == 0 {
		d.noted, d.since = make([]entry, 0, len(r.Entries)), t
	}
	goesOn := q.Off == 0
	if n := len(d.noted); n > 0 {
		goesOn = d.noted[n-1].off == q.Off
	}
	if d.noted == nil || !goesOn || len(d.noted)+len(r.Entries) > mostListed {
		d.noted = nil
		return
	}
	for i := range r.Entries {
		e := &r.Entries[i]
		if e.Iatt.GFID.IsZero() { // a brick cannot tell what it is, or names are missing
			d.noted = nil
			return
		}
		d.noted = append(d.noted, entry{e.Name, e.Off, e.Iatt.GFID, e.Iatt.Type, e.Iatt.Sets})
	}
	if r.EOF && !r.Resumed {
		d.c.learnList(d.since, d.gfid, d.noted)
		d.noted = nil
	}
}

// learnList remembers all entries of a directory.
func (m *memory) learnList(t question, g fop.GFID, list []entry) {
	m.mu.Lock()
	defer m.mu.Unlock()
	dir := m.peek(g)
	if !dir.covers(t) || dir.changed > t.at || len(dir.busy) > 0 {
		return
	}
	dir.list, dir.whole, dir.names, dir.below, dir.fetched = list, true, make(map[string]name, len(list)), nil, 0
	for i := range list {
		e := &list[i]
		dir.names[e.name] = name{e.gfid, basis{cmp.Or(e.sets, dir.sets), t.term}}
		if e.typ == fop.TypeDir {
			dir.below = append(dir.below, e.gfid)
			m.get(e.gfid).above = g
		} else if in := m.peek(e.gfid); in != nil {
			in.above, in.named = g, fop.Link{Parent: g, Name: e.name}
		}
	}
	dir.remaining, dir.leased = dir.below, 0
	m.grow(2 * len(list))
}

func (d *dir) Fsync(ctx context.Context, q *fop.FsyncReq) (*fop.Empty, error) {
	d.turn.take()
	child := d.child
	d.turn.giveUp()
	if child == nil {
		r, err := d.c.Child.Opendir(ctx, &fop.OpendirReq{Req: fop.Req{Caller: &opener}, GFID: d.gfid, SyncOnly: true})
		if err != nil {
			return nil, err
		}
		child = r.Dir
		defer child.Close()
	}
	return child.Fsync(ctx, q)
}

func (d *dir) Close() error {
	d.turn.take()
	defer d.turn.giveUp()
	if d.child == nil {
		return nil
	}
	return d.child.Close()
}
