package server

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"strings"

	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/versity/versitygw/s3api/middlewares"
	"github.com/versity/versitygw/s3err"
	"github.com/versity/versitygw/s3response"

	base "github.com/versity/versitygw/backend"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/s3/bucket"
)

func (b *backend) PutObject(ctx context.Context, q s3response.PutObjectInput) (r s3response.PutObjectOutput, _ error) {
	tags, errTags := base.ParseObjectTags(text(q.Tagging))
	when, errWhen := putCondition(q.IfMatch, q.IfNoneMatch)
	if err := cmp.Or(errTags, errWhen); err != nil {
		return r, err
	}
	// These may come from the fields of a form, which refuseUnsupported does not see.
	if why := cmp.Or(unsupported("storage-class", string(q.StorageClass), false),
		unsupported("website-redirect-location", text(q.WebsiteRedirectLocation), false)); why != "" {
		return r, notImplemented(why)
	} else if base.HasSSEC(q.SSECustomerAlgorithm, q.SSECustomerKey, q.SSECustomerKeyMD5) {
		return r, notImplemented(noEncryption)
	}
	meta := bucket.Meta{ContentType: text(q.ContentType), ContentEncoding: text(q.ContentEncoding),
		ContentDisposition: text(q.ContentDisposition), ContentLanguage: text(q.ContentLanguage),
		CacheControl: text(q.CacheControl), Expires: text(q.Expires), User: q.Metadata, Tags: tags}
	o, err := in(ctx, b, *q.Bucket, toWrite, func(found *bucket.Bucket) (*bucket.Object, error) {
		return found.Put(*q.Key, bodyOf(q.Body, *q.ContentLength, q.ChecksumAlgorithm, checksumIn(&q)), meta, when)
	})
	if err != nil {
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

// bodyOf returns the body of an upload, with the checksum in its headers. One in a trailer is checked by r.
func bodyOf(r io.Reader, size int64, algorithm types.ChecksumAlgorithm, sum bucket.Checksum) bucket.Body {
	if trailing, ok := r.(middlewares.ChecksumReader); ok {
		algorithm = cmp.Or(types.ChecksumAlgorithm(strings.ToUpper(trailing.Algorithm())), algorithm)
	}
	sum.Algorithm = cmp.Or(sum.Algorithm, algorithm)
	return bucket.Body{Reader: fromClient{r}, Size: size, Checksum: sum}
}

// fromClient blames the errors of a connection on the client.
type fromClient struct{ io.Reader }

func (r fromClient) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if _, isS3 := err.(s3err.S3Error); err == nil || err == io.EOF || isS3 {
		return n, err
	} else if errors.Is(err, os.ErrDeadlineExceeded) {
		return n, s3err.APIError{Code: "RequestTimeout", HTTPStatusCode: http.StatusBadRequest,
			Description: "Nothing more of the body has arrived for a minute."}
	}
	return n, s3err.GetAPIError(s3err.ErrIncompleteBody)
}

func (b *backend) CopyObject(ctx context.Context, q s3response.CopyObjectInput) (
	r s3response.CopyObjectOutput, _ error) {
	tags, errTags := base.ParseObjectTags(text(q.Tagging))
	when, errWhen := putCondition(q.IfMatch, q.IfNoneMatch)
	if err := cmp.Or(errTags, errWhen); err != nil {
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
	if q.TaggingDirective == types.TaggingDirectiveReplace {
		meta.Tags = tags
	}
	o, err := in(ctx, b, *q.Bucket, toWrite, func(found *bucket.Bucket) (*bucket.Object, error) {
		return found.Copy(*q.Key, src, q.ChecksumAlgorithm, meta, when)
	})
	if err != nil {
		return r, err
	}
	return s3response.CopyObjectOutput{VersionId: shownVersion(o, ""), CopySourceVersionId: shownVersion(src.Object, ""),
		CopyObjectResult: withChecksum(&s3response.CopyObjectResult{ETag: quoted(o.ETag), LastModified: &o.Modified,
			ChecksumType: o.Checksum.Type}, o.Checksum)}, nil
}

func (b *backend) PutObjectTagging(ctx context.Context, name, key, version string, tags map[string]string) error {
	return b.change(ctx, name, func(found *bucket.Bucket) error { return found.SetTags(key, version, tags) })
}

func (b *backend) DeleteObjectTagging(ctx context.Context, name, key, version string) error {
	return b.PutObjectTagging(ctx, name, key, version, nil)
}
