package devices

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/disk/project"
	"github.com/gofs/gofs/server/mgmt/store"
)

// A brick counts what it stores, but not xattrs and directory blocks, and it lets healers pass. One volume could so
// take the space of others. Where the filesystem has project quota, each new brick is a project, and the kernel bounds
// it. That bound lies above the brick's own: kernels count differently, and copies would refuse different writes.

const (
	// handleSpace is for .glusterfs, in bytes: on ext4 its directories take 256 MiB.
	handleSpace = 320 << 20
)

// quotaOf is the kernel's bound for a brick, both in bytes.
func quotaOf(size uint64) uint64 { return size + size/8 + handleSpace }

// dqblk and its requests, for projects, are those of linux/quota.h.
type dqblk struct {
	hardKiB, _, _, _, _, inodes, _, _ uint64
	valid, _                          uint32
}

const (
	getQuota    = 0x800007<<8 | 2
	setQuota    = 0x800008<<8 | 2
	validLimits = 1
)

// quotactl is quotactl_fd(2), of Linux 5.14.
func (q *dqblk) quotactl(dir *os.File, request uintptr, id uint32) error {
	_, _, errno := unix.Syscall6(unix.SYS_QUOTACTL_FD, dir.Fd(), request, uintptr(id), uintptr(unsafe.Pointer(q)),
		0, 0)
	if errno != 0 {
		return errno
	}
	return nil
}

// makeProject makes an empty brick a project. It does nothing where there is no project quota, or if the directory is
// in a project already.
func makeProject(brick string) error {
	dir, err := os.Open(brick)
	if err != nil {
		return err
	}
	defer dir.Close()
	if id, err := project.Of(dir); err != nil || id != 0 {
		return nil
	}
	for {
		id := project.FirstOwn + rand.Uint32N(project.FirstOwn)
		var q dqblk
		if err := q.quotactl(dir, getQuota, id); err != nil && err != unix.ENOENT { // ENOENT: it is unused
			return nil
		}
		if q.inodes == 0 {
			return project.Set(dir, id)
		}
	}
}

// limitProject bounds a brick's project, if it has one, to so many bytes; 0: not at all.
func limitProject(brick string, bytes uint64) error {
	dir, err := os.Open(brick)
	if err != nil {
		return err
	}
	defer dir.Close()
	id, _ := project.Of(dir)
	if id < project.FirstOwn {
		return nil
	}
	q := dqblk{hardKiB: bytes >> 10, valid: validLimits}
	if err := q.quotactl(dir, setQuota, id); err != nil && err != unix.ESRCH && err != unix.ENOSYS {
		return fmt.Errorf("the project quota of %s: %w", brick, err)
	}
	return nil // perhaps it is mounted without quota now
}

// quotas has the sizes of the bricks whose bounds are set, by their paths.
type quotas map[string]uint64

// follow sets the bounds of a node's bricks that are new or have grown. Arbiters have none.
func (qs *quotas) follow(s *store.State, node string) (first error) {
	set := quotas{}
	for _, v := range s.Volumes {
		for i, b := range v.Bricks {
			if b.Node != node || !b.IsPools() || v.Limit(i) == 0 {
				continue
			}
			var err error
			if (*qs)[b.Path] != b.Size {
				err = limitProject(b.Path, quotaOf(b.Size))
			}
			if err == nil {
				set[b.Path] = b.Size
			} else if !os.IsNotExist(err) { // else the disk is not mounted, which reconcile says
				first = cmp.Or(first, err)
			}
		}
	}
	*qs = set
	return first
}
