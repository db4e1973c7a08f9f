package fuse

import (
	"slices"
	"sync"
	"time"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"

	"github.com/gofs/gofs/xlators/fop"
)

const (
	// requestDelay is how long after the kernel has followed a name its request may reach the bridge.
	requestDelay = time.Second
	// mostNames is how many names of one inode the kernel may keep at once. Each use of the inode checks them all.
	mostNames = 32
	// mostDepth bounds the way up to the root, since other clients' renames can leave a loop among our records.
	mostDepth = 2048
)

// A cachedName is a name that the kernel was given for a node. at and node do not change; nameTable.mu guards the rest.
type cachedName struct {
	at   entry
	node *node

	told, expires time.Duration // on nameTable.now; they are equal if the kernel has to ask before each use
	// delegation is Options.Delegation of the directory when the name was last known to be right. While that lasts, no
	// other client has changed the name.
	delegation uint64
	isDir      bool
	stale      bool // the name does not lead to the node any more
	changing   bool // this mount is removing or renaming it, or has done so
}

// inUse reports whether a request that arrives now may have come by this name, without a lookup.
func (c *cachedName) inUse(now time.Duration) bool {
	return c.expires > c.told && c.isRecent(now)
}

// isRecent is inUse for a later request of a system call that may have looked this name up itself.
func (c *cachedName) isRecent(now time.Duration) bool { return now < c.expires+requestDelay }

// nodeNames is a node's part of the nameTable, whose mu guards it.
type nodeNames struct {
	own      []*cachedName          // the node's last name comes last; others go when they are no longer in use
	retired  []*cachedName          // the last mostNames that have gone from own, and that the kernel may still have
	children map[string]*cachedName // of a directory: the names that the kernel has, even if they have expired
	// contested is until when the kernel may keep none of a directory's names.
	contested time.Duration
}

// nameTable mirrors the kernel's cache of names. See recheck.go for its purpose.
type nameTable struct {
	began      time.Time
	delegation func(dir fop.GFID) uint64 // may be called with mu held

	announced bool // other clients' changes are announced, by the recall of a delegation

	mu  sync.RWMutex
	log nameLog
}

func (t *nameTable) init(delegation func(fop.GFID) uint64) {
	if t.began, t.delegation, t.announced = time.Now(), delegation, delegation != nil; !t.announced {
		t.delegation = func(fop.GFID) uint64 { return 0 }
	}
}

func (t *nameTable) now() time.Duration { return time.Since(t.began) }

// tell records that the kernel is about to get a name of n, and returns for how long it may keep the name. delegation
// is the directory's from before the bricks were asked.
func (t *nameTable) tell(at entry, n *node, out *gofuse.EntryOut, delegation uint64) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.now()
	t.displace(at, n)
	for _, c := range slices.Clone(n.names.own) {
		if c.at == at {
			t.remove(c)
		} else if now > c.expires+requestDelay {
			t.retire(c)
		}
	}
	others := len(n.names.own)
	if others >= mostNames {
		return 0
	}
	keep := out.EntryTimeout()
	switch {
	case now < at.dir.names.contested:
		keep = 0
	case out.IsDir():
		if t.announced && (delegation == 0 || delegation != t.delegation(at.dir.gfid)) {
			keep = 0 // no recall would come for expireSubdirs
		}
	case others >= int(max(out.Nlink, 1)):
		keep = 0 // one of the others is stale, and its rename to this name must not be answered from the cache
	}
	c := &cachedName{at: at, node: n, told: now, expires: now + keep, delegation: delegation, isDir: out.IsDir()}
	if t.enter(c); !t.log.add(c, false, now) {
		c.expires = now
	}
	return c.expires - now
}

// displace takes the record of a name away, which is about to lead to n. mu is held.
func (t *nameTable) displace(at entry, n *node) {
	if old := at.dir.names.children[at.name]; old != nil && old.node == n {
		t.remove(old)
	} else if old != nil {
		t.supersede(old)
	}
}

