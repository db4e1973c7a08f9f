// Package tally keeps a brick's books for directory quotas: the usage below each directory, the limits, and what
// clients have reserved. It does no I/O and refuses nothing. The brick reports every change of an inode's Charge, and
// clients decide from the replies of all bricks (xlators/client/quota).
//
// A directory can have a default, which is the limit of each directory in it. That follows from where a directory is,
// so it holds from the mkdir or rename on, and nothing is stored for the child.
//
// A scan builds a new tree of totals while the brick serves. The brick reports each inode once with Found, and says
// with every change whether the scan has passed that inode already. Until the first scan ends, usage is estimated from
// the totals that the previous process saved and the changes since.
//
// A brick scans whenever it starts, and on a recount. It goes through the GFID handles in order, so each inode is
// counted exactly once, however it is renamed. Until its first scan ends, the other bricks of the set answer for it,
// unless they are scanning too. A sharded file counts with the size in its base file, and a fragment with the size of
// its whole file. Linkto files and /.shard do not count.
package tally

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/xlators/fop"
)

const (
	// maxDepth ends the way up on a damaged brick whose directories form a cycle.
	maxDepth = 1 << 16
	// maxAmount bounds the amounts in replies, so that clients can add them up.
	maxAmount = 1 << 55
)

// A Book is the quota state of one brick. Its methods may be called concurrently, but the changes of any one inode must
// be reported in order.
type Book struct {
	parentOnDisk func(dir fop.GFID) fop.GFID

	mu           sync.Mutex // guards the fields below
	live         *tree      // nil until the first scan has ended
	next         *tree      // nil unless a scan is running
	version      uint64
	scopeVersion uint64
	limits       map[fop.GFID]fop.Space // has an entry for each directory with a default too, if only a zero one
	defaults     map[fop.GFID]fop.Space
	children     map[fop.GFID]fop.GFID        // the directories that get a default, with their parents
	extra        map[fop.GFID]fop.Usage       // by limit, what the nodes of live lack: linked files, or at first all
	unlinked     map[fop.GFID]fop.Usage       // by directory, the deleted files that are still open; no tree has them
	clients      map[uint64][]fop.Reservation // by fop.Caller.Client
	reserved     map[fop.GFID]fop.Space       // the sum of clients
	renewed      time.Time                    // when any client last renewed
	obeyed       time.Time                    // from when no client relies on earlier limits
}

// New returns a book that starts from the saved Totals of an earlier one, which may be nil. Until the first scan has
// ended it calls parentOnDisk, which returns zero for a directory without a parent and must not use the book.
func New(saved map[fop.GFID]fop.Usage, parentOnDisk func(dir fop.GFID) fop.GFID) *Book {
	b := &Book{parentOnDisk: parentOnDisk, scopeVersion: rand.Uint64(), extra: map[fop.GFID]fop.Usage{},
		unlinked: map[fop.GFID]fop.Usage{}, clients: map[uint64][]fop.Reservation{},
		reserved: map[fop.GFID]fop.Space{}, children: map[fop.GFID]fop.GFID{}}
	maps.Copy(b.extra, saved)
	b.renewed = time.Now() // clients need a moment to learn that quotas are on
	return b
}

// SetLimits replaces the limits and defaults, unless the book has this version already. It keeps the maps. A directory
// with a default must be in limits too, so that a rename into or out of it changes scopes like any other.
func (b *Book) SetLimits(version uint64, limits, defaults map[fop.GFID]fop.Space) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if version != b.version {
		b.version, b.limits, b.defaults, b.obeyed = version, limits, defaults, b.renewed.Add(timeouts.Quota)
		b.scopesChanged()
		b.findChildren()
	}
}

// findChildren fills children. Before the first scan has ended, it finds only those that have been seen. mu is held.
func (b *Book) findChildren() {
	if clear(b.children); len(b.defaults) == 0 {
		return
	}
	if t := cmp.Or(b.live, b.next); t != nil {
		for dir, n := range t.nodes {
			b.noteParent(dir, cmp.Or(n.parent, t.waiting[dir]))
		}
	}
	if b.live == nil {
		for dir := range b.extra {
			b.noteParent(dir, b.parentOnDisk(dir))
		}
	}
}

// noteParent keeps children up to date. parent is zero for a directory that has been removed. mu is held.
func (b *Book) noteParent(dir, parent fop.GFID) {
	if _, has := b.defaults[parent]; has {
		b.children[dir] = parent
	} else {
		delete(b.children, dir)
	}
}

// parentOf returns zero for a directory without a parent. mu is held.
func (b *Book) parentOf(dir fop.GFID) fop.GFID {
	if b.live == nil {
		return b.parentOnDisk(dir)
	}
	return b.live.parentOf(dir)
}

// limitOf returns the limit that applies to a directory, and whether it has any. mu is held.
func (b *Book) limitOf(dir fop.GFID) (fop.Space, bool) {
	own, limited := b.limits[dir]
	if len(b.defaults) == 0 {
		return own, limited
	}
	given, inherits := b.defaults[b.parentOf(dir)]
	return own.OverDefault(given), limited || inherits
}

