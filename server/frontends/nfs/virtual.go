package nfs

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
)

// A client knows its server by an address. So what it has there belongs to that address, and not to the node: there is
// a virtual server for each floating address that the node has, and one for all of its own addresses.
//
// To the bricks, a virtual server is one mount of each volume, with the same name on whichever node it runs. Its time
// in one process is a tenure. The end of a tenure is always like a crash, except that it is quick: calls go unanswered,
// and the clients' locks stay on the bricks. The next tenure fences it (protocol/server/incarnations.go), has the
// clients reclaim their locks (hosts.go), and recognizes their retransmissions (retransmissions.go).

// A virtualServer is one tenure.
type virtualServer struct {
	*Server
	tenure mgmt.Tenure
	// life ends with the tenure.
	life    context.Context
	endLife context.CancelFunc
	// state is the number by which clients tell this tenure from the one before. NSM wants it to be odd.
	state int32
	// graceOver is closed when clients have had their first chance to reclaim.
	graceOver chan struct{}

	// These are guarded by Server.mu.
	volumes map[uint64]*volume // by Export.id
	conns   map[*conn]bool
	hosts   map[mgmt.LockHost]*host
}

// Assign begins and ends tenures as the daemon says. It does not wait for them.
func (s *Server) Assign(q *mgmt.ServeAsk) *mgmt.ServeReply {
	s.mu.Lock()
	defer s.mu.Unlock()
	reply := &mgmt.ServeReply{Connections: map[string][]netip.AddrPort{}, Waited: maps.Clone(s.waited)}
	for ip, vs := range s.virtual {
		if ip.IsValid() {
			reply.Connections[vs.tenure.ID] = vs.connections()
		}
		for id, v := range vs.volumes {
			if !v.awaited.IsZero() && time.Since(v.awaited) > connectTime {
				reply.Waited[(*s.exports.Load())[id].Name] = time.Now()
			}
		}
		goesOn := func(t mgmt.Tenure) bool { return t.ID == vs.tenure.ID && t.Incarnation == vs.tenure.Incarnation }
		if !slices.ContainsFunc(q.Tenures, goesOn) {
			vs.end()
		}
	}
	for _, t := range q.Tenures {
		if s.virtual[t.IP] == nil && !s.closed {
			s.begin(t)
		}
	}
	s.floating, s.leaseEnds = q.Floating, time.Now().Add(q.For)
	s.leaseTimer.Reset(q.For)
	return reply
}

// endLapsedTenures is for a daemon that has died, or hangs. The kernel takes the addresses away at about this time.
func (s *Server) endLapsedTenures() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for ip, vs := range s.virtual {
		if ip.IsValid() && !time.Now().Before(s.leaseEnds) {
			vs.end()
		}
	}
}

// begin starts a tenure. mu is held.
func (s *Server) begin(t mgmt.Tenure) {
	vs := &virtualServer{Server: s, tenure: t, state: newState(), graceOver: make(chan struct{}),
		volumes: map[uint64]*volume{}, conns: map[*conn]bool{}, hosts: map[mgmt.LockHost]*host{}}
	vs.life, vs.endLife = context.WithCancel(context.Background())
	s.virtual[t.IP] = vs
	vs.beginGrace()
	if t.IP.IsValid() {
		s.log.Info("serving a floating address", "address", t.IP, "hosts-with-locks", len(t.Hosts))
		s.work.Go(func() { s.listen(vs.life, t.IP) })
	}
}

// end ends the tenure. Server.mu is held.
func (vs *virtualServer) end() {
	delete(vs.virtual, vs.tenure.IP)
	vs.endLife()
	if vs.tenure.IP.IsValid() {
		vs.log.Info("no longer serving a floating address", "address", vs.tenure.IP)
	}
}

// connections returns the clients' ends, sorted. Server.mu is held.
func (vs *virtualServer) connections() (list []netip.AddrPort) {
	for c := range vs.conns {
		if c.admitted.Load() {
			list = append(list, addrOf(c.nc.RemoteAddr()))
		}
	}
	slices.SortFunc(list, netip.AddrPort.Compare)
	return list
}

// addrOf returns the address of one end of a TCP connection, with IPv4 as such.
func addrOf(a net.Addr) netip.AddrPort {
	parsed, _ := netip.ParseAddrPort(a.String())
	return netip.AddrPortFrom(parsed.Addr().Unmap(), parsed.Port())
}

// enter finds the virtual server of a new connection, and returns the function that ends their relation. The result is
// nil for a floating address that the node does not have, or no longer.
func (s *Server) enter(c *conn) (vs *virtualServer, leave func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if vs = s.virtual[c.ends.Server]; vs == nil && !slices.Contains(s.floating, c.ends.Server) {
		vs = s.virtual[netip.Addr{}]
	}
	if vs == nil {
		return nil, nil
	}
	vs.conns[c] = true
	return vs, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(vs.conns, c)
	}
}

// everyone returns the connections and the hosts of all virtual servers.
func (s *Server) everyone() (conns []*conn, hosts []*host) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, vs := range s.virtual {
		conns, hosts = slices.AppendSeq(conns, maps.Keys(vs.conns)), slices.AppendSeq(hosts, maps.Values(vs.hosts))
	}
	return conns, hosts
}
