package permit

import (
	"context"
	"slices"
	"strings"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// changesNames: the request changes names in dir. It returns what check.inode does.
func (c *check) changesNames(dir fop.GFID) *inode {
	c.changes(dir)
	in := c.inode(dir)
	if in != nil {
		c.require(c.user.may(in, fop.ToWrite|fop.ToExecute), syscall.EACCES)
	}
	return in
}

// removes: the request takes a name away, if it exists. It returns its inode if that has to be looked at, else nil.
func (c *check) removes(dir fop.GFID, name string) *inode {
	parent := c.changesNames(dir)
	if parent == nil || c.err != nil {
		return nil
	}
	in, err := c.read(dir, name)
	if err == nil {
		c.require(!isShardDir(in.GFID), syscall.EACCES)
		c.require(c.user.mayUnname(parent, in), syscall.EPERM)
	} else if !fop.IsGone(err) {
		c.err = err
	}
	return in
}

// mayRemove reports whether the user may take one of the names of g away.
func (c *check) mayRemove(g fop.GFID) bool {
	return slices.ContainsFunc(c.names(g), func(l fop.Link) bool {
		remove := *c
		remove.removes(l.Parent, l.Name)
		return remove.err == nil
	})
}

// links: the request gives g another name. The rule is Linux's fs.protected_hardlinks.
//
// That would refuse renames of other users' files, as distribution gives a file or its linkto file a second name on the
// way. So a request in no user's name may link what the client could rename.
func (c *check) links(g fop.GFID) {
	c.changes(g)
	if in := c.inode(g); in != nil && !c.user.is(in.UID) {
		c.require(in.Type == fop.TypeReg && c.user.may(in, fop.ToRead) && c.user.mayWrite(in) ||
			c.user.reach && c.mayRemove(g), syscall.EPERM)
	}
}

// makes: the request creates the inode g in dir. If the brick has g already, that may become another name of it.
func (c *check) makes(dir, g fop.GFID, xattrs, mark []fop.Xattr) {
	c.changesNames(dir)
	c.require(!isShardDir(g) || c.usesShards(), syscall.EACCES)
	for _, x := range xattrs {
		if strings.HasPrefix(x.Name, fop.ShardPrefix) {
			c.require(c.usesShards(), syscall.EOPNOTSUPP)
		} else {
			c.gives(x.Name)
		}
	}
	if c.counters(mark); c.decided() {
		return
	}
	// To chown(2) an id of -1 means "as it is", which would be root.
	c.require(c.user.UID != noID && c.user.GID != noID, syscall.EINVAL)
	if _, err := c.read(g, ""); !fop.IsGone(err) {
		c.links(g)
	}
}

// asSquashed returns the request with the caller that is to own the new inode.
func asSquashed[Q any, P interface {
	*Q
	Header() *fop.Req
}](c *check, q P) P {
	h := *q.Header()
	if c.free || h.Caller == c.user.Caller {
		return q
	}
	h.Caller = c.user.Caller
	return fop.With(q, h)
}

// Lookup implements xlator.Entries. The reply lacks content and xattrs that the user may not read.
func (v *View) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	c := v.check(ctx, &q.Req)
	if q.Name == "" {
		c.sees(q.GFID)
	} else {
		c.seesName(q.Parent, q.Name)
	}
	r, err := then(&c, v.child.Lookup, q)
	if err != nil {
		return nil, err
	}
	r.Xattrs = c.readable(r.Iatt.GFID, r.Xattrs)
	if r.HasContent {
		if c.reads(r.Iatt.GFID); c.err != nil {
			r.Content, r.HasContent = nil, false
		}
	}
	return r, nil
}

// Create implements xlator.Entries.
func (v *View) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	c := v.check(ctx, &q.Req)
	c.makes(q.Parent, q.GFID, q.Xattrs, q.Mark)
	c.givesACL(q.Mode, q.Xattrs)
	r, err := then(&c, v.child.Create, asSquashed(&c, q))
	if err == nil {
		r.File = &file{child: r.File, opened: opened{view: v, gfid: q.GFID}}
	}
	return r, err
}

// Mkdir implements xlator.Entries.
func (v *View) Mkdir(ctx context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	c := v.check(ctx, &q.Req)
	c.makes(q.Parent, q.GFID, q.Xattrs, q.Mark)
	if !c.free && q.Caller.Role != fop.Program { // a copy of another subvolume's directory must not get another owner
		c.require(c.user.UID == q.Caller.UID && c.user.GID == q.Caller.GID, syscall.EACCES)
	}
	return then(&c, v.child.Mkdir, asSquashed(&c, q))
}

// Mknod implements xlator.Entries.
func (v *View) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	c := v.check(ctx, &q.Req)
	c.makes(q.Parent, q.GFID, q.Xattrs, q.Mark)
	c.givesACL(q.Mode, q.Xattrs)
	if q.Type == fop.TypeBlk || q.Type == fop.TypeChr && q.Rdev != 0 { // device 0 is a whiteout
		c.privileged()
	}
	return then(&c, v.child.Mknod, asSquashed(&c, q))
}

// Symlink implements xlator.Entries.
func (v *View) Symlink(ctx context.Context, q *fop.SymlinkReq) (*fop.EntryReply, error) {
	c := v.check(ctx, &q.Req)
	c.makes(q.Parent, q.GFID, q.Xattrs, q.Mark)
	return then(&c, v.child.Symlink, asSquashed(&c, q))
}

// Link implements xlator.Entries.
func (v *View) Link(ctx context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	c := v.check(ctx, &q.Req)
	c.changesNames(q.Parent)
	c.links(q.GFID)
	return then(&c, v.child.Link, q)
}

// Unlink implements xlator.Entries.
func (v *View) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	c := v.check(ctx, &q.Req)
	c.removes(q.Parent, q.Name)
	return then(&c, v.child.Unlink, q)
}

// Rmdir implements xlator.Entries.
func (v *View) Rmdir(ctx context.Context, q *fop.RmdirReq) (*fop.RemoveReply, error) {
	c := v.check(ctx, &q.Req)
	c.removes(q.Parent, q.Name)
	return then(&c, v.child.Rmdir, q)
}

// Rename implements xlator.Entries.
func (v *View) Rename(ctx context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	c := v.check(ctx, &q.Req)
	moved := [...]*inode{c.removes(q.OldParent, q.OldName), c.removes(q.NewParent, q.NewName)}
	if q.Flags&fop.RenameExchange == 0 {
		moved[1] = nil
	}
	for _, in := range moved {
		if in != nil && in.IsDir() && q.OldParent != q.NewParent { // its ".." changes
			c.require(c.user.may(in, fop.ToWrite), syscall.EACCES)
		}
	}
	return then(&c, v.child.Rename, q)
}
