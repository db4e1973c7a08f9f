package doctor

import (
	"fmt"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
)

// sessions examines the geo-replication of a volume, which need not be started.
func (e *exam) sessions(v *mgmt.VolumeHealth) {
	for _, s := range v.Sessions {
		at := about{volume: v.Name, subject: s.Peer}
		called := fmt.Sprintf("Geo-replication from %s to %s", v.Name, s.Peer)
		if !s.Primary {
			called = "Geo-replication to volume " + v.Name
		}
		const command = "gofs volume geo-replication %s "
		status := remedy("See the details, on both sites", command+"status", v.Name)
		switch s.Status {
		case mgmt.GeoFaulty:
			e.find(mgmt.Warning, "geo-faulty", at, called+" is failing: "+s.Problem+".", status)
		case mgmt.GeoCreated, mgmt.GeoStopped, mgmt.GeoPaused:
			e.find(mgmt.Notice, "geo-idle", at, called+" is not running.",
				remedy("Start it", command+"%s start force", v.Name, s.Peer).
					With(mgmt.ActionStartSession, v.Name, s.Peer))
		default:
			if s.Round == "" {
				e.find(mgmt.Notice, "geo-first-round", at, called+" has no complete round yet.", status)
			}
		}
		if s.Late {
			e.find(mgmt.Warning, "geo-lag", at, fmt.Sprintf("%s is %v behind, which is what a failover would lose.",
				called, s.Lag.Round(time.Second)), status)
		}
		if len(s.SplitBrain) > 0 {
			e.find(mgmt.Warning, "geo-differs", at,
				fmt.Sprintf("%s leaves out what is in split-brain: %s.", called, some(s.SplitBrain)),
				remedy("Resolve that, and the next round sends it", "gofs volume heal %s info split-brain", v.Name))
		}
		if len(s.LeftOut) > 0 {
			e.find(mgmt.Warning, "geo-differs", at, fmt.Sprintf("%s is incomplete: %s.", called, some(s.LeftOut)),
				remedy("Change these files on a mount, and then", command+"%s resync", v.Name, s.Peer))
		}
		if s.Differences > 0 {
			e.find(mgmt.Warning, "geo-differs", at, fmt.Sprintf("%s has %d files that differ.", called, s.Differences),
				remedy("Repair the secondary", command+"%s resync", v.Name, s.Peer))
		}
	}
}
