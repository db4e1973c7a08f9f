package mount

import (
	"context"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// refusesLocks is a brick that grants no lock until back is set.
type refusesLocks struct {
	xlator.Pass
	back atomic.Bool
}

type lockRefused struct {
	xlator.File
	brick *refusesLocks
}

func (b *refusesLocks) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	r, err := b.Child.Open(ctx, q)
	if err == nil {
		r.File = &lockRefused{r.File, b}
	}
	return r, err
}

func (f *lockRefused) Lk(ctx context.Context, q *fop.LkReq) (*fop.LkReply, error) {
	if !f.brick.back.Load() {
		return nil, syscall.ENOTCONN
	}
	return f.File.Lk(ctx, q)
}

// TestCopyRefusesLock: one of two descriptors has a lock that cannot be taken on the copy. If the other moved alone,
// what is written through the first would be lost.
func TestCopyRefusesLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newGraphSwitch(newBrick(t), quiet())
		t.Cleanup(func() { s.Close() })
		plain := nameless(t, s)
		defer plain.Close()
		locked := openAgain(t, s, plain.(*openFile).gfid)
		must(t, lk(t, locked, 1, fop.LkSet, fop.LkWrite, 0, 10))
		next := &refusesLocks{Pass: xlator.Pass{Child: newBrick(t)}}
		s.install(next)
		time.Sleep(5 * time.Second)
		write(t, locked, "NEW")
		synctest.Wait()
		next.back.Store(true)
		time.Sleep(5 * time.Minute)
		checkMovedWith(t, s, plain, "NEW")
		if err := lk(t, plain, 2, fop.LkSet, fop.LkWrite, 0, 10); err != syscall.EAGAIN {
			t.Errorf("a lock that conflicts: %v", err)
		}
	})
}
