package fuse

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// node is an inode that the kernel knows. There are two questions about it, and each has three answers.
//
// May this mount tell its attributes without asking a brick? (latest)
//
//	state     fields             begins                                     ends
//	unknown   until is zero      with the node                              when a change ends
//	changing  pending > 0        begin                                      when the last change under way ends
//	known     until is not over  end, if no other change was made meanwhile begin, stale, learn of another version,
//	                                                                        a rename that may concern it, or time
//
// A directory is an exception in two ways, because fetching its attributes takes a request to every replica set. It
// stays known while it is changing, and end can complete the reply of a single set from what is cached (see end).
//
// What is the data that the kernel has cached? (cachedIs)
//
//	state  fields              begins                                   ends
//	none   cached is not set   with the node                            when the kernel reads to keep
//	one    data: its version   learn, wrote                             when learn, or a read, sees another version
//	mixed  mixed is set        when another version is seen             when an open, or a lock, drops it (renew)
type node struct {
	recovery.Inode
	id   uint64
	gfid fop.GFID

	lookups uint64 // how often the kernel was told of it; guarded by nodeTable.mu
	used    uint64 // when that was last, on nodeTable.uses; guarded by nodeTable.mu

	// noXattrs is until when it is known to have no xattrs.
	noXattrs xlator.Instant
	// noCapability is the same for the one xattr that the kernel may ask for before each write.
	noCapability xlator.Instant
	// gotXattr is set once this mount gave it one. An answer that it has none may have been asked for before.
	gotXattr atomic.Bool
	// locked is set once a program took a POSIX lock on it.
	locked atomic.Bool
	// changes is when, on nodeTable.clock, something happened that makes older answers about it stale. It is read
	// before a question. The answer counts if it is the same afterwards. Written with mu held.
	changes atomic.Uint64
	clock   *atomic.Uint64 // nodeTable.clock

	parent atomic.Pointer[knownParent] // of a directory; nil: not known
	// removed is set if this mount has removed it, an open directory; see Bridge.removedDir.
	removed atomic.Pointer[removedDir]
	names   nodeNames
	flocks  flocks
	// mixed is set when the kernel may have data or a size of another version than it was told last. The next open, or
	// lock, drops them. Example: the copy that is read from may have a write later than the one that tells attributes.
	mixed atomic.Bool
	// mapped is set once the kernel wrote pages that programs had changed in a mapping.
	mapped atomic.Bool
	acl    atomic.Pointer[knownACL]
	// mappable is set once a program opened it in a way that lets it change pages in a mapping.
	mappable atomic.Bool
	// cached is set once the kernel asked for data to keep, or wrote through its cache.
	cached atomic.Bool
	// opened is set once this process opened it for the kernel, if Bridge.resumed.
	opened atomic.Bool
	// renewing is held while the kernel is made to forget what is old, by Bridge.renew or Bridge.notify.
	renewing sync.Mutex
	// attaching is held while a program of this machine takes or gives up walByte, so that none takes another's lock
	// for that of another machine.
	attaching sync.Mutex
	// accessing is held while the time of a read is written to the bricks. It is taken before accessSet.mu.
	accessing sync.Mutex

	mu      sync.Mutex
	data    dataVersion              // what the kernel's cached data is of
	told    time.Time                // when what the kernel was told last was true
	size    uint64                   // how long the kernel takes it to be; see dropLastPage
	sizeDue bool                     // it has another size, and the kernel was made to ask for it; see Bridge.notify
	resized time.Time                // when that began last, or the kernel was told another size than it had
	pending int                      // changes being made
	holders map[lockHolder]heldRange // programs with locks
	// iatt is the newest that is known of it. What the last change left answers the getattr that the kernel makes of
	// it: until then, and while Bridge.renamed has not moved on from renamed.
	iatt    fop.Iatt
	until   time.Time
	renamed uint64
	iattAt  time.Time // when iatt was set
	// expires is when the attribute timeout of a directory's last complete attributes ends. It is zero if iatt is known
	// to lack a change.
	expires time.Time
}

// renames counts fops that may have changed the links of inodes which they do not name. Example: unlink names a
// directory and a name, and changes the links of the file. Such a fop is counted when it is done. What a fop that began
// before has said of links does not hold any more.
type renames struct {
	files atomic.Uint64
	dirs  atomic.Uint64 // a name of a file is nothing to directories other than its own
	moves atomic.Uint64 // renames that may have given a directory another parent
}

