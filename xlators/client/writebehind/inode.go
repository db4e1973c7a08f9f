package writebehind

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

const (
	// leastWindow is how many bytes may be buffered for an inode without bursts. A program that writes more blocks.
	leastWindow = 4 << 20
	// longest is the length of a queue at which writes and attribute changes block.
	longest = 64
	// lullTime is how long an attribute change waits for others to merge with.
	lullTime = time.Millisecond
	// smallWrite is the size in bytes below which a write is worth delaying, or merging with a non-adjacent one.
	smallWrite = 64 << 10
	// most bounds the bytes of a merged write, and mostPieces its additional ranges.
	most       = 1 << 20
	mostPieces = 63
	// mostSteps bounds the steps of a queue: each may cost a disk a seek, while another client waits.
	mostSteps = 256
)

// inode is the write-back state of an inode. It is guarded by writeBehind.mu.
type inode struct {
	gfid    fop.GFID
	waiters atomic.Int32 // how many wait for changes in queue; not guarded by mu
	// gathered is the batch in which the head of queue is waiting, if any. Not guarded by mu.
	gathered atomic.Pointer[gathering]
	// delegated says that changes may be buffered, and that iatt is valid.
	delegated bool
	iatt      fop.Iatt
	// freshIn is the directory whose recall must also wait for queue (fresh.go), or nil.
	freshIn *directory
	// guessed says that we may have reported too many blocks since the queue was last empty. See written.
	guessed bool
	// touched is the time, on writeBehind.clock, when write-back last ended or a synchronous change last began.
	touched  uint64
	changing int           // synchronous changes in flight
	queue    []*change     // buffered changes, oldest first
	bytes    int           // of data in queue
	pace     pace          // see burst.go
	sending  bool          // sendAll is running
	begun    int           // how many at the head of queue are in flight, and so closed to merging
	failed   error         // set if a change has failed since the queue was last empty
	wanted   chan struct{} // signalled to end a delay in sending
}

// A change is an entry in a queue: an operation that has been acknowledged, but that the bricks do not have yet.
type change struct {
	in        *inode                                   // whose queue it is in
	make      func(context.Context) (*fop.Iatt, error) // performs it on the bricks
	done      chan struct{}                            // closed after that
	dones     []func(error)                            // from fop.Req.Later; called before done is closed
	write     *write                                   // set for a write
	attrs     *fop.SetattrReq                          // set for an attribute change
	create    *fop.CreateReq                           // set for the creation of a file
	file      *file                                    // with create: the new file
	closes    *file                                    // set for a close
	iatt      fop.Iatt                                 // with closes, attrs or cacheable: the attributes afterwards
	whole     *fop.MknodReq                            // with create: see inode.whole
	link      bool                                     // it is a hard link
	ofName    bool                                     // it is a namespace operation
	cacheable bool                                     // our reply had IattReadDelegated
	before    []*change                                // changes in other queues that must complete first
	always    bool                                     // it is sent even if an earlier one in the queue failed
	err       error                                    // why it, or one before it, failed; set before done is closed
	bytes     int
	turn      int // see turnAfter; 0 for a change that waits for no other queue

	// onlyCtime is set for a chown to the present owner, as sqlite does with each journal. A later write supersedes it.
	onlyCtime bool

	cost fop.Space // what it has taken from the grant of each of sets
	sets fop.Sets
}

// await blocks until the change has completed or failed.
func (c *change) await() { wait([]*change{c}) }

// isSmallWrite is called with mu held.
func (c *change) isSmallWrite() bool { return c.write != nil && c.bytes < smallWrite }

// last returns the newest buffered change, or nil.
func (in *inode) last() *change {
	if len(in.queue) == 0 {
		return nil
	}
	return in.queue[len(in.queue)-1]
}

// get returns an inode's state, creating it if necessary. mu is held.
func (b *writeBehind) get(g fop.GFID) *inode {
	in := b.inodes[g]
	if in == nil {
		in = &inode{gfid: g, touched: b.lastTouch(g), wanted: make(chan struct{}, 1)}
		b.inodes[g] = in
	}
	return in
}

