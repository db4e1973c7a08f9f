package bucket

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"slices"
	"syscall"

	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/gofs/gofs/client/gofs"
)

// A Deletion says what Delete has done in a bucket with versions.
type Deletion struct {
	Version string // that it has removed, or that of the marker which it has added
	Marker  bool   // that version is a delete marker
}

// Delete removes a version of a key for good. If version is "", it removes the current object, which a bucket with
// versions keeps behind a marker. What does not exist is no error, unless the condition makes it one.
func (b *Bucket) Delete(key, version string, when Condition) (Deletion, error) {
	if b.checkKey(key) != nil {
		return Deletion{}, when.check(nil)
	}
	s, err := b.Settings()
	switch {
	case err != nil:
		return Deletion{}, err
	case (s.Versioning == "" || isDirKey(key)) && version != "" && version != nullVersion:
		return Deletion{Version: version}, nil
	case isDirKey(key):
		return Deletion{Version: version}, b.deleteDirectory(key, when)
	}
	for range mostTries {
		var done Deletion
		switch {
		case s.Versioning == "":
			done, err = Deletion{Version: version}, b.deleteOnly(key, when)
		case version == "":
			done, err = b.hide(key, s, when)
		default:
			done, err = b.deleteVersion(key, version, when)
		}
		if !errors.Is(err, gofs.ErrChanged) {
			return done, err
		}
	}
	return Deletion{}, errContended()
}

// toDelete returns the current object of a key, if it meets the condition. It is nil if there is none.
func (b *Bucket) toDelete(key string, when Condition) (*Object, error) {
	current, _, err := look(b.tree, key, key)
	if err != nil {
		return nil, err
	}
	return current, when.check(current)
}

// deleteOnly deletes in a bucket without versions. Like the other attempts it may fail with gofs.ErrChanged.
func (b *Bucket) deleteOnly(key string, when Condition) error {
	current, err := b.toDelete(key, when)
	if err != nil {
		return err
	} else if current == nil {
		return b.syncParent(key) // this may repeat a request whose server has died before its sync
	}
	return b.unlink(current)
}

// unlink durably takes its name from a current object.
func (b *Bucket) unlink(o *Object) error {
	dir, name := split(o.Key)
	d, err := b.openDirectory(b.tree, dir)
	if isNoObject(err) {
		return gofs.ErrChanged
	} else if err != nil {
		return err
	}
	defer d.close()
	if err := d.RemoveSame(name, o.info); isGone(err) {
		return gofs.ErrChanged
	} else if err != nil {
		return err
	}
	err = d.sync()
	b.prune(dir)
	return err
}

// hide makes a delete marker the latest version of a key. The marker comes before the unlink, so that no listing
// shows an implied one in between.
func (b *Bucket) hide(key string, s *Settings, when Condition) (Deletion, error) {
	dir, _ := split(key)
	current, err := b.toDelete(key, when)
	if err != nil {
		return Deletion{}, err
	} else if err := b.mayChange(dir); err != nil {
		return Deletion{}, err
	}
	last, err := b.lastPosition(key, current)
	marker := place{position: positionAfter(last), marker: true,
		null: s.Versioning == types.BucketVersioningStatusSuspended}
	if err == nil && s.keeps(current) {
		err = b.keep(current)
	}
	if err == nil {
		err = b.addMarker(key, marker)
	}
	if err == nil && current != nil {
		if err = b.unlink(current); errors.Is(err, gofs.ErrChanged) || errors.Is(err, fs.ErrPermission) {
			b.dropEntry(key, marker)
		}
	}
	if err == nil && marker.null {
		err = b.dropNull(key, marker)
	}
	return Deletion{marker.version(), true}, err
}

// deleteVersion removes one version of a key. If that is the latest, the one before it takes its place.
func (b *Bucket) deleteVersion(key, version string, when Condition) (Deletion, error) {
	dir, _ := split(key)
	done := Deletion{Version: version}
	current, _, err := look(b.tree, key, key)
	if err != nil {
		return done, err
	} else if err := b.mayChange(dir); err != nil {
		return done, err
	}
	places, err := b.earlier(key, current)
	if err != nil {
		return done, err
	} else if current != nil && current.Version == version {
		if err := when.check(current); err != nil {
			return done, err
		}
		return done, b.deleteCurrent(current, places)
	}
	i := slices.IndexFunc(places, func(p place) bool { return p.version() == version })
	if i < 0 {
		return done, nil
	}
	if done.Marker = places[i].marker; !places[i].isImplied() {
		if err := b.dropEntry(key, places[i]); err != nil {
			return done, err
		}
	}
	if current == nil && done.Marker && !slices.ContainsFunc(places[:i], isData) {
		return done, b.restoreUnlessDeleted(key)
	}
	// Another request may have restored it meanwhile.
	if now, _, err := look(b.tree, key, key); err != nil {
		return done, err
	} else if now != nil && now.Version == version {
		return done, gofs.ErrChanged
	}
	return done, nil
}

func isData(p place) bool { return !p.marker }

// deleteCurrent removes a current object for good. earlier are the key's other versions.
func (b *Bucket) deleteCurrent(current *Object, earlier []place) error {
	err := b.dropEntry(current.Key, current.place)
	if err == nil && len(earlier) > 0 && !earlier[0].marker {
		err = b.restore(current.Key, earlier[0], current.info)
	} else if err == nil {
		err = b.unlink(current)
	}
	if err != nil {
		return err
	}
	return b.dropEntry(current.Key, current.place) // an upload may have kept it meanwhile
}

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
	if _, err := b.root.Lstat(versionsDir + historyOf(key) + p.name()); !isGone(err) {
		return err
	}
	_, err = b.Delete(key, p.version(), nil) // another request has deleted that version meanwhile
	return err
}

// linkEntry returns a draft that is a link to an entry of a key's history. It is not open.
func (b *Bucket) linkEntry(key string, p place) (*draft, error) {
	entry := versionsDir + historyOf(key) + p.name()
	dir, name := split(key)
	d := &draft{Bucket: b, key: key, name: draftName(name, rand.Text())}
	var err error
	d.dir, err = b.createIn(b.root, dir, b.makeImplied, func(in *directory) error {
		info, err := b.root.Lstat(entry)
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
		_, file, err := look(b.tree, key, key)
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
