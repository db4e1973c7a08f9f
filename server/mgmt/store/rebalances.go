package store

import (
	"cmp"
	"slices"
	"time"

	"github.com/gofs/gofs/internal/rules/jobkind"
)

// Rebalance returns the latest fix-layout, rebalance or drain of a volume, or nil.
func (s *State) Rebalance(volume string) *Job { return s.Job(volume, jobkind.Rebalance, "") }

// IsDrain reports whether j is a drain that is running or awaits its commit. j may be nil.
func (j *Job) IsDrain() bool { return j != nil && j.Kind == jobkind.Drain && j.State != JobStopped }

// startRebalance is startJob for the kinds that move files, which share a slot. The refusals are GlusterFS's.
func (s *State) startRebalance(v *Volume, c *ChangeJob) (*State, error) {
	j, drain := s.Rebalance(v.Name), c.New.Kind == jobkind.Drain
	switch {
	case v.Status != Started:
		return nil, refuse("Volume %s needs to be started to perform rebalance", v.Name)
	case j.IsDrain() && drain:
		return nil, s.CheckNoJob(v)
	case j.IsDrain():
		return nil, refuse("A remove-brick task on volume %s is not yet committed. Either commit or stop the "+
			"remove-brick task.", v.Name)
	case j != nil && j.Active() && drain:
		return nil, refuse("Rebalance is in progress. Please retry after completion")
	case j != nil && j.Active():
		return nil, refuse("Rebalance on %s is already started", v.Name)
	}
	return s.startJob(v, c)
}

func (s *State) startDrain(v *Volume, c *ChangeJob) (*State, error) {
	next, err := s.startRebalance(v, c)
	if err != nil {
		return nil, err
	}
	for _, id := range c.New.Leaving {
		if i := slices.IndexFunc(v.Bricks, func(b Brick) bool { return b.ID == id }); i < 0 {
			return nil, bricksChanged(v)
		} else if v.Bricks[i].Stage != Settled {
			return nil, stillChanging(v)
		}
	}
	if err := cmp.Or(v.CheckSomeStay(c.New.Leaving), v.CheckNotSplitting()); err != nil {
		return nil, err
	}
	return next.withStage(v, c.New.Leaving, Leaving), nil
}

func (s *State) stopDrain(v *Volume, j *Job, c *ChangeJob) (*State, error) {
	return s.withStage(v, j.Leaving, Settled).commonOrder(v, j, c)
}

// StillMigrating refuses to commit an unfinished drain. It begins as GlusterFS's message does, which scripts match.
const StillMigrating = "use 'force' option as migration is in progress" +
	", but force loses the files that have not moved yet; wait instead"

func (s *State) commitDrain(v *Volume, j *Job, c *ChangeJob) (*State, error) {
	if !c.Force && j.State != JobEnded {
		return nil, refuse(StillMigrating)
	} else if j.Active() {
		j.end(JobStopped, c.At)
	}
	next := s.withStage(v, j.Leaving, Going)
	if c.Loses { // clients have to learn of that with the graph that lacks the bricks
		next = next.with(next.Volumes[v.Name], func(v *Volume) { v.Losses++ })
	}
	return next.archived(v, j), nil
}

// CheckSomeStay refuses that the bricks with these IDs leave, if clients would have no subvolume to put files on. Those
// that are still being added, or are going, take none.
func (v *Volume) CheckSomeStay(leaving []string) error {
	stays := func(b Brick) bool { return b.Stage == Settled && !slices.Contains(leaving, b.ID) }
	if slices.ContainsFunc(v.Bricks, stays) {
		return nil
	}
	return refuse("The other bricks of volume %s are still being added or removed, so none of them can receive "+
		"files; wait for that to finish", v.Name)
}

// keepsSubvolumes refuses another number of subvolumes while a job relies on those that there are. A job does not rely
// on those that are going.
func (s *State) keepsSubvolumes(v *Volume, c *ChangeBricks) error {
	if v.Split != nil && (c.Replica != v.Replica || len(c.After) != len(v.Bricks) &&
		len(c.After) != len(v.Split.Target)) {
		return v.CheckNotSplitting()
	}
	gone := func(b Brick) bool { return b.Stage == Going }
	if c.Replica == v.Replica && (len(c.After) == len(v.Bricks) ||
		slices.Equal(c.After, slices.DeleteFunc(slices.Clone(v.Bricks), gone))) {
		return nil
	}
	return s.CheckNoJob(v)
}

// CheckNoJob refuses while a job relies on the subvolumes of v as they are.
func (s *State) CheckNoJob(v *Volume) error {
	j := s.Rebalance(v.Name)
	if j.IsDrain() {
		return refuse("An earlier remove-brick task exists for volume %s. Either commit it or stop it before starting "+
			"a new task.", v.Name)
	}
	if j != nil && j.Active() {
		return refuse("Volume name %s rebalance is in progress. Please retry after completion", v.Name)
	}
	return nil
}

// withStage returns a copy of s in which the bricks with these IDs are at a stage.
func (s *State) withStage(v *Volume, ids []string, stage Stage) *State {
	if len(ids) == 0 {
		return s
	}
	return s.with(v, func(v *Volume) {
		v.Bricks = slices.Clone(v.Bricks)
		for i := range v.Bricks {
			if slices.Contains(ids, v.Bricks[i].ID) {
				v.Bricks[i].Stage = stage
			}
		}
		v.Graph++
	})
}

// Rate is how fast files were moved.
type Rate struct {
	Files uint64        `json:"files"`
	Bytes uint64        `json:"bytes"`
	Took  time.Duration `json:"took"`
}

// Measured is the rate of the last job up to j that moved files.
func (j *Job) Measured() (r Rate) {
	if j == nil {
		return r
	}
	for _, p := range j.Parts {
		r.Files, r.Bytes, r.Took = r.Files+p.Progress.Files, r.Bytes+p.Progress.Bytes, max(r.Took, p.Progress.Took)
	}
	if j.DryRun || r.Files == 0 || r.Took < time.Second {
		return j.Rate
	}
	return r
}
