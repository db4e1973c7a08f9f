package adopt

import (
	"context"
	"slices"
	"strings"

	"github.com/gofs/gofs/protocol/gluster"
	"github.com/gofs/gofs/server/adopt/glusterd"
)

// This file matches the clients of GlusterFS's bricks with those of the gateways.

// usage is what the clients are doing on all of GlusterFS's bricks. It leaves out those that glusterd has started.
type usage struct {
	bricks       map[string][]brickUsage // by volume, without the bricks of absent nodes
	locks        []glusterd.Lock
	transactions int
	received     uint64
}

type brickUsage struct {
	clients []gluster.Client
	// unnamed is nil unless there is one more client (see glusterd.Server), which has one of these addresses. It
	// may be the older graph of an idle client, but nothing tells that from a frozen process.
	unnamed []string
}

func (c *crew) observe(ctx context.Context, volumes map[string]*glusterd.Volume) (*usage, error) {
	sides, err := ask(ctx, c, askOld, nil)
	if err != nil {
		return nil, err
	}
	u, found := &usage{bricks: map[string][]brickUsage{}}, map[[2]string]brickUsage{}
	for i, side := range sides {
		for j, n := range c.nodes { // a rebalance locks the files that it moves
			side.Locks = slices.DeleteFunc(side.Locks, func(l glusterd.Lock) bool {
				return l.Holder.Host == n.Hostname && slices.Contains(sides[j].Rebalancers, l.Holder.PID)
			})
		}
		u.locks = append(u.locks, side.Locks...)
		u.transactions, u.received = u.transactions+side.Transactions, u.received+side.Received
		for _, server := range side.Servers {
			for j, n := range c.nodes {
				removeInternal(&server, n.Hostname, sides[j])
			}
			for path, b := range usageOf(server) {
				found[[2]string{c.nodes[i].uuid, path}] = b
			}
		}
	}
	for name, v := range volumes {
		for _, b := range c.present(v) {
			u.bricks[name] = append(u.bricks[name], found[[2]string{b.Node, b.Path}])
		}
	}
	return u, nil
}

// removeInternal takes from s the clients that glusterd has started on one host.
func removeInternal(s *glusterd.Server, host string, there *glusterd.Activity) {
	s.Links = slices.DeleteFunc(s.Links, func(l glusterd.Link) bool { return slices.Contains(there.InternalLinks, l) })
	for path, clients := range s.Clients {
		s.Clients[path] = slices.DeleteFunc(clients, func(c gluster.Client) bool {
			return c.Host == host && slices.Contains(there.Internal, c.PID)
		})
	}
}

// usageOf returns the usage of a process's bricks, by path.
func usageOf(s glusterd.Server) map[string]brickUsage {
	bricks, named, addresses := map[string]brickUsage{}, 0, map[string]bool{}
	for path, clients := range s.Clients {
		bricks[path], named = brickUsage{clients: clients}, named+len(clients)
	}
	for _, l := range s.Links {
		addresses[l.From.Addr().String()] = true
	}
	if clients := s.Clients[s.FirstSlot]; len(s.Links) > named {
		bricks[s.FirstSlot] = brickUsage{clients, sortedKeys(addresses)}
	}
	return bricks
}

func clientsOf(gateways []*gateway, volume string) (clients []gluster.Client) {
	for _, g := range gateways {
		for _, c := range g.Clients {
			if c.Volume == volume {
				clients = append(clients, gluster.ParseClient(c.ID))
			}
		}
	}
	return clients
}

// hasGraph reports whether clients has the process of c with at least this graph.
func hasGraph(clients []gluster.Client, c gluster.Client, graph int) bool {
	return slices.ContainsFunc(clients,
		func(o gluster.Client) bool { return o.Process == c.Process && o.Graph >= graph })
}

// missing describes the clients of a volume's bricks that are not among those that have arrived at the gateways.
func (u *usage) missing(volume string, arrived []gluster.Client) (names []string) {
	// A client that has arrived with its first graph has never used the bricks.
	known := slices.DeleteFunc(slices.Clone(arrived), func(c gluster.Client) bool { return c.Graph == 0 })
	for _, b := range u.bricks[volume] {
		for _, c := range b.clients {
			if !hasGraph(known, c, 0) {
				names, known = append(names, c.String()), append(known, c)
			}
		}
	}
	for _, b := range u.bricks[volume] {
		candidate := func(c gluster.Client) bool { return !hasGraph(b.clients, c, 0) }
		if b.unnamed != nil && !slices.ContainsFunc(known, candidate) {
			names = append(names, "a process at "+strings.Join(b.unnamed, " or "))
		}
	}
	return names
}

// late describes those of the gateways' clients that have not connected a newer graph to all bricks of their volume.
// before is the usage from before they were sent there.
func (u *usage) late(volume string, sent []gluster.Client, before *usage) (names []string) {
	for i, b := range u.bricks[volume] {
		absent := slices.DeleteFunc(slices.Clone(sent), func(c gluster.Client) bool {
			return hasGraph(b.clients, c, c.Graph+1)
		})
		if was := before.bricks[volume]; len(absent) == 1 && b.unnamed != nil && was != nil && was[i].unnamed == nil {
			continue
		}
		for _, c := range absent {
			names = append(names, c.String())
		}
	}
	return names
}

func (u *usage) reportLocks(r *Report) {
	for _, l := range u.locks {
		r.add(Risk, "A program has locked %q through the client %s. It would lose the lock, and get errors for that "+
			"file until it reopens it. Stop it", l.Path, l.Holder)
	}
}
