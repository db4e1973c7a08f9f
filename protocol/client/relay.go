package client

import (
	"context"
	"crypto/rand"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/protocol/local"
	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A large write to a replica set leaves the client once. As in the Google File System, the data takes another path than
// the requests:
//
//	requests:  client → A      client → B      client → C
//	payload:   client → A → B → C
//
// A's request has the payload. B's tells it to fetch the payload from A, and C's to fetch it from B. Each brick passes
// a piece on as soon as it has it, so the chain takes little longer than one transfer, even if all links are equally
// fast. A brick that does not get the payload answers that it has missed it, and the client sends it an ordinary write.
//
// The replica set above sees one Writev for each brick, as without relaying, because:
//
//   - A brick writes only on a request from the client's own session, and only bytes that match the MAC in that request
//     (TestWrongRelayedBytesAreNotWritten). Fencing, rights and receipts all go by the request.
//   - A brick that has missed the payload has done nothing, and the client sends it again only after that answer. So
//     no write is applied twice, or after Writev has returned.
//   - No brick's result depends on another brick. It waits for one for at most timeouts.Relay, which does not count
//     towards the frame timeout (TestRelayingBrickFails).
//
// The parts of a burst (burst.go) follow each other along one chain.
//
// Whether relaying is faster depends on the network, so the client measures it (route.go).
//
// Requests are never relayed. A primary that replicates for the client, as in Ceph, would need elections and recovery
// of its own. The bricks form a chain because one that fed two others would get only half of its own link. They pull
// the data, so a brick never holds bytes that no client of its own has asked it to take.

const (
	// leastRelayed is the size in bytes from which a write may be relayed. A single piece would gain nothing on a
	// network whose links are equally fast.
	leastRelayed = 2 * wire.PieceSize
	// leastGrace is how long the other bricks get for fetching after the first has answered, however fast that was.
	leastGrace = 20 * time.Millisecond
)

// A relayMode is a value of option relay-writes.
type relayMode string

const (
	relayAuto   relayMode = "auto"   // when it is faster, and not to bricks on this machine
	relayAlways relayMode = "always" // whenever the bricks can
	relayNever  relayMode = "never"
)

func parseRelayMode(opts xlator.Options) (relayMode, error) {
	switch m := relayMode(opts.Str("relay-writes", string(relayAuto))); m {
	case relayAuto, relayAlways, relayNever:
		return m, nil
	default:
		return "", fmt.Errorf("option relay-writes is %q; use auto, always or never", m)
	}
}

// A chain is one large write on its way to several bricks. It is also used to time a write that is sent directly.
type chain struct {
	hops    []*hop
	tokens  []wire.Token // one for each part
	router  *router      // nil with relayAlways
	relayed bool

	queued  atomic.Bool   // a hop has asked for the turn; see awaitTurn
	turn    chan struct{} // closed when it has come
	endTurn func()        // may be called more than once
	// sent[k] is closed when the payload of part k has left for the first brick.
	sent []chan struct{}

	mu     sync.Mutex // guards the fields below, and hop.begun
	began  time.Time
	active int // hops that have begun and not ended
	ended  int
	trip   trip
	grace  *time.Timer
}

// A hop is one brick of a chain.
type hop struct {
	c     *client
	begun bool
	// fetching ends when this brick and those after it should stop waiting for the payload.
	fetching context.Context
	giveUp   context.CancelFunc
}

var _ xlator.Relayer = (*file)(nil)

// PlanRelay implements xlator.Relayer. The chain has the order of files, so that the same connections are used from one
// write to the next.
func (f *file) PlanRelay(files []xlator.File, q *fop.WritevReq) any {
	mode, parts, size := f.c.relayMode, f.c.partsOf(q), 0
	for _, part := range parts {
		size += len(part.Data)
	}
	if mode == relayNever || size < leastRelayed || len(q.Data) > wire.MaxPayload {
		return nil
	}
	ch, fetching := &chain{relayed: true, turn: make(chan struct{})}, context.Background()
	for _, other := range files {
		other, ok := other.(*file)
		if !ok {
			continue
		}
		if s := other.c.cur.Load(); s != nil && (mode == relayAlways || !local.Is(s.conn)) {
			h := &hop{c: other.c}
			h.fetching, h.giveUp = context.WithCancel(fetching)
			ch.hops, fetching = append(ch.hops, h), h.fetching
		}
	}
	if len(ch.hops) < 2 {
		return nil
	}
	if mode == relayAuto {
		ch.router = &ch.hops[0].c.router
		ch.trip.phase, ch.relayed = ch.router.choose()
	}
	ch.trip.bytes = size
	ch.tokens = make([]wire.Token, len(parts))
	for k := range parts {
		rand.Read(ch.tokens[k][:])
		ch.sent = append(ch.sent, make(chan struct{}))
	}
	return ch
}

// write is Writev for a request that has a chain.
func (ch *chain) write(ctx context.Context, f *file, q *fop.WritevReq) (*fop.WritevReply, error) {
	i, ok := ch.begin(f.c)
	if !ok {
		return f.writeDirectly(ctx, q)
	}
	if !ch.relayed {
		r, err := f.writeDirectly(ctx, q)
		ch.end(i, false, err)
		return r, err
	}
	// The bricks that fetch are always awaited. To abandon only the first would get it blamed.
	ctx = context.WithoutCancel(ctx)
	r, missed, err := ch.send(ctx, i, f, q)
	if (err != nil || missed != "") && i+1 < len(ch.hops) {
		ch.hops[i+1].giveUp()
	}
	if missed != "" {
		f.c.env.Log.Debug("the brick did not get a relayed write; sending it directly", "reason", missed)
		if r == nil {
			r, err = f.writeDirectly(ctx, q)
		}
	}
	if ch.end(i, missed != "", err); r != nil {
		return r, nil
	}
	return nil, err
}

// send sends the requests of hop i, and returns what burst.await does.
func (ch *chain) send(ctx context.Context, i int, f *file,
	q *fop.WritevReq) (written *fop.WritevReply, missed string, err error) {
	ch.awaitTurn()
	defer ch.endTurn() // in case the first hop never comes
	b, err := f.newBurst(f.c.partsOf(q))
	if err != nil {
		return nil, "", err
	}
	for k, part := range b.parts {
		m := &wire.RelayedWrite{Token: ch.tokens[k], Offer: i+1 < len(ch.hops)}
		if i == 0 {
			b.sendNext(ctx, m)
			close(ch.sent[k])
			continue
		}
		m.Source = wire.NewSource(ch.hops[i-1].c.env.Name, part.Data)
		if k > 0 && !ch.hops[i].awaitSent(ch.sent[k-1]) {
			break
		}
		b.sendNext(ch.hops[i].fetching, m)
	}
	if i == 0 {
		ch.endTurn()
	}
	return b.await()
}

// awaitSent is awaitTurn for the next part of a burst. It returns false if that is not worth fetching any more.
func (h *hop) awaitSent(previous <-chan struct{}) bool {
	select {
	case <-previous:
		return true
	case <-h.fetching.Done():
	case <-time.After(timeouts.Relay):
	}
	return false
}

// awaitTurn waits until the payloads of earlier chains have left for the first brick. The short requests to the other
// bricks would otherwise overtake that queue, and on a slow link timeouts.Relay would pass before the payload sets out.
func (ch *chain) awaitTurn() {
	if ch.queued.CompareAndSwap(false, true) {
		sending := ch.hops[0].c.relaying
		sending <- struct{}{}
		ch.endTurn = sync.OnceFunc(func() { <-sending })
		close(ch.turn)
	}
	<-ch.turn
}

// begin returns the place of c in the chain. It is false if c has none, or has used it: a retry is sent directly, since
// the other bricks have moved on.
func (ch *chain) begin(c *client) (i int, ok bool) {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	for i, h := range ch.hops {
		if h.c != c || h.begun {
			continue
		}
		h.begun = true
		if ch.active++; ch.active == 1 && ch.router != nil {
			ch.began = time.Now()
			ch.router.depart(&ch.trip)
		}
		return i, true
	}
	return 0, false
}

// end records how hop i has ended.
func (ch *chain) end(i int, missed bool, err error) {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	ch.active--
	ch.ended++
	if ch.router == nil {
		return
	}
	took, last := time.Since(ch.began), ch.ended == len(ch.hops)
	ch.trip.missed, ch.trip.failed = ch.trip.missed || missed, ch.trip.failed || err != nil
	if i == 0 {
		ch.trip.first = took
	}
	if i == 0 && ch.relayed && !last {
		// By then the client could have sent the payload to the others too.
		ch.grace = time.AfterFunc(max(took*time.Duration(len(ch.hops)-1), leastGrace), ch.hops[1].giveUp)
	}
	if ch.active == 0 {
		ch.router.arrive(&ch.trip)
	}
	if last {
		if ch.grace != nil {
			ch.grace.Stop()
		}
		ch.trip.all = took
		ch.router.learn(&ch.trip)
	}
}
