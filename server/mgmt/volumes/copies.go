package volumes

import (
	"context"
	"slices"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

type blameAnswer = answer[*mgmt.BlameReport]

// blames says which bricks have missed changes of which inode, as bricks report it: by GFID, then by the brick's ID.
type blames map[string]map[string]bool

func (b blames) add(r *mgmt.BlameReport) {
	for _, in := range r.Inodes {
		if b[in.GFID] == nil {
			b[in.GFID] = map[string]bool{}
		}
		for _, id := range in.Bricks {
			b[in.GFID][id] = true
		}
	}
}

// checkCopies refuses if the bricks at leaving, which are to leave the volume or to be emptied, may have the only
// good copy of something. That is so if all other copies of an inode in the set have missed changes. A brick that does
// not run does not count as a copy. Neither does a corrupt copy, as long as a brick that is leaving runs and might yet
// repair it.
func (c *brickChange) checkCopies(ctx context.Context, leaving []int) error {
	if err := checkSnapshots(c.v, leaving); err != nil {
		return err
	}
	answers := ask(ctx, c.vs, c.v, "", mgmt.AskBlame, &mgmt.BlameAsk{Bricks: staying(c.v, leaving)})
	if err := c.judgeCopies(answers, leaving); err != nil {
		return err
	}
	for _, i := range leaving {
		if err := c.checkBlameKnown(ctx, i); err != nil {
			return err
		}
	}
	return nil
}

// staying returns the IDs of the data bricks that remain in the sets of the bricks at leaving.
func staying(v *store.Volume, leaving []int) (ids []string) {
	for i, b := range v.Bricks {
		sameSet := func(k int) bool { return k/v.Replica == i/v.Replica }
		if slices.ContainsFunc(leaving, sameSet) && !slices.Contains(leaving, i) && !v.IsArbiter(i) {
			ids = append(ids, b.ID)
		}
	}
	return ids
}

// judgeCopies is the part of checkCopies that looks at the answers of all bricks, which were asked about those that
// stay.
func (c *brickChange) judgeCopies(answers []blameAnswer, leaving []int) error {
	v, stay := c.v, staying(c.v, leaving)
	sets := map[int][]string{} // the bricks with data that stay and run, by set
	for _, i := range leaving {
		sets[i/v.Replica] = nil
	}
	reports := make([]*mgmt.BlameReport, len(answers))
	canRepair := map[int]bool{} // by set
	for i, a := range answers {
		if !a.Online {
			continue
		}
		if a.Err != nil {
			return mgmt.Errorf("Cannot get the pending heals of brick %s, so it is unknown whether a good copy "+
				"would remain: %v", a.Name(), a.Err)
		}
		reports[i] = a.Reply
		if slices.Contains(stay, a.ID) {
			sets[i/v.Replica] = append(sets[i/v.Replica], a.ID)
		} else if !v.IsArbiter(i) {
			canRepair[i/v.Replica] = true
		}
	}
	for k, good := range sets {
		if v.Redundancy > 0 && len(good) < v.DataBricks() {
			return mgmt.Errorf("Rebuilding a brick takes %d others of its set, and only %d are running; start them "+
				"first: gofs volume start %s force", v.DataBricks(), len(good), v.Name)
		}
		if len(good) == 0 {
			return mgmt.Errorf("No other data brick of the replica set is running, so the only copy would be lost; "+
				"start them first: gofs volume start %s force", v.Name)
		}
		if c.losesChanges {
			continue
		}
		set := reports[k*v.Replica : (k+1)*v.Replica]
		if gfids, more := onlyCopies(set, good, v.DataBricks()); len(gfids) > 0 || more {
			return c.outOfDate(max(len(gfids), 1))
		}
		for i, r := range set {
			if r != nil && canRepair[k] {
				for _, g := range r.Corrupt {
					r.Inodes = append(r.Inodes, mgmt.Blame{GFID: g, Bricks: []string{v.Bricks[k*v.Replica+i].ID}})
				}
			}
		}
		if gfids, _ := onlyCopies(set, good, v.DataBricks()); len(gfids) > 0 {
			return mgmt.Errorf("The only good copy of %d files would be lost, because the remaining bricks have "+
				"corrupt blocks; wait until the self-heal daemon has repaired them: gofs volume bitrot %s scrub status",
				len(gfids), v.Name)
		}
	}
	return nil
}

// outOfDate is the refusal to give up the only good copy of n files.
func (c *brickChange) outOfDate(n int) error {
	const lost = "The only good copy of %d or more files would be lost, because the remaining bricks are out of date"
	if c.dead == nil {
		return mgmt.Errorf(lost+"; resolve those in split-brain, and wait until they are healed: gofs volume heal "+
			"%s info", n, c.v.Name)
	}
	return mgmt.Errorf(lost+"; gofs volume heal %s info lists them. %s", n, c.v.Name, c.howToConsent(c.dead))
}

// onlyCopies returns the inodes for which fewer than need bricks in stay are up to date. more: there may be others.
func onlyCopies(reports []*mgmt.BlameReport, stay []string, need int) (gfids []string, more bool) {
	missed := blames{}
	for _, r := range reports {
		if r != nil {
			more = more || r.More
			missed.add(r)
			// An unfilled brick may lack any of these inodes without being blamed for it.
			stay = slices.DeleteFunc(slices.Clone(stay), func(id string) bool {
				return slices.Contains(r.Unfilled, id)
			})
		}
	}
	for g, by := range missed {
		if len(slices.DeleteFunc(slices.Clone(stay), func(id string) bool { return by[id] })) < need {
			gfids = append(gfids, g)
		}
	}
	return gfids, more
}

// markMissed has the bricks in set record that brick id, which is new, has nothing. If all is set, each of them must.
// Else those that run are enough if they are, with the new one, more than half of the set, and one of them has data.
func (vs *Volumes) markMissed(ctx context.Context, v *store.Volume, set []store.Brick, id string, all bool) error {
	marked, data := 0, false
	for _, b := range set {
		i := slices.IndexFunc(v.Bricks, func(c store.Brick) bool { return c.ID == b.ID })
		for _, a := range ask(ctx, vs, v, b.Name(), mgmt.AskMissed, &mgmt.MissedAsk{Brick: id}) {
			switch {
			case a.Error == "":
				marked++
				data = data || !v.IsArbiter(i)
			case all && !a.Online:
				return mgmt.Errorf("Brick %s is down, changing replica count needs all the bricks to be up to avoid "+
					"data loss", a.Name())
			case a.Online:
				return mgmt.Errorf("Brick %s could not mark the new brick for healing: %s", a.Name(), a.Error)
			}
		}
	}
	if !data || marked < v.DataBricks() || 2*(marked+1) <= len(set)+1 {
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
