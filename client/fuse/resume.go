package fuse

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// When the process of a mount dies, another one takes the kernel's connection up (Bridge.Resume). Programs notice a
// pause:
//
//   - Files and directories that were open are opened again by GFID, when they are used or soon. Their locks are taken
//     again.
//   - Node ids are found again on the bricks (Bridge.nodeOf).
//   - The names that the kernel has cached are still checked (resume_names.go).
//   - Listings go on (resume_listing.go).
//   - The kernel sends the requests again that were not answered. The bricks may have done them already.
//
// Package recovery sees to it that such a request takes effect once (client/recovery/repeat.go). For an open or
// opendir, what the earlier process opened is closed first (closeUnanswered).
//
// The kernel does not send the kinds of fallocate(2) that move data.

// resentBit is FUSE_UNIQUE_RESEND: the kernel had sent this request to an earlier process. We also set it ourselves
// when we repeat a request after an outage (outage.go) or a live upgrade (upgrade.go).
const resentBit = 1 << 63

// unopened is a file or directory that an earlier process had open, and that is not open again yet.
type unopened struct {
	recovery.Opened
	opening sync.Mutex
}

// unopenedTable has them by number.
type unopenedTable struct {
	mu      sync.Mutex
	left    map[uint64]*unopened  // guarded by mu
	numbers map[fop.GFID][]uint64 // guarded by mu: of all that the last process had open
}

func (l *unopenedTable) get(number uint64) *unopened {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.left[number]
}

func (l *unopenedTable) drop(number uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.left, number)
}

// restoreState reads what the last process left.
func (b *Bridge) restoreState() {
	b.resumed = true
	b.nodes.clock.Add(1) // the previous process may have left changes unsynced
	b.client.BeginReclaims()
	b.names.inherit(b.nodes.ensure)
	open, locks := b.memory.Left()
	b.unopened.left, b.unopened.numbers = map[uint64]*unopened{}, map[fop.GFID][]uint64{}
	for _, r := range open {
		b.unopened.numbers[r.GFID] = append(b.unopened.numbers[r.GFID], r.Number)
		b.unopened.left[r.Number] = &unopened{Opened: r}
	}
	for g, held := range locks {
		for _, l := range held {
			b.locks.Record(g, l.Handle, &l.LkReq)
		}
		// If that process died in the middle of a change, its records overlap.
		b.memory.ChangeLocks(g, func() fop.LockChange { return fop.LockChange{Added: b.locks.On(g), Removed: held} })
		b.client.NoteLocks(g, &b.locks)
	}
}

const (
	// reopening is how many files are opened again at once. Files without a name, and locks, last only for the bricks'
	// grace period.
	reopening = 32
	// reopenPause is how long what could not be opened again waits for its bricks.
	reopenPause = 200 * time.Millisecond
)

// reopenAll opens what is left, that with locks first: others may want them. It returns when all is open.
func (b *Bridge) reopenAll() {
	reclaimed := sync.OnceFunc(func() { b.memory.AddLockDoubts(-1) }) // see BeginReclaims
	for {
		b.unopened.mu.Lock()
		var first, then []uint64
		for number, l := range b.unopened.left {
			if b.locks.CountOf(l.GFID, number) > 0 {
				first = append(first, number)
			} else {
				then = append(then, number)
			}
		}
		b.unopened.mu.Unlock()
		if len(first)+len(then) == 0 {
			reclaimed()
			return
		}
		var wg sync.WaitGroup
		gate := make(chan struct{}, reopening)
		for _, number := range append(first, then...) {
			if b.mounted.Err() != nil {
				break
			}
			gate <- struct{}{}
			wg.Go(func() {
				b.reopen(number)
				<-gate
			})
		}
		wg.Wait()
		if !slices.ContainsFunc(first, func(number uint64) bool { return b.unopened.get(number) != nil }) {
			reclaimed()
		}
		select {
		case <-b.mounted.Done():
			return
		case <-time.After(reopenPause):
		}
	}
}

// isOpen reports whether a program has the inode g open.
func (b *Bridge) isOpen(g fop.GFID) bool {
	b.unopened.mu.Lock()
	inherited := slices.ContainsFunc(b.unopened.numbers[g], func(n uint64) bool { return b.unopened.left[n] != nil })
	b.unopened.mu.Unlock()
	return inherited || b.files.find(func(h *fileHandle) bool { return h.node.gfid == g }) != nil
}