// keptSubdirs returns the names of subdirectories that the kernel may follow in dir.
func (t *nameTable) keptSubdirs(dir *node) (list []*cachedName) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	now := t.now()
	for _, c := range dir.names.children {
		if c.isDir && c.inUse(now) {
			list = append(list, c)
		}
	}
	return list
}

// enter is called with mu held.
func (t *nameTable) enter(c *cachedName) {
	dir := &c.at.dir.names
	if dir.children == nil {
		dir.children = map[string]*cachedName{}
	}
	dir.children[c.at.name], c.node.names.own = c, append(c.node.names.own, c)
}

// remove is called with mu held.
func (t *nameTable) remove(c *cachedName) {
	t.detach(c)
	c.node.names.disown(c)
}

func (n *nodeNames) disown(c *cachedName) {
	isIt := func(o *cachedName) bool { return o == c }
	n.own, n.retired = slices.DeleteFunc(n.own, isIt), slices.DeleteFunc(n.retired, isIt)
}

// retire stops checking a name that is out of use, as its node gets another. The kernel moves a directory to its new
// name, but keeps a file's old one. That stays recorded in its directory. Otherwise nameTable.refused would take the
// kernel's revalidation of it for a lookup whose failure reaches the system call. mu is held.
func (t *nameTable) retire(c *cachedName) {
	if c.isDir {
		t.remove(c)
		return
	}
	n := &c.node.names
	n.disown(c)
	if n.retired = append(n.retired, c); len(n.retired) > mostNames {
		t.remove(n.retired[0])
	}
}

// detach records that the kernel no longer has a name. It stays with its node, since requests that have come by it may
// be on their way. mu is held.
func (t *nameTable) detach(c *cachedName) {
	if dir := &c.at.dir.names; dir.children[c.at.name] == c {
		if delete(dir.children, c.at.name); len(dir.children) == 0 {
			dir.children = nil // a map does not shrink
		}
		c.expires = min(c.expires, t.now())
	}
}

// supersede is detach for a name that another client has changed. mu is held.
func (t *nameTable) supersede(c *cachedName) {
	c.stale = true
	if t.detach(c); t.now() < c.at.dir.names.contested {
		c.at.dir.names.contested = t.now() + contestedFor
	}
}

// refused records that a lookup is about to fail, and reports whether the kernel had that name. It then drops the name,
// and asks again. n is what the name leads to, or nil.
func (t *nameTable) refused(at entry, n *node) (had bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := at.dir.names.children[at.name]
	if c != nil && c.node == n {
		t.detach(c)
	} else if c != nil {
		t.supersede(c)
	}
	return c != nil
}

// forget is called when the kernel has forgotten n, and so has no name for it or in it.
func (t *nameTable) forget(n *node) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range slices.Concat(n.names.own, n.names.retired) {
		t.detach(c)
	}
	for _, c := range n.names.children {
		t.remove(c)
	}
	n.names = nodeNames{}
}

// A nameChange is an unlink, rmdir or rename of this mount, which the kernel applies to its cache by itself.
type nameChange struct {
	from, to       entry // to is zero unless it is a rename
	source, target *cachedName
	exchange       bool
	delegations    [2]uint64 // of the two directories, from before the change
}

// beginChange keeps a check from taking this mount's change for another client's.
func (t *nameTable) beginChange(ch nameChange) nameChange {
	t.mu.Lock()
	defer t.mu.Unlock()
	if ch.source = ch.from.dir.names.children[ch.from.name]; ch.source != nil {
		ch.source.changing = true
	}
	if ch.to.dir != nil {
		ch.delegations = [2]uint64{t.delegation(ch.from.dir.gfid), t.delegation(ch.to.dir.gfid)}
		if ch.target = ch.to.dir.names.children[ch.to.name]; ch.target != nil {
			ch.target.changing = true
		}
	}
	return ch
}

