package pool

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
)

// Errors are the errors of Each, by node. That of a node that was not reached, or did not answer in time, has
// mgmt.ErrConnection in its chain.
type Errors map[string]error

// Each calls a method on nodes, all at once, and returns the answers and the errors by node. Other nodes have limit to
// answer. On a node that stops answering short calls before that, the call is given up. This node has no limit but ctx.
func Each[Q, R any](
	ctx context.Context, p *Pool, nodes []string, limit time.Duration, m mgmt.Method[Q,
		R], q *Q) (map[string]R, Errors) {

	answers, errs := make([]R, len(nodes)), make([]error, len(nodes))
	var wg sync.WaitGroup
	for i, id := range nodes {
		wg.Go(func() {
			if id == p.uuid {
				answers[i], errs[i] = m.Here(ctx, p.cfg.Routes, q)
			} else {
				answers[i], errs[i] = callWithin(ctx, p, id, limit, slackFor(len(nodes)), m, q)
			}
		})
	}
	wg.Wait()
	out, failed := map[string]R{}, Errors{}
	for i, id := range nodes {
		if errs[i] != nil {
			failed[id] = errs[i]
		} else {
			out[id] = answers[i]
		}
	}
	return out, failed
}

// slackFor is how much later each of so many nodes may answer. All calls, and the handshakes before them, share this
// node's processors. In a large pool a node that is well would otherwise count as not connected.
func slackFor(nodes int) time.Duration {
	const few, each = 10, 100 * time.Millisecond
	return time.Duration(max(0, nodes-few)) * each
}

// call calls a method on another node, through the connection that all calls share.
func call[Q, R any](ctx context.Context, p *Pool, node string, m mgmt.Method[Q, R], q *Q) (r R, err error) {
	err = p.peers.conns.use(ctx, node, func(c *peerConn) (err error) {
		r, err = m.Call(ctx, c.Client, q)
		return err
	})
	return r, err
}

var errNotConnected = errors.Join(errors.New("not connected"), mgmt.ErrConnection)

// pingedFrom is from which limit on a call is long: the node is pinged meanwhile.
const pingedFrom = 2500 * time.Millisecond

// callWithin is call with a limit, to which slack is added. It remembers a node that does not answer.
func callWithin[Q, R any](
	ctx context.Context, p *Pool, node string, limit, slack time.Duration, m mgmt.Method[Q, R], q *Q) (r R, err error) {

	ctx, cancel := context.WithTimeout(ctx, limit+slack)
	defer cancel()
	if err = p.checkSilent(ctx, node, slack); err == nil {
		err = p.peers.conns.use(ctx, node, func(c *peerConn) (err error) {
			ctx := ctx
			if limit >= pingedFrom {
				if err := c.longCalls.Acquire(ctx, 1); err != nil {
					return err
				}
				defer c.longCalls.Release(1)
				var stop func()
				ctx, stop = whileAnswering(ctx, c.Client, pingTime(limit)+slack)
				defer stop()
			}
			r, err = m.Call(ctx, c.Client, q)
			if errors.Is(context.Cause(ctx), mgmt.ErrConnection) {
				err = errNotConnected
			}
			return err
		})
	}
	if err != nil && errors.Is(ctx.Err(), context.Canceled) { // our caller has given up, which says nothing of the node
		return r, err
	}
	silent := errors.Is(err, mgmt.ErrConnection) || err != nil && ctx.Err() != nil && !refusedBy(err)
	p.peers.noteSilent(node, silent)
	if silent {
		err = errNotConnected
	}
	return r, err
}

// checkSilent pings a node that did not answer a moment ago. A command of several steps would otherwise wait for a
// frozen node at each of them.
func (p *Pool) checkSilent(ctx context.Context, node string, slack time.Duration) error {
	if !p.peers.wasSilent(node) {
		return nil
	}
	const limit = 200 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, limit+slack)
	defer cancel()
	_, err := call(ctx, p, node, mgmt.MemberPing, nil)
	if err != nil && ctx.Err() != nil {
		return errNotConnected
	}
	return err
}

// pingTime is how long a node may take for a ping during a call with this limit. Commands should not wait long for a
// frozen node. But calls that may take an hour belong to background work, which is costly to begin again.
func pingTime(limit time.Duration) time.Duration {
	if limit >= time.Hour {
		return 5 * Attempt
	}
	return Attempt
}

// whileAnswering returns a context that ends, with errNotConnected as its cause, when the daemon behind c no longer
// answers pings within the given time. stop must be called.
func whileAnswering(ctx context.Context, c *mgmt.Client, within time.Duration) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(Attempt / 4):
			}
			ping, done := context.WithTimeout(ctx, within)
			err := mgmt.MemberPing.Do(ping, c, nil)
			done()
			if err != nil && ctx.Err() == nil {
				cancel(errNotConnected)
				return
			}
		}
	})
	return ctx, func() {
		cancel(nil)
		wg.Wait()
	}
}

func refusedBy(err error) bool { return mgmt.ErrorCode(err) != 0 }

// How GlusterFS says that a step failed on another node: formats of FirstRefusal.
const (
	Staging       = "Staging failed on %s. Error: %v"
	Committing    = "Commit failed on %s. Error: %v"
	Prevalidation = "Pre Validation failed on %s. %v"
)

// FirstRefusal returns the error of the first of nodes that has one. If it comes from another node, format says so.
func (p *Pool) FirstRefusal(nodes []string, errs Errors, format string) error {
	for _, id := range nodes {
		err := errs[id]
		switch {
		case err == nil:
		case id == p.uuid:
			return err
		case errors.Is(err, mgmt.ErrConnection):
			return mgmt.Errorf("Host %s not connected", p.NameOf(id))
		default:
			return mgmt.Errorf(format, p.NameOf(id), err)
		}
	}
	return nil
}

// Reached leaves out the nodes that were not reached.
func (e Errors) Reached() Errors {
	out := Errors{}
	for id, err := range e {
		if !errors.Is(err, mgmt.ErrConnection) {
			out[id] = err
		}
	}
	return out
}
