package pool

import (
	"context"
	"slices"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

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
