package bucket

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"mime"
	"path"
	"syscall"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/versity/versitygw/s3err"

	"github.com/gofs/gofs/client/gofs"
)

// An Object describes one version of a key.
type Object struct {
	Key      string
	Size     int64 // in bytes
	Modified time.Time
	Digest
	Meta
	// Version is "null" for an object that was stored while the bucket kept no versions.
	Version string
	// Latest says that it is the key's current version, and Marker that it stands for a deletion.
	Latest, Marker bool
	// Retention is zero unless the version is locked. Only Get finds it out.
	Retention gofs.Retention

	info     fs.FileInfo
	place    place // in the key's history
	upload   string
	sealed   bool
	was      string // the position in its record, even if the file has changed since
	recorded bool   // the file has the size and mtime of its record
}

// A Digest is what has been computed from the bytes of an object or a part.
type Digest struct {
	ETag string `json:"etag,omitempty"` // without quotes
	// Opaque says that the ETag tells nothing of the bytes, except when they change.
	Opaque   bool     `json:"opaque,omitempty"`
	Checksum Checksum `json:"sum,omitzero"`
	// Parts has the sizes of a multipart object's parts.
	Parts []Run `json:"parts,omitempty"`
}

// A Checksum is one of S3's additional ones. It is zero if the client has asked for none.
type Checksum struct {
	Algorithm types.ChecksumAlgorithm `json:"of"`
	Type      types.ChecksumType      `json:"type,omitempty"`
	Value     string                  `json:"is,omitempty"` // in base64
}

// A Run is a number of consecutive parts that have the same size, in bytes.
type Run struct {
	Count int32 `json:"n"`
	Size  int64 `json:"size"`
}

// Meta is what a client says about an object.
type Meta struct {
	ContentType        string            `json:"type,omitempty"`
	ContentEncoding    string            `json:"encoding,omitempty"`
	ContentDisposition string            `json:"disposition,omitempty"`
	ContentLanguage    string            `json:"language,omitempty"`
	CacheControl       string            `json:"cache,omitempty"`
	Expires            string            `json:"expires,omitempty"`
	User               map[string]string `json:"user,omitempty"` // x-amz-meta-*
	Tags               map[string]string `json:"tags,omitempty"`
	// RetainUntil asks an upload to lock its version. It is not part of a record.
	RetainUntil time.Time `json:"retainUntil,omitzero"`
}

// recordXattr holds a record, as JSON. A directory has one if it is an object itself.
const recordXattr = "user.gofs.s3"

// A record is what is stored of an Object.
type record struct {
	// The state of the file that the rest describes.
	Size   int64     `json:"size,omitempty"`
	Mtime  time.Time `json:"mtime"`
	Writer uint32    `json:"writer,omitempty"`

	Digest
	Meta
	// Version is its position. The object is called "null" instead if Null is set, or if it has no position.
	Version string `json:"version,omitempty"`
	Null    bool   `json:"null,omitempty"`
	// Sealed: it is the copy of a locked version, whose writer changes when the lock is extended.
	Sealed bool   `json:"sealed,omitempty"`
	Upload string `json:"upload,omitempty"` // the multipart upload that has made it
}

// emptyETag is the MD5 of no bytes.
const emptyETag = "d41d8cd98f00b204e9800998ecf8427e"

// describe returns the object that a file is, given its recordXattr. It is nil if the file is none.
func describe(key string, info fs.FileInfo, stored []byte) *Object {
	var r record
	if json.Unmarshal(stored, &r) != nil { // whoever may write the file may write anything there
		r, stored = record{}, nil
	}
	o := &Object{Key: key, Modified: info.ModTime(), info: info, place: placeOf(info)}
	switch {
	case isDirKey(key) && info.IsDir() && stored != nil:
		o.Digest, o.Meta, o.Modified, o.place.null = Digest{ETag: emptyETag}, r.Meta, r.Mtime, true
	case isDirKey(key) || !info.Mode().IsRegular():
		return nil
	default:
		o.Size = info.Size()
		o.believe(&r)
	}
	o.Version = o.place.version()
	o.ContentType = cmp.Or(o.ContentType, mime.TypeByExtension(path.Ext(key)), "application/octet-stream")
	return o
}

// believe takes from a record what still holds for the object's file.
func (o *Object) believe(r *record) {
	o.Digest, o.was = Digest{ETag: opaqueETag(o.info), Opaque: true}, r.Version
	if o.recorded = r.ETag != "" && r.Size == o.Size && r.Mtime.Equal(o.Modified); !o.recorded {
		o.ContentType, o.Tags = r.ContentType, r.Tags // clients keep times and digests among the rest
		return
	}
	o.Meta, o.upload, o.RetainUntil = r.Meta, r.Upload, time.Time{}
	if o.place.null = true; isPosition(r.Version) {
		o.place = place{position: r.Version, null: r.Null}
	}
	o.sealed = r.Sealed && o.info.Mode()&0o222 == 0
	// Another writer may have put the mtime back. That cannot be told from a chmod without reading the whole file.
	if writer := gofs.LastWriter(o.info); writer == 0 || writer == r.Writer || o.sealed {
		o.Digest = r.Digest
	}
}

// opaqueETag has the form of a multipart object's, which no client takes for the MD5 of the bytes. Computing that
// would have a listing read every file.
func opaqueETag(info fs.FileInfo) string {
	st := statOf(info)
	sum := sha256.Sum256(fmt.Appendln(nil, st.Ino, st.Size, st.Mtim, st.Ctim))
	return fmt.Sprintf("%x-1", sum[:16])
}

// record returns the one with which a file would be this object.
func (o *Object) record() record {
	return record{Size: o.Size, Mtime: o.Modified, Digest: o.Digest, Meta: o.Meta, Upload: o.upload,
		Version: o.place.position, Null: o.Version == nullVersion}
}

// store gives a file its record, with that file's SetXattr.
func (b *Bucket) store(set func(string, []byte) error, r record) error {
	r.Mtime, r.Writer, r.RetainUntil = r.Mtime.UTC(), b.root.Writer(), time.Time{}
	text, err := json.Marshal(r)
	if err == nil {
		err = set(recordXattr, text)
	}
	// All xattrs of a file on ext4 share one block.
	if errors.Is(err, syscall.E2BIG) || errors.Is(err, syscall.ENOSPC) && len(text) > 3000 {
		return refusal("MetadataTooLarge", "The object's metadata and tags are more than the bricks' filesystem "+
			"can keep with a file. Shorten them.")
	}
	return err
}

// Part returns where the part with a number from 1 on lies, in bytes, and how many parts there are. An object that was
// not uploaded in parts is its own only part, and its count is 0.
func (o *Object) Part(number int32) (offset, length int64, count int32, err error) {
	if o.Parts == nil && number == 1 {
		return 0, o.Size, 0, nil
	}
	for _, run := range o.Parts {
		before := min(max(number-1-count, 0), run.Count)
		if offset += int64(before) * run.Size; number > count && before < run.Count {
			length = run.Size
		}
		count += run.Count
	}
	if number > count || offset < 0 || length < 0 || length > o.Size-offset {
		return 0, 0, count, s3err.GetInvalidPartNumberRangeErr(max(count, 1), number)
	}
	return offset, length, count, nil
}
