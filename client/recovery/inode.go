package recovery

import (
	"context"
	"sync/atomic"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// An Inode is a Client's state for an inode. The front end keeps it with its own, at least while the inode is open. It
// is safe for concurrent use after Init.
type Inode struct {
	gfid     fop.GFID
	attrs    AttrCache
	name     atomic.Pointer[entry] // see lastName
	unlinked atomic.Bool
	written  atomic.Pointer[lastWrite] // nil if there has been none

	// replayLog.mu guards the rest.

	flushed  uint64        // replayLog.last when it was last closed
	buffered int           // how many of its writes write-behind has
	drained  chan struct{} // closed when buffered falls to 0; nil unless awaitWrites is waiting for that
}

// An AttrCache has the attributes of one inode.
type AttrCache interface {
	// Newest returns the newest attributes that are known, or zero. It does not ask the bricks.
	Newest() fop.Iatt
}

// entry is a name in a directory.
type entry struct {
	dir  *Inode
	name string
}

func (e entry) link() fop.Link { return fop.Link{Parent: e.dir.gfid, Name: e.name} }

// Init prepares n for the inode g.
func (n *Inode) Init(g fop.GFID, attrs AttrCache) { n.gfid, n.attrs = g, attrs }

// NoteName records the name by which a program has reached n, for the log and for conflict files. dir is not nil.
func (n *Inode) NoteName(dir *Inode, name string) {
	if last := n.lastName(); last == nil || *last != (entry{dir, name}) {
		n.name.Store(&entry{dir, name})
	}
}

// lastName returns what NoteName has recorded, or nil if n or its name is not known.
func (n *Inode) lastName() *entry {
	if n == nil {
		return nil
	}
	return n.name.Load()
}

// Name returns what NoteName has recorded, or zero.
func (n *Inode) Name() fop.Link {
	if at := n.lastName(); at != nil {
		return at.link()
	}
	return fop.Link{}
}

// IsUnlinked reports whether this client has removed the last name of n. Otherwise the replay would take our own
// deletion for that of another client, and create a conflict file.
func (n *Inode) IsUnlinked() bool { return n.unlinked.Load() }

// Forget is called when the front end has dropped n.
func (c *Client) Forget(n *Inode) { c.unsynced.forgotten(n) }

// Setattr changes attributes, and may be buffered.
func (c *Client) Setattr(ctx context.Context, q *fop.SetattrReq) (*fop.InodeReply, error) {
	q.Later = c.later(q.Caller, &unsentChange{Kind: unsentSetattr, Time: q.Caller.Time, Valid: q.Valid, Mode: q.Mode,
		UID: q.UID, GID: q.GID, Atime: q.Atime, Mtime: q.Mtime}, nil)
	return c.setattr(ctx, q)
}

// SetattrNow is a Setattr that waits for the bricks.
func (c *Client) SetattrNow(ctx context.Context, q *fop.SetattrReq) (*fop.InodeReply, error) {
	q.Later = nil
	return c.setattr(ctx, q)
}

func (c *Client) setattr(ctx context.Context, q *fop.SetattrReq) (_ *fop.InodeReply, err error) {
	defer c.beginChange().endAttrs(q.GFID, &err)
	return c.top.Setattr(ctx, q)
}

// Truncate sets the size of a file.
func (c *Client) Truncate(ctx context.Context, q *fop.TruncateReq) (_ *fop.InodeReply, err error) {
	defer c.beginChange().endAttrs(q.GFID, &err)
	return c.top.Truncate(ctx, q)
}

// Setxattr sets xattrs.
func (c *Client) Setxattr(ctx context.Context, a Attempt, q *fop.SetxattrReq) (_ *fop.InodeReply, err error) {
	defer c.beginChange().endAttrs(q.GFID, &err)
	r, err := c.top.Setxattr(ctx, q)
	if err != nil {
		return &fop.InodeReply{}, c.begin(ctx, a, &q.Req).setBefore(q, err)
	}
	return r, nil
}

// Removexattr removes xattrs.
func (c *Client) Removexattr(ctx context.Context, a Attempt, q *fop.RemovexattrReq) (_ *fop.InodeReply, err error) {
	defer c.beginChange().endAttrs(q.GFID, &err)
	r, err := c.top.Removexattr(ctx, q)
	if err != nil {
		return &fop.InodeReply{}, a.unlessRemovedBefore(err, syscall.ENODATA)
	}
	return r, nil
}
