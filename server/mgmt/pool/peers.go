package pool

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/members"
)

// peers are the other daemons of the pool: where they are, which of them answer, and which may not take part. All
// methods may be called concurrently.
type peers struct {
	p     *Pool
	conns *peerConns

	incompatible sync.Map // by UUID: the text of a node's mgmt.ErrLevel, until a connection to it succeeds

	mu      sync.Mutex
	gossip  *members.Members // guarded by mu; nil while this node is alone
	streams *raftStreams     // guarded by mu; of the Raft that runs
	// outdated are nodes that run on an old copy of their state, with the boot number they showed; guarded by mu.
	outdated map[string]uint64
	// silentUntil are nodes that did not answer, and until when that is remembered; guarded by mu.
	silentUntil map[string]time.Time
	// expelled tells that a peer said that this node is not of the pool; guarded by mu.
	expelled bool
	// advertised is this node's address in the gossip protocol, or "" while it is alone; guarded by mu.
	advertised string
	// hints are addresses that are not in the configuration yet (see setHints); both guarded by mu.
	hints      map[string]string
	hintsUntil time.Time
}

func newPeers(p *Pool) *peers {
	ps := &peers{p: p, outdated: map[string]uint64{}, silentUntil: map[string]time.Time{}}
	ps.conns = newPeerConns(ps.dialCalls)
	return ps
}

// dialTime bounds the making of a connection.
const dialTime = 2 * time.Second

// dial connects to addr from this daemon's own address, by which it is known.
func (p *Pool) dial(ctx context.Context, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTime)
	defer cancel()
	var dialer net.Dialer
	if ip := net.ParseIP(p.cfg.Address); ip != nil {
		dialer.LocalAddr = &net.TCPAddr{IP: ip}
	}
	return dialer.DialContext(ctx, "tcp", addr)
}

// where lists the addresses at which a node may be found, the likeliest first.
func (ps *peers) where(node string) []string {
	var out []string
	add := func(addr string) {
		if addr != "" && !slices.Contains(out, addr) {
			out = append(out, addr)
		}
	}
	add(ps.hint(node))
	if m := ps.members(); m != nil {
		add(m.Addr(node))
	}
	n := ps.p.State().Nodes[node]
	add(n.Addr)
	for _, h := range n.Hosts {
		add(net.JoinHostPort(h, strconv.Itoa(ps.p.cfg.Port)))
	}
	return out
}

// open opens a stream to a node that is known under one of its addresses.
func (ps *peers) open(ctx context.Context, kind byte, node string, admit mgmt.Admit) (net.Conn, error) {
	err := fmt.Errorf("%s: no address is known", node)
	for _, addr := range ps.where(node) {
		var nc net.Conn
		if nc, err = ps.openAt(ctx, kind, node, addr, admit); err == nil {
			ps.incompatible.Delete(node)
			return nc, nil
		}
		ps.noteRefusal(node, err)
	}
	return nil, err
}

// openAt opens a stream to the node at addr.
func (ps *peers) openAt(ctx context.Context, kind byte, node, addr string, admit mgmt.Admit) (net.Conn, error) {
	nc, peer, err := ps.p.dialSecure(ctx, addr)
	if err != nil {
		return nil, err
	}
	if err = ps.p.verify(peer); err == nil && peer.Name != node {
		err = fmt.Errorf("%s is node %s and not %s", addr, peer.Name, node)
	}
	if err == nil {
		err = mgmt.Greet(ctx, nc, kind, ps.p.standing(), node, admit)
	}
	if err != nil {
		nc.Close()
		return nil, err
	}
	return nc, nil
}

// standing returns the feature levels for this daemon's greeting. While it waits for the pool's log it does not know
// the pool's level, and names the lowest that it supports.
func (p *Pool) standing() mgmt.Standing {
	levels := feature.Supported()
	return mgmt.Standing{Boot: p.saved.me().Boot, Level: max(p.State().Level, levels.Oldest), Levels: levels}
}

