package store

import (
	"cmp"
	"maps"
	"slices"
)

// RenameHost replaces one address or host name of a node, also in the names of its bricks and devices.
type RenameHost struct {
	Node string `json:"node"` // UUID
	Old  string `json:"old"`
	New  string `json:"new"`
	Addr string `json:"addr,omitempty"` // the new Node.Addr; "" leaves it unchanged
}

// HostsOf returns every address and host name that the configuration uses for a node, sorted.
func (s *State) HostsOf(node string) []string {
	hosts := map[string]bool{}
	for _, h := range s.Nodes[node].Hosts {
		hosts[h] = true
	}
	for _, v := range s.Volumes {
		for _, b := range v.Bricks {
			if b.Node == node {
				hosts[b.Host] = true
			}
		}
	}
	for _, d := range s.Devices {
		if d.Node == node {
			hosts[d.Host] = true
		}
	}
	return slices.Sorted(maps.Keys(hosts))
}

// renameHosts checks for conflicts only at the end, so that nodes can swap addresses.
func (s *State) renameHosts(renames []RenameHost) (*State, error) {
	if len(s.Reservations) > 0 {
		return nil, refuse("a volume is being created or expanded with the old names; try again when that is done")
	}
	next := s.clone()
	for _, r := range renames {
		if !slices.Contains(next.HostsOf(r.Node), r.Old) {
			return nil, noNode(r.Old)
		}
		next.renameHost(r)
	}
	for id, n := range next.Nodes {
		hosts := next.HostsOf(id)
		for _, r := range renames {
			if r.Node != id && slices.Contains(hosts, r.New) {
				return nil, refuse("%s is still a name of node %s; rename that one in the same command", r.New, n.UUID)
			}
		}
	}
	return next, nil
}

// renameHost changes s, which must be a clone.
func (s *State) renameHost(r RenameHost) {
	n := s.Nodes[r.Node]
	n.Hosts, n.Addr = r.in(n.Hosts), cmp.Or(r.Addr, n.Addr)
	s.Nodes[r.Node] = n
	if h, ok := s.HeketiNodes[r.Node]; ok {
		h.Manage, h.Storage = r.in(h.Manage), r.in(h.Storage)
		s.HeketiNodes = put(s.HeketiNodes, r.Node, h)
	}
	for id, d := range s.Devices {
		if d.Node == r.Node && d.Host == r.Old {
			renamed := *d
			renamed.Host = r.New
			s.Devices = put(s.Devices, id, &renamed)
		}
	}
	for v, j := range s.Moves() {
		if to := j.Move.To; to.Node == r.Node && to.Host == r.Old {
			j = new(*j)
			j.Move = new(*j.Move)
			j.Move.To.Host = r.New
			s.Jobs = put(s.Jobs, j.slot(v.Name), j)
		}
	}
	for name, v := range s.Volumes {
		renamed := *v
		renamed.Bricks = slices.Clone(v.Bricks)
		for i, b := range v.Bricks {
			if b.Node == r.Node && b.Host == r.Old {
				renamed.Bricks[i].Host, renamed.Bricks[i].FirstHost = r.New, b.ProcessHost()
				s.Volumes[name] = &renamed
			}
		}
	}
}

// in returns a copy of hosts with the new name in place of the old one, and without duplicates.
func (r RenameHost) in(hosts []string) (out []string) {
	for _, h := range hosts {
		if h == r.Old {
			h = r.New
		}
		if !slices.Contains(out, h) {
			out = append(out, h)
		}
	}
	return out
}
