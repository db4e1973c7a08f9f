package bricks

import (
	"context"
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/pkg/xattr"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

// LookTime is how long a node may look at all that its bricks hold.
const LookTime = 100 * time.Second

// fewNames is how many files are named of those that are left.
const fewNames = 10

// left answers mgmt.MemberLeft: it names some files that bricks still hold; linkto files are none. A new file would be
// lost, too, if it came before clients have forgotten the brick. So directories count that still have a range here.
func (b *Bricks) left(ctx context.Context, q *mgmt.LeftReq) ([]string, error) {
	out := []string{}
	err := b.eachEntry(ctx, q, func(brick *store.Brick, path string, d fs.DirEntry) error {
		name := brick.Host + ":" + filepath.Join(brick.Path, path)
		switch {
		case d.IsDir() && strings.HasPrefix(d.Name(), fop.HiddenPrefix):
		case d.IsDir() && hasRange(brick.Path, path):
			out = append(out, "new files in "+name)
		case !d.IsDir() && !isLinkto(brick.Path, path, d):
			out = append(out, name)
		}
		if len(out) >= fewNames {
			return fs.SkipAll
		}
		return nil
	})
	return out, err
}

// errManyFiles is the error of a look that took too long.
var errManyFiles = mgmt.Errorf("the bricks have too many files to scan within %v; try again, as the next scan will "+
	"benefit from the cache", LookTime)

// size answers mgmt.MemberSize. A file with several names is counted once for each brick. What takes too long is not
// counted.
func (b *Bricks) size(ctx context.Context, q *mgmt.LeftReq) (map[string]uint64, error) {
	out := map[string]uint64{}
	type inode struct {
		brick string
		ino   uint64
	}
	seen := map[inode]bool{}
	err := b.eachEntry(ctx, q, func(brick *store.Brick, _ string, d fs.DirEntry) error {
		if d.IsDir() {
			return nil
		}
		info, err := d.Info()
		if err != nil {
			return nil // removed just now
		}
		st := info.Sys().(*syscall.Stat_t)
		if st.Nlink > 2 { // the brick itself has one name of each file in .glusterfs
			if seen[inode{brick.ID, st.Ino}] {
				return nil
			}
			seen[inode{brick.ID, st.Ino}] = true
		}
		out[brick.ID] += uint64(st.Blocks) * 512
		return nil
	})
	if errors.Is(err, errManyFiles) {
		err = nil
	}
	return out, err
}

// directory answers mgmt.MemberDirectory. A sole directory is on the bricks of one set only.
func (b *Bricks) directory(_ context.Context, q *mgmt.DirectoryReq) (bool, error) {
	v, err := b.pool.Volume(q.Volume)
	if err != nil {
		return false, err
	}
	for _, brick := range v.Bricks {
		if brick.Node != b.pool.Self() || CheckRoot(v, brick.Host, brick.Path) != nil {
			continue
		}
		if hasDirectory(brick.Path, q.Path) {
			return true, nil
		}
	}
	return false, nil
}

// hasDirectory tells whether a walk gets to the directory at path on a brick. It follows no symbolic link, and does not
// see .glusterfs: a job for such a path would end with nothing done.
func hasDirectory(brick, path string) bool {
	root, err := os.OpenRoot(brick)
	if err != nil {
		return false
	}
	defer root.Close()
	for path = filepath.Clean("/" + path); path != "/"; path = filepath.Dir(path) {
		if info, err := root.Lstat(path[1:]); err != nil || !info.IsDir() || path == "/.glusterfs" {
			return false
		}
	}
	return true
}

// eachEntry calls f for all files and directories on this node's bricks that q names. The path is below the brick.
func (b *Bricks) eachEntry(
	ctx context.Context, q *mgmt.LeftReq, f func(brick *store.Brick, path string, d fs.DirEntry) error) error {

	ctx, cancel := context.WithTimeout(ctx, LookTime*9/10)
	defer cancel()
	v, err := b.pool.Volume(q.Volume)
	if err != nil {
		return err
	}
	for i := range v.Bricks {
		brick := &v.Bricks[i]
		if brick.Node != b.pool.Self() || !slices.Contains(q.Bricks, brick.ID) {
			continue
		}
		if err := CheckRoot(v, brick.Host, brick.Path); err != nil {
			return err
		}
		// os.DirFS would refuse a name that is not UTF-8. The slash follows a root that is a symbolic link.
		err := filepath.WalkDir(brick.Path+"/", func(whole string, d fs.DirEntry, err error) error {
			path, _ := filepath.Rel(brick.Path, whole)
			switch {
			case ctx.Err() != nil:
				return errManyFiles
			case errors.Is(err, fs.ErrNotExist):
				return nil
			case err != nil:
				return mgmt.Errorf("Cannot scan %s, reason: %s", filepath.Join(brick.Path, path), reason(err))
			case path == fop.HiddenDir:
				return fs.SkipDir
			}
			return f(brick, path, d)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// hasRange tells whether clients create files in this copy of a directory.
func hasRange(root, path string) bool {
	v, err := xattr.LGet(filepath.Join(root, path), fop.LayoutXattr)
	return err == nil && len(v) == 16 && binary.BigEndian.Uint64(v[8:]) != 0
}

// isLinkto tells whether a name on a brick is a linkto file: one with mode 01000 and the attribute.
func isLinkto(root, path string, d fs.DirEntry) bool {
	info, err := d.Info()
	if errors.Is(err, fs.ErrNotExist) {
		return true // it is gone
	}
	if err != nil || info.Mode() != fs.ModeSticky {
		return false
	}
	_, err = xattr.LGet(filepath.Join(root, path), fop.LinktoXattr)
	return err == nil
}