// Obeyed reports whether every client has to have the present limits by now.
func (b *Book) Obeyed() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return time.Now().After(b.obeyed)
}

// scopesChanged is called when whole directories may have entered or left limits. mu is held.
func (b *Book) scopesChanged() {
	if b.scopeVersion++; b.live != nil {
		clear(b.extra)
		for parents, u := range b.live.eachLinked {
			b.addExtra(parents, u)
		}
	}
}

// addExtra adds u to the limits that cover any of the directories. mu is held.
func (b *Book) addExtra(dirs []fop.GFID, u fop.Usage) {
	for _, limit := range b.scope(dirs) {
		put(b.extra, limit, b.extra[limit].Plus(u))
	}
}

// Scope returns the limits that cover any of the directories.
func (b *Book) Scope(dirs []fop.GFID) []fop.GFID {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.scope(dirs)
}

// scope returns the limits that cover any of the directories. mu is held.
func (b *Book) scope(dirs []fop.GFID) []fop.GFID {
	if len(b.limits) == 0 {
		return nil
	}
	return b.atOrAbove(dirs, b.isLimited)
}

func (b *Book) isLimited(dir fop.GFID) bool {
	_, limited := b.limitOf(dir)
	return limited
}

// atOrAbove returns those of the directories and their ancestors that are wanted, in ascending order. mu is held.
func (b *Book) atOrAbove(dirs []fop.GFID, wanted func(fop.GFID) bool) (found []fop.GFID) {
	for _, dir := range dirs {
		for depth := 0; !dir.IsZero() && depth < maxDepth; depth++ {
			if wanted(dir) {
				found = append(found, dir)
			}
			dir = b.parentOf(dir)
		}
	}
	return fop.SortedSet(found)
}

// Change replaces the charge of the inode g. scanned says that the running scan, if there is one, has passed it.
func (b *Book) Change(g fop.GFID, from, to Charge, scanned bool) {
	moved := !slices.Equal(from.Parents, to.Parents)
	if !moved && from.Usage == to.Usage && from.Unplaced == to.Unplaced {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	from, to = b.countUnlinked(from, from.Usage.Negated()), b.countUnlinked(to, to.Usage)
	crossed := moved && len(from.Parents) > 0 && len(to.Parents) > 0 &&
		!slices.Equal(b.scope(from.Parents), b.scope(to.Parents))
	if from.Usage.Dirs > 0 || to.Usage.Dirs > 0 {
		b.noteParent(g, cmp.Or(to.Parents...))
	}
	if b.next != nil && scanned {
		b.next.change(g, from, to)
	}
	if b.live == nil || len(from.Parents) > 1 {
		b.addExtra(from.Parents, from.Usage.Negated())
	}
	if b.live == nil || len(to.Parents) > 1 {
		b.addExtra(to.Parents, to.Usage)
	}
	if b.live != nil {
		cycles := len(b.live.waiting)
		b.live.change(g, from, to)
		crossed = crossed || cycles != len(b.live.waiting)
	}
	if crossed && to.Usage.Dirs > 0 {
		b.scopesChanged()
	} else if crossed {
		b.scopeVersion++
	}
}

// Unlink returns the charge of a file that has lost its last name but is still open, given its charge before. Its
// directory may be removed meanwhile, and any above it may get a limit, so it is charged directly to each.
func (b *Book) Unlink(c Charge) Charge {
	b.mu.Lock()
	defer b.mu.Unlock()
	if c.Usage.Unlinked == 0 && c.Usage.Files > 0 {
		c.Parents, c.Usage.Unlinked = b.atOrAbove(c.Parents, func(fop.GFID) bool { return true }), 1
	}
	return c
}

// countUnlinked adds u to the directories of c if that is an unlinked file's, and returns what is left of c for the
// trees. mu is held.
func (b *Book) countUnlinked(c Charge, u fop.Usage) Charge {
	if c.Usage.Unlinked == 0 {
		return c
	}
	for _, dir := range c.Parents {
		put(b.unlinked, dir, b.unlinked[dir].Plus(u))
	}
	return Charge{}
}

// BeginScan starts a new count. One that has not ended is discarded.
func (b *Book) BeginScan() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.next = newTree()
}

// Found adds an inode to the running scan.
func (b *Book) Found(g fop.GFID, c Charge) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if c.Usage.Unlinked == 0 {
		b.next.change(g, Charge{}, c)
	}
	if c.Usage.Dirs > 0 {
		b.noteParent(g, cmp.Or(c.Parents...))
	}
}

// EndScan puts the new count into use.
func (b *Book) EndScan() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.live, b.next = b.next, nil
	b.scopesChanged()
	b.findChildren()
}

// used returns the usage of a directory. It includes linked and unlinked files only if the directory has a limit. mu is
// held.
func (b *Book) used(dir fop.GFID) fop.Usage {
	u := b.extra[dir]
	if b.isLimited(dir) {
		u = u.Plus(b.unlinked[dir])
	}
	switch {
	case b.live != nil:
		return bounded(u.Plus(b.live.nodes[dir].total))
	case b.next != nil:
		return bounded(u.Max(b.next.nodes[dir].total))
	default:
		return bounded(u.Max(fop.Usage{}))
	}
}

