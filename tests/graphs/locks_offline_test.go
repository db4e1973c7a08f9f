package graphs

import (
	"context"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

func (l *locker) lk(cmd fop.LkCmd, typ fop.LkType, start, end uint64) error {
	_, err := l.Lk(context.Background(), &fop.LkReq{Req: fop.Req{Caller: &fop.Caller{}}, Cmd: cmd, Type: typ, Owner: 1,
		Start: start, End: end})
	return err
}

func (l *locker) write() error {
	_, err := l.Writev(context.Background(), &fop.WritevReq{Req: fop.Req{Caller: &fop.Caller{}}, Data: []byte("x")})
	return err
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// settle gives bricks time to notice that a connection has ended.
func settle() { time.Sleep(200 * time.Millisecond) }

// TestNoTwoHolders: a brick that was offline when a lock was taken does not count as one that holds it.
func TestNoTwoHolders(t *testing.T) {
	a, b := lockers(t)
	settle()
	a.ways[2].set(true)
	must(t, a.lock(fop.LkWrite)) // on 0 and 1
	a.ways[2].set(false)
	a.ways[1].set(true) // brick 1 is down for all
	b.ways[1].set(true)
	a.ways[0].set(true) // a loses brick 0 for a moment
	settle()
	must(t, b.lock(fop.LkWrite)) // on 0 and 2
	a.ways[0].set(false)
	settle()
	if ea, eb := a.write(), b.write(); ea == nil && eb == nil {
		t.Error("both have the lock, and write")
	}
	a.ways[1].set(false) // now a reaches a quorum that has not noticed
	b.ways[1].set(false)
	settle()
	if err := a.write(); fop.Errno(err) != syscall.EBADFD {
		t.Errorf("a write without the lock: %v", err)
	}
}

// TestUnlockWithoutQuorum: a lock that was given up while all bricks were offline does not come back.
func TestUnlockWithoutQuorum(t *testing.T) {
	a, b := lockers(t)
	settle()
	must(t, a.lock(fop.LkWrite))
	for _, w := range a.ways {
		w.set(true)
	}
	settle()
	a.lock(fop.LkUnlock)
	for _, w := range a.ways {
		w.set(false)
	}
	if err := b.lock(fop.LkWrite); err != nil {
		t.Errorf("lock of a file that was unlocked: %v", err)
	}
}

// TestWaiterInRollingRestart: a program that waits for a lock outlasts the restart of one brick after the other.
func TestWaiterInRollingRestart(t *testing.T) {
	a, b := lockers(t)
	settle()
	must(t, a.lock(fop.LkWrite))
	got := make(chan error)
	go func() { got <- b.lk(fop.LkWait, fop.LkWrite, 0, 10) }()
	for i := range 2 {
		settle()
		b.ways[i].set(true)
		b.ways[i].set(false)
	}
	settle()
	must(t, a.lock(fop.LkUnlock))
	if err := <-got; err != nil {
		t.Errorf("F_SETLKW, with a quorum all the time: %v", err)
	}
}

// partlyReclaimed: a loses brick 0, where a program of b waits for one of a's two locks.
func partlyReclaimed(t *testing.T) (a, b *locker) {
	a, b = lockers(t)
	settle()
	must(t, a.lk(fop.LkSet, fop.LkWrite, 0, 9))
	must(t, a.lk(fop.LkSet, fop.LkWrite, 20, 29))
	got := make(chan error)
	go func() { got <- b.lk(fop.LkWait, fop.LkWrite, 20, 29) }()
	settle()
	a.ways[0].set(true)
	settle()
	a.ways[0].set(false)
	must(t, a.lk(fop.LkSet, fop.LkUnlock, 0, 1<<63-1))
	must(t, <-got)
	must(t, b.lk(fop.LkSet, fop.LkUnlock, 0, 1<<63-1))
	return a, b
}

// TestPartlyReclaimed: the lock that could be taken again does not stay for ever.
func TestPartlyReclaimed(t *testing.T) {
	_, b := partlyReclaimed(t)
	if err := b.lk(fop.LkSet, fop.LkWrite, 0, 9); err != nil {
		t.Errorf("lock of a file that nobody has locked: %v", err)
	}
}

// TestLockOnBrokenHandle: a file that is only locked is opened again on a brick that has lost it.
func TestLockOnBrokenHandle(t *testing.T) {
	a, _ := partlyReclaimed(t)
	a.ways[1].set(true)
	if err := a.lk(fop.LkSet, fop.LkWrite, 100, 109); fop.Errno(err) == syscall.EBADFD {
		t.Errorf("a new lock, with two bricks of three: %v", err)
	}
}

// TestDowngradeWithoutABrick: a write lock that became a read lock does not come back with a brick.
func TestDowngradeWithoutABrick(t *testing.T) {
	a, b := lockers(t)
	settle()
	must(t, a.lock(fop.LkWrite))
	a.ways[0].set(true)
	settle()
	must(t, a.lock(fop.LkRead))
	a.ways[0].set(false)
	if err := b.lock(fop.LkRead); err != nil {
		t.Errorf("a read lock beside a read lock: %v", err)
	}
}

// TestUpgradeUndoneWithoutBrick: a brick has turned a read lock into a write lock, and is lost before replication can
// undo that. The write lock does not come back with the brick.
func TestUpgradeUndoneWithoutBrick(t *testing.T) {
	a, b := lockers(t)
	settle()
	r, err := a.bricks[0].Open(t.Context(), &fop.OpenReq{Req: fop.Req{Caller: &fop.Caller{}}, GFID: a.gfid,
		Flags: syscall.O_RDWR})
	must(t, err)
	defer r.File.Close()
	first := &locker{File: r.File}
	must(t, first.lock(fop.LkRead))
	must(t, first.lock(fop.LkWrite))
	a.ways[0].set(true)
	first.Lk(t.Context(), &fop.LkReq{Req: fop.Req{Caller: &fop.Caller{Role: fop.Translator}}, Cmd: fop.LkSet,
		Type: fop.LkRead, Owner: 1, End: 1 << 62})
	a.ways[0].set(false)
	if err := b.lock(fop.LkRead); err != nil {
		t.Errorf("a read lock beside a read lock: %v", err)
	}
}

// TestUnlockThroughAnotherFile: a process gives up its lock through a file that it opened while a brick was offline.
// The lock does not come back with the brick.
func TestUnlockThroughAnotherFile(t *testing.T) {
	req := fop.Req{Caller: &fop.Caller{}}
	for name, giveUp := range map[string]func(*locker) error{
		"unlock":    func(l *locker) error { return l.lock(fop.LkUnlock) },
		"downgrade": func(l *locker) error { return l.lock(fop.LkRead) },
		"close": func(l *locker) error {
			_, err := l.Flush(context.Background(), &fop.FlushReq{Req: req, Owner: 1})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := lockers(t)
			settle()
			must(t, a.lock(fop.LkWrite))
			a.ways[0].set(true)
			settle()
			second, err := a.top.Open(t.Context(), &fop.OpenReq{Req: req, GFID: a.gfid, Flags: syscall.O_RDWR})
			must(t, err)
			defer second.File.Close()
			must(t, giveUp(&locker{File: second.File}))
			a.ways[0].set(false)
			if err := b.lock(fop.LkRead); err != nil {
				t.Errorf("a read lock, while no program has a write lock: %v", err)
			}
		})
	}
}
