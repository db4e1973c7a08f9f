package snapshots

import (
	"cmp"
	"context"
	"slices"

	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

// A brick that is blamed for anything does not take part in a snapshot, so one file in split-brain would rule out all
// of its set. Blame for such a file is therefore disregarded. The snapshot keeps that blame, and so has the file as the
// volume does: unreadable, with all of its versions.

// mostSplitBrains bounds the files in split-brain that a snapshot may have, since the pool's configuration lists them.
const mostSplitBrains = 100

// findHolders marks the stale members, and sets c.splitBrain.
func (c *cut) findHolders(ctx context.Context) {
	c.splitBrain = nil
	c.findStale()
	n := &store.Snapshot{Holders: c.holders()}
	for first := 0; first < len(c.members); first += c.v.Replica {
		set := c.members[first:][:c.v.Replica]
		// An offline brick may have the good copy of everything that the others lack.
		offline := slices.ContainsFunc(set[:len(set)-c.v.Arbiter], func(m *member) bool { return !m.takesPart() })
		if !offline && !c.v.Readable(n, c.v.SetOf(first)) {
			step(ctx, c, snap.Blames, func(m *member) bool { return m.takesPart() && slices.Contains(set, m) },
				func(m *member, list snap.BlameList) { m.blames = list })
			c.disregardSplitBrain(set)
		}
	}
	c.findStale()
}

// disregardSplitBrain adds the inodes without enough good copies to c.splitBrain, and takes their blame from the
// members.
func (c *cut) disregardSplitBrain(set []*member) {
	if slices.ContainsFunc(set, func(m *member) bool { return m.blames.More }) {
		return
	}
	blamed := map[fop.GFID][]string{}
	for _, m := range set {
		for g, ids := range m.blames.Inodes {
			blamed[g] = append(blamed[g], ids...)
		}
	}
	var splitBrain []fop.GFID
	for g, ids := range blamed {
		good := slices.DeleteFunc(slices.Clone(set[:len(set)-c.v.Arbiter]),
			func(m *member) bool { return slices.Contains(ids, m.ID) })
		if len(good) < c.v.DataBricks() && !isHealableDir(set, g, ids) {
			splitBrain = append(splitBrain, g)
		}
	}
	if len(splitBrain) == 0 || len(c.splitBrain)+len(splitBrain) > mostSplitBrains {
		return
	}
	c.splitBrain = append(c.splitBrain, splitBrain...)
	for _, m := range set {
		if !m.takesPart() { // what it has said before still counts
			continue
		}
		m.Blamed = nil
		for g, ids := range m.blames.Inodes {
			if !slices.Contains(splitBrain, g) {
				m.Blamed = append(m.Blamed, ids...)
			}
		}
	}
}

// isHealableDir reports whether g is a directory with a copy that is not blamed. One is enough to heal it, even the
// arbiter's. Until then the others lack names, and so would the snapshot.
func isHealableDir(set []*member, g fop.GFID, blamed []string) bool {
	return slices.ContainsFunc(set, func(m *member) bool {
		return slices.Contains(m.blames.Dirs, g) && !slices.Contains(blamed, m.ID)
	})
}

// nameSplitBrain sets c.splitBrainPaths from the members' answers.
func (c *cut) nameSplitBrain() {
	c.splitBrainPaths = map[string]string{}
	for _, g := range c.splitBrain {
		var path string
		for _, m := range c.members {
			path = cmp.Or(path, m.paths[g])
		}
		c.splitBrainPaths[g.String()] = cmp.Or(path, "<gfid:"+g.String()+">")
	}
}
