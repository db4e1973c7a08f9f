package fuse

import (
	"bytes"
	"strings"
	"syscall"
	"time"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
)

// OptionsXattr is an xattr of the mount's root, from which a remount learns the options that the mount was given.
const OptionsXattr = "trusted.gofs.mount-options"

// snapshotXattr is an xattr of all files on a mount of a snapshot. Without it, "gofs fs sync" could not tell them from
// the live ones, which have the same inode numbers.
const snapshotXattr = "glusterfs.gofs.snapshot"

// off reports whether the mount has no xattrs of this name because an option for them is not set. The answer is that
// the mount does not support them, which spares a request for each file that ls -l shows. GlusterFS answers, for each
// file, that it has no label.
func (b *Bridge) off(name string) bool { return !b.opts.SELinux && name == fop.Label }

// xattrReq is req for an xattr. The answer to one about the trash depends on the user, whom the kernel does not always
// name, and who would then be taken for root.
func (b *Bridge) xattrReq(h *gofuse.InHeader, name string) (fop.Req, error) {
	if name != fop.TrashRestoreXattr && !strings.HasPrefix(name, fop.TrashListPrefix) {
		return b.req(h), nil
	}
	user, ok := userOf(h.Pid)
	if !ok { // in another PID namespace, so it may be anybody
		return fop.Req{}, syscall.EACCES
	}
	user.PID, user.Time = h.Pid, fop.TimeOf(time.Now())
	return fop.Req{Caller: user}, nil
}

// GetXAttr reads an xattr.
func (b *Bridge) GetXAttr(_ <-chan struct{}, h *gofuse.InHeader, name string, dest []byte) (uint32, gofuse.Status) {
	n, st := b.node(h)
	if !st.Ok() {
		return 0, st
	}
	if name == capability {
		b.dropLastPage(n)
	}
	if st := b.refusedXattr(h, n, name, fop.ToRead); !st.Ok() {
		return 0, st
	}
	return b.xattrOf(n, h, name, dest)
}

// killCapability takes a program's capabilities away before a write that goes past the kernel's cache. The kernel does
// that before other writes only. Left to the bricks' kernels, an arbiter would keep them.
func (b *Bridge) killCapability(n *node, h *gofuse.InHeader) gofuse.Status {
	if size, _ := b.xattrOf(n, h, capability, nil); size == 0 {
		return gofuse.OK // an error comes again with the write
	}
	if st := b.removeXattr(h, n, capability); st != gofuse.ENODATA && st != gofuse.EPERM {
		return st
	}
	return gofuse.OK
}

// xattrOf reads an xattr of n, as put gives it.
func (b *Bridge) xattrOf(n *node, h *gofuse.InHeader, name string, dest []byte) (uint32, gofuse.Status) {
	switch {
	case b.off(name):
		return 0, gofuse.Status(syscall.EOPNOTSUPP)
	case name == OptionsXattr && n.id == gofuse.FUSE_ROOT_ID:
		return put(dest, []byte(b.opts.Shown))
	case name == snapshotXattr && b.opts.Snapshot:
		return put(dest, []byte("yes"))
	case name == "glusterfs.gfid.string":
		return put(dest, []byte(n.gfid.String()))
	case name == "glusterfs.gfid":
		return put(dest, n.gfid[:])
	case n.lacksXattr(name):
		return 0, gofuse.ENODATA
	}
	asked := time.Now()
	r, err := b.getxattr(h, n, name)
	if name == capability && len(dest) == 0 && fop.Errno(err) == syscall.ENODATA {
		// Before a write the kernel asks for the size only, and lets no program set xattrs meanwhile.
		n.noCapability.Set(asked.Add(b.opts.AttrTimeout))
	}
	if isACL(name) && fop.Errno(err) == syscall.EOPNOTSUPP {
		// The bricks' filesystem has no ACLs. After that error the kernel would refuse all but the owner.
		return 0, gofuse.ENODATA
	}
	if err != nil {
		return 0, status(err)
	}
	value, ok := fop.XattrOf(r.Xattrs, name)
	if !ok {
		return 0, gofuse.ENODATA
	}
	return put(dest, value)
}