// endChange does to the records what the kernel will do to its names.
func (t *nameTable) endChange(ch nameChange, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range [...]*cachedName{ch.source, ch.target} {
		if c != nil && err != nil {
			c.changing, c.delegation = false, 0 // it may have taken effect all the same
		} else if c != nil {
			t.log.add(c, true, t.now())
			t.remove(c)
		}
	}
	if err == nil && ch.to.dir != nil {
		t.move(ch.source, ch.to, ch.delegations[0], ch.delegations[1])
		if ch.exchange {
			t.move(ch.target, ch.from, ch.delegations[1], ch.delegations[0])
		}
	}
}

// move gives c's node the name to. The bricks have renamed whatever had c's name, so the new name is only as certain as
// the old one. mu is held.
func (t *nameTable) move(c *cachedName, to entry, fromDelegation, toDelegation uint64) {
	if c == nil {
		return
	}
	if c.stale || c.delegation == 0 || c.delegation != fromDelegation {
		toDelegation = 0
	}
	moved := &cachedName{at: to, node: c.node, told: c.told, expires: c.expires, delegation: toDelegation,
		isDir: c.isDir}
	t.enter(moved)
	t.log.add(moved, false, t.now())
}

// isDoubtful reports whether another client may have changed a name. mu is held.
func (t *nameTable) isDoubtful(c *cachedName) bool {
	return !c.changing && (c.stale || c.delegation == 0 || c.delegation != t.delegation(c.at.dir.gfid))
}

// doubtfulWays appends the doubtful names by which the kernel may have reached n, or a directory above it.
func (t *nameTable) doubtfulWays(list []*cachedName, n *node) []*cachedName {
	t.mu.RLock()
	defer t.mu.RUnlock()
	now := t.now()
	list = t.doubtfulOwn(list, n, now)
	for _, c := range n.names.own {
		dir := c.at.dir
		for range mostDepth {
			own := dir.names.own
			if list = t.doubtfulOwn(list, dir, now); len(own) == 0 {
				break
			}
			dir = own[len(own)-1].at.dir // the kernel has a directory in one place only
		}
	}
	return list
}

// doubtfulOwn is doubtfulWays for n's own names. mu is held.
func (t *nameTable) doubtfulOwn(list []*cachedName, n *node, now time.Duration) []*cachedName {
	for _, c := range n.names.own {
		if c.inUse(now) && t.isDoubtful(c) && !slices.Contains(list, c) {
			list = append(list, c)
		}
	}
	return list
}

// doubtfulAt appends the name at, if the kernel may have used it and it is doubtful.
func (t *nameTable) doubtfulAt(list []*cachedName, at entry) []*cachedName {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if c := at.dir.names.children[at.name]; c != nil && c.inUse(t.now()) && t.isDoubtful(c) {
		list = append(list, c)
	}
	return list
}

// doubtfulOthers returns n's doubtful names other than at, even those that the kernel may not keep.
func (t *nameTable) doubtfulOthers(n *node, at entry) (list []*cachedName) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, c := range n.names.own {
		if c.at != at && t.isDoubtful(c) {
			list = append(list, c)
		}
	}
	return list
}

// nodeAt returns the node that the kernel has under a name, or nil. at.dir may be nil.
func (t *nameTable) nodeAt(at entry) *node {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if at.dir == nil || at.dir.names.children[at.name] == nil {
		return nil
	}
	return at.dir.names.children[at.name].node
}

// read returns a copy of a record.
func (t *nameTable) read(c *cachedName) cachedName {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return *c
}

// checked records what a lookup has said of a name, and reports whether another client has changed it.
func (t *nameTable) checked(c *cachedName, right bool, delegation uint64) (stale bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if right {
		c.delegation = delegation
	} else if !c.changing {
		c.stale = true
	}
	return !right && !c.changing
}

// contestedFor is how long a directory stays contested after the last change by another client that the kernel saw.
const contestedFor = 10 * time.Second

// contest has the kernel keep no further names of the directories that these are in. It reports whether a request may
// still come by one of them.
func (t *nameTable) contest(stale []*cachedName) (kept bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range stale {
		c.at.dir.names.contested = t.now() + contestedFor
		kept = kept || c.isRecent(t.now())
	}
	return kept
}
