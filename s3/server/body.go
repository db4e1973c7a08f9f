package server

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/gofiber/fiber/v3"
	"github.com/versity/versitygw/s3api/middlewares"
	"github.com/versity/versitygw/s3api/utils"
	"github.com/versity/versitygw/s3err"

	"github.com/gofs/gofs/s3/bucket"
)

// hurry gives a request a minute for its body, unless that turns out to be an upload by a key. Otherwise anybody could
// take all of mostRequests, with forms that get a byte now and then.
func hurry(ctx fiber.Ctx) error {
	conn := ctx.RequestCtx().Conn()
	conn.SetReadDeadline(time.Now().Add(silence))
	defer conn.SetReadDeadline(time.Time{})
	return ctx.Next()
}

// bodyOf returns the body of an upload into a bucket, with the checksum in its headers. One in a trailer is checked by
// r. It may take any time, so it fails at its end if the key has lost its right meanwhile.
func (b *backend) bodyOf(ctx context.Context, name string, r io.Reader, size int64, algorithm types.ChecksumAlgorithm,
	sum bucket.Checksum) bucket.Body {
	if trailing, ok := r.(middlewares.ChecksumReader); ok {
		algorithm = cmp.Or(types.ChecksumAlgorithm(strings.ToUpper(trailing.Algorithm())), algorithm)
	}
	sum = cmp.Or(sum, checksumInQuery(ctx))
	sum.Algorithm = cmp.Or(sum.Algorithm, algorithm)
	_, isForm := r.(*utils.ContentLengthRangeReader) // its size includes the fields that follow the file
	wire(ctx).Conn().SetReadDeadline(time.Time{})
	return bucket.Body{Size: size, AtMost: isForm, Checksum: sum, Reader: &fromClient{r: r, atEnd: func() error {
		_, _, err := b.s.pool.Load().admit(ctx, name, toWrite)
		return cmp.Or(err, io.EOF)
	}}}
}

// fromClient blames the errors of a connection on the client, and does not read again after one.
type fromClient struct {
	r     io.Reader
	atEnd func() error // what to return instead of io.EOF
	ended error
}

func (c *fromClient) Read(p []byte) (n int, _ error) {
	if c.ended != nil {
		return 0, c.ended
	}
	if n, c.ended = c.r.Read(p); c.ended == io.EOF {
		c.ended = c.atEnd()
	}
	if _, isS3 := c.ended.(s3err.S3Error); errors.Is(c.ended, os.ErrDeadlineExceeded) {
		c.ended = s3err.APIError{Code: "RequestTimeout", HTTPStatusCode: http.StatusBadRequest,
			Description: "Nothing more of the body has arrived for a minute."}
	} else if c.ended != nil && c.ended != io.EOF && !isS3 {
		c.ended = s3err.GetAPIError(s3err.ErrIncompleteBody)
	}
	return n, c.ended
}

// drainBytes covers the parts and single uploads of the usual clients.
const drainBytes = 256 << 20

// drain reads the rest of an upload that has failed. Most clients read the reply only once they have sent everything,
// and would report a broken connection instead of a full volume.
func drain(ctx context.Context, body bucket.Body) {
	wire(ctx).Conn().SetReadDeadline(time.Now().Add(silence))
	io.CopyN(io.Discard, body, drainBytes)
}
