package fuse

import (
	"strconv"
	"strings"
	"syscall"
	"time"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"

	"github.com/gofs/gofs/xlators/fop"
)

// On a mount without option acl the kernel checks mode bits only. It would let a user in whom an ACL shuts out, so the
// bridge checks the few inodes that have one. It cannot help a user whom the mode bits shut out and the ACL lets in.
// That takes option acl, with which the kernel asks for the ACL of each file that ls -l shows.

// aclAge is for how long an ACL is remembered.
const aclAge = time.Second

// knownACL is an access ACL as it was read at a time.
type knownACL struct {
	acl fop.ACL // nil: there is none, or one that says no more than mode bits
	at  time.Time
}

// aclOf returns the ACL of n, nil if it has none. The error says that its bricks were not reached, or have failed.
func (b *Bridge) aclOf(n *node) (fop.ACL, error) {
	if a := n.Newest(); b.opts.ACL || n.hasNoXattrs() || a.Known() && a.Flags&fop.IattNoXattrs != 0 {
		return nil, nil
	}
	if k := n.acl.Load(); k != nil && time.Since(k.at) < aclAge {
		return k.acl, nil
	}
	k := &knownACL{at: time.Now()}
	r, err := b.top.Getxattr(background,
		&fop.GetxattrReq{Req: fop.Req{Caller: &fop.Caller{}}, GFID: n.gfid, Name: fop.ACLAccess})
	if fop.IsDown(err) || fop.Errno(err) == syscall.EIO { // the next fop may succeed, and would let any user in
		return nil, err
	}
	if err == nil && len(r.Xattrs) == 1 {
		if acl, ok := fop.ParseACL(r.Xattrs[0].Value); ok && acl.Extended() {
			k.acl = acl
		}
	}
	n.acl.Store(k)
	return k.acl, nil
}

// mayHaveACL reports whether n has an ACL, or its bricks cannot say.
func (b *Bridge) mayHaveACL(n *node) bool {
	acl, err := b.aclOf(n)
	return acl != nil || err != nil
}

// refused is EACCES if n's ACL does not let the process of a request do what it wants.
func (b *Bridge) refused(h *gofuse.InHeader, n *node, want uint16) gofuse.Status {
	acl, err := b.aclOf(n)
	if acl == nil && err == nil {
		return gofuse.OK
	}
	user, ok := userOf(h.Pid)
	switch a := n.Newest(); {
	case !ok || user.UID == 0 || a.Known() && user.UID == a.UID:
		return gofuse.OK // the kernel has checked the owner's bits
	case err != nil:
		return status(err)
	case acl.Permits(user, a.GID, want):
		return gofuse.OK
	}
	return gofuse.Status(syscall.EACCES)
}

// refusedXattr is refused for an xattr. Only those of users depend on permissions: xattr(7).
func (b *Bridge) refusedXattr(h *gofuse.InHeader, n *node, name string, want uint16) gofuse.Status {
	if !strings.HasPrefix(name, "user.") {
		return gofuse.OK
	}
	return b.refused(h, n, want)
}

// surelyPermits reports whether the ids of a user let it do what it wants with the inode a. Capabilities do not count.
// Without it, O_CREAT would open another user's new file unchecked (openExisting).
func (b *Bridge) surelyPermits(a *fop.Iatt, user *fop.Caller, want uint16) bool {
	mode := uint16(a.Mode)
	if user.UID == 0 || user.UID == a.UID {
		return user.UID == 0 || mode>>6&want == want
	}
	acl := fop.ACL{{Tag: fop.ACLGroupObj, Perm: mode >> 3 & 7}, {Tag: fop.ACLOther, Perm: mode & 7}}
	if !acl.Permits(user, a.GID, want) {
		return false
	}
	r, err := b.top.Getxattr(background,
		&fop.GetxattrReq{Req: fop.Req{Caller: &fop.Caller{}}, GFID: a.GFID, Name: fop.ACLAccess})
	if err != nil {
		return fop.Errno(err) == syscall.ENODATA || fop.Errno(err) == syscall.EOPNOTSUPP
	}
	value, _ := fop.XattrOf(r.Xattrs, fop.ACLAccess)
	acl, ok := fop.ParseACL(value)
	return !ok || acl.Permits(user, a.GID, want)
}

// userOf reads in /proc the user and the groups that count when a process uses files; false: the process is gone, or
// not of this machine's.
func userOf(pid uint32) (*fop.Caller, bool) {
	status, err := statusOf(pid)
	uids, gids := strings.Fields(statusLine(status, "Uid")), strings.Fields(statusLine(status, "Gid"))
	if err != nil || len(uids) != 4 || len(gids) != 4 { // real, effective, saved, filesystem
		return nil, false
	}
	uid, uerr := strconv.ParseUint(uids[3], 10, 32)
	gid, gerr := strconv.ParseUint(gids[3], 10, 32)
	return &fop.Caller{UID: uint32(uid), GID: uint32(gid), Groups: parseGroups(status)}, uerr == nil && gerr == nil
}

// openWants is what open(2) with these flags wants.
func openWants(flags uint32) (want uint16) {
	const forExec = 0x20 // the kernel's FMODE_EXEC
	switch flags & syscall.O_ACCMODE {
	case syscall.O_WRONLY:
		want = fop.ToWrite
	case syscall.O_RDWR:
		want = fop.ToRead | fop.ToWrite
	default:
		want = fop.ToRead
	}
	if flags&forExec != 0 {
		want = fop.ToExecute
	}
	if flags&syscall.O_TRUNC != 0 {
		want |= fop.ToWrite
	}
	return want
}
