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
	// weighed is the unit of weight in bytes: roughly the memory that a name or a listing's entry takes.
	weighed     = 200
	inodeWeight = 2
	// mostListed is the number of entries in the longest listing that is cached.
	mostListed = 1 << 16
)

// memory holds the cached inodes.
type memory struct {
	most int // the capacity, as a weight

	mu sync.Mutex
	// clock is a logical clock that ticks whenever a reply in flight may become stale: at recalls, and at this client's
	// own changes. Guarded by mu.
	clock uint64
	// lost is the latest time on clock at which that may have happened to an uncached inode. Guarded by mu.
	lost uint64
	// gains counts the read delegations acquired. Guarded by mu.
	gains uint64
	// serial is the number of the last one, for Delegations. Guarded by mu.
	serial uint64
	// young and old approximate an LRU list. An inode moves to young when it is used. When young is full, it replaces
	// old, which is evicted. Guarded by mu.
	young, old map[fop.GFID]*inode
	weight     int // guarded by mu: of young
	waiting    int // guarded by mu: the number of deferred opens
	// losing counts, by inode, this client's fops that are removing one of its names. The zero GFID stands for unknown
	// inodes. Guarded by mu.
	losing map[fop.GFID]int

	opening sync.WaitGroup // deferred opens and prefetches
}

// inode is a cache entry. It is guarded by memory.mu.
type inode struct {
	gfid fop.GFID
	// delegated says that we hold a read delegation, which is valid as long as its basis.
	delegated bool
	basis
	partial  bool   // only some copies of the directory have granted it, so it is good only for names
	serial   uint64 // the delegation's number
	gained   uint64 // memory.gains when the delegation was acquired
	recalled uint64 // when, on memory.clock, it was last recalled
	changed  uint64 // when this client last began or ended a change of it
	changing int    // changes of this client that are under way
	iatt     fop.Iatt
	files    map[*file]struct{} // deferred opens
	content  []byte             // all data of a small file, or nil if unknown

	acls        knownACLs
	aclsChanged uint64 // when, on memory.clock, this client last may have changed them

	named    fop.Link  // the name under which it was last cached; it may have lost that since
	above    fop.GFID  // the directory in which it was listed last
	prefetch *prefetch // the one in progress, or nil
	ahead    bool      // it was prefetched, and has not been used since

	// Of a directory:

	names    map[string]name
	bindings map[string]binding // names that outlast a recall of the directory
	busy     map[string]int     // names that this client is changing
	whole    bool               // names is complete, so no other name exists
	list     []entry            // all entries in order, or nil if unknown

	// See ahead.go:

	visited   time.Time  // when a program listed it, or what is under it, or read a file in it
	unused    int        // how many of its inodes were prefetched and not used
	below     []fop.GFID // directories in its last listing that were not listed ahead since
	remaining []fop.GFID // directories in its last listing that were not removed since, in that order
	leased    int        // how many of remaining were leased ahead
	reads     int        // how many files programs have read in it, or in directories of it where they read several
	lookups   int        // of files in it, that went to the bricks
	listAt    int        // the value of lookups at which it is next listed ahead
	fetched   int        // the index in list up to which files were prefetched
}

func (m *memory) init() {
	m.young, m.old, m.losing = map[fop.GFID]*inode{}, map[fop.GFID]*inode{}, map[fop.GFID]int{}
}

func (m *memory) now() (clock, gains uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.clock, m.gains
}

// peek returns the entry for g and marks it as used, or returns nil. mu is held.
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

// get is like peek, but creates a missing entry, which counts as recalled and changed at memory.lost. mu is held.
func (m *memory) get(g fop.GFID) *inode {
	in := m.peek(g)
	if in == nil {
		in = &inode{gfid: g, recalled: m.lost, changed: m.lost}
		m.young[g] = in
		m.grow(inodeWeight)
	}
	return in
}

// grow accounts for added weight. When young is full, it evicts the inodes in old that are not in use. mu is held.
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

// forget drops the inode's delegation, and what was cached under it.
func (in *inode) forget() {
	in.delegated, in.iatt, in.content, in.names, in.whole, in.list = false, fop.Iatt{}, nil, nil, false, nil
	in.acls = nil
}

// recall invalidates an inode and returns its deferred opens. With a zero g it returns those of all inodes. keepNames
// is xlator.Event.KeepNames.
func (m *memory) recall(g fop.GFID, keepNames bool) (files []*file) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.clock++
	if g.IsZero() { // the end of the term invalidates the entries
		for _, of := range []map[fop.GFID]*inode{m.young, m.old} {
			for _, in := range of {
				for f := range in.files {
					files = append(files, f)
				}
			}
		}
		return files
	}
	in := m.get(g) // rather than advance lost, which would void all prefetches (TestRecallOfUncachedInode)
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

