package bucket

import (
	"io/fs"
	"strings"
	"testing"
	"time"
)

// A key that is accepted stays in its bucket, and out of the server's own files.
func FuzzKey(f *testing.F) {
	for _, key := range []string{"a/b", "a/", "a//b", "../a", "/a", ".gofs-s3/x", "a/.b.gofs-s3-1", ".trashcan~/x"} {
		f.Add(key)
	}
	f.Fuzz(func(t *testing.T, key string) {
		if (&Bucket{path: "/"}).checkKey(key) != nil {
			return
		}
		dir, name := split(key)
		draft := draftName(name, positionAfter(""))
		if !fs.ValidPath(dir+name) || name == "." || strings.Contains("/"+key, "/"+stateName) ||
			len(draft) > maxName || !isReserved(draft) {
			t.Errorf("%q is accepted, with the draft %q", key, draft)
		}
	})
}

func FuzzPlace(f *testing.F) {
	f.Add(positionAfter("") + ".null.deleted")
	f.Fuzz(func(t *testing.T, name string) {
		if p, ok := parsePlace(name); ok && (p.name() != name || p.isImplied() || p.time().IsZero()) {
			t.Errorf("%q is %+v", name, p)
		}
	})
}

// No rule deletes an object on the day of its upload, except by a date.
func FuzzLifecycle(f *testing.F) {
	for _, rule := range []string{"<Expiration><Days>1</Days></Expiration>", "<Expiration><Days>0</Days></Expiration>",
		"<Filter><And><Prefix>k</Prefix><Other/></And></Filter><Expiration><Days>999999999</Days></Expiration>",
		"<NoncurrentVersionExpiration/>", "<AbortIncompleteMultipartUpload/>"} {
		f.Add("<LifecycleConfiguration><Rule><Status>Enabled</Status>" + rule + "</Rule></LifecycleConfiguration>")
	}
	f.Fuzz(func(t *testing.T, text string) {
		rules, _ := parseLifecycle(text)
		now := time.Now()
		o := &Object{Key: "k", Modified: now}
		for _, r := range rules {
			if r.expires(o, now) && r.Expiration.Date == nil || r.drops(o, now, 1000, now) ||
				r.aborts(&Upload{Key: "k", Begun: now}, now) {
				t.Errorf("%s deletes at once", text)
			}
		}
	})
}

// Whoever may write a file may give its record any parts.
func FuzzParts(f *testing.F) {
	f.Add(int64(11), int32(2), int64(5), int32(1), int64(1), int32(3))
	f.Fuzz(func(t *testing.T, size int64, count1 int32, size1 int64, count2 int32, size2 int64, number int32) {
		o := &Object{Size: size &^ (-1 << 63), Digest: Digest{Parts: []Run{{count1, size1}, {count2, size2}}}}
		if offset, length, _, err := o.Part(number); err == nil &&
			(offset < 0 || length < 0 || length > o.Size-offset) {
			t.Errorf("part %d is %d bytes at %d", number, length, offset)
		}
	})
}
