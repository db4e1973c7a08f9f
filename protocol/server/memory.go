package server

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/gofs/gofs/protocol/machines"
)

const (
	// DefaultMemory is the usual argument of NewMemory.
	DefaultMemory = 256 << 20
	// uncounted is the size in bytes up to which a request, read or reply does not count towards Memory, so that
	// locks, releases and pings never wait for it. machines.Limits.Calls bounds these.
	uncounted = 16 << 10
	// backlog is how many bytes of replies a connection may queue. Beyond that, calls last until they are answered.
	backlog = 256 << 10
)

// Memory bounds what the calls of all connections hold together. The servers of one process share it. It is safe for
// concurrent use.
//
// The sizes of requests and reads are known in advance, so these wait for memory. They have separate budgets because a
// read waits while it holds its request. So does a write that fetches its payload, which therefore counts as a read.
// Read-ahead has a budget of its own: it queues for the disk by the dozen, and would keep other reads from memory.
//
// Decoded lists and other replies already exist when their size is known, so waiting would not help; if they exceed
// their budget, the machine that holds the most loses a connection.
type Memory struct {
	machines        machines.Table
	requests, reads *machines.Budget
	ahead           *machines.Budget
	limit           int

	mu    sync.Mutex    // guards total and held
	total int           // the sum of held
	held  map[*conn]int // bytes of lists and replies
}

// NewMemory allows that many bytes each for requests, for read buffers, and for decoded lists and other replies.
// Read-ahead may have five eighths as much on top.
func NewMemory(bytes int) *Memory {
	half := bytes / 2
	return &Memory{requests: machines.NewBudget(half, half), reads: machines.NewBudget(half, half), limit: bytes,
		ahead: machines.NewBudget(half, half/4), held: map[*conn]int{}}
}

// acquire waits for that many bytes of a budget, or until ctx ends.
func acquire(ctx context.Context, budget *machines.Budget, bytes int64,
	ration machines.Ration) (machines.Grant, error) {
	if bytes <= uncounted {
		return machines.Grant{}, nil
	}
	return budget.Acquire(ctx, bytes, ration)
}

// reserveBuffer waits until a call may have a buffer of that many bytes to read or fetch into, or until ctx ends.
// ahead is fop.ReadvReq.Ahead.
func (c *conn) reserveBuffer(ctx context.Context, bytes int64, ahead bool) (release func(), err error) {
	budget, ration := c.s.cfg.Memory.reads, c.account.Replies
	if ahead {
		budget, ration = c.s.cfg.Memory.ahead, c.account.Ahead
	}
	own := min(bytes, int64(c.s.cfg.MaxBytes))
	if err := c.reads.Acquire(ctx, own); err != nil {
		return nil, err
	}
	memory, err := acquire(ctx, budget, bytes, ration)
	if err != nil {
		c.reads.Release(own)
		return nil, err
	}
	return func() {
		memory.Release()
		c.reads.Release(own)
	}, nil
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

// charge adds to what c holds. If that exceeds the limit, it writes off the largest connection of the machine that
// holds the most, and returns it for the caller to end.
func (m *Memory) charge(c *conn, bytes int) (largest *conn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.held[c] += bytes
	if m.total += bytes; m.total <= m.limit {
		return nil
	}
	byMachine := map[*machines.Account]int{}
	for other, held := range m.held {
		byMachine[other.account] += held
	}
	largest = slices.MaxFunc(slices.Collect(maps.Keys(m.held)), func(a, b *conn) int {
		return cmp.Or(cmp.Compare(byMachine[a.account], byMachine[b.account]), cmp.Compare(m.held[a], m.held[b]))
	})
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
