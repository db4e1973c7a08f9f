package server_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/client"
	"github.com/gofs/gofs/protocol/server"
	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/permit"
	"github.com/gofs/gofs/xlators/xlator"
)

// These tests send what no honest client would. tests/relay has the honest ones.

// A rogue is a connection on which a test sends frames of its own making.
type rogue struct {
	t      *testing.T
	r      *wire.Reader
	w      *wire.Writer
	pool   xlator.Pool
	lastID uint64
}

// intrude connects, and returns the errno of the handshake.
func intrude(t *testing.T, l *link, hello wire.Hello) (*rogue, syscall.Errno) {
	nc, err := l.dial(t.Context(), "", "")
	if err != nil {
		t.Fatal(err)
	}
	nc.SetDeadline(time.Now().Add(time.Minute))
	nc.Write([]byte(wire.Preamble))
	g := &rogue{t: t, w: wire.NewWriter(nc)}
	g.r, hello.Version = wire.NewReader(nc, &g.pool), wire.Version
	t.Cleanup(func() { g.w.Close() })
	head := g.pool.Get(wire.HeaderSize)
	head.B = wire.Hellos.Append(head.B, &hello)
	g.w.Send(wire.Header{Kind: wire.KindHello}, head, nil)
	errno, _ := g.answer()
	return g, errno
}

// intrudeAndOpen connects as a client, and opens a file as handle 1.
func intrudeAndOpen(t *testing.T, l *link) *rogue {
	g, _ := intrude(t, l, wire.Hello{})
	request(g, &wire.Open, &fop.OpenReq{Req: root, GFID: fop.RootGFID}, nil)
	if errno, _ := g.answer(); errno != 0 {
		t.Fatal(errno)
	}
	return g
}

func request[Q, R any](g *rogue, f *wire.Fop[Q, R], q *Q, payload []byte) {
	head := g.pool.Get(wire.HeaderSize)
	head.B = f.Req.Append(head.B, q)
	g.lastID++
	g.w.Send(wire.Header{Kind: wire.KindRequest, Op: f.Op, ID: g.lastID, Handle: 1}, head, payload)
}

// answer returns the errno and the message of the next reply.
func (g *rogue) answer() (syscall.Errno, []byte) {
	for {
		h, msg, err := g.r.Next()
		switch {
		case err != nil:
			g.t.Fatal(err)
		case h.Kind != wire.KindPing && msg == nil:
			return h.Errno, nil
		case h.Kind != wire.KindPing:
			return h.Errno, msg.B
		}
	}
}

// missed returns RelayedReply.Missed of the next reply.
func (g *rogue) missed() string {
	errno, msg := g.answer()
	r, err := wire.Relayed.Reply.Parse(msg)
	if errno != 0 || err != nil {
		g.t.Fatal(errno, err)
	}
	return r.Missed
}

// peersOf returns the Peers of a brick whose only peer, "a", is behind l.
func peersOf(t *testing.T, l *link) *client.Peers {
	p := &client.Peers{}
	p.Set(client.PeerConfig{Bricks: []string{"a"}, Level: feature.Oldest, Dial: l.dial,
		Log: slog.New(slog.DiscardHandler)})
	t.Cleanup(p.Close)
	return p
}

func TestOnlyServersFetch(t *testing.T) {
	l := serve(t, newStub(), server.Config{Auth: func(_ server.Origin, h *wire.Hello) (permit.Rights, error) {
		return permit.Rights{Server: h.ClientName == "server"}, nil
	}})
	if _, errno := intrude(t, l, wire.Hello{Peer: true}); errno != syscall.EACCES {
		t.Errorf("a client that claims to be a brick gets %v", errno)
	}
	g, _ := intrude(t, l, wire.Hello{})
	request(g, &wire.Fetch, &wire.FetchReq{}, nil)
	if errno, _ := g.answer(); errno != syscall.EPERM {
		t.Errorf("a client that fetches gets %v", errno)
	}
	// A brick is admitted without the checks of its graph, so it must not get at the files.
	g, _ = intrude(t, l, wire.Hello{Peer: true, ClientName: "server"})
	request(g, &wire.Lookup, &fop.LookupReq{Req: root, GFID: fop.RootGFID}, nil)
	if errno, _ := g.answer(); errno != syscall.EPERM {
		t.Errorf("a brick that looks a file up gets %v", errno)
	}
	if clients := l.srv.Clients(); len(clients) != 1 {
		t.Errorf("the clients are %+v", clients)
	}
}

func TestBrickConnectsOnlyToItsPeers(t *testing.T) {
	a := serve(t, newStub(), server.Config{})
	g := intrudeAndOpen(t, serve(t, newStub(), server.Config{Peers: peersOf(t, a)}))
	request(g, &wire.Relayed, &wire.RelayedWrite{Source: wire.NewSource(a.ln.Addr().String(), []byte("x"))}, nil)
	if why := g.missed(); !strings.Contains(why, "is not a data brick") || a.dialed.Load() != 0 {
		t.Errorf("the brick has connected %d times, and says %q", a.dialed.Load(), why)
	}
}

// Another client has learnt a write's token, and offers its own payload under it first.
func TestPayloadOfAnotherClientIsNotWritten(t *testing.T) {
	first, second := blockedWrites{newStub()}, newStub()
	a := serve(t, first, server.Config{})
	b := serve(t, second, server.Config{Peers: peersOf(t, a)})
	token, mine, forged := wire.Token{1}, bytes.Repeat([]byte{1}, 100), bytes.Repeat([]byte{2}, 100)
	request(intrudeAndOpen(t, a), &wire.Relayed, &wire.RelayedWrite{Token: token, Offer: true}, forged)
	g := intrudeAndOpen(t, b)
	request(g, &wire.Relayed, &wire.RelayedWrite{Token: token, Source: wire.NewSource("a", mine)}, nil)
	if why := g.missed(); b.srv.Relayed().Corrupt != 1 || second.data[0] != 0 {
		t.Errorf("the brick has written %v, and says %q", second.data[0], why)
	}
}

