// Package snapdir gives every directory of a mount a hidden subdirectory, normally .snaps, in which users find that
// directory as it was in each activated snapshot. Files there have the owners and permissions of their time, with
// the exceptions in rights.go.
//
// Each snapshot has a client graph of its own, which is opened on demand and closed when idle. A file has the same
// GFID in all snapshots, so we give each version a virtual one, and remember in a table what that stands for.
//
// Intercepts: every fop on a virtual inode or on the hidden name. Changes of these get EROFS.
//
// Volfile: none. The mount puts it on top, so that virtual inodes survive a change of the graph.
package snapdir

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A Snapshot is an activated one.
type Snapshot struct {
	ID   fop.SnapshotID
	Name string
}

// A Catalog knows the snapshots of a volume. Its methods are called concurrently.
type Catalog interface {
	// List returns them, oldest first.
	List(context.Context) ([]Snapshot, error)
	// Open returns a connected, read-only graph, which the caller closes.
	Open(context.Context, Snapshot) (xlator.Xlator, error)
}

// Settings can be changed while the translator is in use.
type Settings struct {
	Name   string // of the hidden directory; "" turns the feature off
	Listed bool   // it appears in the listing of the volume's root
	Yields bool   // a directory that has a real entry with that name shows that one instead
}

type snapdir struct {
	xlator.Pass
	settings *atomic.Pointer[Settings]
	graphs   graphs
	inodes   *inodeTable
}

// An inode is what a virtual GFID stands for.
type inode struct {
	// snapshot is zero for a hidden directory itself.
	snapshot Snapshot
	// under is the live directory whose hidden directory leads here. It is part of the identity, because the kernel
	// does not allow /.snaps/s/d and /d/.snaps/s to be the same inode.
	under fop.GFID
	real  fop.GFID
	shown time.Time // when a reply last mentioned it
}

// virtualVersion is in the place of a UUID's version, which is 4 in real GFIDs.
const virtualVersion = 0xe0

// A Translator is what Over returns.
type Translator interface {
	xlator.Xlator
	Versions
}

// Over creates the translator above child. settings must never be nil. inUse reports whether the kernel holds an inode,
// for which it will send a Forget; it must not call the translator.
func Over(child xlator.Xlator, c Catalog, settings *atomic.Pointer[Settings], inUse func(fop.GFID) bool) Translator {
	return &snapdir{Pass: xlator.Pass{Child: child}, settings: settings, graphs: graphs{catalog: c},
		inodes: newInodeTable(inUse)}
}

func (x *snapdir) Close() error {
	x.graphs.close()
	return x.Child.Close()
}

func (in *inode) isHiddenDir() bool { return in.snapshot.ID == 0 }

// virtual returns the GFID for another inode below the same snapshot directory as in.
func (x *snapdir) virtual(in inode, real fop.GFID) fop.GFID {
	g := Version{in.snapshot.ID, in.under, real}.gfid()
	in.real, in.shown = real, time.Now()
	x.inodes.add(g, in)
	return g
}

// resolve returns what a GFID stands for, if it is virtual. The live volume answers ESTALE for a forgotten one.
func (x *snapdir) resolve(g fop.GFID) (inode, bool) {
	if g[6]&0xf0 != virtualVersion {
		return inode{}, false
	}
	return x.inodes.get(g)
}

func (x *snapdir) isVirtual(g fop.GFID) bool {
	_, virtual := x.resolve(g)
	return virtual
}

// covers reports whether a name in a live directory stands for the hidden directory.
func (x *snapdir) covers(ctx context.Context, h fop.Req, parent fop.GFID, name string) (bool, error) {
	if s := x.settings.Load(); name == "" || name != s.Name {
		return false, nil
	} else if !s.Yields {
		return true, nil
	}
	_, err := x.Child.Lookup(ctx, &fop.LookupReq{Req: h, Parent: parent, Name: name})
	if fop.Errno(err) == syscall.ENOENT {
		return true, nil
	}
	return false, err
}

// hiddenDir returns the attributes of the hidden directory in a live one. Its times keep NFS and SMB clients from
// caching its listing.
func (x *snapdir) hiddenDir(under fop.GFID) fop.Iatt {
	now := fop.Time{Sec: time.Now().Unix()}
	return fop.Iatt{GFID: x.virtual(inode{under: under}, under), Type: fop.TypeDir, Mode: 0o555, Nlink: 1,
		Blksize: 4096, Flags: fop.IattNoXattrs, Atime: now, Mtime: now, Ctime: now}
}

// forward sends a request to the graph of a snapshot.
func forward[Q, R any](ctx context.Context, x *snapdir, in inode,
	do func(xlator.Xlator, context.Context, Q) (*R, error), q Q) (*R, error) {
	g, err := x.graphs.acquire(ctx, in.snapshot)
	if err != nil {
		return nil, err
	}
	defer g.release()
	return contained(do(g.top, ctx, q))
}

// contained keeps an unreachable snapshot from looking like an outage of the volume, which would pause applications.
func contained[R any](r *R, err error) (*R, error) {
	if fop.IsDown(err) {
		err = syscall.EIO
	}
	return r, err
}

