package server

import (
	"cmp"
	"context"
	"strconv"
	"strings"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/versity/versitygw/s3err"
	"github.com/versity/versitygw/s3response"

	base "github.com/versity/versitygw/backend"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/s3/bucket"
)

// inUpload is in for a request about a multipart upload.
func inUpload[R any](ctx context.Context, b *backend, name, key, id *string, n need,
	do func(*bucket.Upload) (R, error)) (R, error) {
	return in(ctx, b, *name, n, func(found *bucket.Bucket) (r R, _ error) {
		u, err := found.Upload(own(*key), own(*id))
		if err != nil {
			return r, err
		}
		return do(u)
	})
}

func (b *backend) CreateMultipartUpload(ctx context.Context, q s3response.CreateMultipartUploadInput) (
	r s3response.InitiateMultipartUploadResult, _ error) {
	tags, errTags := base.ParseObjectTags(text(q.Tagging))
	until, errLock := b.retainUntil(*q.Bucket, q.ObjectLockMode, q.ObjectLockRetainUntilDate,
		q.ObjectLockLegalHoldStatus)
	meta := bucket.Meta{ContentType: text(q.ContentType), ContentEncoding: text(q.ContentEncoding),
		ContentDisposition: text(q.ContentDisposition), ContentLanguage: text(q.ContentLanguage),
		CacheControl: text(q.CacheControl), Expires: text(q.Expires), User: q.Metadata, Tags: tags,
		RetainUntil: until}
	if err := cmp.Or(errTags, errLock, addQuery(ctx, &meta)); err != nil {
		return r, err
	}
	id, err := in(ctx, b, *q.Bucket, toWrite, func(found *bucket.Bucket) (string, error) {
		return found.Begin(own(*q.Key), meta, bucket.Checksum{Algorithm: q.ChecksumAlgorithm, Type: q.ChecksumType})
	})
	if err != nil {
		return r, err
	}
	return s3response.InitiateMultipartUploadResult{Bucket: *q.Bucket, Key: *q.Key, UploadId: id}, nil
}

func (b *backend) UploadPart(ctx context.Context, q *s3.UploadPartInput) (*s3.UploadPartOutput, error) {
	body := b.bodyOf(ctx, *q.Bucket, q.Body, *q.ContentLength, q.ChecksumAlgorithm, checksumIn(q))
	p, err := inUpload(ctx, b, q.Bucket, q.Key, q.UploadId, toWrite, func(u *bucket.Upload) (*bucket.Part, error) {
		return u.PutPart(*q.PartNumber, body)
	})
	if err != nil {
		drain(ctx, body)
		return nil, err
	}
	b.count(*q.Bucket, func(c *mgmt.S3Counters) { c.Written += uint64(p.Size) })
	return withChecksum(&s3.UploadPartOutput{ETag: quoted(p.ETag)}, p.Checksum), nil
}

func (b *backend) UploadPartCopy(ctx context.Context, q *s3.UploadPartCopyInput) (
	r s3response.CopyPartResult, _ error) {
	src, err := b.source(ctx, *q.CopySource, base.PreConditions{IfMatch: q.CopySourceIfMatch,
		IfNoneMatch: q.CopySourceIfNoneMatch, IfModSince: q.CopySourceIfModifiedSince,
		IfUnmodeSince: q.CopySourceIfUnmodifiedSince})
	if err != nil {
		return r, err
	}
	defer src.Close()
	offset, length, err := base.ParseCopySourceRange(src.Size, text(q.CopySourceRange))
	if err != nil {
		return r, err
	}
	p, err := inUpload(ctx, b, q.Bucket, q.Key, q.UploadId, toWrite, func(u *bucket.Upload) (*bucket.Part, error) {
		return u.CopyPart(*q.PartNumber, src, offset, length)
	})
	if err != nil {
		return r, err
	}
	return *withChecksum(&s3response.CopyPartResult{ETag: quoted(p.ETag), LastModified: p.Modified,
		CopySourceVersionId: text(shownVersion(src.Object, ""))}, p.Checksum), nil
}

func (b *backend) CompleteMultipartUpload(ctx context.Context, q *s3.CompleteMultipartUploadInput) (
	r s3response.CompleteMultipartUploadResult, version string, _ error) {
	when, err := putCondition(q.IfMatch, q.IfNoneMatch)
	if err != nil {
		return r, "", err
	}
	c := bucket.Completion{Size: q.MpuObjectSize, Checksum: checksumIn(q)}
	c.Checksum.Type = q.ChecksumType
	for _, p := range q.MultipartUpload.Parts {
		if p.PartNumber == nil || p.ETag == nil {
			return r, "", s3err.GetAPIError(s3err.ErrMalformedXML)
		}
		c.Parts = append(c.Parts, bucket.ChosenPart{Number: *p.PartNumber, ETag: *p.ETag, Checksum: checksumIn(&p)})
	}
	o, err := in(ctx, b, *q.Bucket, toWrite, func(found *bucket.Bucket) (*bucket.Object, error) {
		return found.Complete(b.s.life, own(*q.Key), own(*q.UploadId), c, when)
	})
	if err != nil {
		return r, "", err
	}
	return *withChecksum(&s3response.CompleteMultipartUploadResult{Bucket: q.Bucket, Key: q.Key, ETag: quoted(o.ETag),
		ChecksumType: optional(o.Checksum.Type)}, o.Checksum), text(shownVersion(o, "")), nil
}

