package fuse

import (
	"maps"
	"sync"
	"syscall"
	"time"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// The kernel keeps attributes and data. What another client changed, or this mount in a way that the kernel does not
// see, it has to forget. All that tells it so is here.

// invalidateAttrs has the kernel forget the attributes of a node. It reports whether the kernel knows the node.
func (b *Bridge) invalidateAttrs(id uint64) bool { return b.invalidate(id, -1, 0) != syscall.ENOENT }

// invalidateAll has the kernel write what programs changed in a node's pages, and forget these, all others and the
// attributes. It waits for reads and writes of the node that the kernel is waiting for.
func (b *Bridge) invalidateAll(id uint64) { b.invalidate(id, 0, 0) }

// placeWait is how long a write may wait for pages while most of the kernel's places are taken by such writes.
const placeWait = time.Second

// dropWritten has the kernel forget a range of n before a write that went past its cache is answered.
//
// Asynchronous writes and readahead share the places of MountOptions.MaxBackground. A reader locks its pages and then
// waits for a place. If writes that wait for these pages had all places, the mount would hang. So half of them give
// their places up after a while, and their notices go on.
func (b *Bridge) dropWritten(n *node, off, length int64) {
	defer b.dropping.Add(-1)
	if b.dropping.Add(1) <= b.places/2 {
		b.invalidate(n.id, off, length)
	} else {
		b.invalidateWithin(placeWait, n, off, length)
	}
}

// refusalWait is how long the error of a write may wait for its pages to be dropped.
const refusalWait = 20 * time.Millisecond

// dropRefused has the kernel forget the range of a write that has failed. It copies the data into its cache before it
// asks us, and some versions go on serving it after an error. A page that the kernel keeps locked until it has our
// answer is dropped right afterwards.
func (b *Bridge) dropRefused(in *gofuse.WriteIn) {
	switch h := b.file(in.Fh); {
	case h == nil:
	case in.WriteFlags&gofuse.WRITE_CACHE != 0: // of a mapping, whose pages the next open drops
		h.node.mixed.Store(true)
	case !h.uncached && in.Flags&syscall.O_DIRECT == 0:
		h.node.mixed.Store(true)
		b.invalidateWithin(refusalWait, h.node, int64(in.Offset), int64(in.Size))
	}
}

// invalidateWithin has the kernel forget a range of n, and waits for that only up to a limit.
func (b *Bridge) invalidateWithin(limit time.Duration, n *node, off, length int64) {
	done := make(chan struct{})
	b.wg.Go(func() {
		defer close(done)
		b.invalidate(n.id, off, length)
	})
	select {
	case <-done:
	case <-time.After(limit):
	}
}

// invalidate is device.invalidate, or nothing before there is a device.
func (b *Bridge) invalidate(id uint64, off, length int64) error {
	if d := b.device.Load(); d != nil {
		return d.invalidate(id, off, length)
	}
	return nil
}

const (
	// forgetBatch is how many forgotten inodes the bricks are told of in one message.
	forgetBatch = 1024
	forgetDelay = time.Second
)

// noticeQueue holds notices that cannot be sent where the reason for them is found, as that must not wait. The kernel
// is told of inodes that other clients changed, and the bricks of inodes that the kernel forgot.
type noticeQueue struct {
	mu      sync.Mutex
	closed  bool
	forgets []fop.GFID
	invalid map[fop.GFID]struct{}
	wake    chan struct{} // has a value when there is something to do; closed by close
}

func (q *noticeQueue) init() {
	q.invalid = map[fop.GFID]struct{}{}
	q.wake = make(chan struct{}, 1)
}

func (q *noticeQueue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.closed {
		q.closed = true
		close(q.wake)
	}
}

func (q *noticeQueue) addForgotten(g fop.GFID) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.forgets = append(q.forgets, g)
	if len(q.forgets) >= forgetBatch {
		q.signal()
	}
}

func (q *noticeQueue) addInvalid(g fop.GFID) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.invalid[g] = struct{}{}
	q.signal()
}

