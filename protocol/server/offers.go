package server

import (
	"context"
	"sync"
	"syscall"

	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/xlators/xlator"
)

// offers is where the write that has a payload meets the fetches of the next brick. Either may come first. An entry
// exists only while one of those calls is in progress. The payload is the write's own memory, which the last of them
// frees. So a brick that is slow to read it cannot hold up the write, nor the release of its client's locks. The zero
// value is ready, and safe for concurrent use.
type offers struct {
	mu      sync.Mutex
	byToken map[wire.Token]*offer
}

// An offer is a payload that may still be arriving.
type offer struct {
	token wire.Token
	buf   *xlator.Buf // guarded by offers.mu; the payload's memory, once the write has ended
	users int         // guarded by offers.mu; the write and the fetches
	owned bool        // guarded by offers.mu; a write has claimed it

	taken chan struct{} // closed when as many pieces have been fetched as there are

	mu        sync.Mutex // guards the fields below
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
		o.buf.Free()
	}
}

// open offers a payload of which nothing has arrived yet; withdraw must follow. It returns nil if another write has
// the token.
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

// withdraw ends an offer, which may be nil, and frees buf when no fetch uses it. Fetches that wait for it fail.
func (t *offers) withdraw(o *offer, buf *xlator.Buf) {
	if o == nil {
		buf.Free()
		return
	}
	t.mu.Lock()
	o.buf = buf
	t.mu.Unlock()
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

// withPiece waits for a piece of a payload, and calls send with it.
func (t *offers) withPiece(ctx context.Context, m *wire.FetchReq, send func([]byte)) error {
	t.mu.Lock()
	o := t.join(m.Token)
	t.mu.Unlock()
	defer t.leave(o)
	piece, err := o.piece(ctx, m)
	if err == nil {
		send(piece)
	}
	return err
}

func (o *offer) piece(ctx context.Context, m *wire.FetchReq) ([]byte, error) {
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
	return wire.Piece(o.payload, int(m.Piece)), nil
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
