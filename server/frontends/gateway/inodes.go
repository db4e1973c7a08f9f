package gateway

import (
	"context"
	"strings"
	"syscall"

	"github.com/gofs/gofs/protocol/gluster"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/permit"
)

func (q *request) stat(ctx context.Context) error {
	r, err := q.view.Stat(ctx, &fop.StatReq{Req: q.header, GFID: q.GFID})
	if err == nil {
		q.out.Attr = r.Iatt
	}
	return err
}

// returnAttr returns the attributes after a change. The graph may leave them out, but the client relies on them.
func (q *request) returnAttr(ctx context.Context, a *fop.Iatt) error {
	if q.out.Attr = *a; a.Known() {
		return nil
	}
	return q.stat(ctx)
}

// change performs an operation that changes the request's inode.
func change[Q any](ctx context.Context, q *request, do func(context.Context, Q) (*fop.InodeReply, error),
	what Q) error {
	r, err := do(ctx, what)
	if err != nil {
		return err
	}
	q.out.Pre = r.Pre
	return q.returnAttr(ctx, &r.Post)
}

func (q *request) setattr(ctx context.Context) error {
	return change(ctx, q, q.view.Setattr, q.Setattr(q.header))
}

func (q *request) truncate(ctx context.Context) error {
	if q.Len < 0 {
		return syscall.EINVAL
	}
	return change(ctx, q, q.view.Truncate, &fop.TruncateReq{Req: q.header, GFID: q.GFID, Size: uint64(q.Len)})
}

func (q *request) readlink(ctx context.Context) error {
	r, err := q.view.Readlink(ctx, &fop.ReadlinkReq{Req: q.header, GFID: q.GFID})
	if err == nil {
		q.out.Attr, q.out.Target = r.Iatt, r.Target[:min(uint32(len(r.Target)), q.Size)]
	}
	return err
}

func (q *request) statfs(ctx context.Context) error {
	r, err := q.view.Statfs(ctx, &fop.StatfsReq{Req: q.header, GFID: q.GFID})
	if err == nil {
		q.out.Space = *r
	}
	return err
}

func (q *request) access(ctx context.Context) error {
	return q.view.Access(ctx, &q.header, q.GFID, uint16(q.Flags&7))
}

// The limits of Linux for an xattr.
const maxXattrName, maxXattrValue = 255, 64 << 10

func (q *request) getxattr(ctx context.Context) error {
	if q.Flags == 0 {
		q.Name = ""
	}
	_, blocked, interrupts := strings.Cut(q.Name, "lk.tposix.kblocked.")
	switch {
	case q.Name == lockInfo: // nobody has taken the locks over, so the client must give the file up
		return syscall.ENOLCK
	case interrupts && fop.IsVirtual(q.Name):
		return q.interrupt(blocked)
	case gluster.StoredACL(q.Name) != "":
		return q.getACLText(ctx)
	case len(strings.TrimPrefix(q.Name, fop.RealNamePrefix)) > maxXattrName:
		return syscall.ERANGE
	}
	r, err := q.view.Getxattr(ctx, &fop.GetxattrReq{Req: q.header, GFID: q.GFID, Name: q.Name})
	if err == nil {
		q.out.Xattrs = r.Xattrs
	}
	return err
}

// getACLText is acl_get_file(3), which makes up an access ACL from the mode if the inode has none.
func (q *request) getACLText(ctx context.Context) error {
	if err := q.stat(ctx); err != nil {
		return err
	}
	name, mode := gluster.StoredACL(q.Name), uint16(q.out.Attr.Mode)
	stored, err := permit.ACLsOf(ctx, q.view, &q.out.Attr, name)
	value, _ := fop.XattrOf(stored, name)
	acl, ok := fop.ParseACL(value)
	if !ok && name == fop.ACLAccess {
		acl = fop.ACL{{Tag: fop.ACLUserObj, Perm: mode >> 6 & 7}, {Tag: fop.ACLGroupObj, Perm: mode >> 3 & 7},
			{Tag: fop.ACLOther, Perm: mode & 7}}
	}
	q.out.Xattrs = gluster.Dict{{Name: q.Name, Value: gluster.ACLText(acl)}}
	return err
}

func (q *request) setxattr(ctx context.Context) error {
	if len(q.Xattrs) != 1 {
		return syscall.EINVAL
	}
	x := q.Xattrs[0]
	switch stored := gluster.StoredACL(x.Name); {
	case x.Name == lockInfo:
		return q.claimLocks(x.Value)
	case len(x.Name) > maxXattrName || len(x.Value) > maxXattrValue:
		return syscall.ERANGE
	case stored != "":
		acl, ok := gluster.ParseACLText(x.Value)
		if !ok {
			return syscall.EINVAL
		}
		x = fop.Xattr{Name: stored, Value: acl.Bytes()}
	}
	_, err := q.view.Setxattr(ctx,
		&fop.SetxattrReq{Req: q.header, GFID: q.GFID, Xattrs: []fop.Xattr{x}, Flags: q.Flags})
	return err
}

func (q *request) removexattr(ctx context.Context) error {
	if len(q.Name) > maxXattrName {
		return syscall.ERANGE
	}
	_, err := q.view.Removexattr(ctx, &fop.RemovexattrReq{Req: q.header, GFID: q.GFID, Names: []string{q.Name}})
	return err
}
