package devices

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/pkg/xattr"
	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/brickid"
	"github.com/gofs/gofs/xlators/fop"
)

const (
	// inodesDir has each copied inode under the number of its original, until the clone is finished. Names are hard
	// links to these, so no table of inodes is needed in memory.
	inodesDir = fop.HiddenDir + "/gofs-cloning"
	// resting is how long a file must be unchanged to be drafted. Two changes in one tick of the clock have one ctime.
	resting = 2 * time.Second
)

// A cloning copies a brick into the empty brick of another volume: draft, copy, finish. Programs wait only during copy.
type cloning struct {
	from, to     string // the bricks' directories
	source, name string // of the two volumes
	stopped      bool   // the source does not run
	*progress
}

// draft copies the files that rest, while the brick is in use. It goes by their handles, which programs cannot move.
func (c *cloning) draft(ctx context.Context) error {
	if err := os.MkdirAll(filepath.Join(c.to, inodesDir), 0o700); err != nil {
		return err
	}
	count := func(_ string, st *unix.Stat_t) error {
		c.allFiles.Add(1)
		c.allBytes.Add(uint64(st.Size))
		return nil
	}
	if err := c.eachFile(ctx, count); err != nil {
		return err
	}
	return c.eachFile(ctx, func(path string, st *unix.Stat_t) error {
		rests := st.Size > 0 && time.Since(time.Unix(st.Ctim.Unix())) > resting
		if rests && c.copyInode(ctx, path, c.drafted(st), st) != nil {
			return os.Remove(c.drafted(st)) // it has changed; other errors come again in copy
		}
		return nil
	})
}

