package bucket

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/versity/versitygw/s3err"

	"github.com/gofs/gofs/client/gofs"
)

// mostTries bounds how often a request starts again because others have changed its key, or removed its directory.
const mostTries = 100

// A Condition returns an error unless a change may be made to a key with this current object, which is nil if there is
// none. It may be called several times. A nil Condition always holds.
type Condition func(current *Object) error

func (c Condition) check(current *Object) error {
	if c == nil {
		return nil
	}
	return c(current)
}

// Put stores an object, and describes it.
func (b *Bucket) Put(key string, body Body, meta Meta, when Condition) (*Object, error) {
	if err := b.checkKey(key); err != nil {
		return nil, err
	}
	if isDirKey(key) {
		if body.Size != 0 {
			return nil, s3err.GetAPIError(s3err.ErrDirectoryObjectContainsData)
		} else if _, err := body.copyTo(io.Discard); err != nil {
			return nil, err
		}
		return b.putFolder(key, meta, when)
	}
	if body.Size > pieceBytes { // spare the client an upload that is bound to fail
		if _, _, err := b.toReplace(key, when); err != nil {
			return nil, err
		}
	}
	d, err := b.newDraft(key, rand.Text(), nil)
	if err != nil {
		return nil, err
	}
	defer d.discard()
	digest, err := body.copyTo(d.file)
	if err != nil {
		return nil, err
	}
	size, err := d.file.Seek(0, io.SeekCurrent)
	if err != nil {
		return nil, err
	}
	return d.publish(record{Size: size, Digest: digest, Meta: meta}, when)
}

// Copy stores a copy of src, which may be in another bucket. Within a volume the bricks do the copying, and share the
// blocks if their filesystem can. The copy has a checksum of algorithm, or else the one that src has.
func (b *Bucket) Copy(key string, src *OpenObject, algorithm types.ChecksumAlgorithm, meta Meta,
	when Condition) (*Object, error) {
	if isDirKey(key) || isDirKey(src.Key) {
		return b.Put(key, src.body(0, src.Size, algorithm), meta, when)
	} else if err := b.checkKey(key); err != nil {
		return nil, err
	} else if _, _, err := b.toReplace(key, when); err != nil {
		return nil, err
	}
	d, err := b.newDraft(key, rand.Text(), src.File)
	if err != nil {
		return nil, err
	}
	defer d.discard()
	anew := src.Opaque || algorithm != "" && algorithm != src.Checksum.Algorithm
	digest, err := src.copyTo(d.file, 0, 0, src.Size, algorithm, anew)
	if err != nil {
		return nil, err
	}
	return d.publish(record{Size: src.Size, Digest: digest, Meta: meta}, when)
}

// toReplace returns the current object of a key if it meets the condition, and the file that has the key's name. That
// may be no object, but a symbolic link for example.
func (b *Bucket) toReplace(key string, when Condition) (*Object, fs.FileInfo, error) {
	current, info, err := b.look(key)
	if err != nil {
		return nil, nil, err
	} else if info != nil && info.IsDir() {
		return nil, nil, s3err.GetAPIError(s3err.ErrExistingObjectIsDirectory)
	}
	return current, info, when.check(current)
}

// A draft is the file that is to become an object.
type draft struct {
	*Bucket
	key  string
	dir  *directory
	name string // in dir; "" once it has the key's
	file *gofs.File
}

// newDraft creates a draft, if possible on the same bricks as beside, which may be nil.
func (b *Bucket) newDraft(key, id string, beside *gofs.File) (_ *draft, err error) {
	dir, name := split(key)
	d := &draft{Bucket: b, key: key, name: draftName(name, id)}
	d.dir, err = b.createIn(b.tree, dir, b.makeImplied, func(in *directory) (err error) {
		d.file, err = in.CreateBeside(d.name, 0o666, beside)
		return err
	})
	if err != nil {
		b.prune(dir)
		return nil, err
	}
	return d, nil
}

// openDraft opens a draft that newDraft has created.
func (b *Bucket) openDraft(key, id string) (_ *draft, err error) {
	dir, name := split(key)
	d := &draft{Bucket: b, key: key, name: draftName(name, id)}
	if d.dir, err = b.openDirectory(b.tree, dir); err != nil {
		return nil, err
	} else if d.file, err = d.dir.OpenFile(d.name, os.O_RDWR, 0); err != nil {
		d.dir.close()
		return nil, err
	}
	return d, nil
}

