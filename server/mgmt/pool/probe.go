package pool

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// node answers mgmt.NodeInfo.
func (p *Pool) node(context.Context, *mgmt.None) (*mgmt.Node, error) {
	return &mgmt.Node{UUID: p.uuid, Host: p.cfg.Address, Version: p.cfg.Version,
		Key: p.key.Fingerprint(), Leaderless: !p.Led()}, nil
}

func (p *Pool) list(context.Context, *mgmt.None) ([]mgmt.Peer, error) { return p.List(), nil }

// List describes the nodes of the pool, this one last.
func (p *Pool) List() []mgmt.Peer {
	s := p.State()
	raft, leader := p.store.Members(), p.store.Leader()
	var out []mgmt.Peer
	for _, id := range s.NodeIDs() {
		n := s.Nodes[id]
		peer := mgmt.Peer{UUID: id, Host: n.Name(), Self: id == p.uuid, State: "Peer in Cluster",
			Voter: raft[id].Voter, Leader: id == leader, Version: n.Version, Levels: n.Levels, Key: n.Key}
		if peer.Self { // its record is out of date for as long as there is no majority
			peer.Version, peer.Levels = p.cfg.Version, feature.Supported()
		}
		if len(n.Hosts) > 1 {
			peer.Others = n.Hosts[1:]
		}
		var since time.Time
		if peer.Connected, since = p.Alive(id); !since.IsZero() {
			peer.Since = since.Format(time.RFC3339)
		}
		if _, in := raft[id]; !in && len(raft) > 0 {
			peer.State = "Probe Sent to Peer"
		}
		out = append(out, peer)
	}
	slices.SortStableFunc(out, func(a, b mgmt.Peer) int {
		switch {
		case a.Self == b.Self:
			return strings.Compare(a.Host, b.Host)
		case a.Self:
			return 1
		}
		return -1
	})
	return out
}

// greeting answers mgmt.PeerGreeting.
func (p *Pool) greeting(ctx context.Context, _ *mgmt.None) (*mgmt.Greeting, error) {
	s := p.State()
	g := &mgmt.Greeting{UUID: p.uuid, Version: p.cfg.Version, Levels: feature.Supported(), State: mgmt.Version,
		InUse: inUse(s), Pool: p.saved.now().Pool, Nodes: len(s.Nodes), Volumes: len(s.Volumes)}
	if err := p.checkProber(CallerOf(ctx)); err != nil {
		g.Refusal = err.Error()
	}
	return g, nil
}

// localhost answers a probe of the node itself.
var localhost = mgmt.ProbeReply{Code: 1, Message: "Probe on localhost not needed"}

// unreachable explains why a probe has got no answer from a daemon at host.
func (p *Pool) unreachable(host string, err error) error {
	text := fmt.Sprintf("%s does not answer on port %d; check that it is up, and that no firewall is in between", host,
		p.cfg.Port)
	if errors.As(err, new(*net.DNSError)) {
		text = fmt.Sprintf("the name %s cannot be resolved; check its spelling, DNS and /etc/hosts", host)
	} else if errors.Is(err, syscall.ECONNREFUSED) {
		text = fmt.Sprintf("no daemon is listening on port %d of %s; run 'systemctl enable --now gofsd' there",
			p.cfg.Port, host)
	}
	return &mgmt.Error{Code: mgmt.CodeOffline, Message: text}
}

// probe answers mgmt.PeerProbe.
func (p *Pool) probe(ctx context.Context, q *mgmt.NameReq) (*mgmt.ProbeReply, error) {
	return p.probeBy(ctx, q.Name, "")
}

