package store

import "slices"

// SetMaintenance begins or ends the maintenance of a node.
type SetMaintenance struct {
	Node string `json:"node"` // UUID
	On   bool   `json:"on"`
	// Before is the State.Maintenance with which the node was found to be dispensable. Without it, two commands could
	// each let one of a set's last two servers go.
	Before []string `json:"before,omitempty"`
}

// InMaintenance reports whether the node with this UUID is in maintenance.
func (s *State) InMaintenance(node string) bool { return slices.Contains(s.Maintenance, node) }

func (s *State) setMaintenance(c *SetMaintenance) (*State, error) {
	if _, ok := s.Nodes[c.Node]; !ok {
		return nil, noNode(c.Node)
	}
	if c.On && !slices.Equal(c.Before, s.Maintenance) {
		return nil, refuse("Another command has just changed which servers are in maintenance; try again")
	}
	next := s.clone()
	if next.Maintenance = s.maintenanceWithout(c.Node); c.On {
		next.Maintenance = append(next.Maintenance, c.Node)
	}
	return next, nil
}

func (s *State) maintenanceWithout(node string) []string {
	return slices.DeleteFunc(slices.Clone(s.Maintenance), func(id string) bool { return id == node })
}
