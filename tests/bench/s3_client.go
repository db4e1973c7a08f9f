package main

import (
	"bytes"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/aws/smithy-go/aws-http-auth/credentials"
	"github.com/aws/smithy-go/aws-http-auth/sigv4"
	v4 "github.com/aws/smithy-go/aws-http-auth/v4"
)

// An s3Client makes one request at a time, and keeps a connection to each node. It shares the processors with the
// servers, so unlike tests/s3client it neither hashes what it sends nor stores what it receives.
type s3Client struct {
	http   *http.Client
	signer *sigv4.Signer
	buffer []byte
}

func newS3Client() *s3Client {
	return &s3Client{
		http:   &http.Client{Transport: &http.Transport{DisableCompression: true}, Timeout: 3 * time.Minute},
		signer: sigv4.New(func(o *v4.SignerOptions) { o.DisableDoublePathEscape, o.AddPayloadHashHeader = true, true }),
		buffer: make([]byte, 256<<10),
	}
}

func (c *s3Client) close() { c.http.CloseIdleConnections() }

// do makes a request for what follows the bucket's name in a URL, and passes the body of a success to read.
func (c *s3Client) do(n node, method, rest string, body []byte, read func(io.Reader) error) error {
	r, err := http.NewRequest(method, "http://"+n.endpoint()+"/"+s3Bucket+rest, bytes.NewReader(body))
	if err != nil {
		return err
	}
	err = c.signer.SignRequest(&sigv4.SignRequestInput{Request: r, PayloadHash: v4.UnsignedPayload(), Service: "s3",
		Region: s3Region, Credentials: credentials.Credentials{AccessKeyID: s3KeyID, SecretAccessKey: s3Secret}})
	if err != nil {
		return err
	}
	reply, err := c.http.Do(r)
	if err != nil {
		return err
	}
	defer reply.Body.Close()
	if reply.StatusCode >= http.StatusMultipleChoices {
		text, _ := io.ReadAll(reply.Body)
		return fmt.Errorf("%s %s: %s: %s", method, r.URL, reply.Status, text)
	}
	if read != nil {
		if err := read(reply.Body); err != nil {
			return fmt.Errorf("%s %s: %w", method, r.URL, err)
		}
	}
	_, err = io.Copy(io.Discard, reply.Body)
	return err
}

func (c *s3Client) createBucket() error { return c.do(0, http.MethodPut, "", nil, nil) }

func (c *s3Client) put(n node, key string, data []byte) error {
	return c.do(n, http.MethodPut, "/"+key, data, nil)
}

func (c *s3Client) delete(n node, key string) error {
	return c.do(n, http.MethodDelete, "/"+key, nil, nil)
}

// verify downloads an object, and fails unless it has the bytes of want.
func (c *s3Client) verify(n node, key string, want []byte) error {
	return c.do(n, http.MethodGet, "/"+key, nil, func(r io.Reader) error { return sameBytes(r, want, c.buffer) })
}

func sameBytes(r io.Reader, want, buffer []byte) error {
	for {
		got, err := r.Read(buffer)
		var same bool
		switch want, same = bytes.CutPrefix(want, buffer[:got]); {
		case !same:
			return errors.New("the object differs from what was uploaded")
		case err == io.EOF && len(want) > 0:
			return fmt.Errorf("the object lacks its last %d bytes", len(want))
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		}
	}
}

// list checks that there are so many keys with a prefix, in order. It returns how long each page of 1,000 has taken.
func (c *s3Client) list(n node, prefix string, want int) (pages []time.Duration, _ error) {
	query := url.Values{"list-type": {"2"}, "prefix": {prefix}, "max-keys": {"1000"}}
	for count, last := 0, ""; ; {
		var text []byte
		start := time.Now()
		err := c.do(n, http.MethodGet, "?"+query.Encode(), nil, func(r io.Reader) (err error) {
			text, err = io.ReadAll(r)
			return err
		})
		if pages = append(pages, time.Since(start)); err != nil {
			return nil, err
		}
		var page struct {
			Keys                  []string `xml:"Contents>Key"`
			IsTruncated           bool
			NextContinuationToken string
		}
		if err := xml.Unmarshal(text, &page); err != nil {
			return nil, err
		}
		for _, key := range page.Keys {
			if key <= last {
				return nil, fmt.Errorf("%s lists %s after %s", n.address(), key, last)
			}
			count, last = count+1, key
		}
		switch {
		case page.IsTruncated:
			query.Set("continuation-token", page.NextContinuationToken)
		case count != want:
			return nil, fmt.Errorf("%s lists %d objects in %s, not %d", n.address(), count, prefix, want)
		default:
			return pages, nil
		}
	}
}

// patiently calls f until it succeeds, for up to a minute.
func patiently(f func() error) error {
	for end := time.Now().Add(time.Minute); ; time.Sleep(200 * time.Millisecond) {
		if err := f(); err == nil || time.Now().After(end) {
			return err
		}
	}
}
