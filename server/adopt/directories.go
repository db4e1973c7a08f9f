package adopt

import (
	"context"
	"fmt"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/volfile/volgen"
)

// GlusterFS expects every directory on every set. It creates a missing copy when a client looks the directory up, but
// its rebalance, and listings with cluster.readdir-optimize, take the subdirectories from the first set alone.

// quickWalk is the time within which a gateway gets a new option, and for which clients may be paused for a walk.
const quickWalk = 10 * time.Second

// mayLackCopies reports whether some set of a volume may lack a directory that another one has.
func mayLackCopies(s *store.State, v *store.Volume) bool {
	return s.Level >= feature.SoleDirectories && len(v.Bricks) > max(v.Replica, 1)
}

// distributeDirectories keeps new directories from being sole, and distributes those that are. A gateway may make
// some more until it gets the option, so each volume is walked twice. The second walks that are quick are left to the
// caller, for when the clients are paused: it returns their volumes.
func (c *crew) distributeDirectories(ctx context.Context, s *store.State) (unsure []string, _ error) {
	for _, name := range s.Names() {
		if v := s.Volumes[name]; !mayLackCopies(s, v) || v.Status != store.Started {
			continue
		}
		c.say("Turning %s off, and giving each directory of volume %s a copy on every set.", volgen.SoleDirectories,
			name)
		off := &mgmt.SetReq{Name: name, Options: []mgmt.Option{{Key: volgen.SoleDirectories, Value: "off"}}}
		if s.Handover == "" { // otherwise an earlier undo has set it, or gofs has not served any client yet
			if _, err := call(ctx, c.daemonSocket(), mgmt.VolumeSet, off); err != nil {
				return nil, err
			}
		}
		began := time.Now()
		err := c.distribute(ctx, name)
		if err == nil && time.Since(began) < quickWalk {
			unsure = append(unsure, name)
		} else if err == nil {
			err = c.distribute(ctx, name)
		}
		if err != nil {
			return nil, err
		}
	}
	return unsure, nil
}

// distribute walks a volume once, and distributes the sole directories that it meets.
func (c *crew) distribute(ctx context.Context, volume string) error {
	if err := c.unlessForced(ctx, c.CheckTree(ctx, c.daemonSocket(), volume)); err != nil {
		return fmt.Errorf("cannot copy the directories of volume %s to all sets; see 'gofs doctor' (%w)", volume, err)
	}
	return nil
}
