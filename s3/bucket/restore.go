package bucket

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"syscall"

	"github.com/gofs/gofs/client/gofs"
)

// restore gives a version from the history the key's name, in place of the file replaced or of none. It stays in the
// history, since an upload that is about to replace it may have found it there.
func (b *Bucket) restore(key string, p place, replaced fs.FileInfo) error {
	d, err := b.linkEntry(key, p)
	if errors.Is(err, syscall.EROFS) {
		d, err = b.unseal(key, p)
	}
	if err != nil {
		return err
	}
	defer d.discard()
	_, name := split(key)
	if err := d.dir.As(b.user.UID, b.user.GID).RenameOver(d.name, name, replaced); err != nil {
		return explainName(err)
	}
	d.name = ""
	if err := d.dir.sync(); err != nil {
		return err
	}
	if _, err := b.entry(key, p); !isGone(err) {
		return err
	}
	_, err = b.Delete(key, p.version(), nil) // another request has deleted that version meanwhile
	return err
}

// linkEntry returns a draft that is a link to an entry of a key's history. It is not open.
func (b *Bucket) linkEntry(key string, p place) (*draft, error) {
	dir, name := split(key)
	d := &draft{Bucket: b, key: key, name: draftName(name, rand.Text())}
	var err error
	d.dir, err = b.createIn(b.root, dir, b.makeImplied, func(in *directory) error {
		info, err := b.entry(key, p)
		if isGone(err) {
			return gofs.ErrChanged
		} else if err != nil {
			return err
		}
		return in.LinkSame(info, d.name)
	})
	return d, err
}

// restoreUnlessDeleted makes the newest entry of a key's history current, unless it is a marker or the key has a file.
func (b *Bucket) restoreUnlessDeleted(key string) error {
	for range mostTries {
		_, file, err := b.look(key)
		if err != nil || file != nil {
			return err
		}
		places, err := b.entries(key)
		if err != nil || len(places) == 0 || places[0].marker {
			return err
		} else if err := b.restore(key, places[0], nil); !errors.Is(err, gofs.ErrChanged) {
			return err
		}
	}
	return errContended()
}
