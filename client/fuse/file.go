package fuse

import (
	"cmp"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

const (
	// contentWanted is up to which size a file comes along when it is opened for reading.
	contentWanted = 64 << 10
)

// fileHandle is an open file. Only its atomic fields and its appender change once the kernel knows it.
type fileHandle struct {
	recovery.Handle
	node   *node
	opener uint32 // the thread that has opened it; 0: not known
	// borrowed keeps file open for requests that do not name this handle, and so may overlap its Release.
	borrowed sync.RWMutex
	// uncached: writes go past the kernel's cache although the program did not ask for that.
	uncached bool
	// syncFlags are O_SYNC and O_DSYNC, as far as the file was opened with them. Flags has neither.
	syncFlags uint32
	// lostLock is set while a lock of the file is known to be lost. Its writes then fail at once, and are not buffered.
	lostLock atomic.Bool
	// committed is 1 more than node.changes was when the file was opened or last synced; 0 for a new file.
	committed atomic.Uint64
	flushed   atomic.Bool // a program has closed it, perhaps for the last time
	shares    atomic.Bool // a copy into it has shared blocks
	appender  appender

	// content is the whole file as Open answered with it, nil if it did not. It counts until contentUntil, while
	// node.changes is still changes, and while the kernel was last told the same version. The kernel keeps what it
	// reads until it is told otherwise.
	content      []byte
	version      dataVersion // of content
	changes      uint64
	contentUntil time.Time
}

// newHandle returns the handle for a file that a program has opened with these flags of open(2).
// O_SYNC and O_DSYNC are left to each write; see writeFlags.
func newHandle(n *node, f xlator.File, flags uint32) *fileHandle {
	return &fileHandle{Handle: recovery.Handle{Inode: &n.Inode, File: f, Flags: flags &^ syscall.O_SYNC}, node: n,
		syncFlags: flags & syscall.O_SYNC}
}

// openFlags returns the flags that matter to the brick. O_DIRECT does not: it is about this
// machine's cache, and would force the brick's alignment on programs. With a writeback
// cache the kernel appends by itself, and reads the pages that a write touches in part.
func (b *Bridge) openFlags(flags uint32) uint32 {
	flags &= syscall.O_ACCMODE | syscall.O_APPEND
	if b.writeback {
		flags &^= syscall.O_APPEND
		if flags&syscall.O_ACCMODE == syscall.O_WRONLY {
			flags = flags&^syscall.O_ACCMODE | syscall.O_RDWR
		}
	}
	return flags
}

// Open opens a file. The kernel truncates by itself.
func (b *Bridge) Open(_ <-chan struct{}, in *gofuse.OpenIn, out *gofuse.OpenOut) gofuse.Status {
	n, st := b.node(&in.InHeader)
	if !st.Ok() {
		return st
	}
	if st := b.refused(&in.InHeader, n, openWants(in.Flags)); !st.Ok() {
		return st
	}
	if st := b.checkInode(&in.InHeader, n); !st.Ok() {
		return st
	}
	b.closeUnanswered(&in.InHeader)
	h := newHandle(n, nil, in.Flags)
	h.changes = n.changes.Load()
	h.committed.Store(h.changes + 1)
	q := &fop.OpenReq{Req: b.req(&in.InHeader), GFID: n.gfid, Flags: b.openFlags(in.Flags)}
	if in.Flags&(syscall.O_ACCMODE|syscall.O_DIRECT) == syscall.O_RDONLY && n.version().size <= contentWanted &&
		!b.opts.DirectIO {
		q.Content = contentWanted
	}
	r, err := b.openOrPinned(&in.InHeader, q)
	if err != nil {
		return status(err)
	}
	h.File = r.File
	if r.Content != nil && r.Iatt.Known() && uint64(len(r.Content)) == r.Iatt.Size {
		h.content, h.version, h.contentUntil = r.Content, versionOf(&r.Iatt), time.Now().Add(b.opts.AttrTimeout)
	}
	if r.Iatt.Known() {
		b.renew(n, &r.Iatt) // a file that another client has closed is read as it left it
	}
	b.opened(&in.InHeader, h, &r.Iatt, out)
	if in.Flags&syscall.O_ACCMODE == syscall.O_RDONLY {
		b.accessed(n, in.Flags)
	}
	return gofuse.OK
}

// Bits among a fileHandle's flags that open(2) does not have.
const (
	flagMade = 1 << 31 // the file was created with it
	// flagRecords: it appends past the kernel's cache although it can read too. A handle that an earlier process has
	// left may lack this flag, and the kernel keeps to what that one has told it.
	flagRecords = 1 << 30
)

// bypassesCache reports whether writes bypass the kernel's cache for a file that is opened with these flags, although
// its program did not ask for that. Two kinds do:
//
//   - Appended records. Through the cache the kernel would cut a write at each page, and other machines' records could
//     come between the parts.
//   - What fills a new file that is open for writing only. Through the cache each write would cost a copy, and up to
//     three requests instead of one.
func (b *Bridge) bypassesCache(flags uint32) bool {
	kind := flags&syscall.O_APPEND != 0 || flags&flagMade != 0 && !b.opts.Sync // with Sync the kernel asks for fsync
	return b.opts.DirectIO ||
		kind && (flags&syscall.O_ACCMODE == syscall.O_WRONLY || flags&flagRecords != 0) && !b.writeback
}

// opened gives the kernel a handle for a file that was opened as q asks. iatt, when not nil, is what the
// file was when it was opened.
func (b *Bridge) opened(q *gofuse.InHeader, h *fileHandle, iatt *fop.Iatt, out *gofuse.OpenOut) {
	mixed := h.node.mixed.Swap(false)
	if b.resumed && !h.node.opened.Swap(true) {
		mixed = true // the pages of an earlier process are of any version
	}
	if h.Flags&(syscall.O_ACCMODE|syscall.O_APPEND) == syscall.O_RDWR|syscall.O_APPEND {
		h.Flags |= flagRecords
	}
	h.opener, h.uncached = q.Pid, b.bypassesCache(h.Flags)
	h.node.mapsWith(h.Flags)
	b.client.Opened(&h.Handle)
	switch {
	case h.uncached:
		out.OpenFlags |= gofuse.FOPEN_DIRECT_IO
		if b.opts.DirectIO {
			out.OpenFlags |= gofuse.FOPEN_PARALLEL_DIRECT_WRITES
		}
	case b.opts.KeepCache, iatt != nil && iatt.Known() && versionOf(iatt) == h.node.version() && !mixed:
		out.OpenFlags |= gofuse.FOPEN_KEEP_CACHE
	}
	out.Fh = handleOf(q)
	b.files.put(out.Fh, h)
	b.memory.NoteOpened(recovery.Opened{Flags: h.Flags | h.syncFlags, Number: out.Fh, GFID: h.node.gfid})
}

// Read reads. What the file was opened with serves the first reads.
func (b *Bridge) Read(_ <-chan struct{}, in *gofuse.ReadIn, buf []byte) (gofuse.ReadResult, gofuse.Status) {
	h := b.file(in.Fh)
	if h == nil {
		return nil, gofuse.EBADF
	}
	if in.Flags&syscall.O_DIRECT == 0 {
		h.node.cached.Store(true)
	}
	b.accessed(h.node, in.Flags)
	if h.content != nil && h.changes == h.node.changes.Load() && h.version == h.node.version() &&
		time.Now().Before(h.contentUntil) {
		from := min(in.Offset, uint64(len(h.content)))
		return gofuse.ReadResultData(h.content[from:min(uint64(len(h.content)), from+uint64(len(buf)))]), gofuse.OK
	}
	r, err := h.File.Readv(background, &fop.ReadvReq{Req: b.req(&in.InHeader), Off: int64(in.Offset), Buf: buf,
		Direct: in.Flags&syscall.O_DIRECT != 0})
	if err != nil {
		return nil, status(err)
	}
	if versionOf(&r.Iatt) != h.node.version() {
		h.node.mixed.Store(true)
	}
	return inPlace(buf[:r.N]), gofuse.OK
}

// A writeKind says how a write relates to the kernel's cache.
type writeKind struct {
	fromCache bool // the kernel is writing back dirty pages, such as those of a mapping
	uncached  bool // it bypasses the cache because of fileHandle.uncached
	direct    bool // it bypasses the cache for that reason, or because of O_DIRECT
	appends   bool // the brick picks the offset
}

func kindOfWrite(h *fileHandle, in *gofuse.WriteIn) writeKind {
	fromCache := in.WriteFlags&gofuse.WRITE_CACHE != 0
	uncached := h.uncached && !fromCache
	return writeKind{fromCache: fromCache, uncached: uncached, direct: uncached || in.Flags&syscall.O_DIRECT != 0,
		appends: in.Flags&syscall.O_APPEND != 0 && !fromCache}
}

// Write writes one buffer.
func (b *Bridge) Write(_ <-chan struct{}, in *gofuse.WriteIn, data []byte) (uint32, gofuse.Status) {
	h := b.file(in.Fh)
	if h == nil {
		return 0, gofuse.EBADF
	}
	kind, through := kindOfWrite(h, in), &h.Handle
	if st := b.beforeWrite(h, in, kind); !st.Ok() {
		return 0, st
	}
	if kind.appends {
		var err error
		if through, err = b.appenderOf(h, in.Fh); err != nil {
			return 0, status(err)
		}
	}
	c := b.begin(h.node)
	q := &fop.WritevReq{Req: b.reqForData(&in.InHeader, h.node), Off: int64(in.Offset), Data: data,
		Flags: b.writeFlags(h, in, kind)}
	if !kind.direct {
		h.node.cached.Store(true)
	}
	if kind.fromCache {
		h.node.mapped.Store(true)
	}
	unbuffered := in.Flags&(syscall.O_DIRECT|syscall.O_DSYNC) != 0 || h.lostLock.Load()
	r, err := b.client.Write(background, attemptOf(&in.InHeader), through, q,
		recovery.WriteMode{Append: kind.appends, Unbuffered: unbuffered})
	if err != nil {
		b.end(h.node, c, nil)
		return 0, status(err)
	}
	if err := b.afterWrite(h.node, in, &r.Post); err != nil {
		b.log.Warn("the setuid bit may not have been cleared after a write",
			"gfid", h.node.gfid.String(), "reason", err)
	}
	h.node.wrote(&r.Pre, &r.Post)
	if !kind.fromCache {
		h.node.grew(in.Offset + uint64(r.N))
	}
	b.end(h.node, c, &r.Post)
	b.invalidateWritten(h, in, kind, r)
	return uint32(r.N), gofuse.OK
}

// beforeWrite reports a lost write or lock, and takes away the privileges that a written file must not keep.
func (b *Bridge) beforeWrite(h *fileHandle, in *gofuse.WriteIn, kind writeKind) gofuse.Status {
	if err := b.client.TakeLoss(&h.Handle); err != nil {
		return status(err)
	}
	if kind.fromCache {
		if err := b.checkOtherWriteLocks(h.node.gfid, in.Fh); err != nil {
			h.node.mixed.Store(true) // the kernel keeps the pages that it could not write
			return status(err)
		}
	}
	if known := h.node.Newest(); b.killsPrivileges(in, &known) {
		if err := b.killCurrentPrivileges(h.node, &in.InHeader); err != nil {
			return status(err)
		}
	}
	if kind.uncached {
		return b.killCapability(h.node, &in.InHeader)
	}
	return gofuse.OK
}

// writeFlags returns the flags of a write's request.
func (b *Bridge) writeFlags(h *fileHandle, in *gofuse.WriteIn, kind writeKind) (flags uint32) {
	// fcntl(2) may have taken O_APPEND away, and the brick would still append.
	if kind.fromCache || !kind.appends && h.Flags&syscall.O_APPEND != 0 {
		flags |= fop.WriteInPlace
	}
	// After other writes the kernel asks for fsync, so a sync of their own would be the second. The flags are those of
	// the file, and of pwritev2(2).
	if kind.direct && b.opts.Sync {
		flags |= syscall.O_SYNC
	} else if kind.direct {
		flags |= in.Flags & syscall.O_SYNC
	}
	return flags
}

// invalidateWritten drops the kernel's pages that a write has left out of date.
func (b *Bridge) invalidateWritten(h *fileHandle, in *gofuse.WriteIn, kind writeKind, r *fop.WritevReply) {
	if kind.direct && h.node.cached.Load() {
		// The kernel drops the pages that it had when the write began, but not those read meanwhile.
		off, length := int64(in.Offset), int64(r.N)
		if kind.appends {
			off, length = max(min(off, int64(r.Post.Size)-length), 0), 0
		}
		b.dropWritten(h.node, off, length)
	}
	if kind.appends && !kind.direct {
		b.checkUntorn(h, in, &r.Post)
	}
	if kind.appends && (!r.Post.Known() || r.Post.Size != in.Offset+uint64(r.N)) {
		// Others may append too: then the data is not where the kernel cached it.
		b.notices.addInvalid(h.node.gfid)
	}
}

// afterWrite takes away set-user-id and set-group-id bits that another client has set just before a write. Else the
// changed program would run with its owner's rights. post is what the write has left. It is unknown if no replica is
// right about all attributes, and then they are asked for.
func (b *Bridge) afterWrite(n *node, in *gofuse.WriteIn, post *fop.Iatt) error {
	if !post.Known() && in.WriteFlags&gofuse.WRITE_CACHE == 0 {
		r, err := b.top.Stat(background, &fop.StatReq{Req: b.req(&in.InHeader), GFID: n.gfid})
		if err != nil {
			return err
		}
		post = &r.Iatt
	}
	if !b.killsPrivileges(in, post) {
		return nil
	}
	return b.killPrivileges(n, post, in.Pid)
}

// Writev writes what arrived in several buffers; ENOSYS makes go-fuse join them.
func (b *Bridge) Writev(c <-chan struct{}, in *gofuse.WriteIn, data [][]byte) (uint32, gofuse.Status) {
	if len(data) != 1 {
		return 0, gofuse.ENOSYS
	}
	return b.Write(c, in, data[0])
}

// Flush is close(2). It drops the process's POSIX locks. It waits for the file's buffered writes, unless the mount has
// full write-back and the file is not locked. A reader waits only if it may be giving up a lock.
func (b *Bridge) Flush(_ <-chan struct{}, in *gofuse.FlushIn) gofuse.Status {
	h := b.file(in.Fh)
	if h == nil {
		return gofuse.EBADF
	}
	if h.flushed.Store(true); h.Flags&syscall.O_ACCMODE != syscall.O_RDONLY {
		if err := b.client.BeforeClose(&h.Handle, b.locks.Count(h.node.gfid) > 0); err != nil {
			return status(err)
		}
	} else if b.mayEndLock(h, in) {
		if err := b.client.BeforeUnlock(&h.Handle); err != nil {
			return status(err)
		}
	}
	uncommitted := b.commit(&in.InHeader, h)
	if recovery.IsTransient(fop.Errno(uncommitted)) {
		return status(uncommitted)
	}
	if err := b.beforeHolderCloses(h, in); err != nil {
		return status(err)
	}
	var err error
	if h.node.locked.Load() {
		if h.node.isWALIndex() {
			h.node.attaching.Lock()
			defer h.node.attaching.Unlock()
		}
		h.node.mu.Lock()
		delete(h.node.holders, lockHolder{in.LockOwner, false}) // the kernel has written all before
		h.node.mu.Unlock()
		owner := fop.LkOwner(in.LockOwner)
		b.forgetLocks(h.node, func() fop.LockChange { return b.locks.Flush(h.node.gfid, owner) })
		_, err = h.File.Flush(background, &fop.FlushReq{Req: b.req(&in.InHeader), Owner: owner})
	}
	return status(cmp.Or(b.client.PeekLoss(&h.Handle), uncommitted, err))
}

// commit syncs a file that is being closed, if Options.Commits says so and the file has changed. It leaves a loss for
// the program's own fsync to report too.
func (b *Bridge) commit(q *gofuse.InHeader, h *fileHandle) error {
	if !b.commits() || h.Flags&(syscall.O_ACCMODE|flagMade) == syscall.O_RDONLY ||
		h.committed.Load() == h.node.changes.Load()+1 || b.client.PeekLoss(&h.Handle) != nil {
		return nil
	}
	return b.fsync(h, &fop.FsyncReq{Req: b.req(q)})
}

func (b *Bridge) commits() bool { return b.opts.Commits != nil && b.opts.Commits.Load() }

// releaseFlockUnlock says in ReleaseIn.ReleaseFlags that a flock lock goes too.
const releaseFlockUnlock = 1 << 1

// Release is the last close of an open file.
func (b *Bridge) Release(_ <-chan struct{}, in *gofuse.ReleaseIn) {
	b.file(in.Fh) // open again, if an earlier process had it open
	b.unopened.drop(in.Fh)
	if h := b.files.get(in.Fh); h != nil { // while the replay can still check its locks
		b.client.Released(&h.Handle, b.locksThrough(h.node, in.Fh))
	}
	h, ok := b.files.remove(in.Fh)
	b.memory.NoteClosed(in.Fh)
	if !ok {
		return
	}
	b.forgetLocks(h.node, func() fop.LockChange { return b.locks.Close(h.node.gfid, in.Fh) })
	if in.ReleaseFlags&releaseFlockUnlock != 0 {
		b.releaseFlock(h, in)
	}
	h.node.released(in.Fh)
	h.borrowed.Lock()
	defer h.borrowed.Unlock()
	h.close()
}

// reqForData is req for a change of n's data.
func (b *Bridge) reqForData(h *gofuse.InHeader, n *node) fop.Req {
	q := b.req(h)
	q.Caller.Time = recovery.TimeForData(q.Caller.Time, n.Newest())
	return q
}

// Fsync makes a file durable.
func (b *Bridge) Fsync(_ <-chan struct{}, in *gofuse.FsyncIn) gofuse.Status {
	h := b.file(in.Fh)
	if h == nil {
		return gofuse.EBADF
	}
	return status(b.fsync(h, &fop.FsyncReq{Req: b.req(&in.InHeader), Datasync: in.FsyncFlags&1 != 0}))
}

func (b *Bridge) fsync(h *fileHandle, q *fop.FsyncReq) error {
	changes := h.node.changes.Load()
	_, err := b.client.Fsync(background, &h.Handle, q)
	if err == nil && !q.Datasync {
		h.committed.Store(changes + 1)
	}
	return err
}

// syncAsOpened follows a change after which the kernel asks for no fsync, even with O_SYNC or O_DSYNC.
func (b *Bridge) syncAsOpened(in *gofuse.InHeader, h *fileHandle) error {
	if h.syncFlags == 0 {
		return nil
	}
	return b.fsync(h, &fop.FsyncReq{Req: b.req(in), Datasync: h.syncFlags != syscall.O_SYNC})
}

// Fallocate allocates, punches holes and zeroes.
func (b *Bridge) Fallocate(_ <-chan struct{}, in *gofuse.FallocateIn) gofuse.Status {
	h := b.file(in.Fh)
	if h == nil {
		return gofuse.EBADF
	}
	if err := b.beforeChange(h.node, &in.InHeader); err != nil {
		return status(err)
	}
	defer b.end(h.node, b.begin(h.node), nil)
	_, err := b.client.Fallocate(background, &h.Handle, &fop.FallocateReq{Req: b.reqForData(&in.InHeader, h.node),
		Mode: in.Mode, Off: int64(in.Offset), Len: int64(in.Length)})
	if err == nil && in.Mode&unix.FALLOC_FL_KEEP_SIZE == 0 {
		h.node.grew(in.Offset + in.Length)
	}
	if err == nil {
		err = b.syncAsOpened(&in.InHeader, h)
	}
	return status(err)
}

// Lseek finds data and holes; the kernel does the other seeks.
func (b *Bridge) Lseek(_ <-chan struct{}, in *gofuse.LseekIn, out *gofuse.LseekOut) gofuse.Status {
	h := b.file(in.Fh)
	if h == nil {
		return gofuse.EBADF
	}
	r, err := h.File.Seek(background,
		&fop.SeekReq{Req: b.req(&in.InHeader), Off: int64(in.Offset), Whence: int(in.Whence)})
	if err != nil {
		return status(err)
	}
	out.Offset = uint64(r.Off)
	return gofuse.OK
}

// CopyFileRange copies on the bricks. After EXDEV the kernel copies through the cache. That is quicker for small files:
// they are read at once, and written without waiting.
func (b *Bridge) CopyFileRange(_ <-chan struct{}, in *gofuse.CopyFileRangeIn) (uint32, gofuse.Status) {
	src, dst := b.file(in.FhIn), b.file(in.FhOut)
	if src == nil || dst == nil {
		return 0, gofuse.EBADF
	}
	if err := b.client.Admit(dst.node.gfid.Head()); err != nil {
		return 0, status(err)
	}
	if from := src.node.Newest(); from.Known() && from.Size <= contentWanted {
		return 0, gofuse.Status(syscall.EXDEV)
	}
	if err := b.beforeChange(dst.node, &in.InHeader); err != nil {
		return 0, status(err)
	}
	defer b.end(dst.node, b.begin(dst.node), nil)
	r, err := b.client.CopyFileRange(background, usable(src.File),
		&fop.CopyRangeReq{Req: b.reqForData(&in.InHeader, dst.node), Off: int64(in.OffIn), DstOff: int64(in.OffOut),
			Len: int64(min(in.Len, uint64(fop.CopyStep(dst.shares.Load()))))}, usable(dst.File), dst.Inode)
	if fop.IsDown(err) { // reads and writes wait for the outage to end
		return 0, gofuse.Status(syscall.EXDEV)
	} else if err != nil {
		return 0, status(err)
	}
	dst.shares.CompareAndSwap(false, r.Shared > 0)
	dst.node.grew(in.OffOut + uint64(r.N))
	return uint32(r.N), status(b.syncAsOpened(&in.InHeader, dst))
}
