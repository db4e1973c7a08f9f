package store

import (
	"maps"
	"slices"
)

// addNode takes a node into the pool. A node that was in the pool before begins a new life. So nodes that still have
// its removal as their newest change do not take it for the removed one.
func (s *State) addNode(n *Node) (*State, error) {
	if _, ok := s.Nodes[n.UUID]; ok {
		return nil, refuse("Host %s is already in the peer list", n.Name())
	}
	for _, h := range n.Hosts {
		if other, ok := s.NodeCalled(h); ok {
			return nil, refuse("%s is already the name of node %s", h, other.UUID)
		}
	}
	if err := s.CheckNode(n); err != nil {
		return nil, err
	}
	next := s.clone()
	added := *n
	if life, ok := s.Removed[n.UUID]; ok {
		added.Life = max(n.Life, life+1)
		next.Removed = maps.Clone(s.Removed)
		delete(next.Removed, n.UUID)
	}
	next.Nodes[n.UUID] = added
	return next, nil
}

// setNode replaces what is known of a node of the pool. A command that was made from an older state would undo a
// detach, give a node back a life that has ended, or take a name from it. So these are refused.
func (s *State) setNode(n *Node) (*State, error) {
	if _, removed := s.Removed[n.UUID]; removed {
		return nil, noNode(n.Name())
	}
	if n.Life < s.Nodes[n.UUID].Life {
		return nil, refuse("%s was readmitted to the pool in the meantime; try again", n.Name())
	}
	for _, h := range s.Nodes[n.UUID].Hosts {
		if !slices.Contains(n.Hosts, h) {
			return nil, refuse("%s was given the name %s in the meantime; try again", n.Name(), h)
		}
	}
	for _, h := range n.Hosts {
		if other, ok := s.NodeCalled(h); ok && other.UUID != n.UUID {
			return nil, refuse("%s is already the name of node %s", h, other.UUID)
		}
	}
	next := s.clone()
	next.Nodes[n.UUID] = *n
	return next, nil
}

// removeNode takes a node that has no bricks out of the pool.
func (s *State) removeNode(c *RemoveNode) (*State, error) {
	if _, ok := s.Nodes[c.UUID]; !ok {
		return nil, noNode(c.Name)
	}
	if len(s.BricksOn(c.UUID)) > 0 {
		return nil, HostsBricks(c.Name)
	}
	next := s.withoutMoves(c.At, "the server of the new brick was detached", func(_ *Volume, m *Move) bool {
		return m.To.Node == c.UUID
	})
	next, err := next.withoutDevicesOf(c.UUID)
	if err != nil {
		return nil, err
	}
	next.Discards = slices.DeleteFunc(slices.Clone(next.Discards), func(x Discard) bool { return x.Node == c.UUID })
	delete(next.Nodes, c.UUID)
	if s.LockHosts[c.UUID] != nil {
		next.LockHosts = drop(s.LockHosts, c.UUID)
	}
	next.Maintenance = s.maintenanceWithout(c.UUID)
	next.Secrets.Known = true
	next.Removed = maps.Clone(s.Removed)
	if next.Removed == nil {
		next.Removed = map[string]int{}
	}
	next.Removed[c.UUID] = s.Nodes[c.UUID].Life
	return next, nil
}

// noNode is the refusal for a node that is not in the pool.
func noNode(name string) error { return refuse("%s is not part of cluster", name) }

// HostsBricks is the refusal to detach a node that has bricks.
func HostsBricks(name string) error {
	return refuse("Peer %s hosts one or more bricks. If the peer is in not recoverable state then use either "+
		"replace-brick or remove-brick command with force to remove all bricks from the peer and attempt the peer "+
		"detach again. Files that exist only on those bricks will be lost.", name)
}

// remember notes that the command with this ID has been applied.
func (s *State) remember(id string) {
	if id == "" {
		return
	}
	from := max(0, len(s.Recent)+1-recent)
	s.Recent = append(slices.Clone(s.Recent[from:]), id)
}
