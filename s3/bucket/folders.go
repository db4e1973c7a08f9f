package bucket

import (
	"errors"
	"io/fs"
	"syscall"
	"time"

	"github.com/versity/versitygw/s3err"

	"github.com/gofs/gofs/client/gofs"
)

// A folder is an object whose key ends in a slash: a directory with a record. It has no bytes and no versions.

// putFolder makes a directory an object.
func (b *Bucket) putFolder(key string, meta Meta, when Condition) (*Object, error) {
	if !meta.RetainUntil.IsZero() {
		return nil, errFolderLock()
	}
	for range mostTries {
		if err := b.markFolder(key, meta, when); err != nil && !errors.Is(err, gofs.ErrChanged) {
			return nil, err
		} else if err != nil {
			continue
		}
		// A deletion that has found the directory implied may have pruned it meanwhile.
		if o, _, err := b.look(key); o != nil || err != nil {
			return o, err
		}
	}
	return nil, errContended()
}

func errFolderLock() error {
	return refusal("InvalidRequest", "A key that ends in a slash is a directory, which cannot be locked.")
}

func (b *Bucket) markFolder(key string, meta Meta, when Condition) error {
	old, info, err := b.look(key)
	if err != nil {
		return err
	} else if err := when.check(old); err != nil {
		return err
	} else if info != nil && !info.IsDir() {
		return s3err.GetAPIError(s3err.ErrObjectParentIsFile)
	}
	d, err := b.createIn(b.tree, key, b.makeImplied, func(d *directory) error {
		set := d.handle.SetXattr
		if err := b.mayChange(key); err != nil {
			return err
		} else if old == nil && when != nil {
			set = d.handle.CreateXattr
		}
		return b.store(set, record{Mtime: time.Now(), Meta: meta})
	})
	if errors.Is(err, fs.ErrExist) {
		return gofs.ErrChanged
	} else if err != nil {
		return err
	}
	defer d.close()
	return d.sync()
}

// deleteFolder removes a directory if it is empty, and otherwise makes it cease to be an object.
func (b *Bucket) deleteFolder(key string, when Condition) error {
	old, info, err := b.look(key)
	if err != nil {
		return err
	} else if err := when.check(old); err != nil || info == nil || !info.IsDir() {
		return err
	}
	above, _ := split(key)
	if err := b.mayChange(above); err != nil {
		return err
	}
	if err = unlessGone(b.tree.Remove(key)); err == nil {
		err = b.syncParent(key)
		b.prune(above)
		return err
	} else if !errors.Is(err, syscall.ENOTEMPTY) {
		return err
	} else if old == nil {
		return nil
	}
	d, err := b.openDirectory(b.tree, key)
	if err != nil {
		return unlessGone(err)
	}
	defer d.close()
	if err := d.RemoveXattr(".", recordXattr); err != nil && !errors.Is(err, syscall.ENODATA) {
		return unlessGone(err)
	}
	err = d.sync()
	b.prune(key) // its last object may have been deleted meanwhile
	return err
}
