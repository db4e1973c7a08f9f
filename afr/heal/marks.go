package heal

import (
	"context"
	"slices"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/internal/assert"
	"github.com/gofs/gofs/xlators/fop"
)

// A repair is what was healed under one lock. It is recorded when the lock is released.
type repair struct {
	changed set                           // children that were modified, and must be synced first
	equal   set                           // children whose copies the marks call equal
	marks   [quorum.MaxBricks][]fop.Xattr // for each child, what to add to its counters
	names   []string                      // entries to remove from the directory's index
}

// marksAfter returns the deltas that record that the copies in equal are now identical in these classes. sources are
// the copies that were good before.
//
//  1. Blame of the copies in equal is subtracted.
//  2. If they are all reachable copies, or a quorum, so are their dirty marks.
//  3. If a change was in progress, they then blame the children that are offline or could not be healed. The change may
//     have ended differently there, or those may blame the healed copies, which would be a split-brain. So with one
//     full disk the other two settle the outcome, and applications need not wait for space.
//     They also blame an offline child when they stop blaming one another, unless there were several sources. It keeps
//     that blame, which has to be recognized as outdated even if the source then loses power (hasGoodCopy).
//  4. The copies in equal inherit the sources' blame of other copies.
//
// Steps 2 and 3 have two exceptions:
//
//   - If an offline child may serve alone (Quorum.Divides), it could equally blame these copies, so the dirty marks
//     stay until all are online.
//   - For a directory a quorum is not enough. The new blame would cover all its names, and every attempt to heal the
//     failing copy would compare them all.
//
// The blame from steps 3 and 4 comes on top of any existing count. It has no recorded regions, so the next heal
// compares the whole file (xlators/brick/regions).
func (h *Healer) marksAfter(c *copies, equal, sources set, classes ...changes.Class) (r repair) {
	r.equal = equal
	unreachable := h.unheard(c)
	allEqual := c.m.Replied&^equal == 0
	decided := allEqual && unreachable == 0 ||
		!h.Quorum.Divides() && (allEqual || h.Quorum.Met(equal) && c.typ() != fop.TypeDir)
	underWay := slices.ContainsFunc(classes, func(k changes.Class) bool { return c.unfinished(equal, k) })
	for i := range c.m.Replied.Each {
		if decided && equal.Has(i) {
			var d changes.Counters
			for _, k := range classes {
				d[k] = changes.Back(c.m.Dirty[i][k])
			}
			r.add(i, changelog.DirtyKey, d)
		}
		for j := range len(h.children) {
			var d changes.Counters
			for _, k := range classes {
				blames := c.m.Pending[i][j][k]
				switch {
				case equal.Has(j):
					d[k] = changes.Back(blames)
				case decided && equal.Has(i) && !c.missing.Has(j) &&
					(underWay || blames == 0 && c.unfinished(only(j), k)):
					d[k] = 1
				case decided && equal.Has(i) && unreachable.Has(j) && blames == 0 && sources.Len() < 2 &&
					c.m.Blamed(k)&equal != 0:
					assert.Reached("heal-exposes-outdated-blame")
					d[k] = 1
				case equal.Has(i) && c.blamedBy(j, sources, k) && (blames == 0 || !sources.Has(i)):
					d[k] = 1
				}
			}
			r.add(i, h.Keys[j], d)
		}
	}
	return r
}

// empty reports whether no marks are to be changed.
func (r *repair) empty() bool {
	for i := range r.marks {
		if len(r.marks[i]) > 0 {
			return false
		}
	}
	return true
}

// add adds d to a counter's delta for child i. The dirty counter stays last, so that a brick which fails partway cannot
// lose the dirty mark while keeping the blame (TestDirtyLast).
func (r *repair) add(i int, key string, d changes.Counters) {
	if d.IsZero() {
		return
	}
	for k, x := range r.marks[i] {
		if x.Name == key {
			had, _ := changes.Parse(x.Value)
			for c := range had {
				had[c] += d[c]
			}
			r.marks[i][k].Value = had.Bytes()
			return
		}
	}
	at := len(r.marks[i])
	if at > 0 && r.marks[i][at-1].Name == changelog.DirtyKey {
		at--
	}
	r.marks[i] = slices.Insert(r.marks[i], at, fop.Xattr{Name: key, Value: d.Bytes()})
}

// merge joins another repair of the same inode.
func (r *repair) merge(other repair) {
	for i := range other.marks {
		for _, x := range other.marks[i] {
			d, _ := changes.Parse(x.Value)
			r.add(i, x.Name, d)
		}
	}
	r.names = append(r.names, other.names...)
	r.changed |= other.changed
	r.equal |= other.equal
}

