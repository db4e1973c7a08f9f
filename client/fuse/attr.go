package fuse

import (
	"syscall"
	"time"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
)

// blksize is the preferred size of requests, as GlusterFS reports it.
const blksize = 128 << 10

// attr writes a for the kernel.
func (b *Bridge) attr(a *fop.Iatt, out *gofuse.Attr) {
	out.Ino = b.ino(a.GFID)
	out.Size = a.Size
	out.Blocks = a.Blocks
	out.Atime, out.Atimensec = uint64(a.Atime.Sec), a.Atime.Nsec
	out.Mtime, out.Mtimensec = uint64(a.Mtime.Sec), a.Mtime.Nsec
	out.Ctime, out.Ctimensec = uint64(a.Ctime.Sec), a.Ctime.Nsec
	out.Mode = a.StMode()
	out.Nlink = a.Nlink
	out.Uid, out.Gid = a.UID, a.GID
	out.Rdev = encodeDev(a.Rdev)
	out.Blksize = blksize
}

// ino is the inode number that users see.
func (b *Bridge) ino(g fop.GFID) uint64 {
	if g == b.opts.Root {
		return gofuse.FUSE_ROOT_ID
	}
	if g.IsZero() {
		return gofuse.FUSE_UNKNOWN_INO // programs take 0 for a name that was removed
	}
	n := g.Ino()
	if b.opts.Ino32 {
		n = n>>32 ^ n&0xffffffff
	}
	return n
}

// encodeDev packs a device number as the kernel's new_encode_dev does.
func encodeDev(dev uint64) uint32 {
	major, minor := unix.Major(dev), unix.Minor(dev)
	return minor&0xff | major<<8 | minor&^0xff<<12
}

func decodeDev(dev uint32) uint64 {
	return unix.Mkdev(dev>>8&0xfff, dev&0xff|dev>>12&0xfff00)
}

// attrOut answers about n with a.
func (b *Bridge) attrOut(n *node, a *fop.Iatt, out *gofuse.AttrOut) {
	a = n.notOlder(a)
	n.learn(a, 0, b.opts.AttrTimeout)
	b.attr(a, &out.Attr)
	out.SetTimeout(b.opts.AttrTimeout)
}

// entryOut answers with an inode as it was age ago: the kernel now knows it once more.
func (b *Bridge) entryOut(a *fop.Iatt, age time.Duration, out *gofuse.EntryOut) *node {
	n := b.nodes.look(a.GFID)
	defer n.fetched(a, b.opts.AttrTimeout-age)
	a = n.notOlder(a)
	n.learn(a, age, b.opts.AttrTimeout)
	out.NodeId = n.id
	out.Generation = generation(a.GFID)
	b.attr(a, &out.Attr)
	out.SetEntryTimeout(max(b.opts.EntryTimeout-age, 0))
	out.SetAttrTimeout(max(b.opts.AttrTimeout-age, 0))
	return n
}

// generation tells inodes apart whose node ids are the same: by more bytes of their GFIDs.
func generation(g fop.GFID) uint64 { return uint64(uint32(g.Ino() >> 32)) }

// GetAttr is stat(2) and fstat(2).
func (b *Bridge) GetAttr(_ <-chan struct{}, in *gofuse.GetAttrIn, out *gofuse.AttrOut) gofuse.Status {
	n, st := b.node(&in.InHeader)
	if !st.Ok() {
		return st
	}
	if d := b.removedDir(&in.InHeader, n); d != nil {
		b.attr(d.setattr(&fop.SetattrReq{}), &out.Attr)
		return gofuse.OK
	}
	if iatt, valid, ok := b.latest(n); ok {
		b.attrOut(n, &iatt, out)
		out.SetTimeout(valid)
		return gofuse.OK
	}
	asked := time.Now()
	r, err := b.top.Stat(background, &fop.StatReq{Req: b.req(&in.InHeader), GFID: n.gfid})
	if fop.IsGone(err) {
		iatt, ok := b.statOpenFile(&in.InHeader, n)
		if !ok {
			iatt, ok = b.leftOf(n)
		}
		if ok {
			b.attr(&iatt, &out.Attr)
			return gofuse.OK
		}
	}
	if err != nil {
		return status(err)
	}
	b.nodes.noticeRollback(&r.Iatt, asked)
	b.attrOut(n, &r.Iatt, out)
	n.fetched(&r.Iatt, b.opts.AttrTimeout)
	return gofuse.OK
}

