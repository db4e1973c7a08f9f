package writebehind

import (
	"context"

	"github.com/gofs/gofs/xlators/fop"
)

// A distributed directory has a copy on every subvolume, but a namespace operation is answered by only one of
// them. That reply gives neither the directory's attributes nor its delegation, so we request both separately.
//
// The delegation may come from only some sets. An operation is buffered if those include all on which it changes the
// directory, which for a mkdir or rmdir is every copy. dht/delegation.go says why.

// isDelegatedOn reports whether an operation that changes a delegated directory on these sets may be buffered. Another
// client can reach a new directory only through its top, which was delegated on all its copies. A set on which the top
// has none would have to get one first, and that may take a server or another client's delegation. mu is held.
func (d *directory) isDelegatedOn(sets fop.Sets) bool {
	return d.sets.Contains(sets) || d.top != nil && d.top.sets.Contains(sets)
}

// copies returns the sets that have a copy of a directory.
func copies(a *fop.Iatt) fop.Sets {
	if a.Flags&fop.IattNamesDelegated != 0 {
		return fop.AllSets
	}
	return a.Sets
}

// extend asks for the delegation of a directory's other copies, for a request that began at time at.
func (b *writeBehind) extend(ctx context.Context, q *fop.DelegateReq, at uint64) (*fop.Answer, error) {
	a, err := b.volume.Delegate(ctx, q)
	if err != nil {
		return nil, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	d := b.dirs[q.GFID]
	if !a.Yes || d == nil || !d.own || max(d.recalled, b.ended) > at {
		return &fop.Answer{}, nil
	}
	d.sets = d.sets.With(a.Sets)
	return &fop.Answer{Yes: true, Sets: d.sets}, nil
}

// waited describes a namespace operation that was performed synchronously.
type waited struct {
	parent  fop.GFID
	of      *fop.Iatt // the inode that gained or lost the name
	subdirs int       // the change in the parent's number of subdirectories
}

// namesChanged updates the parent's state after a synchronous namespace operation that began at time at, and tries to
// obtain its delegation. If the parent's attributes in post are unknown, it fills them in where possible.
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
	delegated, err := b.volume.Delegate(ctx, &fop.DelegateReq{Req: *q, GFID: parent, Need: fop.Possible,
		Copies: w.subdirs != 0})
	if err != nil || !delegated.Yes {
		return
	}
	b.await(parent)
	if r, err := b.Child.Stat(ctx, &fop.StatReq{Req: *q, GFID: parent}); err == nil {
		*post = r.Iatt
		post.Flags |= fop.IattWriteDelegated
		b.learnNamesOn(at, post, delegated.Sets)
	}
}

// mergeWaited corrects post for a directory that also has buffered operations. The bricks' post may lack those that
// were unsent since at, and directory.iatt lacks this one, so either alone would show a wrong link count or an old
// mtime. If we have forgotten the directory in the meantime, post is cleared, as in showsParent.
func (b *writeBehind) mergeWaited(by *fop.Caller, at uint64, w waited, post *fop.Iatt) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if d := b.dirs[w.parent]; d != nil && (len(d.unsent) > 0 || d.sent > at || d.top != nil) {
		delegated := post.Flags & fop.IattWriteDelegated
		addSubdirs(&d.iatt, w.subdirs)
		_, *post = d.changed(by)
		post.Flags |= delegated
	} else if d == nil && b.lastTouch(w.parent) > at {
		*post = fop.Iatt{}
	}
}

// stillDelegated reports whether the parent remains delegated after an operation on the inode of, and if so sets post
// to its attributes. An operation on a subdirectory leaves the link count unknown, and so ends write-back.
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
