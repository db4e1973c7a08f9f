package fuse

import (
	"cmp"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// An outage pauses programs instead of failing them. A request that finds no quorum, or that must not overtake a
// retained change (journal.go), is executed again until it has a real answer. The bricks may have carried out an
// attempt whose reply was lost, so it is then treated like a request that the kernel has resent after a crash
// (resume.go).
//
// A paused request ends with:
//
//   - ENOTCONN after Options.OutageTimeout, unless the mount is hard. From then on, new requests fail without waiting,
//     until a brick connects or disconnects. Otherwise one dead replica set would cost "ls -l" that time for each file.
//   - ENOTCONN at once if the bricks refuse this client.
//   - EINTR if its program is being terminated. Other signals are ignored, as on a local disk.
//
// There is no timeout where it would lose acknowledged data: for the kernel's own write-back, and for a barrier that is
// waiting for the journal.

// The time between two attempts doubles from the first of these to the second.
const shortestPause, longestPause = 5 * time.Millisecond, 200 * time.Millisecond

// Connections follows a mount's connections to bricks, over all the graphs that it has in its life. The zero value is
// ready, and it is safe for concurrent use.
type Connections struct {
	mu    sync.Mutex                   // serializes changes of state
	state atomic.Pointer[connectivity] // nil: no connection is followed
}

type connectivity struct {
	changes   uint64 // counts connects and disconnects
	connected int
	most      int       // the highest that connected has been
	since     time.Time // when connected last rose from 0
	refused   bool      // a brick has refused this client, and none has admitted it since
}

// Follow adds the client of one brick.
func (c *Connections) Follow(brick xlator.Xlator) {
	up := false // guarded by c.mu
	brick.Watch(func(e xlator.Event) {
		if e.Kind != xlator.ChildUp && e.Kind != xlator.ChildDown {
			return
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		var s connectivity
		if old := c.state.Load(); old != nil {
			s = *old
		}
		if e.Kind == xlator.ChildUp && !up {
			if s.connected++; s.connected == 1 {
				s.since = time.Now()
			}
			s.changes, s.most, s.refused = s.changes+1, max(s.most, s.connected), false
		} else if e.Kind == xlator.ChildDown && up {
			s.changes, s.connected = s.changes+1, s.connected-1
		}
		up, s.refused = e.Kind == xlator.ChildUp, s.refused || e.Refused
		c.state.Store(&s)
	})
}

// now returns the current state. If nothing is known, it assumes that requests can reach a brick.
func (c *Connections) now() connectivity {
	if s := c.state.Load(); s != nil {
		return *s
	}
	return connectivity{connected: 1}
}

// reconnectTime is how far apart the bricks may be reconnected when the network has come back.
const reconnectTime = 1100 * time.Millisecond

// awaitStragglers waits for the remaining bricks right after an outage. Work that resumed without them would have to be
// healed, and listings would lack their files.
func (c *Connections) awaitStragglers() {
	for s := c.now(); c.now().connected < s.most && time.Since(s.since) < reconnectTime; {
		time.Sleep(shortestPause)
	}
}

// pauses are the requests that are waiting for an outage to end.
type pauses struct {
	// expired is connectivity.changes plus one when a request last timed out.
	expired atomic.Uint64

	mu      sync.Mutex        // guards the fields below
	waiting map[uint64]*pause // by request number
	// signalled are the numbers of the last requests whose programs got a signal. The kernel says so only once, which
	// may be during the first attempt.
	signalled [256]uint64
	next      uint8 // the oldest of signalled
}

// A pause is the state of one such request.
type pause struct {
	h         gofuse.InHeader
	deadline  time.Time
	signalled atomic.Bool
}

func (b *Bridge) beginPause(h *gofuse.InHeader) *pause {
	t, p := &b.pauses, &pause{h: *h, deadline: time.Now().Add(b.opts.OutageTimeout)}
	t.mu.Lock()
	defer t.mu.Unlock()
	p.signalled.Store(slices.Contains(t.signalled[:], h.Unique))
	t.waiting[h.Unique] = p
	return p
}

func (t *pauses) end(p *pause) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.waiting, p.h.Unique)
}

// interrupt handles FUSE_INTERRUPT for a request. If it returns false, go-fuse has to see the message too, since that
// is how a wait for a lock is cancelled.
func (t *pauses) interrupt(unique uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.waiting[unique]
	if p == nil {
		t.signalled[t.next] = unique
		t.next++
		return false
	}
	p.signalled.Store(true)
	return p.h.Opcode != opSetlkw
}

// isInterrupted reports whether the request's program wants to stop waiting. The kernel does not say which signal has
// arrived, so we look. For a program that we cannot see (one in another PID namespace, or umount, whose request has no
// PID), any signal counts, but only when a soft mount would have given up anyway.
func (p *pause) isInterrupted() bool {
	if p.h.Opcode == opSetlkw {
		return p.signalled.Load()
	}
	status, err := statusOf(p.h.Pid)
	if err != nil {
		return p.signalled.Load() && time.Now().After(p.deadline)
	}
	mask := func(name string) uint64 {
		m, _ := strconv.ParseUint(statusLine(status, name), 16, 64)
		return m
	}
	const terminating = 1<<(syscall.SIGHUP-1) | 1<<(syscall.SIGINT-1) | 1<<(syscall.SIGQUIT-1) |
		1<<(syscall.SIGKILL-1) | 1<<(syscall.SIGTERM-1)
	// Daemons catch SIGHUP in order to reload their configuration.
	ignored := mask("SigBlk") | mask("SigCgt")&(1<<(syscall.SIGHUP-1))
	return (mask("SigPnd")|mask("ShdPnd"))&^ignored&terminating != 0
}

