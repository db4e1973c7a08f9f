package mdcache

import (
	"context"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// An application that walks a tree lists a directory, then its subdirectories, and perhaps reads their files, at one
// round trip each. So we prefetch the next directories and small files while it is busy with the current one. If it
// catches up, it waits for the prefetch and does not send a request of its own.

const (
	// pause is the idle time after which an access to a directory no longer counts as part of the same walk.
	pause = 5 * time.Second
	// mostUnused bounds a directory's prefetched inodes that no application has used yet, and dirsAtOnce and
	// filesAtOnce the prefetches that one access starts. They limit the waste if a walk stops or takes another order.
	mostUnused  = 64
	dirsAtOnce  = 4
	filesAtOnce = 16
	// mostLeased bounds the leases that are taken ahead. Each costs the bricks a mark.
	mostLeased = 16
	// entriesAhead bounds the listing of a directory that no program has asked for.
	entriesAhead = 4096
	// A directory is listed after minLookups lookups, and one more for every bytesPerLookup of its size. By then the
	// lookups have cost about as much as the listing will.
	minLookups     = 4
	bytesPerLookup = 4096
)

// A prefetch loads a listing or a small file into the cache in the background.
type prefetch struct {
	m    *memory
	gfid fop.GFID
	ask  func(*cache, fop.Req, fop.GFID)
	done chan struct{}
}

// send registers a prefetch for an inode in dir. The caller must pass it to run. mu is held.
func (m *memory) send(dir, in *inode, ask func(*cache, fop.Req, fop.GFID)) *prefetch {
	if !in.ahead {
		in.ahead = true
		dir.unused++
	}
	in.prefetch = &prefetch{m, in.gfid, ask, make(chan struct{})}
	return in.prefetch
}

// run starts prefetches on behalf of the caller of q.
func (c *cache) run(q fop.Req, prefetches []*prefetch) {
	for _, e := range prefetches {
		c.opening.Go(func() {
			defer e.end()
			e.ask(c, q, e.gfid)
		})
	}
}

func (e *prefetch) end() {
	e.m.mu.Lock()
	defer e.m.mu.Unlock()
	if in := e.m.peek(e.gfid); in != nil && in.prefetch == e {
		in.prefetch = nil
	}
	close(e.done)
}

// await waits for an inode's prefetch, and reports whether there was one.
func (m *memory) await(g fop.GFID) bool {
	m.mu.Lock()
	in := m.peek(g)
	if in == nil || in.prefetch == nil {
		m.mu.Unlock()
		return false
	}
	done := in.prefetch.done
	m.mu.Unlock()
	<-done
	return true
}

// visit records an access to an inode, and returns its parent, or nil if that is unknown. again says that the parent
// was visited recently. mu is held.
func (m *memory) visit(in *inode, now time.Time) (above *inode, again bool) {
	if above = m.peek(in.above); above == nil {
		return nil, false
	}
	if again = now.Sub(above.visited) < pause; !again {
		above.unused, above.reads = 0, 0
	} else if in.ahead {
		above.unused = max(above.unused-1, 0)
	}
	in.ahead = false
	return above, again
}

// listed records that an application has listed a directory, and returns what to prefetch. If it came from the parent,
// we expect a depth-first walk: subdirectories, then siblings, and so on upwards. If it has been reading files, we
// expect it to read these too.
func (m *memory) listed(t question, g fop.GFID, now time.Time) (prefetches []*prefetch) {
	m.mu.Lock()
	defer m.mu.Unlock()
	in := m.peek(g)
	if in == nil {
		return nil
	}
	above, walks := m.visit(in, now)
	if walks && above.reads > 0 {
		prefetches = m.nextFiles(t, in)
	}
	dirs := 0
	for range 100 { // bounded, since renames can leave a cycle in above
		in.visited = now
		for walks && len(in.below) > 0 && dirs < dirsAtOnce && in.unused < mostUnused {
			d := m.get(in.below[0])
			if in.below = in.below[1:]; d.list == nil && d.prefetch == nil {
				prefetches = append(prefetches, m.send(in, d, (*cache).listAhead))
				dirs++
			}
		}
		if in = m.peek(in.above); in == nil {
			break
		}
	}
	return prefetches
}

// reads records that an application starts to read a file, and returns what to prefetch. From the second file of a
// directory on, we expect it to read the rest, and those of the sibling directories.
func (m *memory) reads(t question, g fop.GFID, now time.Time) []*prefetch {
	m.mu.Lock()
	defer m.mu.Unlock()
	in := m.peek(g)
	if in == nil {
		return nil
	}
	dir, _ := m.visit(in, now)
	if dir == nil {
		return nil
	}
	dir.visited = now
	if dir.reads++; dir.reads < 2 {
		return nil
	}
	if above := m.peek(dir.above); above != nil {
		above.reads++
	}
	return m.nextFiles(t, dir)
}

// nextFiles returns prefetches for a directory's next small files whose data is not cached. mu is held.
func (m *memory) nextFiles(t question, dir *inode) (prefetches []*prefetch) {
	if !dir.holds(t) {
		return nil
	}
	for ; dir.fetched < len(dir.list) && len(prefetches) < filesAtOnce && dir.unused < mostUnused; dir.fetched++ {
		f := m.peek(dir.list[dir.fetched].gfid)
		if f.current(t) && f.iatt.Type == fop.TypeReg && f.iatt.Size <= contentWanted && f.content == nil &&
			f.prefetch == nil {
			prefetches = append(prefetches, m.send(dir, f, (*cache).readAhead))
		}
	}
	return prefetches
}

// lookedUp notes that the lookup of a file went to the bricks. A program that looks up several files of a directory, as
// git status does, will probably want the others, so the prefetch lists it. If lookups go on all the same, each further
// listing takes four times as many.
func (m *memory) lookedUp(t question, parent fop.GFID) []*prefetch {
	m.mu.Lock()
	defer m.mu.Unlock()
	dir := m.peek(parent)
	if !dir.holds(t) || dir.prefetch != nil {
		return nil
	}
	if dir.lookups++; dir.lookups < max(dir.listAt, minLookups+int(dir.iatt.Size/bytesPerLookup)) {
		return nil
	}
	dir.listAt = 4 * dir.lookups
	dir.prefetch = &prefetch{m, parent, (*cache).listForLookups, make(chan struct{})}
	return []*prefetch{dir.prefetch}
}

// listForLookups lists a directory as if the program had.
func (c *cache) listForLookups(q fop.Req, g fop.GFID) {
	c.list(q, g, mostListed)
	c.run(q, c.listed(c.ask(&q), g, time.Now()))
}

func (c *cache) listAhead(q fop.Req, g fop.GFID) { c.list(q, g, entriesAhead) }

// list reads up to limit entries into the cache. It looks the directory up, too: if it is spread over several
// subvolumes, its attributes come only that way.
func (c *cache) list(q fop.Req, g fop.GFID, limit int) {
	t := c.ask(&q)
	if _, known := c.attributes(t, g); !known {
		if _, err := c.lookup(context.Background(), t, &fop.LookupReq{Req: q, GFID: g}); err != nil {
			return
		}
	}
	d, _, err := c.opendir(context.Background(), &fop.OpendirReq{Req: q, GFID: g})
	if err != nil {
		return // the application's own request will get the error
	}
	defer d.Close()
	part := fop.ReaddirpReq{Req: q, Size: 128 << 10, Plus: true}
	for listed := 0; listed < limit; {
		r, err := d.read(context.Background(), &part)
		if err != nil || r.EOF || len(r.Entries) == 0 {
			return
		}
		listed += len(r.Entries)
		part.Off = r.Entries[len(r.Entries)-1].Off
	}
}

func (c *cache) readAhead(q fop.Req, g fop.GFID) {
	t := c.ask(&q)
	r, err := c.Child.Lookup(context.Background(),
		&fop.LookupReq{Req: t.withDelegation(q), GFID: g, Content: contentWanted})
	if err == nil && r.HasContent && uint64(len(r.Content)) == r.Iatt.Size {
		c.learnContent(t, &r.Iatt, r.Content)
	}
}

// nextToLease notes that a program has removed a directory. If it began with the first of the listing, it will empty
// those that follow. They are returned, each once, and up to mostLeased ahead of the program.
func (m *memory) nextToLease(parent, removed fop.GFID) (next []fop.GFID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	dir := m.peek(parent)
	if dir == nil || len(dir.remaining) == 0 {
		return nil
	}
	if dir.remaining[0] != removed {
		dir.remaining = nil
		return nil
	}
	dir.remaining = dir.remaining[1:]
	from := max(dir.leased-1, 0)
	dir.leased = min(dir.leased+2, mostLeased, len(dir.remaining))
	return dir.remaining[from:dir.leased]
}

// leaseAhead takes a directory's lease before a program needs it. Without it, rm -r waits two round trips in each one.
func (c *cache) leaseAhead(q fop.Req, g fop.GFID) {
	c.source.Delegate(context.Background(), &fop.DelegateReq{Req: q, GFID: g}) // else the program waits
}
