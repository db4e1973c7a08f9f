package pool

import (
	"errors"
	"strings"
	"testing"
)

func TestS3ObjectLock(t *testing.T) {
	p := newS3Pool(t, "features.worm-object-lock on features.retention-mode enterprise")
	p.mount("vol")
	p.check(p.through[0].Configure("versioning",
		"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"))
	p.check(p.through[1].Configure("object-lock", `<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>
		<Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule>
		</ObjectLockConfiguration>`))
	p.check(p.through[2].Put("d/backup", []byte("precious")))
	locked, err := p.through[0].Get("d/backup")
	p.check(err)
	survives := func(what string) {
		t.Helper()
		for _, c := range p.through {
			p.refused("AccessDenied", c.DeleteVersion("d/backup", locked.Version))
			if got, err := c.GetVersion("d/backup", locked.Version); err != nil || string(got.Data) != "precious" {
				t.Fatalf("after %s, the locked version has %q: %v", what, got.Data, err)
			}
		}
	}
	survives("the upload")

	p.Sh("echo ruin >%s", p.file("d/backup"))
	survives("an edit")
	if out := p.Sh("! rm -rf %s", p.file("")); !strings.Contains(out, "Read-only file system") {
		t.Errorf("rm -rf says: %s", out)
	}
	survives("rm -rf")
	p.check(p.through[1].Put("d/backup", []byte("later")))
	p.serves("d/backup", []byte("later"))
	survives("another upload")

	p.nodes[0].Do("s3 bucket delete photos")
	p.nodes[0].Do("volume stop vol")
	p.nodes[0].Refuses("WORM retains files", "volume delete vol")
}

// An upload is a new file until it has its name, and is then sealed like any other.
func TestS3OnWORMVolume(t *testing.T) {
	p := newS3Pool(t, "features.worm-file-level on features.default-retention-period 1d")
	p.mount("vol")
	small, large := []byte("text"), content("large", 5<<20+1000)
	p.check(errors.Join(p.through[0].Put("small", small), p.through[1].PutParts("large", large[:5<<20], large[5<<20:])))
	p.Sh("chmod a-w %s %s", p.file("small"), p.file("large"))
	for key, data := range map[string][]byte{"small": small, "large": large} {
		p.refused("AccessDenied", p.through[2].Put(key, []byte("other")))
		p.refused("AccessDenied", p.through[2].Delete(key))
		p.serves(key, data)
	}
	if names := p.Sh("ls -A -I .gofs-s3 %s", p.file("")); names != "large\nsmall\n" {
		t.Errorf("the bucket's directory has\n%s", names)
	}
}
