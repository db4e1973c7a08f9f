package gateway

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/local"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/admission"
	"github.com/gofs/gofs/server/child"
	"github.com/gofs/gofs/volfile"
	"github.com/gofs/gofs/volfile/volgen"
)

// ServeNode serves the connections that a daemon passes to it, with the exports that it announces, until ctx ends or
// the pool's feature level rises beyond this process.
func (g *Gateway) ServeNode(ctx context.Context, p child.Process) error {
	clients, err := mgmt.ListenAdmin(child.GatewaySocket(p.RunDir()))
	if err != nil {
		return err
	}
	defer clients.Close()
	var configured atomic.Bool
	pool, routes := daemon(p.Daemon), p.Routes(configured.Load)
	mgmt.AskHandover.Handle(routes, g.report)
	mgmt.AskFind.Handle(routes, g.find)
	mgmt.AskYield.Handle(routes, g.yield)
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() { g.Serve(ctx, socketsAsLocalhost{local.PassedConns{Listener: clients}}) })
	follow := sync.OnceFunc(func() { // no client is served until the first answer, since its locks may be listed
		for g.askDirections(ctx, pool) != nil && sleep.For(ctx, directionsPause) == nil {
		}
		wg.Go(func() { g.followDirections(ctx, pool) })
	})
	return p.Serve(ctx, routes, volgen.GatewayID, func(text string) error {
		exports, stage, err := parseExports(text)
		if errors.As(err, new(*feature.Error)) {
			return err
		} else if err == nil {
			follow()
		}
		g.gate.set(stage)
		g.Export(exports)
		configured.Store(true)
		return err
	})
}

// socketsAsLocalhost makes a client that has come through glusterd's unix socket look as if it had asked localhost.
// It is admitted as such, and its volfile sends it there.
type socketsAsLocalhost struct{ net.Listener }

func (l socketsAsLocalhost) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err == nil && local.IsSocket(nc) {
		nc = localhostConn{nc}
	}
	return nc, err
}

type localhostConn struct{ net.Conn }

func (localhostConn) LocalAddr() net.Addr {
	return &net.TCPAddr{IP: net.ParseIP(localHost), Port: localPort}
}
func (localhostConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.ParseIP(localHost)} }

// report answers mgmt.AskHandover.
func (g *Gateway) report(_ context.Context, q *mgmt.NameReq) (*mgmt.GatewayClients, error) {
	const arrivalTime = time.Second // from a volfile to the handshake of its graph
	if q.Name != "" {
		g.gate.set(mgmt.Handover(q.Name))
	}
	g.mu.Lock()
	expecting := g.leavingSince.IsZero() || time.Since(g.leavingSince) < arrivalTime
	g.mu.Unlock()
	r := g.gate.describe()
	r.Expecting = expecting
	return r, nil
}

// directionsPause is the time between a gateway's questions to its daemon.
const directionsPause = 500 * time.Millisecond

// A daemon is the Pool behind the socket with this path.
type daemon string

func (d daemon) TakeOver(ctx context.Context, q *mgmt.SessionID) (*mgmt.Predecessor, error) {
	return mgmt.GatewayTakeOver.CallAt(ctx, string(d), q)
}

// ListLocks waits for a daemon that is being restarted, and for a majority.
func (d daemon) ListLocks(ctx context.Context, l *mgmt.LockList) error {
	return keepTrying(ctx, func() error {
		_, err := mgmt.GatewayListLocks.CallAt(ctx, string(d), l)
		return err
	})
}

// followDirections keeps asking until ctx ends. A daemon that has stopped leaves its last directions in force. But if
// it has sent the clients elsewhere, we could not tell them when to move again, so they should ask another server.
func (g *Gateway) followDirections(ctx context.Context, pool daemon) {
	const abandonTime = 15 * time.Second
	for answered := time.Now(); sleep.For(ctx, directionsPause) == nil; {
		if g.askDirections(ctx, pool) == nil {
			answered = time.Now()
		} else if time.Since(answered) > abandonTime {
			g.abandon()
		}
	}
}

func (g *Gateway) askDirections(ctx context.Context, pool daemon) error {
	d, err := mgmt.GatewayDirections.CallAt(ctx, string(pool), &mgmt.None{})
	if err == nil {
		g.Direct(pool, d)
	}
	return err
}

// parseExports reads the text of volgen.GatewayGraph.
func parseExports(text string) (Exports, mgmt.Handover, error) {
	graph, err := volfile.Parse(text)
	if err != nil {
		return nil, "", err
	}
	option, _ := graph.Top().Get(feature.Option)
	if _, err := feature.Parse("the pool", option); err != nil {
		return nil, "", err
	}
	exports := Exports{}
	for _, n := range graph.Nodes[:len(graph.Nodes)-1] {
		var e Export
		if e.Rules, err = admission.Parse(n); err != nil {
			return nil, "", err
		}
		e.LocalGateways, _ = n.Get(volgen.LocalGateways)
		exports[n.Name] = e
	}
	stage, _ := graph.Top().Get("handover")
	return exports, mgmt.Handover(stage), nil
}
