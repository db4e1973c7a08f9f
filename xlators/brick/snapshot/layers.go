package snapshot

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/disk/project"
	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/xlators/fop"
)

// A layer is a directory with the values that keys had in one snapshot. Each key is a path below it:
//
//	inodes/GFID       the attributes, as encodeInode writes them
//	names/GFID/NAME   the GFID that this name in that directory referred to
//	data/GFID         the data
//	logs/GFID         the redo log of a fragment
//
// An empty directory blamed/GFID is not a key. It says that this one snapshot keeps the inode's blame (Store.Take).
// Likewise, suspect/GFID says that its data may be wrong (markSuspect).
//
// Attributes and names are stored as the targets of symlinks. A symlink appears atomically, and is metadata, as is a
// reflink. XFS and ext4 commit metadata in order, so invariant 1 holds there without waiting for the disk. Whatever has
// to be written into a file is synced instead, and on other filesystems everything is.
type layer struct {
	id      fop.SnapshotID
	dir     string
	deleted bool // it remains until Sweep has passed its values on
}

const (
	inodesDir  = "/inodes/"
	namesDir   = "/names/"
	blamedDir  = "/blamed/"
	suspectDir = "/suspect/"
	tempDir    = "/tmp/" // next to the layers

	// absent is the value of an inode or name that did not exist.
	absent = "-"
	// longestTarget is the longest symlink on XFS, and on ext4 with its smallest blocks.
	longestTarget = 1023
	// longestValue bounds a value in a regular file: 16 MiB of xattrs, encoded.
	longestValue = 24 << 20
	// deletedMode marks the directory of a deleted layer. A mode can be set even on a full disk.
	deletedMode = fs.ModeSticky
)

func streamDir(of fop.Stream) string             { return [...]string{"/data/", "/logs/"}[of] }
func streamKey(g fop.GFID, of fop.Stream) string { return streamDir(of) + g.String() }
func inodeKey(g fop.GFID) string                 { return inodesDir + g.String() }
func nameKey(at fop.Link) string                 { return namesDir + at.Parent.String() + "/" + at.Name }

// keepsBlame reports whether the layer's snapshot shows whom an inode blames.
func (l layer) keepsBlame(g fop.GFID) bool {
	return exists(l.dir+blamedDir+g.String()) || exists(l.dir+blamedDir+EveryInode().String())
}

// A chain lists layers, oldest first, and is never modified. Load it after taking the lock of the key in question.
type chain []layer

// errNoSnapshot is not ENOENT or ESTALE, which would tell a client that a file did not exist.
var errNoSnapshot = fmt.Errorf("this brick does not have the snapshot: %w", syscall.EIO)

// from returns the layers that make up a snapshot.
func (c chain) from(id fop.SnapshotID) (chain, error) {
	rest := c[len(c.before(id)):]
	if id != fop.Present && (len(rest) == 0 || rest[0].id != id || rest[0].deleted) {
		return nil, errNoSnapshot
	}
	return rest, nil
}

// before returns the layers that are older than id.
func (c chain) before(id fop.SnapshotID) chain {
	return c[:sort.Search(len(c), func(i int) bool { return c[i].id >= id })]
}

// newest returns the layers that make up the newest snapshot: its own, and any deleted ones after it.
func (c chain) newest() chain {
	for i, v := range slices.Backward(c) {
		if !v.deleted {
			return c[i:]
		}
	}
	return nil
}

// get returns the first value of a key, or "" if no layer has one.
func (c chain) get(key string) (string, error) {
	var buf [longestTarget + 1]byte
	for _, l := range c {
		switch n, err := unix.Readlink(l.dir+key, buf[:]); err {
		case nil:
			return string(buf[:n]), nil
		case unix.ENOENT:
		case unix.EINVAL:
			return readLong(l.dir + key)
		default:
			return "", err
		}
	}
	return "", nil
}

func readLong(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, longestValue))
	if err == nil && len(b) == 0 {
		err = errDamaged
	}
	return string(b), err
}

// find returns the path of the first value of a key, or "" if no layer has one.
func (c chain) find(key string) (string, error) {
	for _, l := range c {
		if err := unix.Lstat(l.dir+key, new(unix.Stat_t)); err != unix.ENOENT {
			return l.dir + key, err
		}
	}
	return "", nil
}

// eachKey calls f with the names in a directory of all layers, some of them more than once. It needs no lock: it reads
// the newest layer first, which is the direction in which Sweep moves values.
func (c chain) eachKey(dir string, f func(name string) error) error {
	for _, l := range slices.Backward(c) {
		if err := eachName(l.dir+dir, f); err != nil {
			return err
		}
	}
	return nil
}

