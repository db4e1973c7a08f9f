package server

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

func TestObjectIsAPlainFile(t *testing.T) {
	r := newRig(t)
	large := noise(1, 3<<18) // it ends where a piece does
	for key, body := range map[string]string{"a/b/c d+é%?#.txt": "hello", "empty": "", "large": large,
		strings.Repeat("n", 255): "long"} {
		put := must(r.a.putWith(key, body, s3.PutObjectInput{}))
		r.equal([]any{*put.ETag, *r.b.head(key).ETag}, []any{etagOf(body), etagOf(body)})
		r.equal(r.b.get(key) == body && string(must(r.files.ReadFile(key))) == body, true)
	}
	r.equal(r.tree(), []string{"a", "a/b", "a/b/c d+é%?#.txt", "empty", "large", strings.Repeat("n", 255)})
	for asked, want := range map[string]string{"1-3": large[1:4], "-2": large[len(large)-2:], "5-": large[5:]} {
		got, _, err := r.b.getWith("large", s3.GetObjectInput{Range: new("bytes=" + asked)})
		r.equal([]any{got == want, err}, []any{true, nil})
	}
	_, _, beyond := r.b.getWith("empty", s3.GetObjectInput{Range: new("bytes=9-")})
	r.fails("InvalidRange", beyond)
	_, _, same := r.b.getWith("empty", s3.GetObjectInput{IfNoneMatch: new(etagOf(""))})
	r.fails("NotModified", same)
	_, _, other := r.b.getWith("empty", s3.GetObjectInput{IfMatch: new(etagOf("x"))})
	r.fails("PreconditionFailed", other)
	use := r.servers[0].Status().Buckets["one"]
	r.equal([]any{use.Requests["PutObject"], use.Written}, []any{4, len(large) + 9})
}

func TestMetadataAndTags(t *testing.T) {
	r := newRig(t)
	put := must(r.a.putWith("k", "body", s3.PutObjectInput{ContentType: new("a/b"), CacheControl: new("no-store"),
		Metadata: map[string]string{"color": "red"}, Tagging: new("x=1&y=2"), ChecksumAlgorithm: "SHA256"}))
	h := r.b.head("k")
	r.equal([]any{*h.ContentType, *h.CacheControl, h.Metadata, *h.TagCount, *h.ChecksumSHA256},
		[]any{"a/b", "no-store", map[string]string{"color": "red"}, 2, *put.ChecksumSHA256})

	r.ok(r.files.WriteFile("page.html", []byte("<p>"), 0o644))
	for _, key := range []string{"k", "page.html"} {
		before := r.a.head(key)
		must(r.b.PutObjectTagging(r.Context(), &s3.PutObjectTaggingInput{Bucket: one, Key: &key,
			Tagging: &types.Tagging{TagSet: []types.Tag{{Key: new("z"), Value: new("3")}}}}))
		tags := must(r.a.GetObjectTagging(r.Context(), &s3.GetObjectTaggingInput{Bucket: one, Key: &key})).TagSet
		after := r.a.head(key)
		r.equal([]any{len(tags), *tags[0].Value, *after.ETag, after.Metadata},
			[]any{1, 3, *before.ETag, before.Metadata})
	}
	r.equal(*r.a.head("page.html").ContentType, "text/html; charset=utf-8")
}

func TestFileChangedOnAMountGetsAnotherETag(t *testing.T) {
	r := newRig(t)
	must(r.a.putWith("k", "aaaa", s3.PutObjectInput{ChecksumAlgorithm: "CRC32",
		Metadata: map[string]string{"md5": "a"}}))
	r.ok(r.files.Rename("k", "moved"), r.files.Rename("moved", "k"))
	r.equal(*r.b.head("k").ETag, etagOf("aaaa"))
	seen, mtime := map[string]bool{etagOf("aaaa"): true}, must(r.files.Stat("k")).ModTime()
	for _, body := range []string{"bbbb", "cccc", "dddd"} {
		f := must(r.files.OpenFile("k", os.O_WRONLY, 0))
		r.ok(errOf(f.WriteString(body)), f.Close())
		if body != "dddd" {
			r.ok(r.files.Chtimes("k", time.Time{}, mtime))
		}
		h := r.b.head("k")
		if seen[*h.ETag] || !strings.HasSuffix(*h.ETag, `-1"`) || h.ChecksumCRC32 != nil {
			t.Errorf("with %s it has the ETag %s and the checksum %v", body, *h.ETag, h.ChecksumCRC32)
		}
		seen[*h.ETag] = true
		listed := must(r.a.ListObjectsV2(r.Context(), &s3.ListObjectsV2Input{Bucket: one})).Contents[0]
		r.equal([]any{*listed.ETag, r.a.get("k")}, []any{*h.ETag, body})
	}
	r.equal(len(r.a.head("k").Metadata), 0)
	r.ok(errOf(r.a.putWith("k", "d", s3.PutObjectInput{IfMatch: r.b.head("k").ETag})))
}

