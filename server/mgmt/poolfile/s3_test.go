package poolfile

import (
	"errors"
	"strings"
	"testing"

	"github.com/gofs/gofs/server/mgmt/buckets"
	"github.com/gofs/gofs/server/mgmt/store"
)

const exportedS3 = `buckets:
  photos:
    volume: vol
    path: /photos
s3-keys:
  app:
    id: APP
    secret: $GOFS_APP_S3_SECRET
    buckets: [photos]
    user: 33:33
`

func TestBucketsAndKeys(t *testing.T) {
	s, facts := samplePool()
	s.Buckets = []store.Bucket{{Name: "photos", Volume: "vol", Path: "/photos"}}
	s.S3Keys = []store.S3Key{{Name: "app", ID: "APP", Secret: "OLD-SECRET", Buckets: []string{"photos"}, UID: 33,
		GID: 33}}
	www := User{User: buckets.User{UID: 33, GID: 33}}
	facts.Users = map[string]User{"33:33": www, "www": www, "ann": {Err: errors.New("there is no user")}}
	facts.Variables["NEW"], facts.Variables["SHORT"] = "NEW-SECRET", "x"
	written, err := Export(s, "", nil).Write()
	text := strings.Replace(string(written), "'33:33'", "33:33", 1)
	if err != nil || !strings.Contains(text, exportedS3) {
		t.Fatalf("%v\n%s", err, text)
	}
	bucket := func(keys string) [2]string { return [2]string{"buckets:\n", "buckets:\n  new: {" + keys + "}\n"} }
	key := func(keys string) [2]string { return [2]string{"s3-keys:\n", "s3-keys:\n  new: {" + keys + "}\n"} }
	for edit, want := range map[[2]string]string{
		{"", ""}:                               "",
		{"33:33", "www"}:                       "",
		{"/photos", "/photos/"}:                "",
		{"    id: APP\n", ""}:                  "",
		{exportedS3, ""}:                       "Bucket photos is not in the file\nThe S3 key app is not in the file",
		{"/photos", "/other"}:                  "line 40: bucket photos is vol:/photos",
		{"/photos", "/photos\n    public: on"}: "make bucket photos public",
		{"user: 33:33", "read-only: true"}:     "change S3 key app to read-only access as user 0:0 to photos",
		{"[photos]", "[]"}:                     "change S3 key app to read-write access as user 33:33 to no bucket",
		{"[photos]", "[nosuch]"}:               `line 44: there is no bucket "nosuch"`,
		{"33:33", "ann"}:                       "line 44: there is no user",
		{"$GOFS_APP_S3_SECRET", "$NEW"}:        "line 44: the S3 key app has another ID or secret",
		{"$GOFS_APP_S3_SECRET", "plain"}:       "line 46: a secret does not belong in the file",

		bucket("volume: named"):            "create private bucket new for named:/",
		bucket("volume: vol"):              "line 40: vol:/ overlaps bucket photos",
		bucket("volume: nosuch"):           "line 40: Volume nosuch does not exist",
		bucket("path: /x"):                 "line 40: a bucket needs a volume",
		bucket("volume: vol, path: /a/.."): `line 40: "/a/.." has '..'`,

		key("id: NEW, secret: $NEW, buckets: photos"): "add S3 key new with read-write access as user 0:0 to photos",
		key("id: NEW, secret: $UNSET"):                "line 44: the S3 key new needs its secret; put UNSET",
		key("id: NEW, secret: $SHORT"):                "line 44: the secret is not valid",
		key("id: APP, secret: $NEW"):                  "line 44: key app has the ID APP",
		key("buckets: photos"):                        "line 44: the S3 key new needs an id and a secret",
	} {
		got := outcome(strings.Replace(text, edit[0], edit[1], 1), s, facts)
		if checkLines(t, edit[1], got, want); strings.Contains(got, "-SECRET") {
			t.Errorf("%q shows a secret: %s", edit[1], got)
		}
	}
	s.Buckets, s.S3Keys, facts.Variables["GOFS_APP_S3_SECRET"] = nil, nil, "OLD-SECRET"
	checkLines(t, "a pool without them", outcome(text, s, facts), "create private bucket photos\nadd S3 key app")
}