// put drops an inode's state if it is idle and not delegated, keeping only when it was touched. mu is held.
func (b *writeBehind) put(in *inode) {
	if !in.delegated && in.changing == 0 && len(in.queue) == 0 && !in.sending {
		delete(b.inodes, in.gfid)
		b.forget(in.gfid, in.touched)
	}
}

// mostForgotten bounds writeBehind.forgotten. Beyond it, all inodes count as touched.
const mostForgotten = 1 << 14

// forget records when an inode or directory without state was last touched. mu is held.
func (b *writeBehind) forget(g fop.GFID, touched uint64) {
	if len(b.forgotten) >= mostForgotten {
		b.ended = b.clock
		clear(b.forgotten)
	}
	b.forgotten[g] = max(b.forgotten[g], touched)
}

// lastTouch returns the latest time at which an inode or directory without state may have been touched. mu is held.
func (b *writeBehind) lastTouch(g fop.GFID) uint64 { return max(b.ended, b.forgotten[g]) }

// endWriteBack stops buffering an inode's changes. The caller holds mu, and has advanced clock.
func (b *writeBehind) endWriteBack(in *inode) {
	in.delegated, in.touched = false, b.clock
	b.put(in)
}

func (b *writeBehind) now() uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.clock
}

// begin starts a synchronous change of g: it waits until nothing is buffered for g, and suspends write-back. The caller
// must pass the returned time to end.
func (b *writeBehind) begin(g fop.GFID) uint64 {
	for {
		b.mu.Lock()
		unsent := b.unsent(g)
		if len(unsent) == 0 {
			defer b.mu.Unlock()
			in := b.get(g)
			b.clock++
			in.delegated, in.touched = false, b.clock
			in.changing++
			if d := b.dirs[g]; d != nil {
				b.endNames(d) // the change may affect what new files inherit
			}
			return in.touched
		}
		b.mu.Unlock()
		wait(unsent)
	}
}

// unsent returns the changes to wait for in order to flush g, including the operations on names in it. mu is held.
func (b *writeBehind) unsent(g fop.GFID) []*change {
	cs := b.unsentNames(g)
	if in := b.inodes[g]; in != nil && in.last() != nil {
		cs = append(cs, in.last())
	}
	return cs
}

// wait expedites the changes, and blocks until they and their predecessors have completed or failed.
func wait(cs []*change) {
	for _, c := range cs {
		c.in.waiters.Add(1)
		c.in.hurry()
	}
	for _, c := range cs {
		<-c.done
		c.in.waiters.Add(-1)
	}
}

// hurry ends any delay in sending the head of the queue.
func (in *inode) hurry() {
	in.endLull()
	if g := in.gathered.Load(); g != nil {
		g.now()
	}
}

// endLull is hurry, but lets the head wait for the rest of a batch that it has joined.
func (in *inode) endLull() {
	select {
	case in.wanted <- struct{}{}:
	default:
	}
}

// lull delays a change for d, since others usually follow that can be sent with it (joinAttrs, whole). It returns early
// with false when someone waits for the change, or when nothing more can join it.
func (in *inode) lull(d time.Duration) bool {
	if in.waiters.Load() > 0 {
		return false
	}
	late := time.NewTimer(d)
	defer late.Stop()
	select {
	case <-in.wanted:
		return false
	case <-late.C:
		return true
	}
}

// coalesce delays a small write or a creation for as long as further changes keep coming, up to gatherLongest.
func (b *writeBehind) coalesce(in *inode) {
	changes := func() (n int) {
		b.mu.Lock()
		defer b.mu.Unlock()
		for _, c := range in.queue {
			n += len(c.dones)
		}
		return n
	}
	for began := time.Now(); time.Since(began) < gatherLongest; {
		if before := changes(); !in.lull(gatherTime) || changes() == before {
			return
		}
	}
}

