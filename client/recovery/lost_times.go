package recovery

import (
	"context"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// fdatasync and O_DSYNC leave a file's times in the bricks' memory, where a crash can lose them. A local program would
// not survive that crash, but ours does, and its next fsync has to stand for the times too. So the client remembers the
// time of its last write, and fsync sets it again if the bricks' ctime is older. Bricks move no ctime back. An older
// mtime proves nothing, because any client may have set it since.

// A lastWrite is this client's latest change of a file's data.
type lastWrite struct {
	at     fop.Time
	losses uint64 // losses.soFar when it began
}

// beginWrite describes the change that q is about to make. It returns nil if that leaves the times alone.
func (c *Client) beginWrite(q *fop.Req) *lastWrite {
	if q.Caller == nil || q.Caller.Time == fop.Unnoticed {
		return nil
	}
	return &lastWrite{q.Caller.Time, c.losses.soFar()}
}

// noteWritten remembers the result of beginWrite once the change has succeeded, so that an fsync through any
// descriptor can restore its time.
func (n *Inode) noteWritten(w *lastWrite) {
	if w != nil {
		n.written.Store(w)
	}
}

// shouldRestore reports whether a file with the attributes a has the write w, which may be nil, but not its times. A
// reader leaves them alone, since it may have no right to set them.
func (c *Client) shouldRestore(h *Handle, w *lastWrite, a *fop.Iatt) bool {
	return w != nil && a.Known() && a.Nlink > 0 && a.Ctime.Before(w.at) &&
		h.Flags&syscall.O_ACCMODE != syscall.O_RDONLY && !c.losses.since(h.Inode.gfid, w.losses)
}

// restoreTime gives a file the times of a write at t again, and repeats the fsync that stands for them.
func (c *Client) restoreTime(ctx context.Context, h *Handle, q *fop.FsyncReq, t fop.Time) (*fop.InodeReply, error) {
	touch := touchAfter(&q.Req, h.Inode.gfid, &fop.Iatt{Ctime: t}, andMtime)
	if _, err := c.times.Child.Setattr(ctx, touch); err != nil {
		return nil, err
	}
	return h.File.Fsync(ctx, q)
}
