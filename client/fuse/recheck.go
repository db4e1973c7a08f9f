package fuse

import (
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/xlators/fop"
)

// A name is checked when it is used.
//
// The kernel keeps names for Options.EntryTimeout, and its requests say only which inode a path has led to. If another
// client has just renamed f to f.bak, "echo >f" would overwrite f.bak. Telling the kernel to drop a name takes the
// directory's lock, which a request may hold while it waits for that very client. So before an open or a change, the
// bridge checks every name by which the kernel may have come (names.go). That is free while md-cache has the
// directory's delegation, and otherwise takes a lookup. If a name is stale, the answer is ESTALE, on which the kernel
// repeats the system call and looks up each name of its path.
//
// The kernel repeats a call once. The stale name may not be on the path at all, as when a working directory has been
// renamed, so the second pass has to go through. A call on a descriptor, such as fchmod, is not repeated and must not
// be refused. The bridge tells these apart by the thread's system call (syscall.go). Where it cannot see that, it waits
// until no request can come by the stale names any more, and then answers ESTALE, so the second pass meets none.
//
// A program can keep hold of a directory without any request. So the names of directories are also made to expire when
// their parent is recalled, as far as that is possible without waiting (expireSubdirs).

// retries are the threads that were answered with ESTALE.
type retries struct {
	count atomic.Int32 // of threads, so that other requests need not take mu
	// horizon is when, on nameTable.now, an unseen thread was last sent back. Names that were not recent by then do
	// not send a rename back again (checkRename).
	horizon atomic.Int64

	mu      sync.Mutex
	threads map[uint32]retry
}

// A retry is the second pass of a system call. Nothing says when that ends, and a loop makes the same call for another
// path. So it covers one subject, and each kind of request once: a lookup and a create, or an open and a truncation.
type retry struct {
	call    systemCall
	at      time.Duration // on nameTable.now
	subject entry         // an inode has no name here
	opcodes uint64        // a bit for each kind of request so far
	request uint64        // the last of them, which an outage may repeat
}

// retryLasts is how long a second pass may take. It has to wait for other clients' delegations, too.
const retryLasts = 10 * time.Second

// opRevalidate stands for a lookup of a name that the kernel has. No request has this opcode.
const opRevalidate = 0

