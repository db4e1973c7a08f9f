package bucket

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"syscall"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/versity/versitygw/s3err"

	"github.com/gofs/gofs/client/gofs"
)

// S3 locks a version, and lets later ones take its key. WORM lets no sealed file gain or lose a name. So the entry of a
// locked version in the history is a sealed copy, and the file under the key stays an ordinary one. The two share their
// blocks where the bricks' filesystem can. The bricks then refuse to delete the version, whoever asks.

// A Lock is a bucket's setting for object lock. New versions are retained for so long, unless their upload says.
type Lock struct {
	Days  int32 `json:"days,omitempty"`
	Years int32 `json:"years,omitempty"`
}

// until returns the end of the retention of a version that is made now, or zero. l may be nil.
func (l *Lock) until(now time.Time) time.Time {
	if l == nil || *l == (Lock{}) {
		return time.Time{}
	}
	return now.AddDate(int(l.Years), 0, int(l.Days))
}

// SetLock turns object lock on for good, or changes its default. The bucket has to keep versions.
func (b *Bucket) SetLock(l Lock) error {
	err := b.Configure(func(s *Settings) error {
		if s.Lock = &l; s.Versioning != types.BucketVersioningStatusEnabled {
			return s3err.GetAPIError(s3err.ErrObjectLockConfigurationNotAllowed)
		}
		return nil
	})
	if err != nil {
		return err
	}
	text, _ := json.Marshal(l) // it has only numbers
	if err := b.root.SetXattr(".", lockedXattr, text); err != nil {
		return err
	}
	return b.syncParent(stateName)
}

// lockedXattr, on the top of a bucket with object lock, is a copy of its Lock. Only root can change it. Otherwise the
// owner could hide the locked versions by renaming the state, and so would an "rm -rf" that leaves nothing but them.
const lockedXattr = "trusted.gofs.s3.locked"

// withLockFromTop returns settings that have no Lock, with the one in lockedXattr if there is any.
func (b *Bucket) withLockFromTop(s *Settings) (*Settings, error) {
	text, err := b.root.GetXattr(".", lockedXattr)
	if errors.Is(err, syscall.ENODATA) {
		return s, nil
	} else if err != nil {
		return nil, err
	} else if _, err := b.state(); errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: it has object lock, but %s in its directory is gone. If that was renamed, give "+
			"it its name back, and otherwise run setfattr -x %s on the directory", ErrDamaged, stateName, lockedXattr)
	}
	s.Versioning, s.Lock = types.BucketVersioningStatusEnabled, &Lock{}
	return s, json.Unmarshal(text, s.Lock)
}

// CheckLock returns an error that matches ErrDamaged if new versions are to be locked, and the volume cannot do that.
func (b *Bucket) CheckLock(s *Settings) error {
	if b.Locks || s.Lock.until(time.Now()).IsZero() {
		return nil
	}
	return fmt.Errorf("%w: it has a default retention, but features.worm-object-lock is off in its volume. Turn that "+
		"on, or put a configuration of object lock without a rule", ErrDamaged)
}

// SetVersioning enables or suspends it.
func (b *Bucket) SetVersioning(status types.BucketVersioningStatus) error {
	return b.Configure(func(s *Settings) error {
		if s.Versioning = status; s.Lock != nil && status != types.BucketVersioningStatusEnabled {
			return s3err.GetAPIError(s3err.ErrSuspendedVersioningNotAllowed)
		}
		return nil
	})
}

func errLocked() error { return s3err.GetAPIError(s3err.ErrObjectLocked) }

// retentionOf returns that of a version. A file under the key has none once it may differ from its sealed copy.
func (b *Bucket) retentionOf(o *Object) (r gofs.Retention, err error) {
	st, err := b.state()
	if err != nil {
		return r, err
	}
	sealed, _, err := lookIn(st.root, entryPath(o.Key, o.place), o.Key)
	if sealed == nil || sealed.ETag != o.ETag {
		return r, err
	}
	r, err = st.root.Retention(entryPath(o.Key, o.place))
	return r, unlessGone(err)
}