func (b *backend) AbortMultipartUpload(ctx context.Context, q *s3.AbortMultipartUploadInput) error {
	_, err := inUpload(ctx, b, q.Bucket, q.Key, q.UploadId, toWrite, func(u *bucket.Upload) (any, error) {
		if q.IfMatchInitiatedTime != nil && q.IfMatchInitiatedTime.Unix() != u.Begun.Unix() {
			return nil, s3err.GetAPIError(s3err.ErrPreconditionFailed)
		}
		return nil, u.Abort()
	})
	return err
}

func (b *backend) ListParts(ctx context.Context, q *s3.ListPartsInput) (s3response.ListPartsResult, error) {
	after, _ := strconv.ParseInt(cmp.Or(text(q.PartNumberMarker), "0"), 10, 32) // s3api has checked it
	return inUpload(ctx, b, q.Bucket, q.Key, q.UploadId, toRead,
		func(u *bucket.Upload) (r s3response.ListPartsResult, _ error) {
			parts, more, err := u.Parts(int32(after), int(*q.MaxParts))
			if err != nil {
				return r, err
			}
			who := s3response.Owner{ID: ownerID, DisplayName: ownerID}
			r = s3response.ListPartsResult{Bucket: *q.Bucket, Key: u.Key, UploadID: u.ID, Owner: who,
				Initiator: s3response.Initiator(who), StorageClass: types.StorageClassStandard,
				ChecksumAlgorithm: u.Checksum.Algorithm, ChecksumType: u.Checksum.Type, PartNumberMarker: int(after),
				MaxParts: int(*q.MaxParts), IsTruncated: more}
			for _, p := range parts {
				r.NextPartNumberMarker = int(p.Number)
				r.Parts = append(r.Parts, *withChecksum(&s3response.Part{PartNumber: int(p.Number), Size: p.Size,
					LastModified: p.Modified, ETag: *quoted(p.ETag)}, p.Checksum))
			}
			return r, nil
		})
}

func (b *backend) ListMultipartUploads(ctx context.Context, q *s3.ListMultipartUploadsInput) (
	r s3response.ListMultipartUploadsResult, _ error) {
	all, err := in(ctx, b, *q.Bucket, toRead, (*bucket.Bucket).Uploads)
	if err != nil {
		return r, err
	}
	r = s3response.ListMultipartUploadsResult{Bucket: *q.Bucket, Prefix: text(q.Prefix), Delimiter: text(q.Delimiter),
		KeyMarker: text(q.KeyMarker), UploadIDMarker: text(q.UploadIdMarker), MaxUploads: int(*q.MaxUploads)}
	who := s3response.Owner{ID: ownerID, DisplayName: ownerID}
	var uploads []s3response.Upload
	for _, u := range all {
		if strings.HasPrefix(u.Key, r.Prefix) && followsMarkers(u, &r) {
			uploads = append(uploads, s3response.Upload{Key: u.Key, UploadID: u.ID, Initiated: u.Begun, Owner: who,
				Initiator: s3response.Initiator(who), StorageClass: types.StorageClassStandard,
				ChecksumAlgorithm: u.Checksum.Algorithm, ChecksumType: u.Checksum.Type})
		}
	}
	page, err := base.ListMultipartUploads(uploads, r.Prefix, r.Delimiter, "", "", r.MaxUploads)
	if err != nil {
		return r, err
	}
	r.Uploads, r.CommonPrefixes, r.IsTruncated = page.Uploads, page.CommonPrefixes, page.IsTruncated
	r.NextKeyMarker, r.NextUploadIDMarker = page.NextKeyMarker, page.NextUploadIDMarker
	return r, nil
}

// followsMarkers reports whether an upload comes after those of the previous page, which may have been aborted since.
func followsMarkers(u *bucket.Upload, r *s3response.ListMultipartUploadsResult) bool {
	if r.Delimiter != "" && strings.Contains(strings.TrimPrefix(r.KeyMarker, r.Prefix), r.Delimiter) &&
		strings.HasPrefix(u.Key, r.KeyMarker) { // that page has ended with its common prefix
		return false
	}
	return u.Key > r.KeyMarker || u.Key == r.KeyMarker && r.UploadIDMarker != "" && u.ID > r.UploadIDMarker
}
