package afr

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// lockOnBricks takes an application's lock on the children in order, since two applications could otherwise deadlock or
// both be refused. The lock is held once a quorum grants it, and a failed request leaves existing locks as they were.
// Unlocks and uncontended requests (cluster/lease/program_locks.go) go to all children in parallel. A request that
// blocks on a later child does not hold the earlier ones for long (waitBriefly, awaitTurn).
func (f *file) lockOnBricks(ctx context.Context, q *fop.LkReq) (*fop.LkReply, error) {
	if q.Flock && q.Cmd == fop.LkWait && f.hasLock() {
		// Two applications that both upgrade a shared lock would wait for each other on different bricks.
		qq := *q
		qq.Cmd = fop.LkSet
		if reply, err := f.lk(ctx, &qq); !fop.CostsFlock(err) {
			return reply, err
		}
		qq.Type = fop.LkUnlock
		f.lk(context.WithoutCancel(ctx), &qq)
	}
	// The wait can last for days. Children may have left and returned without the set ever losing quorum, so retry.
	for {
		before := f.r.group.View().Version
		reply, err := f.lk(ctx, q)
		if now := f.r.group.View(); !fop.IsDown(err) || now.Version == before || !f.r.group.Usable(now.Up) {
			return reply, err
		}
	}
}

// lk is one attempt at lockOnBricks.
func (f *file) lk(ctx context.Context, q *fop.LkReq) (*fop.LkReply, error) {
	switch {
	case q.Cmd == fop.LkGet:
		return f.askForLock(ctx, q, set.First)
	case q.Type == fop.LkUnlock:
		return f.unlock(ctx, q)
	}
	if end := f.in.BeginLockAtOnce(); end != nil {
		now := *q
		now.Cmd = fop.LkSet
		reply, err := f.askForLock(ctx, &now, func(all set) set { return all })
		end()
		if q.Cmd == fop.LkSet || fop.Errno(err) != syscall.EAGAIN {
			return reply, err
		}
	}
	defer f.in.BeginLockInOrder()()
	for {
		reply, err := f.askForLock(ctx, q, set.First)
		child, locked := errors.AsType[lockedOn](err)
		if !locked {
			return reply, err
		}
		if reply, err := f.awaitTurn(ctx, int(child), q); reply != nil || err != nil {
			return reply, err
		}
	}
}

// A child that was offline when a lock was taken will grant it to a waiter. If the waiter kept it, the holder could not
// change its lock, or the two would deadlock. So a waiter holds partial grants only for unlockLag, then releases them
// and waits for the blocking child alone.

// unlockLag is how far apart an unlock may reach the children without a waiter losing its turn.
const unlockLag = 100 * time.Millisecond

// lockedOn is the error of a request that has waited for this child for unlockLag.
type lockedOn int

func (lockedOn) Error() string { return "another application holds the lock on a later brick" }
func (lockedOn) Unwrap() error { return syscall.EAGAIN }

// waitBriefly is lkOn for a request that may wait, and that an earlier child has granted.
func (f *file) waitBriefly(ctx context.Context, i int, q *fop.LkReq) (*fop.LkReply, error) {
	now := *q
	now.Cmd = fop.LkSet
	if reply, err := f.lkOn(ctx, i, &now); fop.Errno(err) != syscall.EAGAIN {
		return reply, err
	}
	brief, stop := context.WithTimeout(ctx, unlockLag)
	defer stop()
	reply, err := f.lkOn(brief, i, q)
	if err != nil && brief.Err() != nil && ctx.Err() == nil {
		return nil, lockedOn(i)
	}
	return reply, err
}

// awaitTurn waits until child i grants a lock, and keeps it while trying all children without blocking. Releasing it
// first would let a holder that keeps relocking starve the waiter.
//
// It returns nil, nil if the caller should retry, because the lock was released again or the child failed. ENOLCK, with
// which a child refuses to wait, is returned since a retry would end the same way.
func (f *file) awaitTurn(ctx context.Context, i int, q *fop.LkReq) (*fop.LkReply, error) {
	reply, err := f.lkOn(ctx, i, q)
	if refusesLock(err) || fop.Errno(err) == syscall.ENOLCK {
		return nil, err
	} else if err != nil {
		return nil, nil
	}
	now := *q
	now.Cmd = fop.LkSet
	if _, err := f.askForLock(ctx, &now, set.First); err == nil {
		return reply, nil
	}
	var replies [quorum.MaxBricks]*fop.LkReply
	replies[i] = reply
	f.takeBack(ctx, q, &replies)
	return nil, nil
}

