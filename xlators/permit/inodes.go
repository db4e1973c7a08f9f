package permit

import (
	"context"
	"slices"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// Stat implements xlator.Inodes.
func (v *View) Stat(ctx context.Context, q *fop.StatReq) (*fop.StatReply, error) {
	c := v.check(ctx, &q.Req)
	c.sees(q.GFID)
	return then(&c, v.child.Stat, q)
}

// Access is access(2), for clients without a kernel. want is a sum of fop.ToRead, fop.ToWrite and fop.ToExecute.
func (v *View) Access(ctx context.Context, q *fop.Req, g fop.GFID, want uint16) error {
	c := v.check(ctx, q)
	if c.uses(g); want&fop.ToWrite != 0 {
		c.changes(g)
	}
	if in := c.inode(g); in != nil {
		c.require(c.user.may(in, want), syscall.EACCES)
	}
	return c.err
}

// AdmitRead checks one read of a client that does not open files, as with NFS. The owner may read whatever the mode
// says, since its program may have opened the file under another one.
func (v *View) AdmitRead(ctx context.Context, q *fop.Req, g fop.GFID) error {
	c := v.check(ctx, q)
	c.uses(g)
	if in := c.inode(g); in != nil {
		c.require(c.user.is(in.UID) || c.user.mayRead(in), syscall.EACCES)
	}
	return c.err
}

// AdmitWrite is AdmitRead for a write or a truncation. Unless the user is root, it also takes set-user-id and
// set-group-id from the file, as the kernel would.
func (v *View) AdmitWrite(ctx context.Context, q *fop.Req, g fop.GFID) error {
	c := v.check(ctx, q)
	c.changes(g)
	in := c.inode(g)
	if in == nil {
		return c.err
	}
	c.require(c.user.is(in.UID) || c.user.mayWrite(in), syscall.EACCES)
	mode := in.Mode &^ syscall.S_ISUID
	if mode&syscall.S_IXGRP != 0 {
		mode &^= syscall.S_ISGID
	}
	if c.err == nil && in.Type == fop.TypeReg && mode != in.Mode {
		_, c.err = v.child.Setattr(ctx, &fop.SetattrReq{Req: fop.Req{Caller: &fop.Caller{Time: q.Caller.Time}}, GFID: g,
			Valid: fop.SetMode, Mode: mode})
	}
	return c.err
}

// Setattr implements xlator.Inodes, by the rules of chown(2), chmod(2) and utimensat(2).
func (v *View) Setattr(ctx context.Context, q *fop.SetattrReq) (*fop.InodeReply, error) {
	c := v.check(ctx, &q.Req)
	c.changes(q.GFID)
	in := c.inode(q.GFID)
	if in == nil {
		return then(&c, v.child.Setattr, q)
	}
	u, after := &c.user, in.Iatt
	q.Apply(&after)
	if !u.is(in.UID) && !isNudge(q, &in.Iatt) {
		c.require(isTouch(q), syscall.EPERM)
		c.require(u.may(in, fop.ToWrite), syscall.EACCES)
	}
	c.require(after.UID != noID && after.GID != noID, syscall.EINVAL)
	c.require(after.UID == in.UID || u.is(after.UID), syscall.EPERM)
	c.require(after.GID == in.GID || u.in(after.GID), syscall.EPERM)
	if q.Valid&fop.SetMode != 0 && !u.in(after.GID) {
		q = fop.With(q, q.Req)
		q.Mode &^= syscall.S_ISGID
	}
	return then(&c, v.child.Setattr, q)
}

// isNudge reports whether a request only moves the ctime of a on by a nanosecond. Anybody may, as with chown(-1, -1).
// A time of the caller's choice would stay for good, since no ctime goes back.
func isNudge(q *fop.SetattrReq, a *fop.Iatt) bool {
	return q.Valid == 0 && !a.Ctime.Add(time.Nanosecond).Before(q.Caller.Time)
}

// isTouch reports whether a request does no more than set times to now.
func isTouch(q *fop.SetattrReq) bool {
	return q.Valid&^(fop.SetAtime|fop.SetMtime|fop.Accessed|fop.OnlyLater) == 0 &&
		(q.Valid&fop.SetAtime == 0 || q.Atime == q.Caller.Time) &&
		(q.Valid&fop.SetMtime == 0 || q.Mtime == q.Caller.Time)
}

// Truncate implements xlator.Inodes.
func (v *View) Truncate(ctx context.Context, q *fop.TruncateReq) (*fop.InodeReply, error) {
	c := v.check(ctx, &q.Req)
	c.writes(q.GFID)
	return then(&c, v.child.Truncate, q)
}

// Readlink implements xlator.Inodes.
func (v *View) Readlink(ctx context.Context, q *fop.ReadlinkReq) (*fop.ReadlinkReply, error) {
	c := v.check(ctx, &q.Req)
	c.uses(q.GFID)
	return then(&c, v.child.Readlink, q)
}

// Statfs implements xlator.Inodes: any client may ask for the free space.
func (v *View) Statfs(ctx context.Context, q *fop.StatfsReq) (*fop.StatfsReply, error) {
	return v.child.Statfs(ctx, q)
}

// Find implements xlator.Inodes. It finds nothing outside the client's directories.
func (v *View) Find(ctx context.Context, q *fop.FindReq) (*fop.FindReply, error) {
	r, err := v.child.Find(ctx, q)
	if err == nil {
		r.GFIDs = slices.DeleteFunc(r.GFIDs, func(g fop.GFID) bool {
			c := v.check(ctx, &q.Req)
			c.sees(g)
			return c.err != nil
		})
	}
	return r, err
}
