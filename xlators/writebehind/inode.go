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
	// window is how many bytes of an inode the bricks may lack. A program that writes more waits.
	window = 4 << 20
	// longest is how many changes of an inode they may lack.
	longest = 64
	// lullTime is how long a change of attributes waits for others.
	lullTime = time.Millisecond
	// smallWrite is up to how many bytes count as one.
	smallWrite = 64 << 10
	// most is how many bytes go in one write, and mostPieces to how many further places.
	most       = 1 << 20
	mostPieces = 63
	// mostSteps bounds the steps of a queue: each may cost a disk a seek, while another client waits.
	mostSteps = 256
)

// inode is what is known of an inode. It is guarded by writeBehind.mu.
type inode struct {
	gfid    fop.GFID
	waiters atomic.Int32 // how many wait for changes in queue; not guarded by mu
	// gathered is where the file waits to be made with others, if it does. Not guarded by mu.
	gathered atomic.Pointer[gathering]
	// delegated: changes may be answered before the bricks have them. Then iatt has the inode's attributes.
	delegated bool
	iatt      fop.Iatt
	// freshIn is the directory whose callback has to wait for queue, too (fresh.go); nil: there is none.
	freshIn *directory
	// guessed: programs may have been told of too many blocks since the queue was empty last. See written.
	guessed bool
	// touched is when, on writeBehind.clock, early answers ended last, or a change came that was not answered early.
	touched  uint64
	changing int           // changes under way that are not answered early
	queue    []*change     // which the bricks lack; the first is being made
	bytes    int           // of data in queue
	sending  bool          // a goroutine is at work on queue
	begun    int           // so many at the head of queue are being made: nothing can join them any more
	failed   error         // of a change, since the queue was empty last
	wanted   chan struct{} // has something in it if a change in queue is waited for
}

// A change was answered before the bricks have it.
type change struct {
	in        *inode                                   // whose queue it is in
	make      func(context.Context) (*fop.Iatt, error) // makes it on the bricks
	done      chan struct{}                            // closed after that
	dones     []func(error)                            // to be called before that: fop.Req.Later
	write     *write                                   // nil: it is no write
	attrs     *fop.SetattrReq                          // nil: it is no change of attributes
	create    *fop.CreateReq                           // nil: it makes no file
	file      *file                                    // that it makes
	closes    *file                                    // that it closes
	iatt      fop.Iatt                                 // with closes: the file as it is left
	whole     *fop.MknodReq                            // with create: makes the file as the whole queue leaves it
	ofName    bool                                     // it changes a name
	cacheable bool                                     // the answer had IattReadDelegated
	before    []*change                                // in other queues, that have to be made before
	always    bool                                     // it is made even if one before it in the queue failed
	err       error                                    // why it, or one before it, failed; set before done is closed
	bytes     int
	turn      int // see turnAfter; 0 for a change that waits for no other queue

	// onlyCtime is set for a chown to the present owner, as sqlite does with each journal. A later write supersedes it.
	onlyCtime bool

	cost fop.Space // what it has taken from the grant
}

// await is wait for one change.
func (c *change) await() { wait([]*change{c}) }

// isSmallWrite is called with mu held.
func (c *change) isSmallWrite() bool { return c.write != nil && c.bytes < smallWrite }

// last returns the newest change that the bricks lack, nil if they have all.
func (in *inode) last() *change {
	if len(in.queue) == 0 {
		return nil
	}
	return in.queue[len(in.queue)-1]
}

// get returns the inode, and begins to know it if need be. mu is held.
func (b *writeBehind) get(g fop.GFID) *inode {
	in := b.inodes[g]
	if in == nil {
		in = &inode{gfid: g, touched: b.lastTouch(g), wanted: make(chan struct{}, 1)}
		b.inodes[g] = in
	}
	return in
}

// put forgets an inode about which there is nothing to know. Others have to know that it was touched. mu is held.
func (b *writeBehind) put(in *inode) {
	if !in.delegated && in.changing == 0 && len(in.queue) == 0 && !in.sending {
		delete(b.inodes, in.gfid)
		b.forget(in.gfid, in.touched)
	}
}

// mostForgotten bounds writeBehind.forgotten. Beyond it, all inodes count as touched.
const mostForgotten = 1 << 14

// forget notes when an inode, or directory, was touched that is not known any more. mu is held.
func (b *writeBehind) forget(g fop.GFID, touched uint64) {
	if len(b.forgotten) >= mostForgotten {
		b.ended = b.clock
		clear(b.forgotten)
	}
	b.forgotten[g] = max(b.forgotten[g], touched)
}

// lastTouch returns when something that is not known any more was touched last. mu is held.
func (b *writeBehind) lastTouch(g fop.GFID) uint64 { return max(b.ended, b.forgotten[g]) }

// endWriteBack ends early answers about an inode. mu is held, and clock is now.
func (b *writeBehind) endWriteBack(in *inode) {
	in.delegated, in.touched = false, b.clock
	b.put(in)
}

func (b *writeBehind) now() uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.clock
}