// askForLock takes or tests a lock on the online children. next picks which of the remaining ones to ask in parallel.
//
// It returns EREMCHG only if a quorum has granted the request or has a fence. Otherwise the other children may have
// lost this client and given its locks away, which one child's fence must not hide
// (TestOneBrickDoesNotVouchForLocks).
func (f *file) askForLock(ctx context.Context, q *fop.LkReq, next func(left set) set) (*fop.LkReply, error) {
	g := f.r.group
	v := g.View()
	if !g.Usable(v.Up) {
		return nil, members.ErrDown
	}
	var have, moved set
	var replies [quorum.MaxBricks]*fop.LkReply // of have
	var reply *fop.LkReply
	var errs []error
	for left := v.Up; left != 0; left &^= next(left) {
		ask := f.lkOn
		if q.Cmd == fop.LkWait && have != 0 {
			ask = f.waitBriefly
		}
		answers := members.Ask(next(left), func(i int) (*fop.LkReply, error) { return ask(ctx, i, q) })
		for i, a := range answers.Each {
			if a.Err == nil {
				have, replies[i], reply = have|quorum.Of(i), a.Reply, a.Reply
			} else {
				errs = append(errs, a.Err)
			}
		}
		moved |= fenced(answers.Errs())
		if k := slices.IndexFunc(errs, refusesLock); k >= 0 {
			f.takeBack(ctx, q, &replies)
			return nil, errs[k]
		}
		// Any conflict counts, since a child that was offline may not know of a lock.
		if q.Cmd == fop.LkGet && reply != nil && reply.Type != fop.LkUnlock {
			return reply, nil
		}
	}
	if !f.lockedBy(have) {
		if q.Reclaim && f.lockedBy(have|g.All()&^v.Up) { // the offline children may know that the lock is still ours
			return nil, members.ErrDown
		}
		if !f.lockedBy(have | moved) {
			errs = slices.DeleteFunc(errs, fop.IsMoved)
		}
		f.takeBack(ctx, q, &replies)
		return nil, cmp.Or[error](members.Worst(errs), members.ErrDown)
	}
	if q.Cmd != fop.LkGet {
		f.dropOlder(ctx, q, g.All()&^have)
		f.r.locked.add(f)
		f.noteLock(q, have)
	}
	return reply, nil
}

// unlock releases a lock on all children in parallel, including offline ones, which would otherwise reclaim it.
func (f *file) unlock(ctx context.Context, q *fop.LkReq) (*fop.LkReply, error) {
	defer f.noteLock(q, 0)
	answers := members.Ask(f.r.group.All(), func(i int) (*fop.LkReply, error) { return f.lkOn(ctx, i, q) })
	errs := answers.Errs()
	f.tellMissed(f.r.group.All()&^answers.OK()&^fenced(errs), func(c xlator.File) {
		c.Lk(context.WithoutCancel(ctx), q)
	})
	if k := slices.IndexFunc(errs, refusesLock); k >= 0 {
		return nil, errs[k]
	}
	if !f.lockedBy(answers.OK()) {
		return nil, cmp.Or[error](members.Worst(errs), members.ErrDown)
	}
	f.dropRefused(ctx, fenced(errs), func(c xlator.File) {
		c.Lk(context.WithoutCancel(ctx), fop.With(q, fop.Req{Caller: notProgram(q.Caller)}))
	})
	return answers.Of(answers.OK().Lowest()), nil
}

// tellMissed passes an unlock to children that missed it, so that they do not reclaim the lock on reconnecting. f may
// not be open there and the lock may have been taken through another file, so tell is called for every file that has
// been used to lock the inode.
func (f *file) tellMissed(missed set, tell func(c xlator.File)) {
	if missed == 0 {
		return
	}
	for _, through := range f.r.locked.of(f.in.GFID()) {
		through.mu.Lock()
		files := through.files
		through.mu.Unlock()
		for i := range missed.Each {
			if files[i] != nil {
				tell(files[i])
			}
		}
	}
}