// probeBy takes the daemon at a host into the pool. If this node was alone, the pool begins with it. The daemon must
// have the key with that fingerprint; "": any.
func (p *Pool) probeBy(ctx context.Context, host, key string) (*mgmt.ProbeReply, error) {
	if !p.probing.TryLock() {
		return nil, mgmt.Errorf("this node is being probed or is probing another; try again")
	}
	defer p.probing.Unlock()
	if err := p.CatchUp(ctx); err != nil {
		return nil, err
	}
	if host == "localhost" || p.IsSelf(ctx, host) {
		return &localhost, nil
	}

	// Ask the daemon there what it is.
	raw, err := p.dialToProbe(ctx, host)
	if err != nil {
		p.cfg.Log.Info("a probe failed", "host", host, "error", err)
		return nil, p.unreachable(host, err)
	}
	nc, peer, err := p.beginSecure(ctx, raw)
	if errors.Is(err, errNotSecure) {
		p.cfg.Log.Info("a probe failed", "host", host, "error", err)
		return nil, mgmt.Errorf("what listens on port %d of %s does not answer as a gofs daemon; if it is glusterd, "+
			"stop that and start gofsd", p.cfg.Port, host)
	}
	if err != nil {
		return nil, err
	}
	if key != "" && key != peer.Key {
		nc.Close()
		return nil, mgmt.Errorf("the daemon at %s has key %s, expected %s", host, peer.Key, key)
	}
	target, err := mgmt.NewClient(nc)
	if err != nil {
		return nil, p.unreachable(host, err)
	}
	defer target.Close()
	g, err := mgmt.PeerGreeting.Call(ctx, target, nil)
	switch {
	case err != nil:
		p.cfg.Log.Info("a probe failed", "host", host, "error", err)
		return nil, p.unreachable(host, err)
	case g.UUID == p.uuid:
		return &localhost, nil
	case g.State != mgmt.Version:
		return nil, mgmt.Errorf("%s runs gofs %s with pool protocol version %d, but this node uses version %d. "+
			"Install the same version on both",
			host, g.Version, g.State, mgmt.Version)
	}

	// It may be a node of this pool already, or one that has lost its log.
	n, known := p.State().Nodes[g.UUID]
	if known && g.Pool == p.saved.now().Pool {
		if (peer.Member || peer.Former) && peer.Name == g.UUID && n.Key != peer.Key {
			p.cfg.Log.Warn("a node's key has changed", "node", n.Name(), "was", n.Key, "is", peer.Key)
			n.Key = peer.Key
			if _, err := p.Commit(ctx, &store.Command{SetNode: &n}); err != nil {
				return nil, err
			}
		}
		r, err := p.addName(ctx, &n, host)
		if err == nil {
			r.Key = peer.Key
		}
		return r, err
	}
	if !g.Fresh() {
		return nil, mgmt.Errorf("%s is either already part of another cluster or has volumes configured", host)
	}
	if g.InUse {
		return nil, errInUse(host)
	}
	if g.Refusal != "" { // before it is sent the pool's secret
		return nil, mgmt.Errorf("%s", g.Refusal)
	}
	if !known {
		if other, ok := p.State().NodeCalled(host); ok {
			return nil, mgmt.Errorf("%s is the name of node %s of this pool, but the daemon there is now %s: it has "+
				"lost its state. "+
				"Write UUID=%s into its gofsd.info, restart it, and probe it again", host,
				other.UUID, g.UUID, other.UUID)
		}
		n = store.Node{UUID: g.UUID}
	}
	n.Hosts, n.Version, n.Levels, n.Key = names(ctx, host, n.Hosts), g.Version, g.Levels, peer.Key
	if err := p.State().CheckNode(&n); err != nil {
		return nil, mgmt.Errorf("%v", err)
	}
	n.Addr = net.JoinHostPort(addrOf(nc.RemoteAddr()), strconv.Itoa(p.cfg.Port))
	if err := p.found(ctx, nc.LocalAddr()); err != nil {
		return nil, err
	}
	return &mgmt.ProbeReply{Key: peer.Key}, p.take(ctx, target, &n, known)
}

