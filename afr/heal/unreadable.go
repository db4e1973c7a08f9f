package heal

import (
	"context"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/xlators/fop"
)

// replaceMarks replaces unreadable marks. The healers' lock is held.
//
//  1. If the other copies identify a source, the affected copy blames itself, and is healed like any sink.
//  2. Otherwise it may be the only good copy. If all copies are equal that does not matter, and the marks are dropped.
//  3. Otherwise the user has to choose. source is that choice, or -1.
//
// No client's mark is lost meanwhile, since adding to an unreadable counter leaves it unchanged (fop.Sum32).
func (h *Healer) replaceMarks(ctx context.Context, l *lock, g fop.GFID, c *copies, source int) (o healing.Outcome) {
	h.Log.Error("healing: cannot read pending counters", "gfid", g, "why", c.broken)
	if source < 0 {
		for k := range c.m.Pending[0][0] {
			switch d := c.m.Direct(changes.Class(k)); d.Doubt {
			case changelog.Wait:
				o.Note(healing.Partly, c.broken+", and the good copy may be on an offline brick")
			case changelog.SplitBrain:
				o.Note(healing.SplitBrain, c.broken+", and the other bricks cannot identify the good copy")
			}
		}
		if o.Kind == healing.SplitBrain && h.replaceMarksOfEqual(ctx, g) {
			return healing.Outcome{}
		}
		if o.Kind > healing.Healed {
			return o
		}
	}
	got := on(c.m.Unread, func(i int) (struct{}, error) {
		return struct{}{}, h.replaceMarksOn(ctx, l.Req(i), g, c.iatt[i].Type, i, source)
	})
	for i := range c.m.Unread.Each {
		if err := got[i].Err; err != nil {
			o.Note(healing.Failed, h.Names[i]+": replacing pending counters: "+err.Error())
		}
	}
	return o
}

// replaceMarksOn replaces the marks on child i: by blame of the child itself, or, if the user chose source, of all
// others.
func (h *Healer) replaceMarksOn(ctx context.Context, req fop.Req, g fop.GFID, t fop.FileType, i, source int) error {
	blame := func(j int) bool { return source < 0 && j == i || source >= 0 && j != source }
	var deltas, rest []fop.Xattr
	for j, key := range h.Keys {
		if blame(j) {
			deltas = append(deltas, fop.Xattr{Name: key, Value: h.blameOfNew(j, t).Bytes()})
		} else {
			rest = append(rest, fop.Xattr{Name: key, Value: changes.Counters{}.Bytes()})
		}
	}
	// Blame comes first, so that an interruption cannot leave a copy that looks clean.
	deltas = append(append(deltas, rest...), fop.Xattr{Name: changelog.DirtyKey, Value: changes.Counters{}.Bytes()})
	_, err := h.children[i].Xattrop(ctx, &fop.XattropReq{Req: req, GFID: g, Op: fop.XattropSet, Deltas: deltas})
	return err
}

// replaceMarksOfEqual replaces unreadable marks with dirty ones if all copies are present and identical, so that their
// blame does not matter. It reports whether it did. Directories are not compared.
func (h *Healer) replaceMarksOfEqual(ctx context.Context, g fop.GFID) bool {
	l := h.newLock(g)
	if l.Take(ctx, fop.LockWait) != nil {
		return false
	}
	defer l.Release(ctx)
	c := h.look(ctx, l, g)
	j := &job{h: h, gfid: g, source: -1}
	if c.m.Replied != h.all() || c.m.Unread == 0 || !c.oneType() || c.typ() == fop.TypeDir || !j.sameAttrs(ctx, l, c) ||
		c.typ() == fop.TypeReg && !j.identical(ctx, l, c, h.stores()) {
		return false
	}
	deltas := []fop.Xattr{{Name: changelog.DirtyKey, Value: changes.One(changes.Data, changes.Metadata).Bytes()}}
	for _, key := range h.Keys {
		deltas = append(deltas, fop.Xattr{Name: key, Value: changes.Counters{}.Bytes()})
	}
	got := on(c.m.Unread, func(i int) (*fop.XattropReply, error) {
		return h.children[i].Xattrop(ctx, &fop.XattropReq{Req: l.Req(i), GFID: g, Op: fop.XattropSet, Deltas: deltas})
	})
	for i := range c.m.Unread.Each {
		if got[i].Err != nil {
			return false
		}
	}
	h.Log.Info("healing: replaced unreadable pending counters, because all copies are identical", "gfid", g)
	return true
}

// sameAttrs reports whether all copies have the same attributes, but for their times.
func (j *job) sameAttrs(ctx context.Context, l *lock, c *copies) bool {
	got := on(c.m.Replied, func(i int) (*fop.GetxattrReply, error) {
		return j.h.children[i].Getxattr(ctx, &fop.GetxattrReq{Req: l.Req(i), GFID: j.gfid, Internal: true})
	})
	has := attrSet{c: c}
	first := c.m.Replied.Lowest()
	for i := range c.m.Replied.Each {
		if got[i].Err != nil {
			return false
		}
		if has.xattrs[i] = replicated(got[i].Reply.Xattrs); !has.same(first, i) {
			return false
		}
	}
	return true
}
