package server

import (
	"bytes"
	"context"
	"crypto/md5"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go"

	"github.com/gofs/gofs/client/gofs"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/tests/memvolume"
	"github.com/gofs/gofs/volfile/volgen"
)

// A rig is two servers with the buckets "one" and "two", in /s3 of a volume in memory.
type rig struct {
	*testing.T
	volume  *memvolume.Volume
	config  mgmt.S3Config
	servers [2]*Server
	links   [2]*memvolume.Link
	ports   [2]int
	// files is /s3/one for root, through a connection of its own, like a mount.
	files *gofs.Volume
	// a and b have the key "root", and use one server each.
	a, b client
}

func newRig(t *testing.T, amend ...func(*volgen.Volume)) *rig {
	t.Parallel()
	r := &rig{T: t, volume: memvolume.New(t, amend...)}
	r.config = mgmt.S3Config{
		Buckets: []mgmt.S3Bucket{{Name: "one", Volume: "v", Path: "/s3/one"},
			{Name: "two", Volume: "v", Path: "/s3/two"}},
		Keys: []mgmt.S3Key{{ID: "root", Buckets: []string{"one", "two"}, Created: time.Unix(2, 0)},
			{ID: "reader", Buckets: []string{"one"}, ReadOnly: true},
			{ID: "ann", Buckets: []string{"one", "two"}, UID: 1000, GID: 1000, Created: time.Unix(1, 0)}}}
	for i := range r.config.Keys {
		r.config.Keys[i].Secret = "secret of " + r.config.Keys[i].ID
	}
	whole := must(r.dial(t.Context(), r.volume.NewLink())).As(0, 0)
	t.Cleanup(func() { whole.Close() })
	r.ok(whole.MkdirAll("s3/one", 0o755))
	r.files = must(whole.Sub("s3/one"))
	for i := range r.servers {
		r.links[i] = r.volume.NewLink()
		r.servers[i] = must(New(Config{Host: "127.0.0.1", Log: slog.New(slog.NewTextHandler(t.Output(), nil)),
			Dial: func(ctx context.Context, _ string) (*gofs.Volume, error) { return r.dial(ctx, r.links[i]) }}))
		t.Cleanup(func() { r.ok(r.servers[i].Close()) })
	}
	r.apply()
	r.a, r.b = r.client("root", 0), r.client("root", 1)
	return r
}

func (r *rig) dial(ctx context.Context, link *memvolume.Link) (*gofs.Volume, error) {
	return gofs.Dial(ctx, link.URL, &gofs.Options{Credential: "/nonexistent/key", NoSnapshots: true,
		OutageTimeout: 2 * time.Second})
}

// apply gives both servers the configuration, each with a port of its own.
func (r *rig) apply() {
	for i, s := range r.servers {
		for cfg := r.config; ; r.ports[i] = 0 { // until no other test has been quicker to take it
			if r.ports[i] == 0 {
				l := must(net.Listen("tcp", "127.0.0.1:0"))
				r.ports[i] = l.Addr().(*net.TCPAddr).Port
				l.Close()
			}
			cfg.PlainPort = r.ports[i]
			if s.Apply(&cfg); s.Status().Problem == "" {
				break
			}
		}
	}
}

func (r *rig) url(server int) string { return fmt.Sprint("http://127.0.0.1:", r.ports[server]) }

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func errOf(_ any, err error) error { return err }

func (r *rig) ok(errs ...error) {
	r.Helper()
	if err := errors.Join(errs...); err != nil {
		r.Fatal(err)
	}
}

func codeOf(err error) string {
	if e, ok := errors.AsType[smithy.APIError](err); ok {
		return e.ErrorCode()
	}
	return fmt.Sprint(err)
}

// fails checks that each of errs has S3's code.
func (r *rig) fails(code string, errs ...error) {
	r.Helper()
	for i, err := range errs {
		if codeOf(err) != code {
			r.Errorf("request %d: got %v, want %s", i+1, err, code)
		}
	}
}

// equal compares values as they are printed.
func (r *rig) equal(got, want any) {
	r.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		r.Errorf("got %.2000s, want %.2000s", fmt.Sprint(got), fmt.Sprint(want))
	}
}

