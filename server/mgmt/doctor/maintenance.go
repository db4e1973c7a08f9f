package doctor

import (
	"fmt"
	"slices"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/safety"
)

// maintenance reminds of a node whose bricks nobody would repair.
func (e *exam) maintenance(n *mgmt.NodeHealth) {
	if n.Maintenance {
		e.find(mgmt.Notice, "maintenance", about{node: n.Host},
			"Node "+n.Host+" is in maintenance, so its bricks are not repaired automatically.",
			remedy("When the work is done", "gofs peer maintenance %s off", n.Host).
				With(mgmt.ActionEndMaintenance, "", n.Host))
	}
}

// Obstacles returns the reasons not to stop the node with this UUID now. h has been through Examine. Nodes in
// maintenance count as stopped, since they may go at any moment.
func Obstacles(h *mgmt.Health, node string) []mgmt.Obstacle {
	s := stop{node: node, going: map[string]bool{node: true}}
	for _, n := range h.Nodes {
		s.going[n.UUID] = s.going[n.UUID] || n.Maintenance
	}
	found := []mgmt.Obstacle{s.inPool(h.Nodes)}
	for i := range h.Volumes {
		for _, set := range h.Volumes[i].Sets {
			found = append(found, s.inSet(&h.Volumes[i], &set)...)
		}
	}
	return slices.DeleteFunc(found, func(o mgmt.Obstacle) bool { return o.Problem == "" })
}

// A stop is that of one node.
type stop struct {
	node  string
	going map[string]bool // by UUID: that node, and those in maintenance
}

// inPool checks that a majority of the voters stays.
func (s stop) inPool(nodes []mgmt.NodeHealth) mgmt.Obstacle {
	voters, votes := 0, false
	var missing []string
	for _, n := range nodes {
		if !n.Voter {
			continue
		}
		voters, votes = voters+1, votes || n.UUID == s.node
		if s.going[n.UUID] || !n.Answers {
			missing = append(missing, n.Host)
		}
	}
	if !votes || 2*len(missing) < voters {
		return mgmt.Obstacle{}
	}
	return mgmt.Obstacle{Lasting: len(missing) == 1,
		Problem: "The pool would have no majority without " + some(missing) + "."}
}

// inSet checks that a set keeps its quorum, and that the bricks that stay have all files and all clients.
func (s stop) inSet(v *mgmt.VolumeHealth, set *mgmt.SetHealth) []mgmt.Obstacle {
	own := where(set, func(b mgmt.BrickHealth) bool { return b.NodeID == s.node })
	if own&where(set, mayRun) == 0 {
		return nil
	}
	going := where(set, func(b mgmt.BrickHealth) bool { return s.going[b.NodeID] })
	out := safety.Observed(v, set).MayStop(own, going, set.OnlyCopy != nil)
	for i, o := range out {
		out[i].Problem = fmt.Sprintf("Set %d of volume %s %s.", set.Number, v.Name, o.Problem)
	}
	return out
}
