// Package tally keeps a brick's books for directory quotas: the usage below each directory, the limits, and what
// clients have reserved. It does no I/O and refuses nothing. The brick reports every change of an inode's Charge, and
// clients decide from the replies of all bricks (xlators/client/quota).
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
	limits       map[fop.GFID]fop.Space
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
		reserved: map[fop.GFID]fop.Space{}}
	maps.Copy(b.extra, saved)
	b.renewed = time.Now() // clients need a moment to learn that quotas are on
	return b
}

// SetLimits replaces the limits, unless the book has this version already. It keeps the map.
func (b *Book) SetLimits(version uint64, limits map[fop.GFID]fop.Space) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if version != b.version {
		b.version, b.limits, b.obeyed = version, limits, b.renewed.Add(timeouts.Quota)
		b.scopesChanged()
	}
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
	_, limited := b.limits[dir]
	return limited
}

// atOrAbove returns those of the directories and their ancestors that are wanted, in ascending order. mu is held.
func (b *Book) atOrAbove(dirs []fop.GFID, wanted func(fop.GFID) bool) (found []fop.GFID) {
	parentOf := b.parentOnDisk
	if b.live != nil {
		parentOf = b.live.parentOf
	}
	for _, dir := range dirs {
		for depth := 0; !dir.IsZero() && depth < maxDepth; depth++ {
			if wanted(dir) {
				found = append(found, dir)
			}
			dir = parentOf(dir)
		}
	}
	return fop.SortedSet(found)
}

// Change replaces the charge of the inode g. scanned says that the running scan, if there is one, has passed it.
func (b *Book) Change(g fop.GFID, from, to Charge, scanned bool) {
	moved := !slices.Equal(from.Parents, to.Parents)
	if !moved && from.Usage == to.Usage {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	from, to = b.countUnlinked(from, from.Usage.Negated()), b.countUnlinked(to, to.Usage)
	crossed := moved && len(from.Parents) > 0 && len(to.Parents) > 0 &&
		!slices.Equal(b.scope(from.Parents), b.scope(to.Parents))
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
}

// EndScan puts the new count into use.
func (b *Book) EndScan() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.live, b.next = b.next, nil
	b.scopesChanged()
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

// Totals returns the usage of each directory that has a limit.
func (b *Book) Totals() map[fop.GFID]fop.Usage {
	b.mu.Lock()
	defer b.mu.Unlock()
	totals := make(map[fop.GFID]fop.Usage, len(b.limits))
	for dir := range b.limits {
		totals[dir] = b.used(dir)
	}
	return totals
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
	if r.Scope = b.scope([]fop.GFID{q.Of}); !q.Measure {
		return r
	}
	if r.Usage = b.used(q.Of); b.live != nil && !slices.Contains(r.Scope, q.Of) {
		for parents, u := range b.live.eachLinked {
			if slices.ContainsFunc(parents, func(p fop.GFID) bool { return b.live.contains(q.Of, p) }) {
				r.Usage = bounded(r.Usage.Plus(u))
			}
		}
	}
	return r
}

// Renew replaces a client's reservations and returns the accounts that they refer to, in one atomic step.
func (b *Book) Renew(client uint64, reservations []fop.Reservation) *fop.QuotaReply {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.renewed = time.Now()
	b.release(client)
	r := b.state()
	for _, one := range reservations {
		r.Accounts = append(r.Accounts,
			fop.QuotaAccount{Limit: b.limits[one.Dir], Used: b.used(one.Dir), Others: b.reserved[one.Dir]})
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
