package fuse

import (
	"strconv"
	"strings"
	"syscall"
	"time"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"

	"github.com/gofs/gofs/xlators/fop"
)

// The kernel checks ACLs. It agrees to that when it makes a mount, and a mount that this process takes up may have been
// made without (Options.ACL). There the kernel checks mode bits only. It would let a user in whom an ACL shuts out, so
// the bridge checks the few inodes that have one. It cannot help a user whom the mode bits shut out and the ACL lets
// in.

func isACL(xattr string) bool { return xattr == fop.ACLAccess || xattr == fop.ACLDefault }

// lacksACL reports whether n certainly has no such ACL. md-cache answers that for an inode that is being filled.
func (b *Bridge) lacksACL(h *gofuse.InHeader, n *node, xattr string) bool {
	_, err := b.top.Getxattr(background, &fop.GetxattrReq{Req: b.req(h), GFID: n.gfid, Name: xattr})
	return fop.Errno(err) == syscall.ENODATA
}

// plainMode returns the permission bits that the value of an access ACL stands for, if it says no more than they do.
func plainMode(value []byte) (mode uint32, ok bool) {
	acl, _ := fop.ParseACL(value)
	if len(acl) != 3 || acl[0].Tag != fop.ACLUserObj || acl[1].Tag != fop.ACLGroupObj || acl[2].Tag != fop.ACLOther {
		return 0, false
	}
	return uint32(acl[0].Perm&7<<6 | acl[1].Perm&7<<3 | acl[2].Perm&7), true
}

// setAccessACL does the part of setting an access ACL that is a chmod, and reports whether that was all. cp -a, mv and
// sed -i set the mode of every file as an ACL, and a chmod can be buffered where a setxattr has to wait for the bricks.
// Like chmod, it may cost the inode its set-group-id bit, which the brick would keep since it acts as root.
func (b *Bridge) setAccessACL(h *gofuse.InHeader, n *node, value []byte) (done bool, err error) {
	r, err := b.top.Stat(background, &fop.StatReq{Req: b.req(h), GFID: n.gfid})
	if err != nil {
		return false, err
	}
	if hidesSetgidRight(h, &r.Iatt) {
		return false, syscall.EOPNOTSUPP // cp and setfacl then use chmod if they can, for which the kernel decides
	}
	mode := r.Iatt.Mode
	if losesSetgid(&r.Iatt, h.Pid) {
		mode &^= syscall.S_ISGID
	}
	bits, plain := plainMode(value)
	if !plain || !b.lacksACL(h, n, fop.ACLAccess) {
		return false, b.reduceMode(n, &r.Iatt, mode)
	}
	b.beforeChmod(n, bits)
	_, err = b.client.Setattr(background,
		&fop.SetattrReq{Req: b.req(h), GFID: n.gfid, Valid: fop.SetMode, Mode: mode&^0o777 | bits})
	return true, err
}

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
	case !ok: // in another PID namespace, so it may be anybody
		return gofuse.EACCES
	case user.UID == 0 || a.Known() && user.UID == a.UID:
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
	if groupsUnknown := user.PID == 0; groupsUnknown || !acl.Permits(user, a.GID, want) {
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