// begin waits until the bricks have all changes of g, and begins one that is not answered early. It returns the clock
// at that time, which end wants.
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
				b.endNames(d) // files may be made otherwise after this
			}
			return in.touched
		}
		b.mu.Unlock()
		wait(unsent)
	}
}

// unsent returns changes after which the bricks have all that was changed of g until now. mu is held.
func (b *writeBehind) unsent(g fop.GFID) []*change {
	cs := b.unsentNames(g)
	if in := b.inodes[g]; in != nil && in.last() != nil {
		cs = append(cs, in.last())
	}
	return cs
}

// wait returns when the changes, and all before them in their queues, are made.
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

// hurry has the queue's next change made at once.
func (in *inode) hurry() {
	select {
	case in.wanted <- struct{}{}:
	default:
	}
	if g := in.gathered.Load(); g != nil {
		g.now()
	}
}

// lull delays a change for d, since others usually follow that can be sent with it (joinAttrs, whole). It returns early
// with false when someone waits for the change or closes the file.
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

// coalesce delays a small write for as long as further writes keep joining it, up to gatherLongest.
func (b *writeBehind) coalesce(c *change) {
	joined := func() int {
		b.mu.Lock()
		defer b.mu.Unlock()
		return len(c.dones)
	}
	for began := time.Now(); time.Since(began) < gatherLongest; {
		if before := joined(); !c.in.lull(gatherTime) || joined() == before {
			return
		}
	}
}

// end ends what begin began at that time. post is what it has left of the inode, nil if that is not known. IattWriteDelegated is
// taken from it: that is for this translator.
func (b *writeBehind) end(g fop.GFID, at uint64, post *fop.Iatt) {
	b.mu.Lock()
	defer b.mu.Unlock()
	in := b.get(g)
	in.changing--
	if post != nil {
		delegated := post.Flags&fop.IattWriteDelegated != 0
		if post.Flags &^= fop.IattWriteDelegated; delegated && in.changing == 0 && in.touched == at && post.Nlink > 0 &&
			post.Type == fop.TypeReg { // a directory changes with its names
			in.delegated, in.iatt = true, *post
		}
	}
	b.put(in)
}

// changed ends early answers about files that have got or lost a name. as are the bricks' answers to a fop that began
// at that time. They may lack writes that were on their way, and md-cache would keep an old size: so it is called back.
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

// isDelegated reports whether changes of g may be answered early, for now.
func (b *writeBehind) isDelegated(g fop.GFID) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	in, d := b.inodes[g], b.dirs[g]
	return in != nil && in.delegated || d != nil && d.top != nil
}

