package bucket

import (
	"cmp"
	"encoding/json"
	"errors"
	"io/fs"
	"slices"
	"time"

	"github.com/versity/versitygw/s3err"

	"github.com/gofs/gofs/client/gofs"
)

// uploadsDir, in the state, has a directory for each multipart upload, named after its ID. The trash keeps nothing from
// it.
const uploadsDir = gofs.UploadMark + "uploads/"

// uploadName is the file there that describes the Upload.
const uploadName = "upload.json"

// An Upload is a multipart upload in progress. It also has a draft, whose name ends in its ID.
type Upload struct {
	ID       string    `json:"-"`
	Key      string    `json:"key"`
	Begun    time.Time `json:"begun"`
	User     User      `json:"user"`
	Meta     Meta      `json:"meta"`
	Checksum Checksum  `json:"sum,omitzero"` // without a value

	bucket, state *Bucket
}

func (u *Upload) dir() string { return uploadsDir + u.ID + "/" }

// Begin starts a multipart upload, and returns its ID.
func (b *Bucket) Begin(key string, meta Meta, checksum Checksum) (string, error) {
	if err := b.checkKey(key); err != nil {
		return "", err
	} else if isDirKey(key) {
		return "", s3err.GetAPIError(s3err.ErrDirectoryObjectContainsData)
	} else if _, _, err := b.toReplace(key, nil); err != nil {
		return "", err
	}
	u := &Upload{ID: positionAfter(""), Key: key, Begun: time.Now(), User: b.user, Meta: meta, Checksum: checksum}
	d, err := b.newDraft(key, u.ID, nil)
	if err != nil {
		return "", err
	}
	if err = d.dir.sync(); err == nil {
		err = b.saveState(u.dir(), uploadName, u, nil)
	}
	if err != nil {
		d.discard()
		return "", err
	}
	d.close()
	return u.ID, nil
}

// Upload returns an upload of a key. Only the user who has begun it may use it, and root.
func (b *Bucket) Upload(key, id string) (*Upload, error) {
	u, err := b.readUpload(id)
	switch {
	case err != nil:
		return nil, err
	case u == nil || u.Key != key:
		return nil, s3err.GetNoSuchUploadErr(id)
	case !b.mayUse(u):
		return nil, s3err.GetAPIError(s3err.ErrAccessDenied)
	}
	return u, nil
}

func (b *Bucket) mayUse(u *Upload) bool { return b.user.UID == 0 || b.user.UID == u.User.UID }

// readUpload returns nil if there is no such upload.
func (b *Bucket) readUpload(id string) (*Upload, error) {
	st, err := b.state()
	if err != nil || !isPosition(id) {
		return nil, unlessGone(err)
	}
	u := &Upload{ID: id, bucket: b, state: st}
	text, err := st.root.ReadFile(u.dir() + uploadName)
	if err != nil || json.Unmarshal(text, u) != nil || b.checkKey(u.Key) != nil {
		return nil, unlessGone(err)
	}
	return u, nil
}

// Uploads returns those that the user may use, sorted by their keys and then by their IDs, which begin with the time.
func (b *Bucket) Uploads() (all []*Upload, err error) {
	st, err := b.state()
	if err != nil {
		return nil, unlessGone(err)
	}
	var ids []string
	if err := scan(st.root, uploadsDir, func(e fs.DirEntry) { ids = append(ids, e.Name()) }); err != nil {
		return nil, unlessGone(err)
	}
	for _, id := range ids {
		u, err := b.readUpload(id)
		if err != nil {
			return nil, err
		} else if u != nil && b.mayUse(u) {
			all = append(all, u)
		}
	}
	slices.SortFunc(all, func(a, b *Upload) int { return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(a.ID, b.ID)) })
	return all, nil
}

// Abort ends the upload, and frees its space.
func (u *Upload) Abort() error {
	b := u.bucket
	dir, name := split(u.Key)
	if err := b.root.Remove(dir + draftName(name, u.ID)); err == nil {
		b.prune(dir)
	} else if !isNoObject(err) {
		return err
	}
	return u.forget()
}

// forget removes the upload's directory. A part that is still arriving may keep that, until the sweep.
func (u *Upload) forget() error {
	b := u.state
	if err := b.root.Remove(u.dir() + uploadName); err != nil && !isGone(err) {
		return err
	}
	if err := b.root.RemoveAll(u.dir()); err != nil && !errors.Is(err, fs.ErrExist) {
		return unlessGone(err)
	}
	return b.syncParent(u.dir() + uploadName)
}