// statOpenFile gets the attributes of a deleted file through a descriptor that a program still has. A file that is open
// for reading is open on one brick only, so a quorum rightly says that its GFID is gone. The kernel does not say which
// descriptor fstat was called on, and any will do.
func (b *Bridge) statOpenFile(q *gofuse.InHeader, n *node) (iatt fop.Iatt, ok bool) {
	h := b.files.find(func(h *fileHandle) bool { return h.node == n && h.borrowed.TryRLock() })
	if h == nil {
		return iatt, false
	}
	defer h.borrowed.RUnlock()
	r, err := h.File.Readv(background, &fop.ReadvReq{Req: b.req(q), Buf: make([]byte, 1)})
	if err != nil {
		return iatt, false
	}
	iatt = r.Iatt
	iatt.Nlink = 0
	return iatt, iatt.Known()
}

// leftOf returns the last that is known of an inode that no brick has any more. Programs may still have it open in ways
// that bricks know nothing of: with O_PATH, or as a working directory.
//
// It is not for a path that another client removed a moment ago. The kernel follows such a path as long as it may keep
// the entry. If the answer is that the inode is gone, it looks the path up again.
func (b *Bridge) leftOf(n *node) (iatt fop.Iatt, ok bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	iatt = n.iatt
	iatt.Nlink = 0
	return iatt, iatt.Known() && (n.IsUnlinked() || time.Since(n.told) > b.opts.EntryTimeout)
}

// SetAttr is chmod, chown, utimens and truncate, alone or together.
func (b *Bridge) SetAttr(_ <-chan struct{}, in *gofuse.SetAttrIn, out *gofuse.AttrOut) gofuse.Status {
	n, st := b.node(&in.InHeader)
	if !st.Ok() {
		return st
	}
	q := &fop.SetattrReq{Req: b.req(&in.InHeader), GFID: n.gfid}
	if d := b.removedDir(&in.InHeader, n); d != nil {
		attrsOf(in, q)
		b.attr(d.setattr(q), &out.Attr)
		return gofuse.OK
	}
	if in.Valid&gofuse.FATTR_FH == 0 {
		if st := b.checkInode(&in.InHeader, n); !st.Ok() {
			return st
		}
	}
	if touch := uint32(gofuse.FATTR_ATIME_NOW | gofuse.FATTR_MTIME_NOW); in.Valid&touch == touch {
		if st := b.refused(&in.InHeader, n, fop.ToWrite); !st.Ok() { // other times are for the owner to set
			return st
		}
	}
	defer b.end(n, b.begin(n), nil) // the kernel gets the answer itself
	var post fop.Iatt
	if in.Valid&gofuse.FATTR_SIZE != 0 {
		t := &fop.TruncateReq{Req: b.reqForData(&in.InHeader, n), GFID: n.gfid, Size: in.Size}
		if in.Valid&gofuse.FATTR_FH == 0 {
			if st := b.refused(&in.InHeader, n, fop.ToWrite); !st.Ok() {
				return st
			}
		} else {
			if err := b.checkLocks(n.gfid, in.Fh); err != nil { // the request does not go through the open file
				return status(err)
			}
			// The right to write was had when the file was opened.
			t.Caller = &fop.Caller{PID: in.Pid, Time: t.Caller.Time, Writer: t.Caller.Writer}
		}
		r, err := b.client.Truncate(background, t)
		if err != nil {
			return status(err)
		}
		post = r.Post
	}
	attrsOf(in, q)
	if q.Valid&fop.SetAtime != 0 {
		b.cancelAccess(n)
	}
	// In a truncation the kernel writes no pages, so the notice would hang.
	if q.Valid&fop.SetMode != 0 && in.Valid&gofuse.FATTR_SIZE == 0 {
		b.beforeChmod(n, q.Mode)
	}
	if q.Valid != 0 {
		r, err := b.client.Setattr(background, q)
		if err != nil {
			return status(err)
		}
		post = r.Post
	}
	if !post.Known() {
		r, err := b.top.Stat(background, &fop.StatReq{Req: q.Req, GFID: n.gfid})
		if err != nil {
			return status(err)
		}
		post = r.Iatt
	}
	if b.setattrKillsPrivileges(in, &post) {
		if err := b.killPrivileges(n, &post, in.Pid); err != nil {
			return status(err)
		}
	}
	if err := b.commitAttrs(n); err != nil {
		return status(err)
	}
	b.attrOut(n, &post, out)
	return gofuse.OK
}

