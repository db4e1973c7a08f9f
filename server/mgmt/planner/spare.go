package planner

import (
	"slices"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/placement"
	"github.com/gofs/gofs/server/mgmt/store"
)

// Spare says ahead of time for which failures a plan would have no space. It returns nil if no volume has redundancy.
func Spare(s *store.State, h *mgmt.Health) *mgmt.Spare {
	sets := Sets(s, h, "")
	if len(sets) == 0 {
		return nil
	}
	spare := &mgmt.Spare{Disks: []string{}, Servers: []string{}}
	for _, d := range placement.Unspared(h.Devices, sets, placement.DiskOf) {
		spare.Disks = append(spare.Disks, d.Host+":"+d.Path)
	}
	for _, d := range placement.Unspared(h.Devices, sets, placement.ServerOf) {
		spare.Servers = append(spare.Servers, d.Host)
	}
	for _, name := range s.Names() {
		if v := s.Volumes[name]; v.Replica > 1 && !repairs(v) {
			spare.Off = append(spare.Off, name)
		}
	}
	slices.Sort(spare.Disks)
	slices.Sort(spare.Servers)
	return spare
}

// Sets returns the sets that have redundancy, with the sizes that their repairs would take. It leaves out the volume
// called except.
func Sets(s *store.State, h *mgmt.Health, except string) (sets []placement.Set) {
	devices := map[string]*mgmt.Device{}
	for i := range h.Devices {
		devices[h.Devices[i].ID] = &h.Devices[i]
	}
	for _, b := range bricks(s, h) {
		if b.volume.Replica == 1 || b.volume.Name == except {
			continue
		}
		if b.index%b.volume.Replica == 0 {
			sets = append(sets, placement.Set{Rule: RuleOf(b.volume)})
		}
		place := devices[b.Device]
		if place == nil {
			place = &mgmt.Device{NodeID: b.NodeID, Zone: s.NodeLabels[b.NodeID].Zone, Host: b.Host, Path: b.Path,
				Filesystem: b.Room.Filesystem}
		}
		set := &sets[len(sets)-1]
		set.Places, set.Sizes = append(set.Places, place), append(set.Sizes, b.size())
	}
	return sets
}
