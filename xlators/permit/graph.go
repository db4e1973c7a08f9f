package permit

import (
	"context"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// OverGraph is Over for a client's whole graph. It is for front ends that have no kernel to check permissions.
func OverGraph(graph xlator.Xlator, r Rights) *View { return Over(graph, cached{graph}, r) }

// unnamed is the header of a request that is in no user's name.
func unnamed() fop.Req { return fop.Req{Caller: &fop.Caller{}} }

// cached answers the questions of permission checks in a way that the graph's cache can serve.
type cached struct{ xlator.Xlator }

func (c cached) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	r, err := c.Xlator.Lookup(ctx, &fop.LookupReq{Req: unnamed(), GFID: q.GFID, Parent: q.Parent, Name: q.Name})
	if fop.IsGone(err) && q.Name == "" { // it may be open without a name
		if s, e := c.Stat(ctx, &fop.StatReq{Req: unnamed(), GFID: q.GFID}); e == nil {
			r, err = &fop.LookupReply{Iatt: s.Iatt}, nil
		}
	}
	if err == nil {
		r.Xattrs, err = ACLsOf(ctx, c, &r.Iatt, fop.ACLAccess)
	}
	return r, err
}

// ACLsOf returns those of the named ACLs that an inode has.
func ACLsOf(ctx context.Context, x xlator.Xlator, a *fop.Iatt, names ...string) (acls []fop.Xattr, err error) {
	if a.Flags&fop.IattNoXattrs != 0 || a.Type == fop.TypeLink {
		return nil, nil
	}
	for _, name := range names {
		switch r, err := x.Getxattr(ctx, &fop.GetxattrReq{Req: unnamed(), GFID: a.GFID, Name: name}); fop.Errno(err) {
		case 0:
			acls = append(acls, r.Xattrs...)
		case syscall.ENODATA, syscall.EOPNOTSUPP:
		default:
			return nil, err
		}
	}
	return acls, nil
}
