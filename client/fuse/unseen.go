package fuse

import (
	"math"
	"syscall"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"

	"github.com/gofs/gofs/xlators/fop"
)

// The requests of a program outside the mount's PID namespace have the process number 0, so /proc says nothing about
// its groups and capabilities. Where those decide, the bridge refuses.

// unseenPID stands for such a program in a fop.Caller, where 0 means that no user is named.
const unseenPID = math.MaxInt32

// initialPIDNamespace is the inode number of the namespace that sees every process.
const initialPIDNamespace = 0xeffffffc

func (b *Bridge) squashes() bool { return b.opts.Squashes != nil && b.opts.Squashes.Load() }

// needsUsers reports whether only the kernel can name the user of each request. It does not on a mount that allows
// ID-mapping.
func (b *Bridge) needsUsers() bool {
	var ns syscall.Stat_t
	return b.squashes() && syscall.Stat("/proc/self/ns/pid", &ns) == nil && ns.Ino != initialPIDNamespace
}

// mayBeUnseenRoot reports whether the kernel may have let a request pass just because it is root's. Its own writes and
// releases name no process either, and go through a file whose opening was checked.
func mayBeUnseenRoot(h *gofuse.InHeader) bool {
	return h.Pid == 0 && (h.Uid == 0 || h.Uid == noID) && h.Opcode != opWrite && h.Opcode != opRelease
}

// hidesSetgidRight reports whether a has a set-group-id bit, and nothing says whether the program may keep it.
func hidesSetgidRight(h *gofuse.InHeader, a *fop.Iatt) bool {
	return h.Pid == 0 && a.Mode&syscall.S_ISGID != 0 && h.Gid != a.GID
}
