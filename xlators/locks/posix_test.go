package locks

import (
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/gofs/gofs/xlators/fop"
)

// A waiter is granted a read lock over its own write lock. That frees an earlier waiter.
func TestGrantThatDowngrades(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, g := newTable(t)
		r, err := l.Open(t.Context(), &fop.OpenReq{Req: by(9), GFID: g, Flags: syscall.O_RDWR})
		if err != nil {
			t.Fatal(err)
		}
		granted := make(chan error, 5)
		for _, q := range []fop.LkReq{
			{Req: by(1), Type: fop.LkWrite, Start: 0, End: 9},
			{Req: by(2), Type: fop.LkWrite, Start: 10, End: 19},
			{Req: by(3), Type: fop.LkRead, Start: 0, End: 9},
			{Req: by(1), Type: fop.LkRead, Start: 0, End: 19},
			{Req: by(2), Type: fop.LkUnlock, Start: 10, End: 19},
		} {
			q.Cmd = fop.LkWait
			go func() {
				_, err := r.File.Lk(t.Context(), &q)
				granted <- err
			}()
			synctest.Wait()
		}
		if len(granted) != cap(granted) {
			t.Error("a reader waits although there are only read locks")
		}
	})
}
