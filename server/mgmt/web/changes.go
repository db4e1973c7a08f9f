package web

import (
	"context"
	"crypto/rand"
	"slices"
	"sync"
	"time"
)

const (
	mostRunning = 128       // changes at the same time
	mostKept    = 1024      // outcomes; the oldest goes first
	changeTime  = time.Hour // a clone may have to copy
)

// changes runs what requests change. A change that ended with its connection would stop halfway when a phone loses its
// network. So it runs on its own, and its outcome can be fetched later.
type changes struct {
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu      sync.Mutex // guards the rest, and orders begin before Close
	running map[string]*change
	ended   []*change // oldest first
}

type change struct {
	id    string
	login string        // the only one that gets the outcome, which may hold an invitation
	done  chan struct{} // closed when reply and err are set
	reply any
	err   error
}

// unfinished is the outcome of a change that the node has stopped waiting for. That is no refusal.
type unfinished struct{ cause error }

func (u unfinished) Unwrap() error { return u.cause }

func (u unfinished) Error() string {
	if u.cause == context.DeadlineExceeded {
		return "The node has stopped waiting after an hour. A move or a drain goes on; see the jobs and the plan"
	}
	return "The node's daemon is stopping; check whether the change took effect, and send it again if not"
}

func newChanges(ctx context.Context) *changes {
	ctx, cancel := context.WithCancel(ctx)
	return &changes{ctx: ctx, cancel: cancel, running: map[string]*change{}}
}

// Close cancels the changes and waits for them.
func (cs *changes) Close() {
	cs.mu.Lock()
	cs.cancel()
	cs.mu.Unlock()
	cs.wg.Wait()
}

// begin starts do. It returns nil if too many changes run, or after Close.
func (cs *changes) begin(login string, do func(context.Context) (any, error)) *change {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if len(cs.running) >= mostRunning || cs.ctx.Err() != nil {
		return nil
	}
	c := &change{id: rand.Text(), login: login, done: make(chan struct{})}
	cs.running[c.id] = c
	cs.wg.Go(func() {
		ctx, cancel := context.WithTimeout(cs.ctx, changeTime)
		defer cancel()
		if c.reply, c.err = do(ctx); c.err != nil && ctx.Err() != nil {
			c.err = unfinished{ctx.Err()}
		}
		cs.end(c)
	})
	return c
}

func (cs *changes) end(c *change) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	delete(cs.running, c.id)
	if cs.ended = append(cs.ended, c); len(cs.ended) > mostKept {
		cs.ended = slices.Delete(cs.ended, 0, 1)
	}
	close(c.done)
}

// find returns a login's change; nil: it is not known.
func (cs *changes) find(login, id string) *change {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	c := cs.running[id]
	if i := slices.IndexFunc(cs.ended, func(c *change) bool { return c.id == id }); i >= 0 {
		c = cs.ended[i]
	}
	if c == nil || c.login != login {
		return nil
	}
	return c
}
