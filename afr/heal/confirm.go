package heal

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/xlators/fop"
)

// errNotFirst: the child waits for another one that lost power, too.
var errNotFirst = errors.New("another brick of the set lost power too, and its healer confirms both")

// ErrAlone is an error of Confirm: the children that answer are no quorum. Clients could not use the quarantined one
// anyway, so it was told to wait on.
var ErrAlone = fmt.Errorf("too few bricks of the set are there: %w", errDown)

// Confirm lets clients come to child i again after its machine lost power. Until then the brick is quarantined
// (xlators/quarantine): it may have forgotten changes, and its own marks of them.
//
//  1. The children that have not lost power are the witnesses. If they are no quorum, see blackout.go.
//  2. All children list what is dirty there. A client subtracts a dirty mark only when the change is durable on
//     every child that took part, or that child is blamed. So what i has forgotten is of an inode that is dirty on
//     another child, or for which i is blamed already. What only i has kept is of an inode that is dirty on i.
//  3. All witnesses that have such an inode blame i for it. So its copy counts for nothing until it is healed.
//  4. This blame is made durable, and the quarantine ends.
//
// All other children are needed: a change that i has forgotten may be known to a single one of them.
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
// and are a quorum, they are confirmed among themselves.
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
		h.tell(ctx, i, fop.TellWaitOn) // an older brick does not know that, and waits as long as it always did
		return true, ErrAlone
	case err != nil && (!withoutAway || forgetful != present):
		return true, err
	case forgetful.Lowest() < i:
		return true, errNotFirst
	}
	dirty, err := h.dirtyOn(ctx, present)
	if err != nil {
		return true, err
	}
	witnesses := present &^ forgetful
	if !h.Quorum.Met(witnesses) {
		if witnesses, err = h.electWitnesses(ctx, present, witnesses, dirty); err != nil {
			return true, err
		}
	}
	// The others do not blame each other: that would be a split-brain of all that was being changed.
	t := testimony{witnesses: witnesses, against: present &^ witnesses, elected: witnesses&forgetful != 0}
	if err := h.blameForAll(ctx, dirty, t); err != nil {
		return true, err
	}
	// The witnesses must not forget this blame in turn, nor the changes that only they have.
	if ok, err := h.syncAll(ctx, witnesses); ok != witnesses {
		return true, fmt.Errorf("making blame durable: %w", err)
	}
	// i is the last: the first of them that is quarantined is the one whose healer works.
	for k := len(h.children) - 1; k >= i; k-- {
		if !forgetful.Has(k) {
			continue
		}
		if err := h.tell(ctx, k, fop.TellConfirmed); err != nil {
			return true, err
		}
	}
	return true, nil
}

// tell tells child i something about its quarantine.
func (h *Healer) tell(ctx context.Context, i int, what fop.Question) error {
	_, err := h.children[i].State(ctx, &fop.StateReq{Req: fop.Req{Caller: caller()}, GFID: fop.RootGFID, Ask: what})
	return err
}

// quarantined asks all children whether they are quarantined. present are those that answer. The error is of one that
// does not.
func (h *Healer) quarantined(ctx context.Context) (present, quarantined set, err error) {
	got := on(h.all(), func(k int) (*fop.StateReply, error) {
		return h.children[k].State(ctx, &fop.StateReq{Req: fop.Req{Caller: caller()}, GFID: fop.RootGFID,
			Ask: fop.AskQuarantined})
	})
	for k := range h.all().Each {
		if e := got[k].Err; e != nil {
			err = fmt.Errorf("%s does not say whether it is quarantined: %w", h.Names[k], e)
			continue
		}
		if present |= changelog.Of(k); got[k].Reply.Yes {
			quarantined |= changelog.Of(k)
		}
	}
	return present, quarantined, err
}

// dirtyOn returns the inodes that are dirty on some of these children, each once.
func (h *Healer) dirtyOn(ctx context.Context, children set) (dirty []fop.GFID, err error) {
	for k := range children.Each {
		if err := h.indexed(ctx, k, fop.IndexDirty, func(e *fop.Dirent) error {
			dirty = append(dirty, e.Iatt.GFID)
			return nil
		}); err != nil {
			return nil, err
		}
	}
	slices.SortFunc(dirty, fop.GFID.Compare)
	return slices.Compact(dirty), nil
}

// A testimony says which children blame which others after a loss of power.
type testimony struct {
	witnesses, against set
	// elected: the witness has lost power, too. It blames no child for a file's content. Else one copy would be good,
	// and no program could write to a VM's image until all of it was compared. What was synced is in all copies.
	elected bool
}

// blameForAll has the witnesses blame the others for these inodes.
func (h *Healer) blameForAll(ctx context.Context, inodes []fop.GFID, t testimony) error {
	if t.witnesses == 0 {
		return nil
	}
	for _, g := range inodes {
		for i := range t.against.Each {
			if err := h.blame(ctx, g, i, t); err != nil {
				return fmt.Errorf("blaming %s for %v: %w", h.Names[i], g, err)
			}
		}
	}
	return nil
}

// blame has all witnesses that have an inode blame child i for the classes in which one of these copies is dirty, if a
// witness is good. If none is, i's copy may be the best. The witnesses tell which of them are good: i's blame of
// them may be over, and known to i only because it forgot the end. A single witness cannot tell that of itself.
func (h *Healer) blame(ctx context.Context, g fop.GFID, i int, t testimony) error {
	l := h.newLock(g)
	l.held = t.witnesses | changelog.Of(i)
	c := h.look(ctx, l, g)
	if c.m.Replied|c.missing != l.held {
		return errDown
	}
	witnesses := t.witnesses & c.m.Replied
	m := c.m
	if witnesses.Len() > 1 {
		m.Replied = witnesses
	}
	var lost changelog.Counters
	for k := range lost {
		good := witnesses &^ m.Blamed(changelog.Class(k))
		if changelog.Class(k) == changelog.Data {
			good &= h.stores()
		}
		if good != 0 && (c.m.Unread != 0 || c.unfinished(l.held, changelog.Class(k))) {
			lost[k] = 1
		}
	}
	if t.elected {
		lost[changelog.Data] = 0
	}
	if c.typ() == fop.TypeDir && lost[changelog.Entry] != 0 {
		lost[changelog.Data] = 1 // the data counter of a directory: all its names
	}
	got := on(witnesses, func(k int) (*fop.XattropReply, error) {
		// A witness that blames it already says enough. What is known of missed regions (xlators/regions) stays true:
		// the client that made the inode dirty tells in the end which bytes it changed, or never does.
		d := lost
		for cl := range d {
			if c.m.Pending[k][i][cl] != 0 {
				d[cl] = 0
			}
		}
		if d.IsZero() {
			return nil, nil
		}
		return h.children[k].Xattrop(ctx, &fop.XattropReq{Req: l.req(k), GFID: g, Op: fop.XattropAdd32,
			Deltas: []fop.Xattr{{Name: h.Keys[i], Value: d.Bytes()}}})
	})
	for k := range witnesses.Each {
		if err := got[k].Err; err != nil && !fop.IsGone(err) {
			return err
		}
	}
	return nil
}
