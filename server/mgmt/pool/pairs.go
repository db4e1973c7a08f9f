package pool

import (
	"context"
	"slices"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// A brick of a set of two serves alone only if the pool's log agrees (xlators/brick/witness). A pool of two servers has
// one voter, so such a set can go on without that server only if it has passed its vote on, or after a
// recovery.

// PassVote is called before the daemon stops. If this node is the only voter and there are pairs, it gives its vote to
// another node, so that a reboot does not stop their volumes. A failure is only logged.
func (p *Pool) PassVote(ctx context.Context) {
	alive := func(id string) bool { up, _ := p.Alive(id); return up }
	s := p.State()
	other := slices.IndexFunc(s.NodeIDs(), func(id string) bool { return id != p.uuid && alive(id) })
	if len(s.Nodes) != 2 || other < 0 || !s.HasPairs() || !p.Leads() {
		return
	}
	err := p.store.TransferLead(s.NodeIDs()[other])
	if err == nil {
		err = until(ctx, patience, func() error {
			if p.store.Needs(p.uuid, alive) {
				return mgmt.Errorf("the other node has not taken this one's vote away")
			}
			return nil
		})
	}
	if err != nil {
		p.cfg.Log.Warn("the other node could not take over the pool's vote; volumes with two copies are unavailable "+
			"while this server's bricks are offline", "error", err)
	}
}

// ChangePair commits a change of a pair, or returns the refusal without a new entry in the log: waiting clients
// ask again and again. It waits for a recovery, which may have to strike the brick off first.
func (p *Pool) ChangePair(ctx context.Context, c *store.ChangePair) error {
	if err := p.CatchUp(ctx); err != nil {
		return err
	}
	p.recovering.RLock()
	defer p.recovering.RUnlock()
	command := &store.Command{ChangePair: c}
	err := p.Check(command)
	if err == nil {
		_, err = p.Commit(ctx, command)
	}
	return err
}

// doubtPairs is a step of a recovery at a node that has not seen a leader since it started. It cannot know
// whether its bricks' partners went on alone while it was down, so its bricks may not serve alone.
func (p *Pool) doubtPairs(ctx context.Context) error {
	for _, v := range p.State().Volumes {
		for i, b := range v.Bricks {
			partner, paired := v.Partner(i)
			if !paired || b.Node != p.uuid || v.Bricks[partner].Node == p.uuid || v.IsBehind(partner) {
				continue
			}
			c := &store.ChangePair{Volume: v.ID, Brick: b.Holder(), Do: store.Resign, At: time.Now().UTC()}
			if _, err := p.Commit(ctx, &store.Command{ChangePair: c}); err != nil {
				return err
			}
		}
	}
	return nil
}
