package store

import (
	"cmp"
	"slices"

	"github.com/gofs/gofs/internal/rules/jobkind"
)

// UpdateSplit is the ChangeJob.Do that replaces the volume's Split.
const UpdateSplit = "split"

// A Split is what a job of that kind does, and how far it is (docs/manual/provisioning.md). A volume has one for as
// long as the job is active.
type Split struct {
	Size uint64 `json:"size"` // that was asked for, in bytes
	// Before are the bricks of the volume at the start.
	Before []Brick `json:"before"`
	// Target has the Device and Size of the bricks at the end: those of the volume, and then those that it still lacks.
	Target []Brick `json:"target"`
	// Limits, if set, has a size for each brick, which the brick enforces if it is lower than its own. Nothing else has
	// changed yet, so the space is still the brick's if the step fails.
	Limits []uint64 `json:"limits,omitempty"`
	// Rebalance is the ID of the job that was started after the last step.
	Rebalance string `json:"rebalance,omitempty"`
	Waiting   string `json:"waiting,omitempty"` // why the next step cannot be taken
}

// EnforcedSize returns the size of brick i, or the lower one that a split is about to give it.
func (v *Volume) EnforcedSize(i int) uint64 {
	if v.Split == nil || i >= len(v.Split.Limits) {
		return v.Bricks[i].Size
	}
	return min(v.Bricks[i].Size, v.Split.Limits[i])
}

// startSplit begins a split, if the volume still has the bricks that it was planned for.
func (s *State) startSplit(v *Volume, c *ChangeJob) (*State, error) {
	if c.Split == nil {
		return nil, refuse("A split of volume %s has no plan", v.Name)
	}
	if s.Reservations[v.Name] != nil || !slices.Equal(v.Bricks, c.Split.Before) {
		return nil, beingChanged(v.Name)
	}
	if err := cmp.Or(v.CheckSplittable(), v.CheckSettled()); err != nil {
		return nil, err
	}
	next, err := s.startJob(v, c)
	if err != nil {
		return nil, err
	}
	return next.withSplit(v, c.Split), nil
}

func (s *State) updateSplit(v *Volume, j *Job, c *ChangeJob) (*State, error) {
	if !j.Active() {
		return nil, tooLate(v.Name, j.ID)
	}
	return s.withSplit(v, c.Split), nil
}

func (s *State) stopSplit(v *Volume, j *Job, c *ChangeJob) (*State, error) {
	if j.Active() {
		s = s.withEvents([]Event{{Time: c.At, Severity: "notice", Kind: "split-failed", Volume: v.Name,
			Message: "The split of volume " + v.Name + " was stopped; volume expand continues it."}})
	}
	return s.commonOrder(v, j, c)
}

func (s *State) withoutSplit(v *Volume, _ *Job) *State { return s.withSplit(v, nil) }

// CheckSplittable returns why the sets of v cannot shrink, or nil.
func (v *Volume) CheckSplittable() error {
	switch {
	case v.Status != Started:
		return refuse("the volume is not started")
	case len(v.Snapshots) > 0:
		return refuse("its snapshots would keep the space of those files; delete the snapshots first")
	}
	return nil
}

// withSplit returns a copy of s in which v has another Split, or none. A step that relied on the old one is cancelled.
func (s *State) withSplit(v *Volume, split *Split) *State {
	if r := s.Reservations[v.Name]; r != nil && len(r.Shrinkage) > 0 {
		s = s.cancel(r.Order)
	}
	return s.with(v, func(v *Volume) { v.Split = split })
}

// checkShrinkage refuses a reservation that takes space which a brick may still fill.
func (r *Reservation) checkShrinkage(v *Volume) error {
	for _, lost := range r.Shrinkage {
		if i := v.Index(lost.Holder()); i < 0 || v.EnforcedSize(i)+lost.Size > v.Bricks[i].Size {
			return beingChanged(v.Name)
		}
	}
	return nil
}

// shrinkageOn is how many bytes the reservation frees on a device.
func (r *Reservation) shrinkageOn(device string) (freed uint64) {
	for _, b := range r.Shrinkage {
		if b.Device == device {
			freed += b.Size
		}
	}
	return freed
}

// CheckNotSplitting refuses while v is being split.
func (v *Volume) CheckNotSplitting() error {
	if v.Split == nil {
		return nil
	}
	return refuse("Volume %s is being split into more sets; wait for that, or run gofs job stop %[1]s %s", v.Name,
		jobkind.Split)
}

// IsSplitting reports whether any volume is being split. That needs free space on devices which it has not reserved.
func (s *State) IsSplitting() bool {
	for _, v := range s.Volumes {
		if v.Split != nil {
			return true
		}
	}
	return false
}
