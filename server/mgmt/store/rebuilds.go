package store

import (
	"slices"
	"time"
)

// A Rebuild records that the pool has replaced a brick by itself. It begins with that ChangeBricks, and ends with
// EndRebuild or when the new brick leaves the volume. So a new leader knows which bricks are being filled.
type Rebuild struct {
	To     Holder    `json:"to"`
	From   string    `json:"from"` // host:path
	Reason string    `json:"reason"`
	Began  time.Time `json:"began"`
	Healed bool      `json:"healed,omitempty"` // the new brick has all files, and lacks only snapshots
}

// EndRebuild says that the new brick of a rebuild is complete.
type EndRebuild struct {
	VolumeID  string `json:"volumeID"`
	To        Holder `json:"to"`
	FilesOnly bool   `json:"filesOnly,omitempty"` // the rebuild goes on as Healed
}

// RebuildOf returns the rebuild that is filling brick i, or nil.
func (v *Volume) RebuildOf(i int) *Rebuild {
	if k := slices.IndexFunc(v.Rebuilds, func(m Rebuild) bool { return m.To == v.Bricks[i].Holder() }); k >= 0 {
		return &v.Rebuilds[k]
	}
	return nil
}

// IsFilling reports whether brick i is the target of a rebuild, and may still lack files.
func (v *Volume) IsFilling(i int) bool {
	m := v.RebuildOf(i)
	return m != nil && !m.Healed
}

// LacksSnapshots reports whether brick i has yet to get a snapshot that others of its set have.
func (v *Volume) LacksSnapshots(i int) bool {
	return slices.ContainsFunc(v.Listed(), func(n *Snapshot) bool {
		return n.Covers(v.SetOf(i)) && !n.Holds(v.Bricks[i])
	})
}

// updateRebuilds follows a change of the bricks of v, which is a copy. begun may be nil.
func (v *Volume) updateRebuilds(begun *Rebuild) {
	v.Rebuilds = slices.DeleteFunc(slices.Clone(v.Rebuilds), func(m Rebuild) bool { return v.Index(m.To) < 0 })
	if begun != nil {
		v.Rebuilds = append(v.Rebuilds, *begun)
	}
}

func (s *State) endRebuild(c *EndRebuild) (*State, error) {
	v, ends := s.VolumeWithID(c.VolumeID), func(m Rebuild) bool { return m.To == c.To }
	if v == nil || !slices.ContainsFunc(v.Rebuilds, ends) {
		return nil, refuse("The rebuild has already ended")
	}
	return s.with(v, func(v *Volume) {
		if v.Rebuilds = slices.Clone(v.Rebuilds); c.FilesOnly {
			v.Rebuilds[slices.IndexFunc(v.Rebuilds, ends)].Healed = true
		} else {
			v.Rebuilds = slices.DeleteFunc(v.Rebuilds, ends)
		}
	}), nil
}
