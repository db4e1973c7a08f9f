package nfs

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/gofs/gofs/internal/feature"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/portmap"
	"github.com/gofs/gofs/server/admission"
	"github.com/gofs/gofs/server/mgmt/brickproc"
	"github.com/gofs/gofs/volfile"
	"github.com/gofs/gofs/volfile/volgen"
)

// A Node says how a daemon runs its NFS server.
type Node struct {
	Address string // to listen on, without a port; "" means all
	Daemon  string // the daemon's socket
	PidFile string
	Socket  string // on which the server answers the daemon
}

// ServeNode serves the exports that a daemon announces, until ctx ends. It returns a *feature.Error if the pool's level
// rises beyond this process.
func (s *Server) ServeNode(ctx context.Context, n Node) error {
	pid, err := brickproc.Lock(n.PidFile)
	if err != nil {
		return fmt.Errorf("cannot lock %s; is another NFS server running? %w", n.PidFile, err)
	}
	defer pid.Close()
	clients, err := net.Listen("tcp", net.JoinHostPort(n.Address, strconv.Itoa(Port)))
	if err != nil {
		return fmt.Errorf("%w; stop the other NFS server on this machine, such as nfs-server or nfs-ganesha", err)
	}
	defer clients.Close()
	admin, err := mgmt.ListenAdmin(n.Socket)
	if err != nil {
		return err
	}
	var serving atomic.Bool
	routes := mgmt.Routes{}
	mgmt.AskStatus.Handle(routes, func(context.Context, *mgmt.None) (*mgmt.BrickStatus, error) {
		return &mgmt.BrickStatus{Path: brickproc.NFSPath, PID: os.Getpid(), Serving: serving.Load()}, nil
	})
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() { mgmt.ServeAdmin(ctx, admin, routes, s.log) })
	wg.Go(func() { s.announce(ctx, n.Address) })
	mgmt.Watch(ctx, nil, []string{n.Daemon}, volgen.NFSID, func(text string) (again bool) {
		list, bad := parseExports(text)
		switch {
		case errors.As(bad, new(*feature.Error)):
			err = bad
			cancel()
		case bad != nil:
			s.log.Error("the list of exports cannot be read", "error", bad)
		default:
			if s.Export(list); !serving.Swap(true) { // before that, all handles would be stale
				wg.Go(func() { s.Serve(ctx, clients) })
			}
		}
		return false
	}, func(err error) { s.log.Debug("cannot watch the daemon for changes", "reason", err) })
	return err
}

// announce lets clients find our port until ctx ends.
func (s *Server) announce(ctx context.Context, address string) {
	ports := portmap.Map{Port: Port,
		Programs: []portmap.Program{{Number: nfsProgram, Version: version}, {Number: mountProgram, Version: version}}}
	if err := ports.Announce(ctx, address, s.log); err != nil {
		s.log.Warn("clients have to mount with port=2049,mountport=2049,tcp, since they cannot ask for the ports",
			"reason", err)
	}
}

// parseExports reads the text of volgen.NFSGraph.
func parseExports(text string) (list []Export, err error) {
	graph, err := volfile.Parse(text)
	if err != nil {
		return nil, err
	}
	level, _ := graph.Top().Get(feature.Option)
	if _, err := feature.Parse("the pool", level); err != nil {
		return nil, err
	}
	for _, n := range graph.Nodes[:len(graph.Nodes)-1] {
		rules, err := admission.Parse(n)
		if err != nil {
			return nil, err
		}
		e := Export{Name: n.Name, Rules: rules}
		_, e.AnyPort = n.Get(volgen.NFSAnyPort)
		e.VolumeID, _ = n.Get("volume-id")
		e.SnapshotID, _ = n.Get("snapshot-id")
		timeline, _ := n.Get("timeline")
		e.Timeline, _ = strconv.ParseUint(timeline, 10, 64) // a snapshot has none
		list = append(list, e)
	}
	return list, nil
}