// noteRefusal notes that this node is not of the pool any more, if a member has refused it for that reason. A refusal
// because of the feature level lasts until somebody acts, so it is logged, once for each node.
func (ps *peers) noteRefusal(node string, err error) {
	if errors.Is(err, mgmt.ErrLevel) {
		if _, said := ps.incompatible.Swap(node, err.Error()); !said {
			ps.p.cfg.Log.Error("cannot connect to a peer", "node", ps.p.NameOf(node), "reason", err)
		}
	}
	if _, removed := ps.p.State().Removed[node]; errors.Is(err, mgmt.ErrNotMember) && !removed {
		ps.noteExpelled()
	}
}

// Incompatibility returns why this daemon and a node's have refused each other because of the feature level, or "".
func (p *Pool) Incompatibility(node string) string {
	why, _ := p.peers.incompatible.Load(node)
	text, _ := why.(string)
	return text
}

// admit decides whether another daemon with the pool's key may take part. One that was detached may not. One that
// runs on an old copy of its state must not vote: it has forgotten what it acknowledged.
func (ps *peers) admit(uuid string, boot uint64) error {
	s, err := ps.p.ownState()
	if err != nil {
		return err
	}
	if life, removed := s.Removed[uuid]; removed && boot < bootNumber(life+1, 0) {
		return mgmt.ErrNotMember
	}
	err = ps.p.saved.meet(uuid, boot)
	if n, ok := s.Nodes[uuid]; ok && boot < bootNumber(n.Life, 0) {
		err = mgmt.ErrOutdated
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if errors.Is(err, mgmt.ErrOutdated) {
		ps.outdated[uuid] = boot
	} else if err == nil {
		delete(ps.outdated, uuid)
	}
	return err
}

// admitAll lets a daemon in that may not take part: to tell it that it is detached, or has to begin anew.
func admitAll(string, uint64) error { return nil }

// dialCalls makes a connection for calls to a node of the pool.
func (ps *peers) dialCalls(ctx context.Context, node string) (*mgmt.Client, error) {
	alive, _ := ps.p.Alive(node)
	ctx, cancel := context.WithTimeout(ctx, Attempt+slackFor(1, alive).busy)
	defer cancel()
	nc, err := ps.open(ctx, mgmt.KindPeer, node, ps.admit)
	if err != nil {
		return nil, err
	}
	return mgmt.NewMember(nc), nil
}

// noteSilent notes whether a node did not answer. That is remembered for a while.
func (ps *peers) noteSilent(node string, silent bool) {
	const remembered = 2 * time.Second
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if silent {
		ps.silentUntil[node] = time.Now().Add(remembered)
	} else {
		delete(ps.silentUntil, node)
	}
}

// wasSilent tells whether a node did not answer a moment ago.
func (ps *peers) wasSilent(node string) bool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return time.Now().Before(ps.silentUntil[node])
}

// noteExpelled notes that a peer said that this node is no longer of the pool.
func (ps *peers) noteExpelled() {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.expelled = true
}

// takeExpelled tells whether a peer said so since the last call.
func (ps *peers) takeExpelled() bool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	was := ps.expelled
	ps.expelled = false
	return was
}

// outdatedNodes lists the nodes that run on an old copy of their state, with the life they are in.
func (ps *peers) outdatedNodes() map[string]int {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	out := map[string]int{}
	for node, boot := range ps.outdated {
		out[node] = int(boot >> 32)
	}
	return out
}

// members is the gossip that runs; nil: none.
func (ps *peers) members() *members.Members {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return ps.gossip
}

// Alive tells whether a node answers, as far as is known, and since when that is so.
func (p *Pool) Alive(node string) (bool, time.Time) {
	if node == p.uuid {
		return true, time.Time{}
	}
	m := p.peers.members()
	if m == nil {
		return false, time.Time{}
	}
	return m.Alive(node)
}

