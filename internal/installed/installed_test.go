package installed

import (
	"testing"

	"github.com/gofs/gofs/internal/rules/feature"
)

// These are the forms that 0.10 writes and reads.
func TestParse(t *testing.T) {
	for text, want := range map[string]struct {
		version        string
		oldest, newest feature.Level
	}{
		"gofs 0.3.0\nCompatible with\n":                       {},
		"gofs 0.10.0\nCommit: a\nFeature levels: 0 to 1\nx\n": {"0.10.0", 0, 1},
		"gofs 0.11.0\nFeature levels: 1\n2\n":                 {"0.11.0", 1, 1},
		"":                                                    {},
	} {
		version, levels := parse(text)
		if version != want.version || levels != (feature.Range{Oldest: want.oldest, Newest: want.newest}) {
			t.Errorf("%q gives %q with the levels %v", text, version, levels)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add("gofs 0.10.0\nFeature levels: 0 to 1\n")
	f.Fuzz(func(_ *testing.T, text string) { parse(text) })
}
