// Package pool keeps the nodes of a pool together. It knows which nodes are in the pool and how their daemons reach
// each other. It has the one log in which they agree on the configuration.
//
// # Where to look
//
//   - probe.go: gofs pool list, peer probe and peer detach, at the node that is asked.
//   - pairing.go: who may probe this node.
//   - invite.go: joining on a network that is not trusted.
//   - clients.go: machines outside the pool that may mount volumes.
//   - secrets.go: a new secret for the pool, after a node was detached.
//   - join.go: probe and detach at the node that comes or goes; cluster recover.
//   - govern.go: what a node does every second to keep the pool together.
//   - commit.go: appending to the log, through the leader.
//   - each.go: calls on several nodes at once.
//   - peers.go, conns.go, streams.go, secure.go: connections with the other daemons.
//   - rename.go: servers whose address has changed.
//   - rescue.go: what gofs pool import, backup and restore need.
//   - address.go: which node a host name or address means.
//
// # Nodes that come back
//
// A node on a state from a backup could vote against what it has acknowledged since. So each daemon counts its starts,
// and its peers refuse one that shows a lower number than they remember. The leader then gives its node a new life
// (store.Node.Life, part of its address in Raft): the old life is removed from Raft, and the node begins with an empty
// log. A node that lost its state comes back the same way, and so do the others after cluster recover.
//
// A node that was detached while it was offline learns that from the first member that it contacts, and leaves the
// pool. A leader transfers the lead before it is detached, since in a pool of two the other node could not elect a
// successor.
//
// # What it changes
//
// The nodes in the configuration, Raft's membership, and this node's files gofsd.info and pool.json. Volumes are
// changed by package volumes, with Commit.
package pool

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/protocol/identity"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// Config of a Pool.
type Config struct {
	Address string // the daemon's; "" for all of the machine's
	Port    int    // the daemon's, and that of all daemons of the pool
	Dir     string // the configuration
	Version string // of gofs
	// InvitedOnly: the node joins a pool by gofs peer join only, and never opens its pairing window.
	InvitedOnly bool
	// Routes are what this daemon answers. The Pool adds its own methods, and Each calls them for this node.
	Routes mgmt.Routes
	// Receive serves a stream of mgmt.KindMove, and closes it.
	Receive func(context.Context, net.Conn) error
	Log     *slog.Logger
}

// A Pool is this node's part in its pool. All methods may be called concurrently.
type Pool struct {
	cfg   Config
	uuid  string // this node's
	key   *identity.Key
	saved *saved
	peers *peers
	store *store.Store
	woken chan struct{} // has room for one token; see wake

	probation probation

	invited invitations
	inviter atomic.Pointer[string] // the key of the daemon whose invitation this node is using; nil: none
	shown   atomic.Pointer[shown]

	misaddressed atomic.Pointer[[]string] // see Misaddressed

	// probing is held while this node probes another or is probed. Two nodes that probe each other would otherwise each
	// take the other into a pool of its own.
	probing sync.Mutex
	// staying is held for writing while the node changes from one pool to another; see Stay.
	staying sync.RWMutex

	wasLed     atomic.Bool  // this process has seen a leader
	recovering sync.RWMutex // held during a recovery, and shared by ChangePair
}

// Open opens the configuration, which is made at the first start. Begin connects the node with its peers.
func Open(ctx context.Context, cfg Config) (*Pool, error) {
	uuid, err := ownUUID(cfg.Dir, cfg.Log)
	if err != nil {
		return nil, err
	}
	saved, err := openSaved(cfg.Dir, uuid, cfg.Log)
	if err != nil {
		return nil, err
	}
	key, err := identity.Open(filepath.Join(cfg.Dir, keyName))
	if err != nil {
		return nil, fmt.Errorf("cannot load this node's key: %w. Move the file aside, start the daemon, and probe "+
			"this node from one of its peers", err)
	}
	p := &Pool{cfg: cfg, uuid: uuid, key: key, saved: saved, woken: make(chan struct{}, 1)}
	p.probation.on.Store(saved.now().Probation != nil)
	p.peers = newPeers(p)
	p.store, err = store.Open(ctx, store.Config{Dir: cfg.Dir, Node: uuid, Member: saved.joined(),
		OldLog: saved.now().OldLog, SetAside: saved.logSetAside, Streams: p.peers.newStreams, Log: cfg.Log})
	if err != nil {
		return nil, err
	}
	p.handle(cfg.Routes)
	return p, nil
}

// Close ends the connections with peers and closes the configuration.
func (p *Pool) Close() error {
	p.peers.conns.end()
	p.Disconnect()
	return p.store.Close()
}