func (x *snapdir) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	at := q.GFID
	if q.Name != "" {
		at = q.Parent
	}
	switch in, virtual := x.resolve(at); {
	case !virtual:
		return x.lookupLive(ctx, q)
	case !in.isHiddenDir():
		return x.lookupIn(ctx, q.Req, in, q.Name)
	case q.Name == "":
		return &fop.LookupReply{Iatt: x.hiddenDir(in.under)}, nil
	default:
		all, err := x.graphs.catalog.List(ctx)
		i := slices.IndexFunc(all, func(s Snapshot) bool { return s.Name == q.Name })
		if i < 0 {
			return nil, cmp.Or[error](err, syscall.ENOENT)
		}
		return x.lookupSnapshot(ctx, q.Req, in, all[i])
	}
}

func (x *snapdir) lookupLive(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	switch covered, err := x.covers(ctx, q.Req, q.Parent, q.Name); {
	case err != nil:
		return nil, err
	case covered:
		return &fop.LookupReply{Iatt: x.hiddenDir(q.Parent)}, nil
	}
	return x.Child.Lookup(ctx, q)
}

// lookupSnapshot looks up an entry of a hidden directory. There is none for a snapshot that predates its parent.
func (x *snapdir) lookupSnapshot(ctx context.Context, h fop.Req, dir inode, s Snapshot) (*fop.LookupReply, error) {
	dir.snapshot = s
	r, err := x.lookupIn(ctx, h, dir, "")
	if fop.IsGone(err) {
		err = syscall.ENOENT
	}
	return r, err
}

func (x *snapdir) lookupIn(ctx context.Context, h fop.Req, in inode, name string) (*fop.LookupReply, error) {
	q := &fop.LookupReq{Req: h, GFID: in.real}
	if name != "" {
		q = &fop.LookupReq{Req: h, Parent: in.real, Name: name}
	}
	lookup := func(top xlator.Xlator, ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
		r, err := top.Lookup(ctx, q)
		if err == nil {
			err = x.show(ctx, top, in, &r.Iatt)
		}
		if err != nil {
			return nil, err
		}
		return &fop.LookupReply{Iatt: r.Iatt}, nil
	}
	return forward(ctx, x, in, lookup, q)
}

func (x *snapdir) Stat(ctx context.Context, q *fop.StatReq) (*fop.StatReply, error) {
	if !x.isVirtual(q.GFID) {
		return x.Child.Stat(ctx, q)
	}
	r, err := x.Lookup(ctx, &fop.LookupReq{Req: q.Req, GFID: q.GFID})
	if err != nil {
		return nil, err
	}
	return &fop.StatReply{Iatt: r.Iatt}, nil
}

func (x *snapdir) Readlink(ctx context.Context, q *fop.ReadlinkReq) (*fop.ReadlinkReply, error) {
	in, virtual := x.resolve(q.GFID)
	if !virtual {
		return x.Child.Readlink(ctx, q)
	}
	r, err := forward(ctx, x, in, xlator.Xlator.Readlink, &fop.ReadlinkReq{Req: q.Req, GFID: in.real})
	if err == nil {
		r.Iatt.GFID = q.GFID
	}
	return r, err
}

func (x *snapdir) Getxattr(ctx context.Context, q *fop.GetxattrReq) (*fop.GetxattrReply, error) {
	switch in, virtual := x.resolve(q.GFID); {
	case !virtual:
		return x.Child.Getxattr(ctx, q)
	case !in.isHiddenDir() && q.Name != capability:
		r, err := forward(ctx, x, in, xlator.Xlator.Getxattr, &fop.GetxattrReq{Req: q.Req, GFID: in.real, Name: q.Name})
		if err == nil {
			r.Xattrs = slices.DeleteFunc(r.Xattrs, func(x fop.Xattr) bool { return x.Name == capability })
		}
		return r, err
	case q.Name != "":
		return nil, syscall.ENODATA
	}
	return &fop.GetxattrReply{}, nil
}

func (x *snapdir) Statfs(ctx context.Context, q *fop.StatfsReq) (*fop.StatfsReply, error) {
	if in, virtual := x.resolve(q.GFID); virtual {
		q = &fop.StatfsReq{Req: q.Req, GFID: in.under}
	}
	return x.Child.Statfs(ctx, q)
}

func (x *snapdir) Links(ctx context.Context, q *fop.LinksReq) (*fop.LinksReply, error) {
	in, virtual := x.resolve(q.GFID)
	switch {
	case !virtual:
		return x.Child.Links(ctx, q)
	case in.isHiddenDir():
		return &fop.LinksReply{Links: []fop.Link{{Parent: in.under, Name: x.settings.Load().Name}}}, nil
	case in.real == in.under:
		return &fop.LinksReply{Links: []fop.Link{{Parent: x.hiddenDir(in.under).GFID, Name: in.snapshot.Name}}}, nil
	}
	r, err := forward(ctx, x, in, xlator.Xlator.Links, &fop.LinksReq{Req: q.Req, GFID: in.real})
	for i := 0; err == nil && i < len(r.Links); i++ {
		r.Links[i].Parent = x.virtual(in, r.Links[i].Parent)
	}
	return r, err
}

func (x *snapdir) Forget(ctx context.Context, q *fop.ForgetReq) (*fop.Empty, error) {
	for _, g := range q.GFIDs {
		if x.isVirtual(g) {
			x.inodes.forget(g)
		}
	}
	return x.Child.Forget(ctx, q)
}
