package server

import (
	"crypto/md5"
	"fmt"
	"io/fs"
	"strings"
	"sync"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/gofs/gofs/client/gofs"
)

const partSize = 5 << 20

type upload struct {
	key, id   *string
	algorithm types.ChecksumAlgorithm
	parts     sync.Map // number → types.CompletedPart
}

func (c client) begin(key string, q s3.CreateMultipartUploadInput) *upload {
	q.Bucket, q.Key = one, &key
	return &upload{key: &key, id: must(c.CreateMultipartUpload(c.ctx, &q)).UploadId, algorithm: q.ChecksumAlgorithm}
}

func (c client) putPartWith(u *upload, n int32, body string, q s3.UploadPartInput) error {
	q.Bucket, q.Key, q.UploadId, q.PartNumber, q.Body = one, u.key, u.id, &n, strings.NewReader(body)
	r, err := c.UploadPart(c.ctx, &q)
	if err == nil {
		u.parts.Store(n, types.CompletedPart{PartNumber: &n, ETag: r.ETag, ChecksumCRC32: r.ChecksumCRC32})
	}
	return err
}

func (c client) putPart(u *upload, n int32, body string) error {
	return c.putPartWith(u, n, body, s3.UploadPartInput{ChecksumAlgorithm: u.algorithm})
}

func (c client) completeWith(u *upload, q s3.CompleteMultipartUploadInput, numbers ...int32) (
	*s3.CompleteMultipartUploadOutput, error) {
	q.Bucket, q.Key, q.UploadId, q.MultipartUpload = one, u.key, u.id, &types.CompletedMultipartUpload{}
	for _, n := range numbers {
		p, _ := u.parts.LoadOrStore(n, types.CompletedPart{PartNumber: &n, ETag: new(etagOf(""))})
		q.MultipartUpload.Parts = append(q.MultipartUpload.Parts, p.(types.CompletedPart))
	}
	return c.CompleteMultipartUpload(c.ctx, &q)
}

func (c client) complete(u *upload, numbers ...int32) error {
	return errOf(c.completeWith(u, s3.CompleteMultipartUploadInput{}, numbers...))
}

func (r *rig) draftOf(u *upload) fs.FileInfo {
	return must(r.files.Stat("." + *u.key + gofs.UploadMark + *u.id))
}

// holds checks that a key is the parts, and that nothing else is left of its upload.
func (r *rig) holds(key string, parts ...string) {
	r.Helper()
	etags := md5.New()
	for _, p := range parts {
		sum := md5.Sum([]byte(p))
		etags.Write(sum[:])
	}
	r.equal([]any{r.a.get(key) == strings.Join(parts, ""), *r.b.head(key).ETag, r.tree()},
		[]any{true, fmt.Sprintf(`"%x-%d"`, etags.Sum(nil), len(parts)), []string{key}})
	r.equal(must(r.files.ReadDir(".gofs-s3/.gofs-s3-uploads")), "[]")
}

func TestEqualPartsAreWrittenInPlace(t *testing.T) {
	r := newRig(t)
	parts := []string{noise(1, partSize), noise(2, partSize), noise(3, partSize), "end"}
	u := r.a.begin("k", s3.CreateMultipartUploadInput{ContentType: new("a/b"), ChecksumAlgorithm: "CRC32",
		ChecksumType: "FULL_OBJECT"})
	r.ok(r.a.putPart(u, 4, parts[3])) // before any that tells the stride
	var wg sync.WaitGroup
	for i, c := range []client{r.a, r.b, r.a} {
		wg.Go(func() { r.fails("<nil>", c.putPart(u, int32(i+1), parts[i])) })
	}
	wg.Wait()
	draft := r.draftOf(u)
	listed := must(r.b.ListParts(r.Context(), &s3.ListPartsInput{Bucket: one, Key: u.key, UploadId: u.id,
		PartNumberMarker: new("1"), MaxParts: new(int32(2))}))
	r.equal([]any{draft.Size(), r.b.list("", "", 9), len(listed.Parts), *listed.NextPartNumberMarker,
		*listed.IsTruncated},
		[]any{3 * partSize, "[]", 2, 3, true})
	r.ok(r.b.complete(u, 1, 2, 3, 4), r.a.complete(u, 1, 2, 3, 4)) // the client has missed the first reply
	r.holds("k", parts...)
	r.equal(gofs.SameFile(draft, must(r.files.Stat("k"))), true)

	// The SDK compares the checksum with the bytes.
	_, whole, err := r.a.getWith("k", s3.GetObjectInput{ChecksumMode: "ENABLED"})
	r.equal([]any{err, whole.ChecksumCRC32 != nil, whole.ChecksumType, *whole.ContentType},
		"[<nil> true FULL_OBJECT a/b]")
	for i, want := range parts {
		got, reply, err := r.a.getWith("k", s3.GetObjectInput{PartNumber: new(int32(i + 1))})
		r.equal([]any{got == want, *reply.PartsCount, err}, "[true 4 <nil>]")
	}
	r.fails("NoSuchUpload", r.a.putPart(u, 1, "late"))
}

