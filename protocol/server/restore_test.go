package server_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/server"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// slowDirs is a brick that opens directories late while slow is set.
type slowDirs struct {
	*stub
	slow atomic.Bool
	goOn chan struct{}
}

func (s *slowDirs) Opendir(ctx context.Context, q *fop.OpendirReq) (*xlator.OpendirReply, error) {
	if s.slow.Load() {
		<-s.goOn
	}
	return s.stub.Opendir(ctx, q)
}

// TestUnlockDuringRestore: a lock is given up after it was reclaimed, while other handles are still reopened.
func TestUnlockDuringRestore(t *testing.T) {
	top := &slowDirs{stub: newStub(), goOn: make(chan struct{})}
	l := serve(t, top, server.Config{})
	p := connect(t, l, nil)
	p.wait(t, xlator.ChildUp)
	f := openFile(t, p)
	if _, err := p.Opendir(t.Context(), &fop.OpendirReq{Req: root, GFID: fop.RootGFID}); err != nil {
		t.Fatal(err)
	}
	q := &fop.LkReq{Req: root, Cmd: fop.LkSet, Type: fop.LkWrite, Owner: 1, End: 10}
	if _, err := f.Lk(t.Context(), q); err != nil {
		t.Fatal(err)
	}
	holders := func() int { top.mu.Lock(); defer top.mu.Unlock(); return len(top.holder) }
	<-kick(top.stub, l, true)
	top.slow.Store(true)
	l.cut(false)
	for holders() == 0 {
		time.Sleep(time.Millisecond)
	}
	q.Type = fop.LkUnlock
	time.AfterFunc(100*time.Millisecond, func() { close(top.goOn) })
	f.Lk(t.Context(), q)
	p.wait(t, xlator.ChildUp)
	if holders() != 0 {
		t.Error("the brick keeps a lock that the client has forgotten")
	}
}

// A reclaim names the listing under which the brick last granted the lock, also if that was a reclaim.
func TestReclaimNamesItsListing(t *testing.T) {
	top := newStub()
	l := serve(t, top, server.Config{})
	p := connect(t, l, nil)
	p.wait(t, xlator.ChildUp)
	if _, err := openFile(t, p).Lk(t.Context(), &fop.LkReq{Req: root, Cmd: fop.LkSet, Type: fop.LkWrite}); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		<-kick(top, l, true)
		l.cut(false)
		p.wait(t, xlator.ChildUp)
	}
	top.mu.Lock()
	defer top.mu.Unlock()
	if !slices.Equal(top.listings, []uint64{0, 1, 2}) {
		t.Errorf("the requests name the listings %v", top.listings)
	}
}
