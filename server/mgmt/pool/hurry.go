package pool

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
)

// A person who asks for a status wants it at once, and above all when a server is in trouble. So a hurried request
// leaves out the nodes that are silent: those that do not answer a ping within a moment. It still waits for a node that
// is working on the answer. A silent node may only be overloaded, so nothing is decided by a hurried request, and
// nothing that it has found outlives it.

// ErrSilent is the error of Each for a node that a hurried request has left out.
var ErrSilent = fmt.Errorf("it is silent: %w", mgmt.ErrConnection)

const (
	// pingPause is for how long a hurried call waits before each ping. Most have ended by then.
	pingPause = 100 * time.Millisecond
	// pingPatience is for how long it waits for the answer.
	pingPatience = 600 * time.Millisecond
)

// A hurry belongs to one request.
type hurry struct {
	silent sync.Map // by node; later steps of the request do not wait for these again
}

type hurryKey struct{}

// Hurried returns the context for a hurried request.
func Hurried(ctx context.Context) context.Context {
	return context.WithValue(ctx, hurryKey{}, new(hurry))
}

// Patient returns the context for a part of a request that decides something, although the request may be hurried.
func Patient(ctx context.Context) context.Context { return context.WithValue(ctx, hurryKey{}, nil) }

// unlessSilent does work, which asks node. In a hurried request it gives that up with ErrSilent if the node is silent.
func (p *Pool) unlessSilent(ctx context.Context, node string, s slack, work func(context.Context) error) error {
	h, hurried := ctx.Value(hurryKey{}).(*hurry)
	if !hurried {
		return work(ctx)
	}
	if _, known := h.silent.Load(node); known {
		return ErrSilent
	}
	ctx, cancel := context.WithCancelCause(ctx)
	var pinging sync.WaitGroup
	defer pinging.Wait()
	defer cancel(nil)
	pinging.Go(func() {
		for sleep.For(ctx, pingPause) == nil {
			if p.isSilent(ctx, node, pingPatience+s.crowd) {
				cancel(ErrSilent)
			}
		}
	})
	err := work(ctx)
	if err != nil && context.Cause(ctx) == ErrSilent {
		h.silent.Store(node, true)
		return ErrSilent
	}
	return err
}

// isSilent reports whether a ping gets neither an answer nor an error within patience.
func (p *Pool) isSilent(ctx context.Context, node string, patience time.Duration) bool {
	conns := p.peers.conns
	old := conns.present(node)
	if old != nil {
		defer conns.release(old)
	}
	ctx, answered := context.WithCancel(ctx)
	var pinging sync.WaitGroup
	defer pinging.Wait()
	defer answered()
	pinging.Go(func() {
		_, _ = call(ctx, p, node, mgmt.MemberPing, nil)
		answered()
	})
	if !outlasts(ctx, patience, sleep.For) {
		return false
	}
	if old != nil { // after a partition, TCP would take long to try it again
		conns.retire(node, old)
	}
	return true
}

// outlasts reports whether ctx lasts for d. The time is longer if this machine is overloaded, which shows in pauses
// that end late: the answer may then have come without being read. Lifeguard does the same for gossip.
func outlasts(ctx context.Context, d time.Duration, pause func(context.Context, time.Duration) error) bool {
	const step, usual, weight = 20 * time.Millisecond, 2 * time.Millisecond, 10
	for ; d > 0; d -= step {
		began := time.Now()
		if pause(ctx, step) != nil {
			return false
		}
		d += weight * max(time.Since(began)-step-usual, 0)
	}
	return true
}

// AnySilent reports whether a hurried request finds a node silent. Other requests find none.
func (p *Pool) AnySilent(ctx context.Context) bool {
	if ctx.Value(hurryKey{}) == nil {
		return false
	}
	_, errs := Each(ctx, p, p.aliveNodes(), Attempt, mgmt.MemberPing, &mgmt.None{})
	return slices.Contains(slices.Collect(maps.Values(errs)), ErrSilent)
}
