package fuse

import (
	"context"
	"maps"
	"math"
	"slices"
	"sync"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	gofuse "github.com/hanwen/go-fuse/v2/fuse"
)

// A flock ends with the release of its file, and close(2) does not wait for that. A program's next flock would be
// refused for a lock that it has given up. So a request waits for the releases that are under way.
//
// The kernel makes a flock's owner of the file's address, which the next open file often gets. A late release would
// take that file's lock away. So a release unlocks only if no other file has been used with its owner since.

// flocks orders the flock requests of a node and its releases. Releases do not wait for each other: each has one of the
// few places that the kernel needs for reading, too.
type flocks struct {
	mu        sync.Mutex
	files     map[uint64]uint64        // guarded by mu: by owner, the file that it was used with last
	releasing map[uint64]chan struct{} // guarded by mu: by file; closed when its flock is gone
	releases  uint64                   // guarded by mu: how many have begun
}

// claim says that owner is the file fh now. It waits for the releases under way, and returns how many have begun.
func (f *flocks) claim(owner, fh uint64) uint64 {
	f.mu.Lock()
	if f.files == nil {
		f.files = map[uint64]uint64{}
	}
	f.files[owner] = fh
	begun, releasing := f.releases, slices.Collect(maps.Values(f.releasing))
	f.mu.Unlock()
	for _, done := range releasing {
		<-done
	}
	return begun
}

// release calls unlock, unless owner is another file than fh by now.
func (f *flocks) release(owner, fh uint64, unlock func()) {
	f.mu.Lock()
	if last, ok := f.files[owner]; ok && last != fh {
		f.mu.Unlock()
		return
	}
	if f.releasing == nil {
		f.releasing = map[uint64]chan struct{}{}
	}
	done := make(chan struct{})
	delete(f.files, owner)
	f.releasing[fh] = done
	f.releases++
	f.mu.Unlock()
	defer func() {
		f.mu.Lock()
		delete(f.releasing, fh)
		f.mu.Unlock()
		close(done)
	}()
	unlock()
}

// lk sends a request that changes locks through the file h, whose number is fh.
func (h *fileHandle) lk(ctx context.Context, fh uint64, q *fop.LkReq) (*fop.LkReply, error) {
	if !q.Flock {
		return h.File.Lk(ctx, q)
	}
	begun := h.node.flocks.claim(uint64(q.Owner), fh)
	r, err := h.File.Lk(ctx, q)
	if fop.Errno(err) == syscall.EAGAIN && h.node.flocks.claim(uint64(q.Owner), fh) != begun {
		return h.File.Lk(ctx, q) // it may have overtaken a release that the kernel sent before it
	}
	return r, err
}

// releaseFlock gives up the flock of a file that is released.
func (b *Bridge) releaseFlock(h *fileHandle, in *gofuse.ReleaseIn) {
	b.programs.unlocked(in.Fh)
	h.node.flocks.release(in.LockOwner, in.Fh, func() {
		q := &fop.LkReq{Req: b.req(&in.InHeader), Cmd: fop.LkSet, Type: fop.LkUnlock, Owner: fop.LkOwner(in.LockOwner),
			End: math.MaxInt64, Flock: true}
		b.writeBack(h.node, lockHolder{in.LockOwner, true}, q)
		h.File.Lk(background, q)
	})
}
