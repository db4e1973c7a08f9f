package server

import (
	"bufio"
	"bytes"
	"fmt"
	"mime/multipart"
	"net"
	"net/http"
	"net/url"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// presign signs any request for the key "root".
func (r *rig) presign(method, target string) string {
	q := must(http.NewRequest(method, r.url(0)+target, nil))
	query := q.URL.Query()
	query.Set("X-Amz-Expires", "600")
	q.URL.RawQuery = query.Encode()
	signed, _, err := v4.NewSigner().PresignHTTP(r.Context(),
		aws.Credentials{AccessKeyID: "root", SecretAccessKey: "secret of root"}, q, "UNSIGNED-PAYLOAD", "s3", "any",
		time.Now())
	r.ok(err)
	return signed
}

func TestUnknownRequestsChangeNothing(t *testing.T) {
	r := newRig(t)
	r.ok(r.a.put("k", "precious"))
	for _, q := range [][2]string{{"PUT", "/one/k?encryption"}, {"PUT", "/one/k?x-amz-copy-source=one/other"},
		{"PUT", "/one/k?x-amz-object-lock-mode=COMPLIANCE"}, {"DELETE", "/one/k?annotation"}, {"GET", "/one?abac"},
		{"POST", "/one/k?select&select-type=2"}} {
		reply, _ := r.request(q[0], r.presign(q[0], q[1]), "<A><RequestProgress/></A>")
		r.equal([]any{q, reply.StatusCode}, []any{q, 501})
	}
	_, body := r.request("GET", r.presign("GET", "/one/k?1234"), "")
	r.equal(body, "precious")
}

func TestOptionsInAPresignedQuery(t *testing.T) {
	r := newRig(t)
	put := func(query string) int {
		reply, _ := r.request("PUT", r.presign("PUT", "/one/k?"+query), "body")
		return reply.StatusCode
	}
	r.equal([]int{put("x-amz-checksum-crc32=BBBBBA%3D%3D"),
		put("x-amz-meta-color=red&x-amz-tagging=a%3D1&x-amz-checksum-crc32=AAAAAA%3D%3D")}, "[400 200]")
	r.equal([]any{r.b.head("k").Metadata, *r.b.head("k").TagCount}, "[map[color:red] 1]")
}

func TestUploadFromAForm(t *testing.T) {
	r := newRig(t)
	file := noise(1, 300000)
	post := func(acl string) int {
		signed := must(s3.NewPresignClient(r.a.Client).PresignPostObject(r.Context(),
			&s3.PutObjectInput{Bucket: one, Key: new("k")},
			func(o *s3.PresignPostOptions) { o.Conditions = []any{map[string]string{"acl": acl}} }))
		var body bytes.Buffer
		form := multipart.NewWriter(&body)
		for name, value := range signed.Values {
			form.WriteField(name, value)
		}
		form.WriteField("acl", acl)
		if acl == "private" {
			fmt.Fprint(must(form.CreateFormFile("file", "name")), file)
		} else {
			must(form.CreateFormFile("file", "name"))
		}
		r.ok(form.WriteField("submit", "Upload"), form.Close())
		reply, _ := r.request("POST", r.url(0)+"/one?x-amz-meta-unsigned=1", body.String(),
			"Content-Type", form.FormDataContentType())
		return reply.StatusCode
	}
	r.equal([]any{post("private"), post("public-read"), r.b.get("k") == file, *r.b.head("k").ETag,
		r.b.head("k").Metadata},
		[]any{204, 501, true, etagOf(file), "map[]"})
}

func TestRevokedKeyCannotFinishItsUpload(t *testing.T) {
	r := newRig(t)
	signed := must(url.Parse(r.presign("PUT", "/one/k")))
	conn := must(net.Dial("tcp", signed.Host))
	defer conn.Close()
	fmt.Fprintf(conn, "PUT %s HTTP/1.1\r\nHost: %s\r\nContent-Length: 100001\r\n\r\n%s", signed.RequestURI(),
		signed.Host, noise(1, 100000))
	for deadline := time.Now().Add(time.Minute); len(r.tree()) == 0 && time.Now().Before(deadline); {
		time.Sleep(10 * time.Millisecond)
	}
	r.config.Keys[0].Secret = "another"
	r.apply()
	fmt.Fprint(conn, "!")
	r.equal([]any{must(http.ReadResponse(bufio.NewReader(conn), nil)).StatusCode, r.tree()}, "[403 []]")
}
