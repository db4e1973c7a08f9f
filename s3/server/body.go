package server

import (
	"cmp"
	"errors"
	"io"
	"net/http"
	"os"
	"strings"

	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/versity/versitygw/s3api/middlewares"
	"github.com/versity/versitygw/s3err"

	"github.com/gofs/gofs/s3/bucket"
)

// bodyOf returns the body of an upload, with the checksum in its headers. One in a trailer is checked by r.
func bodyOf(r io.Reader, size int64, algorithm types.ChecksumAlgorithm, sum bucket.Checksum) bucket.Body {
	if trailing, ok := r.(middlewares.ChecksumReader); ok {
		algorithm = cmp.Or(types.ChecksumAlgorithm(strings.ToUpper(trailing.Algorithm())), algorithm)
	}
	sum.Algorithm = cmp.Or(sum.Algorithm, algorithm)
	return bucket.Body{Reader: &fromClient{r: r}, Size: size, Checksum: sum}
}

// fromClient blames the errors of a connection on the client, and does not read again after one.
type fromClient struct {
	r     io.Reader
	ended error
}

func (c *fromClient) Read(p []byte) (n int, _ error) {
	if c.ended != nil {
		return 0, c.ended
	}
	n, c.ended = c.r.Read(p)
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
func drain(body bucket.Body) { io.CopyN(io.Discard, body, drainBytes) }
