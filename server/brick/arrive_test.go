package brick

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/volfile/volgen"
	"github.com/gofs/gofs/xlators/fop"
)

// A stream that its sender has given up is accepted late, when the next one has completed the copy.
func TestLateStreamLeavesCopyAlone(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"copied", fop.HiddenDir + "/" + snap.CloningMarker} {
		if err := os.MkdirAll(filepath.Join(dir, name), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	v := &volgen.Volume{Name: "v", Level: feature.Oldest, ID: fop.NewGFID().String(),
		Bricks: []volgen.Brick{{ID: "v-client-0", Path: dir}}}
	failed := Receive(t.Context(), volgen.BrickGraph(v, 0).String(), strings.NewReader(""), io.Discard)
	if _, err := os.Stat(dir + "/copied"); err != nil || failed != nil {
		t.Error(err, failed)
	}
}