// reopenOf makes sure that the bricks have an inode open for each program that does, before the replay removes its last
// name. That may not be so if the previous process opened it, or if it was the replay that created it.
func (b *Bridge) reopenOf(g fop.GFID) {
	b.unopened.mu.Lock()
	numbers := b.unopened.numbers[g]
	b.unopened.mu.Unlock()
	for _, number := range numbers {
		b.reopen(number)
	}
	if h := b.files.find(func(h *fileHandle) bool {
		return h.node.gfid == g && h.Flags&flagMade != 0 && h.borrowed.TryRLock()
	}); h != nil {
		defer h.borrowed.RUnlock()
		h.File.Flush(background, &fop.FlushReq{Req: fop.Req{Caller: &fop.Caller{}}}) // any use opens it
	}
}

// reopen opens what the last process had open under a number, if it is not open yet. An error is one of the bricks,
// which may be back later.
func (b *Bridge) reopen(number uint64) error {
	l := b.unopened.get(number)
	if l == nil {
		return nil
	}
	l.opening.Lock()
	defer l.opening.Unlock()
	if b.unopened.get(number) != l {
		return nil
	}
	n, held := b.nodes.ensure(l.GFID), b.client.Admit(l.GFID.Head())
	// An inode that does not exist may still be waiting for the replay to create it.
	isTooEarly := func(err error) bool { return fop.IsDown(err) || fop.IsGone(err) && held != nil }
	if l.IsDir {
		q := fop.OwnRequest() // the program that opened it was let in
		r, err := b.top.Opendir(background, &fop.OpendirReq{Req: q, GFID: l.GFID})
		if isTooEarly(err) {
			return cmp.Or(held, err)
		}
		if err == nil {
			b.dirs.put(number, &dirHandle{node: n, dir: r.Dir, progress: listingProgress{inherited: unknownCount}})
		}
	} else {
		f, err := b.reopenFile(n, l)
		if isTooEarly(err) {
			return cmp.Or(held, err)
		}
		if err != nil {
			b.log.Warn("cannot recover an open file", "gfid", l.GFID.String(), "reason", err)
			f = lostFile{err} // the program gets the error at the next use
		}
		n.mapsWith(l.Flags)
		n.cached.Store(true) // the kernel may have pages from the last process
		n.mixed.Store(true)  // of any version
		h := newHandle(n, f, l.Flags)
		h.uncached = b.bypassesCache(l.Flags)
		b.files.put(number, h)
	}
	b.unopened.drop(number)
	return nil
}

// reopenFile opens a file and reclaims its locks. If one is lost, the file fails until its program has unlocked.
func (b *Bridge) reopenFile(n *node, l *unopened) (xlator.File, error) {
	var held []fop.LkReq // stays empty if the file cannot be opened
	f, err := xlator.Reopen(background, b.top.Open, l.GFID, b.openFlags(l.Flags), func() []fop.LkReq {
		held = b.locks.Of(l.GFID, l.Number)
		for i := range held {
			held[i].Listing = b.client.InheritedListing()
		}
		return held
	})
	if err != nil && !fop.IsDown(err) {
		b.memory.AddLockDoubts(b.locks.CountOf(l.GFID, l.Number))
	}
	if err != nil && len(held) > 0 && !fop.IsDown(err) {
		b.log.Warn("a lock on an open file was lost", "gfid", l.GFID.String(), "reason", err)
		f, err = xlator.Reopen(background, b.top.Open, l.GFID, b.openFlags(l.Flags), nil)
		f = &lostLocksFile{File: f, isHeld: func() bool { return b.locks.CountOf(l.GFID, l.Number) > 0 }}
	}
	if err != nil {
		return nil, err
	}
	for _, k := range held {
		n.holds(lockHolder{uint64(k.Owner), k.Flock}, l.Number, &k)
		if !k.Flock {
			n.locked.Store(true)
		}
	}
	return f, nil
}

// file returns an open file; nil: no open file has this number.
func (b *Bridge) file(number uint64) *fileHandle {
	if h := b.files.get(number); h != nil {
		return h
	}
	if l := b.unopened.get(number); l != nil {
		if err := b.reopen(number); err != nil {
			return newHandle(b.nodes.ensure(l.GFID), lostFile{err}, l.Flags)
		}
	}
	return b.files.get(number)
}

// dir returns an open directory; nil: no open directory has this number.
func (b *Bridge) dir(number uint64) *dirHandle {
	if h := b.dirs.get(number); h != nil {
		return h
	}
	if l := b.unopened.get(number); l != nil {
		if err := b.reopen(number); err != nil {
			return &dirHandle{node: b.nodes.ensure(l.GFID), dir: lostDir{err},
				progress: listingProgress{inherited: unknownCount}}
		}
	}
	return b.dirs.get(number)
}

