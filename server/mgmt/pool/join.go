package pool

import (
	"context"
	"errors"
	"fmt"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// Begin makes this node known: to its own configuration if it is alone, else to its peers.
func (p *Pool) Begin(ctx context.Context) error {
	if !p.saved.joined() {
		if err := p.announce(ctx); err != nil {
			return err
		}
		return p.migrate(ctx)
	}
	if p.State().AwaitsMigration() {
		p.cfg.Log.Warn(awaitingMigration)
	}
	addr, err := p.ownAddr()
	if err != nil {
		return err
	}
	return p.peers.startGossip(addr)
}

// join answers mgmt.PeerJoin: this node, which is alone and has nothing, becomes one of the pool that asks.
func (p *Pool) join(ctx context.Context, q *mgmt.JoinReq) error {
	if err := p.checkProber(CallerOf(ctx)); err != nil {
		return err
	}
	if !p.probing.TryLock() {
		return mgmt.Errorf("that node is probing another or being probed; try again")
	}
	defer p.probing.Unlock()
	if !p.staying.TryLock() {
		return mgmt.Errorf("that node is busy with another change; try again")
	}
	defer p.staying.Unlock()
	if err := checkEmpty(p.State(), "that node"); err != nil {
		return err
	}
	if err := p.beginProbation(); err != nil {
		return err
	}
	return p.enter(q)
}

// checkEmpty refuses a node that would lose something by joining a pool. The error refers to it as who.
func checkEmpty(s *store.State, who string) error {
	if len(s.Nodes) > 1 || len(s.Volumes) > 0 {
		return mgmt.Errorf("%s is either already part of another cluster or has volumes configured", who)
	}
	if inUse(s) {
		return errInUse(who)
	}
	return nil
}

// inUse reports whether a node would lose something by joining, though it has no volumes just now.
func inUse(s *store.State) bool {
	return len(s.Devices)+len(s.Clients)+len(s.Web.Logins)+len(s.Addresses)+len(s.S3Keys) > 0
}

func errInUse(host string) error {
	return mgmt.Errorf("%s has devices, logins, S3 keys, floating addresses or invited machines of its own; remove "+
		"them there first", host)
}

// enter sets this node's log aside and waits for the pool's. staying is held for writing.
func (p *Pool) enter(q *mgmt.JoinReq) error {
	p.Disconnect()
	if err := p.saved.enter(q); err != nil {
		return err
	}
	if err := p.store.Join(); err != nil {
		return fmt.Errorf("cannot initialize the pool's Raft log: %w", err)
	}
	p.cfg.Log.Info("this node is joining a pool", "pool", q.Pool, "as", q.Hosts)
	return p.peers.startGossip(q.Addr)
}

// ownState is State, but fails while this node changes pools. It has the new pool's secret then, and the old one's
// state. By that state, it could tell a member of the new pool that it was detached, and that one would leave.
func (p *Pool) ownState() (*store.State, error) {
	if !p.staying.TryRLock() {
		return nil, errors.New("this node is changing pools")
	}
	defer p.staying.RUnlock()
	return p.State(), nil
}

// readmitted answers mgmt.MemberReadmit: the leader has found that this node runs on an old copy of its state.
func (p *Pool) readmitted(_ context.Context, q *mgmt.JoinReq) error {
	p.staying.Lock()
	defer p.staying.Unlock()
	now := p.saved.now()
	if q.Pool != now.Pool || q.Life <= now.Life {
		return mgmt.Errorf("this node does not need to be readmitted")
	}
	p.cfg.Log.Warn(
		"this node was running on an old copy of its state; resyncing from the pool. The old state is in raft.db.old")
	return p.enter(q)
}

// detached answers mgmt.MemberDetached. The next round of Run leaves the pool.
func (p *Pool) detached(context.Context, *mgmt.None) error {
	p.peers.noteExpelled()
	p.wake()
	return nil
}

// leave makes this node alone.
func (p *Pool) leave(ctx context.Context, why string) error {
	p.staying.Lock()
	defer p.staying.Unlock()
	p.cfg.Log.Warn("this node is now standalone", "reason", why)
	p.Disconnect()
	if err := p.saved.leave(); err != nil {
		return err
	}
	if err := p.store.Leave(ctx); err != nil {
		return err
	}
	return p.announce(ctx)
}

// recover answers mgmt.ClusterRecover. The nodes that are gone stay in the configuration until they are detached. They
// get a new life, by which the log of one that comes back counts for nothing.
func (p *Pool) recover(ctx context.Context, _ *mgmt.None) error {
	if p.Led() {
		return mgmt.Errorf("the pool has a leader: there is nothing to recover")
	}
	if !p.saved.joined() {
		return mgmt.Errorf("this node has no peers: there is nothing to recover")
	}
	p.cfg.Log.Warn("recovering the pool: this node is now the only voter")
	p.recovering.Lock()
	defer p.recovering.Unlock()
	wasLed := p.wasLed.Load()
	if err := p.store.Recover(ctx); err != nil {
		return err
	}
	if !wasLed {
		if err := p.doubtPairs(ctx); err != nil {
			return err
		}
	}
	for _, n := range p.State().Nodes {
		if n.UUID == p.uuid {
			continue
		}
		n.Life++
		if _, err := p.Commit(ctx, &store.Command{SetNode: &n}); err != nil {
			return err
		}
	}
	for _, a := range p.State().Addresses { // the bricks may have seen a later incarnation than the one that we know
		withdraw := &store.ChangeAddress{ID: a.ID, Incarnation: a.Incarnation, Do: store.WithdrawAddress}
		if _, err := p.Commit(ctx, &store.Command{ChangeAddress: withdraw}); err != nil && !Refused(err) {
			return err
		}
	}
	return nil
}

// announce records this node's name, address and version if they are new.
func (p *Pool) announce(ctx context.Context) error {
	old, ok := p.State().Nodes[p.uuid]
	// A member's record is made by the probe, and would be overwritten. It is missing here while the log arrives, and
	// after a detach.
	if !ok && p.saved.joined() {
		return nil
	}
	n := p.self()
	if len(n.Hosts) == 0 && p.cfg.Address != "" {
		n.Hosts = []string{p.cfg.Address}
	}
	if p.saved.joined() {
		addr, err := p.ownAddr()
		if err != nil {
			return err
		}
		n.Addr = addr
	}
	if ok && len(old.Hosts) == len(n.Hosts) && old.Version == n.Version && old.Levels == n.Levels &&
		old.Addr == n.Addr && old.Key == n.Key {
		return nil
	}
	if s, newest := p.State(), feature.Supported().Newest; len(s.Nodes) == 0 && s.Level < newest { // a new pool
		if _, err := p.Commit(ctx, &store.Command{RaiseLevel: newest}); err != nil {
			return err
		}
	}
	_, err := p.Commit(ctx, &store.Command{SetNode: &n})
	return err
}