// of returns the count for inodes of a's type.
func (r *renames) of(a *fop.Iatt) *atomic.Uint64 {
	if a.IsDir() {
		return &r.dirs
	}
	return &r.files
}

// change is a fop that changes an inode, from Bridge.begin to Bridge.end.
type change struct {
	seq         uint64
	files, dirs uint64 // renames as they were
}

// begin says that n is about to be changed.
func (b *Bridge) begin(n *node) change {
	c := change{files: b.renamed.files.Load(), dirs: b.renamed.dirs.Load()}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.pending++
	if !n.iatt.IsDir() {
		n.until = time.Time{}
	}
	c.seq = n.touch()
	return c
}

// touch makes older answers stale; mu is held.
func (n *node) touch() uint64 {
	now := n.clock.Add(1)
	n.changes.Store(now)
	return now
}

// end is called after a change of n. post is what it left, if that is known. It is kept if no other change was made
// since begin. Otherwise answers may have overtaken each other, and the kernel would be told of an older size.
//
// The kernel asks for a directory's attributes after each namespace operation in it. If post is only partial, we add
// its times to the cached attributes but do not extend their timeout, so other clients' changes show as soon as ever.
func (b *Bridge) end(n *node, c change, post *fop.Iatt) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.pending--
	now, alone := time.Now(), n.pending == 0 && n.changes.Load() == c.seq && post != nil
	switch {
	case alone && post.Known() && post.GFID == n.gfid && post.Nlink > 0:
		n.iatt, n.iattAt, n.expires = *post, now, now.Add(b.opts.AttrTimeout)
	case alone && now.Before(n.expires) && n.iatt.Advance(post):
		n.iattAt = now
	default:
		n.expires = time.Time{}
	}
	if n.until, n.renamed = n.expires, c.files; n.iatt.IsDir() {
		n.renamed = c.dirs
	}
	n.touch() // for what was asked while it went on
}

// fetched notes that the translators have supplied a directory's attributes, which may be cached for so long.
func (n *node) fetched(a *fop.Iatt, valid time.Duration) {
	if a.IsDir() {
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.expires = (time.Time{}); !otherRights(&n.iatt, a) { // otherwise notOlder has overruled them
			n.expires = time.Now().Add(valid)
		}
	}
}

// stale says that what is known of n no longer holds.
func (n *node) stale() {
	n.mu.Lock()
	n.until, n.expires = time.Time{}, time.Time{}
	n.touch()
	n.mu.Unlock()
	n.forgetXattrs()
}

// latest returns what the last change left, if that still holds, and how long the kernel may cache it. It may not while
// another change is under way, since our answer could arrive after that one's.
func (b *Bridge) latest(n *node) (a fop.Iatt, valid time.Duration, ok bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if valid = time.Until(n.until); valid <= 0 || n.renamed != b.renamed.of(&n.iatt).Load() {
		return a, 0, false
	}
	if n.pending > 0 {
		valid = 0
	}
	return n.iatt, valid, true
}

// renewed says that the kernel's cache holds nothing older than iatt from now on. What an older change left no longer
// holds.
func (n *node) renewed(iatt *fop.Iatt) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.data, n.sizeDue = versionOf(iatt), !iatt.Known() || iatt.Size != n.size
	if n.sizeDue {
		n.resized = time.Now()
	}
	if iatt.Known() && n.data != versionOf(&n.iatt) {
		n.iatt, n.iattAt, n.until = *iatt, time.Now(), time.Time{}
	}
}

// dataVersion changes when a file's data does.
type dataVersion struct {
	size         uint64
	mtime, ctime fop.Time
}

func versionOf(a *fop.Iatt) dataVersion { return dataVersion{a.Size, a.Mtime, a.Ctime} }

// otherRights reports whether an inode may give other rights now. The version need not show that: bricks move no time
// back, so a machine whose clock is behind leaves ctime as it is.
func otherRights(was, now *fop.Iatt) bool {
	return was.Mode != now.Mode || was.UID != now.UID || was.GID != now.GID ||
		was.Flags&^now.Flags&fop.IattNoXattrs != 0
}

