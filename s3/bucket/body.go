package bucket

import (
	"crypto/md5"
	"encoding/hex"
	"errors"
	"io"
	"net/http"
	"strings"
	"syscall"

	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/versity/versitygw/s3api/utils"
	"github.com/versity/versitygw/s3err"

	"github.com/gofs/gofs/client/gofs"
)

// pieceBytes is how much of a body is in memory at a time.
const pieceBytes = 256 << 10

// A Body is the bytes of an object or a part. It is read to its end, where its Reader may still refuse it.
type Body struct {
	io.Reader
	Size   int64 // in bytes
	AtMost bool  // it may be shorter. Only Put takes such a body
	// Checksum has the algorithm that the client asks for, if any, and the value that it expects, if it says so first.
	Checksum Checksum
}

// copyTo writes no more than Size bytes of the body to w.
func (b Body) copyTo(w io.Writer) (Digest, error) {
	etag := md5.New()
	all := io.MultiWriter(w, etag)
	sum, err := utils.NewHash(hashType(b.Checksum.Algorithm))
	if err == nil {
		all = io.MultiWriter(all, sum)
	} else if b.Checksum.Algorithm != "" {
		return Digest{}, s3err.GetAPIError(s3err.ErrInvalidChecksumAlgorithm)
	}
	piece := make([]byte, min(b.Size+1, pieceBytes))
	for left, ended := b.Size, false; !ended; {
		n, err := fill(piece, b.Reader)
		if ended, left = err == io.EOF, left-int64(n); err != nil && !ended {
			return Digest{}, err
		} else if left < 0 || left > 0 && ended && !b.AtMost {
			return Digest{}, s3err.GetAPIError(s3err.ErrIncompleteBody)
		} else if _, err := all.Write(piece[:n]); err != nil {
			return Digest{}, err
		}
	}
	d := Digest{ETag: hex.EncodeToString(etag.Sum(nil))}
	if b.Checksum.Algorithm != "" {
		d.Checksum = Checksum{b.Checksum.Algorithm, types.ChecksumTypeFullObject, utils.Base64SumString(sum.Sum(nil))}
	}
	if b.Checksum.Value != "" && b.Checksum.Value != d.Checksum.Value {
		return Digest{}, s3err.GetChecksumBadDigestErr(b.Checksum.Algorithm)
	}
	return d, nil
}

// fill is io.ReadFull, but keeps an error that comes with the last bytes. That is how a wrong digest is reported.
func fill(piece []byte, r io.Reader) (n int, err error) {
	for n < len(piece) && err == nil {
		var more int
		more, err = r.Read(piece[n:])
		n += more
	}
	return n, err
}

func hashType(a types.ChecksumAlgorithm) utils.HashType {
	return utils.HashType(strings.ToLower(string(a)))
}

// body returns a range of the object.
func (o *OpenObject) body(offset, length int64, algorithm types.ChecksumAlgorithm) Body {
	return Body{Reader: io.NewSectionReader(o.File, offset, length), Size: length,
		Checksum: Checksum{Algorithm: algorithm}}
}

// copyTo copies a range of the object to the offset at of f, and returns its digest. That is the object's own,
// unless anew is set.
func (o *OpenObject) copyTo(f *gofs.File, at, offset, length int64, algorithm types.ChecksumAlgorithm,
	anew bool) (Digest, error) {
	digest, err := o.Digest, copyRange(f, at, o.File, offset, length)
	if err == nil && anew {
		digest, err = o.body(offset, length, algorithm).copyTo(io.Discard)
	}
	if err != nil {
		return Digest{}, err
	}
	now, err := o.File.Stat()
	if err == nil && !isDirKey(o.Key) && (now.Size() != o.Size || !now.ModTime().Equal(o.Modified)) {
		return Digest{}, s3err.APIError{Code: "OperationAborted", HTTPStatusCode: http.StatusConflict,
			Description: "The source was written through a mount while it was being copied. Try again."}
	}
	return digest, unlessGone(err)
}

// copyRange has the bricks copy length bytes from src to dst, or copies them itself where they cannot.
func copyRange(dst *gofs.File, at int64, src *gofs.File, offset, length int64) error {
	for length > 0 {
		n, _, err := dst.CopyRange(at, src, offset, length)
		if errors.Is(err, syscall.EXDEV) {
			n, err = io.CopyBuffer(io.NewOffsetWriter(dst, at), io.NewSectionReader(src, offset, length),
				make([]byte, min(length, pieceBytes)))
		}
		if err != nil {
			return err
		} else if n == 0 {
			return io.ErrUnexpectedEOF
		}
		at, offset, length = at+n, offset+n, length-n
	}
	return nil
}
