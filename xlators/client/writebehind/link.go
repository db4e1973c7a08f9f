package writebehind

import (
	"context"

	"github.com/gofs/gofs/xlators/fop"
)

// mostLinks is the highest link count that a buffered link gives a file. Every brick's filesystem allows that many.
const mostLinks = 100

// Link implements xlator.Xlator.
func (b *writeBehind) Link(ctx context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	if r := b.bufferLink(q); r != nil {
		return r, nil
	}
	inode := b.begin(q.GFID)
	r, err := createsName(ctx, b, q, q.Parent, q.Name, b.Child.Link)
	b.end(q.GFID, inode, nil)
	return r, err
}

// bufferLink buffers a Link of a regular file, or returns nil if it must be synchronous.
//
// Until the link arrives, the file exists only by its other names. So one of those has to be in a delegated directory
// too, and the link is queued as an operation on both: nobody can remove the old name before the new one is there.
func (b *writeBehind) bufferLink(q *fop.LinkReq) *fop.EntryReply {
	if !q.NameFree || q.Was.Type != fop.TypeReg || q.Was.Nlink >= mostLinks {
		return nil
	}
	b.beforeBuffering(&q.Req, q.From.Parent, q.Parent)
	b.mu.Lock()
	defer b.mu.Unlock()
	from, to := b.mayDelay(&q.Req, q.From.Parent, q.From.Name), b.mayDelay(&q.Req, q.Parent, q.Name)
	if from == nil || to == nil || !from.isDelegatedOn(q.Was.Sets) || !to.isDelegatedOn(q.Was.Sets) {
		return nil
	}
	hashed, _ := b.place(to, q.Name)
	sets := hashed.With(q.Was.Sets)
	if !b.takeIn(to, sets, newNameCost()) {
		return nil
	}
	done := q.Later(q.GFID)
	if done == nil {
		return nil
	}
	later := *q
	c := &change{dones: []func(error){done}, link: true, make: func(ctx context.Context) (*fop.Iatt, error) {
		at := b.now()
		r, err := b.Child.Link(ctx, &later)
		if err != nil {
			return nil, err
		}
		b.learnNames(at, &r.PostDir)
		return &r.Iatt, nil
	}}
	c.sets, later.Caller = sets, withGrant(q.Caller, sets)
	r := &fop.EntryReply{Iatt: b.delayNewName(c, q.Was, q.Caller, place{from, q.From.Name}, place{to, q.Name})}
	r.Iatt.Nlink++
	r.PreDir, r.PostDir = to.changed(q.Caller)
	return r
}

// newNameCost is the space for a link or a rename: the new name, and a linkto file.
func newNameCost() fop.Space { return fop.Space{Inodes: 2} }

// delayNewName queues c, which links or renames a file, as an operation on both names. It returns the file's attributes
// with their new ctime. The caller has taken newNameCost, and holds mu.
func (b *writeBehind) delayNewName(c *change, file fop.Iatt, by *fop.Caller, from, to place) fop.Iatt {
	c.cost = newNameCost()
	b.clock++
	in := b.get(file.GFID)
	in.delegated, in.touched = false, b.clock
	b.delayNames(in, c, from, to)
	file.Flags &^= fop.IattReadDelegated
	changedAt(&file, by, false)
	return file
}
