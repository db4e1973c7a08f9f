package store

import (
	"cmp"
	"slices"
	"time"
)

// ChangeBricks makes another list of bricks that of a volume: all changes of bricks after a
// volume's creation. It is refused if the bricks are not those any more that it was made for,
// so that nothing happens between looking and doing.
type ChangeBricks struct {
	Name     string   `json:"name"`
	ID       string   `json:"id"` // of the volume
	Before   []Brick  `json:"before"`
	After    []Brick  `json:"after"`
	Replica  int      `json:"replica"`
	Arbiter  int      `json:"arbiter"`
	Graph    uint64   `json:"graph"`
	Options  []Option `json:"options,omitempty"` // to be set as well
	Sets     []int    `json:"sets,omitempty"`    // Volume.Sets
	Rebuild  *Rebuild `json:"rebuild,omitempty"` // that begins with this change
	Replaced Replaced `json:"replaced,omitzero"` // for the Discard of such a brick
	Loses    bool     `json:"loses,omitempty"`   // it raises Volume.Losses
	// At is when the change was asked for. It dates the end of the moves that it overtakes.
	At time.Time `json:"at,omitzero"`
}

func (s *State) changeBricks(c *ChangeBricks) (*State, error) {
	v, err := s.volume(c.Name)
	if err != nil {
		return nil, err
	}
	if v.ID != c.ID || !slices.Equal(v.Bricks, c.Before) {
		return nil, bricksChanged(v)
	}
	leaves := func(b Brick) bool {
		return !slices.ContainsFunc(c.After, func(a Brick) bool { return a.Holder() == b.Holder() && a.Stage != Going })
	}
	if err := cmp.Or(c.check(v), s.keepsSubvolumes(v, c), v.CheckSnapshotsSurvive(leaves)); err != nil {
		return nil, err
	}
	others := s.clone()
	delete(others.Volumes, v.Name)
	for i := range c.After {
		if err := others.checkPlace(c.After, i); err != nil {
			return nil, err
		}
	}
	next, after, err := s.withSpace(v, c)
	if err != nil {
		return nil, err
	}
	next = next.withoutMoves(c.At, "the bricks of its set have changed", func(of *Volume, m *Move) bool {
		return of.Name == v.Name && m.isOvertaken(v, &Volume{Bricks: after, Replica: c.Replica})
	})
	return next.with(v, func(v *Volume) { c.applyTo(v, after) }), nil
}

// checkShape refuses bricks that do not divide into sets of replica bricks, of which arbiter have no data.
func checkShape(bricks []Brick, replica, arbiter int) error {
	if replica < 1 || len(bricks) == 0 || len(bricks)%replica != 0 {
		return refuse("number of bricks is not a multiple of replica count")
	} else if arbiter < 0 || arbiter >= replica {
		return refuse("a set of %d bricks cannot have %d arbiters", replica, arbiter)
	}
	return nil
}

// check refuses a list of bricks that v cannot have.
func (c *ChangeBricks) check(v *Volume) error {
	switch err := checkShape(c.After, c.Replica, c.Arbiter); {
	case err != nil:
		return err
	case c.Graph < v.Graph:
		return bricksChanged(v)
	case v.Redundancy > 0 && (c.Replica != v.Replica || c.Arbiter > 0):
		return refuse("The sets of the dispersed volume %s cannot change their size or have an arbiter", v.Name)
	case len(c.Sets) > 0 && c.Replica > 1 && len(c.Sets) != len(c.After)/c.Replica:
		return refuse("%d numbers for %d replica sets", len(c.Sets), len(c.After)/c.Replica)
	}
	for i, b := range c.After {
		if slices.Contains(v.Gone, b.ID) {
			return refuse("brick-id %s was used by another brick", b.ID)
		} else if b.Stage != c.After[i-i%c.Replica].Stage {
			return stillChanging(v)
		}
	}
	return nil
}

// applyTo changes v, which is a copy. after is c.After with the devices and sizes that were reserved.
func (c *ChangeBricks) applyTo(v *Volume, after []Brick) {
	if len(c.Sets) > 0 {
		v.LastSet = max(v.LastSet, slices.Max(slices.Concat(v.SetNumbers(), c.Sets)))
	}
	v.Bricks, v.Replica, v.Arbiter, v.Graph = after, c.Replica, c.Arbiter, c.Graph
	v.Options, v.Undo, v.Starts = setOptions(v.Options, c.Options), 0, v.Starts+1
	if v.updateRebuilds(c.Rebuild); c.Loses {
		v.Losses++
	}
	if v.Sets = c.Sets; c.Replica == 1 {
		v.Sets = nil // a subvolume has its brick's name then
	}
	v.Gone = slices.Clone(v.Gone)
	for _, b := range c.Before {
		if !slices.ContainsFunc(c.After, func(a Brick) bool { return a.ID == b.ID }) {
			v.Gone = append(v.Gone, b.ID)
		}
	}
}

// CheckSettled refuses while subvolumes of v come or go. A set cannot get another brick then.
func (v *Volume) CheckSettled() error {
	if slices.ContainsFunc(v.Bricks, func(b Brick) bool { return b.Stage != Settled }) {
		return stillChanging(v)
	}
	return nil
}

// bricksChanged is the refusal of a command that was planned for other bricks.
func bricksChanged(v *Volume) error {
	return refuse("The bricks of volume %s were changed by another command in the meantime; check volume info and "+
		"try again", v.Name)
}

// stillChanging is the refusal of a change of subvolumes that come or go.
func stillChanging(v *Volume) error {
	return refuse("Bricks of volume %s are still being added or removed; wait for that to finish", v.Name)
}

// checkPlace refuses brick i of a volume if its node is not in the pool. It also refuses a brick that would share its
// directory with a brick of s, or with an earlier one of the list.
func (s *State) checkPlace(bricks []Brick, i int) error {
	b := &bricks[i]
	if _, ok := s.Nodes[b.Node]; !ok {
		return refuse("Host %s is not in 'Peer in Cluster' state", b.Host)
	}
	taken := s.Overlap(b.Node, b.Path) != ""
	for _, c := range bricks[:i] {
		taken = taken || c.Node == b.Node && (within(b.Path, c.Path) || within(c.Path, b.Path))
		if c.ID == b.ID {
			return refuse("brick-id %s is used twice", b.ID)
		}
	}
	if taken {
		return refuse("Brick: %s:%s not available. Brick may be containing or be contained by an existing brick.",
			b.Host, b.Path)
	}
	return nil
}
