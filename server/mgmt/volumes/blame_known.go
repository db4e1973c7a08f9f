package volumes

import (
	"context"
	"fmt"
	"slices"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// hidesBlame reports whether so many bricks of a set can have taken a change of which the others know nothing. That
// takes a quorum, which half of them can be. For a pair, the pool's log tells instead (survivorIsBehind). A dispersed
// set is exempt, since its other bricks are then too few to serve stale data.
func hidesBlame(v *store.Volume, bricks int) bool {
	return v.Redundancy == 0 && bricks > 1 && 2*bricks >= v.Replica
}

// survivorIsBehind reports whether brick i is in a pair, and may have changes that its partner lacks.
func survivorIsBehind(v *store.Volume, i int) bool {
	partner, paired := v.Partner(i)
	return paired && v.IsBehind(partner)
}

// checkBlameKnown refuses to give up brick i if it is offline, and the bricks that could say which copies are stale are
// offline too, or have lost their records and are being rebuilt. If the administrator has accepted that, it sets
// c.losesAny instead. A brick that a command has stopped was asked before.
//
// An arbiter may be replaced, since the new one shows as being rebuilt. Removing it would leave an ordinary pair.
func (c *brickChange) checkBlameKnown(ctx context.Context, i int) error {
	v := c.v
	switch held := v.Bricks[i].Held; {
	case held == c.token && held != "" && !c.losesAny && survivorIsBehind(v, i): // it has claimed the set meanwhile
		return errOnlyCurrent(v, i)
	case v.Redundancy > 0 || v.IsArbiter(i) && !c.lowers || held != "":
		return nil
	}
	offline, rebuilding, err := c.unknowing(ctx, i)
	why, mayBeStale := "", true
	switch {
	case err != nil:
		return err
	case !slices.Contains(offline, v.Bricks[i].Name()):
		return c.vs.awaitPartner(ctx, v, i)
	case survivorIsBehind(v, i):
		why = fmt.Sprintf("Brick %s is offline, and the other brick of its set may lack its latest changes",
			v.Bricks[i].Name())
	case hidesBlame(v, len(offline)):
		why = "Too much of the replica set is offline to tell whether the rest is up to date, " +
			"and stale files would pass for good"
	case !v.IsArbiter(i) && hidesBlame(v, len(offline)+len(rebuilding)):
		why = fmt.Sprintf("Brick %s is offline and may have the only good copy of some files, which nobody can tell "+
			"while %s is being rebuilt", v.Bricks[i].Name(), rebuilding[0])
		mayBeStale = staleWithoutRecord(v, i, offline, rebuilding)
	default:
		return nil
	}
	switch {
	case c.lowers && mayBeStale:
		return mgmt.Errorf("%s. Bring it back if you can. Otherwise replace it, which has you decide about the files "+
			"that may be old, and then remove the new brick: gofs volume replace-brick %s %s NEW-BRICK commit force",
			why, v.Name, v.Bricks[i].Name())
	case c.repairs != "" || !areGivenUp(v, offline):
		return mgmt.Errorf("%s. %s", why, c.howToConsent(offline))
	}
	c.losesAny = mayBeStale
	return nil
}

// staleWithoutRecord reports whether a data brick in the set of brick i may be stale although no online brick blames
// it. That takes another one among rebuilding whose disk has really been replaced. A brick that has merely missed a new
// directory looks the same in the marks, and has all its records.
func staleWithoutRecord(v *store.Volume, i int, offline, rebuilding []string) bool {
	forgetful := func(b store.Brick) bool { return b.Disk > 0 && slices.Contains(rebuilding, b.Name()) }
	survivor := func(b store.Brick) bool {
		return !forgetful(b) && !slices.Contains(offline, b.Name()) && !v.IsArbiter(v.BrickCalled(b.Name()))
	}
	return slices.ContainsFunc(v.SetOf(i), forgetful) && slices.ContainsFunc(v.SetOf(i), survivor)
}

// unknowing returns the bricks in the set of brick i that cannot say which copies are stale: those that are offline,
// and those that are being rebuilt.
func (c *brickChange) unknowing(ctx context.Context, i int) (offline, rebuilding []string, err error) {
	v := c.v
	var ids, unfilled []string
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
			return nil, nil, mgmt.Errorf("Cannot get the pending heals of brick %s: %v", a.Name(), a.Err)
		} else {
			unfilled = append(unfilled, a.Reply.Unfilled...)
		}
	}
	for _, a := range answers {
		if a.Online && slices.Contains(unfilled, a.ID) {
			rebuilding = append(rebuilding, a.Name())
		}
	}
	return offline, rebuilding, nil
}
