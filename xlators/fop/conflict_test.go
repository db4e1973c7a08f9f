package fop

import (
	"strings"
	"testing"
	"unicode/utf8"
)

func TestConflictName(t *testing.T) {
	for _, name := range []string{"a", "a.gofs-conflict-", "a.gofs-conflict-0123x567", "x" + strings.Repeat("é", 127)} {
		got := ConflictName(name, NewGFID())
		if IsConflictName(name) || !IsConflictName(got) || len(got) > 255 || !utf8.ValidString(got) {
			t.Errorf("%q becomes %q", name, got)
		}
	}
}
