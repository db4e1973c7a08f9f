package index

import (
	"path/filepath"

	"golang.org/x/sys/unix"
)

// A lazyDir is a directory of links that GlusterFS does not have. A brick from GlusterFS could not start on a full
// disk, so the directory is made with its first link. The owner's lock serialises calls.
type lazyDir struct {
	path, uuid string
	base       *base // nil: the directory is not open
}

// read calls f with each name in the directory, if that is there. After an error the directory is closed.
func (d *lazyDir) read(f func(name string)) error {
	if unix.Access(d.path, unix.F_OK) == unix.ENOENT {
		return nil
	}
	if err := d.open(); err != nil {
		return err
	}
	err := d.base.each(f)
	if err != nil {
		d.close()
	}
	return err
}

// open opens the directory, unless that was done before.
func (d *lazyDir) open() error {
	if d.base != nil {
		return nil
	}
	b := &base{}
	if err := b.open(d.path, filepath.Base(d.path)+"-", d.uuid); err != nil {
		return err
	}
	d.base = b
	return nil
}

func (d *lazyDir) close() {
	if d.base != nil {
		unix.Close(d.base.dir)
	}
}

// add makes a link, unless it is there.
func (d *lazyDir) add(name string) error {
	if err := d.open(); err != nil {
		return err
	}
	if err := d.base.link(d.base.dir, name); err != unix.EEXIST {
		return err
	}
	return nil
}

// remove removes a link, if it is there.
func (d *lazyDir) remove(name string) error {
	if d.base == nil {
		return nil
	}
	if err := remove(d.base.dir, name); err != unix.ENOENT {
		return err
	}
	return nil
}
