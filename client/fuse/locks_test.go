package fuse

import (
	"context"
	"math"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A holder is an open file with a lock, on a mount that can be cut off. It stands in for write-behind, which buffers
// writes and fails to send them, and for replication, which knows whether the lock is valid.
type holder struct {
	xlator.File
	*lockSite
	fh            uint64
	offline, lost atomic.Bool
}

func newHolder(t *testing.T, flags uint32, flock bool) *holder {
	h := &holder{lockSite: newLockSite(t)}
	h.fh = h.openAs(h.n, flags, 8)
	h.File, h.b.file(h.fh).File = h.b.file(h.fh).File, h
	if flock {
		h.ok(h.flock(h.fh, 1))
	} else {
		h.ok(h.setLock(syscall.F_RDLCK))
	}
	return h
}

func (h *holder) Lk(ctx context.Context, q *fop.LkReq) (*fop.LkReply, error) {
	switch {
	case h.offline.Load():
		return nil, syscall.ENOTCONN
	case h.lost.Load():
		return nil, syscall.EBADFD
	}
	return h.File.Lk(ctx, q)
}

func (h *holder) Flush(ctx context.Context, q *fop.FlushReq) (*fop.Empty, error) {
	h.b.graph().failBuffered()
	return h.File.Flush(ctx, q)
}

func (h *holder) Close() error { return h.File.Close() }

// replayed reconnects, and returns the files once the replay is done.
func (h *holder) replayed() string {
	h.b.graph().failBuffered()
	h.offline.Store(false)
	for fop.IsHeldBack(h.b.client.SyncFS()) {
		time.Sleep(time.Millisecond)
	}
	return strings.Join(h.tree(h.a.gfid, ""), " ")
}

func (h *holder) setLock(typ uint32) gofuse.Status {
	return h.b.SetLk(nil, &gofuse.LkIn{InHeader: header(h.n), Fh: h.fh, Owner: 1,
		Lk: gofuse.FileLock{Typ: typ, End: math.MaxInt64}})
}

func (h *holder) close() gofuse.Status {
	return h.b.Flush(nil, &gofuse.FlushIn{InHeader: header(h.n), Fh: h.fh, LockOwner: 1})
}

func (h *holder) ftruncate() gofuse.Status {
	in := &gofuse.SetAttrIn{}
	in.InHeader, in.Valid, in.Fh = header(h.n), gofuse.FATTR_SIZE|gofuse.FATTR_FH, h.fh
	return h.b.SetAttr(nil, in, &gofuse.AttrOut{})
}

// A write that was buffered under a lock reaches its file only if the lock is still valid.
func TestReplayUnderLock(t *testing.T) {
	for lost, want := range map[bool]string{false: "f=ours", true: "f!=ours f="} {
		h := newHolder(t, syscall.O_RDWR, false)
		h.b.leaveWrite(h.n, 0, "ours")
		h.lost.Store(lost)
		if got := h.replayed(); got != want || h.b.isUntold(h.n) != lost {
			t.Errorf("lock lost: %v: the files are %q, want %q, and an error only if it was", lost, got, want)
		}
	}
}

// The next holder must see the writes, so the lock stays until they have arrived.
func TestLockStaysWithUnsentWrites(t *testing.T) {
	unlock := func(h *holder) gofuse.Status { return h.setLock(syscall.F_UNLCK) }
	for name, c := range map[string]struct {
		flags  uint32
		flock  bool
		giveUp func(*holder) gofuse.Status
	}{
		"unlock":                  {syscall.O_RDWR, false, unlock},
		"close":                   {syscall.O_RDWR, false, (*holder).close},
		"close a reader":          {syscall.O_RDONLY, false, (*holder).close},
		"close a reader of flock": {syscall.O_RDONLY, true, (*holder).close},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHolder(t, c.flags, c.flock)
			h.b.leaveWrite(h.n, 0, "ours")
			h.offline.Store(true)
			if st := c.giveUp(h); !fop.IsHeldBack(syscall.Errno(st)) || h.b.locks.Count(h.n.gfid) == 0 {
				t.Errorf("during the outage: %v, and the locks are %v", st, h.b.locks.On(h.n.gfid))
			}
			if got := h.replayed(); got != "f=ours" {
				t.Errorf("the files are %q", got)
			}
			h.ok(c.giveUp(h))
		})
	}
}

// A release cannot wait for an outage to end. Another program may have the lock by the time that the writes are sent.
func TestReleaseWithUnsentWrites(t *testing.T) {
	h := newHolder(t, syscall.O_RDWR, true)
	h.b.leaveWrite(h.n, 0, "ours")
	h.offline.Store(true)
	h.release(h.fh, 1)
	if got := h.replayed(); got != "f!=ours f=" {
		t.Errorf("the files are %q, want a conflict file", got)
	}
}

func TestUnlockReportsLostWrite(t *testing.T) {
	h := newHolder(t, syscall.O_RDWR, false)
	h.b.lose(h.n, syscall.EIO)
	if st := h.setLock(syscall.F_UNLCK); st != gofuse.EIO {
		t.Errorf("unlock: %v, want EIO", st)
	}
}

func TestFtruncateNeedsItsLock(t *testing.T) {
	h := newHolder(t, syscall.O_RDWR, false)
	h.ok(h.ftruncate())
	h.another(h.n, "theirs")
	h.lost.Store(true)
	if st, got := h.ftruncate(), h.contentOf(h.a, "f"); st != gofuse.Status(syscall.EBADFD) || got != "theirs" {
		t.Errorf("ftruncate: %v, and the file has %q; want EBADFD", st, got)
	}
}

// A program that has lost its lock takes it anew. Its writes are buffered again from then on.
func TestNewLockEndsLoss(t *testing.T) {
	h := newHolder(t, syscall.O_RDWR, false)
	h.lost.Store(true)
	h.ftruncate()
	h.setLock(syscall.F_UNLCK)
	h.lost.Store(false)
	h.ok(h.setLock(syscall.F_WRLCK))
	if h.b.file(h.fh).lostLock.Load() {
		t.Error("the lock still counts as lost")
	}
}

// The kernel writes a mapping back through any descriptor that has mapped the file, not just the one with the lock.
func TestMappingNeedsItsLock(t *testing.T) {
	h := newHolder(t, syscall.O_RDWR, false)
	in := &gofuse.WriteIn{InHeader: header(h.n), Fh: h.openAs(h.n, syscall.O_RDWR, 10), WriteFlags: gofuse.WRITE_CACHE}
	writeBack := func() gofuse.Status {
		_, st := h.b.Write(nil, in, []byte("ours"))
		return st
	}
	h.lost.Store(true)
	h.ok(writeBack()) // a reader's lock protects no write
	h.lost.Store(false)
	h.ok(h.setLock(syscall.F_WRLCK))
	h.ok(writeBack())
	h.another(h.n, "theirs")
	h.lost.Store(true)
	if st, got := writeBack(), h.contentOf(h.a, "f"); st != gofuse.Status(syscall.EBADFD) || got != "theirs" {
		t.Errorf("write-back: %v, and the file has %q; want EBADFD", st, got)
	}
}
