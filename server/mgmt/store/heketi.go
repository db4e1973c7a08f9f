package store

// heketi's clients identify a cluster and its nodes by the values that they have registered, so the pool keeps those.

// HeketiCluster is the pool as heketi's clients have registered it. The zero value: they have not.
type HeketiCluster struct {
	ID    string `json:"id,omitempty"`
	Block bool   `json:"block,omitempty"`
	File  bool   `json:"file,omitempty"`
}

// HeketiNode has the names under which heketi's clients have registered a node.
type HeketiNode struct {
	UUID    string   `json:"uuid"`
	Manage  []string `json:"manage"` // none: the node is to be forgotten
	Storage []string `json:"storage"`
}

// setHeketiCluster keeps the ID of a cluster that is registered: two clients may register it at once.
func (s *State) setHeketiCluster(c HeketiCluster) *State {
	if c.ID != "" && s.HeketiCluster.ID != "" {
		c.ID = s.HeketiCluster.ID
	}
	next := s.clone()
	next.HeketiCluster = c
	return next
}

func (s *State) setHeketiNode(n *HeketiNode) (*State, error) {
	if _, ok := s.Nodes[n.UUID]; !ok {
		return nil, noNode(n.UUID)
	}
	next := s.clone()
	if next.HeketiNodes = put(s.HeketiNodes, n.UUID, *n); len(n.Manage) == 0 {
		delete(next.HeketiNodes, n.UUID)
	}
	return next, nil
}
