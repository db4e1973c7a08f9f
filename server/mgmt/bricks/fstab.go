package bricks

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gofs/gofs/internal/utab"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// checkMounted refuses a new brick whose disk somebody has forgotten to mount. It would fill the filesystem underneath,
// and vanish when the disk is mounted. force does not override this, since replace-brick always has it.
func checkMounted(b *store.Brick) error {
	fstab, _ := os.ReadFile("/etc/fstab")
	mounts, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		return nil
	}
	if dir := unmountedAbove(b.Path, string(fstab), string(mounts)); dir != "" {
		return mgmt.Errorf("The disk of brick %s is not mounted. Run 'mount %s' on %s, or take that directory out of "+
			"/etc/fstab if the brick belongs on the filesystem underneath", b.Name(), dir, b.Host)
	}
	return nil
}

// unmountedAbove returns path or a directory above it that fstab has as a mount point and mounts does not, or "". Both
// tables are in the format of fstab(5).
func unmountedAbove(path, fstab, mounts string) string {
	wanted, mounted := mountPoints(fstab), mountPoints(mounts)
	for _, m := range utab.ParseMounts(fstab) {
		if isDisk(m) && !slices.Contains(mounted, m.Dir) { // a look at any other mount could hang
			wanted = append(wanted, resolve(m.Dir))
		}
	}
	for _, dir := range []string{path, resolve(path)} {
		for ; dir != filepath.Dir(dir) && !slices.Contains(mounted, resolve(dir)); dir = filepath.Dir(dir) {
			if slices.Contains(wanted, dir) {
				return dir
			}
		}
	}
	return ""
}

// resolve follows the symlinks in as much of a path as exists.
func resolve(path string) string {
	if resolved, err := filepath.EvalSymlinks(path); err == nil || path == filepath.Dir(path) {
		return resolved
	}
	return filepath.Join(resolve(filepath.Dir(path)), filepath.Base(path))
}

// mountPoints returns the directories of a table. One that is bound to itself is no disk.
func mountPoints(table string) (dirs []string) {
	for _, m := range utab.ParseMounts(table) {
		if filepath.Clean(m.Source) != m.Dir && filepath.IsAbs(m.Dir) {
			dirs = append(dirs, m.Dir)
		}
	}
	return dirs
}

// isDisk reports whether a line of fstab names a block device, by its path or by a tag such as UUID=.
func isDisk(m utab.Mount) bool {
	return strings.HasPrefix(m.Source, "/dev/") || strings.Contains(m.Source, "=")
}
