package machines

import (
	"context"

	"golang.org/x/sync/semaphore"
)

// A Budget is memory that the requests of all machines wait for. One part of it is first come, first served. Of the
// other part each machine gets one request's worth at a time. A machine that falls silent in the middle of its requests
// can therefore slow the others down, but not stall them. It is safe for concurrent use.
type Budget struct {
	largest          int64
	shared, rationed *semaphore.Weighted
}

// NewBudget returns a budget whose two parts have these sizes in bytes.
func NewBudget(shared, rationed int) *Budget {
	return &Budget{int64(rationed), semaphore.NewWeighted(int64(shared)), semaphore.NewWeighted(int64(rationed))}
}

// A Ration is a machine's place in the rationed part of one Budget.
type Ration chan struct{}

// InUse reports whether the machine holds or awaits rationed memory, which means that memory is short.
func (r Ration) InUse() bool { return len(r) > 0 }

// A Grant is memory taken from a Budget. The zero value is none.
type Grant struct {
	from   *semaphore.Weighted
	bytes  int64
	ration Ration // nil if it comes from the shared part
}

// Acquire waits for that many bytes, or until ctx ends.
func (b *Budget) Acquire(ctx context.Context, bytes int64, ration Ration) (Grant, error) {
	if bytes = min(bytes, b.largest); b.shared.TryAcquire(bytes) {
		return Grant{b.shared, bytes, nil}, nil
	}
	select {
	case ration <- struct{}{}:
	case <-ctx.Done():
		return Grant{}, ctx.Err()
	}
	if err := b.rationed.Acquire(ctx, bytes); err != nil {
		<-ration
		return Grant{}, err
	}
	return Grant{b.rationed, bytes, ration}, nil
}

// Release returns the memory. Calling it again does nothing.
func (g *Grant) Release() {
	if g.from != nil {
		g.from.Release(g.bytes)
	}
	if g.ration != nil {
		<-g.ration
	}
	*g = Grant{}
}
