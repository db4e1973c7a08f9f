package adopt

import (
	"context"
	"encoding/xml"
	"fmt"
	"maps"
	"slices"

	"github.com/gofs/gofs/server/adopt/glusterd"
)

// awaitOldBricks waits until the glusterds that have just started have their bricks online, and warns if that takes too
// long. It fails only if it has stopped a glusterd and cannot start it again.
//
// A glusterd that has met a peer starts its bricks, and then stores each definition again, with the same version but
// with fields that only it can compute, such as op-version. From then on it rejects a peer that starts later and still
// has our text, since their checksums differ. Such an outcast has started no brick, so it gets the others' text and
// starts again, once.
func (c *crew) awaitOldBricks(ctx context.Context, rec *record) error {
	restarted := map[*node]bool{}
	for {
		var outcast *node
		var rewritten handback
		offline := until(ctx, arrivalTime, func() error {
			if outcast, rewritten.Volumes = c.findOutcast(ctx, &rec.Handback, restarted); outcast != nil {
				return nil
			}
			return c.oldBricksOnline(ctx, rec.volumes())
		})
		if offline != nil {
			c.say("Warning: %v. See 'gluster volume status'.", offline)
		}
		if outcast == nil {
			return nil
		}
		c.say("The others have rejected %s. Giving it the definitions as they have stored them.", outcast.name)
		restarted[outcast] = true
		step, cancel := context.WithTimeout(ctx, stepTime)
		err := askRedefine.Do(step, outcast.agent, &rewritten)
		if cancel(); err != nil {
			return fmt.Errorf("cannot restart glusterd on %s: %w", outcast.name, err)
		}
	}
}

// findOutcast returns a node that is not in skip, and the definitions that it needs. It returns nil if there is none,
// or if the nodes cannot say at the moment.
func (c *crew) findOutcast(ctx context.Context, h *handback, skip map[*node]bool) (*node, map[string]*glusterd.Volume) {
	now, err := ask(ctx, c, askFacts, nil)
	if err != nil {
		return nil, nil
	}
	for i, n := range c.nodes {
		if rewritten := rewrittenFor(now[i].State, now, h); len(rewritten) > 0 && !skip[n] {
			return n, rewritten
		}
	}
	return nil, nil
}

// rewrittenFor returns those volumes of h that an outcast has with the same version as a node in the cluster, but with
// other content. They have that node's.
func rewrittenFor(s *glusterd.State, nodes []*facts, h *handback) map[string]*glusterd.Volume {
	if !isOutcast(s) {
		return nil
	}
	found := map[string]*glusterd.Volume{}
	for _, other := range nodes {
		if isOutcast(other.State) {
			continue
		}
		for name := range h.Volumes {
			own, theirs := s.Volumes[name], other.State.Volumes[name]
			if own != nil && theirs != nil && own.Header["version"] == theirs.Header["version"] &&
				difference(own, theirs) != "" {
				found[name] = theirs
			}
		}
	}
	return found
}

// isOutcast reports whether a node has no peer that is in a cluster with it.
func isOutcast(s *glusterd.State) bool {
	return !slices.ContainsFunc(slices.Collect(maps.Values(s.Peers)), func(p glusterd.Peer) bool { return p.Member })
}

// checkPeers returns an error if some glusterd still rejects a peer.
func (c *crew) checkPeers(ctx context.Context) error {
	now, err := ask(ctx, c, askFacts, nil)
	if err != nil {
		return err
	}
	for i, n := range now {
		for _, p := range n.State.Peers {
			if !p.Member {
				return fmt.Errorf("the glusterds of %s and %s reject each other. Stop one, copy vols/*/info from the "+
					"other if they differ, and start it again", c.nodes[i].name, p.Hosts[0])
			}
		}
	}
	return nil
}

// present returns the bricks of a volume that are on the crew's nodes.
func (c *crew) present(v *glusterd.Volume) []glusterd.Brick {
	return slices.DeleteFunc(slices.Clone(v.Bricks), func(b glusterd.Brick) bool {
		return !slices.ContainsFunc(c.nodes, func(n *node) bool { return n.uuid == b.Node })
	})
}

func (c *crew) oldBricksOnline(ctx context.Context, volumes map[string]*glusterd.Volume) error {
	type process struct {
		Node   string `xml:"peerid"`
		Path   string `xml:"path"`
		Online bool   `xml:"status"`
	}
	var status struct {
		Processes []process `xml:"volStatus>volumes>volume>node"`
	}
	out, _ := runGluster(ctx, "--xml", "volume", "status")
	xml.Unmarshal([]byte(out), &status) // after any error, bricks are missing from the list
	for _, v := range volumes {
		for _, b := range c.present(v) {
			if v.Header.Int("status") == glusterd.Started &&
				!slices.Contains(status.Processes, process{b.Node, b.Path, true}) {
				return fmt.Errorf("brick %s:%s is offline", b.Host, b.Path)
			}
		}
	}
	return nil
}
