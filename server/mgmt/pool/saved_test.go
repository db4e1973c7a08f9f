package pool

import (
	"log/slog"
	"testing"
)

// TestBootsOfEarlierVersion: a node goes back to a version that adds 1 at each start, and then forth. It is let in.
func TestBootsOfEarlierVersion(t *testing.T) {
	p, err := openSaved(t.TempDir(), "self", slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	first := nextBoot(7)
	for _, boot := range []uint32{7, first, first + 1, first + 2, first + 3, first + 4, nextBoot(first + 4)} {
		if err := p.meet("other", uint64(boot)); err != nil {
			t.Errorf("boot number %#x: %v", boot, err)
		}
	}
}
