package recovery

import (
	"cmp"
	"context"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A Handle is a Client's state for an open file. The front end sets the exported fields, after which it is safe for
// concurrent use.
type Handle struct {
	Inode *Inode
	File  xlator.File // the graph's, and the front end's to close
	Flags uint32      // of open(2)

	// The numbers of the last loss that it need not tell of, and of the last that a close has told (losses.go).
	knownLoss      KnownLoss
	closedWithLoss atomic.Uint64
	// appendedAt is when this process last began an append, in Unix seconds, or 0.
	appendedAt atomic.Int64
	// rollbacks is what Client.rollbacks was then.
	rollbacks atomic.Uint64
}

// Opened is called when a program has opened a file. It will not hear of losses that were reported before.
func (c *Client) Opened(h *Handle) { c.losses.opened(h.Inode.gfid, &h.knownLoss) }

// TakeLoss returns the error of a lost change that has not been reported through h yet, or nil. The front end calls it
// before each write.
func (c *Client) TakeLoss(h *Handle) error { return c.losses.tellThrough(h.Inode.gfid, &h.knownLoss) }

// PeekLoss is TakeLoss for the end of a close or unlock. It spares readers, and does not use the error up.
func (c *Client) PeekLoss(h *Handle) error { return c.losses.tellAtClose(h) }

// ReportDamage has the file's next write, fsync or close fail with EIO, because a write has not had the effect that its
// program was told of.
func (c *Client) ReportDamage(h *Handle, why string) {
	c.log.Error(why, "path", lastPath(h.Inode.lastName()), "gfid", h.Inode.gfid.String())
	c.losses.add(h.Inode.gfid, syscall.EIO)
}

// A WriteMode says what the request of a write does not.
type WriteMode struct {
	Append     bool // the brick chooses the offset; the request's is not beyond the end of the file
	Unbuffered bool // it has to wait for the bricks
}

// Write writes q.Data; q.More must be empty. An append has at most 1 MiB, and may fail with ErrOutcomeUnknown. Only one
// at a time may be under way for a file, including its pauses.
func (c *Client) Write(ctx context.Context, a Attempt, h *Handle, q *fop.WritevReq,
	mode WriteMode) (*fop.WritevReply, error) {
	change, last := c.beginChange(), c.beginWrite(&q.Req)
	r, err := c.write(ctx, a, h, q, mode)
	if err != nil {
		return r, err
	}
	if (h.Flags|q.Flags)&syscall.O_DSYNC == 0 {
		change.dataChanged(h.Inode.gfid)
	}
	h.Inode.noteWritten(last)
	c.times.show(ctx, &q.Req, h.Inode.gfid, &r.Pre, &r.Post, andMtime)
	return r, nil
}

// write is Write without the bookkeeping for rollbacks.
func (c *Client) write(ctx context.Context, a Attempt, h *Handle, q *fop.WritevReq,
	mode WriteMode) (*fop.WritevReply, error) {
	if mode.Append && a.Repeated {
		return c.appendAgain(ctx, a, h, q)
	}
	known := h.Inode.attrs.Newest()
	u := &unsentChange{Kind: unsentWrite, Time: q.Caller.Time, Off: q.Off, Mtime: known.Mtime}
	if mode.Append {
		h.appendedAt.Store(q.Caller.Time.Sec)
		h.rollbacks.Store(c.rollbacks.Load())
		q.Append = c.appendID(a.Request, len(q.Data))
		u.Kind, u.Request, u.Off = unsentAppend, a.Request, max(q.Off, int64(known.Size))
	}
	if !mode.Unbuffered {
		q.Kept = new([]byte)
		q.Later = c.laterWrite(q.Caller, h.Inode, u, q.Data, q.Kept)
	}
	return h.File.Writev(ctx, q)
}

// Fallocate allocates space, punches a hole or zeroes a range.
func (c *Client) Fallocate(ctx context.Context, h *Handle, q *fop.FallocateReq) (_ *fop.InodeReply, err error) {
	defer c.beginChange().endData(h.Inode.gfid, &err)
	last := c.beginWrite(&q.Req)
	r, err := h.File.Fallocate(ctx, q)
	if err == nil {
		h.Inode.noteWritten(last)
	}
	return c.times.onInode(ctx, &q.Req, h.Inode.gfid, andMtime, r, err)
}

// CopyFileRange copies on the bricks, between two files of the graph. n is the inode of dst.
func (c *Client) CopyFileRange(ctx context.Context, src xlator.File, q *fop.CopyRangeReq, dst xlator.File,
	n *Inode) (_ *fop.CopyRangeReply, err error) {
	defer c.beginChange().endData(n.gfid, &err)
	last := c.beginWrite(&q.Req)
	r, err := src.CopyFileRange(ctx, q, dst)
	if err == nil && r.N > 0 {
		n.noteWritten(last)
		c.times.show(ctx, &q.Req, n.gfid, &r.Pre, &r.Post, andMtime)
	}
	return r, err
}

// Fsync makes a file durable, or fails with the error of TakeLoss.
func (c *Client) Fsync(ctx context.Context, h *Handle, q *fop.FsyncReq) (*fop.InodeReply, error) {
	unsynced, last := c.unsynced.get(h.Inode.gfid)
	// The whole inode leaves the list, so the first fdatasync after a change of attributes has to be an fsync.
	q.Datasync = q.Datasync && unsynced.attrs == 0
	written := h.Inode.written.Load()
	r, err := h.File.Fsync(ctx, q)
	if err == nil {
		c.unsynced.remove(last, h.Inode.gfid)
	}
	if err = cmp.Or(c.TakeLoss(h), err); err == nil && !q.Datasync && c.shouldRestore(h, written, &r.Post) {
		return c.restoreTime(ctx, h, q, written.at)
	}
	return r, err
}

// awaitWrites returns when every write to the file that was acknowledged so far is on the bricks or retained.
func (c *Client) awaitWrites(h *Handle) {
	if c.replayLog.hasBuffered(h.Inode) {
		// The request has the writes sent now. Its answer proves nothing, because after a change of the volume they may
		// be queued in the previous graph.
		q := c.Header(&fop.Caller{Time: fop.TimeOf(time.Now())}, h.Inode.gfid.Head())
		h.File.Flush(background, &fop.FlushReq{Req: q, NoLocks: true}) // owner 0 has none
		c.replayLog.awaitBuffered(h.Inode)
	}
}

// BeforeUnlock waits for the file's writes, since the next holder of the lock must see them. It fails like Admit if
// they have not arrived, and the lock has to stay then.
func (c *Client) BeforeUnlock(h *Handle) error {
	c.awaitWrites(h)
	return c.Admit(h.Inode.gfid.Head())
}

// BeforeClose begins each close of a file that is open for writing. It waits for the file's writes if
// Options.CloseWaits says so, or if any of this client's programs has locked the file. It fails like Admit.
func (c *Client) BeforeClose(h *Handle, locked bool) error {
	if c.closeWaits() || locked {
		c.awaitWrites(h)
	}
	return c.replayLog.closing(h.Inode)
}

// Released is called after the last close of an open file, before its locks are given up and h.File is closed. The
// changes that those stand behind, and that cannot be sent now, will go to conflict files.
func (c *Client) Released(h *Handle, locks []fop.HeldLock) {
	if c.losses.released(h); len(locks) > 0 {
		c.awaitWrites(h)
		c.replayLog.unlocked(h.Inode.gfid)
		c.abandon(locks)
	}
}
