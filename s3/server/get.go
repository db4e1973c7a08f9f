package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/versity/versitygw/s3err"
	"github.com/versity/versitygw/s3response"

	base "github.com/versity/versitygw/backend"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/s3/bucket"
)

// An object is read in pieces of readBytes, or of crowdedReadBytes beyond manyDownloads at a time. A download is sent
// after its request has ended, so mostRequests does not bound their memory.
const readBytes, crowdedReadBytes, manyDownloads = 1 << 20, 32 << 10, 64

// get opens a version of an object. With an error it may return a delete marker.
func (b *backend) get(ctx context.Context, name, key, version string, n need) (*bucket.OpenObject, error) {
	if version != "" {
		n = max(n, toRead)
	}
	return in(ctx, b, name, n, func(found *bucket.Bucket) (*bucket.OpenObject, error) {
		return found.Get(own(key), own(version))
	})
}

func (b *backend) GetObject(ctx context.Context, q *s3.GetObjectInput) (*s3.GetObjectOutput, error) {
	o, r, offset, err := b.prepareGet(ctx, q)
	if err != nil {
		return r, err
	}
	length := *r.ContentLength
	piece := min(length, readBytes)
	if b.downloads.Add(1) > manyDownloads {
		piece = min(piece, crowdedReadBytes)
	}
	r.Body = download{io.NewSectionReader(o.File, offset, length), max(piece, 1), o, b}
	b.count(*q.Bucket, func(c *mgmt.S3Counters) { c.Read += uint64(length) })
	return r, nil
}

type download struct {
	io.Reader
	piece  int64 // in bytes
	object *bucket.OpenObject
	of     *backend
}

// WriteTo hides the ReadFrom of w, which would read and send 4 KiB at a time.
func (d download) WriteTo(w io.Writer) (int64, error) {
	return io.CopyBuffer(struct{ io.Writer }{w}, d.Reader, make([]byte, d.piece))
}

func (d download) Close() error {
	d.of.downloads.Add(-1)
	return d.object.Close()
}

// prepareGet returns the open object, all of the reply but its body, and the offset of that. Some errors come with the
// headers of a reply.
func (b *backend) prepareGet(ctx context.Context, q *s3.GetObjectInput) (
	_ *bucket.OpenObject, r *s3.GetObjectOutput, offset int64, err error) {
	o, err := b.get(ctx, *q.Bucket, *q.Key, text(q.VersionId), toGet)
	if err != nil && o != nil {
		r = &s3.GetObjectOutput{DeleteMarker: new(true), VersionId: &o.Version, LastModified: &o.Modified}
		return nil, r, 0, err
	} else if err != nil {
		return nil, nil, 0, err
	}
	r = &s3.GetObjectOutput{AcceptRanges: new("bytes"), ETag: quoted(o.ETag), LastModified: &o.Modified,
		VersionId: shownVersion(o.Object, text(q.VersionId)), Metadata: o.User, TagCount: optional(int32(len(o.Tags))),
		ContentType: &o.ContentType, ContentEncoding: optional(o.ContentEncoding),
		ContentDisposition: optional(o.ContentDisposition), ContentLanguage: optional(o.ContentLanguage),
		CacheControl: optional(o.CacheControl), ExpiresString: optional(o.Expires),
		ObjectLockMode:            types.ObjectLockMode(modeOf(o.Retention)),
		ObjectLockRetainUntilDate: optional(o.Retention.Until)}
	err = base.EvaluatePreconditions(*r.ETag, o.Modified.Truncate(time.Second), base.PreConditions{IfMatch: q.IfMatch,
		IfNoneMatch: q.IfNoneMatch, IfModSince: q.IfModifiedSince, IfUnmodeSince: q.IfUnmodifiedSince})
	if err == nil {
		offset, err = chooseRange(r, o.Object, q.PartNumber, rangeOf(ctx, text(q.Range), r))
	}
	if err != nil {
		o.Close()
		return nil, r, 0, err
	}
	if q.ChecksumMode == types.ChecksumModeEnabled && r.ContentRange == nil {
		withChecksum(r, o.Checksum).ChecksumType = o.Checksum.Type
	}
	return o, r, offset, nil
}

// rangeOf returns the header Range, or "" if an If-Range names another object than the reply describes. A browser that
// resumes a download would otherwise join the halves of two.
func rangeOf(ctx context.Context, asked string, r *s3.GetObjectOutput) string {
	only := string(wire(ctx).Request.Header.Peek("If-Range"))
	if only != "" && only != *r.ETag && only != r.LastModified.UTC().Format(http.TimeFormat) {
		return ""
	}
	return asked
}

