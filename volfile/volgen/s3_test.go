package volgen

import (
	"testing"

	"github.com/gofs/gofs/internal/rules/feature"
)

func TestS3Options(t *testing.T) {
	set := map[string]string{S3Port: "443", S3PlainPort: "80"}
	for _, c := range [][3]string{{S3Port, "09000", "9000"}, {S3Port, "24011", "24011"}, {S3Port, "80", ""},
		{S3Port, "off", ""}, {S3Port, "0", ""}, {S3Port, "65536", ""}, {S3Port, "24010", ""},
		{S3PlainPort, "OFF", "off"}, {S3PlainPort, "443", ""}, {S3PlainPort, "24011", ""},
		{S3Names, "S3.example.com, *.s3.example.com,10.0.0.1", "s3.example.com,*.s3.example.com,10.0.0.1"},
		{S3Names, "", ""}, {S3Names, "https://s3.example.com", ""}, {S3Names, "a.*.b", ""}} {
		if _, stored, err := CheckGlobal(set, c[0], c[1]); stored != c[2] || (err == nil) != (c[2] != "") {
			t.Errorf("%s %q: got %q, %v, want %q", c[0], c[1], stored, err, c[2])
		}
	}
	if CheckGlobalLevel(S3Port, feature.S3-1) == nil || CheckGlobalLevel(S3Port, feature.S3) != nil {
		t.Error("the options do not begin at the level of S3")
	}
}
