package pool

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
)

// askPeerIn is askPeer within a request. It also returns how long that took on the virtual clock.
func askPeerIn(ctx context.Context, p *Pool) (time.Duration, error) {
	began := time.Now()
	_, err := callOther(ctx, p, "node", time.Minute, slackFor(1, true), mgmt.MemberAskBricks, &mgmt.BrickAsk{})
	return time.Since(began), err
}

func TestHurriedRequestLeavesOutASilentNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, ctx := withPeer(t, 2*time.Second, 3*time.Second), Hurried(t.Context())
		for step, most := range []time.Duration{3 * time.Second / 4, 0} {
			if took, err := askPeerIn(ctx, p); err != ErrSilent || took > most {
				t.Errorf("step %d ended after %v with %v", step, took, err)
			}
		}
		if _, err := askPeerIn(t.Context(), p); err != nil {
			t.Errorf("a request that is in no hurry: %v", err)
		}
	})
}

func TestHurriedRequestWaitsForANodeThatWorks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if _, err := askPeerIn(Hurried(t.Context()), withPeer(t, pingPatience/2, 30*time.Second)); err != nil {
			t.Error(err)
		}
	})
}

func TestOverloadedNodeTakesNoOtherForSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), busyTime)
		defer cancel()
		if outlasts(ctx, pingPatience, func(ctx context.Context, d time.Duration) error {
			return sleep.For(ctx, d+5*time.Millisecond)
		}) {
			t.Error("its patience has ended")
		}
	})
}
