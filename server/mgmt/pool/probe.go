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
	"github.com/gofs/gofs/protocol/identity"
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

// unreachable logs and explains why a probe has got no answer from a daemon at host.
func (p *Pool) unreachable(host string, err error) error {
	p.cfg.Log.Info("a probe failed", "host", host, "error", err)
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
	c, err := p.dialCandidate(ctx, host, key)
	if err != nil {
		return nil, err
	}
	defer c.client.Close()
	if c.Greeting, err = mgmt.PeerGreeting.Call(ctx, c.client, nil); err != nil {
		return nil, p.unreachable(host, err)
	}
	n, known := p.State().Nodes[c.UUID]
	switch {
	case c.UUID == p.uuid:
		return &localhost, nil
	case c.State != mgmt.Version:
		return nil, mgmt.Errorf("%s runs gofs %s with pool protocol version %d, but this node uses version %d. "+
			"Install the same version on both", host, c.Version, c.State, mgmt.Version)
	case known && c.Pool == p.saved.now().Pool:
		return p.updateMember(ctx, c, &n)
	}
	if err := p.checkCandidate(c, known); err != nil {
		return nil, err
	}
	n.UUID, n.Hosts, n.Version, n.Levels, n.Key = c.UUID, names(ctx, host, n.Hosts), c.Version, c.Levels, c.peer.Key
	n.Addr = net.JoinHostPort(addrOf(c.conn.RemoteAddr()), strconv.Itoa(p.cfg.Port))
	if err := p.State().CheckNode(&n); err != nil {
		return nil, mgmt.Errorf("%v", err)
	} else if err := p.found(ctx, c.conn.LocalAddr()); err != nil {
		return nil, err
	}
	return &mgmt.ProbeReply{Key: n.Key}, p.take(ctx, c.client, &n, known)
}

// A candidate is the daemon that a probe has reached.
type candidate struct {
	host           string
	conn           net.Conn
	client         *mgmt.Client   // on conn
	peer           *identity.Peer // what the daemon has proved
	*mgmt.Greeting                // what it says
}

// dialCandidate opens an encrypted connection to the daemon at a host, and checks its key unless that is "".
func (p *Pool) dialCandidate(ctx context.Context, host, key string) (*candidate, error) {
	raw, err := p.dialToProbe(ctx, host)
	if err != nil {
		return nil, p.unreachable(host, err)
	}
	c := &candidate{host: host}
	switch c.conn, c.peer, err = p.beginSecure(ctx, raw); {
	case errors.Is(err, errNotSecure):
		p.cfg.Log.Info("a probe failed", "host", host, "error", err)
		return nil, mgmt.Errorf("what listens on port %d of %s does not answer as a gofs daemon; if it is glusterd, "+
			"stop that and start gofsd", p.cfg.Port, host)
	case err != nil:
		return nil, err
	case key != "" && key != c.peer.Key:
		c.conn.Close()
		return nil, mgmt.Errorf("the daemon at %s has key %s, expected %s", host, c.peer.Key, key)
	}
	if c.client, err = mgmt.NewClient(c.conn); err != nil {
		return nil, p.unreachable(host, err)
	}
	return c, nil
}

// updateMember answers the probe of a daemon that is node n of this pool already. It may have a new key or name.
func (p *Pool) updateMember(ctx context.Context, c *candidate, n *store.Node) (*mgmt.ProbeReply, error) {
	if (c.peer.Member || c.peer.Former) && c.peer.Name == c.UUID && n.Key != c.peer.Key {
		p.cfg.Log.Warn("a node's key has changed", "node", n.Name(), "was", n.Key, "is", c.peer.Key)
		n.Key = c.peer.Key
		if _, err := p.Commit(ctx, &store.Command{SetNode: n}); err != nil {
			return nil, err
		}
	}
	r, err := p.addName(ctx, n, c.host)
	r.Key = c.peer.Key
	return r, err
}

// checkCandidate refuses a daemon that must not be sent the pool's secret. known says that it has the UUID of a node,
// which must then have lost its log.
func (p *Pool) checkCandidate(c *candidate, known bool) error {
	switch other, taken := p.State().NodeCalled(c.host); {
	case !c.Fresh():
		return mgmt.Errorf("%s is either already part of another cluster or has volumes configured", c.host)
	case c.InUse:
		return errInUse(c.host)
	case c.Refusal != "":
		return mgmt.Errorf("%s", c.Refusal)
	case taken && !known && p.State().Level < feature.Import:
		return mgmt.Errorf("%s is the name of node %s of this pool, but the daemon there is now %s: it has lost its "+
			"state. Write UUID=%[2]s into its gofsd.info, restart it, and probe it again", c.host, other.UUID, c.UUID)
	case taken && !known:
		return nameTaken{mgmt.Errorf("%s is the name of node %s of this pool, but the daemon there is now %s: it has "+
			"lost its state. To put it in that node's place, with its disks, run 'gofs pool import server %[1]s'",
			c.host, other.UUID, c.UUID)}
	}
	return nil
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

	// The next command may involve the node, so it has to have the pool's configuration.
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

// joinReq returns the request that makes node n join the pool.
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