// recordAndUnlock syncs the copies, updates their marks and releases l. If a copy in r.equal cannot be synced, no marks
// change. Other copies are ignored, since a brick with a failed disk still grants locks and would keep the rest from
// agreeing (TestHealedBesideAFailedDisk).
func (j *job) recordAndUnlock(ctx context.Context, l *lock, r repair) {
	changed := r.changed
	if !r.empty() {
		changed = r.equal & l.Held // the sources too, since clients may have changed them
	}
	if ok := l.Sync(ctx, changed); ok != changed {
		l.Release(ctx)
		j.out.Note(healing.Failed, "the healed changes could not be synced to disk")
		return
	}
	if l.unmarkAndUnlock(ctx, r) != 0 {
		j.out.Note(healing.Partly, "some pending counters could not be cleared")
		return
	}
	if !r.empty() {
		j.out.Note(healing.Healed, "")
	}
}

// mostNames is how many index entries one message removes: at most 2 MiB, half the message size limit.
const mostNames = 8192

// unmarkAndUnlock applies r to the marks and releases l, which covers a whole inode or directory. That takes one
// message, unless the marks must be synced first (mustBeDurable) or there are very many names. It returns the children
// that failed to store the marks.
func (l *lock) unmarkAndUnlock(ctx context.Context, r repair) (failed set) {
	ctx = context.WithoutCancel(ctx)
	last := l.h.mustBeDurable(r) & l.Held
	first := r.names[:min(len(r.names), mostNames)]
	more := last != 0 || len(first) < len(r.names)
	got := on(l.Held, func(i int) (*fop.ReleaseReply, error) {
		it := fop.ReleaseItem{GFID: l.GFID, Domain: l.Domain, Owner: l.Owner, Entry: l.Entry, NoUnlock: more,
			Undo: r.marks[i], EntryDelete: first}
		return l.h.children[i].Release(ctx, &fop.ReleaseReq{Req: l.Req(i), Items: []fop.ReleaseItem{it}})
	})
	for i := range l.Held.Each {
		if got[i].Err != nil || len(got[i].Reply.Errnos) != 1 || got[i].Reply.Errnos[0] != 0 {
			failed |= quorum.Of(i)
			l.h.Log.Debug("cannot clear the pending counters on a brick", "child", l.h.Names[i], "gfid", l.GFID,
				"error", got[i].Err)
		}
	}
	l.unlist(ctx, l.Held&^failed, r.names[len(first):]) // where the marks remain, so must the rest of the index
	if last != 0 {
		failed |= last &^ l.Sync(ctx, last&^failed)
	}
	if !more {
		l.Held = failed // these may not have unlocked either
	}
	l.Release(ctx)
	return failed
}

// mustBeDurable returns the children whose new marks must be synced before unlocking, because a power failure would
// revert them. That matters in two cases:
//
//   - A healed copy may be the only one to know whom its source blamed. Nothing is dirty any more, so Confirm would not
//     restore that.
//   - Where one brick is a quorum, the other may continue alone and blame it. Revived blame would then cause a
//     split-brain, whereas in other sets it is recognized as outdated.
func (h *Healer) mustBeDurable(r repair) (s set) {
	alone := false
	for i := range h.children {
		alone = alone || h.Quorum.Met(quorum.Of(i))
	}
	for i, deltas := range r.marks {
		for _, x := range deltas {
			d, _ := changes.Parse(x.Value)
			for _, n := range d {
				if x.Name != changelog.DirtyKey && n != 0 && (alone || int32(n) > 0) {
					s |= quorum.Of(i)
				}
			}
		}
	}
	return s
}

// blameDeltas returns what to add to a copy's marks, so that it blames each child in s for c.
func (h *Healer) blameDeltas(c changes.Counters, s set) (deltas []fop.Xattr) {
	for i := range s.Each {
		deltas = append(deltas, fop.Xattr{Name: h.Keys[i], Value: c.Bytes()})
	}
	return deltas
}

// blameOfNew returns the blame for a new, empty copy of type t on child i.
func (h *Healer) blameOfNew(i int, t fop.FileType) changes.Counters {
	switch {
	case t == fop.TypeDir: // data: any of its names
		return changes.One(changes.Data, changes.Metadata, changes.Entry)
	case t == fop.TypeReg && i != h.Arbiter:
		return changes.One(changes.Data, changes.Metadata)
	}
	return changes.One(changes.Metadata)
}
