package volgen

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/volfile"
)

// SnapDir is the option that gives every directory its .snaps.
const SnapDir = "features.uss"

// setDefaultSnapDir turns .snaps on if nobody has chosen. A real entry with that name then stays visible, or it would
// vanish when the pool's level is raised, and rsync --delete would remove it from the backup.
func setDefaultSnapDir(v *Volume, top *volfile.Node) {
	if _, chosen := v.Options[SnapDir]; !chosen && v.InPool && v.Level >= feature.DefaultSnapDir {
		top.Set("uss", "on")
		top.Set("uss-yields", "on")
	}
}

// A Snapshot is one of a Volume.
type Snapshot struct {
	ID      uint64
	Active  bool
	Holders []string // the Identity of each brick that has all of it
}

// setSnapshots tells a brick which snapshots to keep, and which of them to serve.
func setSnapshots(v *Volume, b Brick, server *volfile.Node) {
	add := func(key string, id uint64) {
		list, _ := server.Get(key)
		server.Set(key, strings.TrimSpace(fmt.Sprint(list, " ", id)))
	}
	if v.FencingToken != 0 {
		add("epoch", v.FencingToken)
	}
	if v.LastSnapshot != 0 {
		add("last-snapshot", v.LastSnapshot)
	}
	for _, s := range v.Snapshots {
		if add("snapshots", s.ID); s.Active && slices.Contains(s.Holders, b.Identity()) {
			add("served-snapshots", s.ID)
		}
	}
}

// SnapshotGraph returns the graph of a mount of a snapshot. It leaves out the sets that were added later. A brick
// serves a snapshot only if it has all of it, so a replica set needs neither a quorum nor its arbiter.
func SnapshotGraph(live *Volume, s Snapshot) *volfile.Graph {
	v := *live
	v.Quota = Quota{}
	v.Bricks, v.Options = slices.Clone(v.Bricks), maps.Clone(v.Options)
	for _, set := range v.Subvolumes() {
		bricks := v.Bricks[set.First:][:set.Count]
		has := slices.ContainsFunc(bricks, func(b Brick) bool { return slices.Contains(s.Holders, b.Identity()) })
		for i := range bricks {
			b := &bricks[i]
			b.Hidden, b.Shunned, b.Arriving = b.Hidden || !has || v.IsArbiter(set.First+i), false, false
		}
	}
	for _, key := range []string{"cluster.quorum-count", "cluster.read-subvolume", "cluster.read-subvolume-index"} {
		delete(v.Options, key)
	}
	v.Options["cluster.quorum-type"], v.Options["features.read-only"], v.Options[SnapDir] = "none", "on", "off"
	g := ClientGraph(&v)
	for _, n := range g.Nodes {
		switch n.Type {
		case "protocol/client", "debug/io-stats":
			n.Set("snapshot", strconv.FormatUint(s.ID, 10))
		case "cluster/distribute":
			n.Set("immutable", "on")
		}
	}
	return g
}
