// Package s3client is a small S3 client for tests. AWS's library signs its requests. Unlike the SDKs it never sends a
// change twice, so a test knows what the server was asked and sees every error.
package s3client

import (
	"bytes"
	"context"
	"crypto/md5"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/aws/smithy-go/aws-http-auth/credentials"
	"github.com/aws/smithy-go/aws-http-auth/sigv4"
	v4 "github.com/aws/smithy-go/aws-http-auth/v4"
)

// A Key is an access key.
type Key struct{ ID, Secret string }

// A Dialer makes connections.
type Dialer = func(ctx context.Context, network, address string) (net.Conn, error)

// Config says which bucket a Client uses, and how.
type Config struct {
	Server  string // HOST:PORT, for HTTPS
	Bucket  string
	Key     Key
	TLS     *tls.Config
	Dial    Dialer        // nil: as usual
	Timeout time.Duration // for each request
}

// A Client uses one bucket through one server. Its methods may be called concurrently.
type Client struct {
	cfg  Config
	http *http.Client
}

// New returns a client, which connects when it is first used.
func New(cfg Config) *Client {
	transport := &http.Transport{DialContext: cfg.Dial, TLSClientConfig: cfg.TLS, DisableCompression: true}
	return &Client{cfg, &http.Client{Transport: transport, Timeout: cfg.Timeout}}
}

// Close closes the idle connections. The client can still be used.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// An Error is a reply that is not a success.
type Error struct {
	Status        int `xml:"-"`
	Code, Message string
}

func (e *Error) Error() string { return fmt.Sprintf("%d %s: %s", e.Status, e.Code, e.Message) }

// Code returns the code of the Error in err, such as "NoSuchKey", or "" if there is none.
func Code(err error) string {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	return ""
}

// IsUnsent reports whether a request has failed before any of it left the machine.
func IsUnsent(err error) bool {
	e, ok := errors.AsType[*net.OpError](err)
	return ok && e.Op == "dial"
}

type request struct {
	method, key string
	query       url.Values
	condition   Condition
	body        []byte
	withMD5     bool // which S3 demands for some requests
}

// send makes a request, and returns the reply.
func (c *Client) send(q request) (Object, error) {
	u := url.URL{Scheme: "https", Host: c.cfg.Server, Path: "/" + c.cfg.Bucket + "/" + q.key,
		RawQuery: q.query.Encode()}
	o, err := c.exchange(u.String(), q)
	if err != nil {
		return Object{}, fmt.Errorf("%s %s: %w", q.method, &u, err)
	}
	return o, nil
}

func (c *Client) exchange(address string, q request) (Object, error) {
	r, err := http.NewRequest(q.method, address, bytes.NewReader(q.body))
	if err != nil {
		return Object{}, err
	}
	q.condition.addTo(r.Header)
	if q.withMD5 {
		sum := md5.Sum(q.body)
		r.Header.Set("Content-MD5", base64.StdEncoding.EncodeToString(sum[:]))
	}
	if err := c.sign(r, q.body); err != nil {
		return Object{}, err
	}
	reply, err := c.http.Do(r)
	if err != nil {
		return Object{}, errors.Unwrap(err) // without the address, which send adds
	}
	defer reply.Body.Close()
	body, err := io.ReadAll(reply.Body)
	if err == nil && reply.StatusCode >= http.StatusMultipleChoices {
		refusal := &Error{Status: reply.StatusCode}
		err = errors.Join(refusal, xml.Unmarshal(body, refusal))
	}
	return Object{body, reply.Header.Get("ETag"), reply.Header.Get("X-Amz-Version-Id")}, err
}

func (c *Client) sign(r *http.Request, body []byte) error {
	sum := sha256.Sum256(body)
	signer := sigv4.New(func(o *v4.SignerOptions) { o.DisableDoublePathEscape, o.AddPayloadHashHeader = true, true })
	return signer.SignRequest(&sigv4.SignRequestInput{Request: r, PayloadHash: sum[:], Service: "s3",
		Region:      "us-east-1",
		Credentials: credentials.Credentials{AccessKeyID: c.cfg.Key.ID, SecretAccessKey: c.cfg.Key.Secret}})
}
