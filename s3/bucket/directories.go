package bucket

import (
	"cmp"
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/versity/versitygw/s3err"

	"github.com/gofs/gofs/client/gofs"
)

// S3 has no directories, so those that an upload has to make are marked as implied, and go with their last object.
// One that was made on a mount stays, since it may have permissions or a quota. So does one that is an object itself.
//
// Nothing is locked. An upload that finds its directory gone makes it again, and its draft then keeps it from going.
//
// In this package the path of a directory is "" for the top, and otherwise ends in a slash.

// impliedXattr marks an implied directory.
const impliedXattr = "user.gofs.s3.implied"

// A directory is one whose names are being changed.
type directory struct {
	*gofs.Volume // the tree below it
	bucket       *Bucket
	path         string
	// handle is open before the first change. Otherwise another request's sync could take the report of its loss.
	handle *gofs.File
}

// openDirectory opens a directory of v, which is the bucket's tree or root.
func (b *Bucket) openDirectory(v *gofs.Volume, dir string) (*directory, error) {
	sub, err := v.Sub("/" + dir)
	if err != nil {
		return nil, err
	}
	handle, err := sub.As(0, 0).OpenFile(".", os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	return &directory{sub, b, dir, handle}, nil
}

func (d *directory) close() { d.handle.Close() }

// sync makes the changes durable, and the path to the directory.
func (d *directory) sync() error {
	err := d.handle.Sync()
	if isGone(err) && d.path != "" { // it has been pruned, which is durable only with its parent
		return d.bucket.syncParent(d.path)
	} else if err != nil {
		return err
	}
	return d.bucket.syncPath(d.path)
}

// syncPath is syncName for a directory and those above it.
func (b *Bucket) syncPath(dir string) (err error) {
	for ; err == nil && dir != ""; dir, _ = split(dir) {
		err = b.syncName(dir)
	}
	return err
}

// syncName makes a directory's name durable. It may be new, and whoever has made it may never sync it.
func (b *Bucket) syncName(dir string) error {
	info, err := b.root.Lstat(dir)
	if isNoObject(err) {
		return b.syncParent(dir)
	} else if err != nil || b.memory.durable.Contains(inodeOf(info)) {
		return err
	}
	if err = b.syncParent(dir); err == nil {
		b.memory.durable.Add(inodeOf(info), struct{}{})
	}
	return err
}

// syncParent syncs the nearest directory above dir that exists.
func (b *Bucket) syncParent(dir string) error {
	above, _ := split(dir)
	parent, err := b.openDirectory(b.root, above)
	if err == nil {
		err = parent.handle.Sync()
		parent.close()
	}
	if isNoObject(err) && above != "" {
		return b.syncParent(above)
	}
	return err
}

// createIn opens a directory of v, and has create make a name in it. If the directory does not exist, or goes
// meanwhile, it has mkdir make what is missing of it, and starts again. The caller closes the directory.
func (b *Bucket) createIn(v *gofs.Volume, dir string, mkdir func(dir string) error,
	create func(*directory) error) (*directory, error) {
	for range mostTries {
		d, err := b.openDirectory(v, dir)
		if err == nil {
			if err = create(d); err == nil {
				return d, nil
			}
			d.close()
		}
		if isGone(err) && dir != "" {
			err = unlessGone(makeAll(dir, mkdir))
		}
		if err != nil {
			return nil, explainPath(err)
		}
	}
	return nil, errContended()
}

func makeAll(dir string, mkdir func(dir string) error) error {
	err := mkdir(dir)
	if above, _ := split(dir); isGone(err) && above != "" {
		if err = makeAll(above, mkdir); err == nil {
			err = mkdir(dir)
		}
	}
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	return err
}

// makeImplied makes a directory for the user's object.
func (b *Bucket) makeImplied(dir string) error {
	if err := b.tree.Mkdir(dir, 0o777); err != nil {
		return err
	}
	return b.root.SetXattr(dir, impliedXattr, []byte("1"))
}

// makeOwned makes a directory for a user. It gets its name only after the chown, so that no crash leaves it root's.
func (b *Bucket) makeOwned(dir string, perm fs.FileMode, owner User) error {
	above, name := split(dir)
	draft := above + draftName(name, rand.Text())
	if err := b.root.Mkdir(draft, perm); err != nil {
		return err
	}
	defer b.root.Remove(draft)
	f, err := b.root.Open(draft)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.ScanDir(1); err != io.EOF { // the parent's owner has put something of root's in its place
		return cmp.Or(err, fs.ErrPermission)
	} else if err := f.Chown(int(owner.UID), int(owner.GID)); err != nil {
		return err
	} else if err := b.root.RenameOver(draft, above+name, nil); !errors.Is(err, gofs.ErrChanged) {
		return err
	}
	return fs.ErrExist
}

// explainPath turns the error of a path at which no object can be created into S3's.
func explainPath(err error) error {
	switch {
	case errors.Is(err, syscall.ENOTDIR):
		return s3err.GetAPIError(s3err.ErrObjectParentIsFile)
	case errors.Is(err, syscall.ELOOP):
		return refusal("InvalidArgument", "The key leads through a symbolic link, and those are not followed.")
	}
	return err
}

// prune removes a directory and its parents as far as they are implied and empty. What it fails to remove is left to
// the sweep.
func (b *Bucket) prune(dir string) {
	for ; dir != "" && !b.isOccupied(dir); dir, _ = split(dir) {
		names, err := b.root.ListXattr(dir)
		if err != nil || !slices.Contains(names, impliedXattr) || slices.Contains(names, recordXattr) ||
			b.root.Remove(dir) != nil {
			return
		}
	}
}

// isOccupied reports whether a directory is known to have a name in it. An rmdir that fails would cost each deletion as
// much again, since it takes locks on all bricks. So one name is remembered, and usually looking that up is enough.
func (b *Bucket) isOccupied(dir string) bool {
	at := b.path + "/" + dir // if another volume has that too, the name is merely not found
	if name, ok := b.memory.occupants.Get(at); ok {
		if _, err := b.root.Lstat(dir + name); err == nil {
			return true
		}
	}
	f, err := b.root.Open(dir)
	if err != nil {
		return false
	}
	defer f.Close()
	entries, _ := f.ScanDir(256)
	if len(entries) > 0 { // clients delete in the order of the keys
		last := slices.MaxFunc(entries, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
		b.memory.occupants.Add(at, last.Name())
	}
	return len(entries) > 0
}

// mayChange returns nil if the user may create and remove the names in a directory, or could make it.
func (b *Bucket) mayChange(dir string) error {
	err := b.tree.Access("/"+dir, toWrite|toSearch)
	if above, _ := split(dir); isNoObject(err) && dir != "" {
		return b.mayChange(above)
	}
	return err
}