// use counts a request towards its thread's retry, and returns that. It is zero if the request cannot belong to one.
func (t *retries) use(h *gofuse.InHeader, opcode uint32, subject entry) retry {
	if t.count.Load() == 0 {
		return retry{}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	r, ok := t.threads[h.Pid]
	if !ok || r.opcodes != 0 && r.request == h.Unique {
		return r
	}
	if bit := uint64(1) << opcode; r.opcodes == 0 || r.subject == subject && r.opcodes&bit == 0 {
		r.subject, r.opcodes, r.request = subject, r.opcodes|bit, h.Unique
		t.threads[h.Pid] = r
		return r
	}
	delete(t.threads, h.Pid)
	return retry{}
}

// walking returns a thread's retry if that is still following its path, and otherwise zero.
func (t *retries) walking(pid uint32) retry {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.threads[pid]; r.opcodes == 0 {
		return r
	}
	return retry{}
}

// expire forgets the retries from before a time.
func (t *retries) expire(before time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for pid, r := range t.threads {
		if r.at < before {
			delete(t.threads, pid)
		}
	}
	t.count.Store(int32(len(t.threads)))
}

// sentBack is called before a request that may belong to a path is answered with ESTALE, for whatever reason.
func (b *Bridge) sentBack(h *gofuse.InHeader) {
	t, call := &b.retries, callOf(h.Pid)
	if call == "" {
		t.horizon.Store(int64(b.names.now()))
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.threads[h.Pid]; r.call == call && (r.opcodes == 0 || r.request == h.Unique) {
		delete(t.threads, h.Pid) // this was the second pass
		return
	}
	t.threads[h.Pid] = retry{call: call, at: b.names.now()}
	t.count.Store(int32(len(t.threads)))
}

// checkInode checks the way to an inode that a request opens or changes.
func (b *Bridge) checkInode(h *gofuse.InHeader, n *node) gofuse.Status {
	r, doubtful := b.retries.use(h, h.Opcode, entry{dir: n}), b.names.doubtfulWays(nil, n)
	if len(doubtful) > 0 && h.Opcode != opOpen && h.Opcode != opOpendir && callOf(h.Pid).isOn(h.Pid, b.ino(n.gfid)) {
		return gofuse.OK
	}
	return b.check(h, r, doubtful)
}

// checkEntry checks the way to a name that a request makes or removes, and to the other nodes that it involves.
func (b *Bridge) checkEntry(h *gofuse.InHeader, at entry, others ...*node) gofuse.Status {
	doubtful := b.names.doubtfulWays(nil, at.dir)
	for _, n := range others {
		doubtful = b.names.doubtfulWays(doubtful, n)
	}
	return b.check(h, b.retries.use(h, h.Opcode, at), doubtful)
}

// checkRemoval is checkEntry for a request that takes the name from away. It is to for a rename, and else from again.
// The bricks go by the name, so that needs no check, unless the kernel has allowed it for the owner of another inode.
func (b *Bridge) checkRemoval(h *gofuse.InHeader, from, to entry) gofuse.Status {
	doubtful := b.names.doubtfulWays(nil, from.dir)
	if to.dir != from.dir {
		doubtful = b.names.doubtfulWays(doubtful, to.dir)
	}
	if dir := from.dir.Newest(); dir.Mode&syscall.S_ISVTX != 0 {
		doubtful = b.names.doubtfulAt(doubtful, from)
	}
	return b.check(h, b.retries.use(h, h.Opcode, to), doubtful)
}

// checkSymlink checks the way to a symbolic link, after which the path may go on.
func (b *Bridge) checkSymlink(h *gofuse.InHeader, n *node) gofuse.Status {
	if doubtful := b.names.doubtfulWays(nil, n); len(doubtful) > 0 {
		return b.check(h, b.retries.walking(h.Pid), doubtful)
	}
	return gofuse.OK
}

// noteMissing is called when a lookup has found nothing, which ends a second pass unless that goes on to make the name.
// The way there is not checked, since the kernel does not repeat a mkdir or a link whose lookup has failed.
func (b *Bridge) noteMissing(h *gofuse.InHeader, at entry) {
	opcode := h.Opcode
	if b.names.refused(at, nil) {
		opcode = opRevalidate
	}
	b.retries.use(h, opcode, at)
}

const estale = gofuse.Status(syscall.ESTALE)

// check is ESTALE if one of the names is stale and the request is not from a second pass. r is its thread's retry.
func (b *Bridge) check(h *gofuse.InHeader, r retry, doubtful []*cachedName) gofuse.Status {
	// An earlier attempt has passed the check, and may have taken effect.
	if len(doubtful) == 0 || resent(h) || r.call != "" && r.call == callOf(h.Pid) {
		return gofuse.OK
	}
	stale, err := b.staleOf(h, doubtful)
	if len(stale) == 0 {
		return status(err)
	}
	if callOf(h.Pid) == "" {
		if isKernelThread(h.Pid) {
			return status(err)
		}
		b.outwait(stale)
	}
	return estale
}

// checkRename is called when a lookup has found that the name at leads to n, with the attributes a.
//
// Programs on several machines claim a job by renaming it, and exactly one may succeed. If another client has just made
// the same rename, the kernel finds one inode under both names, and reports success without a request. The lookup of
// the new name is the only chance to send it back.
func (b *Bridge) checkRename(h *gofuse.InHeader, at entry, n *node, a *fop.Iatt) gofuse.Status {
	doubtful := b.names.doubtfulOthers(n, at)
	if len(doubtful) == 0 {
		return gofuse.OK
	}
	call := callOf(h.Pid)
	if call == "" && !isKernelThread(h.Pid) {
		horizon := time.Duration(b.retries.horizon.Load())
		doubtful = slices.DeleteFunc(doubtful, func(c *cachedName) bool {
			name := b.names.read(c)
			return !name.isRecent(horizon) // or another thread's first pass may have come by it
		})
	} else if !call.isRename() {
		return gofuse.OK
	} else if r := b.retries.walking(h.Pid); r.call == call { // the second pass has looked up its source
		doubtful = slices.DeleteFunc(doubtful, func(c *cachedName) bool { return b.names.read(c).told < r.at })
	}
	stale, err := b.staleOf(h, doubtful)
	if len(stale) == 0 && err == nil && (a.IsDir() || a.Nlink == 1) {
		stale = doubtful
		b.awaitRename(h, doubtful)
	} else if len(stale) == 0 && err == nil {
		stale, err = b.staleOnceDecided(h, doubtful)
	}
	if len(stale) == 0 {
		return status(err)
	}
	if !b.names.refused(at, n) { // or else the kernel only drops that name, and we get here again
		if call == "" {
			b.outwait(stale)
		}
		b.sentBack(h)
	}
	return estale
}

// awaitRename is for an inode that has been found under more names than it has links. A rename reaches the copies at
// different moments, and the second pass must not find the old name again.
func (b *Bridge) awaitRename(h *gofuse.InHeader, old []*cachedName) {
	for pause := time.Millisecond; len(old) > 0 && pause < mostLag && sleep.For(b.mounted, pause) == nil; pause *= 2 {
		if stale, err := b.staleOf(h, old); len(stale) > 0 || err != nil {
			return
		}
	}
}

// staleOnceDecided is staleOf for a file with several links, which may really have all these names. It first waits for
// the renames that have reached only some copies of their directories.
func (b *Bridge) staleOnceDecided(h *gofuse.InHeader, names []*cachedName) ([]*cachedName, error) {
	for _, c := range names {
		b.client.DecideName(fop.Link{Parent: c.at.dir.gfid, Name: c.at.name})
	}
	return b.staleOf(h, names)
}

// staleOf looks names up, and returns those that no longer lead to their nodes. The error is that of an outage.
func (b *Bridge) staleOf(h *gofuse.InHeader, names []*cachedName) (stale []*cachedName, outage error) {
	for _, c := range names {
		if b.names.read(c).stale {
			stale = append(stale, c)
			continue
		}
		delegation := b.names.delegation(c.at.dir.gfid)
		r, err := b.client.Lookup(background, &fop.LookupReq{Req: b.req(h), Parent: c.at.dir.gfid, Name: c.at.name})
		if recovery.IsTransient(fop.Errno(err)) {
			outage = err
		} else if b.names.checked(c, err == nil && r.Iatt.GFID == c.node.gfid, delegation) {
			stale = append(stale, c)
		}
	}
	return stale, outage
}

// isKernelThread reports whether a thread is one of the kernel's own, such as its NFS server. That goes by file
// handles, and would not try again after ESTALE.
func isKernelThread(tid uint32) bool {
	status, err := statusOf(tid)
	return err == nil && statusLine(status, "VmSize") == ""
}

// expiryMargin is how much later than the bridge the kernel may let a name expire, since it counts from the reply.
const expiryMargin = 50 * time.Millisecond

// outwait waits until the names that are stale by now, these and any others, are out of use. Waiting only until they
// expire would leave no way to tell the second pass from another thread's first, which is still on its way. So that
// this is rare, the kernel then keeps no names in their directories while other clients go on changing them. Only a
// lookup of a file's new name still waits there, if the old one has just been looked up too (checkRename).
func (b *Bridge) outwait(stale []*cachedName) {
	if b.names.contest(stale) {
		sleep.For(b.mounted, min(b.opts.EntryTimeout, 2*time.Second)+requestDelay+expiryMargin)
	}
}
