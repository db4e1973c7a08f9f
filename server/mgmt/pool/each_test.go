package pool

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
)

// withPeer returns a pool whose peer "node" takes these times for a ping and for a question to its bricks.
func withPeer(t *testing.T, ping, question time.Duration) *Pool {
	routes := mgmt.Routes{}
	mgmt.MemberPing.Handle(routes, mgmt.Done(func(context.Context, *mgmt.None) error {
		sleep.For(t.Context(), ping)
		return nil
	}))
	mgmt.MemberAskBricks.Handle(routes, func(context.Context, *mgmt.BrickAsk) ([]mgmt.BrickAnswer, error) {
		sleep.For(t.Context(), question)
		return nil, nil
	})
	var server sync.WaitGroup
	p := &Pool{}
	p.peers = newPeers(p)
	p.peers.conns.dial = func(context.Context, string) (*mgmt.Client, error) {
		ours, theirs := net.Pipe()
		server.Go(func() { mgmt.Serve(t.Context(), theirs, routes, mgmt.Members, nil) })
		return mgmt.NewMember(ours), nil
	}
	t.Cleanup(func() {
		p.peers.conns.closeAll()
		server.Wait()
	})
	return p
}

// askPeer calls the peer of withPeer, which gossip takes for alive or not.
func askPeer(t *testing.T, p *Pool, limit time.Duration, alive bool) error {
	_, err := callWithin(t.Context(), p, "node", limit, slackFor(1, alive), mgmt.MemberAskBricks, &mgmt.BrickAsk{})
	return err
}

// Pings share the connection with the long calls that they watch over, and must not have to queue behind them.
func TestManyLongCallsDoNotSilenceANode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := withPeer(t, 0, 3*busyTime)
		var calls sync.WaitGroup
		var failed atomic.Int32
		for range 3 * mgmt.MaxCalls {
			calls.Go(func() {
				if askPeer(t, p, time.Hour, true) != nil {
					failed.Add(1)
				}
			})
		}
		if calls.Wait(); failed.Load() > 0 {
			t.Errorf("%d calls have failed", failed.Load())
		}
	})
}

func TestBusyNodeIsConnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := withPeer(t, 2*time.Second, 3*time.Second)
		for _, limit := range []time.Duration{150 * time.Millisecond, Attempt, time.Minute} {
			if err := askPeer(t, p, limit, true); err != nil {
				t.Errorf("a call with a limit of %v: %v", limit, err)
			}
		}
	})
}

func TestOnlyALongWaitSilencesANode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := withPeer(t, Attempt/2, Attempt/2)
		dial := p.peers.conns.dial
		p.peers.conns.dial = func(context.Context, string) (*mgmt.Client, error) { return nil, syscall.ECONNREFUSED }
		for _, failure := range []string{"a refused connection", "a call in a hurry"} {
			if err := askPeer(t, p, Attempt/10, false); err != errNotConnected {
				t.Fatalf("%s: %v", failure, err)
			}
			p.peers.conns.dial = dial
			if err := askPeer(t, p, time.Minute, false); err != nil {
				t.Errorf("the call after %s: %v", failure, err)
			}
		}
	})
}

// The clock is virtual, so these times are exact.
func TestFrozenNodeIsAwaitedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := withPeer(t, time.Hour, time.Hour)
		for step, most := range []time.Duration{busyTime + 2*Attempt, Attempt / 2, Attempt / 2} {
			began := time.Now()
			if err := askPeer(t, p, time.Minute, true); err != errNotConnected || time.Since(began) > most {
				t.Errorf("step %d ended after %v with %v", step, time.Since(began), err)
			}
		}
	})
}
