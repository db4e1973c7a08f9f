package web

import (
	"testing"

	"github.com/gofs/gofs/tests/demo"
)

func TestBucketsAndKeys(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	p := demo.Start(t, gofs, 72)
	b.open("https://" + p.Hosts[0] + ":24010/#s3")
	b.logIn(p.Token)

	b.click("[data-action=createBucket]")
	b.fill("#bucket [name=bucket]", "Photos")
	b.fill("#bucket [name=path]", "/<b>photos</b>")
	b.click("#bucket .primary")
	b.sees("is not a valid name for a bucket")
	b.fill("#bucket [name=bucket]", "photos")
	b.click("#bucket .primary")
	b.sees("demo:/<b>photos</b> private", "online https://"+p.Hosts[2]+":24011")
	b.click("[data-action=publishBucket]")
	b.click("#ask .primary")
	b.sees("</b> public")

	b.click("[data-action=createKey]")
	b.fill("#s3-key [name=key]", "app")
	b.fill("#s3-key [name=buckets]", "photos")
	b.click("#s3-key .primary")
	offered := b.dismiss("The secret will not be shown again.")
	if len(offered) != 4 || len(offered[1]) != 40 {
		t.Fatalf("the page offers %q", offered)
	}
	b.click("[data-action=changeKey]")
	b.fill("#s3-rights [name=user]", "33:44")
	b.click("#s3-rights [name=readOnly]")
	b.click("#s3-rights .primary")
	b.sees(offered[0], "photos (read-only) 33:44")
	if has(b.value("document.body.innerHTML"), offered[1]) == nil {
		t.Error("the secret stays on the page")
	}
	b.picture("s3", 1200, 800)
	b.picture("s3-phone", 375, 1100)

	b.click("[data-action=revokeKey]")
	b.click("#ask .primary")
	b.counts("[data-action=revokeKey]", 0)
	b.counts("dialog[open]", 0)
	b.click("[data-action=deleteBucket]")
	b.click("#ask .primary")
	b.sees("A bucket is a directory of a volume")
}
