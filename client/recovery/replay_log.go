package recovery

import (
	"cmp"
	"container/list"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// The replay log has every change that was acknowledged to a program and has not reached a quorum of bricks, in the
// order in which programs made them. Its data is in Memory (unsent.go), so it also outlives this process.
//
//	state     begins                                               ends
//	buffered  write-behind acknowledges the change (Client.later)  write-behind has sent it, or failed to
//	retained  write-behind has failed, or its process has died     the replay has sent it, kept it as a conflict file,
//	                                                               or reported it as lost (replay.go)
//
// Invariants:
//
//   - An outage never removes a change from the replay log, however long it lasts (TestRetainedOutlastsOutage).
//   - No request overtakes a retained change to the same inode or name (TestNothingOvertakes). The first failure trips
//     the breaker, which stops everything. After one pass of the replay we know exactly what is left, and only requests
//     for those inodes and names are held back, so an offline replica set does not stop work on the others.
//   - Nothing new is buffered while a change is retained.
type replayLog struct {
	breaker atomic.Pointer[fop.Breaker] // the one that new requests get; written with mu held
	holds   atomic.Pointer[holds]       // what the last pass has left; nil: nothing. Written with mu held
	tripped fop.Breaker                 // always tripped
	wake    chan struct{}               // has a token when a change has been retained

	mu       sync.Mutex // guards the fields below, and some of each Inode
	settled  sync.Cond  // signalled when a change stops being buffered or retained
	changes  list.List  // of *pending, oldest first
	last     uint64     // the newest change's sequence number
	retained int        // how many of changes are retained
	bytes    int        // the sum of their weights
}

// pending is a change in the replay log. Once it is retained, only the replay uses it.
type pending struct {
	unsentChange
	seq     uint64
	at      int // its place in Memory
	element *list.Element
	// name is the name in Parent, and newName that in NewParent.
	name, newName string
	// inode and dir are those of GFID and Parent, if they were known. They give a path even after the front end has
	// forgotten them.
	inode, dir *Inode
	holders    []Program // of the locks that stand behind it (eviction.go)
	pid        uint32    // the caller's, unless an earlier process has buffered the change
	host       string    // likewise

	retained bool
	removed  bool // it has left the replay log; guarded by replayLog.mu
	evicted  bool // one of those locks is lost, so it must not show under the names that programs know
	untried  bool // it was held back, so no brick has it unless the replay has sent it
	// reportable says that it is a write to a file that has not been closed since, so its program will hear of a loss.
	reportable   bool
	unlocked     bool      // its file was closed with a lock, which it may have relied on; guarded by replayLog.mu
	refusedSince time.Time // when the bricks began to answer it with an error; zero: they have not
}

// links returns the names that the change creates or removes.
func (p *pending) links() []fop.Link {
	switch {
	case p.Kind == unsentRename:
		return []fop.Link{{Parent: p.Parent, Name: p.name}, {Parent: p.NewParent, Name: p.newName}}
	case !p.Parent.IsZero():
		return []fop.Link{{Parent: p.Parent, Name: p.name}}
	}
	return nil
}

func (l *replayLog) init() {
	l.settled.L, l.wake = &l.mu, make(chan struct{}, 1)
	l.breaker.Store(&fop.Breaker{})
	l.tripped.Trip()
}

func (c *Client) newPending(u *unsentChange, data []byte) *pending {
	p := &pending{unsentChange: *u, inode: c.front.Inode(u.GFID)}
	p.Length = uint32(len(data))
	if !u.Parent.IsZero() {
		p.dir = c.front.Inode(u.Parent)
		p.name, p.newName, _ = strings.Cut(string(data), "/")
	}
	return p
}

// later allows write-behind to buffer a change, and enters it into the replay log if it does.
func (c *Client) later(by *fop.Caller, u *unsentChange, data []byte) fop.Later {
	return c.laterWrite(by, nil, u, data, new([]byte))
}

// laterWrite is later for a write to n, which awaitWrites can then wait for. n is nil for other changes. kept is
// as in fop.WritevReq.
func (c *Client) laterWrite(by *fop.Caller, n *Inode, u *unsentChange, data []byte, kept *[]byte) fop.Later {
	if !c.mayBuffer(u) {
		return nil
	}
	holders := c.behind(by)
	if len(holders) > 0 {
		u.Guards |= underLock
	}
	return func(g fop.GFID) func(error) {
		u.GFID = g
		if u.Kind == unsentRename && c.losses.isUntold(g) { // the rename has to report the loss
			return nil
		}
		l, p := &c.replayLog, c.newPending(u, data)
		if p.holders = holders; by != nil {
			p.pid, p.host = by.PID, by.Host
		}
		if p.Kind != unsentSetattr { // a change that began after this one may be ahead of it
			p.Mtime = p.Mtime.Later(fop.TimeOf(time.Now()))
			if p.inode != nil { // and so may another client's clock
				p.Mtime = p.Mtime.Later(p.inode.attrs.Newest().Ctime)
			}
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.retained > 0 || n != nil && n.drained != nil { // more buffered writes could starve a close that waits
			return nil
		}
		var fits bool
		if p.at, fits = c.memory.noteUnsent(&p.unsentChange, data); !fits {
			return nil
		}
		if l.add(p); n != nil {
			n.buffered++
		}
		*kept = c.memory.lend(p)
		return func(err error) { c.sent(p, n, err) }
	}
}

// sent is called when write-behind has sent a change, or has failed to with err. n is that of laterWrite.
func (c *Client) sent(p *pending, n *Inode, err error) {
	c.replayLog.mu.Lock()
	defer c.replayLog.mu.Unlock()
	defer c.memory.takeBack()
	if err == nil {
		c.remove(p)
	} else {
		p.untried = fop.IsHeldBack(err)
		c.replayLog.retain(p)
	}
	if n == nil {
		return
	}
	if n.buffered--; n.buffered == 0 && n.drained != nil {
		close(n.drained)
		n.drained = nil
	}
}

// hasBuffered reports whether write-behind has writes to n.
func (l *replayLog) hasBuffered(n *Inode) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return n.buffered > 0
}

// awaitBuffered returns when write-behind has no writes to n. It gets no new ones meanwhile.
func (l *replayLog) awaitBuffered(n *Inode) {
	l.mu.Lock()
	if n.buffered > 0 && n.drained == nil {
		n.drained = make(chan struct{})
	}
	drained := n.drained
	l.mu.Unlock()
	if drained != nil {
		<-drained
	}
}

// add appends a change. mu is held.
func (l *replayLog) add(p *pending) {
	l.last++
	l.bytes += p.weight()
	p.seq, p.element = l.last, l.changes.PushBack(p)
}

// retain hands a change over to the replay. mu is held.
func (l *replayLog) retain(p *pending) {
	p.retained = true
	p.reportable = p.Kind.writes() && p.inode != nil && p.inode.flushed < p.seq
	l.retained++
	l.breaker.Load().Trip()
	l.settled.Broadcast()
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// finished removes a change from the replay log.
func (c *Client) finished(p *pending) {
	c.replayLog.mu.Lock()
	defer c.replayLog.mu.Unlock()
	c.remove(p)
}

// remove is finished with replayLog.mu held.
func (c *Client) remove(p *pending) {
	c.memory.noteSent(p.at)
	p.removed = true
	c.replayLog.bytes -= p.weight()
	c.replayLog.changes.Remove(p.element)
	c.replayLog.settled.Broadcast()
}

// inheritReplayLog retains what the previous process has left in Memory.
func (c *Client) inheritReplayLog() {
	l := &c.replayLog
	l.mu.Lock()
	defer l.mu.Unlock()
	if !c.memory.unsent(func(u *unsentChange, data []byte, at int) {
		p := c.newPending(u, data)
		p.at, p.inode = at, nil      // we do not know whether the file has been closed
		if p.Guards&underLock != 0 { // nor which program has made the change
			if p.holders = c.holders.all(); len(p.holders) == 0 { // the lock has ended with its mount
				c.memory.addGuard(p, lockIsLost)
			}
		}
		l.add(p)
		l.retain(p)
	}) {
		c.log.Error(
			"cannot read the saved state of the previous mount process; changes in its write-back cache may be lost")
	}
}

// beginPass waits until write-behind has finished with every change, and returns the retained ones.
func (l *replayLog) beginPass() (all []*pending) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.retained == 0 {
		return nil
	}
	for l.retained < l.changes.Len() {
		l.settled.Wait()
	}
	for e := l.changes.Front(); e != nil; e = e.Next() {
		all = append(all, e.Value.(*pending))
	}
	return all
}

// endPass lets requests go ahead again, except for those that left holds back. It reports whether nothing is left.
func (l *replayLog) endPass(left *holds) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.retained = l.changes.Len(); l.retained == 0 {
		left = nil
	}
	l.holds.Store(left)
	if l.isTripped() {
		l.breaker.Store(&fop.Breaker{})
	}
	return left == nil
}

