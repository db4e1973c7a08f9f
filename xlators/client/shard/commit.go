package shard

import (
	"context"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A commit stores the size, block count and mtime in the base file. A new size is always committed before the change
// returns. For overwrites, which are all that a virtual machine does, that would double the number of requests. So
// while this client has the write delegation for the base file, it defers their commit until the delegation is
// recalled. A client that crashes then leaves an mtime that is up to commitEvery too old.

// commitEvery is how often a stream of overwrites is committed. That also keeps the delegation from expiring.
const commitEvery = 250 * time.Millisecond

// commits is the state of a file's commits. It is guarded by inode.mu.
type commits struct {
	delegated bool      // the last commit has confirmed the write delegation, and inode.base is still current
	recalls   uint64    // how often delegated was withdrawn, which may overtake the reply that grants it
	deferred  bool      // an acknowledged change is not committed yet
	modified  fop.Time  // of the latest change
	keep      bool      // fop.Req.ReadDelegation of that change
	changes   uint64    // how many changes have reached their shards
	covered   uint64    // how many of them are committed
	last      time.Time // of the last commit

	writer fop.WriterStamp // of the latest change
}

// touch gives attributes the times that the next commit will give them.
func (c *commits) touch(a *fop.Iatt) {
	a.Mtime, a.Ctime = fop.MtimeAfter(a.Ctime, a.Mtime, c.modified), a.Ctime.Later(c.modified)
}

// endDeferring makes the next change commit at once, and reports whether there is a deferred commit to flush.
func (in *inode) endDeferring() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.commits.delegated = false
	in.commits.recalls++
	return in.commits.deferred
}

// commit ends a change that has left the file with the size and stamp of next, and returns the new attributes.
func (c *change) commit(ctx context.Context, next record) (fop.Iatt, error) {
	by := internal(&c.req).Caller
	now := by.Time
	if now.IsZero() {
		now = fop.TimeOf(time.Now())
	}
	cs := &c.commits
	c.mu.Lock()
	if cs.changes == cs.covered || cs.modified.Before(now) {
		cs.modified = now
	}
	cs.changes++
	cs.keep, cs.writer, c.lastUse = c.req.ReadDelegation, by.Writer, time.Now()
	number, overwrite := cs.changes, next == c.was
	// The first blocks are committed at once, because programs take a file without blocks for one large hole.
	if overwrite && cs.delegated && c.holds() && time.Since(cs.last) < commitEvery && c.was.blocks > 0 {
		defer c.mu.Unlock()
		cs.deferred = true
		return c.attributes(), nil
	}
	c.mu.Unlock()

	c.committing.Acquire(context.Background(), 1)
	defer c.committing.Release(1)
	c.mu.Lock()
	covered := overwrite && cs.covered >= number // by the commit of a concurrent change
	c.mu.Unlock()
	if !covered {
		if err := c.send(ctx, next, c.req.Append); err != nil {
			return fop.Iatt{}, err
		}
	}
	c.mu.Lock()
	post := c.attributes()
	c.mu.Unlock()
	if post.Nlink == 0 && c.was.size < next.blockSize && next.size >= next.blockSize {
		// The file was deleted while it was too small to be queued, as temporary files are.
		return post, c.s.enqueue(ctx, &c.req, c.gfid, next)
	}
	return post, nil
}

// flush sends the deferred commit, if there is one.
func (in *inode) flush() {
	in.mu.Lock()
	deferred := in.commits.deferred
	in.mu.Unlock()
	if !deferred {
		return
	}
	in.committing.Acquire(context.Background(), 1)
	defer in.committing.Release(1)
	in.mu.Lock()
	deferred, rec, modified := in.commits.deferred, in.record, in.commits.modified
	in.mu.Unlock()
	if !deferred || in.send(xlator.Answered(), rec, nil) == nil {
		return
	}
	// The lock may be lost, but the mtime can be advanced without it. The writer stamp may be another
	// client's by now, and has to stay.
	own := &fop.Caller{Role: fop.Translator, Time: modified}
	_, err := in.s.Child.Setattr(xlator.Answered(), &fop.SetattrReq{Req: fop.Req{Caller: own},
		GFID: in.gfid, Valid: fop.SetMtime | fop.OnlyLater, Mtime: modified})
	if err != nil && !fop.IsGone(err) {
		in.s.log.Warn("the mtime of a sharded file may not show its last writes", "gfid", in.gfid, "error", err)
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	in.commits.deferred = false
}

// send commits all changes so far, with the size and stamp of next. id is nil unless that completes an append.
// committing is held.
func (in *inode) send(ctx context.Context, next record, id *fop.AppendID) error {
	cs := &in.commits
	in.mu.Lock()
	h := fop.Req{Caller: &fop.Caller{Time: cs.modified, Writer: cs.writer}, ReadDelegation: cs.keep, Guards: in.guards,
		Append: id}
	holds, changes, recalls := in.holds(), cs.changes, cs.recalls
	if next.blocks = in.record.blocks; cs.deferred || cs.delegated {
		ctx = xlator.Answered() // a recall may come to wait for this commit
	}
	in.mu.Unlock()
	if !holds {
		return syscall.ENOTCONN
	}
	if err := in.store(ctx, h, next); err != nil {
		return err
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	cs.covered, cs.last, cs.deferred = changes, time.Now(), cs.deferred && cs.changes > changes
	cs.delegated = in.base.Flags&fop.IattWriteDelegated != 0 && cs.recalls == recalls
	return nil
}

// store writes a record and more xattrs to the base file, with the time of h as the mtime. committing is held.
func (in *inode) store(ctx context.Context, h fop.Req, next record, more ...fop.Xattr) error {
	if h.Delegate = true; next.size <= next.blockSize { // it has no shard that could be missing
		next.accepted = max(next.accepted, in.s.losses)
	}
	r, err := in.s.Child.Setxattr(ctx, &fop.SetxattrReq{Req: h, GFID: in.gfid, Internal: true, Modifies: true,
		Xattrs: append(more, next.sizeXattr())})

	in.mu.Lock()
	defer in.mu.Unlock()
	if next.size != in.record.size {
		in.unsynced.size = true
	}
	if in.loaded = err == nil; err != nil { // it may have taken effect
		in.ownStamp, in.commits.delegated = 0, false
		return err
	}
	in.record.size, in.record.stamp, in.ownStamp, in.base = next.size, next.stamp, next.stamp, r.Post
	in.record.accepted = next.accepted
	return nil
}