// commitAttrs syncs an inode whose attributes have changed, if Options.Commits says so and no close is going to.
func (b *Bridge) commitAttrs(n *node) error {
	if !b.commits() || b.files.find(func(h *fileHandle) bool {
		return h.node == n && h.Flags&syscall.O_ACCMODE != syscall.O_RDONLY && !h.flushed.Load()
	}) != nil {
		return nil
	}
	return b.client.Commit(n.gfid)
}

// beforeChmod has the kernel write n's mapped pages before a mode that a volume may take for a seal.
func (b *Bridge) beforeChmod(n *node, mode uint32) {
	if mode&0o222 == 0 && b.opts.StrictOrder != nil && b.opts.StrictOrder.Load() {
		b.invalidateAll(n.id)
	}
}

// setattrKillsPrivileges reports whether we have to clear the set-user-id and set-group-id bits in a, the attributes
// after the request. With HANDLE_KILLPRIV_V2 the kernel leaves that to us. Without it, the kernel clears them itself,
// but overlooks a set-group-id bit on a file that its group may not execute.
func (b *Bridge) setattrKillsPrivileges(in *gofuse.SetAttrIn, a *fop.Iatt) bool {
	chown := in.Valid&(gofuse.FATTR_UID|gofuse.FATTR_GID) != 0 && in.Valid&gofuse.FATTR_MODE == 0
	return chown || in.Valid&gofuse.FATTR_KILL_SUIDGID != 0 ||
		b.lastPageAtRisk && in.Valid&gofuse.FATTR_SIZE != 0 && losesSetgid(a, in.Pid)
}

// attrsOf translates what is to be set, except the size.
func attrsOf(in *gofuse.SetAttrIn, q *fop.SetattrReq) {
	if mode, ok := in.GetMode(); ok {
		q.Valid, q.Mode = q.Valid|fop.SetMode, mode
	}
	if uid, ok := in.GetUID(); ok {
		q.Valid, q.UID = q.Valid|fop.SetUID, uid
	}
	if gid, ok := in.GetGID(); ok {
		q.Valid, q.GID = q.Valid|fop.SetGID, gid
	}
	if in.Valid&gofuse.FATTR_ATIME != 0 {
		q.Valid, q.Atime = q.Valid|fop.SetAtime, fop.Time{Sec: int64(in.Atime), Nsec: in.Atimensec}
		if in.Valid&gofuse.FATTR_ATIME_NOW != 0 {
			q.Atime = q.Caller.Time
		}
	}
	if in.Valid&gofuse.FATTR_MTIME != 0 {
		q.Valid, q.Mtime = q.Valid|fop.SetMtime, fop.Time{Sec: int64(in.Mtime), Nsec: in.Mtimensec}
		if in.Valid&gofuse.FATTR_MTIME_NOW != 0 {
			q.Mtime = q.Caller.Time
		}
	}
}

// beforeChange takes set-user-id and set-group-id bits away before fallocate and copy_file_range change n's data. The
// kernel leaves that to the bridge, without a flag as writes have. It comes before the change: a crash after the change
// would leave a changed program with its rights.
func (b *Bridge) beforeChange(n *node, h *gofuse.InHeader) error {
	if known := n.Newest(); known.Known() && known.Mode&(syscall.S_ISUID|syscall.S_ISGID) == 0 ||
		keepsPrivileges(h.Pid) {
		return nil
	}
	return b.killCurrentPrivileges(n, h)
}

