package store

import (
	"cmp"
	"maps"
	"slices"

	"github.com/gofs/gofs/internal/rules/jobkind"
)

// A directory that the state did not know would be left behind by a daemon that dies. So a brick on a device is in the
// state before its directory is created, and until it is removed. Its space is promised all that time:
//
//	Reserve → Reservation → CreateVolume, ChangeBricks → Volume → DeleteVolume → Discard → Cleared
//	               └──────────────────── Cancel ────────────────────────────────────┘

// Provision has the settings of a volume that has a size, whose further bricks the pool chooses.
type Provision struct {
	// Named says that the volume began with bricks that were named by hand (SetSize).
	Named bool `json:"named,omitempty"`

	// Tags, Zones and StrictZones hold for later bricks too; see mgmt.Placement.
	Tags        []string `json:"tags,omitempty"`
	Zones       []string `json:"zones,omitempty"`
	StrictZones bool     `json:"strictZones,omitempty"`

	GID     uint32 `json:"gid,omitempty"`
	Created string `json:"created"`          // RFC 3339
	Source  string `json:"source,omitempty"` // the name of the volume that it is a clone of
	// CloneSize is the size in bytes that the clone was asked for with.
	CloneSize uint64 `json:"cloneSize,omitempty"`
}

// Size is the limit of a provisioned volume in bytes, and 0 for others.
func (v *Volume) Size() (size uint64) {
	for i := 0; i < len(v.Bricks); i += v.Replica {
		size += v.Limit(i) * uint64(v.DataBricks())
	}
	return size
}

// KeepsFiles reports whether the bricks stay when v is deleted, as in GlusterFS. Only a volume that was created by size
// takes its files with it.
func (v *Volume) KeepsFiles() bool { return v.Provision == nil || v.Provision.Named }

// Limit is how many bytes brick i may hold, or 0 for any number. A volume without a size has no limit, even where a
// repair has put a brick on a device.
func (v *Volume) Limit(i int) uint64 {
	if v.Provision == nil || v.IsArbiter(i) {
		return 0
	}
	return v.Bricks[i].Size
}

// A Reservation holds space, and a volume's name, for a command that is under way.
type Reservation struct {
	Order    string `json:"order"` // names the command
	Node     string `json:"node"`  // which carries it out
	Volume   string `json:"volume"`
	VolumeID string `json:"volumeID"`
	// Before are the bricks that the volume must have; none: it must not exist.
	Before []Brick `json:"before,omitempty"`
	Bricks []Brick `json:"bricks,omitempty"` // the new ones
	// Growth has bricks of Before, each with the Size that it gains when the new ones join. Without new ones that is
	// at once, and no reservation stays.
	Growth []Brick `json:"growth,omitempty"`
	// Shrinkage is like Growth, with the Size that each brick loses. Until then, only this reservation has that space.
	Shrinkage []Brick `json:"shrinkage,omitempty"`
	// Source is the ID of the volume from which the new one is cloned, if it is.
	Source string `json:"source,omitempty"`
}

// IsBeingCloned reports whether a command is copying the bricks of v, or one of its snapshots, to a new volume.
func (s *State) IsBeingCloned(v *Volume) bool {
	for _, r := range s.Reservations {
		if r.Source == v.ID {
			return true
		}
	}
	return false
}

// A Discard is a brick that its node is to remove.
type Discard struct {
	Brick
	Volume   string   `json:"volume"`
	VolumeID string   `json:"volumeID"`
	Unused   bool     `json:"unused,omitempty"` // it was only reserved
	Replaced Replaced `json:"replaced,omitzero"`
}

// Replaced is what was known of a brick when another took its place.
type Replaced struct {
	Offline bool `json:"offline,omitempty"`
	// Unasked says that it may have data which the others lack, and could not be asked.
	Unasked bool `json:"unasked,omitempty"`
}

// A Use is what is taken of a device.
type Use struct {
	Promised uint64 // bytes
	Bricks   int    // of volumes, reservations and moves
	Discards int
}

// Uses tells, by the devices' IDs, what is taken of them.
func (s *State) Uses() map[string]Use {
	out := map[string]Use{}
	add := func(each Use, bricks ...Brick) {
		for _, b := range bricks {
			if u := out[b.Device]; b.Device != "" {
				out[b.Device] = Use{u.Promised + b.Size, u.Bricks + each.Bricks, u.Discards + each.Discards}
			}
		}
	}
	for _, v := range s.Volumes {
		add(Use{Bricks: 1}, v.Bricks...)
	}
	for _, r := range s.Reservations {
		add(Use{Bricks: 1}, r.Bricks...)
		add(Use{}, r.Growth...)
	}
	for v, j := range s.Moves() {
		add(Use{Bricks: 1}, v.Target(j.Move))
	}
	for _, d := range s.Discards {
		add(Use{Discards: 1}, d.Brick)
	}
	return out
}

