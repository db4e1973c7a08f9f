package writebehind

import (
	"context"
	"slices"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Rename implements xlator.Xlator. A file must have its data before it replaces another, so a synchronous rename first
// waits for all buffered changes.
func (b *writeBehind) Rename(ctx context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	if r := b.bufferRename(q); r != nil {
		return r, nil
	}
	if !q.Was.Known() || q.Was.IsDir() || q.Flags&fop.RenameExchange != 0 {
		b.uncoverAll() // other clients may reach a directory at its new place before we get the reply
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

// subdirsAfterRename returns the change in the number of subdirectories of the old and the new parent.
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

// finishFor waits for all buffered changes before a synchronous rename. It fails if a change of the renamed file was
// lost meanwhile, and as checkContent does if the rename may replace a file.
func (b *writeBehind) finishFor(ctx context.Context, q *fop.RenameReq) error {
	b.mu.Lock()
	unsent, content := b.allUnsent(), slices.Clone(b.content)
	b.mu.Unlock()
	wait(unsent)
	if err := q.Breaker.Err(); err != nil {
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

// bufferRename buffers a Rename, or returns nil if it must be synchronous. It handles only regular files with one link.
func (b *writeBehind) bufferRename(q *fop.RenameReq) *fop.RenameReply {
	plain := func(a *fop.Iatt) bool { return a.Type == fop.TypeReg && a.Nlink == 1 }
	if q.Flags != 0 || !plain(&q.Was) || !q.NameFree && !plain(&q.Over) || q.Over.GFID == q.Was.GFID ||
		q.CheckConditions(q.Was.Type, q.Over.GFID) != nil {
		return nil
	}
	b.beforeBuffering(&q.Req, q.OldParent, q.NewParent)
	b.mu.Lock()
	defer b.mu.Unlock()
	from, to := b.mayDelay(&q.Req, q.OldParent, q.OldName), b.mayDelay(&q.Req, q.NewParent, q.NewName)
	over := b.inodes[q.Over.GFID]
	if from == nil || to == nil || over != nil && over.changing > 0 || waitsLong(b.content) {
		return nil
	}
	hashed, _ := b.place(to, q.NewName)
	sets := hashed.With(q.Was.Sets)
	if !q.NameFree {
		sets = sets.With(q.Over.Sets)
	}
	if !from.isDelegatedOn(q.Was.Sets) || !to.isDelegatedOn(sets) || !b.takeIn(to, sets, newNameCost()) {
		return nil
	}
	if q.Victim != nil && !q.NameFree {
		*q.Victim = q.Over
	}
	done := q.Later(q.Was.GFID)
	if done == nil {
		return nil
	}
	later := *q
	later.NotDir, later.Caller = true, withGrant(q.Caller, sets)
	// A rename to a free name destroys nothing, so it is sent even after a failure. Otherwise the next file to get the
	// old name would replace this one.
	c := &change{dones: []func(error){done}, always: q.NameFree, sets: sets}
	c.make = func(ctx context.Context) (*fop.Iatt, error) { return b.renameAfter(ctx, &later, c.before) }
	c.before = slices.Clone(b.content)
	if !q.NameFree {
		over = b.get(q.Over.GFID)
		if last := over.last(); last != nil {
			c.before = append(c.before, last)
		}
	}
	r := &fop.RenameReply{Iatt: b.delayNewName(c, q.Was, q.Caller, place{from, q.OldName}, place{to, q.NewName})}
	if !q.NameFree {
		over.delegated, over.touched = false, b.clock
		b.push(over, after(c, over)) // so that fstat on the replaced file waits for the rename
		r.Replaced = withoutName(q.Over, q.Caller)
	}
	r.PreOldDir, r.PostOldDir = from.changed(q.Caller)
	r.PreNewDir, r.PostNewDir = to.changed(q.Caller)
	return r
}

// renameAfter sends a buffered rename, once its dependencies in before have ended.
func (b *writeBehind) renameAfter(ctx context.Context, q *fop.RenameReq, before []*change) (*fop.Iatt, error) {
	if !q.NameFree {
		if err := checkContent(before, q.Over.GFID); err != nil {
			return nil, err
		}
	}
	// A failed operation may have left another file under the new name, such as the first in "mv f f~; mv new f".
	if slices.ContainsFunc(before, func(c *change) bool { return c.err != nil && c.ofName }) {
		q.Flags = fop.RenameNoReplace
	}
	r, err := b.Child.Rename(ctx, q)
	if err != nil {
		return nil, err
	}
	return &r.Iatt, nil
}

// after returns an entry for in's queue that only waits for c, which affects in but is queued on another inode. It
// expedites c only if somebody is waiting.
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

// uncoverAll stops all directories from relying on an ancestor's delegation, because a rename may move them out from
// under it. Recalls still wait for the changes that are already buffered (TestRenameOfOtherDirectory).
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
