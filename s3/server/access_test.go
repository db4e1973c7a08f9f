package server

import (
	"strings"
	"syscall"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

func TestKeysAreLimited(t *testing.T) {
	r := newRig(t)
	ctx, reader := r.Context(), r.client("reader", 0)
	r.ok(r.a.put("k", "x"), errOf(r.a.PutObject(ctx, &s3.PutObjectInput{Bucket: two, Key: new("k")})))
	id := r.a.begin("k", s3.CreateMultipartUploadInput{}).id
	r.equal([]any{reader.get("k"), reader.list("", "", 9)}, "[x [k]]")
	buckets := must(reader.ListBuckets(ctx, nil)).Buckets
	r.equal([]any{len(buckets), *buckets[0].Name}, "[1 one]")
	r.fails("AccessDenied", reader.put("k", "y"), errOf(reader.delete("k")),
		errOf(reader.CopyObject(ctx, &s3.CopyObjectInput{Bucket: one, Key: new("c"), CopySource: new("one/k")})),
		errOf(reader.DeleteObjects(ctx, &s3.DeleteObjectsInput{Bucket: one,
			Delete: &types.Delete{Objects: []types.ObjectIdentifier{{Key: new("k")}}}})),
		errOf(reader.DeleteObjectTagging(ctx, &s3.DeleteObjectTaggingInput{Bucket: one, Key: new("k")})),
		errOf(reader.CreateMultipartUpload(ctx, &s3.CreateMultipartUploadInput{Bucket: one, Key: new("k")})),
		errOf(reader.AbortMultipartUpload(ctx,
			&s3.AbortMultipartUploadInput{Bucket: one, Key: new("k"), UploadId: id})),
		errOf(reader.DeleteBucketCors(ctx, &s3.DeleteBucketCorsInput{Bucket: one})),
		errOf(reader.DeleteBucketLifecycle(ctx, &s3.DeleteBucketLifecycleInput{Bucket: one})),
		errOf(reader.GetObject(ctx, &s3.GetObjectInput{Bucket: two, Key: new("k")})),
		errOf(reader.ListObjects(ctx, &s3.ListObjectsInput{Bucket: two})),
		errOf(reader.GetBucketCors(ctx, &s3.GetBucketCorsInput{Bucket: two})),
		errOf(reader.GetBucketLifecycleConfiguration(ctx, &s3.GetBucketLifecycleConfigurationInput{Bucket: two})),
		errOf(r.a.CreateBucket(ctx, &s3.CreateBucketInput{Bucket: new("three")})),
		errOf(r.a.DeleteBucket(ctx, &s3.DeleteBucketInput{Bucket: one})))
	r.fails("BucketAlreadyOwnedByYou", errOf(r.a.CreateBucket(ctx, &s3.CreateBucketInput{Bucket: one})))
	r.fails("NoSuchBucket", errOf(r.a.ListObjects(ctx, &s3.ListObjectsInput{Bucket: new("three")})))

	r.config.Keys[0].Buckets, r.config.Keys[1].Secret, r.config.Keys = []string{"one"}, "other", r.config.Keys[:2]
	r.apply()
	r.fails("AccessDenied",
		errOf(r.a.CopyObject(ctx, &s3.CopyObjectInput{Bucket: one, Key: new("c"), CopySource: new("two/k")})))
	r.equal([]any{reader.get("k"), r.client("ann", 1).get("k")}, "[SignatureDoesNotMatch InvalidAccessKeyId]")
	r.fails("SignatureDoesNotMatch",
		errOf(reader.GetBucketLifecycleConfiguration(ctx, &s3.GetBucketLifecycleConfigurationInput{Bucket: one})))
}

func TestKeyActsAsItsUser(t *testing.T) {
	r := newRig(t)
	ann := r.client("ann", 0)
	r.a.setVersioning("Enabled")
	r.ok(r.files.Mkdir("home", 0o755), r.files.Chown("home", 1000, 1000), r.files.Mkdir("closed", 0o700),
		r.files.WriteFile("secret", nil, 0o600), r.a.put("open", "x"), ann.put("home/a/k", "1"),
		ann.put("home/a/k", "2"))
	old := *must(r.a.putWith("closed/k", "1", s3.PutObjectInput{})).VersionId
	r.ok(r.a.put("closed/k", "2"))
	owner := must(r.files.Stat("home/a/k")).Sys().(*syscall.Stat_t)
	r.equal([]any{owner.Uid, owner.Gid, ann.list("", "", 9)}, "[1000 1000 [home/a/k open secret]]")
	r.equal([]any{ann.get("open"), ann.get("secret"), ann.get("closed/k", old)}, "[x AccessDenied AccessDenied]")
	id := r.a.begin("home/k", s3.CreateMultipartUploadInput{}).id
	r.fails("AccessDenied", ann.put("open", "y"), ann.put("folder/", ""), errOf(ann.delete("open")),
		errOf(ann.delete("open", *r.a.head("open").VersionId)), errOf(ann.delete("closed/k", old)),
		errOf(ann.delete("closed/")),
		errOf(ann.DeleteObjectTagging(r.Context(), &s3.DeleteObjectTaggingInput{Bucket: one, Key: new("open")})),
		errOf(ann.DeleteBucketCors(r.Context(), &s3.DeleteBucketCorsInput{Bucket: one})),
		errOf(ann.ListObjects(r.Context(), &s3.ListObjectsInput{Bucket: one, Prefix: new("closed/")})),
		errOf(ann.AbortMultipartUpload(r.Context(),
			&s3.AbortMultipartUploadInput{Bucket: one, Key: new("home/k"), UploadId: id})))
	r.ok(r.files.RemoveAll("closed")) // its history stays closed
	r.equal([]any{ann.get("closed/k", old), r.a.get("closed/k", old), len(ann.versions(9))}, "[AccessDenied 1 4]")

	// The oldest key that may write gets the directory of a new bucket, whichever comes first.
	must(r.b.HeadBucket(r.Context(), &s3.HeadBucketInput{Bucket: two}))
	must(ann.PutObject(r.Context(), &s3.PutObjectInput{Bucket: two, Key: new("k")}))

	r.ok(r.files.Chown(".gofs-s3", 1000, 1000))
	r.fails("InvalidBucketState", r.a.put("k", ""))
}

func TestPublicBucketAndPresignedURLs(t *testing.T) {
	r := newRig(t)
	r.a.setVersioning("Enabled")
	old := *must(r.a.putWith("k", "old", s3.PutObjectInput{})).VersionId
	r.ok(r.files.WriteFile("secret", []byte("secret"), 0o640))
	signer := s3.NewPresignClient(r.a.Client)
	put := must(signer.PresignPutObject(r.Context(), &s3.PutObjectInput{Bucket: one, Key: new("k")})).URL
	get := must(signer.PresignGetObject(r.Context(), &s3.GetObjectInput{Bucket: one, Key: new("k")})).URL
	status := func(method, url string, headers ...string) int {
		reply, _ := r.request(method, url, map[string]string{"PUT": "new"}[method], headers...)
		return reply.StatusCode
	}
	base := r.url(1) + "/one"
	r.equal([]int{status("PUT", put), status("GET", get), status("GET", strings.Replace(get, "/k", "/secret", 1)),
		status("PUT", get), status("GET", base+"/k")}, "[200 200 403 403 403]")

	r.config.Buckets[0].Public = true
	r.apply()
	_, body := r.request("GET", base+"/k", "")
	r.equal([]any{body, status("HEAD", base+"/k"), status("GET", base+"/none")}, "[new 200 404]")
	r.equal([]int{status("GET", base+"/k", "Range", "bytes=1-", "If-Range", etagOf("new")),
		status("GET", base+"/k", "Range", "bytes=1-", "If-Range", etagOf("old"))}, "[206 200]")
	for _, request := range []string{"GET /secret", "GET ", "GET ?versions", "GET ?uploads", "GET ?lifecycle",
		"GET ?cors", "GET ?policy", "GET ?acl", "GET /k?tagging",
		"GET /k?versionId=" + old, "PUT /k", "DELETE /k", "POST /k?uploads", "DELETE ?lifecycle"} {
		method, rest, _ := strings.Cut(request, " ")
		r.equal([]any{request, status(method, base+rest)}, []any{request, 403})
	}
	must(r.a.putWith("k", "x", s3.PutObjectInput{ACL: "public-read"}))
}

func TestCORS(t *testing.T) {
	r := newRig(t)
	preflight := func() string {
		reply, _ := r.request("OPTIONS", r.url(1)+"/one/k", "", "Origin", "https://app.example",
			"Access-Control-Request-Method", "PUT")
		return reply.Header.Get("Access-Control-Allow-Origin")
	}
	r.equal(preflight(), "")
	must(r.a.PutBucketCors(r.Context(), &s3.PutBucketCorsInput{Bucket: one, CORSConfiguration: &types.CORSConfiguration{
		CORSRules: []types.CORSRule{{AllowedMethods: []string{"PUT"},
			AllowedOrigins: []string{"https://app.example"}}}}}))
	r.equal(preflight(), "https://app.example")
	must(r.a.DeleteBucketCors(r.Context(), &s3.DeleteBucketCorsInput{Bucket: one}))
	r.equal(preflight(), "")
}

func TestVersionsOfOthersAreSafe(t *testing.T) {
	r := newRig(t)
	ann := r.client("ann", 0)
	r.ok(r.a.put("roots/k", "first"))
	r.a.setVersioning("Enabled")
	id := *must(r.a.putWith("roots/k", "precious", s3.PutObjectInput{})).VersionId
	r.ok(r.files.Chown(".", 1000, 1000), errOf(r.a.delete("roots/k")))
	r.fails("AccessDenied", errOf(ann.delete("roots/k", id))) // although its directory has gone
	r.ok(ann.put("roots/x", ""))
	ann.setVersioning("Suspended")
	r.fails("AccessDenied", errOf(ann.delete("roots/k", id)), errOf(ann.delete("roots/k")), ann.put("roots/k", ""))
	r.equal([]any{r.a.get("roots/k", id), r.a.get("roots/k", "null")}, "[precious first]")
	ann.setVersioning("Enabled")

	id = *must(r.a.putWith("k", "unreadable", s3.PutObjectInput{})).VersionId
	r.ok(r.files.Chmod("k", 0o600), ann.put("k", "new"))
	r.equal([]any{r.a.get("k", id), ann.get("k", id)}, "[unreadable AccessDenied]")
}

func TestReadOnlyKeyMakesNoDirectory(t *testing.T) {
	r := newRig(t)
	ann := r.config.Keys[2]
	r.config.Keys[1].Buckets, r.config.Keys = []string{"two"}, r.config.Keys[1:2]
	r.apply()
	r.fails("NoSuchBucket", errOf(r.client("reader", 0).ListObjects(r.Context(), &s3.ListObjectsInput{Bucket: two})))
	r.config.Keys = append(r.config.Keys, ann)
	r.apply()
	must(r.client("ann", 0).PutObject(r.Context(), &s3.PutObjectInput{Bucket: two, Key: new("k")}))
}