// learn caches attributes from the reply to t, if they carry a delegation that has not been recalled since.
func (m *memory) learn(t question, a *fop.Iatt) {
	if !t.cacheable || a.Flags&(fop.IattReadDelegated|fop.IattNamesDelegated) == 0 || a.Nlink == 0 {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	in := m.get(a.GFID)
	if in.recalled > t.at || t.hasEnded(basis{a.Sets, t.term}) {
		return
	}
	if !in.includes(t, a) {
		m.delegate(t, in, a)
		m.gains++
		in.gained = m.gains
	}
	if in.changing == 0 && in.changed <= t.at && !isPartial(a) {
		in.iatt = *a
	}
}

// learnName caches the result of the lookup t. found is as for inode.nameFor.
func (m *memory) learnName(t question, parent fop.GFID, name string, found *fop.Iatt) {
	if name == "" {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	dir := m.peek(parent)
	if n, ok := dir.nameFor(t, found); ok && dir.changed <= t.at && len(dir.busy) == 0 {
		m.setName(dir, name, n)
		m.limitNames(dir)
	}
}

// setName is called with mu held.
func (m *memory) setName(dir *inode, text string, n name) {
	if n.gfid.IsZero() && dir.whole && n.sets == dir.sets {
		delete(dir.names, text)
		return
	}
	if dir.names == nil {
		dir.names = map[string]name{}
	}
	if _, known := dir.names[text]; !known {
		m.grow(1)
	}
	dir.names[text] = n
	if in := m.peek(n.gfid); in != nil {
		in.named = fop.Link{Parent: dir.gfid, Name: text}
	}
}

// limitNames invalidates a directory with too many cached names, as a recall would. One that is in constant use would
// otherwise never be evicted, and would crowd out everything else. mu is held.
func (m *memory) limitNames(dir *inode) {
	if len(dir.names) > m.most/4 {
		m.clock++
		dir.forget()
		dir.recalled = m.clock
	}
}

// lookupCached serves a lookup from the cache. On a miss it returns neither a reply nor an error.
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
		if g, known = m.named(t, dir, q.Name); !known {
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

// known returns the inode that a name is known to refer to, or zero.
func (m *memory) known(t question, at fop.Link) fop.GFID {
	m.mu.Lock()
	defer m.mu.Unlock()
	g, _ := m.named(t, m.peek(at.Parent), at.Name)
	return g
}

// nameOf returns a name that g is known to have, or the zero Link.
func (m *memory) nameOf(t question, g fop.GFID) fop.Link {
	m.mu.Lock()
	defer m.mu.Unlock()
	if in := m.peek(g); in != nil {
		dir := m.peek(in.named.Parent)
		if named, _ := m.named(t, dir, in.named.Name); named == g && dir.busy[in.named.Name] == 0 {
			return in.named
		}
	}
	return fop.Link{}
}

// empty returns the attributes of a directory that is known to have no names.
func (m *memory) empty(t question, g fop.GFID) fop.Iatt {
	m.mu.Lock()
	defer m.mu.Unlock()
	dir := m.peek(g)
	if !dir.holds(t) || !dir.whole || len(dir.busy) > 0 {
		return fop.Iatt{}
	}
	for _, n := range dir.names {
		if !n.gfid.IsZero() {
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
	g, known := m.named(t, dir, at.Name)
	return known && g.IsZero() && dir.busy[at.Name] == 0
}

// A change is a fop of this client that changes inodes, and perhaps names.
type change struct {
	question
	inodes []fop.GFID
	names  []fop.Link
	made   fop.GFID // the inode that the fop creates or links, if any
	data   bool     // it changes the content of the only inode

	write   *fop.WritevReq // set if it does so by a write
	appends bool           // write has written at the end
}

// begin records that a fop is about to change inodes. It skips zero and duplicate GFIDs.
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

// end records that the fop is over. posts are the attributes in its reply, which may include inodes that are not in ch.
// Those of ch's inodes that the reply does not describe lose their cached attributes.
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
			m.delegate(ch.question, in, a)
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
		if ch.data || g == ch.made && in.content == nil { // a link leaves the content as it is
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

// endNames records which inodes the names of ch now refer to, in order. Without to, it invalidates the names.
func (m *memory) endNames(ch change, to ...*fop.Iatt) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i, at := range ch.names {
		dir := m.get(at.Parent)
		overlap := dir.busy[at.Name] > 1
		if dir.busy[at.Name]--; dir.busy[at.Name] == 0 {
			delete(dir.busy, at.Name)
		}
		dir.list = nil
		if to != nil && !overlap {
			if n, ok := dir.nameFor(ch.question, to[i]); ok {
				m.setName(dir, at.Name, n)
				m.limitNames(dir)
				continue
			}
		}
		delete(dir.names, at.Name)
		dir.whole = false
	}
}

// removed invalidates the inodes that an unlink, rmdir or rename may have deleted: all in ch but the parents and moved.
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

// madeDir records that the directory created by t is empty. That requires an uninterrupted delegation, because other
// clients may have created names in it before the reply arrived.
func (m *memory) madeDir(t question, g fop.GFID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if in := m.peek(g); in.covers(t) && in.names == nil && len(in.busy) == 0 {
		in.names, in.whole = map[string]name{}, true
	}
}

// failed handles the error of a fop that removes a name. If it may have taken effect nevertheless, any inode may have
// lost a link, so all cached attributes are dropped.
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
