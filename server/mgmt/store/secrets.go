package store

// Secrets are those that have followed the pool's first secret, which is not in the log.
type Secrets struct {
	Later [][]byte `json:"later,omitempty"` // oldest first
	// Known: a machine outside the pool knows the newest one. Removing a node sets this, a new secret clears it.
	Known bool `json:"known,omitempty"`
}

// Rekey gives the pool a new secret.
type Rekey struct {
	Later [][]byte `json:"later"` // all of Secrets.Later, with the new one
	// Readers are the nodes to which the log was sent when the secret was made.
	Readers []string `json:"readers"`
}

func (s *State) rekey(c *Rekey) (*State, error) {
	if len(c.Later) <= len(s.Secrets.Later) {
		return nil, refuse("the pool's secret has just changed; try again")
	}
	for _, id := range c.Readers {
		if _, member := s.Nodes[id]; !member {
			return nil, refuse("a node is being detached and would receive the new secret; try again")
		}
	}
	next := s.clone()
	next.Secrets = Secrets{Later: c.Later}
	return next, nil
}