// dropRefused releases locks on the fenced copies that refused to, after a quorum has released them. Otherwise they
// would block other applications once the fence is lifted. drop repeats the request as an internal one.
func (f *file) dropRefused(ctx context.Context, fenced set, drop func(c xlator.File)) {
	for i := range fenced.Each {
		if c, err := f.on(ctx, i); err == nil {
			drop(c)
		}
	}
}

func (f *file) lkOn(ctx context.Context, i int, q *fop.LkReq) (*fop.LkReply, error) {
	reply, err := onChild(ctx, f, i, func(c xlator.File) (*fop.LkReply, error) { return c.Lk(ctx, q) })
	if fop.IsGone(err) {
		f.noteLostOn(ctx, i)
	}
	return reply, err
}

// refusesLock reports whether err is an answer for the application rather than a failure of the child.
func refusesLock(err error) bool {
	e := fop.Errno(err)
	return e == syscall.EAGAIN || e == syscall.EINTR || e == syscall.EINVAL || e == syscall.EDEADLK
}

// dropOlder unlocks the range on children that missed a read lock. It may have downgraded a write lock, which they
// would otherwise reclaim, blocking other readers.
func (f *file) dropOlder(ctx context.Context, q *fop.LkReq, missed set) {
	if q.Type != fop.LkRead || missed == 0 {
		return
	}
	unlock := *q
	unlock.Cmd, unlock.Type = fop.LkSet, fop.LkUnlock
	f.tellMissed(missed, func(c xlator.File) { c.Lk(context.WithoutCancel(ctx), &unlock) })
}

// takeBack undoes a lock that too few children granted, using their replies to restore the owner's previous locks.
func (f *file) takeBack(ctx context.Context, q *fop.LkReq, replies *[quorum.MaxBricks]*fop.LkReply) {
	if q.Cmd == fop.LkGet {
		return
	}
	ctx = context.WithoutCancel(ctx)
	own := notProgram(q.Caller) // a fenced file refuses applications
	for i, a := range replies {
		if a == nil {
			continue
		}
		c, err := f.on(ctx, i)
		if err != nil {
			continue // the lock went with the connection
		}
		for _, qq := range q.Undo(a) {
			qq.Caller = own
			if _, err := c.Lk(ctx, &qq); err != nil && !fop.IsDown(err) {
				f.r.group.Log.Info("cannot restore a lock to its owner", "child", f.r.group.Names[i], "gfid",
					f.in.GFID(), "op_errno", fop.Errno(err))
			}
		}
	}
}

// Flush drops an owner's locks on all bricks. They may have been taken through another file, so this one is first
// opened wherever it is not yet (single_copy.go).
func (f *file) Flush(ctx context.Context, q *fop.FlushReq) (*fop.Empty, error) {
	f.r.wide.count(f.in.GFID(), 1).narrow()
	defer f.r.wide.count(f.in.GFID(), -1)
	defer f.r.spreader.beginRequest(lockOwner{f.in.GFID(), q.Owner})()
	f.changeLocks(func(through *file) { through.locks.Flush(f.in.GFID(), q.Owner) })
	var on set
	var files [quorum.MaxBricks]xlator.File // of on
	for i := range f.r.group.All().Each {
		if c, err := f.on(ctx, i); err == nil {
			on, files[i] = on|quorum.Of(i), c
		}
	}
	ctx = context.WithoutCancel(ctx)
	answers := members.Ask(on, func(i int) (*fop.Empty, error) { return files[i].Flush(ctx, q) })
	f.tellMissed(f.r.group.All()&^answers.OK()&^fenced(answers.Errs()), func(c xlator.File) { c.Flush(ctx, q) })
	if on != 0 && answers.OK() == 0 {
		return nil, answers.Worst()
	}
	f.dropRefused(ctx, fenced(answers.Errs()), func(c xlator.File) {
		c.Flush(ctx, fop.With(q, fop.Req{Caller: notProgram(q.Caller)}))
	})
	return &fop.Empty{}, nil
}
