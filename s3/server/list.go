package server

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/versity/versitygw/s3err"
	"github.com/versity/versitygw/s3response"

	"github.com/gofs/gofs/s3/bucket"
)

func (b *backend) list(ctx context.Context, name string, q bucket.Query) (*bucket.Page, error) {
	q.Prefix = own(q.Prefix)
	return in(ctx, b, name, toRead, func(found *bucket.Bucket) (*bucket.Page, error) { return found.List(q) })
}

// ListObjectsV2 has the listing's name and its last key in the continuation token.
func (b *backend) ListObjectsV2(ctx context.Context, q *s3.ListObjectsV2Input) (
	r s3response.ListObjectsV2Result, _ error) {
	query := bucket.Query{Prefix: *q.Prefix, Delimiter: *q.Delimiter, After: *q.StartAfter, Limit: int(*q.MaxKeys),
		Listing: rand.Text()}
	if *q.ContinuationToken != "" {
		token, err := base64.RawURLEncoding.DecodeString(*q.ContinuationToken)
		var ok bool
		if query.Listing, query.After, ok = strings.Cut(string(token), " "); err != nil || !ok {
			return r, s3err.APIError{Code: "InvalidArgument", HTTPStatusCode: http.StatusBadRequest,
				Description: "The continuation token is not one that a server of this pool has given."}
		}
	}
	page, err := b.list(ctx, *q.Bucket, query)
	if err != nil {
		return r, err
	}
	r = s3response.ListObjectsV2Result{Name: q.Bucket, Prefix: q.Prefix, Delimiter: optional(*q.Delimiter),
		StartAfter: optional(*q.StartAfter), ContinuationToken: optional(*q.ContinuationToken), MaxKeys: q.MaxKeys,
		KeyCount: new(int32(len(page.Objects) + len(page.Prefixes))), IsTruncated: &page.Truncated,
		Contents: contents(page, *q.FetchOwner), CommonPrefixes: prefixes(page)}
	if page.Truncated {
		r.NextContinuationToken = new(base64.RawURLEncoding.EncodeToString([]byte(query.Listing + " " + page.Last)))
	}
	return r, nil
}

func (b *backend) ListObjects(ctx context.Context, q *s3.ListObjectsInput) (r s3response.ListObjectsResult, _ error) {
	page, err := b.listMarked(ctx, *q.Bucket,
		bucket.Query{Prefix: *q.Prefix, Delimiter: *q.Delimiter, After: *q.Marker, Limit: int(*q.MaxKeys)})
	if err != nil {
		return r, err
	}
	r = s3response.ListObjectsResult{Name: q.Bucket, Prefix: q.Prefix, Delimiter: optional(*q.Delimiter),
		Marker: q.Marker, MaxKeys: q.MaxKeys, IsTruncated: &page.Truncated, Contents: contents(page, true),
		CommonPrefixes: prefixes(page)}
	if page.Truncated {
		r.NextMarker = &page.Last
	}
	return r, nil
}

func (b *backend) ListObjectVersions(ctx context.Context, q *s3.ListObjectVersionsInput) (
	r s3response.ListVersionsResult, _ error) {
	page, err := b.listMarked(ctx, *q.Bucket, bucket.Query{Prefix: *q.Prefix, Delimiter: *q.Delimiter,
		After: *q.KeyMarker, AfterVersion: *q.VersionIdMarker, Limit: int(*q.MaxKeys), Versions: true})
	if err != nil {
		return r, err
	}
	r = s3response.ListVersionsResult{Name: q.Bucket, Prefix: q.Prefix, Delimiter: optional(*q.Delimiter),
		KeyMarker: q.KeyMarker, VersionIdMarker: q.VersionIdMarker, MaxKeys: q.MaxKeys, IsTruncated: &page.Truncated,
		CommonPrefixes: prefixes(page)}
	if page.Truncated {
		r.NextKeyMarker, r.NextVersionIdMarker = &page.Last, optional(page.LastVersion)
	}
	for _, o := range page.Objects {
		if o.Marker {
			r.DeleteMarkers = append(r.DeleteMarkers, s3response.DeleteMarkerEntry{Key: &o.Key, VersionId: &o.Version,
				IsLatest: &o.Latest, LastModified: &o.Modified, Owner: owner()})
		} else {
			r.Versions = append(r.Versions, s3response.ObjectVersion{Key: &o.Key, VersionId: &o.Version,
				IsLatest: &o.Latest, LastModified: &o.Modified, Owner: owner(), ETag: quoted(o.ETag), Size: &o.Size,
				StorageClass: types.ObjectVersionStorageClassStandard, ChecksumAlgorithm: algorithms(o),
				ChecksumType: o.Checksum.Type})
		}
	}
	return r, nil
}

func contents(page *bucket.Page, withOwner bool) (all []s3response.Object) {
	for _, o := range page.Objects {
		listed := s3response.Object{Key: &o.Key, LastModified: &o.Modified, ETag: quoted(o.ETag), Size: &o.Size,
			StorageClass: types.ObjectStorageClassStandard, ChecksumAlgorithm: algorithms(o),
			ChecksumType: o.Checksum.Type}
		if withOwner {
			listed.Owner = owner()
		}
		all = append(all, listed)
	}
	return all
}

func prefixes(page *bucket.Page) (all []types.CommonPrefix) {
	for _, p := range page.Prefixes {
		all = append(all, types.CommonPrefix{Prefix: &p})
	}
	return all
}

func owner() *types.Owner { return &types.Owner{ID: new(ownerID), DisplayName: new(ownerID)} }

func algorithms(o *bucket.Object) []types.ChecksumAlgorithm {
	if o.Checksum.Algorithm == "" {
		return nil
	}
	return []types.ChecksumAlgorithm{o.Checksum.Algorithm}
}

// listMarked is list for the requests that have no token, but only the last key. Such a request continues a listing if
// it asks for just the page that this server has announced to the same key a moment ago.
func (b *backend) listMarked(ctx context.Context, name string, q bucket.Query) (*bucket.Page, error) {
	key := b.s.pool.Load().keyOf(ctx)
	if key == nil {
		return nil, s3err.GetAPIError(s3err.ErrAccessDenied)
	}
	mark := func(after, version string) string {
		return fmt.Sprintf("%q %v", []string{key.ID, name, q.Prefix, q.Delimiter, after, version}, q.Versions)
	}
	q.Listing = cmp.Or(b.marks.take(mark(q.After, q.AfterVersion)), rand.Text())
	page, err := b.list(ctx, name, q)
	if err == nil && page.Truncated && page.Remembered {
		b.marks.put(mark(page.Last, page.LastVersion), q.Listing)
	}
	return page, err
}

// markTime is how long such a page is expected.
const markTime = time.Minute

// marks has the listing of each page that is expected. The zero value is ready for concurrent use.
type marks struct {
	mu       sync.Mutex // guards expected
	expected map[string]expectedPage
}

type expectedPage struct {
	listing string
	until   time.Time
}

func (m *marks) put(mark, listing string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.expected == nil {
		m.expected = map[string]expectedPage{}
	}
	maps.DeleteFunc(m.expected, func(_ string, p expectedPage) bool { return time.Now().After(p.until) })
	m.expected[mark] = expectedPage{listing, time.Now().Add(markTime)}
}

// take returns the listing of a page, once, or "".
func (m *marks) take(mark string) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := m.expected[mark]
	if delete(m.expected, mark); time.Now().After(p.until) {
		return ""
	}
	return p.listing
}