// chooseRange sets the length and the range of a reply, and returns its offset.
func chooseRange(r *s3.GetObjectOutput, o *bucket.Object, part *int32, asked string) (int64, error) {
	offset, length, partial, err := base.ParseObjectRange(o.Size, asked)
	if part != nil {
		var count int32
		offset, length, count, err = o.Part(*part)
		r.PartsCount, partial = optional(count), length > 0
	}
	if r.ContentLength = &length; partial {
		r.ContentRange = new(fmt.Sprintf("bytes %d-%d/%d", offset, offset+length-1, o.Size))
	}
	return offset, err
}

// shownVersion returns the version that a reply names: none for an object without one, unless the request has.
func shownVersion(o *bucket.Object, asked string) *string {
	if o.Version == "null" && asked == "" {
		return nil
	}
	return &o.Version
}

func (b *backend) HeadObject(ctx context.Context, q *s3.HeadObjectInput) (*s3.HeadObjectOutput, error) {
	o, r, _, err := b.prepareGet(ctx, &s3.GetObjectInput{Bucket: q.Bucket, Key: q.Key, VersionId: q.VersionId,
		Range: q.Range, PartNumber: q.PartNumber, ChecksumMode: q.ChecksumMode, IfMatch: q.IfMatch,
		IfNoneMatch: q.IfNoneMatch, IfModifiedSince: q.IfModifiedSince, IfUnmodifiedSince: q.IfUnmodifiedSince})
	if o != nil {
		o.Close()
	} else if r == nil {
		return nil, err
	}
	return withChecksum(&s3.HeadObjectOutput{AcceptRanges: r.AcceptRanges, ETag: r.ETag, LastModified: r.LastModified,
		VersionId: r.VersionId, DeleteMarker: r.DeleteMarker, Metadata: r.Metadata, TagCount: r.TagCount,
		ContentType: r.ContentType, ContentEncoding: r.ContentEncoding, ContentDisposition: r.ContentDisposition,
		ContentLanguage: r.ContentLanguage, CacheControl: r.CacheControl, ExpiresString: r.ExpiresString,
		ContentLength: r.ContentLength, ContentRange: r.ContentRange, PartsCount: r.PartsCount,
		ObjectLockMode: r.ObjectLockMode, ObjectLockRetainUntilDate: r.ObjectLockRetainUntilDate,
		ChecksumType: r.ChecksumType}, checksumIn(r)), err
}

func (b *backend) GetObjectAttributes(ctx context.Context, q *s3.GetObjectAttributesInput) (
	r s3response.GetObjectAttributesResponse, _ error) {
	o, err := b.get(ctx, *q.Bucket, *q.Key, text(q.VersionId), toRead)
	if o == nil {
		return r, err
	} else if err != nil {
		return s3response.GetObjectAttributesResponse{DeleteMarker: new(true), VersionId: &o.Version}, err
	}
	o.Close()
	r = s3response.GetObjectAttributesResponse{ETag: &o.ETag, ObjectSize: &o.Size, LastModified: &o.Modified,
		StorageClass: types.StorageClassStandard, VersionId: shownVersion(o.Object, text(q.VersionId))}
	if o.Checksum.Value != "" {
		r.Checksum = withChecksum(&types.Checksum{ChecksumType: o.Checksum.Type}, o.Checksum)
	}
	if _, _, count, _ := o.Part(1); count > 0 {
		r.ObjectParts = &s3response.ObjectParts{PartsCount: &count}
	}
	return r, nil
}

func (b *backend) GetObjectTagging(ctx context.Context, name, key, version string) (map[string]string, error) {
	o, err := b.get(ctx, name, key, version, toRead)
	if err != nil {
		return nil, err
	}
	o.Close()
	return o.Tags, nil
}

// source opens the object that a copy reads, if it meets the conditions.
func (b *backend) source(ctx context.Context, header string, when base.PreConditions) (*bucket.OpenObject, error) {
	name, key, version, err := base.ParseCopySource(header)
	if err != nil {
		return nil, err
	}
	o, err := b.get(ctx, name, key, version, toGet)
	if errors.Is(err, s3err.GetAPIError(s3err.ErrMethodNotAllowed)) {
		return nil, s3err.GetAPIError(s3err.ErrCopySourceDeleteMarker)
	} else if err != nil {
		return nil, err
	}
	err = base.EvaluateCopySourcePreconditions(*quoted(o.ETag), o.Modified.Truncate(time.Second), when)
	if err != nil {
		o.Close()
		return nil, err
	}
	return o, nil
}
