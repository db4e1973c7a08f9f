package server

import (
	"context"
	"errors"
	"io/fs"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/valyala/fasthttp"
	"github.com/versity/versitygw/auth"
	"github.com/versity/versitygw/s3api/utils"
	"github.com/versity/versitygw/s3err"

	base "github.com/versity/versitygw/backend"

	"github.com/gofs/gofs/client/gofs"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/s3/bucket"
)

// backend is what s3api calls. The methods that it inherits answer NotImplemented.
type backend struct {
	base.BackendUnsupported
	s         *Server
	marks     marks
	downloads atomic.Int64 // that are being sent
}

// A need is what a request asks of its key.
type need int

const (
	toGet   need = iota // one object's present bytes, which a public bucket gives to anybody
	toRead              // anything else that changes nothing
	toWrite             // a change
)

// nobody is the user of requests without a key.
const nobody = 65534

// keyOf returns the key with which a request is signed, or nil. s3api has checked the signature by then.
func (p *pool) keyOf(ctx context.Context) *mgmt.S3Key {
	if key := p.keys[signer(ctx).Access]; key != nil && key.Secret == signer(ctx).Secret {
		return key
	}
	return nil
}

// signer returns that key as it was then. It is zero for a request without one.
func signer(ctx context.Context) auth.Account {
	account, _ := ctx.Value(string(utils.ContextKeyAccount)).(auth.Account)
	return account
}

// wire returns the request that s3api has passed as a context.
func wire(ctx context.Context) *fasthttp.RequestCtx { return ctx.(*fasthttp.RequestCtx) }

// admit returns a bucket if the request may use it as it needs, and the request's key, if it acts by one.
func (p *pool) admit(ctx context.Context, name string, n need) (*mgmt.S3Bucket, *mgmt.S3Key, error) {
	def, key := p.buckets[name], p.keyOf(ctx)
	switch hasIt := key != nil && slices.Contains(key.Buckets, name); {
	case def == nil:
		return nil, nil, s3err.GetBucketErr(s3err.ErrNoSuchBucket, name)
	case hasIt && n == toWrite && key.ReadOnly:
		return nil, nil, denied("This key may only read.")
	case hasIt:
		return def, key, nil
	case def.Public && n == toGet:
		return def, nil, nil
	case key != nil:
		return nil, nil, denied("This key does not have the bucket. On a server, gofs s3 key set can give it that.")
	}
	return nil, nil, s3err.GetAPIError(s3err.ErrAccessDenied)
}

// open returns a bucket as the request's user, if the request may use it as it needs.
func (b *backend) open(ctx context.Context, name string, n need) (*bucket.Bucket, error) {
	p := b.s.pool.Load()
	def, key, err := p.admit(ctx, name, n)
	if err != nil {
		return nil, err
	}
	user, owner := bucket.User{UID: nobody, GID: nobody}, (func() *bucket.User)(nil)
	if key != nil {
		user, owner = bucket.User{UID: key.UID, GID: key.GID}, func() *bucket.User { return p.owner(def.Name) }
	}
	found, err := b.s.reach(def, user, owner)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, s3err.APIError{Code: "NoSuchBucket", HTTPStatusCode: http.StatusNotFound,
			Description: "The bucket's directory does not exist yet. It is made for the first key that may write."}
	}
	return found, err
}

// in does what a request asks in its bucket, and returns S3's error.
func in[R any](ctx context.Context, b *backend, name string, n need,
	do func(*bucket.Bucket) (R, error)) (r R, _ error) {
	found, err := b.open(ctx, name, n)
	if err == nil {
		r, err = do(found)
	}
	return r, b.explain(name, err)
}

// change is in for a change without a result.
func (b *backend) change(ctx context.Context, name string, do func(*bucket.Bucket) error) error {
	_, err := in(ctx, b, name, toWrite, func(found *bucket.Bucket) (any, error) { return nil, do(found) })
	return err
}

// explain turns an error into S3's. A status of 5xx leaves open whether a change has been made.
func (b *backend) explain(name string, err error) error {
	refused, isS3 := errors.AsType[s3err.S3Error](err)
	switch {
	case err == nil:
		return nil
	case isS3:
		return refused
	case errors.Is(err, bucket.ErrDamaged):
		return s3err.APIError{Code: "InvalidBucketState", Description: err.Error(), HTTPStatusCode: http.StatusConflict}
	case errors.Is(err, errStopped):
		return s3err.APIError{Code: "ServiceUnavailable", HTTPStatusCode: http.StatusServiceUnavailable,
			Description: "The bucket's volume is stopped. On a server, run: gofs volume start"}
	case errors.Is(err, fs.ErrPermission):
		return denied("The permissions of the files do not allow this to the user as whom the request acts.")
	case errors.Is(err, syscall.EROFS):
		return denied("The volume is read-only, or WORM protects the file.")
	case errors.Is(err, syscall.EDQUOT):
		return s3err.GetAPIError(s3err.ErrQuotaExceeded)
	case errors.Is(err, syscall.ENOSPC):
		return s3err.GetAPIError(s3err.ErrNoSpaceLeftOnDevice)
	case errors.Is(err, gofs.ErrUnreachable), errors.Is(err, context.Canceled), errors.Is(err, fs.ErrClosed):
		return s3err.APIError{Code: "ServiceUnavailable", HTTPStatusCode: http.StatusServiceUnavailable,
			Description: "The bucket's volume cannot be reached. Try again; gofs doctor says why."}
	}
	b.s.log.Error("a request has failed", "bucket", name, "error", err)
	return s3err.GetAPIError(s3err.ErrInternalError)
}

func denied(why string) error {
	return s3err.APIError{Code: "AccessDenied", Description: why, HTTPStatusCode: http.StatusForbidden}
}

func notImplemented(why string) error {
	return s3err.APIError{Code: "NotImplemented", Description: why, HTTPStatusCode: http.StatusNotImplemented}
}

// count adds to the counters of a bucket.
func (b *backend) count(name string, count func(*mgmt.S3Counters)) {
	if def := b.s.pool.Load().buckets[name]; def != nil {
		b.s.counters.add(def.Name, count)
	}
}

// own copies a string out of the request's buffer, which the connection's next request overwrites. Whatever becomes
// part of a path needs that, since the volume's caches keep names.
func own(s string) string { return strings.Clone(s) }

// text returns "" for nil.
func text(s *string) string { return base.GetStringFromPtr(s) }

// optional returns nil for the zero value.
func optional[T comparable](value T) *T {
	if value == *new(T) {
		return nil
	}
	return &value
}

func quoted(etag string) *string { return new(`"` + etag + `"`) }