// startGossip starts or restarts the gossip, with this node at addr.
func (ps *peers) startGossip(addr string) error {
	ps.stopGossip()
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return err
	}
	if ps.p.cfg.Address == "" {
		host = ""
	}
	packets, err := net.ListenPacket("udp", net.JoinHostPort(host, port))
	if err != nil {
		return fmt.Errorf("cannot listen for the peers' gossip: %w", err)
	}
	m, err := members.New(members.Config{UUID: ps.p.uuid, Addr: addr, Key: ps.p.saved.me().Key,
		Packets: packets, Dial: ps.dialGossip, Changed: ps.p.wake, Log: ps.p.cfg.Log})
	if err != nil {
		return err
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.gossip, ps.advertised = m, addr
	return nil
}

// dialGossip opens a gossip stream. The gossip library buffers up to 20 MiB of a message before it authenticates it,
// so both ends first prove with TLS that they belong to the pool.
func (ps *peers) dialGossip(ctx context.Context, addr string) (net.Conn, error) {
	nc, peer, err := ps.p.dialSecure(ctx, addr)
	if err != nil {
		return nil, err
	}
	if err = errOtherPool; peer.Member {
		_, err = nc.Write([]byte(mgmt.Magic + string(mgmt.KindGossip)))
	}
	if err != nil {
		nc.Close()
		return nil, err
	}
	return nc, nil
}

func (ps *peers) stopGossip() {
	ps.mu.Lock()
	m := ps.gossip
	ps.gossip = nil
	ps.mu.Unlock()
	if m == nil {
		return
	}
	if err := m.Close(); err != nil {
		ps.p.cfg.Log.Warn("stopping the gossip protocol", "error", err)
	}
}

// seek looks for some of the daemons at addrs, in the background. One that is reached tells of the others.
func (ps *peers) seek(addrs []string) {
	rand.Shuffle(len(addrs), func(i, j int) { addrs[i], addrs[j] = addrs[j], addrs[i] })
	if m := ps.members(); m != nil {
		m.Seek(addrs[:min(len(addrs), 3)])
	}
}

// Disconnect ends everything that belongs to the pool this node is in: its gossip and its connections.
func (p *Pool) Disconnect() {
	ps := p.peers
	ps.stopGossip()
	ps.mu.Lock()
	ps.outdated, ps.expelled, ps.advertised = map[string]uint64{}, false, ""
	ps.mu.Unlock()
	ps.conns.closeAll()
}

// Serve handles a stream from another daemon, after its first five bytes have been read.
func (p *Pool) Serve(ctx context.Context, nc net.Conn, kind byte, from *Caller) error {
	if !p.saved.joined() {
		nc.Close()
		return errors.New("this node has no peers")
	}
	ps := p.peers
	ps.mu.Lock()
	gossip, streams := ps.gossip, ps.streams
	ps.mu.Unlock()
	if kind == mgmt.KindGossip {
		nc.SetReadDeadline(time.Time{})
		if gossip == nil || !from.Peer.Member { // see dialGossip
			return nc.Close()
		}
		gossip.Stream(nc)
		return nil
	}
	if err := p.meet(ctx, nc, &from.Peer); err != nil {
		nc.Close()
		return err
	}
	nc = &provenConn{Conn: nc, pool: p, later: from.rekeys, node: from.Peer.Name}
	switch kind {
	case mgmt.KindRaft:
		streams.take(nc)
		return nil
	case mgmt.KindMove:
		return p.cfg.Receive(ctx, nc)
	}
	return mgmt.Serve(ctx, nc, p.cfg.Routes, mgmt.Members, nil)
}

// OpenMove opens a stream that Config.Receive gets on a node, which may be this one. It ends with ctx at the latest.
// closeAndWait must be called.
func (p *Pool) OpenMove(ctx context.Context, node string) (nc net.Conn, closeAndWait func(), err error) {
	var wg sync.WaitGroup
	if node == p.uuid {
		var other net.Conn
		nc, other = net.Pipe()
		wg.Go(func() { _ = p.cfg.Receive(ctx, other) }) // it sends its errors too
	} else if nc, err = p.peers.open(ctx, mgmt.KindMove, node, p.peers.admit); err != nil {
		return nil, nil, err
	}
	stop := context.AfterFunc(ctx, func() { nc.Close() })
	return nc, func() { stop(); nc.Close(); wg.Wait() }, nil
}
