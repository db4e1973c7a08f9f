package heal

import (
	"context"
	"slices"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

// A repair is what was healed under one lock. It is recorded when the lock is given up.
type repair struct {
	changed set                           // children on which something was changed; it has to be durable first
	equal   set                           // children whose copies the marks call equal
	marks   [quorum.MaxBricks][]fop.Xattr // for each child, what to add to its counters
	names   []string                      // of a directory: the index forgets that these were missed
}

// marksAfter returns what to add to the marks when the copies in equal are the same in these classes. sources are the
// copies that were right before.
//
//  1. Blame of the copies in equal is subtracted.
//  2. If these are all copies that were seen, or a quorum, their dirty marks are subtracted, too.
//  3. If a change was under way then, the other children are blamed: those that are away, and those that could not be
//     healed. It may have ended otherwise there, or they may blame copies that are equal now. Without this blame that
//     would be a split-brain. Example: one disk is full. What the two others agree on is decided all the same, and
//     programs need not wait for room (rebalanced replica 3, seed 67177).
//  4. A copy in equal takes over the sources' blame of other copies. It knows now what they know.
//
// Exceptions to 2 and 3:
//   - If a child that is away may serve alone (Quorum.Divides), it may blame the copies here with the same right. So
//     the dirty marks stay until all children are there.
//   - Of a directory a quorum is not enough. The new blame would stand for any of its names, and each try to heal the
//     copy that fails would compare all of them.
//
// Blame of 3 and 4 is added to what there is. No brick knows for which regions it stands, so that the whole file is
// compared the next time (xlators/regions).
func (h *Healer) marksAfter(c *copies, equal, sources set, classes ...changes.Class) (r repair) {
	r.equal = equal
	away := h.unheard(c)
	allEqual := c.m.Replied&^equal == 0
	decided := allEqual && away == 0 ||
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

// add adds d to what changes of a counter on child i. The dirty counter comes last: a brick that fails between two must
// not have forgotten that a change was under way, and keep the blame for it (TestDirtyLast).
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

// recordAndUnlock ends what was healed under one lock: it makes the copies durable, changes their marks, and gives the
// lock up. If one of those that are called equal cannot be made durable, no marks change. The others do not count: a
// brick whose disk has failed still grants locks, and would keep a quorum from agreeing (TestHealedBesideAFailedDisk).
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

// mostNames is how many names one message takes from the index: of the longest, 2 MiB, half of what a
// message may have.
const mostNames = 8192

// unmarkAndUnlock adds r to the marks and gives the lock up, which is of a whole inode or of all names. That is one
// message, unless marks have to be durable first (mustBeDurable), or there are very many names. It returns the children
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
	for names := range slices.Chunk(r.names[len(first):], mostNames) {
		// Where the marks stay, so does the rest of the list. What stays without marks does no harm.
		on(l.Held&^failed, func(i int) (*fop.ReleaseReply, error) {
			it := fop.ReleaseItem{GFID: l.GFID, NoUnlock: true, EntryDelete: names}
			return l.h.children[i].Release(ctx, &fop.ReleaseReq{Req: l.Req(i), Items: []fop.ReleaseItem{it}})
		})
	}
	if last != 0 {
		failed |= last &^ l.Sync(ctx, last&^failed)
	}
	if !more {
		l.Held = failed // which may not have given it up either
	}
	l.Release(ctx)
	return failed
}

// mustBeDurable returns the children whose marks have to be on the disk before the inode can be changed again. A brick
// that loses power right after healing comes back with the marks as they were.
//
//   - A copy that was healed may be the only one that knows which children its source blamed. No copy is dirty any
//     more, so that Confirm would not tell it.
//   - Where one brick is a quorum, the other one may go on alone meanwhile, and blame it. If it came back with blame
//     that was subtracted, that would be a split-brain. In other sets a quorum outvotes it.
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

// blameOfNew is what a copy on child i, of an inode of type t, is blamed for while it has nothing yet.
func (h *Healer) blameOfNew(i int, t fop.FileType) changes.Counters {
	switch {
	case t == fop.TypeDir: // data: any of its names
		return changes.One(changes.Data, changes.Metadata, changes.Entry)
	case t == fop.TypeReg && i != h.Arbiter:
		return changes.One(changes.Data, changes.Metadata)
	}
	return changes.One(changes.Metadata)
}
