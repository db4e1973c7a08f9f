package fuse

import (
	"context"
	"maps"
	"slices"
	"syscall"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// lkTypes are fop's lock types in the order of F_RDLCK, F_WRLCK, F_UNLCK.
var lkTypes = [...]fop.LkType{syscall.F_RDLCK: fop.LkRead, syscall.F_WRLCK: fop.LkWrite, syscall.F_UNLCK: fop.LkUnlock}

// lockHolder names the holder of a program's locks as the kernel does.
type lockHolder struct {
	owner uint64
	flock bool
}

// heldRange is the range around all locks of one holder.
type heldRange struct {
	start, end uint64 // inclusive
	exclusive  bool   // one of them is, or was
	through    uint64 // the number of the file that all were taken through; 0: of several
}

// lock performs a lock request of a program, POSIX or flock.
//
// Programs that take turns with a lock read and write through the kernel's cache. So the kernel writes what it still
// holds before a lock is given up. After a lock was granted, it holds nothing that is older than the grant.
func (b *Bridge) lock(ctx context.Context, in *gofuse.LkIn, cmd fop.LkCmd) (*fop.LkReply, gofuse.Status) {
	h := b.file(in.Fh)
	if h == nil {
		return nil, gofuse.EBADF
	}
	if int(in.Lk.Typ) >= len(lkTypes) {
		return nil, gofuse.EINVAL
	}
	q := &fop.LkReq{Req: b.req(&in.InHeader), Cmd: cmd, Type: lkTypes[in.Lk.Typ], Owner: fop.LkOwner(in.Owner),
		PID: in.Lk.Pid, Start: in.Lk.Start, End: in.Lk.End, Flock: in.LkFlags&gofuse.LK_FLOCK != 0}
	send := func() (*fop.LkReply, error) { return h.lk(ctx, in.Fh, q) }
	if isWALLock(h.node, q) {
		h.node.attaching.Lock()
		defer h.node.attaching.Unlock()
		if !b.usesWALIndex(h.node) {
			send = func() (*fop.LkReply, error) { return b.lockWALIndex(ctx, h, q) }
		}
	}
	if cmd == fop.LkGet {
		r, err := send()
		return r, status(err)
	}
	holder := lockHolder{in.Owner, q.Flock}
	if q.Type != fop.LkWrite {
		b.writeBack(h.node, holder, q)
		if err := b.client.BeforeUnlock(&h.Handle); err != nil {
			return nil, status(err)
		}
		if err := b.beforeLocksEnd(b.locksOf(h.node, holder)); err != nil {
			return nil, status(err)
		}
	}
	if q.Type != fop.LkUnlock && !q.Flock {
		h.node.locked.Store(true)
	}
	if q.Type == fop.LkUnlock {
		// not later: the next process would take it again, and others may have it by then
		b.rememberLock(h.node, in.Fh, q)
	}
	r, err := send()
	switch {
	case err == nil && q.Type != fop.LkUnlock:
		h.lostLock.Store(false) // no lock is granted while one is lost
		h.node.holds(holder, in.Fh, q)
		b.lockGranted(h.node)
		held := *q
		held.PID = b.holderOf(h, in)
		b.rememberLock(h.node, in.Fh, &held)
	case err != nil && q.Flock && cmd == fop.LkWait && !refusesIO(h.File): // it gave up what it had while it waited
		none := *q
		none.Type = fop.LkUnlock
		b.rememberLock(h.node, in.Fh, &none)
	case err == nil:
		return r, status(b.client.PeekLoss(&h.Handle)) // the next holder will not see a write that was lost
	}
	return r, status(err)
}

// locksOf returns a summary of the locks that one holder has on n.
func (b *Bridge) locksOf(n *node, holder lockHolder) []fop.HeldLock {
	return slices.DeleteFunc(b.locks.Summary(n.gfid), func(l fop.HeldLock) bool {
		return lockHolder{uint64(l.Owner), l.Flock} != holder
	})
}

// locksThrough returns a summary of the locks on n that were taken through the file fh.
func (b *Bridge) locksThrough(n *node, fh uint64) []fop.HeldLock {
	return slices.DeleteFunc(b.locks.Summary(n.gfid), func(l fop.HeldLock) bool { return l.Handle != fh })
}

// mayEndLock reports whether a close may give up a lock: one of its process, or one that ends with the open file.
func (b *Bridge) mayEndLock(h *fileHandle, in *gofuse.FlushIn) bool {
	return slices.ContainsFunc(b.locks.Summary(h.node.gfid), func(l fop.HeldLock) bool {
		return l.Handle == in.Fh || !l.Flock && l.Owner == fop.LkOwner(in.LockOwner)
	})
}

// checkLocks is xlator.CheckLocks for the open file fh of the inode g.
func (b *Bridge) checkLocks(g fop.GFID, fh uint64) error {
	h := b.file(fh)
	if h == nil {
		return nil
	}
	h.borrowed.RLock() // the replay may overlap Release, which forgets the locks before it closes the file
	defer h.borrowed.RUnlock()
	if b.locks.CountOf(g, fh) == 0 {
		return nil
	}
	err := xlator.CheckLocks(background, h.File)
	if fop.Errno(err) == syscall.EBADFD {
		h.lostLock.Store(true)
	}
	return err
}

// checkOtherWriteLocks is checkLocks for each open file of g, other than fh, that has an exclusive lock. The kernel
// writes pages back through any file that has mapped them, and does not say which program changed them.
func (b *Bridge) checkOtherWriteLocks(g fop.GFID, fh uint64) error {
	for _, l := range b.locks.Summary(g) {
		if l.Handle != fh && l.Type == fop.LkWrite {
			if err := b.checkLocks(g, l.Handle); err != nil {
				return err
			}
		}
	}
	return nil
}

// rememberLock keeps what a program did to its locks for the next process.
func (b *Bridge) rememberLock(n *node, fh uint64, q *fop.LkReq) {
	b.memory.ChangeLocks(n.gfid, func() fop.LockChange { return b.locks.Record(n.gfid, fh, q) })
	b.client.NoteLocks(n.gfid, &b.locks)
	if q.Flock && q.Type == fop.LkUnlock {
		b.programs.unlocked(fh)
	}
}

// forgetLocks is for locks on n that went with a file or a process. drop takes them out of b.locks.
func (b *Bridge) forgetLocks(n *node, drop func() fop.LockChange) {
	if b.locks.Count(n.gfid) == 0 {
		return
	}
	b.memory.ChangeLocks(n.gfid, drop)
	b.client.NoteLocks(n.gfid, &b.locks)
}

// holds is called when a program got the lock q through the file fh.
func (n *node) holds(holder lockHolder, fh uint64, q *fop.LkReq) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.holders == nil {
		n.holders = map[lockHolder]heldRange{}
	}
	h, more := n.holders[holder]
	if !more {
		h.start, h.end = q.Start, q.End
	} else if h.through != fh {
		fh = 0
	}
	n.holders[holder] = heldRange{min(h.start, q.Start), max(h.end, q.End), h.exclusive || q.Type == fop.LkWrite, fh}
}

