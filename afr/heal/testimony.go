package heal

import (
	"context"
	"fmt"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/internal/assert"
	"github.com/gofs/gofs/xlators/fop"
)

// A testimony says who blames whom after a power failure, so that a copy which lost changes does not look good. A
// child is intact if it has kept its power.
type testimony struct {
	present   set // children that answer
	forgetful set // of present: those that are quarantined
	intact    set // of the others: those that blame the forgetful ones
	// asked are the children whose dirty marks count: only the intact ones, except in a blackout. Otherwise we
	// could blame the only good copy merely because it lost the clearing of its mark.
	asked   set
	elected set  // the source where no intact child is good; usually empty (blackout.go)
	alone   bool // elected is so because it was serving alone
}

// speakers returns the children that blame the others for class k of an inode. There are none if no change can have
// been lost, or if no candidate has a good copy, in which case a forgetful one may be the best.
func (h *Healer) speakers(t *testimony, c *copies, k changes.Class) set {
	if c.m.Unread == 0 && !c.unfinished(t.asked, k) {
		return 0
	}
	if h.hasGoodCopy(c, t.intact, k) {
		assert.Reached("dirty-inode-blames-forgetful-brick")
		return t.intact & c.m.Replied
	}
	// Data just stays dirty, since every unblamed copy has what was synced. With a single good copy, a VM could not
	// write to its image until all of it had been compared.
	if (k != changes.Data || t.alone) && h.hasGoodCopy(c, t.elected, k) {
		return t.elected
	}
	return 0
}

// hasGoodCopy reports whether an intact child has a good copy for class k. Only their counters count, since a power
// failure may have revived blame that was cleared. A single one cannot vouch for itself, though.
//
// Two intact children blame each other if one was healed while the other was offline. The healer has then made a quorum
// blame the offline one, durably, so the forgetful children's counters can decide.
func (h *Healer) hasGoodCopy(c *copies, intact set, k changes.Class) bool {
	m := c.m
	if intact &= m.Replied; intact.Len() > 1 {
		m.Replied = intact
	}
	good := intact &^ m.Blamed(k)
	if healed := intact & c.m.BlamedInDoubt(k) &^ good; healed != 0 {
		assert.Reached("outdated-blame-does-not-silence-a-witness")
		good |= healed
	}
	if k == changes.Data {
		good &= h.stores()
	}
	if k == changes.Data && c.typ() == fop.TypeReg { // with fewer, the file falls back to an older version
		return good.Len() >= h.Format.Needed()
	}
	return good != 0
}

// blame has the speakers blame the other children for an inode. Forgetful children do not blame each other, which would
// put every dirty inode in split-brain.
func (h *Healer) blame(ctx context.Context, t *testimony, l *lock, c *copies) error {
	var lost [quorum.MaxBricks]changes.Counters // by speaker
	var speaking set
	for k := range changes.Class(len(lost[0])) {
		for i := range h.speakers(t, c, k).Each {
			lost[i][k], speaking = 1, speaking|quorum.Of(i)
			if k == changes.Entry && c.typ() == fop.TypeDir {
				lost[i][changes.Data] = 1 // the data counter of a directory: all its names
				if t.elected.Has(i) && !h.hasWholeCopies() {
					lost[i][changes.Data] = overruled
				}
			}
		}
	}
	got := on(speaking, func(i int) (struct{}, error) {
		against := t.forgetful
		if t.elected.Has(i) {
			against = t.present &^ t.elected
		}
		var deltas []fop.Xattr
		if own := c.mayLag(i, against, lost[i]); !own.IsZero() { // first, in case the brick fails partway
			deltas = h.blameDeltas(own, only(i))
		}
		for j := range against.Each {
			if d := beyond(lost[i], c.m.Pending[i][j]); !d.IsZero() {
				deltas = append(deltas, h.blameDeltas(d, only(j))...)
			}
		}
		return struct{}{}, h.count(ctx, l, i, deltas)
	})
	for i := range speaking.Each {
		if err := got[i].Err; err != nil {
			return err
		}
	}
	if !h.Quorum.Met(t.intact) {
		if err := h.amendAfterBlackout(ctx, t, l, c, speaking); err != nil {
			return err
		}
	}
	if speaking == 0 || t.elected != 0 {
		return nil
	}
	return h.remind(ctx, t, l, c, lost[speaking.Lowest()])
}

// amendAfterBlackout corrects the marks of an inode that the speakers' blame does not settle, because most children
// have lost some of theirs.
func (h *Healer) amendAfterBlackout(ctx context.Context, t *testimony, l *lock, c *copies, speakers set) error {
	if err := h.dropOutdated(ctx, l, c, speakers); err != nil {
		return err
	}
	switch {
	case c.typ() == fop.TypeDir && h.speakers(t, c, changes.Entry) == 0:
		return h.blameForAllNames(ctx, l, c)
	case c.typ() == fop.TypeReg && h.hasWholeCopies() && h.speakers(t, c, changes.Data) == 0:
		return h.spreadDirty(ctx, l, c)
	}
	return nil
}