// All clients share the connection between two bricks, so none may be able to break it.
func TestWrongSizeCostsOnlyItsOwnWrite(t *testing.T) {
	a := serve(t, blockedWrites{newStub()}, server.Config{})
	peers, token, payload := peersOf(t, a), wire.Token{1}, make([]byte, 2*wire.PieceSize)
	request(intrudeAndOpen(t, a), &wire.Relayed, &wire.RelayedWrite{Token: token, Offer: true}, payload)
	for _, size := range []int{100, len(payload) + 1} {
		err := peers.Fetch(t.Context(), "a", token, make([]byte, size), func(int) {})
		if !errors.Is(err, syscall.EINVAL) {
			t.Fatalf("fetching %d bytes: %v", size, err)
		}
	}
	if err := peers.Fetch(t.Context(), "a", token, payload, func(int) {}); err != nil || a.dialed.Load() != 2 {
		t.Errorf("the client and the brick have connected %d times; the next fetch gets %v", a.dialed.Load(), err)
	}
}

// blockedWrites is a brick whose writes last as long as their connection, and so do their offers.
type blockedWrites struct{ *stub }

func (b blockedWrites) Open(context.Context, *fop.OpenReq) (*xlator.OpenReply, error) {
	return &xlator.OpenReply{File: blockedFile{&stubFile{s: b.stub}}}, nil
}

type blockedFile struct{ *stubFile }

func (blockedFile) Writev(ctx context.Context, _ *fop.WritevReq) (*fop.WritevReply, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// The connection has memory for one payload, so each write is read only when the last offer has been withdrawn.
func TestUnclaimedPayloadsAreDropped(t *testing.T) {
	const size = 2 * wire.PieceSize
	a := serve(t, newStub(), server.Config{MaxBytes: size})
	g := intrudeAndOpen(t, a)
	for i := range byte(3) {
		request(g, &wire.Relayed, &wire.RelayedWrite{Token: wire.Token{i}, Offer: true}, make([]byte, size))
		if why := g.missed(); why != "" {
			t.Fatal(why)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if peersOf(t, a).Fetch(ctx, "a", wire.Token{0}, make([]byte, size), func(int) {}) == nil {
		t.Error("the first payload is still there")
	}
}

// hoard is Peers that measure how much memory concurrent fetches have.
type hoard struct{ held, most atomic.Int64 }

func (h *hoard) Fetch(_ context.Context, _ string, _ wire.Token, buf []byte, _ func(int)) error {
	if held := h.held.Add(int64(len(buf))); held > h.most.Load() {
		h.most.Store(held)
	}
	time.Sleep(5 * time.Millisecond)
	h.held.Add(-int64(len(buf)))
	return errors.New("nothing came")
}

// A request of a few bytes makes a brick allocate a whole payload.
func TestFetchesCountAgainstMemory(t *testing.T) {
	const limit = 2 << 20
	for name, cfg := range map[string]server.Config{"connection": {MaxBytes: limit},
		"process": {Memory: server.NewMemory(limit)}} {
		peers := &hoard{}
		cfg.Peers = peers
		g := intrudeAndOpen(t, serve(t, newStub(), cfg))
		for range 16 {
			request(g, &wire.Relayed, &wire.RelayedWrite{Source: &wire.Source{Size: limit / 2}}, nil)
		}
		for range 16 {
			g.missed()
		}
		if most := peers.most.Load(); most > limit {
			t.Errorf("fetches held %d bytes, but the %s may have %d", most, name, limit)
		}
	}
}

// zeros is Peers that have only zeros.
type zeros struct{}

func (zeros) Fetch(_ context.Context, _ string, _ wire.Token, buf []byte, _ func(int)) error {
	clear(buf)
	return nil
}

// There is memory for one relayed part at a time. If a later one got it, that would wait for an earlier one in vain.
func TestPartsGetMemoryInOrder(t *testing.T) {
	const size, parts = 64 << 10, 32
	source := wire.NewSource("a", make([]byte, size))
	g := intrudeAndOpen(t, serve(t, newStub(), server.Config{MaxBytes: size, Peers: zeros{}}))
	for range parts {
		request(g, &wire.Relayed, &wire.RelayedWrite{Source: source, Burst: 1}, nil)
	}
	for range parts {
		if why := g.missed(); why != "" {
			t.Fatal(why)
		}
	}
}

func TestInvalidRelayRequests(t *testing.T) {
	l := serve(t, newStub(), server.Config{Peers: &hoard{}})
	g := intrudeAndOpen(t, l)
	for name, c := range map[string]struct {
		source  *wire.Source
		payload []byte
	}{"no data": {}, "two payloads": {&wire.Source{Size: 1}, []byte("x")},
		"too large": {&wire.Source{Size: wire.MaxPayload + 1}, nil}} {
		request(g, &wire.Relayed, &wire.RelayedWrite{Offer: true, Source: c.source}, c.payload)
		if errno, _ := g.answer(); errno != syscall.EINVAL {
			t.Errorf("%s: %v", name, errno)
		}
	}
	g, _ = intrude(t, l, wire.Hello{Peer: true})
	request(g, &wire.Fetch, &wire.FetchReq{Piece: 1 << 31}, nil)
	if errno, _ := g.answer(); errno != syscall.EINVAL {
		t.Errorf("a piece that no payload has: %v", errno)
	}
}
