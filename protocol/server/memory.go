package server

import (
	"context"
	"errors"
	"sync"

	"golang.org/x/sync/semaphore"
)

const (
	// DefaultMemory is the usual argument of NewMemory.
	DefaultMemory = 256 << 20
	// uncounted is the size in bytes up to which a request, read or reply does not count towards Memory, so that
	// locks, releases and pings never wait for it. Config.MaxInFlight bounds these.
	uncounted = 16 << 10
	// backlog is how many bytes of replies a connection may queue. Beyond that, calls last until they are answered.
	backlog = 256 << 10
)

// Memory bounds what the calls of all connections hold together. The servers of one process share it. It is safe for
// concurrent use.
//
// The sizes of requests and reads are known in advance, so these wait for memory. They have separate budgets because a
// read waits while it holds its request. Decoded lists and other replies already exist when their size is known, so
// waiting would not help; if they exceed their budget, the client that holds the most is disconnected.
type Memory struct {
	requests, reads budget
	limit           int

	mu    sync.Mutex    // guards total and held
	total int           // the sum of held
	held  map[*conn]int // bytes of lists and replies
}

// NewMemory allows that many bytes each for requests, for read buffers, and for decoded lists and other replies.
func NewMemory(bytes int) *Memory {
	return &Memory{requests: newBudget(bytes), reads: newBudget(bytes), limit: bytes, held: map[*conn]int{}}
}

// A budget is memory that calls wait for. Half of it is first come, first served. Of the other half each connection
// gets one call's worth at a time, so that a few blocked clients cannot stall the rest.
type budget struct {
	half             int64
	shared, rationed *semaphore.Weighted
}

func newBudget(bytes int) budget {
	half := int64(bytes / 2)
	return budget{half, semaphore.NewWeighted(half), semaphore.NewWeighted(half)}
}

// A grant is memory taken from a budget. The zero value is none.
type grant struct {
	from   *semaphore.Weighted
	bytes  int64
	ration chan struct{} // nil if it comes from the shared half
}

// acquire waits for that many bytes, or until ctx ends. ration belongs to the connection, and has capacity one.
func (b *budget) acquire(ctx context.Context, bytes int64, ration chan struct{}) (grant, error) {
	if bytes <= uncounted {
		return grant{}, nil
	}
	if bytes = min(bytes, b.half); b.shared.TryAcquire(bytes) {
		return grant{b.shared, bytes, nil}, nil
	}
	select {
	case ration <- struct{}{}:
	case <-ctx.Done():
		return grant{}, ctx.Err()
	}
	if err := b.rationed.Acquire(ctx, bytes); err != nil {
		<-ration
		return grant{}, err
	}
	return grant{b.rationed, bytes, ration}, nil
}

// release returns the memory. Calling it again does nothing.
func (g *grant) release() {
	if g.from != nil {
		g.from.Release(g.bytes)
	}
	if g.ration != nil {
		<-g.ration
	}
	*g = grant{}
}

var errEvicted = errors.New("the brick ran out of memory for replies and lists, and this client held the most")

// Charge counts that many bytes of lists or replies until the call ends. It returns false if the connection has
// ended, possibly because of this charge.
func (q *request) Charge(bytes int) bool {
	if q.c.open.Err() != nil {
		return false
	}
	q.charged += bytes
	if largest := q.c.s.cfg.Memory.charge(q.c, bytes); largest != nil {
		largest.abort(errEvicted)
	}
	return q.c.open.Err() == nil
}

// chargeReply is Charge for a reply that has grown to size bytes.
func (q *request) chargeReply(size int) bool {
	due := size - q.replySize
	if due <= uncounted {
		return true
	}
	q.replySize = size
	return q.Charge(due)
}

// charge adds to what c holds. If that exceeds the limit, it writes off the connection that holds the most, and returns
// it for the caller to end.
func (m *Memory) charge(c *conn, bytes int) (largest *conn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.held[c] += bytes
	if m.total += bytes; m.total <= m.limit {
		return nil
	}
	for other, held := range m.held {
		if held > m.held[largest] {
			largest = other
		}
	}
	m.total -= m.held[largest]
	delete(m.held, largest)
	return largest
}

// refund undoes a charge, unless that was written off.
func (m *Memory) refund(c *conn, bytes int) {
	if bytes == 0 {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	bytes = min(bytes, m.held[c])
	m.total -= bytes
	if m.held[c] -= bytes; m.held[c] == 0 {
		delete(m.held, c)
	}
}