// dropOutdated removes outdated blame of the speakers in a blackout. The children that they blame would otherwise be
// sources as much as they are. No other healer can subtract it too, since the set is not serving.
func (h *Healer) dropOutdated(ctx context.Context, l *lock, c *copies, speakers set) error {
	for i := range c.m.Replied.Each {
		var deltas []fop.Xattr
		for j := range speakers.Each {
			var d changes.Counters
			for k := range changes.Class(changes.Classes) {
				if c.m.BlamedInDoubt(k).Has(j) {
					d[k] = changes.Back(c.m.Pending[i][j][k])
				}
			}
			if !d.IsZero() {
				deltas = append(deltas, h.blameDeltas(d, only(j))...)
			}
		}
		if err := h.amend(ctx, l, i, deltas); err != nil {
			return err
		}
	}
	return nil
}

// blameForAllNames has the sources of a directory blame its stale copies for all names, if these are dirty. It is for a
// blackout in which nobody speaks for the directory. Stale copies take part in creations, and may have kept one that
// the sources have lost along with their dirty marks. No index lists that name, so it would never be healed.
func (h *Healer) blameForAllNames(ctx context.Context, l *lock, c *copies) error {
	d := c.m.Direct(changes.Entry)
	for i := range d.Sources.Each {
		var stale set
		for j := range (d.Sinks &^ c.m.NotDirty(changes.Entry)).Each {
			if c.m.Pending[i][j][changes.Data] == 0 {
				stale |= only(j)
			}
		}
		if err := h.amend(ctx, l, i, h.blameDeltas(changes.One(changes.Data), stale)); err != nil {
			return err
		}
	}
	return nil
}

// spreadDirty marks the data of all copies as dirty, if that of a good one is. It is for a blackout in which nobody
// speaks for the file. The others may have lost a write along with their marks. Clients would take a clean quorum for
// settled and append at different offsets, and a later heal would compare only the regions that have changed since.
func (h *Healer) spreadDirty(ctx context.Context, l *lock, c *copies) error {
	clean := c.m.NotDirty(changes.Data)
	if c.m.PossibleSources(changes.Data)&^clean == 0 {
		return nil
	}
	for i := range clean.Each {
		assert.Reached("blackout-spreads-dirty-mark")
		dirty := fop.Xattr{Name: changelog.DirtyKey, Value: changes.One(changes.Data).Bytes()}
		if err := h.amend(ctx, l, i, []fop.Xattr{dirty}); err != nil {
			return err
		}
	}
	return nil
}

// count adds deltas to the counters of child i, if it has the inode.
func (h *Healer) count(ctx context.Context, l *lock, i int, deltas []fop.Xattr) error {
	if deltas == nil {
		return nil
	}
	_, err := h.children[i].Xattrop(ctx, &fop.XattropReq{Req: l.Req(i), GFID: l.GFID, Op: fop.XattropAdd32,
		Deltas: deltas})
	if h.noteBlame(l.GFID, deltas); err != nil && !fop.IsGone(err) {
		return fmt.Errorf("storing pending counters for %v on %s: %w", l.GFID, h.Names[i], err)
	}
	return nil
}

// amend is count for a child that is not a speaker. A full disk must not keep that one from serving.
func (h *Healer) amend(ctx context.Context, l *lock, i int, deltas []fop.Xattr) error {
	if err := h.count(ctx, l, i, deltas); !fop.IsFull(err) {
		return err
	}
	return nil
}

// remind gives the forgetful children back their blame of other children, in the classes of lost. Otherwise only one
// child might know that another is stale, and its blame would look outdated if it lost power in turn.
func (h *Healer) remind(ctx context.Context, t *testimony, l *lock, c *copies, lost changes.Counters) error {
	for i := range (t.forgetful & c.m.Replied).Each {
		var deltas []fop.Xattr
		for j := range (h.all() &^ t.forgetful).Each {
			d := beyond(c.m.BlameBySources(j), c.m.Pending[i][j])
			if d[changes.Entry] != 0 && c.typ() == fop.TypeDir {
				d[changes.Data] = 1 // it has no list of the names
			}
			for k := range d {
				d[k] = min(d[k], lost[k])
			}
			if !d.IsZero() {
				assert.Reached("forgetful-brick-gets-its-blame-back")
				deltas = append(deltas, h.blameDeltas(d, only(j))...)
			}
		}
		if err := h.amend(ctx, l, i, deltas); err != nil {
			return err
		}
	}
	return nil
}

// mayLag returns what child i has to blame itself for, when it blames those in against for lost.
//
// An arbiter's blame voids a brick's fop.ArbiterTrails, because a client stores it only after the arbiter has caught up
// (changelog.Matrix.Trailed). We cannot know that it has. Without a mark of its own, it would become the source for
// that brick, and undo synced changes there (TestTrailingArbiterVouchesForNothing).
func (c *copies) mayLag(i int, against set, lost changes.Counters) (own changes.Counters) {
	for j := range against.Each {
		for k, n := range beyond(lost, c.m.Pending[i][j]) {
			if n != 0 && c.m.Arbiter.Has(i) && c.m.Trailed(changes.Class(k)) != 0 {
				own[k] = 1
			}
		}
	}
	return own
}

// beyond returns lost without the classes that are already blamed as much. The recorded dirty regions
// (xlators/brick/regions) stay valid, because the client that dirtied the inode either reports all its ranges in the
// end or reports none.
//
// Ordinary blame does not stand in for overruled. The power failure may have revived it, on a brick that has forgotten
// both a heal and the removal that followed.
func beyond(lost, blamed changes.Counters) changes.Counters {
	for k := range lost {
		if blamed[k] >= lost[k] {
			lost[k] = 0
		}
	}
	return lost
}
