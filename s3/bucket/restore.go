package bucket

import (
	"cmp"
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
	st, err := b.state()
	if err != nil {
		return nil, err
	}
	dir, name := split(key)
	d := &draft{Bucket: b, key: key, name: draftName(name, rand.Text())}
	d.dir, err = b.createIn(b.root, dir, b.makeImplied, func(in *directory) error {
		o, _, err := lookIn(st.root, entryPath(key, p), key)
		if o == nil || b.refile(o, p) {
			return cmp.Or(err, gofs.ErrChanged)
		}
		return in.LinkSame(o.info, d.name)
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
