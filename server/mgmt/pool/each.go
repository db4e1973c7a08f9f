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
// answer, and some slack (see slackFor). On a node that stops answering pings before that, the call is given up. This
// node has no limit but ctx. See also Hurried.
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
				alive, _ := p.Alive(id)
				answers[i], errs[i] = callOther(ctx, p, id, limit, slackFor(len(nodes), alive), m, q)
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

// callOther is the part of Each for one of the other nodes.
func callOther[Q, R any](ctx context.Context, p *Pool, node string, limit time.Duration, s slack,
	m mgmt.Method[Q, R], q *Q) (r R, err error) {

	err = p.unlessSilent(ctx, node, s, func(ctx context.Context) (err error) {
		r, err = callWithin(ctx, p, node, limit, s, m, q)
		return err
	})
	return r, err
}

// AtLeader is Each for the node that leads the pool.
func AtLeader[Q, R any](ctx context.Context, p *Pool, limit time.Duration, m mgmt.Method[Q, R], q *Q) (r R, _ error) {
	leader := []string{p.store.Leader()}
	if leader[0] == "" {
		return r, p.noMajority(false)
	}
	answers, errs := Each(ctx, p, leader, limit, m, q)
	return answers[leader[0]], p.FirstRefusal(leader, errs, Staging)
}

// A slack is how much later than a call's limit a node may answer without counting as not connected.
type slack struct {
	// crowd allows for this node's processors, which all calls to a large pool and their handshakes share.
	crowd time.Duration
	// busy allows for the other node's load.
	busy time.Duration
}

// busyTime is the slack of a node that gossip takes for alive. Gossip needs about as long to notice a dead one, so only
// the commands of the first few seconds after a failure wait for it.
const busyTime = 4 * time.Second

// slackFor returns the slack for one of so many nodes that are called at once.
func slackFor(nodes int, alive bool) slack {
	const few, each = 10, 100 * time.Millisecond
	s := slack{crowd: time.Duration(max(0, nodes-few)) * each}
	if alive {
		s.busy = busyTime
	}
	return s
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

// callWithin is call with a limit. It remembers a node for which it has waited in vain. A refused connection, or a call
// that was in a hurry, is no reason to be impatient with the next one (TestOnlyALongWaitSilencesANode).
func callWithin[Q, R any](ctx context.Context, p *Pool, node string, limit time.Duration, s slack,
	m mgmt.Method[Q, R], q *Q) (r R, err error) {

	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, limit+s.crowd+s.busy)
	defer cancel()
	if err = p.checkSilent(ctx, node, s.crowd); err == nil {
		err = p.peers.conns.use(ctx, node, func(c *peerConn) (err error) {
			ctx := ctx
			if limit >= pingedFrom {
				if err := c.longCalls.Acquire(ctx, 1); err != nil {
					return err
				}
				defer c.longCalls.Release(1)
				var stop func()
				ctx, stop = whileAnswering(ctx, c.Client, Attempt+s.crowd+s.busy)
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
	unanswered := errors.Is(err, mgmt.ErrConnection) || err != nil && ctx.Err() != nil && !refusedBy(err)
	if !unanswered {
		p.peers.noteSilent(node, false)
		return r, err
	}
	if time.Since(began) >= Attempt {
		p.peers.noteSilent(node, true)
	}
	return r, errNotConnected
}

// checkSilent pings a node that did not answer a moment ago. A command of several steps would otherwise wait for a
// frozen node at each of them.
func (p *Pool) checkSilent(ctx context.Context, node string, extra time.Duration) error {
	if !p.peers.wasSilent(node) {
		return nil
	}
	const limit = 200 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, limit+extra)
	defer cancel()
	_, err := call(ctx, p, node, mgmt.MemberPing, nil)
	if err != nil && ctx.Err() != nil {
		return errNotConnected
	}
	return err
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
