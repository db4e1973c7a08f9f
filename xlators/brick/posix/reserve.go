package posix

import (
	"bytes"
	"fmt"
	"path/filepath"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/xlators/fop"
)

// fullAgain is how long the disk must have had space before the log says again that it has none, in seconds.
const fullAgain = 60

// removalTime is how long the disk's filesystem may take to give back the space of a removed file.
const removalTime = 200 * time.Millisecond

// inodeReserve is how many of the last inodes, but at most 1 %, only buffered changes and healers may use. Otherwise
// another client could take an inode between its release from a grant and its use.
const inodeReserve = 256

// reserve is the space that clients may not fill, so that the bricks can still write their marks. The zero value keeps
// none.
type reserve struct {
	share float64 // of the disk, 0..1
	bytes uint64
}

// parseReserve reads option reserve: a percentage, with or without %, or a size with its
// unit; a number above 100 is bytes.
func parseReserve(s string) (reserve, error) {
	if f, err := parse.Percent(s); err == nil && f <= 100 {
		return reserve{share: f / 100}, nil
	}
	if size, err := parse.Size(s); err == nil {
		return reserve{bytes: size}, nil
	}
	return reserve{}, fmt.Errorf("option reserve: %q is neither a percentage nor a size", s)
}

// marksSpace is kept on any disk, in bytes. Without space for the marks of replication, nothing could be changed, not
// even to free space.
const marksSpace = 2 << 20

// blocks is how many blocks of a disk are kept.
func (r reserve) blocks(s *unix.Statfs_t) uint64 {
	return uint64(r.share*float64(s.Blocks)) + max(r.bytes, marksSpace)/uint64(max(s.Frsize, 1))
}

// statDisk returns the numbers of the brick's disk, and how many blocks may be taken while r is kept.
//
// A brick with a size may be a project with a quota, whose numbers the kernel tells for its directory. A reserve could
// be larger than all of that. So it is kept of the disk, as the directory above shows it.
func (b *brick) statDisk(r reserve) (s unix.Statfs_t, free uint64, err error) {
	beyond := func(r reserve, s *unix.Statfs_t) uint64 { return s.Bavail - min(s.Bavail, r.blocks(s)) }
	if err := unix.Fstatfs(b.root.fd, &s); err != nil {
		return s, 0, err
	}
	var above unix.Statfs_t
	if b.usage.isLimited() && unix.Statfs(filepath.Dir(b.dir), &above) == nil && above.Fsid == s.Fsid {
		return s, min(beyond(r, &above), beyond(reserve{}, &s)), nil
	}
	return s, beyond(r, &s), nil
}

// checkSpace returns ENOSPC if a client's change would take from the reserve or from a grant other than its own. A
// healer may take from the reserve, but not from marksSpace.
func (b *brick) checkSpace(c *fop.Caller, need fop.Space) error {
	return b.checkSpaceBeyond(b.reserve, c, need)
}

// drawIfFull precedes the changes that are tried even on a full disk, such as a rename. A buffered one must not fail
// there, so it draws on its grant.
func (b *brick) drawIfFull(c *fop.Caller, need fop.Space) {
	if c != nil && c.Granted {
		_ = b.checkSpaceBeyond(reserve{}, c, need)
	}
}

// checkSpaceForDirectory is checkSpace for a Mkdir. A directory whose files go to other subvolumes must still be on its
// name's hashed one, and programs would get ENOSPC while the volume has plenty. So it may take half of the reserve.
func (b *brick) checkSpaceForDirectory(q *fop.MkdirReq) error {
	const allHashes = "\x00\x00\x00\x00\xff\xff\xff\xff" // how the layout ends if all files stay here
	if layout, ok := fop.XattrOf(q.Xattrs, fop.LayoutXattr); !ok || bytes.HasSuffix(layout, []byte(allHashes)) {
		return b.checkSpace(q.Caller, fop.Space{Inodes: 1})
	}
	return b.checkSpaceBeyond(reserve{share: b.reserve.share / 2, bytes: b.reserve.bytes / 2}, q.Caller,
		fop.Space{Inodes: 1})
}

// checkSpaceBeyond is checkSpace with the given reserve. It asks the filesystem every time, because others may be
// filling it.
func (b *brick) checkSpaceBeyond(kept reserve, c *fop.Caller, need fop.Space) error {
	if exempt(c) {
		kept = reserve{}
	}
	for n, trimmed := amountsFor(need), false; ; {
		s, blocks, err := b.statDisk(kept)
		if err != nil {
			return nil // the health check is for that
		}
		free := amounts{diskBytes: int64(blocks) * int64(s.Frsize), diskInodes: 1 << 40}
		if s.Files > 0 {
			free[diskInodes] = int64(min(s.Ffree-min(s.Ffree, inodeReserve, s.Files/100), 1<<40))
		}
		for _, r := range []resource{diskBytes, diskInodes} {
			if n[r] > free[r] && b.grants.draw(c, r, n[r]) {
				n[r] = 0
			}
		}
		short := diskBytes
		if n[diskBytes] <= free[diskBytes] {
			if short = diskInodes; n[diskInodes] <= free[diskInodes] || exempt(c) {
				return nil
			}
		}
		if short == diskBytes && s.Type == unix.XFS_SUPER_MAGIC && !trimmed {
			trimmed = true
			b.trimPreallocation()
			continue
		}
		if b.grants.recall(short, n[short]-free[short]) {
			continue
		}
		now := time.Now()
		// XFS frees the blocks of a removed file a little later, and a grant may have ended since we looked.
		if now.Sub(b.removed.Get()) < removalTime || now.Sub(b.grants.returned.Get()) < removalTime {
			time.Sleep(removalTime / 100)
			continue
		}
		if now.Unix()-b.full.Swap(now.Unix()) > fullAgain {
			b.log.Warn("free space is down to the brick's reserve: clients cannot add data", "brick",
				b.dir, "free_bytes", s.Bavail*uint64(s.Frsize), "free_inodes", s.Ffree)
		}
		return syscall.ENOSPC
	}
}

// CheckSpace is checkSpace for a translator that stores files of its own on the brick's disk.
func (b *brick) CheckSpace(c *fop.Caller, need fop.Space) error { return b.checkSpace(c, need) }

// trimPreallocation has XFS free what it has speculatively allocated beyond the end of files. That is up to as much
// again as a growing file has, and statfs counts it as used. XFS does the same before it returns ENOSPC itself.
func (b *brick) trimPreallocation() {
	const freeEOFBlocks, evenIfDirty = 0x8080583a, 1 // XFS_IOC_FREE_EOFBLOCKS and XFS_EOF_FLAGS_SYNC
	q := struct {
		version, flags uint32
		_              [120]byte
	}{version: 1, flags: evenIfDirty}
	unix.Syscall(unix.SYS_IOCTL, uintptr(b.dot), freeEOFBlocks, uintptr(unsafe.Pointer(&q))) // needs CAP_SYS_ADMIN
}
