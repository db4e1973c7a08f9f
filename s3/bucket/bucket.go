package bucket

import (
	"errors"
	"io/fs"
	"path"
	"sync/atomic"
	"syscall"

	"github.com/gofs/gofs/client/gofs"
)

// A User is whose permissions apply to a request, and who owns the files that it creates.
type User struct {
	UID uint32 `json:"uid"`
	GID uint32 `json:"gid"`
}

// A Bucket is one user's view of a bucket. It is made for a request, and is safe for concurrent use.
type Bucket struct {
	// Locks says that the volume has features.worm-object-lock. The caller of Open sets it.
	Locks bool

	user User
	// tree is the bucket's directory for that user, and root the same for root.
	tree, root *gofs.Volume
	path       string // of the directory, from the volume's top
	memory     *Memory
	opened     *atomic.Pointer[Bucket] // see state
}

// Open returns the bucket in a directory of v, which has to be a connection to a whole volume. The error matches
// fs.ErrNotExist if there is no such directory.
func Open(v *gofs.Volume, dir string, user User, memory *Memory) (*Bucket, error) {
	root, err := v.As(0, 0).WithoutSymlinks().Sub(dir)
	if err != nil {
		return nil, err
	}
	b := &Bucket{root: root, path: dir, memory: memory, opened: &atomic.Pointer[Bucket]{}}
	if _, err := b.state(); unlessGone(err) != nil {
		return nil, err
	}
	return b.as(user), nil
}

func (b *Bucket) as(user User) *Bucket {
	other := *b
	other.user, other.tree = user, b.root.As(user.UID, user.GID)
	return &other
}

// Create makes the directory of a bucket unless it exists. Its missing parents belong to root.
func Create(v *gofs.Volume, dir string, owner User, memory *Memory) error {
	top := &Bucket{root: v.As(0, 0).WithoutSymlinks(), memory: memory}
	if err := top.root.MkdirAll(path.Dir(dir), 0o755); err != nil {
		return err
	}
	if err := top.makeOwned(dir[1:]+"/", 0o755, owner); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return top.syncPath(dir[1:] + "/")
}

// isGone reports whether err says that a name does not exist, or that an inode has just lost its last one.
func isGone(err error) bool { return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESTALE) }

// isNoObject is isGone, or says that a path leads through or to something that can be no object.
func isNoObject(err error) bool {
	return isGone(err) || errors.Is(err, syscall.ENOTDIR) || errors.Is(err, syscall.ELOOP) ||
		errors.Is(err, syscall.ENXIO)
}

func unlessGone(err error) error {
	if isGone(err) {
		return nil
	}
	return err
}

func statOf(info fs.FileInfo) *syscall.Stat_t { return info.Sys().(*syscall.Stat_t) }
