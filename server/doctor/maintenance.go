package doctor

import (
	"fmt"
	"slices"

	"github.com/gofs/gofs/protocol/mgmt"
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
			found = append(found, s.inSet(&h.Volumes[i], set)...)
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
func (s stop) inSet(v *mgmt.VolumeHealth, set mgmt.SetHealth) (out []mgmt.Obstacle) {
	own := func(b mgmt.BrickHealth) bool { return b.NodeID == s.node }
	i := slices.IndexFunc(set.Bricks, func(b mgmt.BrickHealth) bool { // bricks outlive their daemon
		return own(b) && (b.State == mgmt.BrickOnline || b.State == mgmt.BrickUnknown)
	})
	if i < 0 {
		return nil
	}
	add := func(lasting bool, problem string) {
		out = append(out, mgmt.Obstacle{Lasting: lasting,
			Problem: fmt.Sprintf("Set %d of volume %s %s.", set.Number, v.Name, problem)})
	}
	gone := func(b mgmt.BrickHealth) bool { return s.going[b.NodeID] || isIncomplete(b) }
	if names := quorumLostWith(v, set, own); names != nil {
		add(true, "has no quorum without "+some(names))
	} else if names := quorumLostWith(v, set, gone); names != nil {
		add(false, "would have no quorum without "+some(names))
		return out
	}
	if why := lagBehind(v, set, &set.Bricks[i]); why != "" {
		add(false, why)
	}
	return out
}

// quorumLostWith returns the names of the bricks that are gone, or nil if the others are a quorum.
func quorumLostWith(v *mgmt.VolumeHealth, set mgmt.SetHealth, gone func(mgmt.BrickHealth) bool) (names []string) {
	set.Bricks = slices.Clone(set.Bricks)
	for i, b := range set.Bricks {
		set.Bricks[i].Behind = false // it lasts only until the brick has caught up, which lagBehind waits for
		switch {
		case b.State == mgmt.BrickJoining:
		case gone(b):
			set.Bricks[i].State, names = mgmt.BrickOffline, append(names, b.Name())
		default:
			set.Bricks[i].State = mgmt.BrickOnline
		}
	}
	if judgeQuorum(v, &set); set.Quorum {
		return nil
	}
	return names
}

// lagBehind says in what the rest of a set may depend on the brick that is leaving, or returns "".
func lagBehind(v *mgmt.VolumeHealth, set mgmt.SetHealth, leaving *mgmt.BrickHealth) string {
	if set.OnlyCopy != nil {
		return "depends on an offline brick for the only good copy of something; see gofs doctor"
	}
	if v.Replica == 1 || leaving.State != mgmt.BrickOnline { // then the pending heals are its own
		return ""
	}
	for _, b := range set.Bricks {
		switch {
		case b.State != mgmt.BrickOnline:
		case b.Reason != "": // as in quarantine, when nobody has counted yet what it has lost
			return "waits for " + b.Name() + ": " + b.Reason
		case b.Heal == nil:
			return "may need healing: the heal daemon has no count for " + b.Name()
		case b.Heal.Total > 0:
			return "has " + count(b.Heal.Total, "entry", "entries") + " to heal"
		case b.Behind && b.ID != leaving.ID:
			return "waits for the pool to confirm that " + b.Name() + " has caught up"
		case b.Mounts < leaving.Mounts:
			return "has " + count(leaving.Mounts-b.Mounts, "mount that is", "mounts that are") + " not connected to " +
				b.Name()
		}
	}
	return ""
}
