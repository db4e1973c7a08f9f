package heal

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// errNotFirst: the child waits for another one that lost power, too.
var errNotFirst = errors.New("another brick of the replica set also lost power; its heal daemon will confirm both")

// ErrAlone is an error of Confirm: the children that answer are no quorum, or none of them is fit to be elected. They
// were told to wait on for the others.
var ErrAlone = fmt.Errorf("too few bricks of the replica set are online: %w", errDown)

// Confirm lets clients come to child i again after its machine lost power. Until then the brick is quarantined
// (xlators/quarantine): it may have forgotten changes, and its own marks of them.
//
//  1. The children that have not lost power are the witnesses. If they are no quorum, see blackout.go.
//  2. The witnesses list what is dirty there. A client subtracts a dirty mark only when the change is durable on
//     every child that took part, or that child is blamed. So what i has forgotten is of an inode that is dirty on
//     another child, or for which i is blamed already.
//  3. The witnesses blame i for each such inode of which one of them has a good copy. So i's copy counts for nothing
//     until it is healed.
//  4. This blame is made durable, and the quarantine ends.
//
// All other children are needed: a change that i has forgotten may be known to a single one of them.
// ConfirmWithoutAway is the exception.
//
// Children that lost power together are confirmed together, by the healer of the first one. If one was let in alone, it
// would blame the others, although it has forgotten as much.
//
// false: i is not quarantined. After an error it still may be, and Confirm is to be called again. ENOTCONN: not all
// children could be reached; ErrAlone is such an error.
func (h *Healer) Confirm(ctx context.Context, i int) (was bool, err error) {
	return h.confirm(ctx, i, false)
}

// ConfirmWithoutAway is Confirm for a set that cannot wait any longer for some children. If all others have lost power,
// and are a quorum of more than one, they are confirmed among themselves.
func (h *Healer) ConfirmWithoutAway(ctx context.Context, i int) (was bool, err error) {
	return h.confirm(ctx, i, true)
}

func (h *Healer) confirm(ctx context.Context, i int, withoutAway bool) (was bool, err error) {
	present, forgetful, err := h.quarantined(ctx)
	switch {
	case !present.Has(i):
		return false, err
	case !forgetful.Has(i):
		return false, nil
	case !h.Quorum.Met(present):
		h.tell(ctx, i, fop.ExtendQuarantine)
		return true, ErrAlone
	case err != nil && (!withoutAway || forgetful != present || present.Len() == 1):
		return true, err
	case forgetful.Lowest() < i:
		return true, errNotFirst
	}
	// The forgetful children have lost their journals, so recover what the others have while they are all here.
	for k := range (present &^ forgetful).Each {
		if err := h.Recover(ctx, k); fop.IsDown(err) && h.Quorum.Met(present&^forgetful) {
			return true, err
		}
	}
	t := &testimony{present: present, forgetful: forgetful, witnesses: present &^ forgetful, began: time.Now()}
	blackout := !h.Quorum.Met(t.witnesses)
	if t.asked = t.witnesses; blackout {
		t.asked = present
	}
	dirty, err := h.dirtyOn(ctx, t.asked)
	if err != nil {
		return true, err
	}
	if blackout {
		if err := h.elect(ctx, t, dirty); err != nil {
			return true, err
		}
	}
	if err := h.eachInode(ctx, t, dirty, func(l *lock, c *copies) error { return h.blame(ctx, t, l, c) }); err != nil {
		return true, err
	}
	// The witnesses must not forget this blame in turn, nor the changes that only they have.
	if ok, err := h.syncAll(ctx, t.witnesses|t.elected); ok != t.witnesses|t.elected {
		return true, fmt.Errorf("syncing pending counters: %w", err)
	}
	// i is the last: the first of them that is quarantined is the one whose healer works.
	for k := len(h.children) - 1; k >= i; k-- {
		if !forgetful.Has(k) {
			continue
		}
		if _, err := h.tell(ctx, k, fop.EndQuarantine); err != nil {
			return true, err
		}
	}
	h.furthestConfirmed.Store(0)
	h.longTries.Store(0)
	return true, nil
}

// tell tells child i something about its quarantine.
func (h *Healer) tell(ctx context.Context, i int, what fop.QuarantineAction) (*fop.Answer, error) {
	return h.children[i].Brick().Quarantine(ctx, &fop.QuarantineReq{Req: fop.Req{Caller: healing.Caller()}, Do: what})
}

// quarantined asks all children whether they are quarantined. present are those that answer. The error is of one that
// does not.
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

// inodesAtOnce is how many inodes a confirmation works on side by side.
const inodesAtOnce = 32

// errLetIn: a brick has not waited for the end of its confirmation.
var errLetIn = errors.New("a brick has admitted clients in the meantime")