// isTripped reports whether changes are retained that the replay has not tried yet.
func (l *replayLog) isTripped() bool { return l.breaker.Load().Err() != nil }

// breakerFor returns the breaker for a request about an inode.
func (l *replayLog) breakerFor(head uint64) *fop.Breaker {
	breaker := l.breaker.Load() // before holds, which endPass stores first
	if l.holds.Load().onInode(head) != nil {
		return &l.tripped
	}
	return breaker
}

// admit returns the reason why a request for an inode cannot go ahead yet, or nil. head is the first half of its GFID.
func (l *replayLog) admit(head uint64) error {
	if l.isTripped() {
		return fop.ErrHeldBack
	}
	return l.holds.Load().onInode(head)
}

// closing is admit for a close, after which n's buffered writes are no longer reportable.
func (l *replayLog) closing(n *Inode) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	err := l.admit(n.gfid.Head())
	if err == nil {
		n.flushed = l.last
	}
	return err
}

// unlocked notes that g loses a lock although it has retained changes, because a close has given up waiting for them.
func (l *replayLog) unlocked(g fop.GFID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for e := l.changes.Front(); e != nil && l.retained > 0; e = e.Next() {
		if p := e.Value.(*pending); p.retained && p.GFID == g {
			p.unlocked = true
		}
	}
}

