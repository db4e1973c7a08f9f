package nfs

import (
	"context"
	"fmt"
	"net"
	"net/netip"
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
	"github.com/gofs/gofs/server/child"
	"github.com/gofs/gofs/volfile"
	"github.com/gofs/gofs/volfile/volgen"
)

// ServeNode serves the exports and the addresses that a daemon announces, until ctx ends. Then it closes the server. It
// returns a *feature.Error if the pool's level rises beyond this process.
func (s *Server) ServeNode(ctx context.Context, p child.Process) error {
	own, err := s.bind(p.Listen, mgmt.NFSPort)
	if err != nil {
		return fmt.Errorf("%w; stop the other NFS server on this machine, such as nfs-server or nfs-ganesha", err)
	}
	defer own.close()
	admin, err := p.ListenAdmin()
	if err != nil {
		return err
	}
	standIn := ports().Register() != nil
	if !standIn {
		defer ports().Unregister()
	}
	if p.Listen != "" {
		s.listen = func(ctx context.Context, ip netip.Addr) { s.serveFloating(ctx, ip, standIn) }
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	defer s.Close() // it ends the calls for which the others wait
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if !standIn {
		wg.Go(func() { ports().StayRegistered(ctx) })
	}
	exported := make(chan struct{}) // before that, all handles would be stale
	begin := sync.OnceFunc(func() { wg.Go(func() { own.serve(ctx, standIn) }) })
	wg.Go(func() { mgmt.ServeAdmin(ctx, admin, s.routes(&p, exported, begin), s.log) })
	took := sync.OnceFunc(func() { close(exported) })
	return p.Follow(ctx, volgen.NFSID, func(text string) error {
		list, err := parseExports(text)
		if err == nil {
			s.Export(list)
			took()
		}
		return err
	})
}

// routes returns what the server answers its daemon. It takes no tenure until exported is closed, and calls begin then.
func (s *Server) routes(p *child.Process, exported <-chan struct{}, begin func()) mgmt.Routes {
	routes := p.Routes(func() bool {
		select {
		case <-exported:
			return true
		default:
			return false
		}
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
