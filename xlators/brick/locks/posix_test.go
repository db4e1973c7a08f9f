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

// A program has given up its lock while the connection was lost, so its client does not reclaim it. In the grace period
// the program asks again, and another brick refuses. What the client takes back must not bring the old lock to life.
func TestUndoInGracePeriod(t *testing.T) {
	l, g := newTable(t)
	lk := func(q fop.LkReq) (*fop.LkReply, error) {
		r, err := l.Open(t.Context(), &fop.OpenReq{Req: q.Req, GFID: g, Flags: syscall.O_RDWR})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { r.File.Close() })
		return r.File.Lk(t.Context(), &q)
	}
	q := fop.LkReq{Req: by(1), Cmd: fop.LkSet, Type: fop.LkWrite, End: 9}
	lk(q)
	l.Disconnect(t.Context(), &fop.DisconnectReq{Client: 1, Programs: fop.KeepProgramLocks})
	r, err := lk(q)
	if err != nil {
		t.Fatal(err)
	}
	for _, back := range q.Undo(r) {
		lk(back)
	}
	l.Disconnect(t.Context(), &fop.DisconnectReq{Client: 1, Programs: fop.DropLostLocks})
	q.Req = by(2)
	if _, err := lk(q); err != nil {
		t.Errorf("a lock that no program has, after the grace period: %v", err)
	}
}
