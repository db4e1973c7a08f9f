package mdcache

import (
	"maps"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

const (
	// weighed is about how many bytes a name or an entry of a listing takes: the unit of weights. Content weighs by its
	// bytes.
	weighed     = 200
	inodeWeight = 2
	// mostListed is how many names of one directory are remembered as a listing.
	mostListed = 1 << 16
)

// memory is what a cache remembers of inodes.
type memory struct {
	most int // the weight of all that is remembered

	mu sync.Mutex
	// clock counts what may make answers stale: recalls, and this client's own changes. Guarded by mu.
	clock uint64
	// lost is when, on clock, that happened last to an inode that is not remembered. Guarded by mu.
	lost uint64
	// gains counts how often an inode has come to be kept. Guarded by mu.
	gains uint64
	// young has the inodes that were used since old was young. When it is full, old is forgotten. Guarded by mu.
	young, old map[fop.GFID]*inode
	weight     int // guarded by mu: of young
	waiting    int // guarded by mu: how many files are not open on the bricks yet
	// losing counts, by inode, this client's fops that are taking a name from it. Zero: from one that is not known.
	// Guarded by mu.
	losing map[fop.GFID]int

	opening sync.WaitGroup // of such files, and errands
}

// inode is what is remembered of an inode. All of it is guarded by memory.mu.
type inode struct {
	gfid fop.GFID
	// delegated: the bricks call back before another client changes it. It counts in this epoch of their promises only.
	delegated bool
	term      uint64
	gained    uint64 // memory.gains when it came to be kept
	recalled  uint64 // when, on memory.clock, it was called back last
	changed   uint64 // when this client began or ended a change of it last
	changing  int    // changes of this client that are under way
	iatt      fop.Iatt
	files     map[*file]struct{} // open files that the bricks do not know yet
	content   []byte             // all data of a small file; nil: it is not known

	above    fop.GFID  // the directory in which it was listed last
	prefetch *prefetch // what is asked for ahead; nil: nothing
	ahead    bool      // something was asked for ahead, and no program has wanted it since

	// Of a directory:

	names    map[string]fop.GFID // what names lead to; zero: they are missing
	bindings map[string]binding  // names that outlast a recall of the directory
	busy     map[string]int      // names that this client is changing
	whole    bool                // names that are not in names are missing
	list     []entry             // all entries, in order; nil: they are not known

	// See ahead.go:

	visited   time.Time  // when a program listed it, or what is under it, or read a file in it
	unused    int        // how many inodes in it are ahead
	below     []fop.GFID // directories in its last listing that were not listed ahead since
	remaining []fop.GFID // directories in its last listing that were not removed since, in that order
	leased    int        // how many of remaining were leased ahead
	reads     int        // how many files programs have read in it, or in directories of it where they read several
	lookups   int        // of files in it, that went to the bricks
	listAt    int        // the value of lookups at which it is next listed ahead
	fetched   int        // how far in the listing the content of files was asked for ahead
}

func (m *memory) init() {
	m.young, m.old, m.losing = map[fop.GFID]*inode{}, map[fop.GFID]*inode{}, map[fop.GFID]int{}
}

func (m *memory) now() (clock, gains uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.clock, m.gains
}

// peek returns what is remembered of g, nil if nothing is. mu is held.
func (m *memory) peek(g fop.GFID) *inode {
	if in := m.young[g]; in != nil {
		return in
	}
	in := m.old[g]
	if in != nil {
		delete(m.old, g)
		m.young[g] = in
		m.grow(inodeWeight + len(in.names) + len(in.bindings) + len(in.list) + len(in.content)/weighed)
	}
	return in
}

// get is peek, and begins to remember g. What happened to it before is not known. mu is held.
func (m *memory) get(g fop.GFID) *inode {
	in := m.peek(g)
	if in == nil {
		in = &inode{gfid: g, recalled: m.lost, changed: m.lost}
		m.young[g] = in
		m.grow(inodeWeight)
	}
	return in
}

// grow adds to what is remembered, and forgets what was not used for long. mu is held.
func (m *memory) grow(weight int) {
	if m.weight += weight; m.weight < m.most/2 {
		return
	}
	forgotten := m.old
	m.old, m.young, m.weight = m.young, map[fop.GFID]*inode{}, 0
	m.lost = m.clock
	maps.DeleteFunc(forgotten, func(_ fop.GFID, in *inode) bool { return in.changing == 0 && len(in.files) == 0 })
	maps.Copy(m.old, forgotten)
}

// forget forgets all but changes and files that are under way.
func (in *inode) forget() {
	in.delegated, in.iatt, in.content, in.names, in.whole, in.list = false, fop.Iatt{}, nil, nil, false, nil
}

// holds reports whether what is remembered of the inode may be used for t. mu is held.
func (in *inode) holds(t question) bool {
	return t.cacheable && in != nil && in.delegated && in.term == t.term
}

// covers reports whether the inode was kept all the time since t was asked. Else another client may have changed it
// after the answer, without a callback. mu is held.
func (in *inode) covers(t question) bool {
	return in.holds(t) && in.gained <= t.gains && in.recalled <= t.at
}

// current is holds for the attributes.
func (in *inode) current(t question) bool { return in.holds(t) && in.changing == 0 && in.iatt.Known() }

// recall forgets an inode, or all if g is zero, and returns its files that the bricks do not know yet. keepNames is
// xlator.Event.KeepNames.
func (m *memory) recall(g fop.GFID, keepNames bool) (files []*file) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.clock++
	if g.IsZero() { // the epoch has ended, or will
		for _, of := range []map[fop.GFID]*inode{m.young, m.old} {
			for _, in := range of {
				for f := range in.files {
					files = append(files, f)
				}
			}
		}
		return files
	}
	in := m.peek(g)
	if in == nil {
		m.lost = m.clock
		return nil
	}
	if keepNames {
		m.keepNames(in)
	} else {
		in.bindings = nil
	}
	in.forget()
	in.recalled = m.clock
	for f := range in.files {
		files = append(files, f)
	}
	return files
}