// end finishes the synchronous change that began at time at. post holds the resulting attributes, or is nil. Write-back
// resumes if they carry a write delegation and nothing has touched the inode since. The flag is removed from post,
// because it is meant for this translator.
func (b *writeBehind) end(g fop.GFID, at uint64, post *fop.Iatt) {
	b.mu.Lock()
	defer b.mu.Unlock()
	in := b.get(g)
	in.changing--
	if post != nil {
		delegated := post.Flags&fop.IattWriteDelegated != 0
		if post.Flags &^= fop.IattWriteDelegated; delegated && in.changing == 0 && in.touched == at && post.Nlink > 0 &&
			post.Type == fop.TypeReg { // see learnNames for directories
			in.delegated, in.iatt = true, *post
		}
	}
	b.put(in)
}

// changed ends write-back for files that have gained or lost a name in a fop that began at time at. Their attributes
// as, from the bricks' reply, may lack buffered writes. If so, it sends md-cache a recall, to keep it from caching an
// old size.
func (b *writeBehind) changed(at uint64, as ...*fop.Iatt) {
	for _, a := range as {
		b.mu.Lock()
		b.clock++
		in := b.inodes[a.GFID]
		old := in != nil || b.lastTouch(a.GFID) > at
		if in != nil {
			b.endWriteBack(in)
		}
		b.mu.Unlock()
		if old && a.Type == fop.TypeReg && a.Nlink > 0 {
			b.watchers.Tell(xlator.Event{Kind: xlator.Recall, GFID: a.GFID})
		}
	}
}

// isDelegated reports whether it is worth trying to buffer a write or an attribute change of g.
func (b *writeBehind) isDelegated(g fop.GFID) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	in, d := b.inodes[g], b.dirs[g]
	return in != nil && in.delegated || d != nil && d.top != nil
}

// buffer queues the change c of g, which has the given bytes of data, and returns the attributes before and after it.
// It blocks while the queue is full. say applies the change to the attributes, or returns false if it cannot predict
// them. If ok is false, the caller must perform the change synchronously.
func (b *writeBehind) buffer(g fop.GFID, c *change, bytes int, say func(*fop.Iatt) bool) (pre, post fop.Iatt, ok bool) {
	for {
		b.mu.Lock()
		in := b.inodes[g]
		if in == nil || !in.mayBuffer() || b.retired {
			b.mu.Unlock()
			return pre, post, false
		}
		if len(in.queue) >= longest || steps(in.queue) >= mostSteps || !b.hasRoom(in, bytes) {
			first := in.queue[0]
			b.mu.Unlock()
			first.await()
			continue
		}
		pre, post = in.iatt, in.iatt
		known := say(&post)
		c.cost.Bytes, c.sets = max(int64(bytes), int64(post.Blocks-pre.Blocks)*512), dataSets(&pre)
		if !known || !b.take(c.sets, c.cost) {
			b.mu.Unlock()
			return pre, post, false
		}
		in.iatt, c.iatt = post, post
		c.onlyCtime = c.attrs != nil && c.attrs.Valid&^(fop.SetUID|fop.SetGID) == 0 && pre.UID == post.UID &&
			pre.GID == post.GID && pre.Flags&fop.IattNoXattrs != 0 // it would remove a capability
		in.guessed = in.guessed || c.write != nil && (pre.HasHoles() || post.HasHoles())
		in.bytes, b.bytes = in.bytes+bytes, b.bytes+bytes
		if !b.join(in, c) {
			c.done, c.bytes = make(chan struct{}), bytes
			b.push(in, c)
		}
		b.mu.Unlock()
		return pre, post, true
	}
}

// push puts a change into an inode's queue. mu is held.
func (b *writeBehind) push(in *inode, c *change) {
	c.in = in
	b.noteContent(c)
	in.queue = append(in.queue, c)
	if len(in.queue) > 1 && (in.queue[0].write != nil || c.ofName || in.bytes > mostWhole) {
		in.endLull() // nothing more can be merged into the first change
	}
	if !in.sending {
		in.sending = true
		b.senders.Go(func() { b.sendAll(in) })
	}
}

