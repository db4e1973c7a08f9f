package heal

import (
	"context"
	"errors"
	"syscall"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Inode heals the metadata, data and entries of g as its marks require. It returns ENOTCONN without a quorum, and EINTR
// if ctx ends.
func (h *Healer) Inode(ctx context.Context, g fop.GFID) (healing.Outcome, error) {
	return h.inode(ctx, g, false, -1)
}

// Compare is Inode for a full heal: it also looks for differences that no mark records (verify.go).
func (h *Healer) Compare(ctx context.Context, g fop.GFID) (healing.Outcome, error) {
	return h.inode(ctx, g, true, -1)
}

// A job is the healing of one inode.
type job struct {
	h      *Healer
	gfid   fop.GFID
	full   bool // compare the copies even without marks
	source int  // the user's choice in a split-brain, or -1
	turn   *healing.Turn
	out    healing.Outcome

	repeated bool // the job is BeforeRepeat
}

// inode heals one inode. See job for full and source.
func (h *Healer) inode(ctx context.Context, g fop.GFID, full bool, source int) (healing.Outcome, error) {
	j := &job{h: h, gfid: g, full: full, source: source}

	// An active client's dirty marks need no healing. But an application that is waiting for the heal would fail if
	// that client kept its lease.
	if !full && source < 0 && !h.Urgent && h.inUse(ctx, g) {
		return healing.Outcome{Kind: healing.Busy, Why: "a client is modifying it"}, nil
	}

	// Yield to applications.
	j.turn = h.Turn(ctx)
	defer j.turn.End()

	// Exclude other healers.
	healers := h.healersLock(g)
	switch err := healers.Take(ctx, fop.LockTry); err {
	case nil:
		defer healers.Release(ctx)
	case syscall.EAGAIN:
		return healing.Outcome{Kind: healing.Busy, Why: "another healer is working on it"}, nil
	default:
		return healing.Outcome{Kind: healing.Failed}, err
	}

	// Read the marks.
	c, ok := j.readMarks(ctx, healers)
	if !ok {
		return j.out, nil
	}

	// Check that healing is needed and possible.
	if ok, err := j.canBegin(ctx, c); !ok {
		return j.out, err
	}

	// Heal, and subtract the marks.
	err := j.attributesAndData(ctx, c.typ())
	if err == nil && c.typ() == fop.TypeDir {
		err = j.names(ctx)
	}
	if err != nil && errors.Is(err, ctx.Err()) {
		err = syscall.EINTR
	}

	if err == nil && j.out.Kind <= healing.Healed && c.blamesAny(c.missing|h.unheard(c)) {
		j.out.Note(healing.Partly, "the bricks that need healing do not have it or are offline")
	}
	if full && j.out.Kind == healing.Partly && !c.marked() && c.m.Replied == h.all() {
		j.out.Unrecorded = true // the comparison was interrupted
	}
	return j.out, err
}

// readMarks reads the marks and attributes of all copies. It first replaces unreadable marks, and returns false if that
// fails.
func (j *job) readMarks(ctx context.Context, healers *lock) (c *copies, ok bool) {
	c = j.h.look(ctx, healers, j.gfid)
	if c.m.Unread == 0 || !j.h.Quorum.Met(c.m.Replied) {
		return c, true
	}
	if o := j.h.replaceMarks(ctx, healers, j.gfid, c, j.source); o.Kind > healing.Healed {
		j.out = o
		return c, false
	}
	return j.h.look(ctx, healers, j.gfid), true
}

// canBegin reports whether there is something to heal now. If it has to wait, j.out says why.
func (j *job) canBegin(ctx context.Context, c *copies) (bool, error) {
	h := j.h
	switch {
	case c.m.Replied == 0 && c.missing != 0: // it was removed
		h.touchIndex(ctx, j.gfid, c.missing)
		return false, nil
	case !h.Quorum.Met(c.m.Replied | c.missing):
		j.out.Note(healing.Failed, "")
		return false, errDown
	case c.broken != "":
		j.out.Note(healing.Failed, c.broken)
		return false, nil
	case !j.full && !c.marked():
		h.touchIndex(ctx, j.gfid, c.m.Replied)
		if c.typ() == fop.TypeDir {
			return false, j.names(ctx) // some may be recorded
		}
		return false, nil
	case !c.oneType() && c.madeAnew():
		h.markParents(ctx, j.gfid, c, c.ofWrongType())
		j.out.Note(healing.Partly, "a copy of a different file type must be recreated first")
		return false, nil
	case !c.oneType():
		j.out.Note(healing.SplitBrain, "copies are of different types")
		return false, nil
	case c.waits() && c.isUnlinked():
		return false, nil
	case h.needsUnlinked(c):
		j.out.Note(healing.Partly, "one copy has lost its directory entry and another is offline")
		return false, nil
	case !h.Quorum.Met(c.m.Replied) || !j.full && c.waits():
		h.markParents(ctx, j.gfid, c, c.missing)
		j.out.Note(healing.Partly, "it must be created on other bricks first")
		return false, nil
	}
	return true, nil
}

// inUse reports whether no copy is blamed and a client holds one of this set's locks, which explains any dirty marks.
// Distribution's locks do not count, since clients hold them while waiting for a heal.
func (h *Healer) inUse(ctx context.Context, g fop.GFID) bool {
	c := h.lookUnlocked(ctx, g)
	return c.m.Replied != 0 && !c.blamed() && h.IsLocked(ctx, g, c.m.Replied)
}

// IsLocked reports whether one of the children in on says that a client holds one of this set's locks on g. Unlike a
// lookup, the question recalls no delegation.
func (h *Healer) IsLocked(ctx context.Context, g fop.GFID, on set) bool {
	q := &fop.LockedReq{Req: fop.Req{Caller: healing.Caller()}, GFID: g, Domain: h.Name}
	for _, a := range xlator.Wind(ctx, h.childrenIn(on), xlator.OfBrick(xlator.Brick.Locked), q) {
		if a.Err == nil && a.Reply.Yes {
			return true
		}
	}
	return false
}

// attributesAndData heals what the lock of a whole inode guards: its attributes, and the data of a file.
func (j *job) attributesAndData(ctx context.Context, typ fop.FileType) error {
	if j.full && typ == fop.TypeReg && j.h.hasWholeCopies() { // other shares are verified by Format.Heal
		if ok, err := j.verifyData(ctx); !ok {
			return err
		}
	}

	// Look again under the clients' lock. A brick that has connected meanwhile may have an inode of another type, which
	// must not count as healed.
	l := j.h.newLock(j.gfid)
	if err := j.turn.Wait(ctx, l.Lock); err != nil {
		return err
	}
	c := j.h.look(ctx, l, j.gfid)
	if !j.h.Quorum.Met(c.m.Replied) || c.broken != "" || !c.oneType() {
		l.Release(ctx)
		j.out.Note(healing.Partly, "bricks connected or disconnected")
		return nil
	}
	c, err := j.h.supersede(ctx, l, j.gfid, c)
	if err != nil || !j.h.Quorum.Met(c.m.Replied) {
		l.Release(ctx)
		j.out.Note(healing.Partly, "a previous generation of the inode could not be marked as stale")
		return nil
	}
	if c, err = j.adopt(ctx, l, c); err != nil {
		l.Release(ctx)
		return err
	}
	done, err := j.attributes(ctx, l, c)
	switch {
	case err != nil:
		l.Release(ctx)
		return err
	case typ == fop.TypeReg:
		return j.contents(ctx, l, c, done)
	}
	j.recordAndUnlock(ctx, l, done)
	return nil
}

// markParents blames the children in lacking for g's names, in parent directories that have no marks. That is needed if
// the inode was removed directly on a brick, or has another GFID there. A copy of the wrong type also counts as
// lacking, or it would never be recreated.
func (h *Healer) markParents(ctx context.Context, g fop.GFID, c *copies, lacking set) {
	for i := range (c.m.Replied &^ lacking).Each {
		for _, at := range xlator.LinksOn(ctx, h.children[i], healing.Caller(), g) {
			r, err := h.children[i].Lookup(ctx, &fop.LookupReq{Req: fop.Req{Caller: healing.Caller()},
				Parent: at.Parent, Name: at.Name})
			if err != nil || r.Iatt.GFID != g {
				continue // the name has been removed
			}
			p := h.lookUnlocked(ctx, at.Parent)
			holders := p.m.Replied & c.m.Replied &^ lacking
			if p.broken != "" || p.m.Marked(changes.Entry) || p.m.Marked(changes.Data) || !h.Quorum.Met(holders) {
				continue
			}
			q := &fop.XattropReq{Req: fop.Req{Caller: healing.Caller()}, GFID: at.Parent, Op: fop.XattropAdd32,
				EntryCreate: []string{at.Name},
				Deltas:      h.blameDeltas(changes.One(changes.Entry), lacking&p.m.Replied)}
			if len(q.Deltas) == 0 {
				continue
			}
			h.Log.Error("healing: an entry refers to a different inode on one brick, although its directory has no "+
				"pending heal",
				"gfid", g, "parent", at.Parent, "name", at.Name, "children", lacking)
			xlator.Wind(ctx, h.childrenIn(holders), xlator.Xlator.Xattrop, q) // the next crawl retries
		}
	}
}

// doubt notes why there is no source.
func (j *job) doubt(d changelog.Direction, k changes.Class) {
	if d.Doubt == changelog.Wait {
		j.out.Note(healing.Partly, "the good copy may be on an offline brick")
		return
	}
	j.out.Note(healing.SplitBrain, "all copies have missed changes to "+k.String())
}

// refused records an error from child i.
func (j *job) refused(i int, what string, err error) {
	if fop.IsDown(err) {
		j.out.Note(healing.Partly, "a brick went offline")
		return
	}
	j.h.Log.Warn("healing: a brick returned an error",
		"child", j.h.Names[i], "gfid", j.gfid, "what", what, "error", err)
	j.out.Note(healing.Failed, j.h.Names[i]+": "+what+": "+err.Error())
}

// times gives the children in to the times of the one in from.
func (j *job) times(ctx context.Context, l *lock, to set, from *fop.Iatt) (ok set) {
	got := on(to, func(i int) (*fop.InodeReply, error) {
		return j.h.children[i].Setattr(ctx, &fop.SetattrReq{Req: l.Req(i), GFID: j.gfid,
			Valid: fop.SetAtime | fop.SetMtime | fop.SetCtime,
			Atime: from.Atime, Mtime: from.Mtime, Ctime: from.Ctime, Writer: from.Writer})
	})
	for i := range to.Each {
		if got[i].Err == nil {
			ok |= quorum.Of(i)
		} else {
			j.refused(i, "setting times", got[i].Err)
		}
	}
	return ok
}
