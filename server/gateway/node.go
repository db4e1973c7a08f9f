package gateway

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/gofs/gofs/internal/feature"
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
	routes := mgmt.Routes{}
	mgmt.AskStatus.Handle(routes, func(context.Context, *mgmt.None) (*mgmt.BrickStatus, error) {
		return &mgmt.BrickStatus{Path: brickproc.GatewayPath, PID: os.Getpid(), Serving: configured.Load()}, nil
	})
	mgmt.AskHandover.Handle(routes, g.gate.report)
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var outdated error
	wg.Go(func() { mgmt.ServeAdmin(ctx, admin, routes, g.log) })
	wg.Go(func() { g.Serve(ctx, local.HandedOver{Listener: clients}) })
	mgmt.Watch(ctx, nil, []string{s.Daemon}, volgen.GatewayID, func(text string) (again bool) {
		exports, stage, err := parseExports(text)
		if errors.As(err, new(*feature.Error)) {
			outdated = err
			cancel()
			return false
		} else if err != nil {
			g.log.Error("the list of exported volumes cannot be read", "error", err)
		}
		g.gate.set(stage)
		g.Export(exports)
		configured.Store(true)
		return false
	}, func(err error) { g.log.Debug("cannot watch the daemon for changes", "reason", err) })
	return outdated
}

// parseExports reads the text of volgen.GatewayGraph.
func parseExports(text string) (Exports, mgmt.Handover, error) {
	graph, err := volfile.Parse(text)
	if err != nil {
		return nil, "", err
	}
	level, _ := graph.Top().Get(feature.Option)
	if _, err := feature.Parse("the pool", level); err != nil {
		return nil, "", err
	}
	exports := Exports{}
	for _, n := range graph.Nodes[:len(graph.Nodes)-1] {
		if exports[n.Name], err = admission.Parse(n); err != nil {
			return nil, "", err
		}
	}
	stage, _ := graph.Top().Get("handover")
	return exports, mgmt.Handover(stage), nil
}
