package volumes

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/safety"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

// sampled is how many pending inodes of a brick OnlyCopy looks at. There may be millions, and monitoring asks often.
const sampled = 2000

// OnlyCopy tells doctor what a set would lose if its offline bricks never came back, or returns nil if that is nothing
// or everything. The pool's log has only the rebuilds that the pool has begun by itself, so OnlyCopy also marks a brick
// as Filling if the answers show that a command has replaced it.
func (vs *Volumes) OnlyCopy(ctx context.Context, v *store.Volume, set *mgmt.SetHealth) *mgmt.OnlyCopy {
	r := safety.Configured(v, v.BrickCalled(set.Bricks[0].Name()))
	var online []store.Brick
	var offline quorum.Set
	for k, h := range set.Bricks {
		switch h.State {
		case mgmt.BrickJoining, mgmt.BrickStopped:
		case mgmt.BrickOnline:
			online = append(online, v.Bricks[v.BrickCalled(h.Name())])
		default:
			offline |= quorum.Of(k)
		}
	}
	up := r.WithIDs(idsOf(online)...)
	stay := r.Data(up)
	if offline == 0 || stay.Len() < v.DataBricks() {
		return nil
	}
	cost := &mgmt.OnlyCopy{Bricks: r.Names(offline)}
	if slices.ContainsFunc(set.Bricks, mayBlame) {
		vs.addEntries(ctx, v, r, online, cost)
	}
	var filling quorum.Set
	for k := range up.Each {
		if b := &set.Bricks[k]; b.Filling || r.Forgetful().Has(k) {
			b.Filling, filling = true, filling|quorum.Of(k)
		}
	}
	lost := v.SnapshotsLostWith(func(b store.Brick) bool { return slices.Contains(cost.Bricks, b.Name()) })
	cost.Snapshots = slices.DeleteFunc(lost, func(name string) bool { return name == "" })
	cost.Unknown = r.MayBeAhead(offline) &&
		slices.ContainsFunc(set.Bricks, func(b mgmt.BrickHealth) bool { return b.Directory != "" && !b.Arbiter })
	if filling != 0 && stay != r.Data(r.All()) && r.MayBeAhead(offline|filling) { // as in MayLose
		cost.Unknown = true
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

// addEntries asks the online bricks of a set for which inodes too few of them are up to date.
func (vs *Volumes) addEntries(ctx context.Context, v *store.Volume, r *safety.Report, online []store.Brick,
	cost *mgmt.OnlyCopy) {

	stay := r.Data(r.WithIDs(idsOf(online)...))
	q := &mgmt.BlameAsk{Bricks: idsOf(online), Sample: sampled}
	for _, b := range online {
		for _, a := range ask(ctx, vs, v, b.Name(), mgmt.AskBlame, q) {
			r.Hear(q, &a.BrickAnswer)
			cost.More = cost.More || a.Err != nil
		}
	}
	gfids, more := r.OnlyCopies(stay)
	cost.More = cost.More || more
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
