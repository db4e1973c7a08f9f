package fuse

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// When the process of a mount dies, another one takes the kernel's connection up (Bridge.Resume). Programs notice a
// pause:
//
//   - Files and directories that were open are opened again by GFID, when they are used or soon. Their locks are taken
//     again.
//   - Node ids are found again on the bricks (Bridge.nodeOf).
//   - The kernel sends the requests again that were not answered. The bricks may have done them already.
//
// Most requests can be done twice. These cannot, and TestNamesChangedOnce and TestResent make each of them twice:
//
//	mknod, mkdir, symlink, create   the GFID is made from the request's number: EEXIST is a success if the name has it
//	link                            the same, with the GFID of the file that gets the name
//	unlink, rmdir                   ENOENT is a success, and a name that another client has used since (takenAgain)
//	rename                          what the two names refer to shows how far it came (renamedBefore)
//	rename with RENAME_EXCHANGE     what the names were before is kept in Memory (exchangedBefore)
//	rename with RENAME_WHITEOUT     the whiteout's GFID tells how far the earlier process came (renameWhiteout)
//	setxattr with XATTR_CREATE      EEXIST is a success if the value is the same
//	removexattr                     ENODATA is a success
//	write to the end of a file      the data is looked for first (appendedBefore)
//	open, opendir                   what the earlier process opened is closed first (closeUnanswered)
//
// The kernel does not send the kinds of fallocate(2) that move data.

// resentBit is FUSE_UNIQUE_RESEND: the kernel had sent this request to an earlier process. We also set it ourselves
// when we repeat a request after an outage (outage.go).
const resentBit = 1 << 63

