package brick

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/disk/brickid"
	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/xlators/fop"
)

// A crashMarker tells that the machine lost power, or the disk its filesystem, while the brick served. Then all is lost
// that had not reached the disk, the brick's own marks too.
//
// While the brick serves, a file in .glusterfs names the kernel's boot and the mount. At its start a brick finds:
//
//   - no file: it was stopped in order, and removed the file;
//   - the file of this boot and mount: the process was killed, and the kernel has kept what it wrote, unless the disk
//     has failed (disk.go);
//   - another file, or one that cannot be read: a crash. If that is wrong, a healer finds nothing to do.
type crashMarker struct {
	dir string // the brick's
	now string // what the file says while this process serves
	// crash is a random number that stands for the brick's last crash, or 0 if it has had none. begin sets it.
	crash uint64
}

// servesFile is the file's name in .glusterfs. GlusterFS ignores names there that it does not know. The daemon does not
// take a directory for used because of names that begin with brickid.File (server/mgmt/bricks).
const servesFile = brickid.ServesFile

// crashFile is beside it, and has crashMarker.crash in hexadecimal. A client may be offline for longer than the process
// that has found the crash lives.
const crashFile = brickid.CrashFile

// bootIDFile has another content after each start of the kernel.
const bootIDFile = "/proc/sys/kernel/random/boot_id"

// newCrashMarker is of the brick in dir, as it is mounted now.
func newCrashMarker(dir string) (*crashMarker, error) {
	boot, err := os.ReadFile(bootIDFile)
	if err != nil {
		return nil, fmt.Errorf("cannot determine whether the machine lost power: %w", err)
	}
	var st unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, dir, 0, unix.STATX_MNT_ID_UNIQUE, &st); err != nil {
		return nil, fmt.Errorf("cannot determine how %s is mounted: %w", dir, err)
	}
	now := fmt.Sprintf("boot %s\nmount %s\n", strings.TrimSpace(string(boot)), mountName(&st))
	return &crashMarker{dir: dir, now: now}, nil
}

// mountName returns a name that no other mount has in this boot. Kernels before 6.8 use their numbers again, but not
// those of the directories that XFS and ext4 have in /sys while they are mounted. On other filesystems nothing proves
// that a disk has stayed mounted. Each process then has a name of its own, and a killed one counts as a crash.
func mountName(st *unix.Statx_t) string {
	if st.Mask&unix.STATX_MNT_ID_UNIQUE != 0 {
		return fmt.Sprint(st.Mnt_id)
	}
	if device, err := os.Readlink(fmt.Sprintf("/sys/dev/block/%d:%d", st.Dev_major, st.Dev_minor)); err == nil {
		for _, fs := range []string{"xfs", "ext4"} {
			if dir := new(unix.Stat_t); unix.Stat(filepath.Join("/sys/fs", fs, filepath.Base(device)), dir) == nil {
				return fmt.Sprint(fs, "-", dir.Ino)
			}
		}
	}
	return fmt.Sprintf("unknown-%x", rand.Uint64())
}

func (m *crashMarker) file() string { return filepath.Join(m.dir, fop.HiddenDir, servesFile) }

// crashed reports whether the brick served under another boot or mount and did not stop in order. recorded tells that
// the file is already as write would make it.
func (m *crashMarker) crashed() (crashed, recorded bool) {
	f, err := os.Open(m.file())
	if errors.Is(err, fs.ErrNotExist) {
		return false, false
	}
	if err != nil {
		return true, false
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, int64(len(m.now)+1)))
	same := err == nil && string(text) == m.now
	return !same, same
}

// numberCrash sets m.crash. After a new crash it draws a number, and stores it for the processes that follow.
func (m *crashMarker) numberCrash(crashed bool) error {
	path := filepath.Join(m.dir, fop.HiddenDir, crashFile)
	if crashed {
		m.crash = rand.Uint64() | 1
		return durable.WriteFile(path, fmt.Appendf(nil, "%x\n", m.crash), 0o600)
	}
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = fmt.Fscanf(f, "%16x", &m.crash)
	return err
}

// write notes, durably, that the brick serves now.
func (m *crashMarker) write() error {
	if err := durable.WriteFile(m.file(), []byte(m.now), 0o600); err != nil {
		return fmt.Errorf("cannot record that the brick %s is running: %w", m.dir, err)
	}
	return nil
}

// remove notes that the brick has stopped in order, when all that it has is on the disk.
func (m *crashMarker) remove() error {
	err := syncAll(filepath.Dir(m.file()))
	if err == nil {
		err = os.Remove(m.file())
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = durable.SyncDir(filepath.Dir(m.file()))
	}
	if err != nil {
		return fmt.Errorf("cannot record that the brick %s has stopped: %w", m.dir, err)
	}
	return nil
}

// syncAll puts all of the filesystem of dir on the disk.
func syncAll(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(durable.Syncfs(int(f.Fd())), f.Close())
}