// sendAll sends an inode's changes until its queue is empty. When one fails, so do those behind it, which could
// otherwise do damage: a new file that has lost its data must not be renamed over the old one. Changes marked always,
// such as unlinks and closes, are sent regardless.
func (b *writeBehind) sendAll(in *inode) {
	for head := b.awaitHead(in); head != nil; head = b.awaitHead(in) {
		batch, failed := b.beginSending(in, head)
		post, err := head.sendInOrder(failed)
		if err != nil {
			b.lose(in, batch, err)
		}
		guessed, failed := b.endSending(in, batch, post)
		if err == nil && (guessed || head.cacheable && !isDelegatedBy(head.iatt.Sets, post)) { // we predicted wrongly
			b.watchers.Tell(xlator.Event{Kind: xlator.Recall, GFID: in.gfid})
		}
		for _, c := range batch {
			c.tell(nil)
			c.err = failed
			close(c.done)
		}
	}
}

// isDelegatedBy reports whether the attributes carry a read delegation from no other sets than these.
func isDelegatedBy(sets fop.Sets, a *fop.Iatt) bool {
	return a.Flags&fop.IattReadDelegated != 0 && sets.Contains(a.Sets)
}

// awaitHead returns the oldest change, once others have had time to merge with it. If the queue is empty, it records
// that sendAll has ended, and returns nil.
func (b *writeBehind) awaitHead(in *inode) *change {
	b.mu.Lock()
	if len(in.queue) == 0 {
		in.sending = false
		b.put(in)
		b.mu.Unlock()
		return nil
	}
	c := in.queue[0]
	lastWrite := len(in.queue) == 1 && c.isSmallWrite()
	b.mu.Unlock()
	switch {
	case c.attrs != nil:
		in.lull(lullTime)
	case c.create != nil || lastWrite:
		b.coalesce(in)
	}
	return c
}

// beginSending returns the changes that head's request performs, and closes them to merging. failed is in.failed.
func (b *writeBehind) beginSending(in *inode, head *change) (batch []*change, failed error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	in.begun = 1
	if q, n := in.whole(); q != nil {
		head.whole, in.begun = q, n
	} else if b.bursts && head.fitsBurst() {
		burst := in.burst()
		head.make, in.begun = b.sendingBurst(burst), len(burst)
	}
	if head.onlyCtime && len(in.queue) > 1 && in.queue[1].write != nil {
		head.make = func(context.Context) (*fop.Iatt, error) { return nil, nil }
	}
	return slices.Clone(in.queue[:in.begun]), in.failed
}

// endSending takes batch off the queue, and updates the inode from the attributes in the reply, which may be nil. It
// returns in.failed, and in.guessed if the queue is now empty. An empty queue resets both.
func (b *writeBehind) endSending(in *inode, batch []*change, post *fop.Iatt) (guessed bool, failed error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	in.begun, failed = 0, in.failed
	if in.queue = slices.Delete(in.queue, 0, len(batch)); len(in.queue) == 0 {
		guessed, in.guessed, in.failed = in.guessed, false, nil
	}
	for _, c := range batch {
		in.bytes, b.bytes = in.bytes-c.bytes, b.bytes-c.bytes
		b.contentSent(c)
		if c.write != nil {
			c.write.free()
		}
		c.before = nil // or a queue that never empties would keep all its past changes alive
	}
	if len(in.queue) == 0 || post != nil && post.Flags&fop.IattWriteDelegated != 0 {
		b.endFresh(in)
	}
	switch {
	case !in.delegated || post != nil && (post.Flags&fop.IattWriteDelegated == 0 || !in.iatt.Sets.Contains(post.Sets)):
		// Advance touched, or shows would trust a lookup that has overtaken this change.
		b.clock++
		in.delegated, in.touched = false, b.clock
	case post != nil:
		in.iatt.Sets = post.Sets // a new file has found its place
		if !slices.ContainsFunc(in.queue, func(c *change) bool { return c.write != nil }) {
			in.iatt.Blocks = post.Blocks
		}
	}
	return guessed, failed
}

// sendInOrder waits for the change's dependencies and sends it. failed is the error of an earlier change in its queue.
func (c *change) sendInOrder(failed error) (*fop.Iatt, error) {
	wait(c.before)
	if failed != nil && !c.always {
		return nil, failed
	}
	return c.make(xlator.Answered())
}