// bounded keeps the bytes between 0 and maxAmount.
func bounded(u fop.Usage) fop.Usage {
	u.Bytes = max(min(u.Bytes, maxAmount), 0)
	return u
}

// Totals is the usage of some directories.
type Totals struct {
	Used    map[fop.GFID]fop.Usage
	Parents map[fop.GFID]fop.GFID // of those that get a default
	Omitted int                   // how many directories that get a default are left out
}

// A Choice says which directories Totals has besides those with limits of their own. Users can make any number that get
// a default. Unless Fullest is set, it has the fop.MaxQuotas with the lowest GFIDs, so that bricks choose alike.
type Choice struct {
	Fullest int        // so many of those that get a default: the ones that are nearest to it on this brick
	Also    []fop.GFID // whether or not they have a limit
}

// chosenChildren returns the directories with a default that a Choice takes. mu is held.
func (b *Book) chosenChildren(c Choice) []fop.GFID {
	children, most := slices.Collect(maps.Keys(b.children)), cmp.Or(max(c.Fullest, 0), fop.MaxQuotas)
	if len(children) <= most {
		return children
	}
	if children = fop.SortedSet(children); c.Fullest > 0 {
		share := make(map[fop.GFID]float64, len(children))
		for _, dir := range children {
			limit, _ := b.limitOf(dir)
			share[dir] = b.used(dir).Space().ShareOf(limit)
		}
		slices.SortStableFunc(children, func(x, y fop.GFID) int { return cmp.Compare(share[y], share[x]) })
	}
	return children[:most]
}

// Totals returns the usage of the directories that have a limit of their own, and of the chosen ones.
func (b *Book) Totals(c Choice) Totals {
	b.mu.Lock()
	defer b.mu.Unlock()
	t := Totals{map[fop.GFID]fop.Usage{}, map[fop.GFID]fop.GFID{}, len(b.children)}
	for _, dir := range slices.Concat(b.chosenChildren(c), c.Also, slices.Collect(maps.Keys(b.limits))) {
		if parent, inherits := b.children[dir]; inherits {
			t.Parents[dir] = parent
		}
		t.Used[dir] = b.measure(dir)
	}
	t.Omitted -= len(t.Parents)
	return t
}

// State returns the part of a reply that is the same for all requests.
func (b *Book) State() *fop.QuotaReply {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.state()
}

func (b *Book) state() *fop.QuotaReply {
	return &fop.QuotaReply{Version: b.version, ScopeVersion: b.scopeVersion, Estimated: b.live == nil}
}

// Describe answers a request about an existing inode, whose charge is c.
func (b *Book) Describe(q *fop.QuotaReq, c Charge) *fop.QuotaReply {
	b.mu.Lock()
	defer b.mu.Unlock()
	r := b.state()
	if r.Found = true; c.Usage.Dirs == 0 {
		r.Scope, r.Usage = b.scope(c.Parents), c.Usage
		return r
	}
	r.Scope, r.Limit, r.Default = b.scope([]fop.GFID{q.Of}), b.limits[q.Of], b.defaults[q.Of]
	if q.Measure {
		r.Usage = b.measure(q.Of)
	}
	if q.Exact && b.live != nil {
		if b.isLimited(q.Of) {
			r.Usage = r.Usage.Plus(b.unlinked[q.Of].Negated())
		}
		r.Estimated = b.live.unplaced > 0 || len(b.live.waiting) > 0
	}
	return r
}

// measure is used with the linked files, also for a directory without a limit. mu is held.
func (b *Book) measure(dir fop.GFID) fop.Usage {
	sum := b.used(dir)
	if b.live != nil && !b.isLimited(dir) {
		for parents, u := range b.live.eachLinked {
			if slices.ContainsFunc(parents, func(p fop.GFID) bool { return b.live.contains(dir, p) }) {
				sum = bounded(sum.Plus(u))
			}
		}
	}
	return sum
}

// Renew replaces a client's reservations and returns the accounts that they refer to, in one atomic step.
func (b *Book) Renew(client uint64, reservations []fop.Reservation) *fop.QuotaReply {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.renewed = time.Now()
	b.release(client)
	r := b.state()
	for _, one := range reservations {
		limit, _ := b.limitOf(one.Dir)
		r.Accounts = append(r.Accounts,
			fop.QuotaAccount{Limit: limit, Used: b.used(one.Dir), Others: b.reserved[one.Dir]})
		one.Space = one.Max(fop.Space{}).Min(fop.Space{Bytes: maxAmount, Inodes: maxAmount})
		put(b.reserved, one.Dir, b.reserved[one.Dir].Plus(one.Space))
		b.clients[client] = append(b.clients[client], one)
	}
	return r
}

// Release ends the reservations of a client that has disconnected.
func (b *Book) Release(client uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.release(client)
}

func (b *Book) release(client uint64) {
	for _, one := range b.clients[client] {
		put(b.reserved, one.Dir, b.reserved[one.Dir].Plus(fop.Space{Bytes: -one.Bytes, Inodes: -one.Inodes}))
	}
	delete(b.clients, client)
}
