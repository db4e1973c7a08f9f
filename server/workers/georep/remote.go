package georep

import (
	"context"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"github.com/gofs/gofs/protocol/geo"
)

// A remote is the sender's end of a stream. Many goroutines call it at once, which is what hides the link's latency.
type remote struct {
	requests chan *geo.Request
	lastID   atomic.Uint64
	calls    sync.Map // a chan *geo.Reply for each ID that awaits one
}

// converse calls work with a remote and a context that ends if the stream fails. It closes the stream.
func converse(ctx context.Context, stream io.ReadWriteCloser, work func(context.Context, *remote) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	r := &remote{requests: make(chan *geo.Request, inFlight)}
	var wg sync.WaitGroup
	defer wg.Wait()
	defer close(r.requests)
	defer stream.Close()
	wg.Go(func() { cancel(geo.WriteAll(stream, r.requests)) })
	wg.Go(func() {
		cancel(geo.ReadAll(stream, func(reply *geo.Reply, _ int) bool {
			if waiter, ok := r.calls.LoadAndDelete(reply.ID); ok {
				waiter.(chan *geo.Reply) <- reply
			} else if reply.Error != "" {
				cancel(refusal(reply))
			}
			return true
		}))
	})
	err := work(ctx, r)
	if err == nil {
		_, err = r.call(ctx, geo.Request{Op: geo.End})
	}
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

func refusal(r *geo.Reply) error { return fmt.Errorf("on the secondary: %.1000s", r.Error) }

// ask sends a request and waits for its reply.
func (r *remote) ask(ctx context.Context, q geo.Request) (*geo.Reply, error) {
	waiter := make(chan *geo.Reply, 1)
	q.ID = r.lastID.Add(1)
	r.calls.Store(q.ID, waiter)
	for out := r.requests; ; out = nil {
		select {
		case out <- &q:
		case reply := <-waiter:
			if reply.Error != "" {
				return nil, refusal(reply)
			}
			return reply, nil
		case <-ctx.Done():
			if len(waiter) == 0 { // the reply to End comes just before the stream closes
				return nil, context.Cause(ctx)
			}
		}
	}
}

// call is ask for a request whose inode has to exist.
func (r *remote) call(ctx context.Context, q geo.Request) (*geo.Reply, error) {
	reply, err := r.ask(ctx, q)
	if err == nil && reply.Missing {
		return nil, errDiverged
	}
	return reply, err
}

func (r *remote) do(ctx context.Context, q geo.Request) error {
	_, err := r.call(ctx, q)
	return err
}