// tree returns the paths in the bucket "one", apart from its state.
func (r *rig) tree() (paths []string) {
	r.ok(fs.WalkDir(r.files.FS(), ".", func(name string, e fs.DirEntry, err error) error {
		if name == ".gofs-s3" {
			return fs.SkipDir
		} else if name != "." {
			paths = append(paths, name)
		}
		return err
	}))
	return paths
}

// request makes one without an SDK, and returns the reply with its body.
func (r *rig) request(method, url, body string, headers ...string) (*http.Response, string) {
	r.Helper()
	q := must(http.NewRequestWithContext(r.Context(), method, url, strings.NewReader(body)))
	for h := range slices.Chunk(headers, 2) {
		q.Header.Set(h[0], h[1])
	}
	q.Close = true
	reply, err := http.DefaultTransport.RoundTrip(q)
	r.ok(err)
	defer reply.Body.Close()
	return reply, string(must(io.ReadAll(reply.Body)))
}

// A client is the AWS SDK, without retries. Its own methods use the bucket "one".
type client struct {
	*s3.Client
	ctx context.Context
}

var one, two = new("one"), new("two")

func (r *rig) client(key string, server int) client {
	transport := &http.Transport{DisableCompression: true}
	r.Cleanup(transport.CloseIdleConnections)
	return client{s3.New(s3.Options{Region: "any", BaseEndpoint: new(r.url(server)), UsePathStyle: true,
		Retryer: aws.NopRetryer{}, HTTPClient: &http.Client{Transport: transport},
		RequestChecksumCalculation: aws.RequestChecksumCalculationWhenRequired,
		Credentials: aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
			return aws.Credentials{AccessKeyID: key, SecretAccessKey: "secret of " + key}, nil
		})}), r.Context()}
}

func (c client) putWith(key, body string, q s3.PutObjectInput) (*s3.PutObjectOutput, error) {
	q.Bucket, q.Key, q.Body = one, &key, strings.NewReader(body)
	return c.PutObject(c.ctx, &q)
}

func (c client) put(key, body string) error { return errOf(c.putWith(key, body, s3.PutObjectInput{})) }

func (c client) getWith(key string, q s3.GetObjectInput) (string, *s3.GetObjectOutput, error) {
	q.Bucket, q.Key = one, &key
	r, err := c.GetObject(c.ctx, &q)
	if err != nil {
		return "", nil, err
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	return string(body), r, err
}

// get returns the object, or the code of the error.
func (c client) get(key string, version ...string) string {
	body, _, err := c.getWith(key, s3.GetObjectInput{VersionId: optional(strings.Join(version, ""))})
	if err != nil {
		return codeOf(err)
	}
	return body
}

func (c client) head(key string) *s3.HeadObjectOutput {
	return must(c.HeadObject(c.ctx, &s3.HeadObjectInput{Bucket: one, Key: &key, ChecksumMode: "ENABLED"}))
}

func (c client) delete(key string, version ...string) (*s3.DeleteObjectOutput, error) {
	return c.DeleteObject(c.ctx,
		&s3.DeleteObjectInput{Bucket: one, Key: &key, VersionId: optional(strings.Join(version, ""))})
}

// list returns the keys and common prefixes of all pages.
func (c client) list(prefix, delimiter string, limit int32) (all []string) {
	q := &s3.ListObjectsV2Input{Bucket: one, Prefix: &prefix, Delimiter: &delimiter, MaxKeys: &limit}
	for pages := s3.NewListObjectsV2Paginator(c, q); pages.HasMorePages(); {
		page, from := must(pages.NextPage(c.ctx)), len(all)
		for _, o := range page.Contents {
			all = append(all, *o.Key)
		}
		for _, p := range page.CommonPrefixes {
			all = append(all, *p.Prefix)
		}
		if len(page.CommonPrefixes) > 0 {
			slices.Sort(all[from:])
		}
	}
	return all
}

func etagOf(body string) string { return fmt.Sprintf(`"%x"`, md5.Sum([]byte(body))) }

// noise returns so many bytes, which differ with the seed.
func noise(seed byte, size int) string {
	var b bytes.Buffer
	io.CopyN(&b, rand.NewChaCha8([32]byte{seed}), int64(size))
	return b.String()
}