func (s *State) reserve(r *Reservation) (*State, error) {
	v := s.Volumes[r.Volume]
	switch {
	case s.Reservations[r.Volume] != nil:
		return nil, beingChanged(r.Volume)
	case len(r.Before) == 0 && (v != nil || s.hasVolumeID(r.VolumeID)):
		return nil, refuse("Volume %s already exists", r.Volume)
	case len(r.Before) > 0 && (v == nil || v.ID != r.VolumeID || !slices.Equal(v.Bricks, r.Before)):
		return nil, beingChanged(r.Volume)
	}
	if err := r.checkShrinkage(v); err != nil {
		return nil, err
	}
	for i, b := range r.Bricks {
		if b.Device == "" { // the clone of a brick that was named by hand
			if err := cmp.Or(s.checkPlace(r.Bricks, i), s.checkOutsideDevices(b)); err != nil {
				return nil, err
			}
		} else if d := s.Devices[b.Device]; d == nil || !d.Takes() || !s.NodeLabels[d.Node].Takes() {
			return nil, refuse("The device for brick %s is not accepting new bricks", b.Name())
		}
	}
	next := s.clone()
	next.Reservations = put(s.Reservations, r.Volume, r)
	uses := next.Uses()
	for _, b := range slices.Concat(r.Bricks, r.Growth) {
		if d := s.Devices[b.Device]; d != nil && uses[d.ID].Promised-r.shrinkageOn(d.ID) > d.Size {
			return nil, refuse("No space: device %s is allocated to other volumes", d.Name())
		}
	}
	for _, b := range r.Growth {
		if j := s.MoveOf(v, b); j != nil {
			if d := s.Devices[j.Move.To.Device]; d != nil && uses[d.ID].Promised+b.Size > d.Size {
				return nil, refuse("No space: brick %s is moving to device %s, where it cannot grow so much; wait, or "+
					"run gofs job stop %s %s:%s", b.Name(), d.Name(), v.Name, jobkind.Move, b.ID)
			}
		}
	}
	if len(r.Bricks) == 0 && v != nil {
		return s.with(v, func(v *Volume) { v.Bricks = r.resized(v.Bricks) }), nil
	}
	return next, nil
}

func beingChanged(name string) error {
	return refuse("Another command is creating or changing volume %s; try again when it has finished", name)
}

func (s *State) hasVolumeID(id string) bool {
	return s.VolumeWithID(id) != nil || slices.ContainsFunc(slices.Collect(maps.Values(s.Reservations)),
		func(r *Reservation) bool { return r.VolumeID == id })
}

// RefersToVolumeID reports whether a volume, a reservation or a grant has this ID. Grants outlive their volume, and
// would apply to a new volume that reused its ID.
func (s *State) RefersToVolumeID(id string) bool {
	return s.hasVolumeID(id) || slices.ContainsFunc(s.Clients, func(c Client) bool {
		return slices.ContainsFunc(c.Grants, func(g Grant) bool { return g.VolumeID == id })
	})
}

// VolumeWithID returns the volume that has this UUID, or nil.
func (s *State) VolumeWithID(id string) *Volume {
	for _, v := range s.Volumes {
		if v.ID == id {
			return v
		}
	}
	return nil
}

// placeIn returns where list has a brick in the directory of b; -1: nowhere.
func (b Brick) placeIn(list []Brick) int {
	return slices.IndexFunc(list, func(c Brick) bool { return c.Node == b.Node && c.Path == b.Path })
}

// resized returns a copy of bricks with the Growth and the Shrinkage applied.
func (r *Reservation) resized(bricks []Brick) []Brick {
	bricks = slices.Clone(bricks)
	for i, b := range bricks {
		same := func(c Brick) bool { return c.ID == b.ID } // it may have moved
		if k := slices.IndexFunc(r.Growth, same); k >= 0 {
			bricks[i].Size += r.Growth[k].Size
		} else if k := slices.IndexFunc(r.Shrinkage, same); k >= 0 {
			bricks[i].Size -= r.Shrinkage[k].Size
		}
	}
	return bricks
}

