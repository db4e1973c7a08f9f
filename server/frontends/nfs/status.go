package nfs

import (
	"cmp"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/gofs/gofs/protocol/mgmt"
)

// traffic counts the bytes of files that a connection has read and written in one export.
type traffic struct{ read, written atomic.Uint64 }

// count notes a call of the procedure with this name.
func (s *Server) count(name string) {
	n, ok := s.calls.Load(name)
	if !ok {
		n, _ = s.calls.LoadOrStore(name, new(atomic.Uint64))
	}
	n.(*atomic.Uint64).Add(1)
}

// Status returns the clients that are connected or hold locks, sorted, and the calls so far.
func (s *Server) Status() *mgmt.NFSStatus {
	r := &mgmt.NFSStatus{Clients: []mgmt.NFSClient{}, Calls: map[string]uint64{}}
	for name, n := range s.calls.Range {
		r.Calls[name.(string)] = n.(*atomic.Uint64).Load()
	}
	places := map[mgmt.NFSClient]int{} // in r.Clients, by the entry without its numbers
	entry := func(id mgmt.LockHost, e *Export) *mgmt.NFSClient {
		key := mgmt.NFSClient{LockHost: id, Export: e.Name}
		if _, ok := places[key]; !ok {
			places[key], r.Clients = len(r.Clients), append(r.Clients, key)
		}
		return &r.Clients[places[key]]
	}
	conns, hosts := s.everyone()
	for _, c := range conns {
		c.attaching.Lock()
		for _, used := range c.sessions {
			client := entry(c.ends, used.export)
			client.Read += used.traffic.read.Load()
			client.Written += used.traffic.written.Load()
		}
		c.attaching.Unlock()
	}
	for _, h := range hosts {
		for _, f := range h.lockedFiles() {
			if e, n := (*s.exports.Load())[f.id.export], f.held.CountOf(f.id.gfid, valid); e != nil && n > 0 {
				entry(h.id, e).Locks += n
			}
		}
	}
	slices.SortFunc(r.Clients, func(a, b mgmt.NFSClient) int {
		return cmp.Or(a.Client.Compare(b.Client), a.Server.Compare(b.Server), strings.Compare(a.Export, b.Export))
	})
	return r
}