// eachInode calls f with what the children that are present have of each inode, for several at once.
//
// That may take longer than bricks wait, and clients would meet half of the blame. So the bricks are told to wait on
// while it makes progress. If one has not, an elected child must blame it no further: clients may have changed it.
func (h *Healer) eachInode(ctx context.Context, t *testimony, inodes []fop.GFID,
	f func(l *lock, c *copies) error) error {
	for some := range slices.Chunk(inodes, inodesAtOnce) {
		if !h.keepWaiting(ctx, t) && t.elected != 0 {
			return errLetIn
		}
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
		t.handled += len(some)
	}
	return nil
}

// A try that has lasted for longTry may outlast the bricks' wait. They wait for the first patientTries, however long.
const (
	longTry      = 5 * time.Second
	patientTries = 3
)

// keepWaiting reports whether the forgetful children are still quarantined. One inode that always fails must not keep
// them out for long. So they are told to wait on only by a try that has come further than all before it, or is one of
// the first long ones.
func (h *Healer) keepWaiting(ctx context.Context, t *testimony) bool {
	if !t.long && time.Since(t.began) > longTry {
		t.long = true
		h.longTries.Add(1)
	}
	all, what := true, fop.QueryQuarantine
	if int64(t.handled) > h.furthestConfirmed.Load() {
		h.furthestConfirmed.Store(int64(t.handled))
		what = fop.ExtendQuarantine
	} else if t.long && h.longTries.Load() <= patientTries {
		what = fop.ExtendQuarantine
	}
	for k := range t.forgetful.Each {
		if r, err := h.tell(ctx, k, what); err == nil && !r.Yes {
			all = false
		}
	}
	return all
}

// A testimony says which children blame which others after a loss of power. Without that blame, a copy that has
// forgotten changes would pass for a good one. A witness is a child that has kept its power.
type testimony struct {
	present   set // children that answer
	forgetful set // of present: those that are quarantined
	witnesses set // of the others: those that blame the forgetful ones
	// asked are the children whose dirty marks count: the witnesses, and in a blackout all. Else a copy would be blamed
	// that has only forgotten the end of its mark, and may be the one good copy.
	asked   set
	elected set // one of forgetful, which speaks where no witness is good; mostly there is none (blackout.go)

	began   time.Time // when this try did
	long    bool      // it has lasted for longTry
	handled int       // how many inodes it has looked at
}

// speakers returns the children that blame others for class k of an inode; none if no copy may have lost a change of
// that class, or none of them has a good one. Then a forgetful copy may be the best.
func (h *Healer) speakers(t *testimony, c *copies, k changes.Class) set {
	if c.m.Unread == 0 && !c.unfinished(t.asked, k) {
		return 0
	}
	if h.hasGoodCopy(c, t.witnesses, k) {
		return t.witnesses & c.m.Replied
	}
	// With one good copy, no program could write to a VM's image until all of it was compared. What was synced is in
	// all copies that are not blamed. So content just stays dirty.
	if k != changes.Data && h.hasGoodCopy(c, t.elected, k) {
		return t.elected
	}
	return 0
}

// hasGoodCopy reports whether one of the witnesses has a copy that is good for class k. They tell that of each other: a
// forgetful child's blame of them may be over, and known to it only because it forgot the end. A single witness cannot
// tell that of itself.
func (h *Healer) hasGoodCopy(c *copies, witnesses set, k changes.Class) bool {
	m := c.m
	if witnesses &= m.Replied; witnesses.Len() > 1 {
		m.Replied = witnesses
	}
	if k == changes.Data {
		witnesses &= h.stores()
	}
	return witnesses&^m.Blamed(k) != 0
}

// blame has the speakers blame the other children for an inode. Forgetful ones do not blame each other: that would be a
// split-brain of all that was being changed.
func (h *Healer) blame(ctx context.Context, t *testimony, l *lock, c *copies) error {
	var lost [quorum.MaxBricks]changes.Counters // by speaker
	var speaking set
	for k := range changes.Class(len(lost[0])) {
		for i := range h.speakers(t, c, k).Each {
			lost[i][k], speaking = 1, speaking|quorum.Of(i)
			if k == changes.Entry && c.typ() == fop.TypeDir {
				lost[i][changes.Data] = 1 // the data counter of a directory: all its names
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
		return h.children[i].Xattrop(ctx, q)
	})
	for i := range speaking.Each {
		if err := got[i].Err; err != nil && !fop.IsGone(err) {
			return fmt.Errorf("storing pending counters for %v on %s: %w", l.GFID, h.Names[i], err)
		}
	}
	return nil
}

// beyond returns lost without the classes that are blamed already. That blame says enough. What is known of missed
// regions (xlators/regions) stays true: the client that made the inode dirty tells in the end which bytes it changed,
// or never does.
func beyond(lost, blamed changes.Counters) changes.Counters {
	for k := range lost {
		if blamed[k] != 0 {
			lost[k] = 0
		}
	}
	return lost
}
