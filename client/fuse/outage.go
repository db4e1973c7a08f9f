package fuse

import (
	"errors"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/xlators/fop"
)

// During an outage the bridge executes a request again for as long as package recovery says (client/recovery/pause.go).
// It repeats the kernel's whole request, and not a single fop, so that it holds none of its locks during the pause. If
// an attempt may have taken effect, the next is treated like a request that the kernel has resent (resume.go).
//
// A paused request ends with EINTR if its program is being terminated. Other signals are ignored, as on a local disk.

// pauses are the requests that are waiting for an outage to end.
type pauses struct {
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

func (b *Bridge) beginPause(h gofuse.InHeader, unique uint64) *pause {
	h.Unique = unique
	t, p := &b.pauses, &pause{h: h, deadline: time.Now().Add(b.opts.OutageTimeout)}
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

// errLeft says that a request has to wait for the next process.
var errLeft = errors.New("the mount is being upgraded")

// execute executes the request q, for as long as it takes, and returns the length of the reply in out; 0: there is
// none. unique is the kernel's number for the request.
func (d *device) execute(q, out []byte, unique uint64) (int, error) {
	b, h, reply := d.bridge, headerOf(q), (*gofuse.OutHeader)(unsafe.Pointer(&out[0]))
	pacer := b.client.NewPacer()
	n, err := d.attempt(q, out)
	if n == 0 || reply.Status == 0 || !recovery.IsTransient(syscall.Errno(-reply.Status)) {
		return n, err
	}
	p, kind := b.beginPause(*h, unique), kindOf(h)
	defer b.pauses.end(p)
	for n > 0 && recovery.IsTransient(syscall.Errno(-reply.Status)) {
		switch {
		case kind == recovery.LockWait && p.isInterrupted(): // an old kernel would not tell the next process
			return replyWith(&p.h, out, syscall.EINTR), nil
		case d.left.Load():
			return 0, errLeft
		case kind != recovery.CacheFlush && p.isInterrupted():
			return replyWith(&p.h, out, syscall.EINTR), nil
		}
		switch err := pacer.Pause(b.mounted, kind, syscall.Errno(-reply.Status)); {
		case err == syscall.EINTR: // unmounted
			return 0, nil
		case err != nil:
			return replyWith(&p.h, out, err), nil
		case pacer.MayBeDone():
			markResent(h)
		}
		n, err = d.attempt(q, out)
	}
	return n, err
}

// kindOf classifies the request that begins with h.
func kindOf(h *gofuse.InHeader) recovery.RequestKind {
	switch {
	case h.Opcode == opSyncfs || h.Opcode == opDestroy:
		return recovery.FullSync
	case h.Opcode == opSetlkw:
		return recovery.LockWait
	case h.Opcode == opWrite && (*gofuse.WriteIn)(unsafe.Pointer(h)).WriteFlags&gofuse.WRITE_CACHE != 0:
		return recovery.CacheFlush
	}
	return recovery.Ordinary
}

// attempt executes a request once. Its results are those of execute.
func (d *device) attempt(q, out []byte) (int, error) {
	b, h := d.bridge, headerOf(q)
	switch h.Opcode {
	case opSyncfs: // go-fuse passes on neither of these two
		if d.page != nil { // the kernel does not ask again, and so behaves like an older one
			return replyWith(h, out, syscall.ENOSYS), nil
		}
		return replyWith(h, out, b.client.SyncFS()), nil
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
		} else if err := b.admitChange(h); err != nil {
			return replyWith(h, out, err), nil
		}
	}
	n, st := d.ps.HandleRequest([][]byte{q}, [][]byte{out})
	if !st.Ok() {
		return 0, syscall.Errno(st)
	}
	if n > 0 && (*gofuse.OutHeader)(unsafe.Pointer(&out[0])).Status == -int32(syscall.ESTALE) {
		switch h.Opcode {
		case opLookup, opRead, opWrite, opFlush: // the kernel does not repeat the call, or Lookup says when it does
		default:
			b.sentBack(h)
		}
	}
	return n, nil
}

// admit is recovery.Client.Admit for the node of a request.
func (b *Bridge) admit(h *gofuse.InHeader) error {
	head := h.NodeId
	if head == gofuse.FUSE_ROOT_ID {
		head = b.opts.Root.Head()
	}
	switch h.Opcode {
	case opReaddir, opReaddirplus, opFsyncdir, opSetattr:
		return b.client.AdmitListing(head)
	}
	return b.client.Admit(head)
}

// replyWith puts a reply without a body into out, and returns its length.
func replyWith(h *gofuse.InHeader, out []byte, err error) int {
	reply := (*gofuse.OutHeader)(unsafe.Pointer(&out[0]))
	*reply = gofuse.OutHeader{Length: uint32(unsafe.Sizeof(*reply)), Status: -int32(fop.Errno(err)), Unique: h.Unique}
	return int(reply.Length)
}
