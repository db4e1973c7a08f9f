package store

import (
	"slices"

	"github.com/gofs/gofs/internal/rules/feature"
)

// SetSize gives a size to a volume whose bricks were named by hand. Their disks become devices, so that the volume
// grows, splits and is repaired like any other. No brick moves.
type SetSize struct {
	VolumeID string  `json:"volumeID"`
	Before   []Brick `json:"before"` // that the volume must have
	// Places has the Device, Size and Named of each brick.
	Places []Brick `json:"places"`
	// Devices are the new ones.
	Devices []*Device `json:"devices,omitempty"`
	// Found has, by a device's ID, the bytes of these bricks that its Size has left out as somebody else's.
	Found   map[string]uint64 `json:"found,omitempty"`
	Created string            `json:"created"` // as in Provision
}

func (s *State) setSize(c *SetSize) (next *State, err error) {
	v := s.VolumeWithID(c.VolumeID)
	switch {
	case s.Level < feature.OneKind:
		return nil, refuse("A volume with named bricks can have a size from feature level %v on; see gofs pool level",
			feature.OneKind)
	case v == nil:
		return nil, refuse("The volume was deleted in the meantime")
	case v.Provision != nil || !slices.Equal(v.Bricks, c.Before) || len(c.Places) != len(v.Bricks):
		return nil, bricksChanged(v)
	case s.Reservations[v.Name] != nil ||
		slices.ContainsFunc(v.Bricks, func(b Brick) bool { return s.MoveOf(v, b) != nil }):
		return nil, beingChanged(v.Name)
	}
	if next, err = s.withDevices(c); err != nil {
		return nil, err
	}
	bricks := slices.Clone(v.Bricks)
	for i, place := range c.Places {
		if place.Device != "" && next.Devices[place.Device] == nil {
			return nil, refuse("The device of brick %s was removed in the meantime; try again", bricks[i].Name())
		}
		bricks[i].Device, bricks[i].Size, bricks[i].Named = place.Device, place.Size, place.Named
	}
	provision := &Provision{Named: true, Created: c.Created}
	return next.with(v, func(v *Volume) { v.Bricks, v.Provision = bricks, provision }), nil
}

// withDevices returns a copy of s with the devices that c adds and enlarges.
func (s *State) withDevices(c *SetSize) (next *State, err error) {
	next = s.clone()
	for _, d := range c.Devices {
		if next, err = next.addDevice(d); err != nil {
			return nil, err
		}
	}
	for id, found := range c.Found {
		if d := next.Devices[id]; d != nil && d.Total > 0 { // a size that a person has chosen stays
			larger := *d
			larger.Size = max(d.Size, min(d.Size+found, d.Total-d.Total/KeptShare))
			next.Devices = put(next.Devices, id, &larger)
		}
	}
	return next, nil
}

// chargeLeftovers takes from the devices of next, which is a copy, the space of the Named bricks that have left their
// volumes since s. Their files stay on the disk, so that space must not be promised again.
func (s *State) chargeLeftovers(next *State) {
	for name, v := range s.Volumes {
		now := next.Volumes[name]
		if now == v || !v.KeepsFiles() {
			continue
		}
		for _, b := range v.Bricks {
			same := func(c Brick) bool { return c.Named && c.ID == b.ID }
			d := next.Devices[b.Device]
			if b.Named && d != nil && (now == nil || !slices.ContainsFunc(now.Bricks, same)) {
				smaller := *d
				smaller.Size -= min(d.Size, b.Size)
				next.Devices = put(next.Devices, d.ID, &smaller)
			}
		}
	}
}
