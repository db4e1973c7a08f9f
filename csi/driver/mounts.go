package driver

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/utab"
)

// resolve returns path as the mount table shows it. It does not touch path itself, whose mount may be dead.
func resolve(path string) (string, error) {
	path = filepath.Clean(path)
	parent, err := filepath.EvalSymlinks(filepath.Dir(path))
	return filepath.Join(parent, filepath.Base(path)), err
}

// markNetwork makes systemd treat the coming mount of source on path as a network filesystem.
func markNetwork(source, path string) error {
	path, err := resolve(path)
	if err != nil {
		return err
	}
	return utab.System.MarkNetwork(source, path)
}

// mountAt returns the topmost mount at path, or nil if there is none. It does not touch the mount, which may be dead.
func mountAt(path string) (*mountinfo.Info, error) {
	path, err := resolve(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	found, err := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) { return m.Mountpoint != path, false })
	if len(found) == 0 {
		return nil, err
	}
	return found[len(found)-1], nil
}

// liveMountAt is mountAt, after it has taken away a mount whose processes are gone.
func liveMountAt(path string) (*mountinfo.Info, error) {
	for {
		m, err := mountAt(path)
		if m == nil || !isDead(path) {
			return m, err
		}
		if err := unix.Unmount(path, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW); err != nil {
			return nil, &os.PathError{Op: "unmount", Path: path, Err: err}
		}
	}
}

// isDead tells a mount without a process from one in an outage, whose statfs gives the same error. That still answers
// for its options (fuse.OptionsXattr).
func isDead(path string) bool {
	_, err := unix.Getxattr(path, "trusted.gofs.mount-options", nil)
	return err != nil && unix.Statfs(path, new(unix.Statfs_t)) == unix.ENOTCONN
}

// shows tells whether m is a mount of h.
func shows(m *mountinfo.Info, h handle) bool {
	return m != nil && strings.HasSuffix(m.FSType, ".gofs") && strings.HasSuffix(m.Source, ":/"+h.source())
}

func isReadOnly(m *mountinfo.Info) bool { return slices.Contains(strings.Split(m.Options, ","), "ro") }

// bindsOf lists where else the filesystem of a mount is.
func bindsOf(staged *mountinfo.Info) ([]*mountinfo.Info, error) {
	return mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) {
		return m.Major != staged.Major || m.Minor != staged.Minor || m.Mountpoint == staged.Mountpoint, false
	})
}

// bind shows the mount at from at to, too. A remount would make it read-only in the driver's container alone. So it is
// made read-only before it is attached, where the kernel can (Linux 5.12).
func bind(from, to string, readOnly bool) error {
	if readOnly {
		if err := bindReadOnly(from, to); err != unix.ENOSYS {
			return err
		}
	}
	if err := unix.Mount(from, to, "", unix.MS_BIND, ""); err != nil || !readOnly {
		return err
	}
	// A remount clears the flags that it does not repeat. These have the same values in statfs and mount.
	var st unix.Statfs_t
	err := unix.Statfs(to, &st)
	if err == nil {
		kept := uintptr(st.Flags) & (unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC)
		err = unix.Mount("", to, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY|kept, "")
	}
	if err != nil {
		return errors.Join(err, unmount(to))
	}
	return nil
}

func bindReadOnly(from, to string) error {
	tree, err := unix.OpenTree(unix.AT_FDCWD, from, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	if err != nil {
		return err
	}
	defer unix.Close(tree)
	err = unix.MountSetattr(tree, "", unix.AT_EMPTY_PATH, &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY})
	if err != nil {
		return err
	}
	return unix.MoveMount(tree, "", unix.AT_FDCWD, to, unix.MOVE_MOUNT_F_EMPTY_PATH)
}

// unmount takes all mounts from path. It fails if one is in use.
func unmount(path string) error {
	for {
		switch err := unix.Unmount(path, unix.UMOUNT_NOFOLLOW); err {
		case nil:
		case unix.EINVAL, unix.ENOENT: // nothing is mounted there
			if path, err := resolve(path); err == nil {
				utab.System.Forget(path) // an entry that stays behind has no effect
			}
			return nil
		default:
			return &os.PathError{Op: "unmount", Path: path, Err: err}
		}
	}
}