// cancel discards what a command has reserved and not used.
func (s *State) cancel(order string) *State {
	next := s.clone()
	for name, r := range s.Reservations {
		if r.Order == order {
			next.Reservations = drop(s.Reservations, name)
			next.discard(Discard{Volume: name, VolumeID: r.VolumeID, Unused: true}, r.Bricks...)
		}
	}
	return next
}

// discard adds bricks to the Discards of s, which is a copy. A brick that a person named stays if it has been used.
func (s *State) discard(like Discard, bricks ...Brick) {
	for _, like.Brick = range bricks {
		if like.IsPools() || like.Unused {
			s.Discards = append(slices.Clip(s.Discards), like)
		}
	}
}

// without forgets a volume, and discards its bricks unless it KeepsFiles. v may be nil: it is forgotten already.
func (s *State) without(v *Volume) *State {
	if v == nil {
		return s.clone()
	}
	next := s.withoutJobs(v)
	delete(next.Volumes, v.Name)
	if !v.KeepsFiles() {
		next.discard(Discard{Volume: v.Name, VolumeID: v.ID}, v.Bricks...)
	} else { // a replaced brick may be the better copy
		next.Discards = slices.DeleteFunc(slices.Clone(next.Discards), func(x Discard) bool {
			return x.VolumeID == v.ID && !x.Unused
		})
	}
	return next
}

// cleared forgets a discard whose directory is gone.
func (s *State) cleared(d *Discard) *State {
	next := s.clone()
	next.Discards = slices.DeleteFunc(slices.Clone(s.Discards), func(x Discard) bool { return x == *d })
	return next
}

// checkReserved refuses a new volume that would take the name or the space of another command.
func (s *State) checkReserved(v *Volume) error {
	r := s.Reservations[v.Name]
	switch {
	case v.Provision != nil && (r == nil || !slices.Equal(r.Bricks, v.Bricks)):
		return refuse("The space reserved for volume %s was released while its node was offline; try again", v.Name)
	case v.Provision != nil:
		return nil
	case r != nil && r.VolumeID != v.ID:
		return beingChanged(v.Name)
	}
	for _, b := range v.Bricks {
		if r != nil && slices.Contains(r.Bricks, b) { // as is the clone of a brick that a repair has put on a device
			continue
		}
		if err := s.checkOutsideDevices(b); err != nil {
			return err
		}
	}
	return nil
}

// checkOutsideDevices refuses a brick named by hand that would use space which is promised to others.
func (s *State) checkOutsideDevices(b Brick) error {
	if d := s.deviceAt(b.Node, b.Path); d != nil {
		return refuse("Brick %s is on device %s, which is managed by the pool; choose another directory", b.Name(),
			d.Name())
	}
	return nil
}

// withSpace gives the bricks of c their devices and sizes. It returns them, and a state in which the reservation that
// they come from is used up. A brick named by hand gets the size of its replica set.
func (s *State) withSpace(v *Volume, c *ChangeBricks) (next *State, after []Brick, err error) {
	r, used := s.Reservations[v.Name], 0
	if r == nil || r.VolumeID != v.ID {
		r = &Reservation{}
	}
	next, after = s.clone(), slices.Clone(c.After)
	for i := range after {
		b := &after[i]
		if k := b.placeIn(v.Bricks); k >= 0 {
			b.Device, b.Size, b.Named = v.Bricks[k].Device, v.Bricks[k].Size, v.Bricks[k].Named
		} else if k := b.placeIn(r.Bricks); k >= 0 {
			b.Device, b.Size = r.Bricks[k].Device, r.Bricks[k].Size
			used++
			if i < len(v.Bricks) && v.Bricks[i].ID == b.ID {
				next.discard(Discard{Volume: v.Name, VolumeID: v.ID, Replaced: c.Replaced}, v.Bricks[i])
			}
		} else if err := s.checkOutsideDevices(*b); err != nil {
			return nil, nil, err
		} else if first := i / c.Replica * v.Replica; first < len(v.Bricks) {
			b.Size = v.Limit(first)
		} else if v.Provision != nil {
			return nil, nil, refuse("Volume %s has a size; grow it with 'gofs volume expand'", v.Name)
		}
	}
	if used == 0 {
		return next, after, nil
	}
	if used < len(r.Bricks) {
		return nil, nil, beingChanged(v.Name)
	}
	next.Reservations = drop(s.Reservations, v.Name)
	return next, r.resized(after), nil
}
