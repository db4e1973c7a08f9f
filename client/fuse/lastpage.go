package fuse

import (
	"fmt"
	"os"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/tuning"
	"github.com/gofs/gofs/xlators/fop"
)

// Some kernels from Linux 6.17 on lose what a program writes at a file's end, on every FUSE filesystem without a
// writeback cache:
//
//  1. A program changes the file's last page in a mapping, and then writes more at the end. The kernel copies the new
//     data into that page, and sends it. Only after the answer does it take the file for longer.
//  2. Meanwhile it writes the page back, for another reason. Example: another program closes the file. It fills the
//     page with zeros from the old end on, and the new data is gone: from the cache, and maybe from the request.
//
// A page that has not been read since it came into the cache stays locked until the answer. So the last page has to
// leave the cache before each write. The kernel does not tell of a write before it has copied the data. But it asks for
// the xattr security.capability, unless the mount has HANDLE_KILLPRIV_V2.
//
// What remains: one thread changes the page in a mapping while another one writes at the end.
//
// Kernels without the fault need none of this, and are spared a request for each write: see lastpage_probe.go.

// capability is the xattr that the kernel asks for before a write.
const capability = "security.capability"

// mayLoseLastPage reports whether the kernel may have the fault on such a mount, by its release.
func mayLoseLastPage(o MountOptions) bool {
	var major, minor int
	fmt.Sscanf(kernelRelease(), "%d.%d", &major, &minor)
	return !o.WritebackCache && (major > 6 || major == 6 && minor >= 17)
}

// keepsLastPage reports whether the kernel has shown that it does not have the fault.
func (b *Bridge) keepsLastPage() bool {
	if !tuning.Probe.On() {
		return false
	}
	kept, err := probeLastPage()
	if err != nil {
		b.log.Info(
			"cannot determine whether the kernel caches the last page of a file; each write needs an extra request",
			"reason", err)
	}
	return kept
}

// kernelRelease is what uname -r says.
func kernelRelease() string {
	var u unix.Utsname
	unix.Uname(&u)
	return unix.ByteSliceToString(u.Release[:])
}

// dropLastPage has the kernel write and forget n's last page before a program writes.
func (b *Bridge) dropLastPage(n *node) {
	if !b.lastPageAtRisk || !n.mappable.Load() {
		return
	}
	page := uint64(os.Getpagesize())
	n.mu.Lock()
	size := n.size
	n.mu.Unlock()
	if size == 0 || size%page != 0 { // 0: maybe a process before this one told the kernel a size
		b.invalidate(n.id, int64(size-size%page), 0)
	}
}

// grew says that the kernel takes n for at least size bytes long, after a change that it made.
func (n *node) grew(size uint64) {
	n.mu.Lock()
	n.size = max(n.size, size)
	n.mu.Unlock()
}

// mapsWith says that n is open with these flags. Only what is open for reading and writing can be changed in a mapping.
func (n *node) mapsWith(flags uint32) {
	if flags&unix.O_ACCMODE == unix.O_RDWR {
		n.mappable.Store(true)
	}
}

// killsPrivileges reports whether a write to a file with the attributes a takes set-user-id and set-group-id bits away.
// Without HANDLE_KILLPRIV_V2 the kernel takes those away that it knows of. Another client may have set them since.
func (b *Bridge) killsPrivileges(in *gofuse.WriteIn, a *fop.Iatt) bool {
	return a.Known() && withoutPrivileges(a, in.Pid) != a.Mode && (in.WriteFlags&gofuse.WRITE_KILL_SUIDGID != 0 ||
		b.lastPageAtRisk && in.WriteFlags&gofuse.WRITE_CACHE == 0 && !keepsPrivileges(in.Pid))
}
