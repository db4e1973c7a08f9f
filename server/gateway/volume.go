package gateway

import (
	"context"
	"maps"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A volume is the graph that a volume's clients share. It is closed when the last of them has gone.
type volume struct {
	name  string
	users int // guarded by Gateway.mu

	connecting sync.Mutex // guards graph until it is set
	graph      Graph

	mu            sync.Mutex // guards the fields below
	recent, older map[fop.GFID]struct{}
}

// outageTimeout is how long a request waits for a quorum. A client that has maxRequests waiting gets no answer to its
// pings, so this has to be shorter than deadAfter.
const outageTimeout = 30 * time.Second

// use returns a connected volume, which the caller must release.
func (g *Gateway) use(ctx context.Context, name string) (*volume, error) {
	g.mu.Lock()
	v := g.volumes[name]
	if v == nil {
		v = &volume{name: name, recent: map[fop.GFID]struct{}{}}
		g.volumes[name] = v
	}
	v.users++
	g.mu.Unlock()

	v.connecting.Lock()
	defer v.connecting.Unlock()
	if v.graph != nil {
		return v, nil
	}
	graph, err := g.connect(ctx, name, recovery.Options{WriteThrough: true, OutageTimeout: outageTimeout})
	if err != nil {
		g.release(v)
		return nil, err
	}
	v.graph = graph
	return v, nil
}

func (g *Gateway) release(v *volume) {
	g.mu.Lock()
	v.users--
	last := v.users == 0
	if last {
		delete(g.volumes, v.name)
	}
	g.mu.Unlock()
	if last && v.graph != nil {
		v.graph.Close()
	}
}

// recentInodes is the size of each of the two generations of inodes that a graph is left to remember.
const recentInodes = 16 << 10

// touch notes that an inode is in use. Unlike a kernel, a GlusterFS client never says that it has forgotten one, so we
// tell the graph to forget those that have not been used for a while.
func (v *volume) touch(g fop.GFID) {
	var unused map[fop.GFID]struct{}
	v.mu.Lock()
	v.recent[g] = struct{}{}
	if delete(v.older, g); len(v.recent) == recentInodes {
		unused, v.older, v.recent = v.older, v.recent, map[fop.GFID]struct{}{}
	}
	v.mu.Unlock()
	if len(unused) > 0 {
		v.graph.Forget(context.Background(), &fop.ForgetReq{Req: asGateway(), GFIDs: slices.Collect(maps.Keys(unused))})
	}
}

// asGateway is the header of a request that is in no user's name.
func asGateway() fop.Req { return fop.Req{Caller: &fop.Caller{}} }

// cached answers the questions of permission checks in a way that the graph's cache can serve.
type cached struct{ xlator.Xlator }

func (c cached) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	r, err := c.Xlator.Lookup(ctx, &fop.LookupReq{Req: asGateway(), GFID: q.GFID, Parent: q.Parent, Name: q.Name})
	if fop.IsGone(err) && q.Name == "" { // it may be open without a name
		if s, e := c.Stat(ctx, &fop.StatReq{Req: asGateway(), GFID: q.GFID}); e == nil {
			r, err = &fop.LookupReply{Iatt: s.Iatt}, nil
		}
	}
	if err == nil {
		r.Xattrs, err = aclsOf(ctx, c, &r.Iatt, fop.ACLAccess)
	}
	return r, err
}

// aclsOf returns those of the named ACLs that an inode has.
func aclsOf(ctx context.Context, x xlator.Xlator, a *fop.Iatt, names ...string) (acls []fop.Xattr, err error) {
	if a.Flags&fop.IattNoXattrs != 0 || a.Type == fop.TypeLink {
		return nil, nil
	}
	for _, name := range names {
		switch r, err := x.Getxattr(ctx, &fop.GetxattrReq{Req: asGateway(), GFID: a.GFID, Name: name}); fop.Errno(err) {
		case 0:
			acls = append(acls, r.Xattrs...)
		case syscall.ENODATA, syscall.EOPNOTSUPP:
		default:
			return nil, err
		}
	}
	return acls, nil
}
