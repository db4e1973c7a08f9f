package fuse

import (
	"sync"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	gofuse "github.com/hanwen/go-fuse/v2/fuse"
)

// A program that looks up several names of a directory one after the other will go on with the others. Each lookup
// would cost a request to the bricks. So after a few lookups a part of the directory is listed in the background, with
// attributes, and later lookups are answered from that listing.
//
// The kernel must not be told anything older than a lookup could have told it:
//
//   - It may keep an answer for less time, by as much as the listing is old.
//   - What this mount changed since the listing is not answered. forget keeps track of names,
//     node.changes of attributes.
//   - What the kernel was told more recently is not answered either.
//   - Nor is a name that the kernel may still keep. It asks then because it doubts the name, as after ESTALE.
//   - Only names that exist are answered, and only of files with one name. Directories, and
//     files with several names, change through others.

const (
	// prefetchAfter is how many lookups in a directory, within prefetchWithin, start a
	// listing. If its names are not used, the next one takes more, up to prefetchNever.
	prefetchAfter  = 4
	prefetchNever  = 4096
	prefetchWithin = time.Second
	// prefetchSize is how much is listed at first, in bytes as in ReaddirpReq.Size; while it
	// is used it grows to readdirSize.
	prefetchSize = 16 << 10
)

// prefetch is what a directory's listing said of its names.
type prefetch struct {
	mu      sync.Mutex
	asked   int       // lookups since began that a listing did not answer
	began   time.Time // guarded by mu, like all that follows
	after   int       // how many lookups it takes; 0: prefetchAfter
	size    int       // of the next listing; 0: prefetchSize
	off     uint64    // where the next listing begins
	names   map[string]prefetched
	taken   int // how many names were used since the last listing
	listed  int // how many names the last listing had
	listing bool
	touched map[string]struct{} // while listing: names changed meanwhile
}

// prefetched is an inode as a listing showed it.
type prefetched struct {
	iatt  fop.Iatt
	asked time.Time // when the listing began
	clock uint64    // nodeTable.clock then
}

// forget is called before and after name is changed.
func (p *prefetch) forget(name string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.names, name)
	if p.listing {
		p.touched[name] = struct{}{}
	}
}

// take returns what is known of name, once: the kernel keeps it.
func (p *prefetch) take(name string) (prefetched, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f, ok := p.names[name]
	if ok {
		delete(p.names, name)
		p.taken++
	}
	return f, ok
}

// miss counts a lookup that had to ask, and reports whether to list now, at which offset
// and how much. The caller lists and calls add.
func (p *prefetch) miss(now time.Time) (off uint64, size int, list bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now.Sub(p.began) > prefetchWithin {
		p.asked, p.began = 0, now
	}
	p.asked++
	if p.listing || p.asked < max(p.after, prefetchAfter) {
		return 0, 0, false
	}
	p.adapt()
	p.asked = 0
	p.listing, p.touched = true, map[string]struct{}{}
	return p.off, p.size, true
}

// adapt goes by how much of the last listing was used. mu is held.
func (p *prefetch) adapt() {
	switch {
	case p.listed == 0:
		p.size = max(p.size, prefetchSize)
	case p.taken >= p.listed/2:
		p.after, p.size = prefetchAfter, min(2*p.size, readdirSize)
	case p.taken < p.listed/4:
		p.after, p.size, p.off = min(2*max(p.after, prefetchAfter), prefetchNever), prefetchSize, 0
	}
	p.taken, p.listed = 0, 0
}

// add ends a listing. r is nil if it failed.
func (p *prefetch) add(r *fop.ReaddirpReply, asked time.Time, clock uint64, keep time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	touched := p.touched
	p.listing, p.touched = false, nil
	if r == nil {
		p.after = min(2*max(p.after, prefetchAfter), prefetchNever)
		return
	}
	p.expire(asked.Add(-keep))
	if p.names == nil {
		p.names = make(map[string]prefetched, len(r.Entries))
	}
	for i := range r.Entries {
		e := &r.Entries[i]
		p.off = e.Off
		_, changed := touched[e.Name]
		if changed || !e.Iatt.Known() || e.Iatt.IsDir() || e.Iatt.Nlink != 1 {
			continue
		}
		p.names[e.Name] = prefetched{e.Iatt, asked, clock}
	}
	if p.listed = len(r.Entries); r.EOF || p.listed == 0 {
		p.off = 0
	}
}

// expire drops what was asked for before t and reports whether anything is left. mu is
// held.
func (p *prefetch) expire(t time.Time) bool {
	for name, f := range p.names {
		if f.asked.Before(t) {
			delete(p.names, name)
		}
	}
	if len(p.names) == 0 {
		p.names = nil
	}
	return p.names != nil
}

// prefetchAge is how old a listing may be that lookups are answered from. The kernel can
// keep the answer for as long again. 0: nothing is prefetched.
func (b *Bridge) prefetchAge() time.Duration {
	if b.noReaddirplus {
		return 0
	}
	return min(b.opts.AttrTimeout, b.opts.EntryTimeout) / 2
}

// lookupPrefetched answers a lookup from a listing, if one can.
func (b *Bridge) lookupPrefetched(dir *node, name string, out *gofuse.EntryOut) bool {
	f, ok := dir.prefetch.take(name)
	if !ok {
		return false
	}
	age := time.Since(f.asked)
	if age > b.prefetchAge() || !b.nodes.unchanged(f.iatt.GFID, f.clock, f.asked) {
		return false
	}
	if n := b.nodes.find(f.iatt.GFID); n != nil && n.toldWithin(b.opts.EntryTimeout) {
		return false
	}
	b.entryOut(&f.iatt, age, out)
	return true
}

// toldWithin reports whether what the kernel was told of n last is younger than d.
func (n *node) toldWithin(d time.Duration) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return time.Since(n.told) < d
}

// prefetch is called when a lookup in dir was not answered from a listing, and found a file.
func (b *Bridge) prefetch(dir *node, q fop.Req) {
	keep := b.prefetchAge()
	if keep <= 0 {
		return
	}
	now := time.Now()
	off, size, list := dir.prefetch.miss(now)
	if !list {
		return
	}
	clock := b.nodes.clock.Load()
	b.lists.Go(func() {
		dir.prefetch.add(b.listPart(dir, q, off, size), now, clock, keep)
		b.prefetches.add(dir)
	})
}

// listPart lists part of a directory; nil if it cannot.
func (b *Bridge) listPart(dir *node, q fop.Req, off uint64, size int) *fop.ReaddirpReply {
	d, err := b.top.Opendir(background, &fop.OpendirReq{Req: q, GFID: dir.gfid})
	if err != nil {
		return nil
	}
	defer d.Dir.Close()
	r, err := d.Dir.Readdirp(background, &fop.ReaddirpReq{Req: q, Off: off, Size: size, Plus: true})
	if err != nil {
		return nil
	}
	return r
}

// prefetchSet holds the directories with prefetched names. Without it, names would stay in
// memory in directories that are not used any more.
type prefetchSet struct {
	mu   sync.Mutex
	dirs map[*node]struct{} // guarded by mu
}

func (s *prefetchSet) add(n *node) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dirs[n] = struct{}{}
}

// expire drops what was asked for before t. The locks are nested, or a directory could get
// names between the look at them and its leaving the set.
func (s *prefetchSet) expire(t time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for n := range s.dirs {
		n.prefetch.mu.Lock()
		if !n.prefetch.expire(t) {
			delete(s.dirs, n)
		}
		n.prefetch.mu.Unlock()
	}
}
