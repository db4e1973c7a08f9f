package client

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"syscall"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Peers are a brick's connections to the other bricks of its replica set, over which it fetches relayed payloads
// (relay.go). Each is made when a client first names that brick, and then kept up like any client's. The zero value
// knows no bricks. All methods are safe for concurrent use.
type Peers struct {
	mu    sync.Mutex
	cfg   PeerConfig
	links map[string]*peerLink // by brick-id
}

// PeerConfig says which bricks there are, and how to reach them.
type PeerConfig struct {
	Volume string   // its name or ID
	Bricks []string // their brick-ids; no client can have the brick connect to another
	Dial   Dialer   // is given a brick-id as the host, and no brick
	Level  feature.Level
	Log    *slog.Logger
}

type peerLink struct {
	*client
	tried chan struct{} // closed when the first attempt to connect has ended
}

// Set replaces the configuration, and closes the connections. Fetches that use them fail.
func (p *Peers) Set(cfg PeerConfig) {
	p.mu.Lock()
	old := p.links
	p.cfg, p.links = cfg, map[string]*peerLink{}
	p.mu.Unlock()
	for _, l := range old {
		l.Close()
	}
}

// Close closes the connections, and makes no more until Set.
func (p *Peers) Close() { p.Set(PeerConfig{}) }

func (p *Peers) link(brick string) (*peerLink, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if l := p.links[brick]; l != nil {
		return l, nil
	}
	if !slices.Contains(p.cfg.Bricks, brick) {
		return nil, fmt.Errorf("%.100q is not a data brick of this replica set", brick)
	}
	x, err := NewDialer(p.cfg.Dial)(xlator.Env{Name: brick, Log: p.cfg.Log.With("for", "relayed writes")},
		xlator.Options{"remote-host": brick, "volume": p.cfg.Volume, "peer": "on",
			feature.Option: p.cfg.Level.String()}, nil)
	if err != nil {
		return nil, err
	}
	l := &peerLink{x.(*client), make(chan struct{})}
	tried := sync.OnceFunc(func() { close(l.tried) })
	l.Watch(func(xlator.Event) { tried() })
	p.links[brick] = l
	return l, nil
}

// session returns the connection to a brick. It waits only for the first attempt to connect, so a brick that cannot be
// reached costs later writes no time.
func (p *Peers) session(ctx context.Context, brick string) (*session, error) {
	l, err := p.link(brick)
	if err != nil {
		return nil, err
	}
	select {
	case <-l.tried:
	case <-ctx.Done():
	}
	if s := l.cur.Load(); s != nil {
		return s, nil
	}
	return nil, fmt.Errorf("not connected to %s", brick)
}

// Fetch implements server.Peers. It asks for all pieces at once, and the other brick answers as it gets them. It
// returns as soon as ctx ends, even if that brick has frozen in the middle of a piece.
func (p *Peers) Fetch(ctx context.Context, brick string, token wire.Token, buf []byte, arrived func(n int)) error {
	s, err := p.session(ctx, brick)
	if err != nil {
		return err
	}
	type asked struct {
		call *pendingCall
		id   uint64
	}
	var left []asked
	defer func() {
		for _, a := range left {
			if s.take(a.id) != nil {
				s.cancel(a.id) // or a client could pile up waiting calls on the other brick, beyond its own limits
			}
		}
	}()
	q := &wire.FetchReq{Req: fop.OwnRequest(), Token: token,
		Size: uint32(len(buf))}
	for i := range wire.Pieces(len(buf)) {
		q.Piece = uint32(i)
		call, id, err := send(s, &wire.Fetch, q, transfer{into: wire.Piece(buf, i), posted: true})
		if err != nil {
			return fmt.Errorf("fetching from %s: %w", brick, err)
		}
		left = append(left, asked{call, id})
	}
	for n := 0; len(left) > 0; left = left[1:] {
		select {
		case <-left[0].call.done:
		case <-ctx.Done():
			return fmt.Errorf("%s has relayed only %d of %d bytes in time", brick, n, len(buf))
		}
		var piece []byte
		_, err := answer(left[0].call, &wire.Fetch, transfer{payload: &piece})
		if err == nil && len(piece) < min(wire.PieceSize, len(buf)-n) {
			err = syscall.ENODATA
		}
		if err != nil {
			return fmt.Errorf("fetching from %s: %w", brick, err)
		}
		n += len(piece)
		arrived(n)
	}
	return nil
}
