package volumes

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

// sampled is how many pending inodes of a brick OnlyCopy looks at. There may be millions, and monitoring asks often.
const sampled = 2000

// OnlyCopy tells doctor what a set would lose if its offline bricks never came back, or returns nil if that is nothing
// or everything.
func (vs *Volumes) OnlyCopy(ctx context.Context, v *store.Volume, set *mgmt.SetHealth) *mgmt.OnlyCopy {
	cost := &mgmt.OnlyCopy{}
	var online []store.Brick
	var stay []string // IDs of the online data bricks
	for _, h := range set.Bricks {
		b := v.Bricks[v.BrickCalled(h.Name())]
		switch h.State {
		case mgmt.BrickJoining, mgmt.BrickStopped:
		case mgmt.BrickOnline:
			if online = append(online, b); !h.Arbiter {
				stay = append(stay, b.ID)
			}
		default:
			cost.Bricks = append(cost.Bricks, b.Name())
		}
	}
	if cost.Bricks == nil || len(stay) < v.DataBricks() {
		return nil
	}
	if slices.ContainsFunc(set.Bricks, mayBlame) {
		vs.addEntries(ctx, v, online, stay, cost)
	}
	lost := v.SnapshotsLostWith(func(b store.Brick) bool { return slices.Contains(cost.Bricks, b.Name()) })
	cost.Snapshots = slices.DeleteFunc(lost, func(name string) bool { return name == "" })
	cost.Unknown = (hidesBlame(v, len(cost.Bricks)) || survivorIsBehind(v, v.BrickCalled(cost.Bricks[0]))) &&
		slices.ContainsFunc(set.Bricks, func(b mgmt.BrickHealth) bool { return b.Directory != "" && !b.Arbiter })
	if set.Filling() > 0 && hidesBlame(v, len(cost.Bricks)+set.Filling()) { // as in checkBlameKnown
		cost.Unknown = cost.Unknown || len(stay) < v.Replica-v.Arbiter
	}
	for _, b := range online {
		if m := v.RebuildOf(v.BrickCalled(b.Name())); m != nil {
			cost.Replaced = append(cost.Replaced, m.From)
		}
	}
	if cost.Entries+len(cost.Snapshots) == 0 && !cost.Unknown {
		return nil
	}
	return cost
}

// mayBlame reports whether a brick is online, and not known to have an empty index.
func mayBlame(b mgmt.BrickHealth) bool {
	return b.State == mgmt.BrickOnline && (b.Heal == nil || b.Heal.Total > 0)
}

// addEntries asks the online bricks of a set for which inodes too few of those in stay are up to date.
func (vs *Volumes) addEntries(ctx context.Context, v *store.Volume, online []store.Brick, stay []string,
	cost *mgmt.OnlyCopy) {

	var reports []*mgmt.BlameReport
	for _, b := range online {
		for _, a := range ask(ctx, vs, v, b.Name(), mgmt.AskBlame, &mgmt.BlameAsk{Bricks: stay, Sample: sampled}) {
			reports = append(reports, a.Reply)
		}
	}
	gfids, more := onlyCopies(reports, stay, v.DataBricks())
	cost.More = more || slices.Contains(reports, nil)
	slices.Sort(gfids)
	cost.Entries, gfids = len(gfids), gfids[:min(len(gfids), mgmt.MaxProblems)]
	paths := vs.Paths(ctx, only(v, online...), gfids)
	for _, g := range gfids {
		cost.Examples = append(cost.Examples,
			mgmt.HealEntry{GFID: g, Path: cmp.Or(paths[g], "<gfid:"+g+">"), Lost: true})
	}
	vs.NameShards(ctx, v, cost.Examples)
}

// NameShards sets ShardOf in the entries that are lost or in split-brain. A brick cannot, since the file may be on
// another set.
func (vs *Volumes) NameShards(ctx context.Context, v *store.Volume, entries []mgmt.HealEntry) {
	files := map[int]string{} // GFIDs, by entry
	for i, e := range entries {
		if g, isShard := fop.FileOfShard(e.Path); isShard && (e.Split || e.Lost) {
			files[i] = g
		}
	}
	paths := vs.Paths(ctx, v, slices.Compact(slices.Sorted(maps.Values(files))))
	for i, g := range files {
		entries[i].ShardOf = paths[g]
	}
}

// Paths returns a path, by GFID, for each of the inodes that a running brick of v has.
func (vs *Volumes) Paths(ctx context.Context, v *store.Volume, gfids []string) map[string]string {
	if len(gfids) == 0 {
		return nil
	}
	found := map[string]string{}
	for _, a := range ask(ctx, vs, v, "", mgmt.AskPaths, &mgmt.PathsAsk{GFIDs: gfids}) {
		maps.Copy(found, a.Reply)
	}
	return found
}
