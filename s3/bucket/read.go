package bucket

import (
	"errors"
	"io/fs"
	"os"
	"strings"
	"syscall"

	"github.com/versity/versitygw/s3err"

	"github.com/gofs/gofs/client/gofs"
)

// The arguments of Volume.Access.
const toRead, toWrite, toSearch = 4, 2, 1

// An OpenObject stays what it is, even if its key is replaced or deleted.
type OpenObject struct {
	*Object
	File *gofs.File
}

// Close releases the object.
func (o *OpenObject) Close() error { return o.File.Close() }

// Get opens a version of a key, or the current one if version is "". If that is a delete marker, it is returned
// along with the error, and has no File.
func (b *Bucket) Get(key, version string) (*OpenObject, error) {
	if b.checkKey(key) != nil {
		return nil, s3err.GetAPIError(s3err.ErrNoSuchKey)
	}
	s, err := b.Settings()
	if err != nil {
		return nil, err
	}
	o, err := b.get(key, version, s)
	if err == nil && s.Lock != nil && !isDirKey(key) {
		if o.Retention, err = b.retentionOf(o.Object); err != nil {
			o.Close()
			return nil, err
		}
	}
	return o, err
}

func (b *Bucket) get(key, version string, s *Settings) (*OpenObject, error) {
	if version != "" && s.Lock != nil && !isDirKey(key) { // a mount can change the current file, but no sealed copy
		if err := b.tree.Access(key, toRead); errors.Is(err, fs.ErrPermission) {
			return nil, err
		} else if o, err := b.getEarlier(key, version, nil); !errors.Is(err,
			s3err.GetAPIError(s3err.ErrNoSuchVersion)) {
			return o, err
		}
	}
	o, err := openObject(b.tree, key, key)
	if o != nil {
		o.Latest = true
		s.presents(o.Object)
	}
	if err != nil || o != nil && (version == "" || version == o.Version) {
		return o, err
	}
	var current *Object
	if o != nil {
		current = o.Object
		o.Close()
	}
	if s.Versioning != "" && !isDirKey(key) {
		return b.getEarlier(key, version, current)
	}
	return nil, errNoSuch(key, version)
}

func errNoSuch(key, version string) error {
	if version == "" {
		return s3err.GetAPIError(s3err.ErrNoSuchKey)
	}
	return s3err.GetNoSuchVersionErr(key, version)
}

// openObject opens the file with a name in v as a version of key. Both results are nil if that is no object.
func openObject(v *gofs.Volume, name, key string) (*OpenObject, error) {
	for range mostTries {
		f, err := v.OpenFile(name, os.O_RDONLY|syscall.O_NOFOLLOW, 0)
		if isNoObject(err) {
			return nil, nil
		} else if err != nil {
			return nil, err
		}
		info, stored, err := f.StatXattr(recordXattr)
		if err == nil {
			if o := describe(key, info, stored); o != nil {
				return &OpenObject{o, f}, nil
			}
		}
		if f.Close(); !errors.Is(err, syscall.ESTALE) {
			return nil, err
		}
	}
	return nil, errContended()
}

// look is lookIn for the current object of a key. That has its true version even if the user cannot read its record.
func (b *Bucket) look(key string) (*Object, fs.FileInfo, error) {
	o, info, err := lookIn(b.tree, key, key)
	if o == nil || o.recorded || isDirKey(key) || !errors.Is(b.tree.Access(key, toRead), fs.ErrPermission) {
		return o, info, err
	}
	whole, info, err := lookIn(b.root, key, key)
	if whole == nil {
		return nil, info, err
	}
	o = describe(key, info, nil)
	o.place, o.Version = whole.place, whole.Version
	return o, info, nil
}

// lookIn describes the file with a name in v as a version of key. The object is nil if the file is none, and the info
// too if there is no file.
func lookIn(v *gofs.Volume, name, key string) (*Object, fs.FileInfo, error) {
	info, stored, err := v.LstatXattr(strings.TrimSuffix(name, "/"), recordXattr)
	if isNoObject(err) {
		return nil, nil, nil
	} else if err != nil {
		return nil, nil, err
	}
	return describe(key, info, stored), info, nil
}

// SetTags replaces the tags of a version of a key, and leaves its ETag as it is.
func (b *Bucket) SetTags(key, version string, tags map[string]string) error {
	o, err := b.Get(key, version)
	if err != nil {
		return err
	}
	defer o.Close()
	if was := (place{position: o.was}); isPosition(o.was) { // the new record will not show that any more
		if _, err := b.entry(key, was); err == nil {
			b.refile(o.Object, was)
		}
	}
	r := o.record()
	if r.Tags = tags; !o.Retention.Until.IsZero() { // its sealed copy would keep the old ones
		return errLocked()
	} else if err := b.store(o.File.SetXattr, r); err != nil {
		return err
	}
	return o.File.Sync()
}
