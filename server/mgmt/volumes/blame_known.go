package volumes

import (
	"context"
	"slices"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// hidesBlame reports whether so many bricks of a set can have taken a change of which the others know nothing. That
// takes a quorum, which half of them can be. A pair is exempt, or each of its disks would need consent. So is a
// dispersed set, whose other bricks are then too few to serve stale data.
func hidesBlame(v *store.Volume, bricks int) bool {
	return v.Redundancy == 0 && bricks > 1 && 2*bricks >= v.Replica
}

// checkBlameKnown refuses to give up brick i if it is offline, and the bricks that could say which copies are stale are
// offline too, or have lost their records and are being rebuilt. A brick that a command has stopped was asked before.
//
// An arbiter may be replaced, since the new one shows as being rebuilt. Removing it would leave an ordinary pair.
func (c *brickChange) checkBlameKnown(ctx context.Context, i int) error {
	v := c.v
	if c.losesChanges || v.Redundancy > 0 || v.IsArbiter(i) && !c.lowers || v.Bricks[i].Held != "" {
		return nil
	}
	var ids, offline, unfilled, rebuilding []string
	for _, b := range v.SetOf(i) {
		if b.ID != v.Bricks[i].ID { // what it has missed would fill the reports
			ids = append(ids, b.ID)
		}
	}
	answers := ask(ctx, c.vs, only(v, v.SetOf(i)...), "", mgmt.AskBlame, &mgmt.BlameAsk{Bricks: ids})
	for _, a := range answers {
		if !a.Online {
			offline = append(offline, a.Name())
		} else if a.Err != nil {
			return mgmt.Errorf("Cannot get the pending heals of brick %s: %v", a.Name(), a.Err)
		} else {
			unfilled = append(unfilled, a.Reply.Unfilled...)
		}
	}
	for _, a := range answers {
		if a.Online && slices.Contains(unfilled, a.ID) {
			rebuilding = append(rebuilding, a.Name())
		}
	}
	switch {
	case !slices.Contains(offline, v.Bricks[i].Name()) || areGivenUp(v, offline):
		return nil
	case hidesBlame(v, len(offline)):
		return mgmt.Errorf("Too much of the replica set is offline to tell whether the rest is up to date, "+
			"and stale files would pass for good. %s", c.howToConsent(offline))
	case !v.IsArbiter(i) && hidesBlame(v, len(offline)+len(rebuilding)):
		return mgmt.Errorf("Brick %s is offline and may have the only good copy of some files, which nobody can tell "+
			"while %s is being rebuilt. %s", v.Bricks[i].Name(), rebuilding[0], c.howToConsent(offline))
	}
	return nil
}
