package store

import (
	"cmp"
	"maps"
	"slices"
)

// A Device is a directory of a node in which the pool creates bricks by itself.
type Device struct {
	ID   string `json:"id"`   // UUID; a file in Dir has it too
	Node string `json:"node"` // UUID
	Host string `json:"host"` // as the user wrote it
	Path string `json:"path"` // as the user wrote it: Dir, or a raw disk
	Dir  string `json:"dir"`
	Raw  bool   `json:"raw,omitempty"`  // its node mounts the filesystem whose UUID is ID at Dir
	Thin bool   `json:"thin,omitempty"` // that filesystem is on LVM
	Size uint64 `json:"size"`           // bytes that may be promised to bricks
	// Total is the size in bytes of the filesystem, with which Size grows; 0: the user has chosen Size.
	Total uint64 `json:"total,omitempty"`
	Labels
}

// KeptShare is the part of a filesystem that is not promised. Bricks keep 1 % free, and have files of their own.
const KeptShare = 50

// Name is the device as users write it.
func (d *Device) Name() string { return d.Host + ":" + d.Path }

// Labels are what placement knows of a node or a device.
type Labels struct {
	Zone  string            `json:"zone,omitempty"`  // only nodes have one
	State string            `json:"state,omitempty"` // "": Enabled
	Tags  map[string]string `json:"tags,omitempty"`
}

// Enabled is the only Labels.State in which new bricks come.
const Enabled = "enabled"

// Takes tells whether new bricks may come.
func (l Labels) Takes() bool { return l.State == "" || l.State == Enabled }

// mostTags is how many tags a node or a device may have.
const mostTags = 32

// SetLabels changes the labels of a node or a device. What is empty stays as it is.
type SetLabels struct {
	ID string `json:"id"` // of the node or device
	Labels
	ClearTags  bool     `json:"clearTags,omitempty"`
	DeleteTags []string `json:"deleteTags,omitempty"`
}

// ResizeDevice says that the filesystem of a device has another size.
type ResizeDevice struct {
	ID    string `json:"id"`
	Total uint64 `json:"total"`
}

// DeviceList lists the devices by name.
func (s *State) DeviceList() []*Device {
	return slices.SortedFunc(maps.Values(s.Devices), func(a, b *Device) int { return cmp.Compare(a.Name(), b.Name()) })
}

// deviceAt returns the device of a node that is, holds or is inside of path; nil if there is none.
func (s *State) deviceAt(node, path string) *Device {
	for _, d := range s.DeviceList() {
		if d.Node == node && (within(d.Dir, path) || within(path, d.Dir)) {
			return d
		}
	}
	return nil
}

// put returns a copy of m in which key has value.
func put[V any](m map[string]V, key string, value V) map[string]V {
	out := make(map[string]V, len(m)+1)
	maps.Copy(out, m)
	out[key] = value
	return out
}

// drop returns a copy of m without key.
func drop[V any](m map[string]V, key string) map[string]V {
	out := maps.Clone(m)
	delete(out, key)
	return out
}

func (s *State) addDevice(d *Device) (*State, error) {
	if _, ok := s.Nodes[d.Node]; !ok {
		return nil, refuse("Host %s is not in 'Peer in Cluster' state", d.Host)
	}
	if other := cmp.Or(s.Devices[d.ID], s.deviceAt(d.Node, d.Dir)); other != nil {
		return nil, refuse("%s overlaps with device %s", d.Name(), other.Name())
	}
	if len(d.Tags) > mostTags {
		return nil, refuse("a device can have at most %d tags", mostTags)
	}
	next := s.clone()
	next.Devices = put(s.Devices, d.ID, d)
	return next, nil
}

func (s *State) setLabels(c *SetLabels) (*State, error) {
	d, l := s.Devices[c.ID], s.NodeLabels[c.ID]
	if d != nil {
		l = d.Labels
	} else if _, ok := s.Nodes[c.ID]; !ok {
		return nil, refuse("%s is neither a node nor a device in the pool", c.ID)
	}
	tags := map[string]string{}
	for key, value := range l.Tags {
		if !c.ClearTags && !slices.Contains(c.DeleteTags, key) {
			tags[key] = value
		}
	}
	if maps.Copy(tags, c.Tags); len(tags) > mostTags {
		return nil, refuse("a node or a device can have at most %d tags", mostTags)
	}
	l = Labels{Zone: cmp.Or(c.Zone, l.Zone), State: cmp.Or(c.State, l.State), Tags: tags}
	next := s.clone()
	if d == nil {
		next.NodeLabels = put(s.NodeLabels, c.ID, l)
		return next, nil
	}
	changed := *d
	changed.Labels = l
	next.Devices = put(s.Devices, d.ID, &changed)
	return next, nil
}

func (s *State) resizeDevice(c *ResizeDevice) (*State, error) {
	d := s.Devices[c.ID]
	if d == nil || d.Total == 0 {
		return nil, refuse("%s is not a device whose size tracks its filesystem", c.ID)
	}
	changed := *d
	changed.Size, changed.Total = max(d.Size+c.Total, d.Total)-d.Total, c.Total
	next := s.clone()
	next.Devices = put(s.Devices, d.ID, &changed)
	return next, nil
}

// removeDevice forgets a device that no volume uses, and the discards that wait there.
func (s *State) removeDevice(id string) (*State, error) {
	d := s.Devices[id]
	if d == nil {
		return nil, refuse("%s is not a device in the pool", id)
	}
	if n := s.Uses()[id].Bricks; n > 0 {
		return nil, HoldsBricks(d, n)
	}
	next := s.clone()
	next.Devices = drop(s.Devices, id)
	next.Discards = slices.DeleteFunc(slices.Clone(s.Discards), func(x Discard) bool { return x.Device == id })
	return next, nil
}

// HoldsBricks is the refusal to remove a device that has n bricks.
func HoldsBricks(d *Device, n int) error {
	return refuse("Device %s holds %d brick(s); move them with 'gofs device drain', or delete their volumes",
		d.Name(), n)
}

// withoutDevicesOf returns a copy of s that knows nothing of the devices and labels of a node.
func (s *State) withoutDevicesOf(node string) (next *State, err error) {
	next = s.clone()
	next.NodeLabels, next.HeketiNodes = drop(s.NodeLabels, node), drop(s.HeketiNodes, node)
	for _, d := range s.DeviceList() {
		if d.Node != node {
			continue
		}
		if next, err = next.removeDevice(d.ID); err != nil {
			return nil, err
		}
	}
	return next, nil
}