// await waits for the changes that are in the replay log now. It returns ErrHeldBack if one of them is retained, since
// that can take arbitrarily long.
func (l *replayLog) await() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for last := l.last; ; l.settled.Wait() {
		oldest := l.changes.Front()
		if oldest == nil || oldest.Value.(*pending).seq > last {
			return nil
		}
		if oldest.Value.(*pending).retained {
			return fop.ErrHeldBack
		}
	}
}

// newest returns the sequence number of the latest change.
func (l *replayLog) newest() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.last
}

// length returns how many changes there are.
func (l *replayLog) length() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.changes.Len()
}

// awaitChanges returns nil when the bricks have the chosen changes. It fails like Admit if one of them is retained.
func (c *Client) awaitChanges(chosen func(*pending) bool) error {
	if len(c.settle(chosen)) == 0 {
		return nil
	}
	if held := c.replayLog.holds.Load(); held != nil && fop.IsFull(held.content) {
		return held.content
	}
	return fop.ErrHeldBack
}

// settle has write-behind send the chosen changes now, and returns those that are retained.
func (c *Client) settle(chosen func(*pending) bool) []*pending {
	l := &c.replayLog
	changes, buffered := l.find(chosen)
	if len(buffered) > 0 {
		c.top.Release(background, &fop.ReleaseReq{Req: fop.OwnRequest(), Buffered: buffered})
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range changes {
		for !p.retained && !p.removed { // after a change of the volume, it may be queued in the previous graph
			l.settled.Wait()
		}
	}
	return slices.DeleteFunc(changes, func(p *pending) bool { return p.removed })
}

// find returns the chosen changes, and the inodes of those that are buffered.
func (l *replayLog) find(chosen func(*pending) bool) (changes []*pending, buffered []fop.GFID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for e := l.changes.Front(); e != nil; e = e.Next() {
		if p := e.Value.(*pending); chosen(p) {
			if changes = append(changes, p); !p.retained {
				buffered = append(buffered, p.GFID)
			}
		}
	}
	return changes, slices.Compact(buffered)
}

// holds are the inodes and names that have retained changes, each with the error that a request for it gets: ENOSPC or
// EDQUOT if that is what the change is waiting for, and otherwise ErrHeldBack, which pauses the request. Inodes are
// identified by the first half of their GFID, because that is all that a front end may know after a restart. The
// replay log's holds are immutable, and a nil *holds is empty.
type holds struct {
	inodes   map[uint64]error
	listings map[uint64]error // directories that contain one of names
	names    map[fop.Link]error
	content  error // set if a new file or a write is among the changes
}

func newHolds() *holds {
	return &holds{inodes: map[uint64]error{}, listings: map[uint64]error{}, names: map[fop.Link]error{}}
}

func (h *holds) add(p *pending, why error) {
	why = h.addInode(p.GFID, why)
	for _, l := range p.links() {
		h.names[l], h.listings[l.Parent.Head()] = why, why
	}
	if p.Kind.hasContent() {
		h.content = why
	}
}

// addInode holds back the requests about g, and returns the error that they get.
func (h *holds) addInode(g fop.GFID, why error) error {
	if !fop.IsFull(why) {
		why = fop.ErrHeldBack
	}
	h.inodes[g.Head()] = why
	return why
}

func (h *holds) onInode(head uint64) error {
	if h == nil {
		return nil
	}
	return h.inodes[head]
}

// onListing is for anything that depends on all names in a directory.
func (h *holds) onListing(head uint64) error {
	if h == nil {
		return nil
	}
	return cmp.Or(h.inodes[head], h.listings[head])
}

func (h *holds) onName(l fop.Link) error {
	if h == nil {
		return nil
	}
	return cmp.Or(h.inodes[l.Parent.Head()], h.names[l])
}

// onChange is for a later change in the replay log. An unlink or rename waits for the content of all files, because
// after "cp a b; rm a" one of the two has to exist.
func (h *holds) onChange(p *pending) error {
	err := h.onListing(p.GFID.Head())
	for _, l := range p.links() {
		err = cmp.Or(err, h.onName(l))
	}
	if p.Kind == unsentUnlink || p.Kind == unsentRename {
		err = cmp.Or(err, h.content)
	}
	return err
}

// admitName is replayLog.admit for a request that creates, removes or renames a name.
func (o *operation) admitName(at fop.Link) error {
	held := o.c.replayLog.holds.Load()
	if held == nil {
		return nil
	}
	if err := held.onName(at); err != nil {
		return err
	}
	a, err := o.lookup(at)
	if fop.IsGone(err) {
		return nil
	} else if err != nil {
		return err
	}
	return held.onListing(a.GFID.Head())
}
