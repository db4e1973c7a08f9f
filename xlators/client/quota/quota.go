// Package quota enforces the limits of directories on a client. It lies above write-behind and refuses a change with
// EDQUOT before anything has acknowledged or applied it. So the error comes from the call that caused it, and replicas
// cannot disagree about it. The bricks only count (internal/rules/tally). docs/manual/quota.md is for administrators.
//
// A change that adds bytes or inodes takes two steps, which normally need no request: find the limits that cover its
// inode (scope.go), and charge it to the client's reservation for each of them (reservations.go).
//
// The usage of a replica set is the largest count of its data bricks, and that of the volume is the sum over the sets.
// A busy client renews its reservations at least twice a second. It reserves at most a quarter of what is left, and
// returns that within a second of its last change.
//
// The limits are part of the pool's configuration. Bricks get them in their volfiles and pass them on, and clients
// cache which of them lie above an inode. Each reply carries a scope version, which changes with the limits and when a
// rename crosses one. A client whose last reply is more than 2 s old asks again before it adds anything, so a command
// that sets a limit takes that long. A client learns from a daemon that quotas have been enabled, or while it reaches
// none, by asking the bricks every few seconds.
//
// A directory that gets its parent's default is a limit like any other from the moment that the bricks have it.
//
// In GlusterFS each brick decides from a cached total, which is too late for fast writers and for write-back. It also
// counts blocks, which differ between replicas and change when XFS pleases. A size is the same everywhere, and a client
// knows beforehand what a write will add to it.
//
// Intercepts: the fops that create, enlarge, link or rename inodes; Setxattr, Getxattr, Lookup, Forget and Statfs.
//
// Volfile:
//
//	volume v-quota
//	    type features/quota
//	    option deem-statfs on
//	    option truncate-delay 0
//	    option totals on
//	    subvolumes v-md-cache
//	end-volume
package quota

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// enforcer is the translator.
type enforcer struct {
	xlator.Pass
	deemStatfs   bool
	totals       bool
	scopes       *scopes
	reservations *reservations

	mu   sync.Mutex // guards open, and its users
	open map[fop.GFID]*openInode
}

// New creates a quota translator over one subvolume. With option deem-statfs, Statfs shows limits. Option
// truncate-delay says how many seconds the bricks may take to notice that a file has shrunk. Option totals says
// that they all count exact sizes, for fop.TotalXattr.
func New(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
	if len(subvols) != 1 {
		return nil, fmt.Errorf("features/quota %s: needs one subvolume, has %d", env.Name, len(subvols))
	}
	bricks, err1 := xlator.As[xlator.Quotas](subvols[0])
	deem, err2 := opts.Bool("deem-statfs", false)
	delay, err3 := opts.Seconds("truncate-delay", 0)
	totals, err4 := opts.Bool("totals", false)
	if err := cmp.Or(err1, err2, err3, err4); err != nil {
		return nil, fmt.Errorf("features/quota %s: %w", env.Name, err)
	}
	e := &enforcer{Pass: xlator.Pass{Child: subvols[0]}, deemStatfs: deem, totals: totals, scopes: newScopes(bricks),
		open: map[fop.GFID]*openInode{}}
	e.reservations = newReservations(bricks, e.scopes, delay)
	return e, nil
}

// Close leaves the reservations in place until the connections end, which is after the last buffered change.
func (e *enforcer) Close() error {
	e.reservations.close()
	return e.Child.Close()
}

// exempt reports whether a change is made regardless of limits.
func exempt(q *fop.Req) bool { return q.Acknowledged || !q.ByProgram() }

// scopeOf returns the limits that cover an inode.
func (e *enforcer) scopeOf(ctx context.Context, g fop.GFID) (scope, error) {
	if err := e.reservations.keepCurrent(ctx); err != nil {
		return scope{}, err
	}
	return e.scopes.of(ctx, g)
}

// charge takes need out of the limits that cover an inode. A refusal stands only if its scope is still current, since
// another client may just have moved the inode out of a full directory.
func (e *enforcer) charge(ctx context.Context, g fop.GFID, need fop.Space) (c *charge, s scope, err error) {
	for range 2 {
		if s, err = e.scopeOf(ctx, g); err != nil {
			break
		}
		c, err = e.reservations.charge(ctx, s.limits, need)
		if err != syscall.EDQUOT || s.cacheVersion == e.scopes.cacheVersion.Load() {
			break
		}
	}
	return c, s, err
}

// request is a pointer to a fop's request.
type request[Q any] interface {
	*Q
	Header() *fop.Req
}