// eachFile calls do for the regular files in the source's .glusterfs, which may come and go meanwhile.
func (c *cloning) eachFile(ctx context.Context, do func(path string, st *unix.Stat_t) error) error {
	return filepath.WalkDir(filepath.Join(c.from, fop.HiddenDir), func(path string, e fs.DirEntry, err error) error {
		var st unix.Stat_t
		if err == nil && e.Type().IsRegular() && unix.Lstat(path, &st) == nil {
			err = do(path, &st)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return ctx.Err()
	})
}

func (c *cloning) copied(st *unix.Stat_t) string {
	return filepath.Join(c.to, inodesDir, fmt.Sprint(st.Ino))
}

// drafted is where the draft of an inode is, if the inode has not changed since.
func (c *cloning) drafted(st *unix.Stat_t) string {
	return fmt.Sprint(c.copied(st), "-", st.Ctim.Nano())
}

// copy makes the whole tree. The brick must be frozen or stopped.
func (c *cloning) copy(ctx context.Context) error { return c.copyAny(ctx, c.from, c.to, "") }

// finish removes what only copying needed, and puts the clone on the disk.
func (c *cloning) finish() error {
	if err := os.RemoveAll(filepath.Join(c.to, inodesDir)); err != nil {
		return err
	}
	f, err := os.Open(c.to)
	if err != nil {
		return err
	}
	return errors.Join(unix.Syncfs(int(f.Fd())), f.Close())
}

// ofProcess tells whether a path below a brick says which brick it is, or what its process does. A clone has its own.
//
// A stopped brick may have lost power before, and forgotten changes. Its crash marker says so for the clone too.
// It may also have been killed within a rename or an unlink. Then the clone's first start needs the handles that were
// on their way.
func (c *cloning) ofProcess(rel string) bool {
	name, ok := strings.CutPrefix(rel, "/"+fop.HiddenDir+"/")
	if c.stopped && name == brickid.ServesFile {
		return false
	}
	if ok && (name == "unlink" || name == servedDir) {
		return !c.stopped || isEmpty(c.from+rel)
	}
	return ok && (strings.HasPrefix(name, brickid.File) || name == "health_check" || name == fop.JournalFile)
}

func isEmpty(dir string) bool {
	entries, err := os.ReadDir(dir)
	return err == nil && len(entries) == 0
}

// copyAny copies what is at from. rel is its path below the brick.
func (c *cloning) copyAny(ctx context.Context, from, to, rel string) error {
	if c.ofProcess(rel) || ctx.Err() != nil {
		return ctx.Err()
	}
	var st unix.Stat_t
	err := unix.Lstat(from, &st)
	if err == nil && st.Mode&unix.S_IFMT == unix.S_IFDIR {
		err = c.copyDir(ctx, from, to, rel, &st)
	} else if err == nil {
		err = c.copyName(ctx, from, to, &st)
	}
	if errors.Is(err, fs.ErrNotExist) && (strings.HasPrefix(rel, "/"+fop.HiddenDir+"/indices/") ||
		strings.HasPrefix(rel, "/"+fop.HiddenDir+"/gofs-redo/")) {
		return nil // also a frozen brick drops entries whose marks are gone, and logs that it has applied
	}
	return err
}

// copyDir reaches the entries through the open directories: their paths may be longer than the kernel takes.
func (c *cloning) copyDir(ctx context.Context, from, to, rel string, st *unix.Stat_t) error {
	if err := os.Mkdir(to, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	src, err := os.OpenFile(from, unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	defer src.Close()
	dst, err := os.OpenFile(to, unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	defer dst.Close()
	in := func(dir *os.File, name string) string { return fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), name) }
	for {
		names, err := src.Readdirnames(1024)
		if errors.Is(err, io.EOF) {
			return c.copyAttributes(from, to, st) // last, or the entries would inherit the default ACL
		}
		for i := 0; err == nil && i < len(names); i++ {
			err = c.copyAny(ctx, in(src, names[i]), in(dst, names[i]), rel+"/"+names[i])
		}
		if err != nil {
			return err
		}
	}
}

// copyName gives the copy of an inode one more name. The first name makes the copy, or takes its draft.
func (c *cloning) copyName(ctx context.Context, from, to string, st *unix.Stat_t) error {
	if err := os.Link(c.copied(st), to); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	err := os.Rename(c.drafted(st), c.copied(st))
	if errors.Is(err, fs.ErrNotExist) {
		err = c.copyInode(ctx, from, c.copied(st), st)
	}
	if err != nil {
		return err
	}
	return os.Link(c.copied(st), to)
}

func (c *cloning) copyInode(ctx context.Context, from, to string, st *unix.Stat_t) (err error) {
	switch st.Mode & unix.S_IFMT {
	case unix.S_IFREG:
		err = c.copyData(ctx, from, to, st.Size)
		c.files.Add(1)
	case unix.S_IFLNK:
		var target string
		if target, err = os.Readlink(from); err == nil {
			err = os.Symlink(target, to)
		}
	default:
		err = unix.Mknod(to, st.Mode, int(st.Rdev))
	}
	if err != nil {
		return err
	}
	return c.copyAttributes(from, to, st)
}

// copyStep is how many bytes are copied between two looks whether the clone is still wanted.
const copyStep = 64 << 20

// copyData shares the blocks of a file if the filesystem can, and else copies all but its holes.
func (c *cloning) copyData(ctx context.Context, from, to string, size int64) error {
	src, err := os.OpenFile(from, unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer src.Close()
	dst, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer dst.Close()
	counted := int64(0)
	reached := func(off int64) {
		c.bytes.Add(uint64(max(off-counted, 0)))
		counted = off
	}
	defer reached(size)
	if unix.IoctlFileClone(int(dst.Fd()), int(src.Fd())) == nil {
		return nil
	}
	for end := int64(0); ctx.Err() == nil; reached(end) {
		begin, err := src.Seek(end, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) || begin >= size {
			return dst.Truncate(size)
		}
		if err == nil {
			end, err = src.Seek(begin, unix.SEEK_HOLE)
		}
		if end = min(end, begin+copyStep); err == nil {
			_, err = io.Copy(io.NewOffsetWriter(dst, begin), io.NewSectionReader(src, begin, end-begin))
		}
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// copyAttributes begins with the owner, since a change of it takes set-user-id and capabilities away.
func (c *cloning) copyAttributes(from, to string, st *unix.Stat_t) error {
	err := os.Lchown(to, int(st.Uid), int(st.Gid))
	if err == nil && st.Mode&unix.S_IFMT != unix.S_IFLNK {
		err = unix.Chmod(to, st.Mode&0o7777)
	}
	if err != nil {
		return err
	}
	names, err := xattr.LList(from)
	if err != nil {
		return err
	}
	for _, name := range names {
		value, err := xattr.LGet(from, name)
		if err == nil && name != fop.VolumeIDXattr {
			name, value = c.renamed(name, value)
			err = xattr.LSet(to, name, value)
		}
		if err != nil {
			return err
		}
	}
	return unix.UtimesNanoAt(unix.AT_FDCWD, to, []unix.Timespec{st.Atim, st.Mtim}, unix.AT_SYMLINK_NOFOLLOW)
}

// renamed returns an xattr as the clone needs it. Marks name bricks and linkto files name subvolumes, both after their
// volume. With the source's names a stale copy would count as good.
func (c *cloning) renamed(name string, value []byte) (string, []byte) {
	if number, ok := strings.CutPrefix(name, fop.MarkPrefix+c.source+"-client-"); ok {
		return fop.MarkPrefix + c.name + "-client-" + number, value
	}
	for _, kind := range []string{"-client-", "-replicate-", "-disperse-"} {
		number, ok := strings.CutPrefix(string(value), c.source+kind)
		if ok && strings.HasPrefix(name, "trusted.glusterfs.dht.") {
			return name, []byte(c.name + kind + number)
		}
	}
	return name, value
}
