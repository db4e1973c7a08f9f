package pool

import (
	"context"
	"errors"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// rename answers mgmt.PeerRename. If most servers have moved, the pool has no majority to commit their new addresses.
// So the nodes first get the addresses as hints, with which they can find each other and elect a leader.
func (p *Pool) rename(ctx context.Context, q *mgmt.RenameReq) error {
	if len(q.Renames) == 0 {
		return mgmt.BadRequest("give at least one old and one new host")
	}
	var renames []store.RenameHost
	hints := map[string]string{}
	for _, r := range q.Renames {
		checked, err := p.checkRename(ctx, r)
		if err != nil {
			return err
		}
		renames, hints[checked.Node] = append(renames, checked), checked.Addr
	}
	p.peers.setHints(hints)
	err := until(ctx, 3*patience, func() error {
		Each(ctx, p, p.State().NodeIDs(), Attempt, mgmt.MemberLocate, &hints)
		return p.CatchUp(ctx)
	})
	if err != nil {
		return mgmt.Errorf("%v. If other servers have moved too, rename them all in one command", err)
	}
	return p.Spread(ctx, &store.Command{RenameHosts: renames})
}

// checkRename finds the node that has the old name, and makes sure that the new one leads to it.
func (p *Pool) checkRename(ctx context.Context, r mgmt.Rename) (store.RenameHost, error) {
	s := p.State()
	ids := s.NodeIDs()
	i := slices.IndexFunc(ids, func(id string) bool { return slices.Contains(s.HostsOf(id), r.Old) })
	if i < 0 {
		return store.RenameHost{}, mgmt.Errorf("%s is not part of cluster", r.Old)
	}
	addr, err := p.findAt(ctx, ids[i], r.New)
	if err != nil {
		return store.RenameHost{}, mgmt.Errorf("the daemon of %s does not answer at %s: %v. Give the server its new "+
			"address and start its daemon first", r.Old, r.New, err)
	}
	if s.AddressAt(addr.AddrPort().Addr()) != nil {
		return store.RenameHost{}, mgmt.Errorf("%s is a floating address; give the server's own", r.New)
	}
	checked := store.RenameHost{Node: ids[i], Old: r.Old, New: r.New}
	// Debian resolves a machine's own name to a loopback address, which is of no use to other machines.
	onlyHere := addr.IP.IsLoopback() && p.cfg.Address == ""
	if onlyHere && (isAddress(r.New) || r.New == "localhost") {
		return checked, mgmt.Errorf("clients cannot reach a server at %s; give its network address", r.New)
	}
	if p.saved.joined() && !onlyHere {
		checked.Addr = addr.String()
	}
	return checked, nil
}

// findAt connects to the daemon at host, and returns its address if it has the key of that node.
func (p *Pool) findAt(ctx context.Context, node, host string) (*net.TCPAddr, error) {
	nc, peer, err := p.dialSecure(ctx, net.JoinHostPort(host, strconv.Itoa(p.cfg.Port)))
	if err != nil {
		return nil, err
	}
	defer nc.Close()
	if peer.Name != node || peer.Key != p.State().Nodes[node].Key {
		return nil, errors.New("another daemon answers there")
	}
	return net.ResolveTCPAddr("tcp", nc.RemoteAddr().String())
}

// setHints makes these addresses, by UUID, the first to be tried for long enough to commit them.
func (ps *peers) setHints(hints map[string]string) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.hints, ps.hintsUntil = hints, time.Now().Add(time.Minute)
}

// hint returns the address that setHints recently gave for a node, or "".
func (ps *peers) hint(node string) string {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if time.Now().After(ps.hintsUntil) {
		return ""
	}
	return ps.hints[node]
}

// followAddress restarts the gossip protocol if it advertises an address that this node no longer uses.
func (p *Pool) followAddress() error {
	if p.cfg.Address != "" || p.self().Addr == "" || !p.staying.TryRLock() {
		return nil
	}
	defer p.staying.RUnlock()
	p.peers.mu.Lock()
	advertised := p.peers.advertised
	p.peers.mu.Unlock()
	addr, err := p.ownAddr()
	if err != nil || advertised == "" || advertised == addr {
		return err
	}
	p.cfg.Log.Warn("this node's address has changed", "was", advertised, "is", addr)
	return p.peers.startGossip(addr)
}

// Misaddressed reports whether host, one of this node's names in the configuration, no longer leads to it. It does not
// block, and the answer may be several seconds old.
func (p *Pool) Misaddressed(host string) bool {
	hosts := p.misaddressed.Load()
	return hosts != nil && slices.Contains(*hosts, host)
}

// watchHosts keeps the answers of Misaddressed current until ctx ends.
func (p *Pool) watchHosts(ctx context.Context) {
	for {
		hosts := slices.DeleteFunc(p.State().HostsOf(p.uuid), func(host string) bool { return p.leadsHere(ctx, host) })
		p.misaddressed.Store(&hosts)
		select {
		case <-ctx.Done():
			return
		case <-time.After(5 * time.Second):
		}
	}
}

// leadsHere reports whether connections to host reach this daemon, directly or through NAT. A name that does not
// resolve gets the benefit of the doubt, because an outage of DNS does not disconnect clients.
func (p *Pool) leadsHere(ctx context.Context, host string) bool {
	if addrs := lookup(ctx, host); len(addrs) == 0 || slices.ContainsFunc(addrs, p.isOwn) {
		return true
	}
	_, err := p.findAt(ctx, p.uuid, host)
	return err == nil
}