// handle adds the methods that a Pool answers.
func (p *Pool) handle(r mgmt.Routes) {
	mgmt.NodeInfo.Handle(r, p.node)
	mgmt.PoolList.Handle(r, p.list)
	mgmt.MemberAnnounce.Handle(r, mgmt.Done(p.announceNow))
	mgmt.PeerProbe.Handle(r, p.probe)
	mgmt.PeerReplace.Handle(r, p.probeInPlace)
	mgmt.PeerAccept.Handle(r, mgmt.Done(p.accept))
	mgmt.PeerConfirm.Handle(r, mgmt.Done(p.confirm))
	mgmt.PeerDetach.Handle(r, p.detach)
	mgmt.PeerRename.Handle(r, mgmt.Done(p.rename))
	mgmt.PeerGreeting.Handle(r, p.greeting)
	mgmt.PeerJoin.Handle(r, mgmt.Done(p.join))
	mgmt.PeerInvite.Handle(r, p.invite)
	mgmt.ProcessCredential.Handle(r, p.credential)
	mgmt.ClientInvite.Handle(r, p.inviteClient)
	mgmt.ClientAdmit.Handle(r, p.admitClient)
	mgmt.ClientCertify.Handle(r, p.certifyClient)
	mgmt.ClientTrust.Handle(r, p.trustFor)
	mgmt.ClusterRekey.Handle(r, mgmt.Done(p.rekey))
	mgmt.ClientList.Handle(r, p.clients)
	mgmt.ClientInvitations.Handle(r, p.openInvitations)
	mgmt.ClientRevoke.Handle(r, mgmt.Done(p.revokeClient))
	mgmt.PeerUseInvitation.Handle(r, mgmt.Done(p.useInvitation))
	mgmt.PeerAdmit.Handle(r, mgmt.Done(p.admitInvited))
	mgmt.PoolConfiguration.Handle(r, p.configuration)
	mgmt.PoolHandover.Handle(r, mgmt.Done(func(ctx context.Context, q *mgmt.NameReq) error {
		return p.Spread(ctx, &store.Command{SetHandover: &q.Name})
	}))
	mgmt.ClusterRecover.Handle(r, mgmt.Done(p.recover))

	mgmt.MemberPing.Handle(r, mgmt.Done(func(context.Context, *mgmt.None) error { return nil }))
	mgmt.MemberCommit.Handle(r, p.commitFor)
	mgmt.MemberIndex.Handle(r, p.indexFor)
	mgmt.MemberTerm.Handle(r, func(context.Context, *mgmt.None) (uint64, error) { return p.store.Term(), nil })
	mgmt.MemberTransferLead.Handle(r, mgmt.Done(func(_ context.Context, q *mgmt.NameReq) error {
		return p.store.TransferLead(q.Name)
	}))
	mgmt.MemberLocate.Handle(r, mgmt.Done(func(_ context.Context, hints *map[string]string) error {
		p.peers.setHints(*hints)
		return nil
	}))
	mgmt.MemberDetached.Handle(r, mgmt.Done(p.detached))
	mgmt.MemberReadmit.Handle(r, mgmt.Done(p.readmitted))
}

// Self is this node's UUID.
func (p *Pool) Self() string { return p.uuid }

// State is the configuration as this node knows it, and may act on it (probation.go).
func (p *Pool) State() *store.State { return p.screen(p.store.State()) }

// Index is the log entry that made the present State.
func (p *Pool) Index() uint64 { return p.store.Index() }

// CommitTime is store.Store.CommitTime.
func (p *Pool) CommitTime() time.Duration { return p.store.CommitTime() }

// StateAndIndex is State and Index of one moment.
func (p *Pool) StateAndIndex() (*store.State, uint64) {
	s, index := p.store.StateAndIndex()
	return p.screen(s), index
}

// Changed returns a channel that is closed when the State is no longer the present one. Take it before State.
func (p *Pool) Changed() <-chan struct{} { return p.store.Changed() }

// Await waits until the State contains a log entry.
func (p *Pool) Await(ctx context.Context, index uint64) error { return p.store.Await(ctx, index) }

// SaveState returns when the daemon's next start would begin with the present state, or a later one.
func (p *Pool) SaveState() error { return p.store.Save() }

// Halted is closed when the pool has reached a feature level that this build does not support. Err then says so.
func (p *Pool) Halted() <-chan struct{} { return p.store.Halted() }

// Err returns nil until the pool has Halted.
func (p *Pool) Err() error { return p.store.Err() }

// Led tells whether the pool has a leader, as far as this node knows. Without one nothing can be changed.
func (p *Pool) Led() bool { return p.store.Leader() != "" }

// aliveNodes returns those that gossip takes for alive.
func (p *Pool) aliveNodes() []string {
	return slices.DeleteFunc(p.State().NodeIDs(), func(id string) bool { up, _ := p.Alive(id); return !up })
}

// Leads tells whether this node leads the pool: it does what only one node is to do.
func (p *Pool) Leads() bool { return p.store.Leads() }

// Volume returns the volume with this name.
func (p *Pool) Volume(name string) (*store.Volume, error) {
	if v := p.State().Volumes[name]; v != nil {
		return v, nil
	}
	return nil, mgmt.Errorf("Volume %s does not exist", name)
}

// NameOf is what a node is called in messages. One that was detached is called by its UUID: a job may still name it.
func (p *Pool) NameOf(node string) string {
	n, member := p.State().Nodes[node]
	if !member && node != p.uuid {
		return node
	}
	return n.Name()
}

// Member returns the UUID of the node with this name, address or UUID, after catching up with the leader.
func (p *Pool) Member(ctx context.Context, name string) (string, error) {
	if err := p.CatchUp(ctx); err != nil {
		return "", err
	}
	if _, ok := p.State().Nodes[name]; ok {
		return name, nil
	}
	if name == "localhost" {
		return p.uuid, nil
	}
	if node, ok := p.HostOfBrick(ctx, name); ok {
		return node, nil
	}
	return "", mgmt.BadRequest("%s is not part of cluster", name)
}

// Stay keeps this node in its present pool until done is called. Otherwise a preparation of bricks could mark
// directories for a volume whose pool the node leaves at the same moment.
func (p *Pool) Stay() (done func()) {
	p.staying.RLock()
	return p.staying.RUnlock
}
