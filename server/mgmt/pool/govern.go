package pool

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// round is the longest pause between two looks at the pool.
const round = time.Second

// lostAfter is how long a voter may be offline before another node takes its place.
const lostAfter = time.Minute

// Run is this node's part in keeping the pool together, until ctx ends. It looks for peers that are not connected. If
// this node leads, it brings Raft's membership towards what the configuration says. looked is called after each round:
// at least once a second, and when a node comes or goes.
func (p *Pool) Run(ctx context.Context, looked func()) {
	lastSeen := map[string]time.Time{} // when each peer was last alive, or first missed
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { p.watchHosts(ctx) })
	wg.Go(func() { p.followSecrets(ctx) })
	for {
		if p.saved.joined() {
			p.govern(ctx, lastSeen)
		}
		if p.Led() {
			p.wasLed.Store(true)
		}
		if p.Leads() {
			p.withdraw(ctx)
		}
		looked()
		select {
		case <-ctx.Done():
			return
		case <-p.woken:
		case <-time.After(round):
		}
	}
}

// wake makes Run begin the next round at once.
func (p *Pool) wake() {
	select {
	case p.woken <- struct{}{}:
	default: // it is going to
	}
}

// govern is one round of Run.
func (p *Pool) govern(ctx context.Context, lastSeen map[string]time.Time) {
	if p.peers.takeExpelled() {
		if err := p.leave(ctx, "it was detached from its pool"); err != nil {
			p.cfg.Log.Error("cannot leave the pool", "error", err)
		}
		return
	}
	if err := p.followAddress(); err != nil {
		p.cfg.Log.Warn("cannot advertise this node's address to its peers", "error", err)
	}
	p.seekPeers(lastSeen)
	alive := func(id string) bool { up, _ := p.Alive(id); return up }
	lost := func(id string) bool { return time.Since(lastSeen[id]) > lostAfter }
	having := func(among []string, index uint64) []string {
		lagging := p.Confirm(ctx, among, index)
		return slices.DeleteFunc(among, func(id string) bool { return lagging[id] != nil })
	}
	for more := true; more && ctx.Err() == nil; {
		var err error
		if more, err = p.store.Govern(alive, lost, having); err != nil {
			p.cfg.Log.Warn("cannot change the pool's voting nodes", "error", err)
			return
		}
	}
	if p.store.Leads() {
		for id, life := range p.peers.outdatedNodes() {
			n, ok := p.State().Nodes[id]
			if !ok {
				continue
			}
			if err := p.readmit(ctx, n, life); err != nil {
				p.cfg.Log.Warn("a node is running on an old copy of its state and cannot be readmitted yet",
					"node", n.Name(), "error", err)
			}
		}
	}
	if p.Led() {
		if err := p.announce(ctx); err != nil {
			p.cfg.Log.Warn("cannot report this node's address to the pool", "error", err)
		}
		if err := p.migrate(ctx); err != nil {
			p.cfg.Log.Warn("cannot migrate the pool from feature level 0", "error", err)
		}
	}
}

// seekPeers looks for the peers that are not alive. It also keeps the addresses of all peers for the next start.
func (p *Pool) seekPeers(lastSeen map[string]time.Time) {
	var known, missing []string
	for id, n := range p.State().Nodes {
		if id == p.uuid {
			continue
		}
		up, _ := p.Alive(id)
		if _, met := lastSeen[id]; up || !met {
			lastSeen[id] = time.Now()
		}
		if n.Addr != "" {
			known = append(known, n.Addr)
		}
		if !up {
			missing = append(missing, p.peers.where(id)...)
		}
	}
	if len(known) == 0 { // not told yet
		missing = p.saved.now().Seeds
	} else if err := p.saved.setSeeds(slices.Sorted(slices.Values(known))); err != nil {
		p.cfg.Log.Warn("cannot save the peers' addresses", "error", err)
	}
	if len(missing) > 0 {
		p.peers.seek(missing)
	}
}

// readmit takes the next step to take in anew a node that runs on an old copy of its state. With that copy it could
// vote for what contradicts its earlier votes. So its log must no longer count before the node gets a new one:
//
//  1. The configuration gives the node a new life.
//  2. The next round of govern removes the old life from Raft.
//  3. The node is invited to begin with an empty log.
//
// This node leads.
func (p *Pool) readmit(ctx context.Context, n store.Node, life int) error {
	ctx, cancel := context.WithTimeout(ctx, 2*patience)
	defer cancel()
	if life >= n.Life {
		n.Life = life + 1
		_, err := p.Commit(ctx, &store.Command{SetNode: &n})
		p.wake()
		return err
	}
	if m, in := p.store.Members()[n.UUID]; in && m.Life != n.Life {
		p.wake()
		return nil
	}
	nc, err := p.peers.open(ctx, mgmt.KindPeer, n.UUID, admitAll)
	if err != nil {
		return err
	}
	c := mgmt.NewMember(nc)
	defer c.Close()
	return mgmt.MemberReadmit.Do(ctx, c, p.joinReq(&n))
}
