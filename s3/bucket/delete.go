package bucket

import (
	"cmp"
	"errors"
	"io/fs"
	"slices"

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
	for range mostTries {
		var done Deletion
		s, err := b.Settings()
		switch {
		case err != nil:
			return Deletion{}, err
		case (s.Versioning == "" || isDirKey(key)) && version != "" && version != nullVersion:
			return Deletion{Version: version}, nil
		case isDirKey(key):
			return Deletion{Version: version}, b.deleteFolder(key, when)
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
	current, _, err := b.look(key)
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
	} else if s, err := b.Settings(); err != nil || s.Versioning != "" { // the object may be from after that change
		return cmp.Or(err, gofs.ErrChanged)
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
	} else if err := cmp.Or(b.mayChange(dir), b.mayDropNull(key, s)); err != nil {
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
	current, _, err := b.look(key)
	if err != nil {
		return done, err
	} else if err := b.mayChange(dir); err != nil {
		return done, err
	}
	places, err := b.around(key, version, current)
	if err != nil {
		return done, err
	} else if current != nil && current.Version == version {
		if err := cmp.Or(when.check(current), b.mayDestroy(dir, current.info)); err != nil {
			return done, err
		}
		return done, b.deleteCurrent(current, places)
	}
	i := slices.IndexFunc(places, func(p place) bool { return p.version() == version })
	if i < 0 {
		return done, nil
	} else if done.Marker = places[i].marker; done.Marker {
		return done, b.deleteMarker(key, places, i, current == nil)
	} else if info, err := b.entry(key, places[i]); err != nil && !isGone(err) {
		return done, err
	} else if err == nil {
		if err := b.mayDestroyEarlier(dir, info); err != nil {
			return done, err
		} else if err := b.dropEntry(key, places[i]); err != nil {
			return done, err
		}
	}
	// Another request may have restored it meanwhile.
	if now, _, err := b.look(key); err != nil {
		return done, err
	} else if now != nil && now.Version == version {
		return done, gofs.ErrChanged
	}
	return done, nil
}

// mayDestroy follows mayChange for a version that is to go for good. If its directory is sticky, or has gone and so
// says nothing, only the file's owner may do that.
func (b *Bucket) mayDestroy(dir string, file fs.FileInfo) error {
	if b.user.UID == 0 || b.user.UID == statOf(file).Uid {
		return nil
	}
	info, err := b.root.Lstat("/" + dir)
	if isNoObject(err) || err == nil && info.Mode()&fs.ModeSticky != 0 && statOf(info).Uid != b.user.UID {
		return fs.ErrPermission
	}
	return err
}

// mayDestroyEarlier is mayDestroy for an entry of a history. The user may have made its directory anew since, so the
// mirror of the old one has to agree.
func (b *Bucket) mayDestroyEarlier(dir string, file fs.FileInfo) error {
	if err := b.mayDestroy(dir, file); err != nil || dir == "" || b.user.UID == statOf(file).Uid {
		return err
	}
	v, err := b.versions()
	if err == nil {
		err = v.Access(dir, toWrite|toSearch)
	}
	return unlessGone(err)
}

// mayDropNull returns nil if the user may destroy a key's earlier "null" version, or if the settings keep that.
func (b *Bucket) mayDropNull(key string, s *Settings) error {
	if s.Versioning != types.BucketVersioningStatusSuspended {
		return nil
	}
	dir, _ := split(key)
	places, err := b.entries(key)
	for _, p := range places {
		if err == nil && p.null && !p.marker {
			var info fs.FileInfo
			if info, err = b.entry(key, p); err == nil {
				err = b.mayDestroyEarlier(dir, info)
			}
			err = unlessGone(err)
		}
	}
	return err
}

// deleteMarker removes the one at index i of a key's earlier versions. What it has hidden comes back first, so that a
// request which is repeated after a crash finds the marker again.
func (b *Bucket) deleteMarker(key string, places []place, i int, isDeleted bool) error {
	if isDeleted && i == 0 && len(places) > 1 && !places[1].marker {
		if err := b.restore(key, places[1], nil); err != nil || places[0].isImplied() {
			return err
		}
	}
	if err := b.dropEntry(key, places[i]); err != nil {
		return err
	} else if isDeleted && !slices.ContainsFunc(places[:i], func(p place) bool { return !p.marker }) {
		return b.restoreUnlessDeleted(key) // another request may have removed the other markers meanwhile
	}
	return nil
}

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
