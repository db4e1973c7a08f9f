package fuse

import (
	"maps"
	"os"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"
	"unsafe"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/xlators/fop"
)

// A lost lock evicts its holder and the holder's descendants (client/recovery/eviction.go). The kernel names only the
// thread that makes a request, so the bridge reads the rest from /proc, and only while some program has a lock.
//
// The holder of a POSIX lock is the process that took it. A flock belongs to an open file, so its holder is the process
// that opened the file: after "exec 9>lock; flock 9" that is the shell. A daemon may inherit the file from a parent
// that exits. So once the holder has closed it, every process that has the locked file open counts as its child.
//
// Processes in a PID namespace that the mount cannot see all have the number 0, and are evicted together.

const (
	// lineageTime is how long a lineage is cached. The kernel takes much longer to use a process's number again.
	lineageTime = time.Second
	// mostLineages bounds the cache; above it, it starts anew.
	mostLineages = 4096
	// mostAncestors ends a lineage that reused numbers have made into a loop.
	mostAncestors = 256
	// inheritedFiles is how many of a process's descriptors are searched for a locked file. Those that it has inherited
	// have low numbers.
	inheritedFiles = 256
)

// programs finds out who stands behind a request. The zero value is ready, and it is safe for concurrent use.
type programs struct {
	mu       sync.Mutex
	lineages map[uint32]lineage     // guarded by mu; by thread
	handedOn map[uint64]handedFlock // guarded by mu; by open file. It is replaced, never changed
}

// A lineage is a process, followed by its ancestors. It is not changed once it is cached.
type lineage struct {
	programs []recovery.Program
	until    time.Time
}

// A handedFlock is a flock whose holder has closed the file, which is still open elsewhere.
type handedFlock struct {
	ino    uint64
	holder recovery.Program
}

// lineageOf is recovery.Options.Lineage.
func (t *programs) lineageOf(c fop.Caller) []recovery.Program {
	if c.PID == unseenPID {
		c.PID = 0
	}
	return t.lineage(c.PID, mostAncestors)
}

