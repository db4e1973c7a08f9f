package volumes

import (
	"context"
	"slices"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/safety"
	"github.com/gofs/gofs/server/mgmt/store"
)

// checkCopies refuses if the bricks at leaving, which are to leave the volume or to be emptied, may have the only good
// copy of something. It sets c.losesAny if the administrator has accepted a loss whose extent nobody knows.
func (c *brickChange) checkCopies(ctx context.Context, leaving []int) error {
	v := c.v
	if err := checkSnapshots(v, leaving); err != nil {
		return err
	}
	var sets []*safety.Report
	var losses []safety.Loss
	stay := &mgmt.BlameAsk{}
	for first := 0; first < len(v.Bricks); first += v.Replica {
		r := safety.Configured(v, first)
		if l := c.lossOf(r, leaving); l.Bricks != 0 {
			sets, losses = append(sets, r), append(losses, l)
			stay.Bricks = append(stay.Bricks, r.IDs(r.Data(r.All()&^l.Bricks))...)
		}
	}
	c.vs.hear(ctx, v, stay, sets...)
	for k, r := range sets {
		if ids := r.AlsoAsk(losses[k]); ids != nil {
			c.vs.hear(ctx, v, &mgmt.BlameAsk{Bricks: ids}, r)
		}
		anyStale, err := r.MayLose(losses[k])
		if err != nil {
			return err
		}
		c.losesAny = c.losesAny || anyStale
		if err := c.checkPartners(ctx, r, leaving); err != nil {
			return err
		}
	}
	return nil
}

// lossOf describes what the change does to the set of r.
func (c *brickChange) lossOf(r *safety.Report, leaving []int) safety.Loss {
	l := safety.Loss{Lowers: c.lowers, Dead: r.Named(c.dead...), Accepted: c.losesChanges}
	if c.repairs == "" {
		l.GivenUp = r.Named(GivenUp(c.v)...)
	}
	for i, b := range c.v.Bricks {
		if slices.Contains(leaving, i) {
			l.Bricks |= r.WithIDs(b.ID)
		}
		if b.Held != "" {
			l.Held |= r.WithIDs(b.ID)
		}
	}
	return l
}

// markMissed has some bricks, which are in the set of brick i, record that the new brick id has nothing. If all is set,
// each of them must.
func (vs *Volumes) markMissed(ctx context.Context, v *store.Volume, i int, some []store.Brick, id string,
	all bool) error {
	r, marked := safety.Configured(v, i), quorum.Set(0)
	for _, b := range some {
		for _, a := range ask(ctx, vs, v, b.Name(), mgmt.AskMissed, &mgmt.MissedAsk{Brick: id}) {
			switch {
			case a.Error == "":
				marked |= r.WithIDs(b.ID)
			case all && !a.Online:
				return mgmt.Errorf("Brick %s is down, changing replica count needs all the bricks to be up to avoid "+
					"data loss", a.Name())
			case a.Online:
				return mgmt.Errorf("Brick %s could not mark the new brick for healing: %s", a.Name(), a.Error)
			}
		}
	}
	if !r.MayAdmit(marked, r.WithIDs(idsOf(some)...)&^marked) {
		return mgmt.Errorf("Too few of the other bricks of the replica set are running to mark the new brick for "+
			"healing; start them first: gofs volume start %s force", v.Name)
	}
	return nil
}

// checkSnapshots refuses if a snapshot needs the bricks at leaving. The commit refuses that too, but only after the
// bricks have been stopped.
func checkSnapshots(v *store.Volume, leaving []int) error {
	return v.CheckSnapshotsSurvive(func(b store.Brick) bool {
		return slices.Contains(leaving, slices.Index(v.Bricks, b))
	})
}
