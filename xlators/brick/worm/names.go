package worm

import (
	"context"
	"slices"
	"strings"
	"syscall"

	"github.com/gofs/gofs/internal/rules/retention"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// makes: the request creates the inode g. If the brick has g already, that may become another name of it, or be
// replaced. It reports whether the inode is new.
func (c *check) makes(g fop.GFID, xattrs, mark []fop.Xattr) (isNew bool) {
	if c.decided() {
		return false
	}
	for _, x := range slices.Concat(xattrs, mark) {
		c.setsXattr(x.Name)
	}
	in := c.read(g, "")
	c.relinks(&in)
	return !c.decided() && !in.Known()
}

// newFile is what timed needs to know of a file that is being created.
func (c *check) newFile() *inode {
	return &inode{State: retention.State{Phase: retention.Writable, Terms: c.policy.Terms}}
}

// withTerms returns the xattrs of a new regular file. The S3 server chooses by the name which of its own files are
// protected: none but the locked copies of objects, whose retention it sets when it seals them.
func (c *check) withTerms(name string, xattrs []fop.Xattr) []fop.Xattr {
	policy := *c.policy
	if c.caller.Server && c.caller.UID == 0 && strings.HasPrefix(name, fop.UploadMark) {
		policy.NewFiles, policy.Retention = strings.HasPrefix(name, fop.LockedMark), 0
	}
	at := c.time(&c.policy.Terms)
	if at == fop.Unnoticed {
		at.Sec = c.now.Latest
	}
	return slices.Concat(xattrs, policy.OfNewFile(at.Sec))
}

// Create implements xlator.Entries. The file is not sealed by time while it stays open.
func (e *Enforcer) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	c := e.check(ctx, &q.Req)
	isNew := c.makes(q.GFID, q.Xattrs, q.Mark)
	if isNew {
		q = new(*timed(&c, c.newFile(), q))
		q.Xattrs = c.withTerms(q.Name, q.Xattrs)
	}
	r, err := then(&c, e.child.Create, q)
	if err != nil {
		return nil, err
	}
	if r.File = (&file{r.File, r.File, e, q.GFID, isNew}); isNew {
		e.inCreation.Store(q.GFID, true)
	} else {
		e.inCreation.Delete(q.GFID) // see Mknod
	}
	return r, nil
}

// Mknod implements xlator.Entries.
func (e *Enforcer) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	c := e.check(ctx, &q.Req)
	_, isLinkto := fop.XattrOf(q.Xattrs, fop.LinktoXattr)
	if c.makes(q.GFID, q.Xattrs, q.Mark) && q.Type == fop.TypeReg && !isLinkto {
		q = new(*timed(&c, c.newFile(), q))
		if q.Xattrs = c.withTerms(q.Name, q.Xattrs); q.Copy != nil {
			q.Copy = new(*q.Copy)
			q.Copy.Ctime = q.Caller.Time
		}
	}
	r, err := then(&c, e.child.Mknod, q)
	if err == nil && r.Iatt.Nlink < 2 { // a client may still have a previous generation of it open
		e.inCreation.Delete(q.GFID)
	}
	return r, err
}

// Symlink implements xlator.Entries.
func (e *Enforcer) Symlink(ctx context.Context, q *fop.SymlinkReq) (*fop.EntryReply, error) {
	c := e.check(ctx, &q.Req)
	c.makes(q.GFID, q.Xattrs, q.Mark)
	return then(&c, e.child.Symlink, q)
}

// Mkdir implements xlator.Entries. A healer deletes what it finds below its own temporary names.
func (e *Enforcer) Mkdir(ctx context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	c := e.check(ctx, &q.Req)
	c.makes(q.GFID, q.Xattrs, q.Mark)
	c.require(!strings.HasPrefix(q.Name, fop.HealerPrefix), syscall.EPERM)
	return then(&c, e.child.Mkdir, q)
}

// Vet returns the error with which a link, unlink, rmdir or rename would be refused now, without performing it.
func (e *Enforcer) Vet(ctx context.Context, r *fop.Record) error {
	c := e.check(ctx, r.Header())
	defer c.end()
	switch {
	case r.Link != nil:
		c.links(r.Link)
	case r.Unlink != nil:
		c.unlinks(r.Unlink)
	case r.Rmdir != nil:
		c.removesDirectory(r.Rmdir)
	default:
		c.renames(r.Rename)
	}
	return c.err
}

// Link implements xlator.Entries.
func (e *Enforcer) Link(ctx context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	c := e.check(ctx, &q.Req)
	return then(&c, e.child.Link, c.links(q))
}

// links judges a request, and returns it as it is to be performed. So do unlinks and renames.
func (c *check) links(q *fop.LinkReq) *fop.LinkReq {
	in := c.read(q.GFID, "")
	c.relinks(&in)
	return timed(c, &in, q)
}

// Unlink implements xlator.Entries. It is the only change of a file that has expired.
func (e *Enforcer) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	c := e.check(ctx, &q.Req)
	return then(&c, e.child.Unlink, c.unlinks(q))
}

func (c *check) unlinks(q *fop.UnlinkReq) *fop.UnlinkReq {
	in := c.read(q.Parent, q.Name)
	if in.Phase != retention.Expired || !c.policy.Deletable {
		c.relinks(&in)
	}
	return timed(c, &in, q)
}

// Rmdir implements xlator.Entries. Distribution removes the copies of a directory whose mkdir has failed.
func (e *Enforcer) Rmdir(ctx context.Context, q *fop.RmdirReq) (*fop.RemoveReply, error) {
	c := e.check(ctx, &q.Req)
	c.removesDirectory(q)
	return then(&c, e.child.Rmdir, q)
}

func (c *check) removesDirectory(q *fop.RmdirReq) {
	in := c.read(q.Parent, q.Name)
	c.relinks(&in)
}

// Rename implements xlator.Entries. As in GlusterFS, a directory can be renamed with the sealed files in it, unless the
// whole volume is protected. It may not get a name under which gofs would take it for a leftover.
func (e *Enforcer) Rename(ctx context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	c := e.check(ctx, &q.Req)
	return then(&c, e.child.Rename, c.renames(q))
}

func (c *check) renames(q *fop.RenameReq) *fop.RenameReq {
	moved, replaced := c.read(q.OldParent, q.OldName), c.read(q.NewParent, q.NewName)
	if moved.Phase != retention.Writable || !isTemporary(q.OldName) { // which nobody could ever remove
		c.relinks(&moved)
	}
	c.relinks(&replaced)
	c.renamesDirectory(&moved, q.OldName, q.NewName)
	if q.Flags&fop.RenameExchange != 0 {
		c.renamesDirectory(&replaced, q.NewName, q.OldName)
	}
	return timed(c, &moved, timed(c, &replaced, q))
}

func (c *check) renamesDirectory(in *inode, from, to string) {
	if in.IsDir() {
		c.refuse(in, !fop.IsReserved(to) && (!c.policy.Volume || fop.IsReserved(from)))
	}
}
