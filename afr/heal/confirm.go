package heal

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/internal/assert"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// errNotFirst means that another child's healer is responsible for the confirmation.
var errNotFirst = errors.New("another brick of the replica set also lost power; its heal daemon will confirm both")

// ErrAlone is returned by Confirm if the online children are not a quorum, or none is fit to be elected.
var ErrAlone = fmt.Errorf("too few bricks of the replica set are online: %w", errDown)

// Confirm releases child i from quarantine (xlators/quarantine) after a power failure, in which it may have lost
// changes along with its own marks for them.
//
//  1. The children that kept their power are intact. If they are not a quorum, see blackout.go.
//  2. They list their dirty inodes. A dirty mark is cleared only once every participant has synced the change or is
//     blamed, so anything that i lost is either on these lists or already blamed.
//  3. They blame i for each listed inode of which one of them has a good copy, and i blames whom that copy blames.
//  4. The blame is synced, and the quarantine ends.
//
// All other children must answer, since only one may know of a lost change; but see ConfirmWithoutOffline.
//
// Children that lost power together are confirmed together, by the first one's healer. One that served alone would
// blame the others, although it has lost just as much.
//
// Confirm reports whether i was quarantined. After an error it may still be, and the caller should retry. The error is
// ENOTCONN, or ErrAlone which wraps it, if a child is unreachable.
func (h *Healer) Confirm(ctx context.Context, i int) (was bool, err error) {
	return h.confirm(ctx, i, false)
}

// ConfirmWithoutOffline is Confirm without waiting for offline children, provided that the online ones are a quorum.
// What only an offline child knows to be lost was never synced, and its client reports it (cluster/lease/unsynced.go).
func (h *Healer) ConfirmWithoutOffline(ctx context.Context, i int) (was bool, err error) {
	return h.confirm(ctx, i, true)
}

func (h *Healer) confirm(ctx context.Context, i int, withoutOffline bool) (was bool, err error) {
	present, forgetful, err := h.quarantined(ctx)
	switch {
	case !present.Has(i):
		return false, err
	case !forgetful.Has(i):
		return false, nil
	case !h.Quorum.Met(present):
		return true, ErrAlone
	case err != nil && !withoutOffline:
		return true, err
	case err != nil && h.Quorum.Witnessed():
		return true, h.goOnAlone(ctx, i)
	case forgetful.Lowest() < i:
		return true, errNotFirst
	}
	// The forgetful children have lost their journals, so recover what the others have while they are all here. The
	// intact child of a witnessed pair can do that only if it serves alone, but no verdict is reached without it.
	for k := range (present &^ forgetful).Each {
		if err := h.Recover(ctx, k); fop.IsDown(err) && h.Quorum.Met(present&^forgetful) && !h.Quorum.Witnessed() {
			return true, err
		}
	}
	t := &testimony{present: present, forgetful: forgetful, intact: present &^ forgetful}
	blackout := !h.Quorum.Met(t.intact)
	if t.asked = t.intact; blackout {
		t.asked = present
	}
	dirty, err := h.dirtyOn(ctx, t.asked)
	if err != nil {
		return true, err
	}
	if blackout {
		if t.elected, err = h.wasAlone(ctx); t.elected == 0 && err == nil {
			err = h.elect(ctx, t, dirty)
		} else {
			t.alone = true
		}
		if err != nil {
			return true, err
		}
	}
	if err := h.eachInode(ctx, t, dirty, func(l *lock, c *copies) error { return h.blame(ctx, t, l, c) }); err != nil {
		return true, err
	}
	// No child should forget this blame in turn, nor the intact ones the changes that only they have. A bad disk under
	// a forgetful child must not keep the others in quarantine, though.
	if ok, err := h.syncAll(ctx, present); (t.intact|t.elected)&^ok != 0 {
		return true, fmt.Errorf("syncing pending counters: %w", err)
	}
	// Release i last, so that this healer stays responsible until all are done.
	for k := len(h.children) - 1; k >= i; k-- {
		if !forgetful.Has(k) {
			continue
		}
		if _, err := h.tell(ctx, k, fop.EndQuarantine); err != nil {
			return true, err
		}
	}
	return true, nil
}

// goOnAlone ends the quarantine of child i of a witnessed pair, if the pool lets it serve without its offline partner.
// It then has all that was synced.
func (h *Healer) goOnAlone(ctx context.Context, i int) error {
	r, err := h.askWitness(ctx, i, fop.ClaimAlone)
	if err == nil && !r.Yes {
		return ErrAlone
	} else if err == nil {
		_, err = h.tell(ctx, i, fop.EndQuarantine)
	}
	return err
}

func (h *Healer) askWitness(ctx context.Context, i int, do fop.WitnessAction) (*fop.Answer, error) {
	return h.children[i].Brick().Witness(ctx, &fop.WitnessReq{Req: fop.Req{Caller: healing.Caller()}, Do: do})
}

// wasAlone returns the child of a witnessed pair that was serving alone, if one was. Only that one is sure to have all
// that was synced, even where it has not blamed the other.
func (h *Healer) wasAlone(ctx context.Context) (set, error) {
	if !h.Quorum.Witnessed() {
		return 0, nil
	}
	for k := range h.children {
		r, err := h.askWitness(ctx, k, fop.ResumeAlone)
		if err != nil {
			return 0, fmt.Errorf("%s cannot ask the pool whether it was serving alone: %w", h.Names[k], err)
		} else if r.Yes {
			return quorum.Of(k), nil
		}
	}
	return 0, nil
}

