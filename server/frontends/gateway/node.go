package gateway

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/local"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/admission"
	"github.com/gofs/gofs/server/mgmt/brickproc"
	"github.com/gofs/gofs/volfile"
	"github.com/gofs/gofs/volfile/volgen"
)

// Supervision has the files through which a daemon controls its gateway.
type Supervision struct {
	Daemon  string // the daemon's socket, in its run directory
	PidFile string
	Socket  string // on which the gateway answers the daemon
}

// ServeNode serves the connections that a daemon hands over, with the exports that it announces, until ctx ends or the
// pool's feature level rises beyond this process.
func (g *Gateway) ServeNode(ctx context.Context, s Supervision) error {
	pid, err := brickproc.Lock(s.PidFile)
	if err != nil {
		return fmt.Errorf("cannot lock %s; is another gateway running? %w", s.PidFile, err)
	}
	defer pid.Close()
	clients, err := mgmt.ListenAdmin(brickproc.GatewaySocket(filepath.Dir(s.Daemon)))
	if err != nil {
		return err
	}
	defer clients.Close()
	admin, err := mgmt.ListenAdmin(s.Socket)
	if err != nil {
		return err
	}
	var configured atomic.Bool
	pool := daemon(s.Daemon)
	routes := mgmt.Routes{}
	mgmt.AskStatus.Handle(routes, func(context.Context, *mgmt.None) (*mgmt.BrickStatus, error) {
		return &mgmt.BrickStatus{Path: brickproc.GatewayPath, PID: os.Getpid(), Serving: configured.Load()}, nil
	})
	mgmt.AskHandover.Handle(routes, g.report)
	mgmt.AskFind.Handle(routes, g.find)
	mgmt.AskYield.Handle(routes, g.yield)
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var outdated error
	wg.Go(func() { mgmt.ServeAdmin(ctx, admin, routes, g.log) })
	wg.Go(func() { g.Serve(ctx, socketsAsLocalhost{local.HandedOver{Listener: clients}}) })
	follow := sync.OnceFunc(func() { // no client is served until the first answer, since its locks may be listed
		for g.askDirections(ctx, pool) != nil && sleep.For(ctx, directionsPause) == nil {
		}
		wg.Go(func() { g.followDirections(ctx, pool) })
	})
	mgmt.Watch(ctx, nil, []string{s.Daemon}, volgen.GatewayID, func(text string) {
		exports, stage, err := parseExports(text)
		if errors.As(err, new(*feature.Error)) {
			outdated = err
			cancel()
			return
		} else if err != nil {
			g.log.Error("the list of exported volumes cannot be read", "error", err)
		} else {
			follow()
		}
		g.gate.set(stage)
		g.Export(exports)
		configured.Store(true)
	}, func(err error) { g.log.Debug("cannot watch the daemon for changes", "reason", err) })
	return outdated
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