// handleOf returns the number of what a request opens: the request's own. So no two processes of a mount give a number
// to different files. If an earlier process opened the file and died before it answered, the next one finds it.
func handleOf(h *gofuse.InHeader) uint64 { return h.Unique &^ resentBit }

// closeUnanswered closes the file that an earlier process opened for a request that was sent again. The kernel never
// got its number, and would never close it.
func (b *Bridge) closeUnanswered(h *gofuse.InHeader) {
	if resent(h) {
		b.Release(nil, &gofuse.ReleaseIn{InHeader: *h, Fh: handleOf(h)})
	}
}

// newGFID returns the GFID for what a request makes. If an earlier process may have made it already, the GFID is the
// same.
func (b *Bridge) newGFID(h *gofuse.InHeader) fop.GFID {
	return b.client.NewGFID(attemptOf(h))
}

// resent reports whether an earlier attempt, perhaps by an earlier process, may have carried out the request.
func resent(h *gofuse.InHeader) bool { return h.Unique&resentBit != 0 }

// markResent makes resent true for a request. A wait for a lock is exempt, since go-fuse finds it by its number.
func markResent(h *gofuse.InHeader) {
	if h.Opcode != opSetlkw {
		h.Unique |= resentBit
	}
}

// attemptOf identifies this attempt at a request.
func attemptOf(h *gofuse.InHeader) recovery.Attempt {
	return recovery.Attempt{Request: h.Unique &^ resentBit, Repeated: resent(h)}
}

// named returns the inode that the kernel last reached by a name in the directory with the node id dir, or zero. A
// rename's request has only the name, but the kernel has just looked that up.
func (t *nodeTable) named(dir uint64, name string) (g fop.GFID) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if t.byID[dir] == nil {
		return g
	}
	at, used := fop.Link{Parent: t.byID[dir].gfid, Name: name}, uint64(0)
	for _, n := range t.byID {
		if n.Name() == at && !n.IsUnlinked() && n.used >= used {
			g, used = n.gfid, n.used
		}
	}
	return g
}

// lostFile is a file that could not be opened again.
type lostFile struct{ err error }

func (f lostFile) Readv(context.Context, *fop.ReadvReq) (*fop.ReadvReply, error) { return nil, f.err }
func (f lostFile) Writev(context.Context, *fop.WritevReq) (*fop.WritevReply, error) {
	return nil, f.err
}
func (f lostFile) Fsync(context.Context, *fop.FsyncReq) (*fop.InodeReply, error) { return nil, f.err }
func (f lostFile) Flush(context.Context, *fop.FlushReq) (*fop.Empty, error)      { return &fop.Empty{}, nil }
func (f lostFile) Fallocate(context.Context, *fop.FallocateReq) (*fop.InodeReply, error) {
	return nil, f.err
}
func (f lostFile) Seek(context.Context, *fop.SeekReq) (*fop.SeekReply, error) { return nil, f.err }
func (f lostFile) Lk(context.Context, *fop.LkReq) (*fop.LkReply, error)       { return nil, f.err }
func (f lostFile) CopyFileRange(context.Context, *fop.CopyRangeReq, xlator.File) (*fop.CopyRangeReply, error) {
	return nil, f.err
}
func (f lostFile) Rchecksum(context.Context, *fop.RchecksumReq) (*fop.RchecksumReply, error) {
	return nil, f.err
}
func (f lostFile) Close() error { return nil }

// lostDir is a directory whose bricks are offline.
type lostDir struct{ err error }

func (d lostDir) Readdirp(context.Context, *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	return nil, d.err
}
func (d lostDir) Fsync(context.Context, *fop.FsyncReq) (*fop.Empty, error) { return nil, d.err }
func (d lostDir) Close() error                                             { return nil }

// Resume takes up a mount whose process has died: k is a copy of its Mount.Kernel, and Options.Memory its memory.
func (b *Bridge) Resume(dir string, o MountOptions, k Kernel) (*Mount, error) {
	// What the first process has found out is not known. Without need, the work-around only costs time, and takes
	// set-user-id bits away from writers that this process cannot see.
	b.lastPageAtRisk = mayLoseLastPage(o)
	opts, _ := b.protocol(o)
	b.restoreState()
	b.client.Resume()
	m := &Mount{dir: dir, dev: b.memory.Dev()}
	var err error
	if m.device, err = resume(k.device(), k.syncPage(b.memory), b, opts); err != nil {
		return nil, fmt.Errorf("resuming the mount on %s: %w", dir, err)
	}
	b.lists.Go(b.reopenAll)
	return m, nil
}
