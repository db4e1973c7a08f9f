package server_test

import (
	"context"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/server"
	"github.com/gofs/gofs/xlators/brick/locks"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

const idleTimeout = 50 * time.Millisecond

// connectIdling returns a client with an idle timeout, of a brick that keeps locks, and the number of its session.
func connectIdling(t *testing.T) (*stub, *link, *peer, uint64) {
	top := newStub()
	locked, err := locks.New(xlator.Env{}, nil, []xlator.Xlator{top})
	if err != nil {
		t.Fatal(err)
	}
	l := serve(t, locked, server.Config{})
	p := connect(t, l, xlator.Options{"idle-timeout": "0.05"})
	return top, l, p, p.wait(t, xlator.ChildUp).Session
}

// wantEvents fails unless these are the next events, and returns the last.
func (p *peer) wantEvents(t *testing.T, kinds ...xlator.EventKind) (e xlator.Event) {
	t.Helper()
	for _, k := range kinds {
		if e = <-p.events; e.Kind != k {
			t.Fatalf("got the event %+v, want kind %d", e, k)
		}
	}
	return e
}

// The session that follows an idle one is announced at once, and gets its connection when it is needed.
func TestIdleConnectionIsReplaced(t *testing.T) {
	top, l, p, first := connectIdling(t)
	next := p.wantEvents(t, xlator.ChildIdle, xlator.ChildUp).Session
	<-top.discon

	_, err := p.Brick().Witness(t.Context(), &fop.WitnessReq{Req: root})
	wantErrno(t, "a poll", err, syscall.ENOTCONN)
	_, err = p.Stat(t.Context(), &fop.StatReq{Req: fop.Req{Caller: root.Caller, Session: first}})
	wantErrno(t, "a request of the old session", err, syscall.ENOTCONN)
	if time.Sleep(2 * idleTimeout); l.dialed.Load() != 1 {
		t.Errorf("%d connections were made without need", l.dialed.Load()-1)
	}

	_, err = p.Stat(t.Context(), &fop.StatReq{Req: fop.Req{Caller: root.Caller, Session: next}})
	if err != nil || l.dialed.Load() != 2 {
		t.Errorf("a request of the announced session: %v, after %d connections", err, l.dialed.Load())
	}
	if e := p.wantEvents(t, xlator.ChildIdle, xlator.ChildUp); e.Session != next+1 {
		t.Errorf("session %d follows %d", e.Session, next)
	}
}

func TestBrickLostWhileDormant(t *testing.T) {
	top, l, p, _ := connectIdling(t)
	p.wantEvents(t, xlator.ChildIdle, xlator.ChildUp)
	<-top.discon
	l.cut(true)
	_, err := p.Lookup(t.Context(), lookup("a"))
	if wantErrno(t, "lookup", err, syscall.ENOTCONN); len(p.events) == 0 {
		t.Error("the request has failed before ChildDown")
	}
	p.wantEvents(t, xlator.ChildDown)
	l.cut(false)
	p.wantEvents(t, xlator.ChildUp) // without a request
}

// Those who count connections hear of the end of one that was dormant.
func TestDormantClientIsClosed(t *testing.T) {
	_, _, p, _ := connectIdling(t)
	p.wantEvents(t, xlator.ChildIdle, xlator.ChildUp)
	if p.Close(); len(p.events) != 1 {
		t.Fatalf("%d events", len(p.events))
	}
	p.wantEvents(t, xlator.ChildDown)
}

func TestNeededConnectionStays(t *testing.T) {
	lock := func(p *peer, cmd fop.LockCmd) {
		if _, err := p.Inodelk(t.Context(), &fop.InodelkReq{Req: root, GFID: fop.RootGFID, Domain: "d", Cmd: cmd,
			Type: fop.LkWrite}); err != nil {
			t.Error(err)
		}
	}
	for what, begin := range map[string]func(*stub, *peer) (end func()){
		"open file": func(_ *stub, p *peer) func() {
			f := openFile(t, p)
			return func() { f.Close() }
		},
		"lock": func(_ *stub, p *peer) func() {
			lock(p, fop.LockTry)
			return func() { lock(p, fop.LockUnlock) }
		},
		"call": func(top *stub, p *peer) func() {
			ctx, cancel := context.WithCancel(t.Context())
			go p.Lookup(ctx, lookup("block"))
			<-top.entered
			return cancel
		},
	} {
		top, l, p, _ := connectIdling(t)
		end := begin(top, p)
		dialed := l.dialed.Load() // a busy machine may have let the first one fall idle
		time.Sleep(6 * idleTimeout)
		if closed := len(top.discon); closed >= int(dialed) {
			t.Errorf("a connection was closed with its %s", what)
		}
		end()
		for range dialed {
			<-top.discon
		}
	}
}

// Requests that come just when their connection is closed do not fail.
func TestRequestsBesideIdling(t *testing.T) {
	_, l, p, _ := connectIdling(t)
	var all sync.WaitGroup
	var failed atomic.Int32
	for round := range 20 {
		p.wait(t, xlator.ChildIdle)
		if round == 0 { // it is closed for sure, however busy the machine is
			p.wait(t, xlator.ChildUp)
		} else {
			time.Sleep(idleTimeout/2 + time.Duration(round-5)*100*time.Microsecond)
		}
		for range 4 {
			all.Go(func() {
				if _, err := p.Lookup(t.Context(), lookup("a")); err != nil {
					failed.Add(1)
				}
			})
		}
		all.Wait()
	}
	if failed.Load() > 0 || l.dialed.Load() < 2 {
		t.Errorf("%d requests have failed, on %d connections", failed.Load(), l.dialed.Load())
	}
}
