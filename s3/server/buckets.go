package server

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/versity/versitygw/s3err"
	"github.com/versity/versitygw/s3response"

	"github.com/gofs/gofs/s3/bucket"
)

// ownerID is shown as the owner of all buckets and objects.
const ownerID = "gofs"

// ListBuckets lists those of the request's key.
func (b *backend) ListBuckets(ctx context.Context, q s3response.ListBucketsInput) (
	r s3response.ListAllMyBucketsResult, _ error) {
	p := b.s.pool.Load()
	key := p.keyOf(ctx)
	if key == nil {
		return r, s3err.GetAPIError(s3err.ErrAccessDenied)
	}
	r.Owner, r.Prefix = s3response.CanonicalUser{ID: ownerID, DisplayName: ownerID}, q.Prefix
	list := &r.Buckets.Bucket
	for _, name := range slices.Sorted(slices.Values(key.Buckets)) {
		if p.buckets[name] == nil || !strings.HasPrefix(name, q.Prefix) || name <= q.ContinuationToken {
			continue
		} else if len(*list) > 0 && len(*list) == int(q.MaxBuckets) {
			r.ContinuationToken = (*list)[len(*list)-1].Name
			break
		}
		*list = append(*list, s3response.ListAllMyBucketsEntry{Name: name, CreationDate: p.buckets[name].Created})
	}
	return r, nil
}

func (b *backend) HeadBucket(ctx context.Context, q *s3.HeadBucketInput) (*s3.HeadBucketOutput, error) {
	return in(ctx, b, *q.Bucket, toRead, func(*bucket.Bucket) (*s3.HeadBucketOutput, error) {
		return &s3.HeadBucketOutput{}, nil
	})
}

// CreateBucket gives the answer that clients expect when they make sure of their own bucket.
func (b *backend) CreateBucket(ctx context.Context, q *s3.CreateBucketInput, _ []byte) error {
	if _, _, err := b.s.pool.Load().admit(ctx, *q.Bucket, toRead); err != nil {
		return denied("A key cannot make buckets. On a server, run: gofs s3 bucket create NAME VOLUME:/PATH, " +
			"and give it to the key with: gofs s3 key set")
	} else if *q.ObjectLockEnabledForBucket {
		return notImplemented("The bucket exists. Turn object lock on with PutObjectLockConfiguration.")
	}
	return s3err.GetBucketErr(s3err.ErrBucketAlreadyOwnedByYou, *q.Bucket)
}

func (b *backend) DeleteBucket(context.Context, string) error {
	return denied("A key cannot delete buckets. On a server, run: gofs s3 bucket delete NAME")
}

// GetBucketAcl is called for every request in a bucket, after its signature has been checked. So it keeps a key from
// a private bucket's GetBucketPolicy and GetBucketCors, which cannot tell who asks. A request without a key comes this
// far only if it is a preflight, or gets an object of a public bucket.
func (b *backend) GetBucketAcl(ctx context.Context, q *s3.GetBucketAclInput) (_ []byte, err error) {
	if signer(ctx).Access != "" {
		_, _, err = b.s.pool.Load().admit(ctx, *q.Bucket, toGet)
	}
	return []byte(`{"Owner":"` + ownerID + `","Grantees":[{"Permission":"FULL_CONTROL","Access":"` + ownerID +
		`","Type":"CanonicalUser"}]}`), err
}

func (b *backend) GetBucketPolicy(_ context.Context, name string) ([]byte, error) {
	switch def := b.s.pool.Load().buckets[name]; {
	case def == nil:
		return nil, s3err.GetBucketErr(s3err.ErrNoSuchBucket, name)
	case !def.Public:
		return nil, s3err.GetBucketErr(s3err.ErrNoSuchBucketPolicy, name)
	}
	return fmt.Appendf(nil, `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*",`+
		`"Action":"s3:GetObject","Resource":"arn:aws:s3:::%s/*"}]}`, name), nil
}

func (b *backend) PutBucketPolicy(context.Context, string, []byte) error {
	return notImplemented("There are no policies. To let anybody read, run: gofs s3 bucket set NAME public")
}

func (b *backend) GetBucketOwnershipControls(context.Context, string) (types.ObjectOwnership, error) {
	return types.ObjectOwnershipBucketOwnerEnforced, nil
}

func (b *backend) settings(ctx context.Context, name string) (*bucket.Settings, error) {
	return in(ctx, b, name, toRead, (*bucket.Bucket).Settings)
}

func (b *backend) configure(ctx context.Context, name string, change func(*bucket.Settings)) error {
	return b.change(ctx, name, func(found *bucket.Bucket) error {
		return found.Configure(func(s *bucket.Settings) error {
			change(s)
			return nil
		})
	})
}

// GetBucketCors also serves preflight requests, which have no key.
func (b *backend) GetBucketCors(_ context.Context, name string) ([]byte, error) {
	def := b.s.pool.Load().buckets[name]
	if def == nil {
		return nil, s3err.GetBucketErr(s3err.ErrNoSuchBucket, name)
	}
	s := &bucket.Settings{}
	found, err := b.s.reach(def, bucket.User{}, nil)
	if err == nil {
		s, err = found.Settings()
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, b.explain(name, err)
	} else if err != nil || s.CORS == "" {
		return nil, s3err.GetBucketErr(s3err.ErrNoSuchCORSConfiguration, name)
	}
	return []byte(s.CORS), nil
}

func (b *backend) PutBucketCors(ctx context.Context, name string, cors []byte) error {
	return b.configure(ctx, name, func(s *bucket.Settings) { s.CORS = string(cors) })
}

func (b *backend) DeleteBucketCors(ctx context.Context, name string) error {
	return b.PutBucketCors(ctx, name, nil)
}

func (b *backend) GetBucketTagging(ctx context.Context, name string) (map[string]string, error) {
	s, err := b.settings(ctx, name)
	if err != nil {
		return nil, err
	} else if len(s.Tags) == 0 {
		return nil, s3err.GetBucketErr(s3err.ErrBucketTaggingNotFound, name)
	}
	return s.Tags, nil
}

func (b *backend) PutBucketTagging(ctx context.Context, name string, tags map[string]string) error {
	return b.configure(ctx, name, func(s *bucket.Settings) { s.Tags = tags })
}

func (b *backend) DeleteBucketTagging(ctx context.Context, name string) error {
	return b.PutBucketTagging(ctx, name, nil)
}

func (b *backend) GetBucketVersioning(ctx context.Context, name string) (
	r s3response.GetBucketVersioningOutput, _ error) {
	s, err := b.settings(ctx, name)
	if err == nil {
		r.Status = optional(s.Versioning)
	}
	return r, err
}

func (b *backend) PutBucketVersioning(ctx context.Context, name string, status types.BucketVersioningStatus) error {
	return b.change(ctx, name, func(found *bucket.Bucket) error { return found.SetVersioning(status) })
}