// learn is called with the attributes that the kernel is about to be told. They are of age ago, and the kernel may keep
// them for keep from then on.
func (n *node) learn(a *fop.Iatt, age, keep time.Duration) {
	then := time.Now().Add(-age)
	n.mu.Lock()
	if n.data != (dataVersion{}) && versionOf(a) != n.data {
		// The kernel goes by what it has until the program that asked gets this answer. That may be after another one
		// got a lock. If only ctime changed, the kernel sees no difference, but mtime may have been put back after a
		// write.
		n.mixed.Store(true)
	}
	if a.Size != n.size && !n.told.IsZero() || n.sizeDue {
		n.resized, n.sizeDue = time.Now(), false
	}
	n.data, n.told, n.size = versionOf(a), then, a.Size
	if n.data != versionOf(&n.iatt) || otherRights(&n.iatt, a) {
		n.iatt, n.iattAt, n.until = *a, time.Now(), time.Time{} // another client has changed it since
	}
	n.mu.Unlock()
	if a.Flags&fop.IattNoXattrs != 0 && !n.gotXattr.Load() {
		n.noXattrs.Set(then.Add(keep))
	} else {
		n.noXattrs.Clear()
	}
}

// wrote says that this mount changed n's data from pre to post. The kernel's cache has the same change: if it was of
// pre, it is of post.
func (n *node) wrote(pre, post *fop.Iatt) {
	if !pre.Known() || !post.Known() {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if versionOf(pre) == n.data {
		n.data = versionOf(post)
	}
}

// notOlder returns a, or what is known of n if that is newer. Two programs may ask for attributes at once, and the
// older answer come last. The kernel would go by it, even under a lock that was granted in between.
func (n *node) notOlder(a *fop.Iatt) *fop.Iatt {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.iatt.Known() && a.Ctime.Before(n.iatt.Ctime) && a.Type == n.iatt.Type {
		known := n.iatt
		return &known
	}
	return a
}

// mostLag is how long one copy may lack a change that another one has told of.
const mostLag = time.Second

// noticeRollback is called with an answer, and the time when it was asked for. Bricks may go back to an older state, as
// after a loss of power, and notOlder would prefer the newer one for ever. So attributes are forgotten if they are
// newer than the answer, and were known mostLag before the question.
func (t *nodeTable) noticeRollback(a *fop.Iatt, asked time.Time) {
	n := t.find(a.GFID)
	if n == nil {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if a.Ctime.Before(n.iatt.Ctime) && asked.Sub(n.iattAt) > mostLag {
		n.iatt, n.until = fop.Iatt{}, time.Time{}
	}
}

// cachedIs reports whether all that the kernel has cached of n is of a's version.
func (n *node) cachedIs(a *fop.Iatt) bool { return versionOf(a) == n.version() && !n.mixed.Load() }

// version returns what the kernel's cached data is of.
func (n *node) version() dataVersion {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.data
}

// Newest returns the newest attributes that are known; another client may have changed them.
func (n *node) Newest() fop.Iatt {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.iatt
}

// lacksXattr reports whether it is known, without asking, that n has no xattr of this name.
func (n *node) lacksXattr(name string) bool {
	return n.hasNoXattrs() && !fop.IsVirtual(name) ||
		name == capability && time.Now().Before(n.noCapability.Get())
}

// hasNoXattrs reports whether xattr questions can be answered without asking.
func (n *node) hasNoXattrs() bool {
	until := n.noXattrs.Get()
	return !until.IsZero() && time.Now().Before(until)
}

// forgetXattrs is called when n may have been given xattrs.
func (n *node) forgetXattrs() {
	n.noXattrs.Clear()
	n.noCapability.Clear()
}

// nodeTable maps node ids to nodes and back.
//
// A node id is the first half of the GFID. So what the kernel, or an NFS client, kept of an inode leads to it on every
// mount and after a new one: see Bridge.nodeOf.
type nodeTable struct {
	mu   sync.RWMutex
	byID map[uint64]*node // guarded by mu
	// renumbered are the few of them whose id is not the first half of their GFID, such as the root. Guarded by mu.
	renumbered map[fop.GFID]*node

	// clock counts changes of all nodes. lost is when, on it, one changed last that the
	// kernel has forgotten since.
	clock atomic.Uint64
	lost  uint64 // guarded by mu

	// See prune.go:

	most    int           // Options.MostNodes
	uses    uint64        // guarded by mu; counts lookups
	added   int           // guarded by mu; nodes, since crowded was last told
	crowded chan struct{} // has a token when there are more than most
}

func (t *nodeTable) init(root fop.GFID, most int) {
	t.most, t.crowded = most, make(chan struct{}, 1)
	n := &node{id: gofuse.FUSE_ROOT_ID, gfid: root, lookups: 1, clock: &t.clock}
	n.Init(n.gfid, n)
	t.byID = map[uint64]*node{n.id: n}
	t.renumbered = map[fop.GFID]*node{root: n}
}

// byGFID returns the node of gfid, nil if it is not known. mu is held.
func (t *nodeTable) byGFID(gfid fop.GFID) *node {
	if n := t.byID[gfid.Head()]; n != nil && n.gfid == gfid {
		return n
	}
	return t.renumbered[gfid]
}

// get returns the node with an id, nil if it is not known.
func (t *nodeTable) get(id uint64) *node {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.byID[id]
}

// find returns the node of gfid if the kernel knows it.
func (t *nodeTable) find(gfid fop.GFID) *node {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.byGFID(gfid)
}

// unchanged reports whether an answer about gfid still holds that was asked for at a time, when the clock was at then.
// This mount must have made no change of it since, and have told the kernel nothing newer.
func (t *nodeTable) unchanged(gfid fop.GFID, then uint64, asked time.Time) bool {
	t.mu.RLock()
	n, lost := t.byGFID(gfid), t.lost
	t.mu.RUnlock()
	if n == nil {
		return lost <= then
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.pending == 0 && !n.told.After(asked) && n.changes.Load() <= then && (n.changes.Load() > 0 || lost <= then)
}

// look returns the node of gfid, new if need be, and counts that the kernel is told of it.
func (t *nodeTable) look(gfid fop.GFID) *node {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.byGFID(gfid)
	if n == nil {
		n = t.add(gfid)
	}
	n.lookups++
	t.uses++
	n.used = t.uses
	return n
}

// ensure returns the node of gfid, new if this process does not know it yet. The kernel may have known it before.
func (t *nodeTable) ensure(gfid fop.GFID) *node {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.byGFID(gfid); n != nil {
		return n
	}
	return t.add(gfid)
}

// add makes a node; mu is held. Another GFID may have the same first half, once in 2^44 pairs. The id is then the next
// one that is free, and its file handles become stale when the kernel forgets the node.
func (t *nodeTable) add(gfid fop.GFID) *node {
	id := gfid.Head()
	// go-fuse has a use for the last
	for t.byID[id] != nil || id == 0 || id == gofuse.FUSE_ROOT_ID || id == math.MaxUint64 {
		id++
	}
	n := &node{id: id, gfid: gfid, clock: &t.clock}
	n.Init(n.gfid, n)
	t.byID[id] = n
	t.countAdded()
	if id != gfid.Head() {
		t.renumbered[gfid] = n
	}
	return n
}

// forget takes back count lookups. It returns the node if the kernel does not know it any more.
func (t *nodeTable) forget(id, count uint64) *node {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.byID[id]
	if n == nil || id == gofuse.FUSE_ROOT_ID {
		return nil
	}
	n.lookups -= min(count, n.lookups)
	if n.lookups > 0 {
		return nil
	}
	delete(t.byID, id)
	delete(t.renumbered, n.gfid)
	t.lost = max(t.lost, n.changes.Load())
	return n
}

// Forget is the kernel dropping an inode from its cache.
func (b *Bridge) Forget(id, count uint64) {
	if n := b.nodes.forget(id, count); n != nil {
		b.names.forget(n)
		b.client.Forget(&n.Inode)
		b.notices.addForgotten(n.gfid)
	}
}

// Holds reports whether the kernel knows an inode.
func (b *Bridge) Holds(g fop.GFID) bool { return b.nodes.find(g) != nil }

// Nodes returns how many inodes the kernel knows.
func (b *Bridge) Nodes() int {
	b.nodes.mu.RLock()
	defer b.nodes.mu.RUnlock()
	return len(b.nodes.byID)
}
