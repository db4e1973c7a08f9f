package server

import (
	"context"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/versity/versitygw/s3err"
	"github.com/versity/versitygw/s3response"
	"golang.org/x/sync/errgroup"

	base "github.com/versity/versitygw/backend"

	"github.com/gofs/gofs/s3/bucket"
)

// deletesAtOnce is how many keys of one request are deleted in parallel, so that they share the bricks' flushes.
const deletesAtOnce = 32

func (b *backend) DeleteObject(ctx context.Context, q *s3.DeleteObjectInput) (*s3.DeleteObjectOutput, error) {
	return in(ctx, b, *q.Bucket, toWrite, func(found *bucket.Bucket) (*s3.DeleteObjectOutput, error) {
		done, err := found.Delete(own(*q.Key), text(q.VersionId), deleteCondition(base.ObjectDeletePreconditions{
			IfMatch: q.IfMatch, IfMatchLastModTime: q.IfMatchLastModifiedTime, IfMatchSize: q.IfMatchSize}))
		return &s3.DeleteObjectOutput{VersionId: optional(done.Version), DeleteMarker: &done.Marker}, err
	})
}

func deleteCondition(when base.ObjectDeletePreconditions) bucket.Condition {
	if !when.IsSet() {
		return nil
	}
	return func(o *bucket.Object) error {
		if o == nil {
			return s3err.GetAPIError(s3err.ErrNoSuchKey)
		}
		return base.EvaluateObjectDeletePreconditions(*quoted(o.ETag), o.Modified.Truncate(time.Second), o.Size, when)
	}
}

// DeleteObjects deletes the versions of one key in the order in which they are named.
func (b *backend) DeleteObjects(ctx context.Context, q *s3.DeleteObjectsInput) (r s3response.DeleteResult, _ error) {
	found, err := b.open(ctx, *q.Bucket, toWrite)
	if err != nil {
		return r, b.explain(*q.Bucket, err)
	}
	objects := q.Delete.Objects
	byKey, done, errs := map[string][]int{}, make([]bucket.Deletion, len(objects)), make([]error, len(objects))
	for i, o := range objects {
		byKey[text(o.Key)] = append(byKey[text(o.Key)], i)
	}
	var deletes errgroup.Group
	deletes.SetLimit(deletesAtOnce)
	for key, indexes := range byKey {
		deletes.Go(func() error {
			for _, i := range indexes {
				o := objects[i]
				done[i], errs[i] = found.Delete(key, text(o.VersionId), deleteCondition(base.ObjectDeletePreconditions{
					IfMatch: o.ETag, IfMatchLastModTime: o.LastModifiedTime, IfMatchSize: o.Size}))
			}
			return nil
		})
	}
	deletes.Wait()
	for i, o := range objects {
		if errs[i] != nil {
			e := b.explain(*q.Bucket, errs[i]).(s3err.S3Error).BaseError()
			r.Error = append(r.Error,
				types.Error{Key: o.Key, VersionId: o.VersionId, Code: &e.Code, Message: &e.Description})
		} else if done[i].Marker {
			r.Deleted = append(r.Deleted, types.DeletedObject{Key: o.Key, VersionId: o.VersionId,
				DeleteMarker: new(true), DeleteMarkerVersionId: &done[i].Version})
		} else {
			r.Deleted = append(r.Deleted, types.DeletedObject{Key: o.Key, VersionId: o.VersionId})
		}
	}
	return r, nil
}