// learn remembers what a brick answered to t of an inode.
func (m *memory) learn(t question, a *fop.Iatt) {
	if !t.cacheable || a.Flags&fop.IattReadDelegated == 0 || a.Nlink == 0 {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	in := m.get(a.GFID)
	if in.recalled > t.at {
		return
	}
	if in.term != t.term {
		in.forget()
	}
	if !in.delegated {
		m.gains++
		in.gained = m.gains
	}
	in.delegated, in.term = true, t.term
	if in.changing == 0 && in.changed <= t.at {
		in.iatt = *a
	}
}

// learnName remembers what a name led to when t was asked; zero: it was missing.
func (m *memory) learnName(t question, parent fop.GFID, name string, g fop.GFID) {
	if name == "" {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	dir := m.peek(parent)
	if !dir.covers(t) || dir.changed > t.at || len(dir.busy) > 0 {
		return
	}
	m.setName(dir, name, g)
	m.limitNames(dir)
}

// setName is called with mu held.
func (m *memory) setName(dir *inode, name string, g fop.GFID) {
	if g.IsZero() && dir.whole {
		delete(dir.names, name)
		return
	}
	if dir.names == nil {
		dir.names = map[string]fop.GFID{}
	}
	if _, known := dir.names[name]; !known {
		m.grow(1)
	}
	dir.names[name] = g
}

// limitNames forgets a directory with too many names, as if it were called back. One that is used all the time would
// never be forgotten otherwise, and would crowd out all else. mu is held.
func (m *memory) limitNames(dir *inode) {
	if len(dir.names) > m.most/4 {
		m.clock++
		dir.forget()
		dir.recalled = m.clock
	}
}

// lookupCached answers a lookup from memory. No reply and no error: it cannot.
func (m *memory) lookupCached(t question, q *fop.LookupReq) (*fop.LookupReply, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := &fop.LookupReply{}
	g := q.GFID
	if q.Name != "" {
		dir := m.peek(q.Parent)
		if dir == nil || dir.busy[q.Name] > 0 || !isName(q.Name) {
			return nil, nil
		}
		var known bool
		if g, known = dir.names[q.Name]; !dir.holds(t) || !known && !dir.whole {
			if g = m.bound(t, dir, q.Name); g.IsZero() {
				return nil, nil
			}
		}
		if g.IsZero() {
			return nil, syscall.ENOENT
		}
		if dir.current(t) {
			r.Parent = dir.iatt
		}
	}
	in := m.peek(g)
	if !in.current(t) {
		return nil, nil
	}
	r.Iatt = in.iatt
	return r, nil
}

// attributes returns those of an inode, if they are known.
func (m *memory) attributes(t question, g fop.GFID) (fop.Iatt, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	in := m.peek(g)
	if !in.current(t) {
		return fop.Iatt{}, false
	}
	return in.iatt, true
}

// known returns what a name leads to, zero if that is not known.
func (m *memory) known(t question, at fop.Link) fop.GFID {
	m.mu.Lock()
	defer m.mu.Unlock()
	if dir := m.peek(at.Parent); dir.holds(t) {
		return dir.names[at.Name]
	}
	return fop.GFID{}
}

// empty returns the attributes of a directory that is known to have no names.
func (m *memory) empty(t question, g fop.GFID) fop.Iatt {
	m.mu.Lock()
	defer m.mu.Unlock()
	dir := m.peek(g)
	if !dir.holds(t) || !dir.whole || len(dir.busy) > 0 {
		return fop.Iatt{}
	}
	for _, g := range dir.names {
		if !g.IsZero() {
			return fop.Iatt{}
		}
	}
	return fop.Iatt{GFID: g, Type: fop.TypeDir}
}

// isFree reports whether it is known that there is no such name.
func (m *memory) isFree(t question, at fop.Link) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	dir := m.peek(at.Parent)
	if !dir.holds(t) || dir.busy[at.Name] > 0 {
		return false
	}
	g, known := dir.names[at.Name]
	return known && g.IsZero() || !known && dir.whole
}

// A change is a fop of this client that changes inodes, and perhaps names.
type change struct {
	question
	inodes []fop.GFID
	names  []fop.Link
	made   fop.GFID // the inode that the fop makes, if it makes one
	data   bool     // it changes the content of the only inode

	write   *fop.WritevReq // by which it does that; nil: otherwise
	appends bool           // write has written at the end
}

// begin notes that a fop is about to change inodes. Zero GFIDs, and one that comes again, do not count.
func (m *memory) begin(t question, gs ...fop.GFID) change {
	ch := change{question: t, inodes: make([]fop.GFID, 0, len(gs))}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.clock++
	ch.at = m.clock
next:
	for _, g := range gs {
		for _, before := range ch.inodes {
			if g == before {
				continue next
			}
		}
		if g.IsZero() {
			continue
		}
		in := m.get(g)
		in.changing++
		in.changed = m.clock
		ch.inodes = append(ch.inodes, g)
	}
	return ch
}

// end notes that the fop is over. posts are what it left of the inodes that it says something about, also of others
// than those in ch. What it does not tell has to be asked for.
func (m *memory) end(ch change, posts ...*fop.Iatt) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.clock++
	for _, g := range ch.inodes {
		in := m.get(g)
		in.changing--
		if in.changed != ch.at {
			in.iatt = fop.Iatt{} // changes overlapped, and answers may have overtaken each other
		}
	}
	for _, a := range posts {
		if !a.Known() {
			m.advance(ch, a)
			continue
		}
		in := m.peek(a.GFID)
		if in == nil {
			m.lost = m.clock
			continue
		}
		alone := in.changing == 0 && in.changed == ch.at && in.recalled <= ch.at
		if ch.cacheable && alone && a.GFID == ch.made && a.Flags&fop.IattReadDelegated != 0 && !in.holds(ch.question) {
			in.forget()
			in.delegated, in.term = true, ch.term
		}
		if in.iatt = (fop.Iatt{}); a.Nlink == 0 {
			in.forget()
		} else if alone && in.covers(ch.question) {
			in.iatt = *a
		}
		in.changed = m.clock
	}
	for _, g := range ch.inodes {
		in := m.get(g)
		if in.changed != m.clock {
			in.iatt, in.changed = fop.Iatt{}, m.clock
		}
		if ch.data || g == ch.made {
			m.setContent(in, ch.contentAfter(in))
		}
	}
}