// close leaves the draft as it is. Whatever matters of it has been synced.
func (d *draft) close() {
	d.file.Close()
	d.dir.close()
}

// discard closes the draft, and removes it unless it has been published. If that fails, the sweep will.
func (d *draft) discard() {
	if d.close(); d.name != "" && d.dir.Remove(d.name) == nil {
		d.prune(d.dir.path)
	}
}

// publish makes the draft the key's current object, with a record whose Size, Digest and Meta are set.
func (d *draft) publish(r record, when Condition) (*Object, error) {
	if _, err := d.stateForChange(); err != nil {
		return nil, err
	}
	r.Mtime = time.Now()
	if err := d.file.Chtimes(time.Time{}, r.Mtime); err != nil {
		return nil, err
	}
	s, err := d.replace(&r, when)
	if err != nil {
		return nil, explainName(err)
	}
	d.name = ""
	if err = d.dir.sync(); err == nil && s.Versioning == types.BucketVersioningStatusSuspended {
		err = d.dropNull(d.key, place{})
	}
	if err != nil {
		return nil, err
	}
	o := &Object{Key: d.key, Size: r.Size, Modified: r.Mtime, Digest: r.Digest, Meta: r.Meta,
		Version: cmp.Or(r.Version, nullVersion), Latest: true}
	if err := d.retainNew(o, r.RetainUntil, s); err != nil {
		// A multipart upload has lost its draft, so there the version stays, and a repeated request locks it.
		if r.Upload == "" {
			if _, stays := d.Delete(o.Key, o.Version, nil); stays == nil {
				return nil, err
			}
		}
		return nil, fmt.Errorf("the object is stored, but not locked: %v", err) // not wrapped, since it is no refusal
	}
	return o, nil
}

// retainNew locks a version that has just been made, until the time that its upload has asked for, or else as the
// bucket's default says. That cannot be undone, so it comes last.
func (b *Bucket) retainNew(o *Object, until time.Time, s *Settings) error {
	if until = cmp.Or(until, s.Lock.until(o.Modified)); until.IsZero() {
		return nil
	}
	open, err := b.as(User{}).Get(o.Key, o.Version)
	if err != nil {
		return err
	}
	defer open.Close()
	return b.retain(open, until)
}

// explainName turns the error of a rename to a key's name into S3's.
func explainName(err error) error {
	if errors.Is(err, fs.ErrExist) || errors.Is(err, syscall.EISDIR) {
		return s3err.GetAPIError(s3err.ErrExistingObjectIsDirectory)
	}
	return err
}

// finish makes the draft durable, with its record.
func (d *draft) finish(r *record) error {
	if err := d.store(d.file.SetXattr, *r); err != nil {
		return err
	}
	return d.file.Sync()
}

// replace gives the draft its name in place of an object that meets the condition, and that has been kept if the bucket
// has versions. It sets the record's Version, and returns the settings that have applied. Those are read after the
// object, so that none which was uploaded with versioning on is replaced without.
func (d *draft) replace(r *record, when Condition) (*Settings, error) {
	_, name := split(d.key)
	for try := range mostTries {
		current, info, err := d.toReplace(d.key, when)
		if err != nil {
			return nil, err
		}
		s, err := d.Settings()
		if err != nil {
			return nil, err
		} else if err := cmp.Or(d.CheckLock(s), d.mayDropNull(d.key, s)); err != nil {
			return nil, err
		}
		version, err := d.nextVersion(r.Version, current, s)
		if err == nil && (try == 0 || version != r.Version) {
			r.Version = version
			err = d.finish(r)
		}
		if err == nil && s.keeps(current) {
			err = d.keep(current)
		}
		if err == nil {
			err = d.dir.RenameOver(d.name, name, info)
		}
		if !errors.Is(err, gofs.ErrChanged) {
			return s, err
		}
	}
	return nil, errContended()
}

// nextVersion returns the Version of the draft's record, which is the one that it has if that is late enough.
func (d *draft) nextVersion(has string, current *Object, s *Settings) (string, error) {
	if s.Versioning != types.BucketVersioningStatusEnabled {
		return "", nil
	}
	last, err := d.lastPosition(d.key, current)
	if has > last {
		return has, err
	}
	return positionAfter(last), err
}