// released is called when the file fh is closed for good. Locks of an open file description end so, and the kernel
// sends no unlock for them. Their holder would count for ever in writeBack.
func (n *node) released(fh uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	maps.DeleteFunc(n.holders, func(_ lockHolder, h heldRange) bool { return h.through == fh })
}

// writeBack is called before a program gives up an exclusive lock, or a part of it. What the program wrote into a
// mapping is still in the kernel, and the next holder on another machine would miss it.
//
// The kernel says nothing of mappings before it writes their pages, so it is made to write each time.
func (b *Bridge) writeBack(n *node, holder lockHolder, q *fop.LkReq) {
	n.mu.Lock()
	h, alone := n.holders[holder], len(n.holders) == 1
	if q.Type == fop.LkUnlock && q.Start <= h.start && q.End >= h.end {
		delete(n.holders, holder)
	}
	n.mu.Unlock()
	if h.exclusive && (alone || b.writeback || n.mapped.Load()) {
		b.invalidateAll(n.id)
	} else if h.exclusive && n.mappable.Load() {
		b.writeMapped(n, q.Caller.PID)
	}
}

// lockGranted has the kernel forget what it knows of n if another client changed n since.
func (b *Bridge) lockGranted(n *node) {
	c := b.begin(n)
	r, err := b.top.Stat(background, &fop.StatReq{Req: fop.Req{Caller: &fop.Caller{}}, GFID: n.gfid})
	if err != nil {
		b.end(n, c, nil)
		b.renew(n, &fop.Iatt{})
		return
	}
	b.end(n, c, &r.Iatt)
	b.renew(n, &r.Iatt)
}

// renew is called when n was found to be iatt. If the kernel's cache is of another version, the kernel drops it, and
// asks for the attributes when it needs them.
func (b *Bridge) renew(n *node, iatt *fop.Iatt) {
	if b.device.Load() == nil {
		return
	}
	cached := n.cachedIs(iatt) // maybe only when another program's notice has come through
	// One at a time, and only once: a notice for a second program could overtake the answer that the first one waits
	// for.
	n.renewing.Lock()
	defer n.renewing.Unlock()
	if cached || n.cachedIs(iatt) {
		return
	}
	n.mixed.Store(false)
	n.renewed(iatt)
	b.invalidateAll(n.id)
}

// GetLk is F_GETLK.
func (b *Bridge) GetLk(_ <-chan struct{}, in *gofuse.LkIn, out *gofuse.LkOut) gofuse.Status {
	r, st := b.lock(background, in, fop.LkGet)
	if !st.Ok() {
		return st
	}
	out.Lk.Typ = syscall.F_UNLCK
	for typ, t := range lkTypes {
		if t == r.Type && t != fop.LkUnlock {
			out.Lk = gofuse.FileLock{Typ: uint32(typ), Pid: r.PID, Start: r.Start, End: r.End}
		}
	}
	return gofuse.OK
}

// SetLk is F_SETLK and flock(2) with LOCK_NB.
func (b *Bridge) SetLk(_ <-chan struct{}, in *gofuse.LkIn) gofuse.Status {
	_, st := b.lock(background, in, fop.LkSet)
	return st
}

// SetLkw is F_SETLKW and flock(2): it waits, until a signal at most.
func (b *Bridge) SetLkw(cancel <-chan struct{}, in *gofuse.LkIn) gofuse.Status {
	ctx, stop := context.WithCancel(b.mounted)
	defer stop()
	defer context.AfterFunc(&gofuse.Context{Cancel: cancel}, stop)()
	_, st := b.lock(ctx, in, fop.LkWait)
	return st
}