func TestSecondAttemptSparesTheFirst(t *testing.T) {
	r := newRig(t)
	first, second := noise(1, partSize), noise(2, partSize)
	bad := s3.UploadPartInput{ChecksumCRC32: new("AAAAAA==")}
	u := r.a.begin("k", s3.CreateMultipartUploadInput{})
	r.ok(r.a.putPart(u, 1, first), r.a.putPart(u, 2, first), r.b.putPart(u, 2, "x"), r.b.putPart(u, 2, second))
	r.fails("BadDigest", r.b.putPartWith(u, 1, second, bad), r.b.putPartWith(u, 3, second, bad))
	r.ok(r.a.putPart(u, 3, "end"), r.a.put("k", "other"))
	r.fails("InvalidPartOrder", r.a.complete(u, 2, 1))
	r.fails("InvalidPart", r.a.complete(u, 1, 9))
	r.fails("PreconditionFailed", errOf(r.a.completeWith(u, s3.CompleteMultipartUploadInput{IfNoneMatch: new("*")}, 1)))
	r.ok(r.a.complete(u, 1, 2, 3))
	r.holds("k", first, second, "end")
}

func TestUnequalPartsAreCopied(t *testing.T) {
	r := newRig(t)
	parts := []string{noise(1, partSize), noise(2, partSize+1), noise(3, 9)}
	r.ok(r.a.put("k", "xx"+parts[1]))
	u := r.a.begin("k", s3.CreateMultipartUploadInput{ChecksumAlgorithm: "CRC32"})
	r.ok(r.a.putPart(u, 2, parts[0]), r.b.putPart(u, 3, "small"), r.a.putPart(u, 9, parts[2]))
	copied := must(r.b.UploadPartCopy(r.Context(), &s3.UploadPartCopyInput{Bucket: one, Key: u.key, UploadId: u.id,
		PartNumber: new(int32(5)), CopySource: new("one/k"), CopySourceRange: new(fmt.Sprint("bytes=2-", partSize+2))}))
	u.parts.Store(int32(5), types.CompletedPart{PartNumber: new(int32(5)), ETag: copied.CopyPartResult.ETag})
	r.fails("EntityTooSmall", r.a.complete(u, 2, 3, 5))
	r.ok(r.a.complete(u, 2, 5, 9))
	r.holds("k", parts...)
	r.equal(strings.HasSuffix(*r.a.head("k").ChecksumCRC32, "=-3"), true)
}

func TestUploadsAreListedAndAborted(t *testing.T) {
	r := newRig(t)
	for _, key := range []string{"b", "a/x", "b", "c"} {
		r.ok(r.a.putPart(r.a.begin(key, s3.CreateMultipartUploadInput{}), 1, "x"))
	}
	var keys []string
	q := &s3.ListMultipartUploadsInput{Bucket: one, MaxUploads: new(int32(1))}
	for pages := s3.NewListMultipartUploadsPaginator(r.b, q); pages.HasMorePages(); {
		for _, u := range must(pages.NextPage(r.Context())).Uploads {
			abort := &s3.AbortMultipartUploadInput{Bucket: one, Key: u.Key, UploadId: u.UploadId}
			must(r.b.AbortMultipartUpload(r.Context(), abort))
			r.fails("NoSuchUpload", errOf(r.b.AbortMultipartUpload(r.Context(), abort)))
			keys = append(keys, *u.Key)
		}
	}
	r.equal([]any{keys, r.tree(), must(r.files.ReadDir(".gofs-s3/.gofs-s3-uploads"))}, "[[a/x b b c] [] []]")
	r.fails("NoSuchUpload", r.a.putPart(&upload{key: new("k"), id: new("../..")}, 1, "x"))
}
