package writebehind

import (
	"context"
	"slices"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Rename implements xlator.Xlator. A file that takes another one's place has its content: if the rename is not in the
// file's queue, it waits until the bricks have everything.
func (b *writeBehind) Rename(ctx context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	if r := b.bufferRename(q); r != nil {
		return r, nil
	}
	if !q.Was.Known() || q.Was.IsDir() || q.Flags&fop.RenameExchange != 0 {
		b.uncoverAll() // other clients may find a directory at its new place before the answer is here
	}
	if err := b.finishFor(ctx, q); err != nil {
		return nil, err
	}
	at := b.now()
	r, err := b.Child.Rename(ctx, q)
	if err == nil {
		b.changed(at, &r.Iatt, &r.Replaced)
		if q.Flags&fop.RenameExchange != 0 { // the other inode has a new ctime, and the reply does not say which it is
			b.event(xlator.Event{Kind: xlator.RecallWrite})
		}
		if !r.Iatt.Known() || r.Iatt.IsDir() {
			b.uncoverAll()
		}
		inOld, inNew := subdirsAfterRename(q, r)
		if q.OldParent != q.NewParent {
			b.namesChanged(ctx, &q.Req, at, waited{q.NewParent, &r.Iatt, inNew}, &r.PostNewDir)
			b.namesChanged(ctx, &q.Req, at, waited{q.OldParent, &r.Iatt, inOld}, &r.PostOldDir)
		} else {
			b.namesChanged(ctx, &q.Req, at, waited{q.NewParent, &r.Iatt, inOld + inNew}, &r.PostNewDir)
			r.PostOldDir = r.PostNewDir
		}
	}
	return r, err
}

// subdirsAfterRename returns how many subdirectories the old and the new parent have more than before.
func subdirsAfterRename(q *fop.RenameReq, r *fop.RenameReply) (inOld, inNew int) {
	if moved := subdirs(&r.Iatt); q.Flags&fop.RenameExchange != 0 {
		return subdirs(&q.Over) - moved, moved - subdirs(&q.Over)
	}
	return -subdirs(&r.Iatt), subdirs(&r.Iatt) - subdirs(&r.Replaced)
}

// subdirs is what an inode adds to the link count of its parent.
func subdirs(a *fop.Iatt) int {
	if a.IsDir() {
		return 1
	}
	return 0
}

// finishFor is finish, before a file takes another one's place. The error is that of a change of the file that was lost
// meanwhile: without its data it must not. Or it is as for checkContent.
func (b *writeBehind) finishFor(ctx context.Context, q *fop.RenameReq) error {
	b.mu.Lock()
	unsent, content := b.allUnsent(), slices.Clone(b.content)
	b.mu.Unlock()
	wait(unsent)
	if err := q.Fence.Err(); err != nil {
		return err
	}
	lost := slices.DeleteFunc(unsent, func(c *change) bool { return c.err == nil })
	file := q.Was.GFID
	if len(lost) > 0 && !q.Was.Known() {
		r, err := b.Child.Lookup(ctx, &fop.LookupReq{Req: q.Req, Parent: q.OldParent, Name: q.OldName})
		if err != nil {
			return err
		}
		file = r.Iatt.GFID
	}
	for _, c := range lost {
		if c.in.gfid == file {
			return c.err
		}
	}
	if q.NameFree || q.Flags != 0 {
		return nil
	}
	return checkContent(content, q.Over.GFID)
}

// bufferRename is bufferCreate for a Rename of a file with one name, in one directory or between two.
func (b *writeBehind) bufferRename(q *fop.RenameReq) *fop.RenameReply {
	plain := func(a *fop.Iatt) bool { return a.Type == fop.TypeReg && a.Nlink == 1 }
	if q.Flags != 0 || !plain(&q.Was) || !q.NameFree && !plain(&q.Over) || q.Over.GFID == q.Was.GFID {
		return nil
	}
	b.slowDown(q.OldParent)
	b.slowDown(q.NewParent)
	b.mu.Lock()
	defer b.mu.Unlock()
	from, to := b.mayDelay(&q.Req, q.OldParent, q.OldName), b.mayDelay(&q.Req, q.NewParent, q.NewName)
	over := b.inodes[q.Over.GFID]
	if from == nil || to == nil || over != nil && over.changing > 0 || waitsLong(b.content) {
		return nil
	}
	cost := fop.Space{Inodes: 2} // the new name, and a linkto file
	if !b.account.take(b, cost) {
		return nil
	}
	done := q.Later(q.Was.GFID)
	if done == nil {
		return nil
	}
	later := *q
	// With a free name nothing is lost. Without the rename, the next file that gets the old name would replace this
	// one.
	c := &change{dones: []func(error){done}, always: q.NameFree}
	c.make = func(ctx context.Context) (*fop.Iatt, error) { return b.renameAfter(ctx, &later, c.before) }
	c.cost, later.Caller = cost, withGrant(q.Caller)
	c.before = slices.Clone(b.content)
	b.clock++
	in := b.get(q.Was.GFID)
	in.delegated, in.touched = false, b.clock
	if q.NameFree {
		b.delayNames(in, c, place{from, q.OldName}, place{to, q.NewName})
	} else {
		over = b.get(q.Over.GFID)
		if last := over.last(); last != nil {
			c.before = append(c.before, last)
		}
		b.delayNames(in, c, place{from, q.OldName}, place{to, q.NewName})
		over.delegated, over.touched = false, b.clock
		b.push(over, after(c, over)) // a program that has it open sees that it lost its name
	}
	r := &fop.RenameReply{Iatt: q.Was}
	r.PreOldDir, r.PostOldDir = from.changed(q.Caller)
	r.PreNewDir, r.PostNewDir = to.changed(q.Caller)
	changedAt(&r.Iatt, q.Caller, false)
	if r.Iatt.Flags &^= fop.IattReadDelegated; !q.NameFree {
		r.Replaced = withoutName(q.Over, q.Caller)
	}
	return r
}

// renameAfter makes a rename that was answered early, after the changes that it had to wait for.
func (b *writeBehind) renameAfter(ctx context.Context, q *fop.RenameReq, before []*change) (*fop.Iatt, error) {
	if !q.NameFree {
		if err := checkContent(before, q.Over.GFID); err != nil {
			return nil, err
		}
	}
	// A lost change may have left another file under the new name. Example: the first of "mv f f~; mv new f".
	if slices.ContainsFunc(before, func(c *change) bool { return c.err != nil && c.ofName }) {
		q.Flags = fop.RenameNoReplace
	}
	r, err := b.Child.Rename(ctx, q)
	if err != nil {
		return nil, err
	}
	return &r.Iatt, nil
}

// after returns a change of in that does nothing but wait for another one, which belongs to two inodes. It does not
// hurry that without need.
func after(c *change, in *inode) *change {
	return &change{done: make(chan struct{}), always: true, make: func(context.Context) (*fop.Iatt, error) {
		if in.waiters.Load() == 0 {
			select {
			case <-c.done:
			case <-in.wanted:
			}
		}
		c.await()
		return nil, nil
	}}
}

// uncoverAll is for a directory that comes to another place, with all that is under it. Other programs may have changes
// on their way, and callbacks still have to wait for these (TestRenameOfOtherDirectory).
func (b *writeBehind) uncoverAll() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.clock++
	for _, d := range b.dirs {
		b.noteUncovered(d)
	}
	for _, d := range b.dirs {
		b.uncover(d)
	}
}