// take takes a daemon that is alone into the pool. known: its node is in the configuration already, and has lost its
// log.
func (p *Pool) take(ctx context.Context, target *mgmt.Client, n *store.Node, known bool) error {
	c := &store.Command{AddNode: n}
	if known {
		n.Life++
		c = &store.Command{SetNode: n}
	}
	index, err := p.Commit(ctx, c)
	if err != nil {
		return err
	}
	*n = p.State().Nodes[n.UUID]

	// As long as Raft counts on the log that the node has lost, the node must not vote with an empty one.
	err = until(ctx, patience, func() error {
		if m, ok := p.store.Members()[n.UUID]; ok && m.Life != n.Life {
			return mgmt.Errorf(
				"%s could not be readmitted: the pool's leader has not yet discarded the record of its lost log",
				n.Name())
		}
		return nil
	})
	if err == nil {
		err = mgmt.PeerJoin.Do(ctx, target, p.joinReq(n))
	}
	if err != nil {
		if !known {
			remove := &store.RemoveNode{UUID: n.UUID, Name: n.Name()}
			if _, back := p.Commit(ctx, &store.Command{RemoveNode: remove}); back != nil {
				p.cfg.Log.Warn("cannot roll back a probe", "node", n.Name(), "error", back)
			}
		}
		return err
	}

	// The node is of use when it has the pool's configuration.
	return until(ctx, 2*patience, func() error {
		p.wake()
		if _, err := call(ctx, p, n.UUID, mgmt.MemberAwait, &mgmt.AwaitReq{Index: index}); err != nil {
			return mgmt.Errorf("%s was added to the pool, but has not caught up yet: %v", n.Name(), err)
		}
		return nil
	})
}

// until tries again until ok returns nil or the time is over, and returns its last error.
func until(ctx context.Context, limit time.Duration, ok func() error) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		err := ok()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(retrying):
		}
	}
}

// joinReq is what node n is sent to join with.
func (p *Pool) joinReq(n *store.Node) *mgmt.JoinReq {
	f := p.saved.now()
	q := &mgmt.JoinReq{Pool: f.Pool, Key: f.Key, Later: f.Later, Life: n.Life, Hosts: n.Hosts, Addr: n.Addr}
	for _, o := range p.State().Nodes {
		if o.UUID != n.UUID && o.Addr != "" {
			q.Seeds = append(q.Seeds, o.Addr)
		}
	}
	return q
}

// addName adds a name to a node that is known. It is no error if the node has it.
func (p *Pool) addName(ctx context.Context, n *store.Node, host string) (*mgmt.ProbeReply, error) {
	if slices.Contains(n.Hosts, host) {
		return &mgmt.ProbeReply{Code: 2, Message: fmt.Sprintf("Host %s port %d already in peer list", host,
			p.cfg.Port)}, nil
	}
	// Listings show the first name. One that a person has typed is better there than an address that was found out.
	n.Hosts = slices.Clone(n.Hosts)
	if !isAddress(host) && len(n.Hosts) > 0 && isAddress(n.Hosts[0]) {
		n.Hosts = slices.Insert(n.Hosts, 0, host)
	} else {
		n.Hosts = append(n.Hosts, host)
	}
	_, err := p.Commit(ctx, &store.Command{SetNode: n})
	return &mgmt.ProbeReply{}, err
}

// found makes the pool if this node is alone. Others reach the node by the address local that it has in a connection to
// one of them.
func (p *Pool) found(ctx context.Context, local net.Addr) error {
	if p.saved.joined() {
		return nil
	}
	if err := p.saved.found(); err != nil {
		return fmt.Errorf("cannot save this node's pool membership: %w", err)
	}
	self := p.self()
	ip := addrOf(local)
	self.Addr = net.JoinHostPort(ip, strconv.Itoa(p.cfg.Port))
	if len(self.Hosts) == 0 || slices.Equal(self.Hosts, []string{ip}) {
		self.Hosts = names(ctx, ip, nil)
	}
	if err := p.store.Widen(ctx); err != nil {
		return err
	}
	if _, err := p.Commit(ctx, &store.Command{SetNode: &self}); err != nil {
		return err
	}
	return p.peers.startGossip(self.Addr)
}

// self is this node's record in the configuration.
func (p *Pool) self() store.Node {
	n := p.State().Nodes[p.uuid]
	n.UUID, n.Version, n.Levels, n.Key = p.uuid, p.cfg.Version, feature.Supported(), p.key.Fingerprint()
	return n
}

// detach answers mgmt.PeerDetach. Force is meant for a pool with offline nodes, so it turns missing confirmations into
// a warning.
func (p *Pool) detach(ctx context.Context, q *mgmt.DetachReq) (*mgmt.DetachReply, error) {
	if err := p.remove(ctx, q); err != nil {
		return nil, err
	}
	err := p.confirmShutOut(ctx)
	if err != nil && q.Force {
		return &mgmt.DetachReply{Warning: err.Error()}, nil
	}
	return &mgmt.DetachReply{}, err
}