// tell sends a quarantine action to child i.
func (h *Healer) tell(ctx context.Context, i int, what fop.QuarantineAction) (*fop.Answer, error) {
	return h.children[i].Brick().Quarantine(ctx, &fop.QuarantineReq{Req: fop.Req{Caller: healing.Caller()}, Do: what})
}

// quarantined returns the children that answer, those that are quarantined, and the error of one that did not answer.
func (h *Healer) quarantined(ctx context.Context) (present, quarantined set, err error) {
	got := on(h.all(), func(k int) (*fop.Answer, error) {
		return h.children[k].Brick().Quarantine(ctx, &fop.QuarantineReq{Req: fop.Req{Caller: healing.Caller()}})
	})
	for k := range h.all().Each {
		if e := got[k].Err; e != nil {
			err = fmt.Errorf("cannot get the quarantine state of %s: %w", h.Names[k], e)
			continue
		}
		if present |= quorum.Of(k); got[k].Reply.Yes {
			quarantined |= quorum.Of(k)
		}
	}
	return present, quarantined, err
}

// dirtyOn returns the inodes that are dirty on some of these children, each once.
func (h *Healer) dirtyOn(ctx context.Context, children set) (dirty []fop.GFID, err error) {
	for k := range children.Each {
		if err := h.Indexed(ctx, k, fop.IndexDirty, func(e *fop.Dirent) error {
			dirty = append(dirty, e.Iatt.GFID)
			return nil
		}); err != nil {
			return nil, err
		}
	}
	slices.SortFunc(dirty, fop.GFID.Compare)
	return slices.Compact(dirty), nil
}

// inodesAtOnce is how many inodes a confirmation handles in parallel.
const inodesAtOnce = 32

// eachInode calls f concurrently with the copies of each inode.
func (h *Healer) eachInode(ctx context.Context, t *testimony, inodes []fop.GFID,
	f func(l *lock, c *copies) error) error {
	for some := range slices.Chunk(inodes, inodesAtOnce) {
		for _, a := range xlator.Each(len(some), func(k int) (struct{}, error) {
			l := h.newLock(some[k])
			l.Held = t.present
			c := h.look(ctx, l, l.GFID)
			if c.m.Replied|c.missing != t.present {
				return struct{}{}, errDown
			}
			return struct{}{}, f(l, c)
		}) {
			if a.Err != nil {
				return a.Err
			}
		}
	}
	return nil
}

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
		assert.Reached("outvoted-blame-does-not-silence-a-witness")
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
	got := on(speaking, func(i int) (*fop.XattropReply, error) {
		against := t.forgetful
		if t.elected.Has(i) {
			against = t.present &^ t.elected
		}
		q := &fop.XattropReq{Req: l.Req(i), GFID: l.GFID, Op: fop.XattropAdd32}
		for j := range against.Each {
			if d := beyond(lost[i], c.m.Pending[i][j]); !d.IsZero() {
				q.Deltas = append(q.Deltas, fop.Xattr{Name: h.Keys[j], Value: d.Bytes()})
			}
		}
		if q.Deltas == nil {
			return nil, nil
		}
		if own := c.mayLag(i, against, lost[i]); !own.IsZero() { // first, in case the brick fails partway
			q.Deltas = append(h.blameDeltas(own, only(i)), q.Deltas...)
		}
		return h.children[i].Xattrop(ctx, q)
	})
	for i := range speaking.Each {
		if err := got[i].Err; err != nil && !fop.IsGone(err) {
			return fmt.Errorf("storing pending counters for %v on %s: %w", l.GFID, h.Names[i], err)
		}
	}
	if !h.Quorum.Met(t.intact) {
		if err := h.retract(ctx, l, c, speaking); err != nil {
			return err
		}
	}
	if speaking == 0 || t.elected != 0 {
		return nil
	}
	return h.remind(ctx, t, l, c, lost[speaking.Lowest()])
}

// retract removes outvoted blame of the speakers in a blackout. The children that they blame would otherwise be
// sources as much as they are. No other healer can subtract it too, since the set is not serving.
func (h *Healer) retract(ctx context.Context, l *lock, c *copies, speakers set) error {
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

// amend adds to the counters of child i, unless its disk is full: that must not keep it from serving.
func (h *Healer) amend(ctx context.Context, l *lock, i int, deltas []fop.Xattr) error {
	if deltas == nil {
		return nil
	}
	_, err := h.children[i].Xattrop(ctx, &fop.XattropReq{Req: l.Req(i), GFID: l.GFID, Op: fop.XattropAdd32,
		Deltas: deltas})
	if err != nil && !fop.IsGone(err) && !fop.IsFull(err) {
		return fmt.Errorf("storing pending counters for %v on %s: %w", l.GFID, h.Names[i], err)
	}
	return nil
}

// remind gives the forgetful children back their blame of other children, in the classes of lost. Otherwise only one
// child might know that another is stale, and would be outvoted if it lost power in turn.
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

// beyond returns lost without the classes that are already blamed. The recorded dirty regions (xlators/regions) stay
// valid, because the client that dirtied the inode either reports all its ranges in the end or reports none.
func beyond(lost, blamed changes.Counters) changes.Counters {
	for k := range lost {
		if blamed[k] != 0 {
			lost[k] = 0
		}
	}
	return lost
}