// buffer answers a change of g early, if that is allowed: it puts c, with so many bytes of data, into the queue. say
// makes the attributes those after the change; false: it cannot tell.
func (b *writeBehind) buffer(g fop.GFID, c *change, bytes int, say func(*fop.Iatt) bool) (pre, post fop.Iatt, ok bool) {
	for {
		b.mu.Lock()
		in := b.inodes[g]
		if in == nil || !in.mayBuffer() || b.retired {
			b.mu.Unlock()
			return pre, post, false
		}
		if len(in.queue) >= longest || steps(in.queue) >= mostSteps || in.bytes > 0 && in.bytes+bytes > window {
			first := in.queue[0]
			b.mu.Unlock()
			first.await()
			continue
		}
		pre, post = in.iatt, in.iatt
		known := say(&post)
		c.cost.Bytes = max(int64(bytes), int64(post.Blocks-pre.Blocks)*512)
		if !known || !b.account.take(b, c.cost) {
			b.mu.Unlock()
			return pre, post, false
		}
		in.iatt = post
		c.onlyCtime = c.attrs != nil && c.attrs.Valid&^(fop.SetUID|fop.SetGID) == 0 && pre.UID == post.UID &&
			pre.GID == post.GID && pre.Flags&fop.IattNoXattrs != 0 // it would remove a capability
		in.guessed = in.guessed || c.write != nil && (pre.HasHoles() || post.HasHoles())
		in.bytes += bytes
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
	if in.queue = append(in.queue, c); len(in.queue) > 1 && in.queue[0].write != nil {
		in.hurry() // no more can join it
	}
	if !in.sending {
		in.sending = true
		b.senders.Go(func() { b.sendAll(in) })
	}
}

// sendAll makes the changes in the queue on the bricks, until there is none. If one fails, those after it would damage
// what is there. So they fail, too. Example: a program writes a new file, and renames it over the old one. Without the
// data, the old one stays. Names are removed, and files closed, in any case.
func (b *writeBehind) sendAll(in *inode) {
	for {
		b.mu.Lock()
		if len(in.queue) == 0 {
			in.sending = false
			b.put(in)
			b.mu.Unlock()
			return
		}
		c := in.queue[0]
		lastWrite := len(in.queue) == 1 && c.isSmallWrite()
		b.mu.Unlock()
		if c.attrs != nil {
			in.lull(lullTime)
		} else if c.create != nil {
			in.lull(gatherTime)
		} else if lastWrite {
			b.coalesce(c)
		}
		b.mu.Lock()
		in.begun = 1
		if q, n := in.whole(); q != nil {
			c.whole, in.begun = q, n
		}
		if c.onlyCtime && len(in.queue) > 1 && in.queue[1].write != nil {
			c.make = func(context.Context) (*fop.Iatt, error) { return nil, nil }
		}
		made := slices.Clone(in.queue[:in.begun])
		err := in.failed
		b.mu.Unlock()

		post, err := c.sendInOrder(err)
		if err != nil {
			b.lose(in, made, err)
		}
		b.mu.Lock()
		in.begun = 0
		lost := in.failed
		if in.queue = slices.Delete(in.queue, 0, len(made)); len(in.queue) == 0 {
			in.failed = nil
		}
		for _, c := range made {
			in.bytes -= c.bytes
			b.contentSent(c)
			if c.write != nil {
				c.write.free()
			}
			c.before = nil // else a queue that is never empty would keep all changes that were ever in it
		}
		if len(in.queue) == 0 || post != nil && post.Flags&fop.IattWriteDelegated != 0 {
			b.endFresh(in)
		}
		guessed := in.guessed && len(in.queue) == 0
		in.guessed = in.guessed && !guessed
		switch {
		case !in.delegated || post != nil && post.Flags&fop.IattWriteDelegated == 0:
			// Without a new touched, shows would believe a lookup that has overtaken this change.
			b.clock++
			in.delegated, in.touched = false, b.clock
		case post != nil && !slices.ContainsFunc(in.queue, func(c *change) bool { return c.write != nil }):
			in.iatt.Blocks = post.Blocks
		}
		b.mu.Unlock()
		if err == nil && (guessed || c.cacheable && post.Flags&fop.IattReadDelegated == 0) { // what programs were told is not so
			b.watchers.Tell(xlator.Event{Kind: xlator.Recall, GFID: in.gfid})
		}
		for _, c := range made {
			c.tell(nil)
			c.err = lost
			close(c.done)
		}
	}
}

// sendInOrder makes the change after those that it has to wait for. failed is the error of one before it in its queue.
func (c *change) sendInOrder(failed error) (*fop.Iatt, error) {
	wait(c.before)
	if failed != nil && !c.always {
		return nil, failed
	}
	return c.make(xlator.Answered())
}

// lose tells that the bricks will never have the first changes of a queue. These are still in it then. Else a rename
// could come in between, which neither the queue nor the mount would keep from replacing another file.
func (b *writeBehind) lose(in *inode, first []*change, err error) {
	b.mu.Lock()
	b.clock++
	in.delegated, in.touched, in.failed = false, b.clock, err
	b.mu.Unlock()
	b.watchers.Tell(xlator.Event{Kind: xlator.Recall, GFID: in.gfid}) // what programs were told is not so
	for _, c := range first {
		c.tell(err)
	}
}

// tell calls the change's dones, unless that was done before.
func (c *change) tell(err error) {
	for _, f := range c.dones {
		f(err)
	}
	c.dones = nil
}

// await returns when the bricks have all changes of g that were answered until now.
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

// attributes returns an inode's attributes, if no brick has to be asked.
func (b *writeBehind) attributes(g fop.GFID) (a fop.Iatt, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	in := b.inodes[g]
	if in == nil || !in.delegated || len(in.queue) == 0 {
		return a, false
	}
	return in.iatt, true
}

// shows makes attributes that a brick has told since at what programs know. false: they may be old, and so may the rest
// of the answer. whole: there is such a rest.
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

// join adds a change to the inode's last one, if that was not begun, and one request can make both. mu is held.
func (b *writeBehind) join(in *inode, c *change) bool {
	last := in.last()
	if len(in.queue) == in.begun || !last.joinWrite(c) && !last.joinAttrs(c) {
		return false
	}
	last.dones = append(last.dones, c.dones...)
	last.cost = last.cost.Plus(c.cost)
	return true
}

// joinAttrs adds a change of attributes to one. Example: tar sets a file's times, its owner and its mode.
func (last *change) joinAttrs(c *change) bool {
	if last.attrs == nil || c.attrs == nil {
		return false
	}
	for _, b := range c.before { // else something could have to be made before that which waits for it
		if !slices.Contains(last.before, b) {
			return false
		}
	}
	last.onlyCtime = last.onlyCtime && c.onlyCtime
	old, q := last.attrs, c.attrs
	var both fop.Iatt
	old.Apply(&both)
	q.Apply(&both)
	old.Caller, old.Valid = q.Caller, old.Valid|q.Valid
	old.Mode, old.UID, old.GID, old.Atime, old.Mtime = both.Mode, both.UID, both.GID, both.Atime, both.Mtime
	return true
}

// steps is how many writes and other changes a brick has to make for cs. mu is held.
func steps(cs []*change) int {
	n := len(cs)
	for _, c := range cs {
		if c.write != nil {
			n += len(c.write.q.More)
		}
	}
	return n
}