// lose reports that the first changes of a queue have failed. They must still be queued at this point. Otherwise a
// rename could slip in while neither the queue nor the mount knows of the failure, and replace a good file.
func (b *writeBehind) lose(in *inode, first []*change, err error) {
	b.mu.Lock()
	b.clock++
	in.delegated, in.touched, in.failed = false, b.clock, err
	b.mu.Unlock()
	b.watchers.Tell(xlator.Event{Kind: xlator.Recall, GFID: in.gfid}) // md-cache has attributes that never came true
	for _, c := range first {
		c.tell(err)
	}
}

// tell reports the outcome to the change's dones. Only the first call has an effect.
func (c *change) tell(err error) {
	for _, f := range c.dones {
		f(err)
	}
	c.dones = nil
}

// await blocks until the changes that are now buffered for g have completed or failed.
func (b *writeBehind) await(g fop.GFID) {
	b.mu.Lock()
	unsent := b.unsent(g)
	b.mu.Unlock()
	wait(unsent)
}

// finish is await for all inodes.
func (b *writeBehind) finish() {
	b.mu.Lock()
	unsent := b.allUnsent()
	b.mu.Unlock()
	wait(unsent)
}

// allUnsent is unsent for all inodes, in the same order each time. mu is held.
func (b *writeBehind) allUnsent() (unsent []*change) {
	for _, in := range b.inodes {
		if c := in.last(); c != nil {
			unsent = append(unsent, c)
		}
	}
	slices.SortFunc(unsent, func(a, b *change) int { return a.in.gfid.Compare(b.in.gfid) })
	return unsent
}

// attributes returns the predicted attributes of a delegated inode that has buffered changes.
func (b *writeBehind) attributes(g fop.GFID) (a fop.Iatt, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	in := b.inodes[g]
	if in == nil || !in.delegated || len(in.queue) == 0 {
		return a, false
	}
	return in.iatt, true
}

// shows applies buffered changes to the attributes a, which come from a request that began at time at. It returns false
// if the reply may be stale. whole says that the reply also has xattrs or data, which cannot be corrected.
func (b *writeBehind) shows(at uint64, a *fop.Iatt, whole bool) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.addUnsentNames(a)
	in := b.inodes[a.GFID]
	switch {
	case in == nil:
		return b.lastTouch(a.GFID) <= at
	case in.delegated && !whole:
		if a.Known() && a.Nlink != 0 {
			*a = in.iatt
		}
		return true
	}
	return len(in.queue) == 0 && in.touched <= at
}

// join merges c into the inode's last change, if that is not in flight and one request can do both. mu is held.
func (b *writeBehind) join(in *inode, c *change) bool {
	last := in.last()
	if len(in.queue) == in.begun || !last.joinWrite(c) && !last.joinAttrs(c) {
		return false
	}
	last.dones = append(last.dones, c.dones...)
	last.cost = last.cost.Plus(c.cost)
	return true
}

// joinAttrs merges two attribute changes, as when tar sets a file's times, owner and mode.
func (last *change) joinAttrs(c *change) bool {
	if last.attrs == nil || c.attrs == nil {
		return false
	}
	for _, b := range c.before { // a new dependency could form a cycle
		if !slices.Contains(last.before, b) {
			return false
		}
	}
	last.onlyCtime, last.iatt = last.onlyCtime && c.onlyCtime, c.iatt
	old, q := last.attrs, c.attrs
	var both fop.Iatt
	old.Apply(&both)
	q.Apply(&both)
	old.Caller, old.Valid = q.Caller, old.Valid|q.Valid
	old.Mode, old.UID, old.GID, old.Atime, old.Mtime = both.Mode, both.UID, both.GID, both.Atime, both.Mtime
	return true
}

// steps returns how many separate operations a brick has to perform for cs. mu is held.
func steps(cs []*change) int {
	n := len(cs)
	for _, c := range cs {
		if c.write != nil {
			n += len(c.write.q.More)
		}
	}
	return n
}
