package nfs

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/gofs/gofs/internal/freebind"
	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/internal/sleep"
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

// ServeNode serves the exports and the addresses that a daemon announces, until ctx ends. Then it closes the server. It
// returns a *feature.Error if the pool's level rises beyond this process.
func (s *Server) ServeNode(ctx context.Context, n Node) error {
	pid, err := brickproc.Lock(n.PidFile)
	if err != nil {
		return fmt.Errorf("cannot lock %s; is another NFS server running? %w", n.PidFile, err)
	}
	defer pid.Close()
	own, err := s.bind(n.Address, mgmt.NFSPort)
	if err != nil {
		return fmt.Errorf("%w; stop the other NFS server on this machine, such as nfs-server or nfs-ganesha", err)
	}
	defer own.close()
	admin, err := mgmt.ListenAdmin(n.Socket)
	if err != nil {
		return err
	}
	standIn := ports().Register() != nil
	if !standIn {
		defer ports().Unregister()
	}
	if n.Address != "" {
		s.listen = func(ctx context.Context, ip netip.Addr) { s.serveFloating(ctx, ip, standIn) }
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	defer s.Close() // it ends the calls for which the others wait
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if !standIn {
		wg.Go(func() { ports().StayRegistered(ctx) })
	}
	exported := make(chan struct{}) // before that, all handles would be stale
	begin := sync.OnceFunc(func() { wg.Go(func() { own.serve(ctx, standIn) }) })
	wg.Go(func() { mgmt.ServeAdmin(ctx, admin, s.routes(exported, begin), s.log) })
	s.followExports(ctx, n.Daemon, sync.OnceFunc(func() { close(exported) }), cancel)
	if err := context.Cause(ctx); errors.As(err, new(*feature.Error)) {
		return err
	}
	return nil
}

// routes returns what the server answers its daemon. It takes no tenure until exported is closed, and calls begin then.
func (s *Server) routes(exported <-chan struct{}, begin func()) mgmt.Routes {
	routes := mgmt.Routes{}
	mgmt.AskStatus.Handle(routes, func(context.Context, *mgmt.None) (*mgmt.BrickStatus, error) {
		r := &mgmt.BrickStatus{Path: brickproc.NFSPath, PID: os.Getpid(), Port: mgmt.NFSPort}
		select {
		case <-exported:
			r.Serving = true
		default:
		}
		return r, nil
	})
	mgmt.AskServe.Handle(routes, func(ctx context.Context, q *mgmt.ServeAsk) (*mgmt.ServeReply, error) {
		if await(ctx, exported) != nil {
			return nil, ctx.Err()
		}
		defer begin()
		return s.Assign(q), nil
	})
	mgmt.AskNFSStatus.Handle(routes, func(context.Context, *mgmt.None) (*mgmt.NFSStatus, error) {
		return s.Status(), nil
	})
	return routes
}

// followExports takes the daemon's list of exports whenever it changes, and calls took, until ctx ends. It calls stop
// if this process is too old for the list.
func (s *Server) followExports(ctx context.Context, daemon string, took func(), stop func(error)) {
	mgmt.Watch(ctx, nil, []string{daemon}, volgen.NFSID, func(text string) {
		switch list, err := parseExports(text); {
		case errors.As(err, new(*feature.Error)):
			stop(err)
		case err != nil:
			s.log.Error("the list of exports cannot be read", "error", err)
		default:
			s.Export(list)
			took()
		}
	}, func(err error) { s.log.Debug("cannot watch the daemon for changes", "reason", err) })
}

// ports returns what clients are told by the portmapper.
func ports() portmap.Map {
	return portmap.Map{Port: mgmt.NFSPort, TCP: versions(), UDP: slices.DeleteFunc(versions(),
		func(p portmap.Program) bool { return p.Number == nfsProgram || p.Number == aclProgram })}
}

// sockets are those of one port at one address, or at all.
type sockets struct {
	server    *Server
	address   string
	streams   net.Listener
	datagrams *net.UDPConn
}

func (s *Server) bind(address string, port int) (*sockets, error) {
	at := net.JoinHostPort(address, strconv.Itoa(port))
	streams, err := freebind.Listen(at)
	if err != nil {
		return nil, err
	}
	datagrams, err := freebind.ListenUDP(at)
	if err != nil {
		streams.Close()
		return nil, err
	}
	return &sockets{s, address, streams, datagrams}, nil
}

func (at *sockets) close() {
	at.streams.Close()
	at.datagrams.Close()
}

// serve answers until ctx ends, and closes the sockets. With standIn it also answers in rpcbind's place.
func (at *sockets) serve(ctx context.Context, standIn bool) {
	s := at.server
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { s.Serve(ctx, at.streams) })
	wg.Go(func() { s.ServeDatagrams(ctx, at.datagrams) })
	if !standIn {
		return
	}
	if mapper, err := s.bind(at.address, portmap.Port); err != nil {
		s.log.Warn("clients have to mount with port=2049,mountport=2049,tcp,nolock, since they cannot ask for the "+
			"ports", "reason", err)
	} else {
		ports().Serve(ctx, mapper.streams, mapper.datagrams, s.log)
	}
}

// serveFloating is for a daemon that listens on one address only. The last tenure may still have the port.
func (s *Server) serveFloating(ctx context.Context, ip netip.Addr, standIn bool) {
	for said := false; ctx.Err() == nil; said = true {
		if at, err := s.bind(ip.String(), mgmt.NFSPort); err == nil {
			at.serve(ctx, standIn)
		} else if sleep.For(ctx, 200*time.Millisecond) == nil && !said {
			s.log.Error("cannot serve a floating address yet", "reason", err)
		}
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
		_, e.OwnGroups = n.Get(volgen.NFSOwnGroups)
		e.VolumeID, _ = n.Get("volume-id")
		e.SnapshotID, _ = n.Get("snapshot-id")
		timeline, _ := n.Get("timeline")
		e.Timeline, _ = strconv.ParseUint(timeline, 10, 64) // a snapshot has none
		list = append(list, e)
	}
	return list, nil
}
