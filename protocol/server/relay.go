package server

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/permit"
)

// This is a brick's part in a relayed write; protocol/client/relay.go describes the whole.
//
// A brick pulls a payload, and only on behalf of a request that its own client has sent. So nobody can push data at it,
// and all memory that relaying takes counts against that client's limits.

// Peers are the other bricks of the replica set that store data; see client.Peers.
type Peers interface {
	// Fetch fills buf with the payload that the brick with this brick-id offers under token. It calls arrived with the
	// length of the prefix that is complete, each time that grows. After an error it may go on writing to the rest of
	// buf.
	Fetch(ctx context.Context, brick string, token wire.Token, buf []byte, arrived func(n int)) error
}

// linger is how long a brick that has answered a write keeps the payload for the next brick. That one asks for all
// pieces as soon as it has its own request, so this matters only if the request is late.
const linger = 200 * time.Millisecond

// RelayCounts say how much a brick has taken part in relaying since it started.
type RelayCounts struct {
	Received uint64 // bytes that it has fetched from other bricks and verified
	Sent     uint64 // bytes that other bricks have fetched from it
	Missed   uint64 // writes whose payload it could not fetch, so that the client sent it
	Corrupt  uint64 // writes for which it fetched other bytes than the client had sent, likewise
}

type relayCounters struct{ received, sent, missed, corrupt atomic.Uint64 }

func (c *relayCounters) countMiss(why error) {
	if why == errCorrupt {
		c.corrupt.Add(1)
	} else {
		c.missed.Add(1)
	}
}

// Relayed returns the counts.
func (s *Server) Relayed() RelayCounts {
	c := &s.relayed
	return RelayCounts{c.received.Load(), c.sent.Load(), c.missed.Load(), c.corrupt.Load()}
}

// checkPeer refuses a connection that claims to be a brick's and does not come from a server.
func checkPeer(hello *wire.Hello, rights permit.Rights) error {
	if hello.Peer && !rights.Server {
		return fmt.Errorf("only a server of the pool may fetch relayed data: %w", syscall.EACCES)
	}
	return nil
}

// readPayload reads the payload, if the request has one. If it is to be relayed, the next brick can have each piece as
// it arrives. A part of a burst then takes its place.
func (q *request) readPayload() (err error) {
	c, m := q.c, wire.RelayedWrite{}
	if q.h.Op == wire.OpRelayedWrite && q.msg != nil {
		parsed, err := wire.Offers.Parse(q.msg.B)
		if err != nil {
			return err
		}
		m = *parsed
	}
	if q.h.Payload > 0 {
		if q.payload = c.s.pool.Get(int(q.h.Payload)); m.Offer {
			q.offer = c.s.offers.open(m.Token, q.payload.B)
		}
		err = c.r.PayloadReporting(q.payload.B, q.offer.arrived)
	}
	if err == nil && m.Burst != 0 {
		q.place = c.joinBurst(q.h.Handle, m.Burst)
	}
	return err
}

// relayedWrite performs a write whose payload has come with it, or is fetched first.
func relayedWrite(q *request) {
	m := parse(q, &wire.Relayed)
	if m == nil {
		return
	}
	if (m.Source == nil) == (q.payload == nil) || m.Source != nil && m.Source.Size > wire.MaxPayload {
		q.fail(syscall.EINVAL)
		return
	}
	if m.Source != nil {
		ctx, cancel := context.WithTimeout(q.ctx, timeouts.Relay)
		defer cancel()
		var release func()
		var err error
		q.place.reserveInTurn(func() { release, err = q.c.reserveBuffer(ctx, int64(m.Source.Size), false) })
		if err == nil {
			defer release()
			err = q.fetchPayload(ctx, m)
		}
		if err != nil {
			q.c.s.relayed.countMiss(err)
			reply(q, &wire.Relayed, &wire.RelayedReply{Missed: err.Error()}, nil, nil)
			return
		}
	} else {
		q.place.reserveInTurn(func() {})
	}
	if q.place.await() {
		q.writePayload(&m.WritevReq)
	} else {
		reply(q, &wire.Relayed, &wire.RelayedReply{Missed: "an earlier part of the burst was not written"}, nil, nil)
	}
	q.awaitNextBrick()
}

// writePayload writes q.payload, and answers.
func (q *request) writePayload(m *fop.WritevReq) {
	h := q.file()
	if h == nil {
		return
	}
	defer q.c.put(h)
	m.Data = q.payload.B
	more := len(m.More)
	r, err := writeEach(q.c.ctx, h.file, m) // the client's cancellation is meant only for the fetch
	if q.place.leave(err == nil && r.N == len(q.payload.B) && r.More == more); err != nil {
		q.fail(err)
		return
	}
	reply(q, &wire.Relayed, &wire.RelayedReply{WritevReply: *r}, nil, nil)
}

var (
	errNoPeers = errors.New("this brick does not fetch from others")
	errCorrupt = errors.New("the relayed data is not what the client sent")
)

// fetchPayload sets q.payload to the bytes that the client has described in m.Source. It passes pieces on before it can
// verify them, since the next brick verifies for itself.
func (q *request) fetchPayload(ctx context.Context, m *wire.RelayedWrite) error {
	s := q.c.s
	if s.cfg.Peers == nil {
		return errNoPeers
	}
	buf := s.pool.Get(int(m.Source.Size))
	if m.Offer {
		q.offer = s.offers.open(m.Token, buf.B)
	}
	if err := s.cfg.Peers.Fetch(ctx, m.Source.Brick, m.Token, buf.B, q.offer.arrived); err != nil {
		return err // buf is left to the garbage collector, because Fetch may still write to it
	}
	if q.payload = buf; !m.Source.Matches(buf.B) {
		return errCorrupt
	}
	s.relayed.received.Add(uint64(len(buf.B)))
	return nil
}

// awaitNextBrick keeps an offered payload until it has been fetched, for a while.
func (q *request) awaitNextBrick() {
	if q.offer == nil {
		return
	}
	select {
	case <-q.offer.taken:
	case <-q.c.open.Done():
	case <-time.After(linger):
	}
}

// fetch answers another brick's request for a piece.
func fetch(q *request) {
	m := parse(q, &wire.Fetch)
	if m == nil {
		return
	}
	if m.Piece >= wire.MaxPayload/wire.PieceSize {
		q.fail(syscall.EINVAL)
		return
	}
	// All clients share this connection. Fetches for one that is slow must not use up the calls in flight.
	if err := q.wait(); err != nil {
		q.fail(err)
		return
	}
	ctx, cancel := context.WithTimeout(q.ctx, timeouts.Relay)
	defer cancel()
	s := q.c.s
	if err := s.offers.withPiece(ctx, m, func(piece []byte) {
		s.relayed.sent.Add(uint64(len(piece)))
		reply(q, &wire.Fetch, &fop.Empty{}, nil, piece)
	}); err != nil {
		q.fail(err)
	}
}
