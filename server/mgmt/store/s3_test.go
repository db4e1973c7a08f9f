package store

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/gofs/gofs/internal/rules/feature"
)

func afterS3(t *testing.T, s *State, changes ...ChangeS3) *State {
	t.Helper()
	for _, c := range changes {
		next, err := s.Apply(&Command{ChangeS3: &c})
		if err != nil {
			t.Fatal(err)
		} else if next.S3Revision != s.S3Revision+1 {
			t.Errorf("revision %d follows %d", next.S3Revision, s.S3Revision)
		}
		s = next
	}
	return s
}

func bucketAt(name, volume, dir string) ChangeS3 {
	return ChangeS3{AddBucket: &Bucket{Name: name, Volume: volume, Path: dir}, Authority: []byte("authority " + name)}
}

// poolWithS3 has the volumes v and w, the buckets photos and music in v, and the key app for both.
func poolWithS3(t *testing.T) *State {
	s := &State{Level: feature.S3, Nodes: map[string]Node{},
		Volumes: map[string]*Volume{"v": {Name: "v", ID: "1", Replica: 1}, "w": {Name: "w", ID: "2", Replica: 1}}}
	return afterS3(t, s, bucketAt("photos", "v", "/a/photos"), bucketAt("music", "v", "/a/photos2"),
		ChangeS3{AddKey: &S3Key{Name: "app", ID: "APP", Secret: "SEKRIT", Buckets: []string{"photos", "music"}}})
}

func TestS3Refusals(t *testing.T) {
	s := poolWithS3(t)
	for want, c := range map[string]ChangeS3{
		"bucket photos exists":             bucketAt("photos", "w", "/"),
		"Volume x does not exist":          bucketAt("new", "x", "/"),
		"v:/ overlaps bucket":              bucketAt("new", "v", "/"),
		"v:/a/photos overlaps bucket":      bucketAt("new", "v", "/a/photos"),
		"v:/a/photos/2027 overlaps bucket": bucketAt("new", "v", "/a/photos/2027"),
		"key app exists":                   {AddKey: &S3Key{Name: "app", ID: "NEW"}},
		"key app has the ID APP":           {AddKey: &S3Key{Name: "new", ID: "APP"}},
		"not a valid name":                 {AddKey: &S3Key{Name: "a b", ID: "NEW"}},
		`there is no bucket "typo"`:        {AddKey: &S3Key{Name: "new", ID: "NEW", Buckets: []string{"typo"}}},
		`there is no bucket "other"`:       {SetKey: &SetS3Key{Name: "app", Buckets: []string{"other"}}},
		`there is no key ""`:               {RemoveKey: new("")},
	} {
		if err := s.Check(&Command{ChangeS3: &c}); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
	if !slices.Equal(s.S3Keys[0].Buckets, []string{"music", "photos"}) {
		t.Errorf("a refused command has changed the key to %+v", s.S3Keys[0])
	}
	for _, c := range []*Command{{DeleteVolume: &VolumeChange{Name: "v"}}, {DestroyVolume: "1"}} {
		if err := s.Check(c); !strings.Contains(fmt.Sprint(err), "has S3 buckets (music, photos)") {
			t.Errorf("deleting a volume with buckets: %v", err)
		}
	}
	s.Level = feature.S3 - 1
	if err := s.Check(&Command{ChangeS3: new(bucketAt("new", "w", "/"))}); !strings.Contains(fmt.Sprint(err), "level") {
		t.Errorf("a bucket at a lower level: %v", err)
	}
}

func TestLaterBucketIsNotOpenToOldKeys(t *testing.T) {
	before := poolWithS3(t)
	s := afterS3(t, before, ChangeS3{RemoveBucket: new("photos")}, bucketAt("photos", "w", "/"))
	if got := s.S3Key("app").Buckets; !slices.Equal(got, []string{"music"}) || len(before.S3Keys[0].Buckets) != 2 {
		t.Errorf("the key has %q, and had %q", got, before.S3Keys[0].Buckets)
	}
	restored, _ := afterS3(t, s, ChangeS3{RemoveKey: new("app")}).Restored(before.Private())
	if got := restored.S3Key("app").Buckets; !slices.Equal(got, []string{"music"}) {
		t.Errorf("from a backup the key has %q", got)
	}
}

func TestAuthorityLastsWhileS3NeedsIt(t *testing.T) {
	s, _ := poolWithS3(t).Apply(&Command{AddLogin: &AddLogin{Login: Login{Name: "anna"}, Key: []byte("other")}})
	s, _ = s.Apply(&Command{RemoveLogin: new("anna")})
	s = afterS3(t, s, ChangeS3{RemoveBucket: new("photos")}, ChangeS3{RemoveBucket: new("music")})
	if string(s.Web.Key) != "authority photos" {
		t.Errorf("the authority has become %q", s.Web.Key)
	}
	if s = afterS3(t, s, ChangeS3{RemoveKey: new("app"), Authority: []byte("new")}); s.Web.Key != nil {
		t.Errorf("the authority %q outlasts all that need it", s.Web.Key)
	}
}

func TestDisksHaveBucketsAndBackupsKeys(t *testing.T) {
	lost := poolWithS3(t)
	if text, _ := json.Marshal(lost.Portable()); strings.Contains(string(text), "SEKRIT") {
		t.Errorf("a data disk gets %s", text)
	}
	empty := newState()
	empty.Level = feature.S3
	s, err := empty.Apply(&Command{Import: &Import{Configuration: lost.Portable()}})
	if err != nil || !slices.Equal(s.Buckets, lost.Buckets) || s.Web.Key != nil || s.S3Revision == 0 {
		t.Fatalf("an import gives %+v, %v", s, err)
	}
	next, err := s.Apply(&Command{Restore: lost.Private()})
	if err != nil || len(next.S3Keys) != 1 || next.S3Keys[0].Secret != "SEKRIT" || len(next.S3Keys[0].Buckets) != 2 ||
		string(next.Web.Key) != "authority photos" || next.S3Revision <= s.S3Revision {
		t.Fatalf("a restore gives %+v, %v", next, err)
	}
	if _, again := next.Restored(lost.Private()); again != nil {
		t.Errorf("a second restore adds %q", again)
	}
}
