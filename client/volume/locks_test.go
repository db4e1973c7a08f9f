package volume

import (
	"context"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/afr"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// TestWaiterKeepsItsReadLock: a program waits to make its read lock a write lock. The first brick has granted that when
// the graph is replaced. The read lock is restored through the old handle, and must not go with it.
func TestWaiterKeepsItsReadLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bricks := []xlator.Xlator{newBrick(t), newBrick(t), newBrick(t)}
		graph := func() xlator.Xlator {
			x, err := afr.New(xlator.Env{Name: "v-replicate-0", Log: quiet()},
				xlator.Options{"afr-pending-xattr": "v-client-0,v-client-1,v-client-2"},
				[]xlator.Xlator{on(bricks[0]), on(bricks[1]), on(bricks[2])})
			must(t, err)
			return x
		}
		s := newGraphSwitch(graph(), quiet())
		defer s.Close()
		f, g := create(t, s, "f")
		defer f.Close()
		must(t, lk(t, f, 1, fop.LkSet, fop.LkRead, 0, 10))
		var others []xlator.File
		for _, b := range bricks {
			o, err := b.Open(t.Context(), &fop.OpenReq{Req: asRoot, GFID: g, Flags: syscall.O_RDWR})
			must(t, err)
			others = append(others, o.File)
		}
		for _, o := range others[1:] {
			must(t, lk(t, o, 2, fop.LkSet, fop.LkRead, 0, 10))
		}
		var waiter sync.WaitGroup
		waiter.Go(func() { lk(t, f, 1, fop.LkWait, fop.LkWrite, 0, 10) })
		synctest.Wait()
		s.install(graph())
		time.Sleep(time.Minute)
		if err := lk(t, others[0], 3, fop.LkSet, fop.LkWrite, 0, 10); err != syscall.EAGAIN {
			t.Errorf("on the first brick, a lock that conflicts with the read lock: %v", err)
		}
		for _, o := range others {
			o.Close()
		}
		waiter.Wait()
	})
}

// cutOff is a graph that the bricks no longer admit.
type cutOff struct{ xlator.File }

func (*cutOff) Lk(context.Context, *fop.LkReq) (*fop.LkReply, error) { return nil, syscall.ENOTCONN }

// A mount is frozen while the volume changes, and loses a lock. Its file moves to the new graph all the same.
func TestLostLockMoves(t *testing.T) {
	brick := newBrick(t)
	s := newGraphSwitch(on(brick), quiet())
	defer s.Close()
	f, _ := create(t, s, "f")
	defer f.Close()
	must(t, lk(t, f, 1, fop.LkSet, fop.LkWrite, 0, 10))
	old := f.(*openFile).at
	must(t, lk(t, old.file, 1, fop.LkSet, fop.LkUnlock, 0, 10))
	old.file = &cutOff{old.file}
	s.install(on(brick))
	s.moving.Wait()
	write := func() error {
		_, err := f.Writev(t.Context(), &fop.WritevReq{Req: asRoot, Data: []byte("x")})
		return err
	}
	if w, u := write(), lk(t, f, 1, fop.LkSet, fop.LkUnlock, 0, 10); w != syscall.EBADFD || u != syscall.EBADFD {
		t.Errorf("write: %v, unlock: %v; want EBADFD", w, u)
	}
	must(t, write())
}

// lockRefused is a file whose lock the bricks have refused to give back.
type lockRefused struct{ xlator.File }

func (*lockRefused) Lk(context.Context, *fop.LkReq) (*fop.LkReply, error) {
	return nil, syscall.EBADFD
}

// Bricks that have restarted since may grant a reclaim that they once refused. A new graph does not undo the loss.
func TestLostLockStaysLost(t *testing.T) {
	brick := newBrick(t)
	s := newGraphSwitch(on(brick), quiet())
	defer s.Close()
	f, _ := create(t, s, "f")
	defer f.Close()
	must(t, lk(t, f, 1, fop.LkSet, fop.LkWrite, 0, 10))
	old := f.(*openFile).at
	old.file = &lockRefused{old.file}
	s.install(on(brick))
	s.moving.Wait()
	if _, err := f.Writev(t.Context(), &fop.WritevReq{Req: asRoot, Data: []byte("x")}); err != syscall.EBADFD {
		t.Errorf("write: %v, want EBADFD", err)
	}
}
