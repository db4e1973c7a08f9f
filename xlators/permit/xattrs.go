package permit

import (
	"context"
	"slices"
	"strings"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

func isACL(name string) bool { return name == fop.ACLAccess || name == fop.ACLDefault }

// marks: the request changes marks of g. False marks can bring old content back. So the client has to be able to change
// g anyway, or to remove it.
func (c *check) marks(g fop.GFID) {
	c.changes(g)
	wide := c.byReach()
	if in := wide.inode(g); in != nil && in.Nlink > 0 && !wide.user.may(in, fop.ToWrite) {
		wide.require(wide.mayRemove(g), syscall.EACCES)
	}
	c.err = wide.err
}

// counters: the request adds to these xattrs. With other names than those of marks it could set any xattr.
func (c *check) counters(deltas []fop.Xattr) {
	for _, x := range deltas {
		c.require(c.terms.Server || fop.XattrIs(x.Name, fop.XattrClientState), syscall.EPERM)
	}
}

// counts: the request adds to marks of g, if there are any.
func (c *check) counts(g fop.GFID, deltas []fop.Xattr) {
	if c.counters(deltas); len(deltas) > 0 {
		c.marks(g)
	}
}

// gives: the request creates an inode with this xattr.
func (c *check) gives(name string) {
	c.require(c.terms.Server || !fop.XattrIs(name, fop.XattrServersOnly), syscall.EPERM)
	if !fop.XattrIs(name, fop.XattrClientState) && !isACL(name) && !strings.HasPrefix(name, "user.") &&
		name != fop.Label {
		c.privileged()
	}
}

// givesACL: the request creates a file with this mode and these xattrs. An ACL sets the mode, too, and a brick leaves
// set-group-id then. So it could make a program that lends its directory's group, which the user is not in.
func (c *check) givesACL(mode uint32, xattrs []fop.Xattr) {
	if _, ok := fop.XattrOf(xattrs, fop.ACLAccess); ok && mode&syscall.S_ISGID != 0 {
		c.privileged()
	}
}

// setsXattr: the request sets or removes an xattr of g. The brick itself refuses internal names to programs.
func (c *check) setsXattr(g fop.GFID, name string, internal bool) {
	if name == fop.ShardSizeXattr || name == fop.ShardReceiptsXattr { // no more than a truncation could do
		c.writes(g)
		return
	} else if name == fop.TrashRestoreXattr && !internal { // the restore checks each name that it creates
		c.writes(g)
		return
	}
	c.require(name != fop.ShardXattr || c.usesShards(), syscall.EPERM)
	if internal || !fop.XattrIs(name, fop.XattrServersOnly) {
		c.gives(name)
	}
	switch {
	case fop.XattrIs(name, fop.XattrClientState):
		c.marks(g)
	case strings.HasPrefix(name, "user."):
		c.writes(g)
	default:
		c.owns(g)
	}
}

// readable returns those xattrs of g that the user may read.
func (c *check) readable(g fop.GFID, xs []fop.Xattr) []fop.Xattr {
	if c.free {
		return xs
	}
	return slices.DeleteFunc(xs, func(x fop.Xattr) bool {
		one := *c
		one.getsXattr(g, x.Name)
		return one.err != nil
	})
}

// getsXattr: the request reads an xattr of g.
func (c *check) getsXattr(g fop.GFID, name string) {
	switch {
	case fop.XattrIs(name, fop.XattrClientState), isACL(name), strings.HasPrefix(name, "security."):
	case fop.IsReceipts(name): // a user may append to a file without being allowed to read it
	case strings.HasPrefix(name, "trusted.") && !fop.IsVirtual(name):
		c.uses(g)
		c.require(c.free || c.user.root, syscall.ENODATA)
	default:
		c.reads(g)
	}
}

// Getxattr implements xlator.Inodes. A list lacks what the user may not read, as it comes with the values.
//
// A mover copies only the xattrs in an internal list, and the file would lose the others. So such a list is refused if
// it would lack one of root's.
func (v *View) Getxattr(ctx context.Context, q *fop.GetxattrReq) (*fop.GetxattrReply, error) {
	c := v.check(ctx, &q.Req)
	if q.Name != "" {
		c.sees(q.GFID)
		c.getsXattr(q.GFID, q.Name)
		return then(&c, v.child.Getxattr, q)
	}
	c.uses(q.GFID)
	r, err := then(&c, v.child.Getxattr, q)
	if err != nil {
		return nil, err
	}
	if q.Internal && !c.free && !c.user.root &&
		slices.ContainsFunc(r.Xattrs, func(x fop.Xattr) bool { return fop.IsRootsXattr(x.Name) }) {
		return nil, syscall.EACCES
	}
	r.Xattrs = c.readable(q.GFID, r.Xattrs)
	return r, nil
}

// Setxattr implements xlator.Inodes.
func (v *View) Setxattr(ctx context.Context, q *fop.SetxattrReq) (*fop.InodeReply, error) {
	c := v.check(ctx, &q.Req)
	for _, x := range q.Xattrs {
		c.setsXattr(q.GFID, x.Name, q.Internal)
	}
	if _, ok := fop.XattrOf(q.Xattrs, fop.ACLAccess); ok { // see givesACL
		if in := c.inode(q.GFID); in != nil && !in.IsDir() && in.Mode&syscall.S_ISGID != 0 {
			c.require(c.user.in(in.GID), syscall.EPERM)
		}
	}
	if q.Modifies {
		c.writes(q.GFID)
	}
	c.marks(q.GFID) // also without an xattr its times change
	return then(&c, v.child.Setxattr, q)
}

// Removexattr implements xlator.Inodes.
func (v *View) Removexattr(ctx context.Context, q *fop.RemovexattrReq) (*fop.InodeReply, error) {
	c := v.check(ctx, &q.Req)
	for _, name := range q.Names {
		c.setsXattr(q.GFID, name, q.Internal)
	}
	c.marks(q.GFID) // as in Setxattr
	return then(&c, v.child.Removexattr, q)
}