// create performs a fop that adds the inode g, with so many bytes, to a directory.
func create[Q, R any, P request[Q]](ctx context.Context, e *enforcer, q P, dir, g fop.GFID, size int,
	do func(context.Context, P) (*R, error)) (*R, error) {
	if exempt(q.Header()) {
		return do(ctx, q)
	}
	c, s, err := e.charge(ctx, dir, fop.Space{Bytes: fop.QuotaBytes(uint64(size)), Inodes: 1})
	if err != nil {
		return nil, err
	}
	defer c.release()
	if s.hasDefault() { // only the bricks can tell the scope, so they must have the inode before it is used
		h := *q.Header()
		h.Later = nil
		return do(ctx, fop.With(q, h))
	}
	r, err := do(ctx, holding(c, q))
	if err == nil {
		e.scopes.inherit(g, s)
	}
	return r, err
}

func (e *enforcer) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	r, err := create(ctx, e, q, q.Parent, q.GFID, 0, e.Child.Create)
	if err == nil {
		r.File = e.newFile(r.File, q.GFID, q.Flags, &r.Iatt)
	}
	return r, err
}

func (e *enforcer) Mkdir(ctx context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	return create(ctx, e, q, q.Parent, q.GFID, 0, e.Child.Mkdir)
}

func (e *enforcer) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	size := 0
	if q.Copy != nil {
		size = len(q.Copy.Content)
	}
	return create(ctx, e, q, q.Parent, q.GFID, size, e.Child.Mknod)
}

func (e *enforcer) Symlink(ctx context.Context, q *fop.SymlinkReq) (*fop.EntryReply, error) {
	return create(ctx, e, q, q.Parent, q.GFID, 0, e.Child.Symlink)
}

// Setxattr charges the bytes that it sets. That is only an estimate, so at the limit it works out what the brick would
// count: the xattrs may replace others, or be small enough to be free.
func (e *enforcer) Setxattr(ctx context.Context, q *fop.SetxattrReq) (*fop.InodeReply, error) {
	if exempt(&q.Req) || q.Internal {
		return e.Child.Setxattr(ctx, q)
	}
	c, s, err := e.charge(ctx, q.GFID, fop.Space{Bytes: int64(sizeOf(q.Xattrs))})
	if err == nil && s.isTrash() { // no brick would count them
		c.release()
		c, err = nil, syscall.EDQUOT
	}
	if err == syscall.EDQUOT {
		var need fop.Space
		if need, err = e.costOfXattrs(ctx, q); err == nil && s.isTrash() && need.Bytes > 0 {
			err = syscall.EDQUOT
		} else if err == nil {
			c, err = e.reservations.charge(ctx, s.limits, need)
		}
	}
	if err != nil {
		return nil, err
	}
	defer c.release()
	return e.Child.Setxattr(ctx, holding(c, q))
}

func (e *enforcer) costOfXattrs(ctx context.Context, q *fop.SetxattrReq) (fop.Space, error) {
	r, err := e.Child.Getxattr(ctx, &fop.GetxattrReq{Req: fop.OwnRequest(), GFID: q.GFID})
	if err != nil {
		return fop.Space{}, err
	}
	before, after := sizeOf(r.Xattrs), sizeOf(r.Xattrs)+sizeOf(q.Xattrs)
	for _, x := range q.Xattrs {
		if old, replaced := fop.XattrOf(r.Xattrs, x.Name); replaced {
			after -= len(x.Name) + len(old)
		}
	}
	return fop.Space{Bytes: max(fop.QuotaXattrBytes(after)-fop.QuotaXattrBytes(before), 0)}, nil
}

func sizeOf(xattrs []fop.Xattr) (bytes int) {
	for _, x := range xattrs {
		bytes += len(x.Name) + len(x.Value)
	}
	return bytes
}

// crossing returns the limits that cover each of two inodes, and whether they differ.
func (e *enforcer) crossing(ctx context.Context, a, b fop.GFID) (ofA, ofB scope, differ bool, err error) {
	if ofA, err = e.scopeOf(ctx, a); err == nil {
		ofB, err = e.scopeOf(ctx, b)
	}
	return ofA, ofB, !slices.Equal(ofA.limits, ofB.limits), err
}

// admit charges a measured inode, with everything below it, to those of the limits that do not cover it yet. freed is
// what the same change takes out of them. A directory also has to fit into the default that it gets there.
func (e *enforcer) admit(ctx context.Context, m *fop.QuotaReply, to scope, freed fop.Space) (*charge, error) {
	used, limit := m.Usage.Space(), m.Limit.OverDefault(to.perChild)
	if m.Usage.Dirs > 0 && limit != m.Limit && !effective(limit, used).Covers(used) {
		return nil, syscall.EDQUOT
	}
	entered := slices.DeleteFunc(slices.Clone(to.limits), func(g fop.GFID) bool { return slices.Contains(m.Scope, g) })
	return e.reservations.charge(ctx, entered, used.Minus(freed))
}

// measure returns the scope and usage of an inode, including this client's buffered changes.
func (e *enforcer) measure(ctx context.Context, g fop.GFID) (*fop.QuotaReply, error) {
	return e.scopes.bricks.Quota(ctx, &fop.QuotaReq{Req: fop.OwnRequest(), Of: g, Measure: true, Flush: true})
}

