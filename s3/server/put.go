package server

import (
	"cmp"
	"context"

	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/versity/versitygw/s3response"

	base "github.com/versity/versitygw/backend"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/s3/bucket"
)

func (b *backend) PutObject(ctx context.Context, q s3response.PutObjectInput) (r s3response.PutObjectOutput, _ error) {
	tags, errTags := base.ParseObjectTags(text(q.Tagging))
	when, errWhen := putCondition(q.IfMatch, q.IfNoneMatch)
	until, errLock := b.retainUntil(*q.Bucket, q.ObjectLockMode, q.ObjectLockRetainUntilDate,
		q.ObjectLockLegalHoldStatus)
	meta := bucket.Meta{ContentType: text(q.ContentType), ContentEncoding: text(q.ContentEncoding),
		ContentDisposition: text(q.ContentDisposition), ContentLanguage: text(q.ContentLanguage),
		CacheControl: text(q.CacheControl), Expires: text(q.Expires), User: q.Metadata, Tags: tags,
		RetainUntil: until}
	err := cmp.Or(errTags, errWhen, errLock, addQuery(ctx, &meta), b.s.refuseUnsupportedFields(ctx, *q.Bucket))
	if err != nil {
		return r, err
	}
	body := b.bodyOf(ctx, *q.Bucket, q.Body, *q.ContentLength, q.ChecksumAlgorithm, checksumIn(&q))
	o, err := in(ctx, b, *q.Bucket, toWrite, func(found *bucket.Bucket) (*bucket.Object, error) {
		return found.Put(own(*q.Key), body, meta, when)
	})
	if err != nil {
		drain(ctx, body)
		return r, err
	}
	b.count(*q.Bucket, func(c *mgmt.S3Counters) { c.Written += uint64(o.Size) })
	return *withChecksum(&s3response.PutObjectOutput{ETag: *quoted(o.ETag), VersionID: text(shownVersion(o, "")),
		Size: &o.Size, ChecksumType: o.Checksum.Type}, o.Checksum), nil
}

// putCondition returns that of the headers If-Match and If-None-Match, or nil.
func putCondition(ifMatch, ifNoneMatch *string) (bucket.Condition, error) {
	if ifMatch == nil && ifNoneMatch == nil {
		return nil, nil
	}
	return func(current *bucket.Object) error {
		if current == nil {
			return base.EvaluateObjectPutPreconditions("", ifMatch, ifNoneMatch, false)
		}
		return base.EvaluateObjectPutPreconditions(*quoted(current.ETag), ifMatch, ifNoneMatch, true)
	}, base.ValidateObjectPutPreconditionHeaders(ifMatch, ifNoneMatch)
}

func (b *backend) CopyObject(ctx context.Context, q s3response.CopyObjectInput) (
	r s3response.CopyObjectOutput, _ error) {
	tags, errTags := base.ParseObjectTags(text(q.Tagging))
	when, errWhen := putCondition(q.IfMatch, q.IfNoneMatch)
	until, errLock := b.retainUntil(*q.Bucket, q.ObjectLockMode, q.ObjectLockRetainUntilDate,
		q.ObjectLockLegalHoldStatus)
	if err := cmp.Or(errTags, errWhen, errLock); err != nil {
		return r, err
	}
	src, err := b.source(ctx, *q.CopySource, base.PreConditions{IfMatch: q.CopySourceIfMatch,
		IfNoneMatch: q.CopySourceIfNoneMatch, IfModSince: q.CopySourceIfModifiedSince,
		IfUnmodeSince: q.CopySourceIfUnmodifiedSince})
	if err != nil {
		return r, err
	}
	defer src.Close()
	meta := src.Meta
	if q.MetadataDirective == types.MetadataDirectiveReplace {
		meta = bucket.Meta{ContentType: text(q.ContentType), ContentEncoding: text(q.ContentEncoding),
			ContentDisposition: text(q.ContentDisposition), ContentLanguage: text(q.ContentLanguage),
			CacheControl: text(q.CacheControl), Expires: text(q.Expires), User: q.Metadata, Tags: src.Tags}
	}
	if meta.RetainUntil = until; q.TaggingDirective == types.TaggingDirectiveReplace {
		meta.Tags = tags
	}
	o, err := in(ctx, b, *q.Bucket, toWrite, func(found *bucket.Bucket) (*bucket.Object, error) {
		return found.Copy(own(*q.Key), src, q.ChecksumAlgorithm, meta, when)
	})
	if err != nil {
		return r, err
	}
	return s3response.CopyObjectOutput{VersionId: shownVersion(o, ""),
		CopySourceVersionId: shownVersion(src.Object, ""),
		CopyObjectResult: withChecksum(&s3response.CopyObjectResult{ETag: quoted(o.ETag), LastModified: &o.Modified,
			ChecksumType: o.Checksum.Type}, o.Checksum)}, nil
}

func (b *backend) PutObjectTagging(ctx context.Context, name, key, version string, tags map[string]string) error {
	return b.change(ctx, name, func(found *bucket.Bucket) error { return found.SetTags(own(key), version, tags) })
}

func (b *backend) DeleteObjectTagging(ctx context.Context, name, key, version string) error {
	return b.PutObjectTagging(ctx, name, key, version, nil)
}
