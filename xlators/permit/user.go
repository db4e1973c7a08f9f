package permit

import (
	"slices"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// noID is the id of no user and no group.
const noID = 1<<32 - 1

// A user is what permissions are checked for: one user after squashing, or the client's reach.
type user struct {
	*fop.Caller      // after squashing
	root        bool // no permission stops it
	reach       bool // it has all permissions on what it owns, as it could give them to itself
	anyButRoot  bool // it is each user and in each group but 0
}

// userOf returns what a request of caller is judged for.
func userOf(r *Rights, caller *fop.Caller) user {
	named := caller.Role == fop.Program && caller.PID != 0 && (caller.Mount == 0 || caller.Check)
	u := user{Caller: r.squashed(caller), reach: !named}
	if named {
		u.root = u.UID == 0
	} else {
		u.root, u.anyButRoot = r.Squash == SquashNone || r.AnonUID == 0, r.Squash == SquashRoot
	}
	return u
}

// squashed returns the caller that the brick takes c for.
func (r *Rights) squashed(c *fop.Caller) *fop.Caller {
	if r.Squash == SquashNone {
		return c
	}
	s, all := *c, r.Squash == SquashAll
	if all || s.UID == 0 {
		s.UID = r.AnonUID
	}
	if all || s.GID == 0 {
		s.GID = r.AnonGID
	}
	s.Groups = slices.DeleteFunc(slices.Clone(c.Groups), func(g uint32) bool { return all || g == 0 })
	return &s
}

func (u *user) is(uid uint32) bool { return u.root || u.UID == uid || u.anyButRoot && uid != 0 }
func (u *user) in(gid uint32) bool { return u.root || u.InGroup(gid) || u.anyButRoot && gid != 0 }

// An inode is what permissions depend on.
type inode struct {
	fop.Iatt
	acl    fop.ACL // made of the mode bits if it has none
	linkto bool    // it stands for a file on another subvolume, and does not have its mode
}

// may reports whether the user may do want, a sum of fop.ToRead, fop.ToWrite and fop.ToExecute.
func (u *user) may(in *inode, want uint16) bool {
	switch {
	case u.is(in.UID):
		return u.root || u.reach || uint16(in.Mode>>6)&want == want
	case !u.anyButRoot:
		return in.acl.Permits(u.Caller, in.GID, want)
	}
	return slices.ContainsFunc(in.acl, func(e fop.ACLEntry) bool { // the client names a user that an entry is for
		as := fop.Caller{UID: noID, GID: noID}
		switch e.Tag {
		case fop.ACLUser:
			as.UID = e.ID
		case fop.ACLGroup:
			as.GID = e.ID
		case fop.ACLGroupObj:
			as.GID = in.GID
		}
		return u.is(as.UID) && u.in(as.GID) && in.acl.Permits(&as, in.GID, want)
	})
}

// mayRead includes programs that may only be run: the client's kernel has to read them for that.
func (u *user) mayRead(in *inode) bool {
	return u.may(in, fop.ToRead) || in.Type == fop.TypeReg && u.may(in, fop.ToExecute)
}

// mayWrite excludes other users' programs with set-user-id or set-group-id. The brick's own writes leave these bits.
func (u *user) mayWrite(in *inode) bool {
	const setGroup = syscall.S_ISGID | syscall.S_IXGRP
	lends := in.Mode&syscall.S_ISUID != 0 && !u.is(in.UID) || in.Mode&setGroup == setGroup && !u.in(in.GID)
	return u.may(in, fop.ToWrite) && (in.IsDir() || !lends)
}

// mayUnname is the rule of sticky directories.
func (u *user) mayUnname(dir, in *inode) bool {
	return dir.Mode&syscall.S_ISVTX == 0 || u.is(dir.UID) || u.is(in.UID)
}

// own is the header of the questions to the disk.
var own = fop.OwnRequest()

// read returns the inode that a name in the directory g refers to; without a name, g itself.
func (c *check) read(g fop.GFID, name string) (*inode, error) {
	q := &fop.LookupReq{Req: own, GFID: g, Want: []string{fop.ACLAccess, fop.LinktoXattr}}
	if name != "" {
		q.GFID, q.Parent, q.Name = fop.GFID{}, g, name
	}
	r, err := c.disk.Lookup(c.ctx, q)
	if err != nil {
		return nil, err
	}
	value, _ := fop.XattrOf(r.Xattrs, fop.ACLAccess)
	acl := fop.EffectiveACL(value, r.Iatt.Mode)
	_, leads := fop.XattrOf(r.Xattrs, fop.LinktoXattr)
	return &inode{r.Iatt, acl, leads && r.Iatt.Mode&0o7777 == syscall.S_ISVTX}, nil
}

// inode returns g if its permissions have to be looked at, else nil.
func (c *check) inode(g fop.GFID) (in *inode) {
	if !c.decided() && !c.user.root {
		in, c.err = c.read(g, "")
		c.moved = in != nil && in.linkto && !c.user.reach
		if in != nil {
			c.notShard(in)
		}
	}
	return in
}

// reads: the request reads the content of g.
func (c *check) reads(g fop.GFID) {
	c.uses(g)
	if in := c.inode(g); in != nil {
		c.require(c.user.mayRead(in), syscall.EACCES)
	}
}

// writes: the request changes the content of g.
func (c *check) writes(g fop.GFID) {
	c.changes(g)
	if in := c.inode(g); in != nil {
		c.require(c.user.mayWrite(in), syscall.EACCES)
	}
}

// owns: the request changes what only the owner of g may.
func (c *check) owns(g fop.GFID) {
	c.changes(g)
	if in := c.inode(g); in != nil {
		c.require(c.user.is(in.UID), syscall.EPERM)
	}
}

// privileged: only root may make the request.
func (c *check) privileged() { c.require(c.free || c.user.root, syscall.EPERM) }

// byReach returns a check of the same request that is judged by the client's reach.
func (c *check) byReach() check {
	wide := *c
	if !c.decided() {
		wide.user = userOf(&c.terms.Rights, own.Caller)
	}
	return wide
}