func TestKeysThatCannotBeFiles(t *testing.T) {
	r := newRig(t)
	r.ok(r.a.put("file", "x"), r.a.put("dir/file", "x"), r.files.Symlink("../two", "out"),
		r.files.Symlink("file", "in"),
		r.files.Symlink(".gofs-s3", "state"), r.files.Mknod("pipe", os.ModeNamedPipe|0o666, 0))
	must(r.a.PutObject(r.Context(), &s3.PutObjectInput{Bucket: two, Key: new("secret")}))
	before := r.tree()
	for key, code := range map[string]string{"a//b": "InvalidArgument", "a/../b": "400", "dir/./b": "400",
		strings.Repeat("n", 256): "KeyTooLongError", strings.Repeat("n/", 512) + "n": "KeyTooLongError",
		"a\xff": "InvalidArgument", "a\x00": "InvalidArgument", ".gofs-s3/settings.json": "InvalidArgument",
		"dir/.x.gofs-s3-1": "InvalidArgument", "file/x": "ObjectParentIsFile", "file/x/y": "ObjectParentIsFile",
		"dir": "ExistingObjectIsDirectory", "out/x": "InvalidArgument", "state/x": "InvalidArgument",
		"new/": "DirectoryObjectContainsData"} {
		if got := codeOf(r.a.put(key, "y")); got != code {
			t.Errorf("%.40q: got %s, want %s", key, got, code)
		}
	}
	for _, key := range []string{"out/secret", "out", "in", "pipe", "dir", "dir/", "file/", "file/x", ".gofs-s3/"} {
		r.equal([]any{key, r.a.get(key)}, []any{key, "NoSuchKey"})
	}
	r.equal([]any{r.a.list("", "", 9), r.a.list("out/", "", 9), r.a.list("../", "", 9), r.a.list(".gofs-s3/", "/", 9)},
		"[[dir/file file] [] [] []]")
	r.ok(errOf(r.a.delete("out/secret")), errOf(r.a.delete("dir")), errOf(r.a.delete("file/")))
	r.equal(r.tree(), before)
	must(r.a.HeadObject(r.Context(), &s3.HeadObjectInput{Bucket: two, Key: new("secret")}))

	longest := strings.Repeat(strings.Repeat("n", 127)+"/", 7) + strings.Repeat("n", 128)
	r.ok(r.a.put(longest, "z"))
	r.equal([]any{len(longest), r.b.get(longest)}, []any{1024, "z"})
}