// put copies a value for the kernel. dest is empty when only the size is asked for.
func put(dest, value []byte) (uint32, gofuse.Status) {
	if len(dest) < len(value) {
		return uint32(len(value)), gofuse.ERANGE // go-fuse makes OK of it if dest is empty
	}
	return uint32(copy(dest, value)), gofuse.OK
}

// ListXAttr lists the names of xattrs.
func (b *Bridge) ListXAttr(_ <-chan struct{}, h *gofuse.InHeader, dest []byte) (uint32, gofuse.Status) {
	n, st := b.node(h)
	if !st.Ok() {
		return 0, st
	}
	if n.hasNoXattrs() {
		return 0, gofuse.OK
	}
	r, err := b.getxattr(h, n, "")
	if err != nil {
		return 0, status(err)
	}
	var names []byte
	for i := range r.Xattrs {
		if r.Xattrs[i].Name == fop.Label && b.off(fop.Label) {
			continue
		}
		names = append(append(names, r.Xattrs[i].Name...), 0)
	}
	return put(dest, names)
}

// SetXAttr sets an xattr.
func (b *Bridge) SetXAttr(_ <-chan struct{}, in *gofuse.SetXAttrIn, name string, data []byte) gofuse.Status {
	n, st := b.node(&in.InHeader)
	if !st.Ok() {
		return st
	}
	if b.off(name) {
		return gofuse.Status(syscall.EOPNOTSUPP)
	}
	if d := b.removedDir(&in.InHeader, n); d != nil {
		n.forgetXattrs()
		return d.setxattr(name, append([]byte{}, data...), in.Flags)
	}
	if st := b.checkInode(&in.InHeader, n); !st.Ok() {
		return st
	}
	if st := b.refusedXattr(&in.InHeader, n, name, fop.ToWrite); !st.Ok() {
		return st
	}
	header, err := b.xattrReq(&in.InHeader, name)
	if err != nil {
		return status(err)
	}
	defer b.end(n, b.begin(n), nil)
	if name == fop.ACLAccess {
		if done, err := b.setAccessACL(&in.InHeader, n, data); err != nil {
			return status(err)
		} else if done {
			return status(b.commitAttrs(n))
		}
	}
	n.gotXattr.Store(true)
	n.forgetXattrs()
	_, err = b.client.Setxattr(background, attemptOf(&in.InHeader), &fop.SetxattrReq{Req: header,
		GFID: n.gfid, Flags: in.Flags, Xattrs: []fop.Xattr{{Name: name, Value: bytes.Clone(data)}}})
	n.forgetXattrs() // an answer from before may have been learnt meanwhile
	if err != nil {
		return status(err)
	}
	return status(b.commitAttrs(n))
}

// RemoveXAttr removes an xattr.
func (b *Bridge) RemoveXAttr(_ <-chan struct{}, h *gofuse.InHeader, name string) gofuse.Status {
	n, st := b.node(h)
	if !st.Ok() {
		return st
	}
	if b.off(name) {
		return gofuse.Status(syscall.EOPNOTSUPP)
	}
	if d := b.removedDir(h, n); d != nil {
		return d.setxattr(name, nil, unix.XATTR_REPLACE)
	}
	if st := b.checkInode(h, n); !st.Ok() {
		return st
	}
	return b.removeXattr(h, n, name)
}

func (b *Bridge) removeXattr(h *gofuse.InHeader, n *node, name string) gofuse.Status {
	if st := b.refusedXattr(h, n, name, fop.ToWrite); !st.Ok() {
		return st
	}
	if isACL(name) && b.lacksACL(h, n, name) { // cp -a does that to every directory
		return gofuse.OK
	}
	defer b.end(n, b.begin(n), nil)
	_, err := b.client.Removexattr(background, attemptOf(h),
		&fop.RemovexattrReq{Req: b.req(h), GFID: n.gfid, Names: []string{name}})
	if err != nil {
		return status(err)
	}
	return status(b.commitAttrs(n))
}
