package store

import (
	"slices"
	"time"
)

// A Move records that the pool has replaced a brick by itself. It begins with that ChangeBricks, and ends with EndMove
// or when the new brick leaves the volume. So a new leader knows which bricks are being filled.
type Move struct {
	To     Holder    `json:"to"`
	From   string    `json:"from"` // host:path
	Reason string    `json:"reason"`
	Began  time.Time `json:"began"`
	Healed bool      `json:"healed,omitempty"` // the new brick has all files, and lacks only snapshots
}

// EndMove says that the new brick of a move is complete.
type EndMove struct {
	VolumeID  string `json:"volumeID"`
	To        Holder `json:"to"`
	FilesOnly bool   `json:"filesOnly,omitempty"` // the move goes on as Healed
}

// MoveTo returns the move that is filling brick i, or nil.
func (v *Volume) MoveTo(i int) *Move {
	if k := slices.IndexFunc(v.Moves, func(m Move) bool { return m.To == v.Bricks[i].Holder() }); k >= 0 {
		return &v.Moves[k]
	}
	return nil
}

// IsFilling reports whether brick i is the target of a move, and may still lack files.
func (v *Volume) IsFilling(i int) bool {
	m := v.MoveTo(i)
	return m != nil && !m.Healed
}

// LacksSnapshots reports whether brick i has yet to get a snapshot that others of its set have.
func (v *Volume) LacksSnapshots(i int) bool {
	return slices.ContainsFunc(v.Listed(), func(n *Snapshot) bool {
		return n.Covers(v.SetOf(i)) && !n.Holds(v.Bricks[i])
	})
}

// updateMoves follows a change of the bricks of v, which is a copy. begun may be nil.
func (v *Volume) updateMoves(begun *Move) {
	v.Moves = slices.DeleteFunc(slices.Clone(v.Moves), func(m Move) bool {
		return !slices.ContainsFunc(v.Bricks, func(b Brick) bool { return b.Holder() == m.To })
	})
	if begun != nil {
		v.Moves = append(v.Moves, *begun)
	}
}

func (s *State) endMove(c *EndMove) (*State, error) {
	v, ends := s.VolumeWithID(c.VolumeID), func(m Move) bool { return m.To == c.To }
	if v == nil || !slices.ContainsFunc(v.Moves, ends) {
		return nil, refuse("The move has already ended")
	}
	return s.with(v, func(v *Volume) {
		if v.Moves = slices.Clone(v.Moves); c.FilesOnly {
			v.Moves[slices.IndexFunc(v.Moves, ends)].Healed = true
		} else {
			v.Moves = slices.DeleteFunc(v.Moves, ends)
		}
	}), nil
}