// lineage returns a thread's process and at most depth ancestors.
func (t *programs) lineage(thread uint32, depth int) []recovery.Program {
	t.mu.Lock()
	known, handedOn := t.lineages[thread], t.handedOn
	t.mu.Unlock()
	now := time.Now()
	if now.Before(known.until) {
		return known.programs
	}
	process, parent := parentage(thread)
	found := append([]recovery.Program{recovery.Program(process)}, inheritedFlocks(process, handedOn)...)
	if parent != 0 && depth > 0 {
		found = append(found, t.lineage(parent, depth-1)...)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.lineages == nil || len(t.lineages) >= mostLineages {
		t.lineages = map[uint32]lineage{}
	}
	t.lineages[thread] = lineage{found, now.Add(lineageTime)}
	return found
}

// parentage returns a thread's process and the parent of that. A thread that cannot be seen stands for itself.
func parentage(thread uint32) (process, parent uint32) {
	if thread == 0 {
		return 0, 0
	}
	status, _ := statusOf(thread)
	tgid, err := strconv.ParseUint(statusLine(status, "Tgid"), 10, 32)
	if err != nil {
		return thread, 0
	}
	ppid, _ := strconv.ParseUint(statusLine(status, "PPid"), 10, 32)
	return uint32(tgid), uint32(ppid)
}

// inheritedFlocks returns the holders of those flocks whose files a process has open. It goes by fdinfo, because a stat
// of the descriptor would be a request to this mount.
func inheritedFlocks(process uint32, flocks map[uint64]handedFlock) (holders []recovery.Program) {
	if len(flocks) == 0 || process <= 1 {
		return nil
	}
	dir, err := os.Open("/proc/" + strconv.Itoa(int(process)) + "/fdinfo")
	if err != nil {
		return nil
	}
	defer dir.Close()
	names, _ := dir.Readdirnames(inheritedFiles)
	for _, name := range names {
		info, _ := os.ReadFile(dir.Name() + "/" + name)
		ino, _ := strconv.ParseUint(statusLine(info, "ino"), 10, 64)
		for _, f := range flocks {
			if f.ino == ino {
				holders = append(holders, f.holder)
			}
		}
	}
	return holders
}

// handOn notes that the holder of a flock has closed the file fh.
func (t *programs) handOn(fh uint64, f handedFlock) {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := map[uint64]handedFlock{fh: f}
	maps.Copy(all, t.handedOn)
	t.handedOn = all
}

// unlocked notes that the file fh has no flock any more.
func (t *programs) unlocked(fh uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, ok := t.handedOn[fh]; ok {
		t.handedOn = maps.Clone(t.handedOn)
		delete(t.handedOn, fh)
	}
}

// holderOf returns the process that holds the lock which a request has got through h.
func (b *Bridge) holderOf(h *fileHandle, in *gofuse.LkIn) uint32 {
	if in.LkFlags&gofuse.LK_FLOCK == 0 || h.opener == in.Pid {
		return in.Lk.Pid
	}
	opener := b.programs.lineage(h.opener, mostAncestors)[0]
	if slices.Contains(b.programs.lineage(in.Pid, mostAncestors), opener) {
		return uint32(opener)
	}
	return in.Lk.Pid
}

// endedByClose returns the locks whose holders give them up with a close: the POSIX locks of its process, and a flock
// if its holder closes the file. The holder's children, which close it when they exit, do not wait for each other.
func (b *Bridge) endedByClose(h *fileHandle, in *gofuse.FlushIn) []fop.HeldLock {
	return slices.DeleteFunc(b.locks.Summary(h.node.gfid), func(l fop.HeldLock) bool {
		if !l.Flock && l.Owner == fop.LkOwner(in.LockOwner) {
			return false
		}
		return l.Handle != in.Fh || b.programs.lineage(in.Pid, mostAncestors)[0] != recovery.Program(l.PID)
	})
}

// beforeHolderCloses waits for the changes that were made under the locks which a close may end.
func (b *Bridge) beforeHolderCloses(h *fileHandle, in *gofuse.FlushIn) error {
	ended := b.endedByClose(h, in)
	for _, l := range ended {
		if l.Flock {
			b.programs.handOn(in.Fh, handedFlock{b.ino(h.node.gfid), recovery.Program(l.PID)})
		}
	}
	return b.beforeLocksEnd(ended)
}

// beforeLocksEnd is recovery.Client.AwaitHolders, and also sees to what these locks' holders have changed in mappings.
// If a lock is lost, the kernel has to hand those pages over while they are still refused. If that cannot be told yet,
// the locks have to stay.
func (b *Bridge) beforeLocksEnd(locks []fop.HeldLock) error {
	for _, l := range locks {
		err := b.client.AdmitHolder(recovery.Program(l.PID))
		if err == nil {
			continue
		}
		for _, h := range b.mappedBy(recovery.Program(l.PID)) {
			if recovery.IsTransient(err) {
				return err
			}
			b.invalidateAll(h.node.id)
		}
	}
	return b.client.AwaitHolders(locks)
}

// mappedBy returns the open files whose pages a program or its descendants may have changed in a mapping.
func (b *Bridge) mappedBy(p recovery.Program) []*fileHandle {
	return slices.DeleteFunc(b.files.all(), func(h *fileHandle) bool {
		return h.Flags&syscall.O_ACCMODE != syscall.O_RDWR ||
			!slices.Contains(b.programs.lineage(h.opener, mostAncestors), p) ||
			!mayHaveMapped(h.opener, b.ino(h.node.gfid))
	})
}

// The opcodes of changes that device.go has no use for.
const (
	opSymlink, opMknod, opMkdir, opUnlink, opRmdir, opRename, opLink = 6, 8, 9, 10, 11, 12, 13
	opFsync, opSetxattr, opRemovexattr, opCreate                     = 20, 21, 24, 35
	opFallocate, opRename2, opCopyFileRange, opTmpfile               = 43, 45, 47, 51
)

// admitChange is recovery.Client.AdmitChange for the request that begins with h. It admits all that change nothing.
func (b *Bridge) admitChange(h *gofuse.InHeader) error {
	thread := h.Pid
	switch h.Opcode {
	case opWrite:
		// The kernel does not say who has changed the pages that it writes back.
		if in := (*gofuse.WriteIn)(unsafe.Pointer(h)); in.WriteFlags&gofuse.WRITE_CACHE != 0 {
			if f := b.files.get(in.Fh); f != nil {
				thread = f.opener
			}
		}
	case opSetattr, opSymlink, opMknod, opMkdir, opUnlink, opRmdir, opRename, opLink, opFsync, opSetxattr,
		opRemovexattr, opFsyncdir, opCreate, opFallocate, opRename2, opCopyFileRange, opTmpfile:
	default:
		return nil
	}
	return b.client.AdmitChange(&fop.Caller{PID: thread})
}