// isTransient reports whether a request that has failed with err is to be paused.
func isTransient(err error) bool { return fop.IsDown(err) || fop.IsFenced(err) }

// execute executes the request q, for as long as it takes, and returns the length of the reply in out; 0: there is
// none.
func (d *device) execute(q, out []byte) (int, error) {
	b, h, reply := d.bridge, (*gofuse.InHeader)(unsafe.Pointer(&q[0])), (*gofuse.OutHeader)(unsafe.Pointer(&out[0]))
	before := b.opts.Connections.now()
	n, err := d.attempt(q, out)
	if n == 0 || reply.Status == 0 || !isTransient(syscall.Errno(-reply.Status)) {
		return n, err
	}
	p, hopeless := b.beginPause(h), b.pauses.expired.Load() == b.opts.Connections.now().changes+1
	defer b.pauses.end(p)
	isWriteBack := h.Opcode == opWrite && (*gofuse.WriteIn)(unsafe.Pointer(h)).WriteFlags&gofuse.WRITE_CACHE != 0
	for wait := shortestPause; n > 0 && isTransient(syscall.Errno(-reply.Status)); wait = min(2*wait, longestPause) {
		fenced, now := fop.IsFenced(syscall.Errno(-reply.Status)), b.opts.Connections.now()
		mayBeDone := !fenced && (before.connected > 0 || before.changes != now.changes)
		if mayBeDone && h.Opcode != opSetlkw { // go-fuse finds a wait for a lock by its number
			h.Unique |= resentBit
		}
		switch {
		case d.left.Load():
			return 0, nil // the kernel will resend it to the next process
		case !isWriteBack && p.isInterrupted():
			return replyWith(&p.h, out, syscall.EINTR), nil
		case fenced && (b.journal.isFenced() || b.journal.holds.Load() == nil): // this may not be an outage at all
		case fenced && (h.Opcode == opSyncfs || h.Opcode == opDestroy):
		case now.refused && now.connected == 0:
			return replyWith(&p.h, out, syscall.ENOTCONN), nil
		case b.opts.Hard || isWriteBack && b.opts.OutageTimeout > 0:
		case fenced && wait < longestPause: // the fence may have stopped it for another file's sake
		case hopeless || time.Now().After(p.deadline):
			if b.pauses.expired.Swap(now.changes+1) != now.changes+1 {
				b.log.Error("the bricks are still unreachable; calls that need them now fail with ENOTCONN",
					"outage-timeout", b.opts.OutageTimeout)
			}
			return replyWith(&p.h, out, syscall.ENOTCONN), nil
		}
		select {
		case <-b.mounted.Done():
			return 0, nil
		case <-time.After(wait):
		}
		b.opts.Connections.awaitStragglers()
		before = b.opts.Connections.now()
		n, err = d.attempt(q, out)
	}
	reply.Unique = p.h.Unique
	return n, err
}

// attempt executes a request once. Its results are those of execute.
func (d *device) attempt(q, out []byte) (int, error) {
	b, h := d.bridge, (*gofuse.InHeader)(unsafe.Pointer(&q[0]))
	switch h.Opcode {
	case opSyncfs: // go-fuse passes on neither of these two
		return replyWith(h, out, b.syncFS()), nil
	case opDestroy:
		return replyWith(h, out, b.destroy()), nil
	case opInterrupt:
		if b.pauses.interrupt((*gofuse.InterruptIn)(unsafe.Pointer(h)).Unique) {
			return 0, nil
		}
	case opInit, opForget, opBatchForget, opRelease, opReleasedir: // they cannot fail
	case opFlush: // it waits only if the file is open for writing, or locked
	default:
		if err := b.admit(h); err != nil {
			return replyWith(h, out, err), nil
		}
	}
	n, st := d.ps.HandleRequest([][]byte{q}, [][]byte{out})
	if !st.Ok() {
		return 0, syscall.Errno(st)
	}
	return n, nil
}

// admit is journal.admit for the node of a request.
func (b *Bridge) admit(h *gofuse.InHeader) error {
	head := h.NodeId
	if head == gofuse.FUSE_ROOT_ID {
		head = b.opts.Root.Head()
	}
	err := b.journal.admit(head)
	switch h.Opcode {
	case opReaddir, opReaddirplus, opFsyncdir, opSetattr: // a replayed name would undo a new mtime of its directory
		return cmp.Or(err, b.journal.holds.Load().onListing(head))
	}
	return err
}

// replyWith puts a reply without a body into out, and returns its length.
func replyWith(h *gofuse.InHeader, out []byte, err error) int {
	reply := (*gofuse.OutHeader)(unsafe.Pointer(&out[0]))
	*reply = gofuse.OutHeader{Length: uint32(unsafe.Sizeof(*reply)), Status: -int32(fop.Errno(err)), Unique: h.Unique}
	return int(reply.Length)
}