// Retain locks a version of a key until some time, or extends its lock. Nothing shortens one.
func (b *Bucket) Retain(key, version string, until time.Time) error {
	dir, _ := split(key)
	o, err := b.Get(key, version)
	if err != nil {
		return err
	}
	defer o.Close()
	if err := b.mayChange(dir); err != nil {
		return err
	} else if isDirKey(key) {
		return errFolderLock()
	} else if o.Retention.Until.After(roundUp(until)) {
		return errLocked()
	}
	return b.retain(o, until)
}

func roundUp(t time.Time) time.Time { return t.Add(time.Second - 1).Truncate(time.Second) }

// retain makes a version's entry a sealed copy unless it is one, and makes its retention last until some time.
func (b *Bucket) retain(o *OpenObject, until time.Time) error {
	st, err := b.stateForChange()
	if err != nil {
		return err
	} else if o.Retention.Until.IsZero() {
		if err := b.sealCopy(st, o); err != nil && !errors.Is(err, syscall.EROFS) { // which says that it is one
			return err
		}
	}
	entry, until := entryPath(o.Key, o.place), roundUp(until)
	f, err := st.root.Open(entry)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := f.Lock(gofs.Lock{Flock: true}); err != nil { // or the shorter of two extensions could come last
		return err
	}
	r, err := st.root.Retention(entry)
	isShort := func() bool { return err == nil && r.Until.Before(until) && until.After(time.Now()) }
	if isShort() {
		if err = f.Chtimes(until, time.Time{}); err == nil {
			r, err = st.root.Retention(entry)
		}
	}
	if isShort() {
		return s3err.APIError{Code: "InvalidBucketState", HTTPStatusCode: http.StatusConflict, Description: "The " +
			"object cannot be locked. Its volume needs the option features.worm-object-lock."}
	} else if err != nil {
		return err
	}
	return f.Sync()
}

// sealCopy makes a sealed copy of a version its entry. That is made in uploadsDir, where no user can reach it, and
// where the sweep finds it after a crash.
func (b *Bucket) sealCopy(st *Bucket, o *OpenObject) error {
	r := o.record()
	r.Sealed = true
	d, err := st.copyAsRoot(o, r, uploadsDir, gofs.LockedMark+rand.Text(), st.makePlain)
	if err != nil {
		return err
	}
	defer d.discard()
	if err := b.addEntry(o.Key, func(*directory) error {
		return st.root.Rename(uploadsDir+d.name, entryPath(o.Key, o.place))
	}); err != nil {
		return err
	}
	d.name = ""
	return d.file.Chmod(o.info.Mode().Perm() &^ 0o222)
}

// copyAsRoot returns a durable draft in dir with the record r, and with the bytes, owner and permissions of o. Its
// owner may write it.
func (b *Bucket) copyAsRoot(o *OpenObject, r record, dir, name string, mkdir func(string) error) (_ *draft, err error) {
	d := &draft{Bucket: b, key: o.Key, name: name}
	if d.dir, err = b.createIn(b.root, dir, mkdir, func(in *directory) (err error) {
		d.file, err = in.CreateBeside(name, 0o600, o.File)
		return err
	}); err != nil {
		return nil, err
	}
	if _, err = o.copyTo(d.file, 0, 0, o.Size, "", false); err == nil {
		err = cmp.Or(d.file.Chtimes(time.Time{}, o.Modified),
			d.file.Chown(int(statOf(o.info).Uid), int(statOf(o.info).Gid)), d.file.Chmod(o.info.Mode().Perm()|0o200),
			d.finish(&r))
	}
	if err != nil {
		d.discard()
		return nil, err
	}
	return d, nil
}

// unseal returns a draft with an ordinary copy of a sealed entry.
func (b *Bucket) unseal(key string, p place) (*draft, error) {
	st, err := b.state()
	if err != nil {
		return nil, err
	}
	o, err := openObject(st.root, entryPath(key, p), key)
	if o == nil {
		return nil, cmp.Or(err, gofs.ErrChanged)
	}
	defer o.Close()
	o.place, o.Version = p, p.version()
	dir, name := split(key)
	return b.copyAsRoot(o, o.record(), dir, draftName(name, rand.Text()), b.makeImplied)
}
