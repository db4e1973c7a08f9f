package store

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/raft"
)

// maxVoters is how many nodes decide; more would make every change slower and none safer.
const maxVoters = 5

// changeWait is how long a change of Raft's membership waits for its turn.
const changeWait = 2 * time.Second

// A change of Raft's membership.
type change struct {
	node string
	to   membership
}

type membership int

const (
	gone membership = iota
	follower
	voter
)

// plan returns the next change that brings Raft's membership towards the pool's nodes; ok is false if nothing is to be
// done. self leads. There are as many voters as possible, up to five. Their number is odd, because an even number bears
// no more failures than one less. A voter that is lost (dead for long) gives its place to a node that is alive.
//
// A node gets a vote only once it has caught up with the log. The leader would otherwise depend on a node that is still
// busy storing that, and lose its place. caughtUp returns such nodes. It may be slow, so it is asked at most once.
func plan(servers []raft.Server, nodes map[string]Node, self string,
	alive, lost func(string) bool, caughtUp func(among []string) []string) (c change, ok bool) {

	have := map[string]membership{}
	var voters []string
	for _, s := range servers {
		id := string(s.ID)
		have[id] = follower
		if s.Suffrage == raft.Voter {
			have[id] = voter
			voters = append(voters, id)
		}
		n, ok := nodes[id]
		// A node that has begun a new life has lost the log that this server had.
		if id != self && (!ok || address(&n) != s.Address) {
			return change{id, gone}, true
		}
	}
	var candidates []string // followers that are alive and could vote
	for _, n := range slices.Sorted(maps.Keys(nodes)) {
		if have[n] == gone {
			return change{n, follower}, true
		}
		if have[n] == follower && alive(n) {
			candidates = append(candidates, n)
		}
	}
	slices.Sort(voters)
	want := min(maxVoters, len(voters)+len(candidates))
	want -= 1 - want%2
	switch {
	case len(voters) < want:
		if ready := caughtUp(candidates); len(ready) > 0 {
			return change{ready[0], voter}, true
		}
		return change{}, false
	case len(voters) > want:
		return change{leastMissed(voters, self, alive), follower}, true
	}
	for _, v := range voters {
		// The next call lets a candidate take its place.
		if v != self && lost(v) && len(candidates) > 0 {
			return change{v, follower}, len(caughtUp(candidates)) > 0
		}
	}
	return change{}, false
}

// leastMissed returns the voter that is missed least: one that is dead, else any but self.
func leastMissed(voters []string, self string, alive func(string) bool) string {
	for _, v := range voters {
		if v != self && !alive(v) {
			return v
		}
	}
	for _, v := range slices.Backward(voters) {
		if v != self {
			return v
		}
	}
	return self
}

// Govern makes the next change that brings Raft's membership towards the nodes of the
// state, if this node leads and there is one to make. It returns whether there may be more. having returns those of
// some nodes that have the log up to an index.
func (s *Store) Govern(alive, lost func(node string) bool,
	having func(among []string, index uint64) []string) (more bool, err error) {
	s.governing.Lock()
	defer s.governing.Unlock()
	s.restarting.RLock()
	defer s.restarting.RUnlock()
	// A new leader's state may lack nodes that its log has. They would be taken out of Raft.
	if _, err := s.syncWith(s.raft); errors.Is(err, ErrNotLeader) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	f := s.raft.GetConfiguration()
	if err := f.Error(); err != nil {
		return false, err
	}
	state := s.State()
	self := s.cfg.Node
	if _, ok := state.Nodes[self]; !ok && len(state.Nodes) > 0 {
		// This node was detached. Another one has to lead, and will then remove it.
		return false, s.raft.LeadershipTransfer().Error()
	}
	c, ok := plan(f.Configuration().Servers, state.Nodes, self, alive, lost,
		func(among []string) []string { return having(among, s.Index()) })
	if !ok {
		return false, nil
	}
	n := state.Nodes[c.node]
	id, addr := raft.ServerID(c.node), address(&n)
	var done raft.IndexFuture
	switch c.to {
	case gone:
		done = s.raft.RemoveServer(id, 0, changeWait)
	case voter:
		done = s.raft.AddVoter(id, addr, 0, changeWait)
	default:
		if slices.ContainsFunc(f.Configuration().Servers, func(v raft.Server) bool { return v.ID == id }) {
			done = s.raft.DemoteVoter(id, 0, changeWait)
		} else {
			done = s.raft.AddNonvoter(id, addr, 0, changeWait)
		}
	}
	return true, done.Error()
}

// TransferLead gives the lead to another node. A node without a vote could not be elected, so it is made a voter first.
// As the leader, it brings the number of voters back in order. The error is ErrNotLeader at a node that does not lead.
func (s *Store) TransferLead(node string) error {
	s.governing.Lock()
	defer s.governing.Unlock()
	s.restarting.RLock()
	defer s.restarting.RUnlock()
	if s.raft.State() != raft.Leader {
		return ErrNotLeader
	}
	n, ok := s.State().Nodes[node]
	if !ok {
		return noNode(node)
	}
	if err := s.raft.AddVoter(raft.ServerID(node), address(&n), 0, changeWait).Error(); err != nil {
		return err
	}
	return s.raft.LeadershipTransferToServer(raft.ServerID(node), address(&n)).Error()
}

// address is what Raft has as a node's address: its UUID and its life. The streams know where the node is.
func address(n *Node) raft.ServerAddress {
	return raft.ServerAddress(fmt.Sprintf("%s/%d", n.UUID, n.Life))
}

// NodeOf returns the node that an address of Raft means.
func NodeOf(addr raft.ServerAddress) string {
	node, _, _ := strings.Cut(string(addr), "/")
	return node
}

// A Membership is a node in Raft.
type Membership struct {
	Life  int
	Voter bool
}

// Members tells which nodes Raft has, as far as this node knows.
func (s *Store) Members() map[string]Membership {
	f := s.running().GetConfiguration()
	if f.Error() != nil {
		return map[string]Membership{}
	}
	return members(f.Configuration().Servers)
}

func members(servers []raft.Server) map[string]Membership {
	out := map[string]Membership{}
	for _, v := range servers {
		_, life, _ := strings.Cut(string(v.Address), "/")
		n, err := strconv.Atoi(life)
		if err != nil {
			continue // not an address of ours
		}
		out[string(v.ID)] = Membership{Life: n, Voter: v.Suffrage == raft.Voter}
	}
	return out
}

// Needs tells whether the other voters that are alive are no majority without a node, as far as this node knows. If
// such a node left, the pool could elect no leader any more.
func (s *Store) Needs(node string, alive func(node string) bool) bool {
	return needs(s.Members(), node, alive)
}

func needs(members map[string]Membership, node string, alive func(string) bool) bool {
	all, others := 0, 0
	for id, m := range members {
		if m.Voter {
			all++
		}
		if m.Voter && id != node && alive(id) {
			others++
		}
	}
	return 2*others <= all
}
