package posix

import (
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A grant is space that the brick sets aside for the buffered changes of one connection (xlator.Volume.Grant).
//
// The brick really allocates it, in unnamed files (the backing), so it is equally safe from other clients, from
// other bricks on the filesystem, and from local processes. The kernel frees the backing if the brick dies.
//
// A buffered change uses ordinary free space while there is any, and draws on its grant only when it would otherwise be
// refused. The client counts every change against its grant, so it never expects more than the brick still holds.
//
// Lustre's grants are only counters, because its servers own their disks. Here a counter is enough only for a volume's
// size limit, which is the brick's own count.

const (
	// The brick grants nothing of the last spareBytes and spareInodes, so a nearly full disk can be filled exactly.
	// A grant without data, which is what an arbiter gives, only leaves spareMetadata.
	spareBytes    = 256 << 20
	spareMetadata = 16 << 20
	spareInodes   = 4096
	// grantShare is the fraction of the remaining space that one connection may hold.
	grantShare = 8
	// maxGrantBytes and maxGrantInodes bound what a client can ask for.
	maxGrantBytes  = 1 << 30
	maxGrantInodes = 8192
	// nodeBytes and nodeInodes are what a new file or directory can take, with its xattrs, names and handle.
	nodeBytes  = 4 * block
	nodeInodes = 3
	// pinBelow is the number of free inodes below which the backing includes inodes, which are slow to allocate. Grants
	// are renewed every second, and nobody creates this many files in between.
	pinBelow = 1 << 17
)

// A resource is something that a brick can run out of.
type resource int

const (
	diskBytes resource = iota
	diskInodes
	limitBytes // of option size-limit
	resources
)

// amounts has a quantity of each resource.
type amounts [resources]int64

// amountsFor returns what the brick must set aside to honour a grant.
func amountsFor(s fop.Space) amounts {
	return amounts{s.Bytes + s.Inodes*nodeBytes, s.Inodes * nodeInodes, s.Bytes + s.Inodes*block}
}

// grants is the ledger of a brick's grants. The zero value has none.
type grants struct {
	total    [resources]atomic.Int64 // the sum of held; written with mu held
	recalled xlator.Instant          // when the latest recall began
	returned xlator.Instant          // when a grant last ended

	mu      sync.Mutex         // guards the fields below
	held    map[uint64]amounts // by fop.Caller.Client
	backing backing
	warned  bool // the log has said that the backing cannot be allocated
}

// set records what a client holds. mu is held.
func (g *grants) set(client uint64, a amounts) {
	if _, had := g.held[client]; had && a == (amounts{}) {
		g.returned.Set(time.Now())
	}
	for r, had := range g.held[client] {
		g.total[r].Add(a[r] - had)
	}
	if g.held == nil {
		g.held = map[uint64]amounts{}
	}
	if g.held[client] = a; a == (amounts{}) {
		delete(g.held, client)
	}
}

// trim frees the backing that no grant needs. If any grant is left, it keeps up to extra bytes more. mu is held.
func (g *grants) trim(extra int64) {
	if len(g.held) == 0 {
		extra = 0
	}
	g.backing.shrink(g.total[diskBytes].Load()+extra, g.total[diskInodes].Load())
}

// grant answers xlator.Volume.Grant.
func (b *brick) grant(q *fop.GrantReq) fop.Space {
	bounded := func(s fop.Space) fop.Space {
		return s.Max(fop.Space{}).Min(fop.Space{Bytes: maxGrantBytes, Inodes: maxGrantInodes})
	}
	g, client := &b.grants, q.Caller.Client
	g.mu.Lock()
	defer g.mu.Unlock()
	if b.down.Load() {
		return fop.Space{}
	}
	// The extra blocks are freed by the first draw, because the marks of a change need space too.
	defer g.trim(marksSpace)
	had := g.held[client]
	offer, pin := b.offer(bounded(q.Want), had)
	kept, holds := amountsFor(bounded(q.Committed)), amountsFor(offer)
	for r := range resources {
		kept[r] = min(kept[r], had[r])
		holds[r] = max(holds[r], kept[r])
	}
	if g.set(client, holds); holds == (amounts{}) {
		return fop.Space{}
	}
	var err error
	if pin {
		err = g.backing.growInodes(b.staging, g.total[diskInodes].Load())
	}
	if err == nil && offer != (fop.Space{}) {
		err = g.backing.growBytes(b.staging, g.total[diskBytes].Load()+marksSpace)
	}
	if err != nil && !fop.IsFull(err) && !g.warned {
		g.warned = true
		b.log.Warn("cannot set space aside for clients, so they will not buffer changes; the brick's filesystem "+
			"must support O_TMPFILE and fallocate", "brick", b.dir, "error", err)
	}
	// A change may have claimed the rest of the size limit since we made the offer.
	if err != nil || b.usage.isLimited() && b.usage.free() < g.total[limitBytes].Load() {
		g.set(client, kept)
		return fop.Space{}
	}
	return offer
}

// offer returns how much of want the brick can afford for a client that holds had, and whether inodes are scarce enough
// to need backing. grants.mu is held.
func (b *brick) offer(want fop.Space, had amounts) (offer fop.Space, pin bool) {
	g := &b.grants
	s, blocks, err := b.statDisk(b.reserve)
	if err != nil {
		return fop.Space{}, false
	}
	bytes := int64(blocks)*int64(s.Frsize) + had[diskBytes]
	if b.usage.isLimited() {
		bytes = min(bytes, b.usage.free()-g.total[limitBytes].Load()+had[limitBytes])
	}
	if want.Bytes > 0 {
		bytes -= spareBytes
	} else {
		bytes -= spareMetadata
	}
	offer = want.Min(fop.Space{Bytes: bytes / grantShare, Inodes: bytes / grantShare / nodeBytes})
	if s.Files > 0 { // btrfs does not count inodes
		ungranted := int64(min(s.Ffree, 1<<40)) + int64(len(g.backing.inodes)) - g.total[diskInodes].Load()
		offer.Inodes = min(offer.Inodes, (ungranted+had[diskInodes]-spareInodes)/grantShare/nodeInodes)
		pin = ungranted < pinBelow
	}
	if offer.Inodes <= 0 || time.Since(g.recalled.Get()) < 2*timeouts.GrantRecall {
		return fop.Space{}, pin
	}
	return offer, pin
}

// draw takes n of a resource out of the caller's grant and frees it for the caller to use. It reports false if the
// change was not buffered, or the grant is used up.
func (g *grants) draw(c *fop.Caller, r resource, n int64) bool {
	if c == nil || !c.Granted {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	a := g.held[c.Client]
	if a[r] < n {
		return false
	}
	a[r] -= n
	g.set(c.Client, a)
	g.trim(0)
	return true
}

// recall is called before a request is refused because a resource is short by n. If the grants would cover that, it
// stops renewing them, pauses, and reports that the caller should check again. Without this an idle client would make
// a volume seem full too early. Requests wait only during the first half of a recall, so a stuck client cannot stall
// them for long.
func (g *grants) recall(r resource, n int64) (retry bool) {
	total := g.total[r].Load()
	if r == diskBytes {
		total = g.backing.bytes.Load()
	}
	if total < n {
		return false
	}
	if time.Since(g.recalled.Get()) >= 2*timeouts.GrantRecall {
		g.recalled.Set(time.Now())
	}
	if time.Since(g.recalled.Get()) >= timeouts.GrantRecall {
		return false
	}
	time.Sleep(timeouts.GrantRecall / 300)
	return true
}

// end takes back the grant of a client that has disconnected.
func (g *grants) end(client uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.set(client, amounts{})
	g.trim(marksSpace)
}

// close frees all backing. The brick is down by then, and grants no more.
func (g *grants) close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.backing.shrink(0, 0)
}

// backing occupies blocks and inodes of a filesystem. The zero value occupies none. Only bytes may be read
// concurrently.
type backing struct {
	bytes  atomic.Int64 // allocated to file
	file   int          // open while bytes is not 0
	inodes []int        // descriptors of empty files
}

func openUnnamed(dir int) (int, error) {
	return unix.Openat(dir, ".", unix.O_TMPFILE|unix.O_WRONLY|unix.O_CLOEXEC, 0o600)
}

// growBytes makes the backing occupy at least n bytes of dir's filesystem. After an error its size is unchanged.
func (b *backing) growBytes(dir int, n int64) (err error) {
	had := b.bytes.Load()
	if n <= had {
		return nil
	}
	if had == 0 {
		if b.file, err = openUnnamed(dir); err != nil {
			return err
		}
	}
	b.bytes.Store(n)
	for err = unix.EINTR; err == unix.EINTR; {
		err = unix.Fallocate(b.file, 0, had, n-had)
	}
	if err != nil {
		b.shrink(had, int64(len(b.inodes)))
	}
	return err
}

// growInodes makes the backing occupy at least n inodes of dir's filesystem. After an error it keeps those it got.
func (b *backing) growInodes(dir int, n int64) error {
	for int64(len(b.inodes)) < n {
		fd, err := openUnnamed(dir)
		if err != nil {
			return err
		}
		b.inodes = append(b.inodes, fd)
	}
	return nil
}

// shrink frees whatever the backing occupies beyond these amounts.
func (b *backing) shrink(bytes, inodes int64) {
	if bytes < b.bytes.Load() {
		_ = unix.Ftruncate(b.file, bytes) // close alone would let XFS free the blocks later
		if b.bytes.Store(bytes); bytes == 0 {
			unix.Close(b.file)
		}
	}
	if inodes < int64(len(b.inodes)) {
		for _, fd := range b.inodes[inodes:] {
			unix.Close(fd)
		}
		b.inodes = b.inodes[:inodes]
	}
}
