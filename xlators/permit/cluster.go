package permit

import (
	"context"
	"encoding/binary"
	"slices"

	"github.com/gofs/gofs/xlators/fop"
)

// Xattrop implements xlator.Cluster.
func (v *View) Xattrop(ctx context.Context, q *fop.XattropReq) (*fop.XattropReply, error) {
	c := v.check(ctx, &q.Req)
	c.counters(q.Deltas)
	c.marks(q.GFID)
	return then(&c, v.child.Xattrop, q)
}

// lock does a request for a lock of g. Readers need locks, too: to look at copies that differ while nothing changes.
func lock[Q any](c *check, g fop.GFID, cmd fop.LockCmd, mark []fop.Xattr,
	do func(context.Context, *Q) (*fop.LockReply, error), q *Q) (*fop.LockReply, error) {
	if cmd == fop.LockUnlock {
		c.err = nil // a client can give up its own locks only, and has to if its rights have changed
	} else if c.sees(g); fop.IsGone(c.err) {
		c.err = nil // fop.InodelkReq.Everywhere also locks an inode where it does not exist
	}
	c.counts(g, mark)
	r, err := then(c, do, q)
	if err == nil {
		r.Xattrs = c.readable(g, r.Xattrs)
	}
	return r, err
}

// Inodelk implements xlator.Cluster.
func (v *View) Inodelk(ctx context.Context, q *fop.InodelkReq) (*fop.LockReply, error) {
	c := v.check(ctx, &q.Req)
	return lock(&c, q.GFID, q.Cmd, q.Mark, v.child.Inodelk, q)
}

// Entrylk implements xlator.Cluster.
func (v *View) Entrylk(ctx context.Context, q *fop.EntrylkReq) (*fop.LockReply, error) {
	c := v.check(ctx, &q.Req)
	return lock(&c, q.GFID, q.Cmd, q.Mark, v.child.Entrylk, q)
}

// Release implements xlator.Cluster. The locks go in any case. Marks that the client may not undo stay for the healer.
func (v *View) Release(ctx context.Context, q *fop.ReleaseReq) (*fop.ReleaseReply, error) {
	allowed := *q
	allowed.Items = slices.Clone(q.Items)
	for i := range allowed.Items {
		item, c := &allowed.Items[i], v.check(ctx, &q.Req)
		if q.Fsyncdir {
			if c.sees(item.GFID); c.err != nil {
				return nil, c.err
			}
		}
		c.counters(item.Undo)
		if c.marks(item.GFID); c.err != nil && !fop.IsGone(c.err) {
			item.MarksLeft += marksUndone(item.Undo)
			item.Undo, item.EntryDelete, item.Covers, item.Missed, item.FoundClean = nil, nil, nil, nil, nil
		}
	}
	return v.child.Release(ctx, &allowed)
}

// marksUndone returns how many dirty marks the deltas of a Release take away.
func marksUndone(undo []fop.Xattr) (n uint32) {
	dirty, _ := fop.DirtyMark(undo)
	for v := dirty.Value; len(v) >= 4; v = v[4:] {
		n -= uint32(fop.DirtyMarks(binary.BigEndian.Uint32(v)))
	}
	return n
}

// Links implements xlator.Inodes.
func (v *View) Links(ctx context.Context, q *fop.LinksReq) (*fop.LinksReply, error) {
	c := v.check(ctx, &q.Req)
	c.sees(q.GFID)
	return then(&c, v.child.Links, q)
}

// Decide implements xlator.Cluster: it never comes from the network.
func (v *View) Decide(ctx context.Context, q *fop.DecideReq) (*fop.Answer, error) {
	return v.child.Decide(ctx, q)
}

// Forget implements xlator.Cluster: it is about the client's own memory.
func (v *View) Forget(ctx context.Context, q *fop.ForgetReq) (*fop.Empty, error) {
	return v.child.Forget(ctx, q)
}

// Disconnect implements xlator.Cluster: it never comes from the network.
func (v *View) Disconnect(ctx context.Context, q *fop.DisconnectReq) (*fop.Empty, error) {
	return v.child.Disconnect(ctx, q)
}