// signal is called with mu held.
func (q *noticeQueue) signal() {
	if q.closed {
		return
	}
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

func (q *noticeQueue) take() (forgets []fop.GFID, invalid map[fop.GFID]struct{}) {
	q.mu.Lock()
	defer q.mu.Unlock()
	forgets, invalid = q.forgets, q.invalid
	q.forgets, q.invalid = nil, map[fop.GFID]struct{}{}
	return forgets, invalid
}

// event is told by the translators below, and must not block.
func (b *Bridge) event(e xlator.Event) {
	if e.Kind != xlator.Invalidate && e.Kind != xlator.Recall {
		return
	}
	if n := b.nodes.find(e.GFID); n != nil && e.Kind == xlator.Recall {
		b.expireSubdirs(n, e.Before)
	} else if n != nil {
		n.stale()
		n.mixed.Store(true) // an open, or a lock, does not wait for the notice
		b.notices.addInvalid(e.GFID)
	}
}

// expiryWait is how long another client's change of a directory waits for the kernel to let names in it expire.
const expiryWait = 50 * time.Millisecond

// expireSubdirs has the kernel look up the subdirectories of dir before it next follows their names. A program can
// enter a directory, or open it with O_PATH as cp and mv do, without a request that the bridge could send back.
//
// The kernel locks dir for that. A request may hold the lock while it waits for the other client, so the recall, which
// waits for before, does not wait long.
func (b *Bridge) expireSubdirs(dir *node, before *sync.WaitGroup) {
	d, subdirs := b.device.Load(), b.names.keptSubdirs(dir)
	if len(subdirs) == 0 || d == nil || !d.expiresNames() {
		return
	}
	b.notices.mu.Lock()
	defer b.notices.mu.Unlock()
	if b.notices.closed { // Close is waiting for b.wg
		return
	}
	done := make(chan struct{})
	b.wg.Go(func() {
		defer close(done)
		for _, c := range subdirs {
			d.expire(dir.id, c.at.name)
		}
	})
	if before != nil {
		before.Go(func() {
			select {
			case <-done:
			case <-time.After(expiryWait):
			}
		})
	}
}

// sendNotices delivers what is queued until the queue is closed, and does what is due each second.
func (b *Bridge) sendNotices() {
	tick := time.NewTicker(forgetDelay)
	defer tick.Stop()
	waiting := map[fop.GFID]struct{}{} // for notify
	for open := true; open; {
		select {
		case _, open = <-b.notices.wake:
		case <-tick.C:
			b.writeAccesses()
			b.pins.expire(pinLasts)
			b.retries.expire(b.names.now() - retryLasts)
			maps.DeleteFunc(waiting, func(gfid fop.GFID, _ struct{}) bool { return b.notify(gfid) })
		}
		forgets, invalid := b.notices.take()
		for len(forgets) > 0 {
			n := min(len(forgets), forgetBatch)
			// a hint
			b.top.Forget(background, &fop.ForgetReq{Req: fop.OwnRequest(),
				GFIDs: forgets[:n]})
			forgets = forgets[n:]
		}
		for gfid := range invalid {
			if open && !b.notify(gfid) {
				waiting[gfid] = struct{}{}
			}
		}
	}
}

// sizeSettles is how long the kernel may take to note a size that it was told: the program that asked has to run.
const sizeSettles = time.Second

// notify has the kernel forget an inode. false: that has to be tried later.
//
// The kernel drops attributes that a notice overtakes, and goes on with the size that it had. A program that has just
// got a lock would read a file that is too short. So the notice waits while the kernel learns a new size. That is safe:
// with a new size the kernel drops its pages anyway.
func (b *Bridge) notify(gfid fop.GFID) bool {
	n := b.nodes.find(gfid)
	if n == nil {
		return true
	}
	n.renewing.Lock()
	defer n.renewing.Unlock()
	n.mu.Lock()
	learns := time.Since(n.resized) < sizeSettles
	n.mu.Unlock()
	if !learns {
		b.invalidateAll(n.id)
	}
	return !learns
}