// measureName is measure for a name, which need not exist. freed is what its directory loses along with the name.
func (e *enforcer) measureName(ctx context.Context, q *fop.Req, dir fop.GFID, name string) (m *fop.QuotaReply,
	freed fop.Space, err error) {
	r, err := e.Child.Lookup(ctx, &fop.LookupReq{Req: fop.Req{Caller: q.Caller}, Parent: dir, Name: name})
	if fop.IsGone(err) {
		return &fop.QuotaReply{}, freed, nil
	} else if err != nil {
		return nil, freed, err
	}
	if m, err = e.measure(ctx, r.Iatt.GFID); err == nil && (r.Iatt.IsDir() || r.Iatt.Nlink == 1) {
		freed = m.Usage.Space()
	}
	return m, freed, err
}

// Link charges the file to the limits that it enters. As with Rename, that is never buffered.
func (e *enforcer) Link(ctx context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	if exempt(&q.Req) {
		return e.Child.Link(ctx, q)
	}
	_, to, differ, err := e.crossing(ctx, q.GFID, q.Parent)
	if err != nil {
		return nil, err
	} else if !differ {
		return e.Child.Link(ctx, q)
	}
	file, err := e.measure(ctx, q.GFID)
	if err != nil {
		return nil, err
	}
	c, err := e.admit(ctx, file, to, fop.Space{})
	if err != nil {
		return nil, err
	}
	defer c.release()
	defer e.scopes.reset()
	now := *q
	now.Later = nil
	return e.Child.Link(ctx, &now)
}

// Rename charges the file or tree to the limits that it enters. A rename across the border of a limit is never
// buffered, because the bricks have to tell the new scopes.
func (e *enforcer) Rename(ctx context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	if exempt(&q.Req) || q.OldParent == q.NewParent {
		return e.Child.Rename(ctx, q)
	}
	from, to, differ, err := e.crossing(ctx, q.OldParent, q.NewParent)
	if err != nil {
		return nil, err
	} else if !differ {
		return e.Child.Rename(ctx, q)
	}
	source, sourceFrees, err := e.measureName(ctx, &q.Req, q.OldParent, q.OldName)
	if err != nil {
		return nil, err
	}
	target, targetFrees, err := e.measureName(ctx, &q.Req, q.NewParent, q.NewName)
	if err != nil {
		return nil, err
	}
	there, err := e.admit(ctx, source, to, targetFrees)
	if err != nil {
		return nil, err
	}
	defer there.release()
	if q.Flags&fop.RenameExchange != 0 {
		back, err := e.admit(ctx, target, from, sourceFrees)
		if err != nil {
			return nil, err
		}
		defer back.release()
	}
	defer e.scopes.reset()
	now := *q
	now.Later = nil
	return e.Child.Rename(ctx, &now)
}

// Lookup remembers the directory of a file, which saves asking the bricks for its scope.
func (e *enforcer) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	cacheVersion := e.scopes.cacheVersion.Load()
	r, err := e.Child.Lookup(ctx, q)
	if err == nil && q.Name != "" && r.Iatt.Type == fop.TypeReg && r.Iatt.Nlink == 1 {
		e.scopes.foundIn(r.Iatt.GFID, q.Parent, cacheVersion)
	}
	return r, err
}

func (e *enforcer) Forget(ctx context.Context, q *fop.ForgetReq) (*fop.Empty, error) {
	e.scopes.forget(q.GFIDs)
	return e.Child.Forget(ctx, q)
}

// Statfs shows the smallest limit that covers the inode as the size of the filesystem. What is available is also
// bounded by the other limits, and by the disks.
func (e *enforcer) Statfs(ctx context.Context, q *fop.StatfsReq) (*fop.StatfsReply, error) {
	r, err := e.Child.Statfs(ctx, q)
	if err != nil || !e.deemStatfs {
		return r, err
	}
	s, err := e.scopeOf(ctx, cmp.Or(q.GFID, fop.RootGFID))
	if err != nil || len(s.limits) == 0 {
		return r, err
	}
	balances, err := e.reservations.balances(ctx, s.limits)
	if err != nil {
		return nil, err
	}
	least, unit := fop.Space{Bytes: unlimited, Inodes: unlimited}, max(r.Frsize, 1)
	for _, b := range balances {
		free := b.limit.Minus(b.used)
		if b.limit.Bytes < least.Bytes {
			r.Blocks, r.Bfree = uint64(b.limit.Bytes)/unit, uint64(free.Bytes)/unit
		}
		if b.limit.Inodes < least.Inodes {
			r.Files, r.Ffree = uint64(b.limit.Inodes), uint64(free.Inodes)
		}
		least = least.Min(b.limit)
		r.Bavail, r.Favail = min(r.Bavail, uint64(free.Bytes)/unit), min(r.Favail, uint64(free.Inodes))
	}
	return r, nil
}
