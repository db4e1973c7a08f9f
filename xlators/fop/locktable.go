package fop

import (
	"maps"
	"math"
	"slices"
	"sync"
)

// HeldLock is a granted POSIX or flock lock, as the request that would take it again.
type HeldLock struct {
	Handle uint64 // of the file it was taken through
	LkReq
}

// LockTable remembers which locks programs hold, so that a client can reclaim them after a reconnect. They are kept by
// inode: an owner may unlock through another file than it locked through. The zero value is ready; safe for concurrent
// use.
type LockTable struct {
	mu     sync.Mutex
	inodes map[GFID][]HeldLock // guarded by mu; no empty slices, and their elements never change
}

// Record notes that q succeeded on the file handle of gfid: a lock replaces what its
// owner had in that range, an unlock removes it.
func (t *LockTable) Record(gfid GFID, handle uint64, q *LkReq) {
	t.mu.Lock()
	defer t.mu.Unlock()
	left := t.inodes[gfid]
	for i := range left {
		if left[i].isReplacedBy(q) {
			left = without(left, q)
			break
		}
	}
	if q.Type != LkUnlock {
		held := HeldLock{Handle: handle, LkReq: *q}
		held.Req, held.Reclaim, held.Listing = Req{}, false, 0
		left = append(left, held)
	}
	t.set(gfid, left)
}

// isReplacedBy reports whether q concerns any part of h.
func (h *HeldLock) isReplacedBy(q *LkReq) bool {
	return h.Start <= q.End && h.End >= q.Start && h.Owner == q.Owner && h.Flock == q.Flock
}

// without returns a copy of held that lacks what q replaces.
func without(held []HeldLock, q *LkReq) []HeldLock {
	left := make([]HeldLock, 0, len(held)+2)
	for _, h := range held {
		if !h.isReplacedBy(q) {
			left = append(left, h)
			continue
		}
		if h.Start < q.Start {
			before := h
			before.End = q.Start - 1
			left = append(left, before)
		}
		if h.End > q.End && q.End < math.MaxInt64 {
			after := h
			after.Start = q.End + 1
			left = append(left, after)
		}
	}
	return left
}

// Flush notes that the POSIX locks of owner are gone.
func (t *LockTable) Flush(gfid GFID, owner LkOwner) {
	t.filter(gfid, func(h *HeldLock) bool { return h.Flock || h.Owner != owner })
}

// Close notes that the locks taken through handle are gone.
func (t *LockTable) Close(gfid GFID, handle uint64) {
	t.filter(gfid, func(h *HeldLock) bool { return h.Handle != handle })
}

func (t *LockTable) filter(gfid GFID, keep func(*HeldLock) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	held := t.inodes[gfid]
	if len(held) == 0 {
		return
	}
	var left []HeldLock
	for i := range held {
		if keep(&held[i]) {
			left = append(left, held[i])
		}
	}
	t.set(gfid, left)
}

func (t *LockTable) set(gfid GFID, held []HeldLock) {
	if len(held) == 0 {
		delete(t.inodes, gfid)
		return
	}
	if t.inodes == nil {
		t.inodes = map[GFID][]HeldLock{}
	}
	t.inodes[gfid] = held
}

// Of returns the locks held through handle.
func (t *LockTable) Of(gfid GFID, handle uint64) []LkReq {
	t.mu.Lock()
	defer t.mu.Unlock()
	var out []LkReq
	for _, h := range t.inodes[gfid] {
		if h.Handle == handle {
			out = append(out, h.LkReq)
		}
	}
	return out
}

// On returns all locks of an inode.
func (t *LockTable) On(gfid GFID) []HeldLock { return slices.Clone(t.View(gfid)) }

// View is On without a copy, since a file may have thousands of locks. The caller must not change the result.
func (t *LockTable) View(gfid GFID) []HeldLock {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clip(t.inodes[gfid])
}

// Inodes returns those that have locks, in no order.
func (t *LockTable) Inodes() []GFID {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Keys(t.inodes))
}
