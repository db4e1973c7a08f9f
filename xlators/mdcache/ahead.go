package mdcache

import (
	"context"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// A program that goes through a tree lists a directory, then those in it, and perhaps reads their files. Each would
// cost a round trip to the bricks, one after the other. So the directories and small files that come next are asked for
// while the program is busy with one before. A program that is faster waits for that answer.

const (
	// pause is how long a program may be busy with something else before it counts as a new visitor of a directory.
	pause = 5 * time.Second
	// mostUnused is how much is asked for ahead in a directory that no program has wanted yet. dirsAtOnce and
	// filesAtOnce are how much for each that one wants. So a program that ends soon, or takes another order, has not
	// caused much.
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

// An errand asks for something ahead, in order to remember it.
type prefetch struct {
	m    *memory
	gfid fop.GFID
	ask  func(*cache, fop.Req, fop.GFID)
	done chan struct{}
}

// send notes an errand for an inode in dir. mu is held.
func (m *memory) send(dir, in *inode, ask func(*cache, fop.Req, fop.GFID)) *prefetch {
	if !in.ahead {
		in.ahead = true
		dir.unused++
	}
	in.prefetch = &prefetch{m, in.gfid, ask, make(chan struct{})}
	return in.prefetch
}

// run runs errands for the program that made a request.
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

// await waits for an inode's errand. It returns whether there was one.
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

// visit notes that a program wants an inode, and returns the directory above, nil if that is not known. again: some
// program was there just before. mu is held.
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

// listed notes that a program has listed a directory. If it came from the one above, it will go on with those below,
// then with those beside it, and so on up. If it reads files, it will read those in this one. The errands ask for the
// next ones that are not known.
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
	for range 100 { // what was above may be below by now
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

// reads notes that a program begins to read a file. If it has just read another one of the directory, it will go on
// with the others there, and with those in the directories beside it.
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

// nextFiles are errands for the next small files of a directory whose content is not known. mu is held.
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

// lookedUp notes that the lookup of a file went to the bricks. A program that looks up several files of a directory,
// as git status does, will probably want the others, so the errand lists it. If lookups go on all the same, each
// further listing takes four times as many.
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
		return // the program will see that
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
	r, err := c.Child.Lookup(context.Background(), &fop.LookupReq{Req: t.withDelegation(q), GFID: g, Content: contentWanted})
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
	c.source.Delegate(context.Background(), &fop.InodeReq{Req: q, GFID: g}) // else the program waits
}
