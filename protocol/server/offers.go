package server

import (
	"context"
	"sync"
	"syscall"

	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/xlators/xlator"
)

// offers is where the write that has a payload meets the fetches of the next brick. Either may come first. An entry
// exists only while one of those calls is in progress, and the payload stays the write's own memory. So the table holds
// nothing that is not counted already. The zero value is ready, and safe for concurrent use.
type offers struct {
	mu      sync.Mutex
	byToken map[wire.Token]*offer
}

// An offer is a payload that may still be arriving.
type offer struct {
	token wire.Token
	users int  // guarded by offers.mu; the write and the fetches
	owned bool // guarded by offers.mu; a write has claimed it

	taken chan struct{} // closed when as many pieces have been fetched as there are

	mu        sync.Mutex // guards the fields below, and keeps payload valid while it is copied
	payload   []byte
	ready     int // how many pieces have arrived
	fetched   int
	withdrawn bool
	awaited   map[int]chan struct{} // by piece; closed when it is ready, or never will be
}

// join returns the entry for a token; leave must follow. mu is held.
func (t *offers) join(token wire.Token) *offer {
	o := t.byToken[token]
	if o == nil {
		o = &offer{token: token, taken: make(chan struct{}), awaited: map[int]chan struct{}{}}
		if t.byToken == nil {
			t.byToken = map[wire.Token]*offer{}
		}
		t.byToken[token] = o
	}
	o.users++
	return o
}

func (t *offers) leave(o *offer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if o.users--; o.users == 0 {
		delete(t.byToken, o.token)
	}
}

// open offers a payload of which nothing has arrived yet; withdraw must follow before the memory is reused. It returns
// nil if another write has the token.
func (t *offers) open(token wire.Token, payload []byte) *offer {
	t.mu.Lock()
	defer t.mu.Unlock()
	if o := t.byToken[token]; o != nil && o.owned {
		return nil
	}
	o := t.join(token)
	o.owned = true
	o.mu.Lock()
	defer o.mu.Unlock()
	o.payload = payload
	return o
}

// withdraw ends an offer, which may be nil. Fetches that wait for it fail.
func (t *offers) withdraw(o *offer) {
	if o == nil {
		return
	}
	o.mu.Lock()
	o.payload, o.withdrawn = nil, true
	for _, c := range o.awaited {
		close(c)
	}
	o.awaited = nil
	o.mu.Unlock()
	t.leave(o)
}

// arrived says that the first n bytes of the payload are there. o may be nil.
func (o *offer) arrived(n int) {
	if o == nil {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	whole := n / wire.PieceSize
	if n == len(o.payload) {
		whole = wire.Pieces(n)
	}
	for ; o.ready < whole; o.ready++ {
		if c := o.awaited[o.ready]; c != nil {
			close(c)
			delete(o.awaited, o.ready)
		}
	}
}

// copyPiece waits for a piece of a payload, and returns a copy for the caller to free. With a copy, a brick that is
// slow to read it cannot hold up the write, nor the release of its client's locks.
func (t *offers) copyPiece(ctx context.Context, m *wire.FetchReq, pool *xlator.Pool) (*xlator.Buf, error) {
	t.mu.Lock()
	o := t.join(m.Token)
	t.mu.Unlock()
	defer t.leave(o)
	if pending := o.pending(int(m.Piece)); pending != nil {
		select {
		case <-pending:
		case <-ctx.Done():
			return nil, syscall.ETIMEDOUT
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.withdrawn {
		return nil, syscall.ENODATA
	}
	if len(o.payload) != int(m.Size) {
		return nil, syscall.EINVAL
	}
	if o.fetched++; o.fetched == wire.Pieces(len(o.payload)) {
		close(o.taken)
	}
	return pool.Append(nil, wire.Piece(o.payload, int(m.Piece))), nil
}

// pending returns what to wait on for piece i, or nil if there is no need.
func (o *offer) pending(i int) <-chan struct{} {
	o.mu.Lock()
	defer o.mu.Unlock()
	if i < o.ready || o.withdrawn {
		return nil
	}
	if o.awaited[i] == nil {
		o.awaited[i] = make(chan struct{})
	}
	return o.awaited[i]
}
