package bucket

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"

	"github.com/gofs/gofs/client/gofs"
)

// A bucket's state is all but its current objects. It is in the directory stateName, which belongs to root, and which
// nobody else may enter. Root acts on what it finds there, and the bucket's owner can rename it at any moment. So it is
// opened once for a request, checked, and then never reached through its name.

// ErrDamaged matches the error for a bucket that needs its administrator. The error says why, also to clients.
var ErrDamaged = errors.New("the bucket cannot be used")

// state returns the bucket's state as a tree of its own, for root. The error matches fs.ErrNotExist if it has none,
// which is so until the first change through S3.
func (b *Bucket) state() (*Bucket, error) {
	if st := b.opened.Load(); st != nil {
		return st, nil
	}
	v, err := b.root.Sub(stateName)
	var info fs.FileInfo
	if err == nil {
		info, err = v.Stat(".")
	}
	if err != nil && (isGone(err) || !isNoObject(err)) {
		return nil, err
	} else if err != nil || statOf(info).Uid != 0 || info.Mode()&0o077 != 0 {
		return nil, fmt.Errorf("%w: %s in its directory is not root's alone. If you trust what is in it, run "+
			"chown -R root and chmod 700 on it, and otherwise remove it", ErrDamaged, stateName)
	}
	b.opened.Store(&Bucket{tree: v, root: v, memory: b.memory})
	return b.opened.Load(), nil
}

// stateForChange is state, and durably makes it if there is none. Only a bucket that has one is swept.
func (b *Bucket) stateForChange() (*Bucket, error) {
	st, err := b.state()
	if errors.Is(err, fs.ErrNotExist) {
		if _, err := b.withLockFromTop(&Settings{}); err != nil {
			return nil, err
		} else if err := b.root.Mkdir(stateName, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
			return nil, err
		}
		st, err = b.state()
	}
	if err != nil {
		return nil, err
	}
	return st, b.syncName(stateName + "/")
}

// makePlain makes a directory of the state.
func (b *Bucket) makePlain(dir string) error { return b.root.Mkdir(dir, 0o755) }

// saveState durably writes a value as JSON to a file of the state, in place of the file replaced or of none.
func (b *Bucket) saveState(dir, name string, value any, replaced fs.FileInfo) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	st, err := b.stateForChange()
	if err != nil {
		return err
	}
	var f *gofs.File
	draft := stateDraftName()
	d, err := st.createIn(st.root, dir, st.makePlain, func(d *directory) (err error) {
		f, err = d.Create(draft)
		return err
	})
	if err != nil {
		return err
	}
	defer d.close()
	defer f.Close()
	if _, err = f.Write(text); err == nil {
		err = f.Sync()
	}
	if err == nil {
		err = d.RenameOver(draft, name, replaced)
	}
	if err != nil {
		d.Remove(draft)
		return err
	}
	return d.sync()
}