// put stores a value at a path that has none.
func (s *Store) put(path, value string) error {
	if len(value) > longestTarget {
		return s.putFile(path, func(f *os.File) (bool, error) {
			_, err := f.WriteString(value)
			return false, err
		})
	}
	err := s.inDirectory(path, func() error {
		if value != absent {
			return unix.Symlink(value, path)
		}
		// Every new file needs two of these, and a hard link is much cheaper than an inode.
		shared := s.dir + "/absent"
		err := unix.Link(shared, path)
		if err == unix.EMLINK || err == unix.ENOENT && !exists(shared) {
			if err = unix.Symlink(absent, path); err == nil {
				_, _ = unix.Unlink(shared), unix.Link(path, shared) // otherwise the next call tries again
			}
		}
		return err
	})
	return cmp.Or(err, s.order(path))
}

// inDirectory calls create, and creates the directory of path if that turns out to be missing.
func (s *Store) inDirectory(path string, create func() error) error {
	for range 8 { // forgetInode may remove it again
		if err := create(); err != unix.ENOENT {
			return err
		}
		dir := filepath.Dir(path)
		if err := cmp.Or(unix.Mkdir(dir, 0o700), s.order(dir)); err != nil && err != unix.EEXIST {
			return err
		}
	}
	return syscall.EIO
}

// order makes sure that a new name reaches the disk before any later change does.
func (s *Store) order(path string) error {
	if s.ordered {
		return nil
	}
	return durable.SyncDir(filepath.Dir(path))
}

// putFile atomically creates a file that fill writes. It is synced, unless fill reports that it only made a reflink.
func (s *Store) putFile(path string, fill func(*os.File) (reflinked bool, err error)) error {
	f, err := os.OpenFile(s.tempPath(), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	reflinked, err := fill(f)
	sync := !reflinked || !s.ordered
	if err == nil && sync {
		err = durable.Sync(f)
	}
	if err == nil {
		err = unix.Rename(f.Name(), path)
	}
	if err != nil {
		os.Remove(f.Name())
	} else if sync {
		err = durable.SyncDir(filepath.Dir(path))
	}
	return err
}

func (s *Store) tempPath() string { return fmt.Sprint(s.dir, tempDir, s.temporary.Add(1)) }

// addLayer creates an empty layer right before that of snapshot next. blamed is as for Take.
func (s *Store) addLayer(id, next fop.SnapshotID, blamed ...fop.GFID) error {
	s.edit.Lock()
	defer s.edit.Unlock()
	c := *s.chain.Load()
	newer, err := c.from(next)
	if err != nil {
		return err
	}
	if id >= next || len(c.before(id))+len(newer) != len(c) {
		return fmt.Errorf("snapshot %d is out of order on this brick; check the servers' clocks", id)
	}
	if len(c) == 0 {
		// A project quota counts shared blocks twice, and would refuse to save a file of half the volume's size.
		if err := cmp.Or(os.MkdirAll(s.brick+witnessDir, 0o700), os.MkdirAll(s.dir, 0o700), project.Leave(s.dir),
			os.MkdirAll(s.dir+tempDir, 0o700), s.examineDisk()); err != nil {
			return err
		}
	}
	l, temp := layer{id: id, dir: fmt.Sprint(s.dir, "/", id)}, s.tempPath()
	defer os.RemoveAll(temp)
	subdirs := []string{"", inodesDir, namesDir, streamDir(fop.DataStream), streamDir(fop.LogStream), blamedDir}
	for _, g := range blamed {
		subdirs = append(subdirs, blamedDir+g.String())
	}
	for _, sub := range subdirs {
		if err := cmp.Or(os.Mkdir(temp+sub, 0o700), s.order(temp+"/")); err != nil {
			return err
		}
	}
	if err := os.Rename(temp, l.dir); err != nil {
		return err
	}
	s.chain.Store(new(slices.Concat(c.before(id), chain{l}, newer)))
	return s.order(l.dir)
}

// eachName calls f with the names in a directory, which counts as empty if it does not exist.
func eachName(path string, f func(name string) error) error {
	dir, err := os.Open(path)
	if err == nil {
		defer dir.Close()
	}
	for err == nil {
		var names []string
		names, err = dir.Readdirnames(1024)
		for _, name := range names {
			if err := f(name); err != nil {
				return err
			}
		}
	}
	if err == io.EOF || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// exists reports false only if there is certainly nothing at path.
func exists(path string) bool { return unix.Lstat(path, new(unix.Stat_t)) != unix.ENOENT }
