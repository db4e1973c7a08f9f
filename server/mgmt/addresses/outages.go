package addresses

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// An NFS server that waits for a volume cannot tell whose fault that is. If the volume is offline, moving its addresses
// would only disturb the clients of other volumes. But if the volume has been available all the while, as when a
// firewall lets only the daemons through, then this node is cut off from it, and another may do better.

const (
	// outageCheckPause is the time between looks at the pool's health while the NFS server waits.
	outageCheckPause = 2 * time.Second
	// reconnectTime is how long the NFS server may take to find a volume that is available.
	reconnectTime = 10 * time.Second
	// quietTime is after how long without a wait an outage is over. A client that is told to try later does so
	// after 5 s. It is less than reconnectTime, so that two mishaps do not add up to an outage.
	quietTime = 7 * time.Second
)

// outages finds the volumes from which this node is cut off. Its methods may be called concurrently.
type outages struct {
	mu        sync.Mutex           // guards all
	waited    map[string]time.Time // mgmt.ServeReply.Waited
	available map[string]time.Time // since when each look has found such a volume available
	volume    string               // the last from which the node was found to be cut off
	found     time.Time            // and when
}

func (o *outages) note(waited map[string]time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.waited = waited
}

// cutOff returns a volume from which the node has been cut off within this time, or "".
func (o *outages) cutOff(within time.Duration) string {
	o.mu.Lock()
	defer o.mu.Unlock()
	if time.Since(o.found) > within {
		return ""
	}
	return o.volume
}

// run judges the outages until ctx ends.
func (o *outages) run(ctx context.Context, routes mgmt.Routes) {
	for sleep.For(ctx, outageCheckPause) == nil {
		o.mu.Lock()
		waited := maps.Clone(o.waited)
		mayBlame := slices.ContainsFunc(slices.Collect(maps.Values(o.available)),
			func(since time.Time) bool { return time.Since(since) > reconnectTime })
		o.mu.Unlock()
		maps.DeleteFunc(waited, func(_ string, at time.Time) bool { return time.Since(at) > quietTime })
		var volumes []mgmt.VolumeHealth
		if len(waited) > 0 {
			q := &mgmt.HealthReq{Fresh: mayBlame, Passive: true}
			if h, err := mgmt.PoolHealth.Here(ctx, routes, q); err == nil {
				volumes = h.Volumes
			}
		}
		o.judge(waited, volumes, time.Now())
	}
}

// judge takes a look at the volumes, which was made after those waits.
func (o *outages) judge(waited map[string]time.Time, volumes []mgmt.VolumeHealth, now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	before := o.available
	o.available = map[string]time.Time{}
	for _, v := range volumes {
		at, waits := waited[v.Name]
		if !waits || !isAvailable(&v) {
			continue
		}
		since, known := before[v.Name]
		if !known {
			since = now
		}
		if o.available[v.Name] = since; at.Sub(since) > reconnectTime {
			o.volume, o.found = v.Name, now
		}
	}
}

// isAvailable reports whether a client that reaches the bricks can use all files of a volume.
func isAvailable(v *mgmt.VolumeHealth) bool {
	return v.Status == string(store.Started) && !slices.ContainsFunc(v.Sets, func(set mgmt.SetHealth) bool {
		return !set.Quorum || set.Unfilled || set.OnlyCopy != nil
	})
}
