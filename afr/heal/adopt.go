package heal

import (
	"context"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/xlators/fop"
)

// adopt turns the heals that GlusterFS has left pending in a dispersed set into counters, and then makes its versions
// equal (changelog.Versions). The inode is locked. It returns the copies as they are afterwards.
func (j *job) adopt(ctx context.Context, l *lock, c *copies) (*copies, error) {
	if !c.m.Unadopted() {
		return c, nil
	}
	h, v := j.h, &c.m.Versions
	var deltas []fop.Xattr
	var highest fop.Pair
	for i, p := range v.Of {
		highest = fop.Pair{Data: max(highest.Data, p.Data), Metadata: max(highest.Metadata, p.Metadata)}
		var missed changes.Counters
		for k, behind := range v.Behind {
			if behind.Has(i) {
				missed[k] = 1
			}
		}
		missed[changes.Data] |= missed[changes.Entry] // any name may be among them
		if v.Dirty != 0 && !c.m.Replied.Has(i) {
			missed = h.blameOfNew(i, c.typ())
		}
		if !missed.IsZero() {
			deltas = append(deltas, h.blameDeltas(missed, only(i))...)
		}
	}
	if v.Dirty != 0 { // a change may also have been interrupted
		dirty := h.blameOfNew(0, c.typ())
		if c.typ() == fop.TypeReg {
			dirty[changes.Data] = torn
		}
		deltas = append(deltas, fop.Xattr{Name: changelog.DirtyKey, Value: dirty.Bytes()})
	}
	if err := l.addMarks(ctx, j.gfid, c.m.Replied, deltas); err != nil {
		return c, err
	}
	if l.Sync(ctx, c.m.Replied) != c.m.Replied {
		return c, errDown
	}
	for _, a := range on(c.m.Replied, func(i int) (*fop.FragmentState, error) {
		return h.children[i].Brick().Fragment(ctx,
			&fop.FragmentReq{Req: l.Req(i), GFID: j.gfid, Step: fop.FragmentAdopt, Adopted: highest})
	}) {
		if a.Err != nil {
			return c, a.Err
		}
	}
	h.touchIndex(ctx, j.gfid, v.Dirty) // GlusterFS lists its dirty inodes as pending
	return h.look(ctx, l, j.gfid), nil
}
