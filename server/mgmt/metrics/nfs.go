package metrics

import (
	"slices"

	"github.com/gofs/gofs/protocol/mgmt"
)

var (
	nfsUp      = desc("nfs_up", "Whether this node's NFS server is running, if it should be.")
	nfsCalls   = desc("nfs_calls_total", "Calls that this node's NFS server has received.", "procedure")
	nfsClients = desc("nfs_clients", "Machines that use an export on this node, at each of its addresses.", "export")
	nfsLocks   = desc("nfs_locks", "Ranges that those machines have locked.", "export")

	addressServed = desc("address_served", "Whether some node has a floating address.", "address")
	addressHere   = desc("address_here", "Whether this node has it.", "address")
)

// nfs shows a node's NFS server, and the floating addresses.
func (s sink) nfs(n *Node) {
	if n.Health != nil {
		for _, a := range n.Health.Addresses {
			here := slices.ContainsFunc(n.Peers, func(p mgmt.Peer) bool { return p.Self && p.Host == a.Node })
			s.gauge(addressServed, truth(a.State == mgmt.AddressServed), a.Address.Addr().String())
			s.gauge(addressHere, truth(here), a.Address.Addr().String())
		}
	}
	if n.NFS == nil {
		return
	} else if s.gauge(nfsUp, truth(n.NFS.Online && n.NFS.NFS != nil)); n.NFS.NFS == nil {
		return
	}
	for name, count := range n.NFS.NFS.Calls {
		s.counter(nfsCalls, float64(count), name)
	}
	clients, locks := map[string]int{}, map[string]int{}
	for _, c := range n.NFS.NFS.Clients {
		clients[c.Export]++
		locks[c.Export] += c.Locks
	}
	for export := range clients {
		s.gauge(nfsClients, float64(clients[export]), export)
		s.gauge(nfsLocks, float64(locks[export]), export)
	}
}
