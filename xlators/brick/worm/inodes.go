package worm

import (
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/internal/rules/retention"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Setattr implements xlator.Inodes. "chmod a-w" seals a file, and a new atime on a sealed one is the new end of its
// retention.
func (e *Enforcer) Setattr(ctx context.Context, q *fop.SetattrReq) (*fop.InodeReply, error) {
	return e.setattr(ctx, q, false)
}

// setattr starts again alone if it finds that it has to change a seal.
func (e *Enforcer) setattr(ctx context.Context, q *fop.SetattrReq, alone bool) (*fop.InodeReply, error) {
	c := e.checkUnder(ctx, &q.Req, alone)
	in := c.read(q.GFID, "")
	after := in.Iatt
	q.Apply(&after)
	onlyAtime := after
	onlyAtime.Atime = in.Atime
	isAtime := in.isSealed() && onlyAtime == in.Iatt && q.Valid&^fop.SetMtime == fop.SetAtime
	seals := in.Own && in.Phase == retention.Writable && c.isSeal(&in, q)
	extends := isAtime && in.Own && after != in.Iatt
	if (seals || extends) && !alone {
		c.end()
		return e.setattr(ctx, q, true)
	}
	defer c.end()
	switch {
	case extends:
		return c.retainUntil(&in, q)
	case in.isSealed() && onlyAtime == in.Iatt &&
		(after == in.Iatt && (in.Explicit || isAtime) || q.Valid&fop.Accessed != 0):
		return &fop.InodeReply{Pre: in.Iatt, Post: in.Iatt}, nil // a read, or a request that is repeated
	}
	c.refuse(&in, !in.isSealed() && !in.isLinkto && (in.Phase == retention.Free || q.Valid&fop.SetCtime == 0))
	if q = timed(&c, &in, q); c.err == nil && in.Phase == retention.Writable && q.Valid&fop.SetMtime != 0 {
		// The mtime no longer shows the last change. cp -p and rsync still have to set the mode, and to rename.
		c.err = e.store(ctx, q.GFID, retention.Started(max(in.Changed, c.time(&in.Terms).Sec)))
	}
	switch {
	case c.err != nil:
		return nil, c.err
	case seals:
		return c.seal(&in, q, max(c.time(&in.Terms).Sec, in.Changed)+in.Retention)
	}
	return e.child.Setattr(ctx, q)
}

// isSeal tells "chmod a-w" from the step in which a program gives a copy of a read-only file its mode. That program
// may still have to write, link or rename the copy, and could not even remove it if it were sealed. The answer must not
// depend on the file's size, which an arbiter does not know.
func (c *check) isSeal(in *inode, q *fop.SetattrReq) bool {
	switch {
	case q.Valid&fop.SetMode == 0 || q.Mode&0o222 != 0:
		return false
	case q.Mode&^in.Mode&0o777 != 0: // cp, tar and mkstemp(3) keep a file private at first
		return false
	case q.Valid&fop.SetMtime != 0: // an NFS client completes an exclusive create
		return false
	}
	return in.Mode&0o077 != 0 || !slices.ContainsFunc(xlator.LinksOn(c.ctx, c.child, &fop.Caller{}, in.GFID),
		func(l fop.Link) bool { return isTemporary(l.Name) })
}

// isTemporary reports whether a name has the form .NAME.XXXXXX, under which rsync receives a file, or is that of an
// upload through S3.
func isTemporary(name string) bool {
	const suffix = len(".XXXXXX")
	return len(name) > 1+suffix && name[0] == '.' && name[len(name)-suffix] == '.' || fop.IsUpload(name)
}

// seal makes a change of attributes that also seals a file until some time. If it is interrupted, the file is not
// sealed, and the request can be repeated.
func (c *check) seal(in *inode, q *fop.SetattrReq, until int64) (*fop.InodeReply, error) {
	with := *q
	with.Valid, with.Atime = q.Valid&^fop.Accessed|fop.SetAtime, fop.Time{Sec: until}
	r, err := c.child.Setattr(c.ctx, &with)
	if err == nil {
		err = c.store(c.ctx, in.GFID, in.Sealed(until)...)
	}
	if err != nil {
		return nil, err
	}
	return r, nil
}

// furthest is how far ahead a program may put the end of a retention, in seconds. It is the options' limit too.
const furthest = 100 * 366 * 86400

// retainUntil moves the end of a sealed file's retention to the atime in q. Only relax mode lets it come closer.
// It must lie ahead, so that "touch -a" or a backup that restores atimes ends no retention.
func (c *check) retainUntil(in *inode, q *fop.SetattrReq) (*fop.InodeReply, error) {
	until := q.Atime.Sec
	c.refuse(in, in.Until != retention.Forever && until > max(c.now.Latest, c.caller.Time.Sec) &&
		until <= c.now.Latest+furthest &&
		(until >= in.Until || !in.Compliance))
	if c.err != nil {
		return nil, c.err
	}
	in.Retention = max(in.Retention+until-in.Until, 0)
	if err := c.store(c.ctx, in.GFID, in.Sealed(until)...); err != nil { // first, since the new ctime could unseal it
		return nil, err
	}
	return c.child.Setattr(c.ctx, timed(c, in, q))
}

// Truncate implements xlator.Inodes. On a volume that is protected as a whole, it may only undo an append.
func (e *Enforcer) Truncate(ctx context.Context, q *fop.TruncateReq) (*fop.InodeReply, error) {
	c := e.check(ctx, &q.Req)
	in := c.changes(q.GFID)
	c.refuse(&in, !c.byProgram() || !c.policy.Volume || q.Append != nil || q.Size >= in.Size)
	return then(&c, e.child.Truncate, timed(&c, &in, q))
}

// Getxattr implements xlator.Inodes, and answers for fop.RetentionXattr. It does not list WORM's own xattrs to
// programs, which would try to copy or to remove them.
func (e *Enforcer) Getxattr(ctx context.Context, q *fop.GetxattrReq) (*fop.GetxattrReply, error) {
	if q.Name != fop.RetentionXattr {
		r, err := e.child.Getxattr(ctx, q)
		if err == nil && q.Name == "" && e.policy.Load() != nil && q.ByProgram() && !isExempt(&q.Req) {
			r.Xattrs = slices.DeleteFunc(slices.Clone(r.Xattrs), func(x fop.Xattr) bool {
				return retention.IsXattr(x.Name)
			})
		}
		return r, err
	}
	c := e.check(ctx, new(fop.OwnRequest()))
	defer c.end()
	in := c.read(q.GFID, "")
	if c.err != nil {
		return nil, c.err
	}
	return &fop.GetxattrReply{Xattrs: []fop.Xattr{{Name: q.Name, Value: []byte(describe(&in.State))}}}, nil
}

// Setxattr implements xlator.Inodes.
func (e *Enforcer) Setxattr(ctx context.Context, q *fop.SetxattrReq) (*fop.InodeReply, error) {
	c := e.check(ctx, &q.Req)
	in := c.read(q.GFID, "")
	if in.pointsLinkto(q) {
		return then(&c, e.child.Setxattr, q)
	}
	c.refuse(&in, !in.isSealed() && !in.isLinkto)
	for _, x := range q.Xattrs {
		c.setsXattr(x.Name)
		c.require(x.Name != fop.LinktoXattr || in.Phase == retention.Free, syscall.EPERM)
	}
	return then(&c, e.child.Setxattr, timed(&c, &in, q))
}

// Removexattr implements xlator.Inodes.
func (e *Enforcer) Removexattr(ctx context.Context, q *fop.RemovexattrReq) (*fop.InodeReply, error) {
	c := e.check(ctx, &q.Req)
	in := c.changes(q.GFID)
	for _, name := range q.Names {
		c.setsXattr(name)
	}
	return then(&c, e.child.Removexattr, timed(&c, &in, q))
}

// checkCounts begins to judge a request that changes nothing but counters. Any client's healer may do that.
func (e *Enforcer) checkCounts(ctx context.Context, q *fop.Req) check {
	c := e.check(ctx, q)
	c.err = nil
	return c
}

// Xattrop implements xlator.Cluster.
func (e *Enforcer) Xattrop(ctx context.Context, q *fop.XattropReq) (*fop.XattropReply, error) {
	c := e.checkCounts(ctx, &q.Req)
	c.counts(q.GFID, q.Deltas)
	return then(&c, e.child.Xattrop, q)
}

// Inodelk implements xlator.Cluster.
func (e *Enforcer) Inodelk(ctx context.Context, q *fop.InodelkReq) (*fop.LockReply, error) {
	c := e.checkCounts(ctx, &q.Req)
	c.counts(q.GFID, q.Mark)
	return then(&c, e.child.Inodelk, q)
}

// Entrylk implements xlator.Cluster.
func (e *Enforcer) Entrylk(ctx context.Context, q *fop.EntrylkReq) (*fop.LockReply, error) {
	c := e.checkCounts(ctx, &q.Req)
	c.counts(q.GFID, q.Mark)
	return then(&c, e.child.Entrylk, q)
}

// Release implements xlator.Cluster. It may wait for the disk, and marks need no lock.
func (e *Enforcer) Release(ctx context.Context, q *fop.ReleaseReq) (*fop.ReleaseReply, error) {
	c := e.checkCounts(ctx, &q.Req)
	for i := range q.Items {
		c.counts(q.Items[i].GFID, q.Items[i].Undo)
	}
	if c.end(); c.err != nil {
		return nil, c.err
	}
	return e.child.Release(ctx, q)
}