// killCurrentPrivileges is killPrivileges with the mode that n has now. What the node knows may be old, and would undo
// another client's chmod.
func (b *Bridge) killCurrentPrivileges(n *node, h *gofuse.InHeader) error {
	r, err := b.top.Stat(background, &fop.StatReq{Req: b.req(h), GFID: n.gfid})
	if err != nil {
		return err
	}
	return b.killPrivileges(n, &r.Iatt, h.Pid)
}

// withoutPrivileges returns the mode that a file has after an unprivileged process has changed it. As in Linux's
// setattr_should_drop_suidgid, it loses setuid, and setgid too if the group may execute it or the process is not in the
// group.
func withoutPrivileges(a *fop.Iatt, pid uint32) uint32 {
	if a.Mode&syscall.S_IXGRP != 0 || losesSetgid(a, pid) {
		return a.Mode &^ (syscall.S_ISUID | syscall.S_ISGID)
	}
	return a.Mode &^ syscall.S_ISUID
}

// losesSetgid reports whether an inode has a setgid bit that the process would not be allowed to set.
func losesSetgid(a *fop.Iatt, pid uint32) bool {
	if a.Mode&syscall.S_ISGID == 0 {
		return false
	}
	user, known := userOf(pid)
	return known && !user.InGroup(a.GID) && !keepsPrivileges(pid)
}

// killPrivileges gives a file its mode withoutPrivileges, if a says that it has any. a becomes the new attributes.
func (b *Bridge) killPrivileges(n *node, a *fop.Iatt, pid uint32) error {
	if a.Type != fop.TypeReg {
		return nil
	}
	return b.reduceMode(n, a, withoutPrivileges(a, pid))
}

// reduceMode sets a mode that the kernel has not asked for, and so has to be told about. a holds the attributes before
// the call, and those after it on return.
func (b *Bridge) reduceMode(n *node, a *fop.Iatt, mode uint32) error {
	if mode == a.Mode {
		return nil
	}
	by := b.client.Header(&fop.Caller{Time: fop.TimeOf(time.Now())}, n.gfid.Head()).Caller
	q := &fop.SetattrReq{Req: fop.Req{Caller: by}, GFID: n.gfid, Valid: fop.SetMode, Mode: mode}
	r, err := b.client.SetattrNow(background, q)
	if err != nil {
		return err
	}
	n.stale()
	b.invalidateAttrs(n.id)
	a.Mode = mode
	if r.Post.Known() {
		*a = r.Post
	}
	return nil
}

// Readlink reads a symbolic link.
func (b *Bridge) Readlink(_ <-chan struct{}, h *gofuse.InHeader) ([]byte, gofuse.Status) {
	n, st := b.node(h)
	if !st.Ok() {
		return nil, st
	}
	if st := b.checkSymlink(h, n); !st.Ok() {
		return nil, st
	}
	r, err := b.top.Readlink(background, &fop.ReadlinkReq{Req: b.req(h), GFID: n.gfid})
	if err != nil {
		return nil, status(err)
	}
	b.accessed(n, 0)
	return []byte(r.Target), gofuse.OK
}

// StatFs is statfs(2).
func (b *Bridge) StatFs(_ <-chan struct{}, h *gofuse.InHeader, out *gofuse.StatfsOut) gofuse.Status {
	n, st := b.node(h)
	if !st.Ok() {
		return st
	}
	r, err := b.top.Statfs(background, &fop.StatfsReq{Req: b.req(h), GFID: n.gfid})
	if err != nil {
		return status(err)
	}
	out.Blocks, out.Bfree, out.Bavail = r.Blocks, r.Bfree, r.Bavail
	out.Files, out.Ffree = r.Files, r.Ffree
	out.Bsize, out.Frsize = uint32(r.Bsize), uint32(r.Frsize)
	out.NameLen = uint32(r.Namemax)
	return gofuse.OK
}
