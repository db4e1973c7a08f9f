package dht

import (
	"math"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// What programs do with their locks in the moment in which the file migrates.

// withLeavingFile runs a test in a bubble, with a file that migrates when the test has a client move it.
func withLeavingFile(t *testing.T, test func(t *testing.T, subs []xlator.Xlator, g fop.GFID, move func(*distribute))) {
	synctest.Test(t, func(t *testing.T) {
		subs := newSubs(t, 2)
		d := newDHT(t, subs)
		dir := dirs(t, d, fop.RootGFID, "dir")
		name, g := leaves(t, d, dir)
		test(t, subs, g, func(mover *distribute) {
			if moved, _, err := mover.Migrate(ctx, dir, name, nil); !moved {
				t.Errorf("migrating: %v", err)
			}
			synctest.Wait()
		})
	})
}

func flock(f xlator.File, owner fop.LkOwner, cmd fop.LkCmd, typ fop.LkType) error {
	_, err := f.Lk(ctx, &fop.LkReq{Req: req(), Cmd: cmd, Type: typ, Owner: owner, Flock: true, End: math.MaxInt64})
	return err
}

// TestFlockUpgradeMigrates: a program has given up its shared lock to wait for an exclusive one, and gets that.
func TestFlockUpgradeMigrates(t *testing.T) {
	withLeavingFile(t, func(t *testing.T, subs []xlator.Xlator, g fop.GFID, move func(*distribute)) {
		a, b := open(t, newMortal(t, subs, 1, math.MaxInt), g), open(t, newMortal(t, subs, 2, math.MaxInt), g)
		defer a.Close()
		must(t, flock(a, 1, fop.LkWait, fop.LkRead))
		must(t, flock(b, 2, fop.LkWait, fop.LkRead))
		waited := make(chan error, 1)
		go func() { waited <- flock(a, 1, fop.LkWait, fop.LkWrite) }()
		synctest.Wait()
		must(t, flock(b, 2, fop.LkWait, fop.LkWrite))
		move(newDHT(t, subs))
		b.Close()
		must(t, <-waited)
	})
}

// TestBroughtLockStays: a client loses the old subvolume after it has brought its lock. It keeps that on the new one.
func TestBroughtLockStays(t *testing.T) {
	withLeavingFile(t, func(t *testing.T, subs []xlator.Xlator, g fop.GFID, move func(*distribute)) {
		var once atomic.Bool
		a := open(t, ruled(t, subs, 1, func(sub int, _ fop.Fop, q any) (a faults.Action) {
			if l, ok := q.(*fop.InodelkReq); ok && sub == 0 && l.Domain == "dht.file.migrate" && !once.Swap(true) {
				time.Sleep(time.Second / 2)
				a.Err = syscall.ENOTCONN
			}
			return a
		}), g)
		defer a.Close()
		must(t, lk(a, 1, fop.LkSet, fop.LkWrite, 0, 9))
		move(newDHT(t, subs))
		time.Sleep(time.Second)
		b := open(t, newMortal(t, subs, 2, math.MaxInt), g)
		defer b.Close()
		if err := lk(b, 2, fop.LkSet, fop.LkWrite, 0, 9); err != syscall.EAGAIN {
			t.Errorf("another client asks for the lock: %v", err)
		}
	})
}

// TestUnlockedStaysSo: the answer to an unlock is still on its way when the client is to bring its locks.
func TestUnlockedStaysSo(t *testing.T) {
	withLeavingFile(t, func(t *testing.T, subs []xlator.Xlator, g fop.GFID, move func(*distribute)) {
		answer := make(chan struct{})
		a := open(t, ruled(t, subs, 1, func(_ int, _ fop.Fop, q any) (a faults.Action) {
			if l, ok := q.(*fop.LkReq); ok && l.Type == fop.LkUnlock && l.Caller.PID > 0 {
				a.Late = answer
			}
			return a
		}), g)
		defer a.Close()
		must(t, lk(a, 1, fop.LkSet, fop.LkWrite, 0, 9))
		must(t, lk(a, 1, fop.LkSet, fop.LkRead, 100, 109))
		unlocked := make(chan error)
		go func() { unlocked <- lk(a, 1, fop.LkSet, fop.LkUnlock, 0, 9) }()
		synctest.Wait()
		time.AfterFunc(time.Second/2, func() { close(answer) })
		move(newDHT(t, subs))
		must(t, <-unlocked)
		b := open(t, newMortal(t, subs, 2, math.MaxInt), g)
		defer b.Close()
		must(t, lk(b, 2, fop.LkSet, fop.LkWrite, 0, 9))
	})
}

// TestCloseWhileMarked: a program closes a file that it has locked, just after that was marked. The file migrates.
func TestCloseWhileMarked(t *testing.T) {
	withLeavingFile(t, func(t *testing.T, subs []xlator.Xlator, g fop.GFID, move func(*distribute)) {
		a := open(t, newMortal(t, subs, 1, math.MaxInt), g)
		defer a.Close()
		must(t, lk(a, 1, fop.LkSet, fop.LkWrite, 0, 9))
		var once atomic.Bool
		flushed := make(chan error, 1)
		move(ruled(t, subs, 2, func(_ int, _ fop.Fop, q any) (none faults.Action) {
			if _, ok := q.(*fop.SetattrReq); ok && !once.Swap(true) {
				go func() { _, err := a.Flush(ctx, &fop.FlushReq{Req: req(), Owner: 1}); flushed <- err }()
				time.Sleep(time.Millisecond)
			}
			return none
		}))
		must(t, <-flushed)
	})
}

// TestOnceLockedFollows: a file without locks is opened at its new place, also if a program once had one through it.
func TestOnceLockedFollows(t *testing.T) {
	withLeavingFile(t, func(t *testing.T, subs []xlator.Xlator, g fop.GFID, move func(*distribute)) {
		a := open(t, ruled(t, subs, 1, func(sub int, op fop.Fop, _ any) (a faults.Action) {
			if sub == 0 && op == fop.OpWritev { // as if it could not be opened again after a reconnect
				a.Err = syscall.EBADFD
			}
			return a
		}), g)
		defer a.Close()
		must(t, lk(a, 1, fop.LkSet, fop.LkWrite, 0, 9))
		must(t, lk(a, 1, fop.LkSet, fop.LkUnlock, 0, 9))
		move(newDHT(t, subs))
		must(t, write(a, 0, "x"))
	})
}
