package heal

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// errNotFirst means that another child's healer is responsible for the confirmation.
var errNotFirst = errors.New("another brick of the replica set also lost power; its heal daemon will confirm both")

// ErrAlone is returned by Confirm if the online children are not a quorum, or none is fit to be elected.
var ErrAlone = fmt.Errorf("too few bricks of the replica set are online: %w", errDown)

// Confirm releases child i from quarantine (xlators/brick/quarantine) after a power failure, in which it may have lost
// changes along with its own marks for them.
//
//  1. The children that kept their power are intact. If they are not a quorum, see blackout.go.
//  2. They list their dirty inodes. A dirty mark is cleared only once every participant has synced the change or is
//     blamed, so anything that i lost is either on these lists or already blamed.
//  3. They blame i for each listed inode of which one of them has a good copy, and i blames whom that copy blames
//     (testimony.go).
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
