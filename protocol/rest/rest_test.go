package rest

import (
	"strings"
	"testing"
)

func FuzzParseToken(f *testing.F) {
	f.Add("gofs_" + strings.Repeat("0", 32) + "_SECRET\n")
	f.Add("gofs__")
	f.Fuzz(func(t *testing.T, text string) {
		if token, err := ParseToken(text); err == nil && token.Text() != strings.TrimSpace(text) {
			t.Errorf("%q is read as %q", text, token.Text())
		}
	})
}
