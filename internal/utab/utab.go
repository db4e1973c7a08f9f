// Package utab tells systemd that a mount is a network filesystem, and reads the other tables of mounts.
//
// systemd knows network filesystems by a fixed list of types, which does not include gofs, or by the option _netdev.
// The kernel does not store that option. It lives in libmount's table of userspace options, utab, which this package
// edits under libmount's lock. An entry has no effect unless a mount with the same source and target exists.
package utab

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// A Table is the path of a utab file. Any number of goroutines and processes may use it at once.
type Table string

// System is the table that mount(8) and systemd read.
const System Table = "/run/mount/utab"

// MarkNetwork records _netdev for a mount of source on target, replacing any entry for target. Both must be spelled as
// in the kernel's mount table. Call it before mounting, so that systemd never sees the mount without the option.
func (t Table) MarkNetwork(source, target string) error {
	return t.replace(target, "SRC="+escape(source)+" TARGET="+escape(target)+" ROOT=/ OPTS=_netdev\n")
}

// Forget removes the entries for target, if there are any. umount(8) does that itself, but the system call does not.
func (t Table) Forget(target string) error { return t.replace(target, "") }

func (t Table) replace(target, entry string) error {
	path := string(t)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	lock, err := os.OpenFile(path+".lock", os.O_RDONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX); err != nil {
		return &os.PathError{Op: "lock", Path: lock.Name(), Err: err}
	}
	old, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	field := "TARGET=" + escape(target)
	others := slices.DeleteFunc(slices.Collect(strings.Lines(string(old))), func(line string) bool {
		return slices.Contains(strings.Split(strings.TrimSuffix(line, "\n"), " "), field)
	})
	if err := os.WriteFile(path+".gofs", []byte(entry+strings.Join(others, "")), 0o644); err != nil {
		return err
	}
	if err := os.Chmod(path+".gofs", 0o644); err != nil { // whatever the umask, every user must be able to read it
		return err
	}
	return os.Rename(path+".gofs", path)
}

// escape returns a path as it is written in utab, fstab and the kernel's mount table.
func escape(path string) string {
	return strings.NewReplacer(`\`, `\134`, " ", `\040`, "\t", `\011`, "\n", `\012`).Replace(path)
}

// A Mount is a line of fstab(5), or of /proc/self/mounts, without its escapes.
type Mount struct {
	Source, Dir, Type string
	Options           string // with commas; "" if the line has none
}

// ParseMounts returns the lines of such a table. It skips comments, and lines without a type.
func ParseMounts(table string) (mounts []Mount) {
	unescape := strings.NewReplacer(`\134`, `\`, `\040`, " ", `\011`, "\t", `\012`, "\n", `\043`, "#").Replace
	isBlank := func(r rune) bool { return r == ' ' || r == '\t' || r == '\n' }
	for line := range strings.Lines(table) {
		if f := strings.FieldsFunc(line, isBlank); len(f) > 2 && f[0][0] != '#' {
			mounts = append(mounts, Mount{unescape(f[0]), filepath.Clean(unescape(f[1])), f[2], append(f, "")[3]})
		}
	}
	return mounts
}

// MountOf returns the mount that covers dir, or nil.
func MountOf(dir string) (found *Mount) {
	table, _ := os.ReadFile("/proc/self/mounts")
	if parent, err := filepath.EvalSymlinks(filepath.Dir(dir)); err == nil {
		dir = filepath.Join(parent, filepath.Base(dir))
	}
	for _, m := range ParseMounts(string(table)) {
		covers := dir == m.Dir || m.Dir == "/" || strings.HasPrefix(dir, m.Dir+"/")
		if covers && (found == nil || len(m.Dir) >= len(found.Dir)) {
			found = &m
		}
	}
	return found
}
