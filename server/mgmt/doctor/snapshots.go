package doctor

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/gofs/gofs/protocol/mgmt"
)

// snapshots examines those of a volume, which need not be started.
func (e *exam) snapshots(v *mgmt.VolumeHealth) {
	s, at := &v.Snapshots, about{volume: v.Name}
	status := remedy("See their state and size", "gofs snapshot status volume %s", v.Name)
	if len(s.Restoring) > 0 {
		remedies := []mgmt.Remedy{remedy("Check that the nodes are connected", "gofs pool list")}
		if s.MayCancel {
			remedies = append(remedies, remedy("Or go back to the state before the restore",
				"gofs snapshot restore volume %s cancel", v.Name))
		}
		e.find(mgmt.Warning, "snapshot-restore", at, fmt.Sprintf("Volume %s is being restored to a snapshot, and "+
			"is still waiting for %s. A daemon that cannot restore its brick logs why.", v.Name, some(s.Restoring)),
			remedies...)
	}
	if s.Degraded > 0 {
		severity := mgmt.Warning
		if slices.ContainsFunc(v.Sets, func(set mgmt.SetHealth) bool { return set.Filling() > 0 }) && v.Pending > 0 {
			severity = mgmt.Notice // that is a part of every repair
		}
		e.find(severity, "snapshot-degraded", at, fmt.Sprintf("Some bricks of volume %s lack %d of its "+
			"snapshots, which are rebuilt once these bricks are online and healed.", v.Name, s.Degraded), status)
	}
	for _, schedule := range s.Schedules {
		if schedule.Error != "" {
			e.find(mgmt.Warning, "snapshot-schedule", at,
				fmt.Sprintf("Schedule %s takes no snapshots of volume %s: %s.", schedule.Name, v.Name, schedule.Error),
				remedy("Once that is fixed, it catches up", "gofs snapshot schedule list %s", v.Name))
		}
	}
	makeSpace := remedy("Delete the oldest", "gofs snapshot delete %s", cmp.Or(s.Oldest, "SNAPSHOT"))
	if s.Oldest != "" {
		makeSpace = makeSpace.With(mgmt.ActionDeleteSnapshot, v.Name, s.Oldest)
	}
	if s.Count > 0 && s.Count >= s.HardLimit {
		e.find(mgmt.Warning, "snapshot-limit", at,
			fmt.Sprintf("Volume %s has reached its limit of %d snapshots.", v.Name, s.HardLimit), makeSpace)
	}
	full := slices.ContainsFunc(v.Sets, func(set mgmt.SetHealth) bool {
		return slices.ContainsFunc(set.Bricks, func(b mgmt.BrickHealth) bool {
			_, severity := fullness(b.Room.Total-b.Room.Free, b.Room.Total)
			return severity != ""
		})
	})
	if s.Count+len(v.Sessions) > 0 && full {
		e.find(mgmt.Warning, "snapshot-space", at, fmt.Sprintf("A disk of volume %s is nearly full, and deleting "+
			"files frees no space while a snapshot has them.", v.Name), status, makeSpace)
	}
}