// remove takes a node that has no bricks out of the pool.
func (p *Pool) remove(ctx context.Context, q *mgmt.DetachReq) error {
	if err := p.CatchUp(ctx); err != nil {
		return err
	}
	s := p.State()
	n, ok := s.NodeCalled(q.Host)
	if !ok && p.IsSelf(ctx, q.Host) || ok && n.UUID == p.uuid || q.Host == "localhost" {
		return mgmt.Errorf("%s is localhost", q.Host)
	}
	if n, ok = p.Find(ctx, q.Host); !ok {
		return mgmt.Errorf("%s is not part of cluster", q.Host)
	}
	if len(s.BricksOn(n.UUID)) > 0 {
		return &mgmt.Error{Code: mgmt.CodeHasBricks, Message: store.HostsBricks(q.Host).Error()}
	}
	holds := func(a store.Address) bool { return a.Node == n.UUID && a.State == store.AddressHeld }
	if !q.Force && slices.ContainsFunc(s.Addresses, holds) {
		return mgmt.Errorf("%s has a floating address, whose clients would have to wait. Move it first: gofs peer "+
			"maintenance %[1]s on", q.Host)
	}
	if !q.Force {
		for id := range s.Nodes {
			if up, _ := p.Alive(id); !up && id != n.UUID {
				return mgmt.Errorf("One of the peers is probably down. Check with 'peer status'")
			}
		}
	}
	if err := p.takeLeadFrom(ctx, &n); err != nil {
		return err
	}
	// Once the node is removed, it is not recognized any more. If it is not reached now, it finds out from the first
	// member of the pool that it meets.
	leaving := p.reachLeaving(ctx, &n)
	if leaving != nil {
		defer leaving.Close()
	}
	remove := &store.RemoveNode{UUID: n.UUID, Name: q.Host, At: time.Now().UTC()}
	if _, err := p.Commit(ctx, &store.Command{RemoveNode: remove}); err != nil {
		return err
	}
	p.peers.conns.drop(n.UUID)
	if leaving != nil {
		ctx, cancel := context.WithTimeout(ctx, Attempt)
		defer cancel()
		if err := mgmt.MemberDetached.Do(ctx, leaving, nil); err != nil {
			p.cfg.Log.Info("a detached node did not respond", "node", n.Name(), "error", err)
		}
	}
	return nil
}

// takeLeadFrom makes this node the leader, if n is. A pool of two has one voter, and could elect no leader after that
// one has left. So it returns when n does not lead, and the other voters that are alive are a majority without it.
func (p *Pool) takeLeadFrom(ctx context.Context, n *store.Node) error {
	alive := func(id string) bool { up, _ := p.Alive(id); return up }
	return until(ctx, patience, func() error {
		if p.store.Leader() == n.UUID {
			_, err := callWithin(ctx, p, n.UUID, patience, slack{}, mgmt.MemberTransferLead,
				&mgmt.NameReq{Name: p.uuid})
			if err != nil {
				return mgmt.Errorf(
					"%s is the pool's leader and could not transfer leadership (%v); it was not detached. Try again",
					n.Name(), err)
			}
		}
		if leader := p.store.Leader(); leader == "" || leader == n.UUID || p.store.Needs(n.UUID, alive) {
			p.wake() // the next round takes the second vote away
			return mgmt.Errorf("the pool still needs %s for quorum; it was not detached. Try again. If peers are "+
				"down, start or detach those first", n.Name())
		}
		return nil
	})
}

// reachLeaving connects to a node that is about to be detached; nil: it does not answer.
func (p *Pool) reachLeaving(ctx context.Context, n *store.Node) *mgmt.Client {
	ctx, cancel := context.WithTimeout(ctx, Attempt)
	defer cancel()
	nc, err := p.peers.openAt(ctx, mgmt.KindPeer, n.UUID, n.Addr, admitAll)
	if err != nil {
		p.cfg.Log.Info("cannot reach a detached node", "node", n.Name(), "error", err)
		return nil
	}
	return mgmt.NewMember(nc)
}
