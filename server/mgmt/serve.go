package mgmt

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/gofs/gofs/protocol/identity"
	"github.com/gofs/gofs/protocol/local"
	"github.com/gofs/gofs/protocol/machines"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/strangers"
	"github.com/gofs/gofs/server/mgmt/pool"
)

// withNamedSocket adds the socket by which root on this machine finds the daemon at tcp's address.
func (d *daemon) withNamedSocket(tcp, socket net.Listener) []net.Listener {
	named, err := local.ListenDaemon(tcp.Addr().(*net.TCPAddr).AddrPort())
	if err != nil {
		d.cfg.Log.Warn("root on this machine must connect through the socket in the run directory", "error", err)
		return []net.Listener{tcp, socket}
	}
	return []net.Listener{tcp, socket, named}
}

// greeting is how long a connection may take to say what it is.
const greeting = 10 * time.Second

// accept serves the connections of l until ctx ends.
func (d *daemon) accept(ctx context.Context, l net.Listener) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	stop := context.AfterFunc(ctx, func() { l.Close() })
	defer stop()
	for {
		nc, err := l.Accept()
		switch {
		case err == nil:
			visit, ok := d.strangers.Enter(nc.RemoteAddr())
			if !ok {
				nc.Close()
				continue
			}
			wg.Go(func() {
				defer visit.Leave()
				d.serve(ctx, nc, visit)
			})
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, net.ErrClosed):
			return fmt.Errorf("listening on %s: %w", l.Addr(), err)
		default: // out of file descriptors, for one: that passes
			d.cfg.Log.Warn("cannot accept a connection", "error", err)
			select {
			case <-ctx.Done():
			case <-time.After(100 * time.Millisecond):
			}
		}
	}
}

// open reads what kind of stream a connection is, after TLS if it begins with that. It returns the stream.
func (d *daemon) open(ctx context.Context, raw net.Conn, visit *strangers.Visit) (nc net.Conn, kind byte,
	from pool.Caller, err error) {
	defer context.AfterFunc(ctx, func() { raw.Close() })()
	ctx, cancel := context.WithTimeout(ctx, greeting)
	defer cancel()
	raw.SetReadDeadline(time.Now().Add(greeting))
	if !local.IsSocket(raw) {
		from.Addr = raw.RemoteAddr()
	}
	if isGluster(raw) {
		return raw, kindGluster, from, nil
	}
	if kind, err = mgmt.ReadKind(raw); kind != mgmt.KindSecure && kind != mgmt.KindCertified {
		return raw, kind, from, err
	}
	visit.AwaitTurn(ctx)
	if kind == mgmt.KindCertified {
		nc, from.Certificate, err = identity.OwnAuthority(d.cfg.SSLDir).Answer(ctx, raw)
	} else {
		nc, err = d.pool.Secure(ctx, raw, &from)
	}
	if err == nil {
		kind, err = mgmt.ReadKind(nc)
	}
	return nc, kind, from, err
}

// serve answers one connection. What is not gofs is closed, with one line in the log.
func (d *daemon) serve(ctx context.Context, raw net.Conn, visit *strangers.Visit) {
	nc, kind, from, err := d.open(ctx, raw, visit)
	ctx = pool.CalledBy(ctx, from)
	if d.pool.IsServer(&from.Peer) || d.pool.State().ClientWith(from.Peer.Key) != nil {
		visit.Proven()
	}
	switch {
	case err != nil:
	case kind == mgmt.KindPeer || kind == mgmt.KindRaft || kind == mgmt.KindGossip || kind == mgmt.KindMove:
		if err := d.pool.Serve(ctx, nc, kind, &from); errors.Is(err, pool.ErrRefused) {
			visit.Log(d.cfg.Log, slog.LevelInfo, "closed a connection", "from", nc.RemoteAddr(), "reason", err)
		} else if err != nil {
			d.cfg.Log.Debug("a peer's connection closed", "from", nc.RemoteAddr().String(), "kind", string(kind),
				"reason", err)
		}
		return
	case kind == kindGluster:
		err = d.handToGateway(ctx, raw)
	case kind == mgmt.KindGeo:
		err = d.sessions.Serve(ctx, nc, visit)
	case kind != mgmt.KindMgmt:
		err = fmt.Errorf("streams of kind %q are not served here", kind)
	default:
		nc.SetReadDeadline(time.Time{})
		err = d.serveCalls(ctx, raw, nc, &from)
	}
	if err != nil {
		raw.Close()
		visit.Log(d.cfg.Log, slog.LevelWarn, "closed a connection", "from", raw.RemoteAddr(), "reason", err)
	}
}

// serveCalls answers the requests in nc, which is the stream in the connection raw.
func (d *daemon) serveCalls(ctx context.Context, raw, nc net.Conn, from *pool.Caller) error {
	as := mgmt.Anyone
	if from.Addr == nil {
		as = throughSocket(raw)
	} else if d.pool.IsServer(&from.Peer) {
		as = mgmt.Servers
	}
	from.Root = as == mgmt.Root
	ctx = pool.CalledBy(ctx, *from)
	var calls chan struct{}
	if as == mgmt.Anyone {
		account, err := d.machines.Connect(d.machineOf(from), machines.Limits{Calls: callsPerMachine})
		if err != nil {
			return err
		}
		defer account.Disconnect()
		calls = account.Calls
	}
	if from.Peer.Key != "" {
		nc = d.pool.UntilRekeyed(nc, from)
	}
	var conn *mgmt.Conn
	err := mgmt.Serve(ctx, nc, d.routes, as, func(c *mgmt.Conn) {
		conn, c.MayWatch, c.Hurried, c.Calls = c, d.bricks.MayWatch, pool.Hurried, calls
		c.Tell = func(method string, request json.RawMessage, answer any, err error) {
			d.note(raw, method, request, answer, err)
		}
		d.mu.Lock()
		d.conns[c] = true
		d.mu.Unlock()
	})
	d.mu.Lock()
	delete(d.conns, conn)
	d.mu.Unlock()
	return err
}

// callsPerMachine is how many requests of a machine outside the pool are worked on at once.
const callsPerMachine = 256

func (d *daemon) machineOf(from *pool.Caller) string {
	if d.pool.State().ClientWith(from.Peer.Key) != nil {
		return machines.Name(from.Peer.Key, from.Addr)
	}
	return machines.Name("", from.Addr)
}

// notify tells the clients that asked for it that volfiles have changed.
func (d *daemon) notify(names []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for c := range d.conns {
		for _, n := range names {
			c.Notify(n)
		}
	}
}
