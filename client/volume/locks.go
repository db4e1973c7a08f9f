package volume

import (
	"cmp"
	"context"
	"sync"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Locks of programs move with their files to the newest graph. Bricks know a mount by its name, and take the new
// graph's lock for the one that is there. So no other client gets it in between.
//
// A process may lock a file through one descriptor, and unlock it through another that is still on an older graph.
// If the lock were taken anew just then, it would stay for ever. So no lock of an inode changes while one of its files
// moves: graphSwitch.changing.

// changing returns the lock that is held for reading while a request changes locks of the inode, and for writing while
// they are taken on another graph.
func (s *graphSwitch) changing(gfid fop.GFID) *sync.RWMutex {
	return &s.lockChanges[gfid[15]%lockStripes]
}

// takeLocks takes the locks that programs have through f on the handle to as well. If the volume has the same bricks as
// before, these know the locks. If not, they are copied from the handle that has them.
//
// If neither can vouch for them, they are lost. That is no error, since the file has to move all the same: the bricks
// may never admit the old graph again.
func (f *openFile) takeLocks(ctx context.Context, from, to *handle) error {
	held := f.s.held.Of(f.gfid, f.number)
	if f.checkLocks() != nil || len(held) == 0 {
		return nil
	}
	if fop.Errno(xlator.CheckLocks(ctx, from.file)) == syscall.EBADFD { // bricks forget that when they restart
		f.lostLocks.Store(true)
		return nil
	}
	refusal := xlator.ReclaimLocks(ctx, to.file, held)
	if refusal == nil {
		return nil
	}
	err := xlator.CopyLocks(ctx, from.file, to.file, held)
	if err != nil && fop.Errno(refusal) == syscall.EBADFD && xlator.CheckLocks(ctx, from.file) != nil {
		f.lostLocks.Store(true)
		return nil
	}
	return err
}

// checkLocks returns EBADFD if the file has lost locks in a move, until its program has given them all up.
func (f *openFile) checkLocks() error {
	if !f.lostLocks.Load() {
		return nil
	}
	if f.s.held.CountOf(f.gfid, f.number) > 0 {
		return syscall.EBADFD
	}
	f.lostLocks.Store(false)
	return nil
}

// unmoving does a request that changes locks where the file is. It does not move meanwhile.
func unmoving[R any](ctx context.Context, f *openFile, do func(p *handle) (R, error)) (R, error) {
	changing := f.s.changing(f.gfid)
	for {
		p := f.use(ctx)
		changing.RLock()
		if f.isAt(p) {
			defer f.release(p)
			defer changing.RUnlock()
			return do(p)
		}
		changing.RUnlock()
		f.release(p)
	}
}

func (f *openFile) isAt(p *handle) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.at == p
}

// Lk locks where the file is.
func (f *openFile) Lk(ctx context.Context, q *fop.LkReq) (*fop.LkReply, error) {
	switch {
	case q.Cmd == fop.LkGet:
		return onFile(ctx, f, xlator.File.Lk, q)
	case q.Cmd == fop.LkWait && q.Type != fop.LkUnlock:
		return f.awaitLock(ctx, q)
	}
	return unmoving(ctx, f, func(p *handle) (*fop.LkReply, error) {
		lost := f.checkLocks()
		if lost != nil && q.Type != fop.LkUnlock {
			return nil, lost
		}
		r, err := p.file.Lk(ctx, q)
		if err = cmp.Or(lost, err); q.IsInEffect(err) {
			f.s.held.Record(f.gfid, f.number, q)
		}
		return r, err
	})
}

// awaitLock waits for a lock. If the file moves meanwhile, it waits on the new graph. Else the old one would stay
// as long as another program keeps the lock, and bricks could not join or leave.
func (f *openFile) awaitLock(ctx context.Context, q *fop.LkReq) (*fop.LkReply, error) {
	for {
		p := f.use(ctx)
		if err := f.checkLocks(); err != nil {
			f.release(p)
			return nil, err
		}
		wait, stop := context.WithCancel(ctx)
		f.mu.Lock()
		unwatch, unwatchEnd := context.AfterFunc(p.current, stop), context.AfterFunc(f.s.ctx, stop)
		f.mu.Unlock()
		r, err := p.file.Lk(wait, q)
		replaced := !unwatch()
		unwatchEnd()
		stop()
		err = f.endWait(context.WithoutCancel(ctx), p, q, err)
		f.release(p)
		if fop.Errno(err) != syscall.EINTR || !replaced || ctx.Err() != nil || f.s.ctx.Err() != nil {
			return r, err
		}
	}
}

// endWait notes what became of a lock that was waited for on p. If the file has moved since, closing p would take the
// lock away. After a wait in vain it would take the older lock away, which replication has restored through p.
func (f *openFile) endWait(ctx context.Context, p *handle, q *fop.LkReq, err error) error {
	changing := f.s.changing(f.gfid)
	changing.RLock()
	defer changing.RUnlock()
	if err == nil {
		f.s.held.Record(f.gfid, f.number, q)
	} else if q.Flock { // it gave up what it had while it waited
		none := *q
		none.Type = fop.LkUnlock
		f.s.held.Record(f.gfid, f.number, &none)
	}
	f.mu.Lock()
	f.at.refs++
	at := f.at
	f.mu.Unlock()
	defer f.release(at)
	if at == p {
		return err
	}
	return cmp.Or(err, f.takeLocks(ctx, p, at), f.checkLocks())
}