// unopened is a file or directory that an earlier process had open, and that is not open again yet.
type unopened struct {
	record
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

// takeOver reads what the last process left.
func (b *Bridge) takeOver() {
	b.resumed = true
	b.nodes.clock.Add(1) // the previous process may have left changes unsynced
	open, locks := b.memory.left()
	b.unopened.left, b.unopened.numbers = map[uint64]*unopened{}, map[fop.GFID][]uint64{}
	for _, r := range open {
		b.unopened.numbers[r.gfid] = append(b.unopened.numbers[r.gfid], r.number)
		b.unopened.left[r.number] = &unopened{record: r}
	}
	for _, r := range locks {
		b.locks.Record(r.gfid, r.number, &r.lock)
	}
	for g, errno := range b.memory.untold() {
		b.losses.add(g, errno)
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
	for {
		b.unopened.mu.Lock()
		var first, then []uint64
		for number, l := range b.unopened.left {
			if len(b.locks.Of(l.gfid, number)) > 0 {
				first = append(first, number)
			} else {
				then = append(then, number)
			}
		}
		b.unopened.mu.Unlock()
		if len(first)+len(then) == 0 {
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
		return h.node.gfid == g && h.flags&flagMade != 0 && h.borrowed.TryRLock()
	}); h != nil {
		defer h.borrowed.RUnlock()
		h.file.Flush(background, &fop.FlushReq{Req: fop.Req{Caller: &fop.Caller{}}}) // any use opens it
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
	n, held := b.nodes.ensure(l.gfid), b.journal.admit(l.gfid.Head())
	// An inode that does not exist may still be waiting for the replay to create it.
	isTooEarly := func(err error) bool { return fop.IsDown(err) || fop.IsGone(err) && held != nil }
	q := fop.Req{Caller: &fop.Caller{Role: fop.Translator}} // the program that opened it was let in
	if l.kind == recordDir {
		r, err := b.top.Opendir(background, &fop.OpendirReq{Req: q, GFID: l.gfid})
		if isTooEarly(err) {
			return cmp.Or(held, err)
		}
		if err == nil {
			b.dirs.put(number, &dirHandle{node: n, dir: r.Dir})
		}
	} else {
		f, err := b.reopenFile(q, n, l)
		if isTooEarly(err) {
			return cmp.Or(held, err)
		}
		if err != nil {
			b.log.Warn("cannot recover an open file", "gfid", l.gfid.String(), "reason", err)
			f = lostFile{err} // the program gets the error at the next use
		}
		n.mapsWith(l.flags)
		n.cached.Store(true) // the kernel may have pages from the last process
		n.mixed.Store(true)  // of any version
		b.files.put(number, &fileHandle{node: n, file: f, flags: l.flags, uncached: b.goesPast(l.flags)})
	}
	b.unopened.drop(number)
	return nil
}

// reopenFile opens a file and reclaims its locks.
func (b *Bridge) reopenFile(q fop.Req, n *node, l *unopened) (xlator.File, error) {
	open := &fop.OpenReq{Req: q, GFID: l.gfid, Flags: b.openFlags(l.flags)}
	r, err := b.top.Open(background, open)
	if err != nil {
		return nil, err
	}
	held := b.locks.Of(l.gfid, l.number)
	if err := xlator.ReclaimLocks(background, r.File, held); err != nil {
		r.File.Close()
		if fop.IsDown(err) {
			return nil, err
		}
		b.log.Warn("a lock on an open file was lost", "gfid", l.gfid.String(), "reason", err)
		if r, err = b.top.Open(background, open); err != nil {
			return nil, err
		}
		r.File = &lostLocksFile{File: r.File, isHeld: func() bool { return len(b.locks.Of(l.gfid, l.number)) > 0 }}
	}
	for _, k := range held {
		n.holds(lockHolder{uint64(k.Owner), k.Flock}, l.number, &k)
		if !k.Flock {
			n.locked.Store(true)
		}
	}
	return r.File, nil
}

// file returns an open file; nil: no open file has this number.
func (b *Bridge) file(number uint64) *fileHandle {
	if h := b.files.get(number); h != nil {
		return h
	}
	if l := b.unopened.get(number); l != nil {
		if err := b.reopen(number); err != nil {
			return &fileHandle{node: b.nodes.ensure(l.gfid), file: lostFile{err}, flags: l.flags}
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
			return &dirHandle{node: b.nodes.ensure(l.gfid), dir: lostDir{err}}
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
	return b.memory.gfid(h.Unique &^ resentBit)
}

// resent reports whether an earlier attempt, perhaps by an earlier process, may have carried out the request.
func resent(h *gofuse.InHeader) bool { return h.Unique&resentBit != 0 }

// lookup asks for what a name refers to, on behalf of a request.
func (b *Bridge) lookup(h *gofuse.InHeader, at entry) (fop.Iatt, error) {
	r, err := b.top.Lookup(background, &fop.LookupReq{Req: b.req(h), Parent: at.dir.gfid, Name: at.name})
	if err != nil {
		return fop.Iatt{}, err
	}
	return r.Iatt, nil
}

// refersTo reports whether a request was sent again, and the name refers to the inode g.
func (b *Bridge) refersTo(h *gofuse.InHeader, at entry, g fop.GFID) bool {
	if !resent(h) {
		return false
	}
	iatt, err := b.lookup(h, at)
	return err == nil && iatt.GFID == g
}

// decideNames has the replicas of a directory agree on its names, before a change is made again. Most of them may have
// made it, and a lookup say so; a listing of another one would not. If they cannot agree now, the lookup counts.
// again is fop.DecideReq.Again. It returns false if they could not agree.
func (b *Bridge) decideNames(dir fop.GFID, again string) bool {
	_, err := b.top.Decide(background, &fop.DecideReq{Req: fop.Req{Caller: &fop.Caller{Time: fop.Unnoticed}}, GFID: dir,
		Again: again, What: fop.DecideNames})
	return !fop.IsDown(err)
}

// mayBeMade reports whether err may mean that an earlier process has made the name. Distribution answers ENOTCONN when
// it finds the very inode that it is to make.
func mayBeMade(err error) bool { return fop.Errno(err) == syscall.EEXIST || fop.IsDown(err) }

// madeBefore answers a request that was sent again and failed since the name exists: if that is what it was to make, it
// succeeded.
func (b *Bridge) madeBefore(h *gofuse.InHeader, at entry, g fop.GFID, err error) (*fop.EntryReply, error) {
	if !resent(h) || !mayBeMade(err) {
		return nil, err
	}
	iatt, lerr := b.lookup(h, at)
	if isTransient(lerr) {
		return nil, lerr
	}
	if lerr != nil || iatt.GFID != g {
		return nil, err
	}
	return &fop.EntryReply{Iatt: iatt}, nil
}

// removedBefore answers a request that was sent again and found nothing to remove: the kernel knew the name.
func removedBefore(h *gofuse.InHeader, err error) bool {
	return resent(h) && fop.Errno(err) == syscall.ENOENT
}

// takenAgain reports whether an earlier attempt has removed a name, and another client has used it since. Repeating the
// request would remove the other client's file.
func (b *Bridge) takenAgain(h *gofuse.InHeader, at entry) (bool, error) {
	if !resent(h) {
		return false, nil
	}
	iatt, err := b.lookup(h, at)
	return err == nil && !b.kernelKnows(iatt.GFID), unlessGone(err)
}

// kernelKnows reports whether the kernel has an inode in its cache, as it does any that is being removed or renamed.
func (b *Bridge) kernelKnows(g fop.GFID) bool { return b.invalidateAttrs(g.Head()) }

// rememberSource records which inode a paused rename is about. The request has only its name, but the kernel has just
// looked that up.
func (b *Bridge) rememberSource(h *gofuse.InHeader, name string) {
	if _, known := b.memory.exchange(h.Unique); known {
		return
	}
	var source *node
	b.nodes.mu.RLock()
	for _, n := range b.nodes.byID {
		at := n.lastName()
		if at != nil && at.dir.id == h.NodeId && at.name == name && !n.isUnlinked() &&
			(source == nil || n.used > source.used) {
			source = n
		}
	}
	b.nodes.mu.RUnlock()
	if source != nil {
		b.memory.setExchange(h.Unique, [2]fop.GFID{source.gfid})
	}
}

// renamedBefore finds out what an earlier attempt at a rename has achieved. If done is false, it has to be repeated.
func (b *Bridge) renamedBefore(h *gofuse.InHeader, from, to entry) (st gofuse.Status, done bool) {
	if !resent(h) {
		return gofuse.OK, false
	}
	source, sourceErr := b.lookup(h, from)
	target, targetErr := b.lookup(h, to)
	switch err := cmp.Or(unlessGone(sourceErr), unlessGone(targetErr)); {
	case err != nil:
		return status(err), true
	case sourceErr != nil || !b.kernelKnows(source.GFID):
		// The file has left its old name. If it is not at the new one, another client may have claimed it, and
		// programs that share a queue in this way rely on only one of them succeeding.
		if was, known := b.memory.exchange(h.Unique &^ resentBit); known && was[0] != target.GFID {
			return gofuse.ENOENT, true
		}
		return status(targetErr), true
	case source.GFID == target.GFID && !source.IsDir():
		// A rename across subvolumes was interrupted, and another one would leave both names. This cannot be what the
		// program asked for, since the kernel sends no rename between two names of one file.
		return b.Unlink(nil, h, from.name), true
	}
	return gofuse.OK, false
}

// exchangedBefore reports whether an earlier process exchanged two names. Both exist before and after it, so doing it
// again would undo it. What they refer to before the exchange is therefore kept for the next process.
func (b *Bridge) exchangedBefore(h *gofuse.InHeader, one, other entry) (bool, error) {
	first, err := b.lookup(h, one)
	if err != nil {
		return false, err
	}
	second, err := b.lookup(h, other)
	if err != nil {
		return false, err
	}
	now, request := [2]fop.GFID{first.GFID, second.GFID}, h.Unique&^resentBit
	if was, ok := b.memory.exchange(request); ok {
		// Another client may have replaced one of the files since.
		return now[0] == was[1] || now[1] == was[0], nil
	}
	b.memory.setExchange(request, now)
	return false, nil
}

// appendedBefore returns how many of some consecutive records an earlier attempt has appended to the file g. They are
// then at end, where the file ended as far as we knew, or beyond it if other machines append too. If another machine
// has appended the very same bytes in the meantime, they are mistaken for ours.
func (b *Bridge) appendedBefore(g fop.GFID, end int64, records ...[]byte) (done int, err error) {
	q := fop.Req{Caller: &fop.Caller{Time: fop.Unnoticed}}
	// The attempt may have reached some replicas only, and what we read has to be what healing will keep.
	_, err = b.top.Decide(background, &fop.DecideReq{Req: q, GFID: g, What: fop.DecideAttributes})
	if fop.IsDown(err) {
		return 0, err
	}
	r, err := b.top.Open(background, &fop.OpenReq{Req: q, GFID: g})
	if err != nil {
		return 0, unlessGone(err)
	}
	defer r.File.Close()
	buf, kept := make([]byte, 2*maxRequest), 0 // the kept bytes may be the beginning of a record
	for {
		got, err := r.File.Readv(background, &fop.ReadvReq{Req: q, Off: end, Buf: buf[kept:][:maxRequest]})
		if err != nil || got.N == 0 {
			return done, err
		}
		rest := buf[:kept+got.N]
		for {
			_, after, found := bytes.Cut(rest, records[done])
			if !found {
				break
			}
			if rest, done = after, done+1; done == len(records) {
				return done, nil
			}
		}
		end += int64(got.N)
		kept = copy(buf, rest[max(0, len(rest)-len(records[done])+1):])
	}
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

// lostDir is a directory whose bricks are away.
type lostDir struct{ err error }

func (d lostDir) Readdirp(context.Context, *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	return nil, d.err
}
func (d lostDir) Fsync(context.Context, *fop.FsyncReq) (*fop.Empty, error) { return nil, d.err }
func (d lostDir) Close() error                                             { return nil }

// Resume takes up a mount whose process has died: file is /dev/fuse as that process had it, and Options.Memory its
// memory.
func (b *Bridge) Resume(dir string, o MountOptions, file *os.File) (*Mount, error) {
	// What the first process has found out is not known. Without need, the work-around only costs time, and takes
	// set-user-id bits away from writers that this process cannot see.
	b.lastPageAtRisk = mayLoseLastPage(o)
	opts, _ := b.protocol(o)
	b.takeOver()
	b.inheritJournal()
	m := &Mount{dir: dir, dev: b.memory.dev()}
	var err error
	if m.device, err = resume(file, b, opts); err != nil {
		return nil, fmt.Errorf("resuming the mount on %s: %w", dir, err)
	}
	b.lists.Go(b.reopenAll)
	b.lists.Go(b.retrySyncInherited)
	return m, nil
}