func TestDirectoriesGoWithTheirObjects(t *testing.T) {
	r := newRig(t)
	r.ok(r.files.Mkdir("mounted", 0o750), r.a.put("mounted/a/k", ""), r.a.put("x/y/k", ""), r.a.put("x/folder/", ""),
		r.a.put("x/folder/k", ""))
	r.equal(r.b.list("", "", 9), "[mounted/a/k x/folder/ x/folder/k x/y/k]")
	r.equal([]any{r.b.list("x/folder/", "/", 9), *r.b.head("x/folder/").ETag},
		[]any{"[x/folder/ x/folder/k]", etagOf("")})
	deleted := must(r.b.DeleteObjects(r.Context(), &s3.DeleteObjectsInput{Bucket: one, Delete: &types.Delete{
		Objects: []types.ObjectIdentifier{{Key: new("mounted/a/k")}, {Key: new("x/y/k")}, {Key: new("x/folder/k")},
			{Key: new("never")}}}}))
	r.equal([]any{len(deleted.Deleted), r.tree()}, "[4 [mounted x x/folder]]")
	r.fails("PreconditionFailed", errOf(r.a.putWith("x/folder/", "", s3.PutObjectInput{IfNoneMatch: new("*")})))
	r.ok(r.a.put("x/folder/k", ""), errOf(r.a.delete("x/folder/")))
	r.equal(r.b.list("", "", 9), "[x/folder/k]")
	r.ok(errOf(r.a.delete("x/folder/k")), errOf(r.a.delete("mounted/")))
	r.equal(r.tree(), "[]")

	var wg sync.WaitGroup
	for i, c := range []client{r.a, r.b, r.a, r.b} {
		wg.Go(func() {
			for key, n := fmt.Sprint("p/q/", i), 0; n < 15; n++ {
				if err := c.put(key, key); err != nil || c.get(key) != key {
					t.Errorf("%s: %v", key, err)
				} else if _, err := c.delete(key); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	r.equal(r.a.list("", "", 9), "[]")
}

func TestConditionalWritesHaveOneWinner(t *testing.T) {
	for _, versions := range []bool{false, true} {
		t.Run(fmt.Sprint("versions=", versions), func(t *testing.T) {
			r := newRig(t)
			if versions {
				r.a.setVersioning("Enabled")
			}
			const rounds = 10
			var created atomic.Int32
			var wg sync.WaitGroup
			for _, c := range []client{r.a, r.b, r.a, r.b} {
				wg.Go(func() {
					if _, err := c.putWith("n", "0", s3.PutObjectInput{IfNoneMatch: new("*")}); err == nil {
						created.Add(1)
					} else {
						r.fails("PreconditionFailed", err)
					}
					for done := 0; done < rounds && !t.Failed(); {
						body, got, err := c.getWith("n", s3.GetObjectInput{})
						if err != nil || *got.ETag != etagOf(body) {
							t.Errorf("read %q, %v, %v", body, got, err)
						} else if _, err := c.putWith("n", fmt.Sprint(must(strconv.Atoi(body))+1),
							s3.PutObjectInput{IfMatch: got.ETag}); err == nil {
							done++
						} else {
							r.fails("PreconditionFailed", err)
						}
					}
				})
			}
			wg.Wait()
			r.equal([]any{created.Load(), r.a.get("n"), r.tree()}, []any{1, 4 * rounds, "[n]"})
			if versions {
				for i, v := range r.b.versions(7) {
					r.equal(r.a.get("n", v.id), 4*rounds-i)
				}
				r.equal(len(r.b.versions(1000)), 4*rounds+1)
			}
			r.fails("PreconditionFailed", errOf(r.a.DeleteObject(r.Context(),
				&s3.DeleteObjectInput{Bucket: one, Key: new("n"), IfMatch: new(etagOf("0"))})))
			must(r.a.DeleteObject(r.Context(),
				&s3.DeleteObjectInput{Bucket: one, Key: new("n"), IfMatch: r.a.head("n").ETag}))
			r.fails("NoSuchKey", errOf(r.a.putWith("n", "", s3.PutObjectInput{IfMatch: new(etagOf("0"))})))
		})
	}
}

func TestBadUploadLeavesNothing(t *testing.T) {
	r := newRig(t)
	r.ok(r.a.put("old", "old"))
	for _, key := range []string{"old", "new/dir/k"} {
		for _, body := range []string{"x", noise(1, 1<<18), noise(1, 1<<19)} {
			r.fails("BadDigest", errOf(r.a.putWith(key, body, s3.PutObjectInput{ChecksumCRC32: new("AAAAAA==")})),
				errOf(r.a.putWith(key, body, s3.PutObjectInput{ContentMD5: new("AAAAAAAAAAAAAAAAAAAAAA==")})))
		}
		signed := must(url.Parse(must(s3.NewPresignClient(r.a.Client).PresignPutObject(r.Context(),
			&s3.PutObjectInput{Bucket: one, Key: &key})).URL))
		conn := must(net.Dial("tcp", signed.Host)).(*net.TCPConn)
		defer conn.Close()
		fmt.Fprintf(conn, "PUT %s HTTP/1.1\r\nHost: %s\r\nContent-Length: 900000\r\n\r\n%s", signed.RequestURI(),
			signed.Host, noise(1, 600000))
		r.ok(r.b.put("old", "old")) // the slow client holds nobody up
		r.equal(r.b.list("", "", 9), "[old]")
		conn.CloseWrite()
		r.equal(must(http.ReadResponse(bufio.NewReader(conn), nil)).StatusCode, 400)
	}
	r.equal([]any{r.tree(), r.a.get("old")}, "[[old] old]")
}

func TestCopy(t *testing.T) {
	r := newRig(t)
	body := noise(1, 700000)
	must(r.a.putWith("a b", body, s3.PutObjectInput{Metadata: map[string]string{"m": "1"}, Tagging: new("t=1")}))
	r.ok(r.files.WriteFile("mounted", []byte(body), 0o644))
	copyTo := func(bucket *string, key, source string, q s3.CopyObjectInput) (*s3.CopyObjectOutput, error) {
		q.Bucket, q.Key, q.CopySource = bucket, &key, &source
		return r.b.CopyObject(r.Context(), &q)
	}
	must(copyTo(two, "k", "one/a%20b", s3.CopyObjectInput{}))
	must(copyTo(one, "back", "two/k", s3.CopyObjectInput{ChecksumAlgorithm: "CRC32C"}))
	h := r.a.head("back")
	r.equal([]any{r.a.get("back") == body, *h.ETag, h.Metadata, *h.TagCount, h.ChecksumCRC32C != nil},
		[]any{true, etagOf(body), "map[m:1]", 1, true})
	must(copyTo(one, "mounted", "one/mounted",
		s3.CopyObjectInput{MetadataDirective: "REPLACE", Metadata: map[string]string{"m": "2"}}))
	h = r.a.head("mounted")
	r.equal([]any{r.a.get("mounted") == body, *h.ETag, h.Metadata}, []any{true, etagOf(body), "map[m:2]"})
	r.fails("PreconditionFailed", errOf(copyTo(one, "x", "two/k",
		s3.CopyObjectInput{CopySourceIfMatch: new(etagOf(""))})),
		errOf(copyTo(one, "back", "two/k", s3.CopyObjectInput{IfNoneMatch: new("*")})))
	r.fails("NoSuchKey", errOf(copyTo(one, "x", "two/none", s3.CopyObjectInput{})))
	r.equal(r.tree(), "[a b back mounted]")
}

func TestUnsupportedIsRefused(t *testing.T) {
	r := newRig(t)
	for _, q := range []s3.PutObjectInput{{ACL: "public-read"}, {GrantRead: new("id=x")}, {StorageClass: "GLACIER"},
		{ServerSideEncryption: "AES256"}, {SSECustomerAlgorithm: new("AES256")}, {WriteOffsetBytes: new(int64(0))},
		{WebsiteRedirectLocation: new("/x")}} {
		r.fails("NotImplemented", errOf(r.a.putWith("k", "x", q)))
	}
	r.fails("NotImplemented",
		errOf(r.a.PutBucketPolicy(r.Context(), &s3.PutBucketPolicyInput{Bucket: one, Policy: new(`{"Statement":[{` +
			`"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::one/*"}]}`)})),
		errOf(r.a.GetBucketReplication(r.Context(), &s3.GetBucketReplicationInput{Bucket: one})))
	r.fails("AccessControlListNotSupported",
		errOf(r.a.PutBucketAcl(r.Context(), &s3.PutBucketAclInput{Bucket: one, ACL: "private"})))
	r.fails("InvalidRequest", errOf(r.a.putWith("k", "x", s3.PutObjectInput{ObjectLockLegalHoldStatus: "ON"})))
	r.equal(r.tree(), "[]")
	must(r.a.putWith("k", "x", s3.PutObjectInput{ACL: "private", StorageClass: "STANDARD"}))
}

func TestOutageIsNoMissingObject(t *testing.T) {
	r := newRig(t)
	r.ok(r.a.put("k", "x"))
	restore := r.links[0].Cut()
	r.fails("ServiceUnavailable", r.a.put("k", "y"), errOf(r.a.delete("k")),
		errOf(r.a.ListObjectsV2(r.Context(), &s3.ListObjectsV2Input{Bucket: one})))
	r.equal([]any{r.a.get("k"), r.servers[0].Status().Unreachable["one"] != ""}, "[ServiceUnavailable true]")
	restore()
	for deadline := time.Now().Add(time.Minute); r.a.put("k", "z") != nil && time.Now().Before(deadline); {
		time.Sleep(50 * time.Millisecond)
	}
	r.equal([]any{r.b.get("k"), r.servers[0].Status().Unreachable}, "[z map[]]")
}

// The strings of a request are overwritten by the next one on its connection, while the caches still have its names.
func TestNamesOutlastTheirRequests(t *testing.T) {
	r := newRig(t)
	var want []string
	for i := 0; i < 150 && !t.Failed(); i++ {
		dir, key := fmt.Sprintf("%03d/", i), fmt.Sprintf("k%03d", i)
		r.equal([]any{r.a.get(key), r.a.list(dir, "/", 9)}, "[NoSuchKey []]")
		r.ok(r.a.put(key, key), r.a.put(dir+"k", ""))
		r.equal([]any{r.a.get(key), r.a.list(dir, "/", 9)}, []any{key, []string{dir + "k"}})
		r.ok(errOf(r.a.delete(key)))
		want = append(want, dir)
	}
	r.equal(r.b.list("", "/", 1000), want)
}