// advance keeps a distributed directory's attributes across a change that reports only one copy (fop.Iatt.Partial).
// The read delegation covers all copies, so no other client has changed the rest. mu is held.
func (m *memory) advance(ch change, post *fop.Iatt) {
	dir := m.peek(post.GFID)
	if dir.covers(ch.question) && dir.changing == 0 && dir.changed == ch.at && dir.iatt.Advance(post) {
		dir.changed = m.clock
	}
}

// beginNames notes that names are about to change.
func (m *memory) beginNames(ch *change, names ...fop.Link) {
	ch.names = names
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, at := range names {
		dir := m.get(at.Parent)
		if dir.busy == nil {
			dir.busy = map[string]int{}
		}
		dir.busy[at.Name]++
		delete(dir.bindings, at.Name)
	}
}

// endNames notes what the names lead to now, in their order. None: that is not known.
func (m *memory) endNames(ch change, to ...fop.GFID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i, at := range ch.names {
		dir := m.get(at.Parent)
		overlap := dir.busy[at.Name] > 1
		if dir.busy[at.Name]--; dir.busy[at.Name] == 0 {
			delete(dir.busy, at.Name)
		}
		dir.list = nil
		if to == nil || overlap || !dir.covers(ch.question) {
			delete(dir.names, at.Name)
			dir.whole = false
			continue
		}
		m.setName(dir, at.Name, to[i])
		m.limitNames(dir)
	}
}

// removed forgets the inodes of a change that took names away, but for the directories and moved. They may be gone.
func (m *memory) removed(ch change, moved fop.GFID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, g := range ch.inodes {
		isParent := slices.ContainsFunc(ch.names, func(at fop.Link) bool { return at.Parent == g })
		if in := m.peek(g); in != nil && !isParent && g != moved {
			in.forget()
		}
	}
}

// madeDir notes that a directory which this client asked for at t has no names yet. The answer may come late, and other
// clients have made names by then. So that counts only if it was kept all the time.
func (m *memory) madeDir(t question, g fop.GFID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if in := m.peek(g); in.covers(t) && in.names == nil && len(in.busy) == 0 {
		in.names, in.whole = map[string]fop.GFID{}, true
	}
}

// failed is called when a fop that takes a name away failed. If it may have happened nevertheless, any inode may have
// lost a name.
func (m *memory) failed(err error) {
	switch fop.Errno(err) {
	case syscall.ENOTCONN, syscall.EIO, syscall.ENOSPC, syscall.EDQUOT, syscall.EINTR:
	default:
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.clock++
	m.lost = m.clock
	for _, of := range []map[fop.GFID]*inode{m.young, m.old} {
		for _, in := range of {
			in.iatt, in.changed = fop.Iatt{}, m.clock
		}
	}
}
