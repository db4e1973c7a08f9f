// Package brickfs states what a brick needs from its filesystem and kernel, and checks it by trying.
//
// What is not in needs, a brick either does without or treats with care:
//   - It relies on the order of commits only where durable.InOrder says so.
//   - Without O_TMPFILE or fallocate it promises no space, so clients buffer nothing.
//   - Without reflinks, a snapshot copies the blocks that change.
//   - A restart counts as a power failure unless the filesystem proves that it has stayed mounted.
package brickfs

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
)

// Scratch is the name of the directory that Check makes and removes. A crash can leave it to the next Check.
const Scratch = "gofs-check"

// A need is something that a filesystem must be able to do. try gets a directory with an empty "file", and with what
// the needs before it have made.
type need struct {
	what, remedy string
	try          func(dir string) error
}

const another = "use XFS, ext4 or btrfs"

func needs() []need {
	return []need{
		{"store extended attributes", another, tryXattrs},
		{"store POSIX ACLs", "mount it with them (on ZFS: zfs set acltype=posixacl DATASET), or " + another, tryACL},
		{"make hard links", another, tryLinks},
		{"rename without replacing", "ZFS can from version 2.2 on; upgrade it, or " + another, tryNoReplace},
		{"punch holes into files", another, tryHoles},
		{"keep similar names apart", "it must neither ignore case nor normalize Unicode; " + another, tryNames},
	}
}

// Check returns an error for the administrator if the filesystem of dir lacks something that a brick needs. It works
// in dir/Scratch, so two calls for one dir must not overlap, and it needs root. A disk that is full, read-only or
// failing gives no verdict, and no error: whoever uses it has better words for that.
func Check(dir string) error {
	scratch := filepath.Join(dir, Scratch)
	if cmp.Or(os.RemoveAll(scratch), os.Mkdir(scratch, 0o700)) != nil {
		return nil
	}
	defer os.RemoveAll(scratch)
	if os.WriteFile(scratch+"/file", nil, 0o600) != nil {
		return nil
	}
	for _, n := range needs() {
		err := n.try(scratch)
		if slices.Contains([]error{unix.ENOSPC, unix.EDQUOT, unix.EROFS, unix.EIO}, err) {
			return nil
		} else if err != nil {
			return fmt.Errorf("its filesystem cannot %s (%w); %s", n.what, err, n.remedy)
		}
	}
	return nil
}

// InMemory reports whether dir is on a tmpfs. That has all that Check tries, but its syncs keep nothing. It can do for
// scratch data, so the administrator may insist on it.
func InMemory(dir string) bool {
	var fs unix.Statfs_t
	return unix.Statfs(dir, &fs) == nil && fs.Type == unix.TMPFS_MAGIC
}

// tryXattrs is there because every inode has its GFID in an xattr.
func tryXattrs(dir string) error {
	const name = "trusted.glusterfs.test"
	return cmp.Or(unix.Lsetxattr(dir+"/file", name, []byte("1"), 0),
		unix.Symlink("file", dir+"/symlink"), unix.Lsetxattr(dir+"/symlink", name, []byte("1"), 0))
}

// tryACL is there because a copy that refuses an ACL which the others have could never be healed.
func tryACL(dir string) error {
	const noID = "\xff\xff\xff\xff"
	const acl = "\x02\x00\x00\x00" + "\x01\x00\x06\x00" + noID + "\x04\x00\x00\x00" + noID + "\x10\x00\x00\x00" + noID +
		"\x20\x00\x00\x00" + noID // user::rw-, group::---, mask::---, other::---
	return unix.Lsetxattr(dir+"/file", fop.ACLAccess, []byte(acl), 0)
}

// tryLinks is there because the handle of a file or symlink under .glusterfs is a hard link.
func tryLinks(dir string) error {
	return cmp.Or(unix.Link(dir+"/file", dir+"/file2"), unix.Link(dir+"/symlink", dir+"/symlink2"))
}

// tryNoReplace is there because mkdir and rename must not replace a name that another request has just made.
func tryNoReplace(dir string) error {
	return cmp.Or(unix.Mkdir(dir+"/old", 0o700),
		unix.Renameat2(unix.AT_FDCWD, dir+"/old", unix.AT_FDCWD, dir+"/new", unix.RENAME_NOREPLACE))
}

// tryHoles is there because checksums, snapshots and rebalancing all make holes.
func tryHoles(dir string) error {
	fd, err := unix.Open(dir+"/file", unix.O_WRONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return unix.Fallocate(fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, 4096)
}

// tryNames is there because two names that are one here would be two files on another brick, or for a lock.
func tryNames(dir string) error {
	if err := unix.Mkdir(dir+"/\u00e4", 0o700); err != nil {
		return err
	}
	for _, other := range []string{"FILE", "a\u0308"} {
		if unix.Lstat(dir+"/"+other, new(unix.Stat_t)) == nil {
			return fmt.Errorf("it finds %+q, which was never made", other)
		}
	}
	return nil
}
