package bucket

import (
	"cmp"
	"crypto/rand"
	"errors"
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
	return b.Configure(func(s *Settings) error {
		if s.Lock = &l; s.Versioning != types.BucketVersioningStatusEnabled {
			return s3err.GetAPIError(s3err.ErrObjectLockConfigurationNotAllowed)
		}
		return nil
	})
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

func entryOf(o *Object) string { return versionsDir + historyOf(o.Key) + o.place.name() }

// retention returns that of a version.
func (b *Bucket) retention(o *Object) (gofs.Retention, error) {
	r, err := b.root.Retention(entryOf(o))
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
		return refusal("InvalidRequest", "A key that ends in a slash is a directory, which cannot be locked.")
	} else if o.Retention.Until.After(roundUp(until)) {
		return errLocked()
	}
	return b.retain(o, until)
}

func roundUp(t time.Time) time.Time { return t.Add(time.Second - 1).Truncate(time.Second) }

// retain makes a version's entry a sealed copy unless it is one, and makes its retention last until some time.
func (b *Bucket) retain(o *OpenObject, until time.Time) error {
	until = roundUp(until)
	if o.Retention.Until.IsZero() {
		if err := b.sealCopy(o); err != nil && !errors.Is(err, syscall.EROFS) { // which says that it is one
			return err
		}
	}
	f, err := b.root.Open(entryOf(o.Object))
	if err != nil {
		return err
	}
	defer f.Close()
	r, err := b.retention(o.Object)
	if err == nil && r.Until.Before(until) && until.After(time.Now()) {
		if err = f.Chtimes(until, time.Time{}); err == nil {
			r, err = b.retention(o.Object)
		}
	}
	if err != nil {
		return err
	} else if r.Until.Before(until) && until.After(time.Now()) {
		return s3err.APIError{Code: "InvalidBucketState", HTTPStatusCode: http.StatusConflict, Description: "The " +
			"object is stored, but not locked. Its volume needs the option features.worm-object-lock."}
	}
	return f.Sync()
}

// sealCopy makes a sealed copy of a version its entry. The copy is root's alone until it is out of the users' reach.
func (b *Bucket) sealCopy(o *OpenObject) error {
	d, err := b.copyAsRoot(o, gofs.LockedMark+rand.Text())
	if err != nil {
		return err
	}
	defer d.discard()
	if err := b.addEntry(o.Key, func(*directory) error {
		return b.root.Rename(d.dir.path+d.name, entryOf(o.Object))
	}); err != nil {
		return err
	}
	d.name = ""
	b.prune(d.dir.path)
	if err := giveTo(d.file, o.info); err != nil {
		return err
	}
	return d.file.Chmod(o.info.Mode().Perm() &^ 0o222)
}

// copyAsRoot returns a durable draft with a name, which is the same version as o, and which only root can use.
func (b *Bucket) copyAsRoot(o *OpenObject, name string) (_ *draft, err error) {
	dir, _ := split(o.Key)
	d := &draft{Bucket: b, key: o.Key, name: name}
	if d.dir, err = b.createIn(b.root, dir, b.makeImplied, func(in *directory) (err error) {
		d.file, err = in.CreateBeside(name, 0o600, o.File)
		return err
	}); err != nil {
		return nil, err
	}
	r := o.record()
	if r.Digest, err = o.copyTo(d.file, 0, 0, o.Size, "", false); o.Opaque {
		r.Digest = o.Digest
	}
	if err == nil {
		err = cmp.Or(d.file.Chtimes(time.Time{}, o.Modified), d.finish(&r))
	}
	if err != nil {
		d.discard()
		return nil, err
	}
	return d, nil
}

// giveTo gives a copy the owner and the permissions of its original, and lets the owner write.
func giveTo(f *gofs.File, original fs.FileInfo) error {
	if err := f.Chown(int(statOf(original).Uid), int(statOf(original).Gid)); err != nil {
		return err
	}
	return f.Chmod(original.Mode().Perm() | 0o200)
}

// unseal returns a draft with an ordinary copy of a sealed entry.
func (b *Bucket) unseal(key string, p place) (*draft, error) {
	o, err := openObject(b.root, versionsDir+historyOf(key)+p.name(), key)
	if o == nil {
		return nil, cmp.Or(err, gofs.ErrChanged)
	}
	defer o.Close()
	o.place, o.Version = p, p.version()
	_, name := split(key)
	d, err := b.copyAsRoot(o, draftName(name, rand.Text()))
	if err != nil {
		return nil, err
	} else if err := cmp.Or(giveTo(d.file, o.info), d.file.Sync()); err != nil {
		d.discard()
		return nil, err
	}
	return d, nil
}
