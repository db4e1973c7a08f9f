package writebehind

import (
	"context"

	"github.com/gofs/gofs/xlators/fop"
)

// In a distributed volume each subvolume has a copy of a directory. The reply to a change of names comes from one. It
// tells neither the directory's attributes, nor whether the next change may be answered early. So both are asked for.

// waited is a change of a name that a program has waited for.
type waited struct {
	parent  fop.GFID
	of      *fop.Iatt // the inode whose name it was
	subdirs int       // how many more the parent has after it
}

// namesChanged is learnNames after such a change. If post is not known, it is filled in where that can be done.
func (b *writeBehind) namesChanged(ctx context.Context, q *fop.Req, at uint64, w waited, post *fop.Iatt) {
	if post.Known() {
		b.mergeWaited(q.Caller, at, w, post)
		b.learnNames(at, post)
		return
	}
	parent := w.parent
	if b.stillDelegated(q, parent, w.of, post) || !q.WantsDelegation() {
		return
	}
	at = b.now()
	delegated, err := b.volume.Delegate(ctx, &fop.InodeReq{Req: *q, GFID: parent})
	if err != nil || !delegated.Yes {
		return
	}
	b.await(parent)
	if r, err := b.Child.Stat(ctx, &fop.StatReq{Req: *q, GFID: parent}); err == nil {
		*post = r.Iatt
		post.Flags |= fop.IattWriteDelegated
		b.learnNames(at, post)
	}
}

// mergeWaited makes post the directory as programs know it, where changes in it are answered early. The bricks' post
// may lack those that were on their way since at, and directory.iatt lacks this one. Either would give programs a wrong
// link count or an old mtime. If the directory was forgotten meanwhile, the reply goes without it, as in showsParent.
func (b *writeBehind) mergeWaited(by *fop.Caller, at uint64, w waited, post *fop.Iatt) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if d := b.dirs[w.parent]; d != nil && (len(d.unsent) > 0 || d.sent > at || d.top != nil) {
		delegated := post.Flags & fop.IattWriteDelegated
		d.iatt.Nlink += uint32(w.subdirs)
		_, *post = d.changed(by)
		post.Flags |= delegated
	} else if d == nil && b.lastTouch(w.parent) > at {
		*post = fop.Iatt{}
	}
}

// stillDelegated reports whether a directory was early, and stays so: then post is set to its attributes. After a change of
// a subdirectory's name its link count is not known, and early answers end.
func (b *writeBehind) stillDelegated(q *fop.Req, parent fop.GFID, of, post *fop.Iatt) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !of.Known() || of.IsDir() {
		b.clock++
		b.endNames(b.dir(parent))
		return false
	}
	d := b.dirs[parent]
	if d == nil || !d.delegated() {
		return false
	}
	_, *post = d.changed(q.Caller)
	return true
}
