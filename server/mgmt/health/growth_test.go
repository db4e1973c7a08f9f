package health

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
)

func TestGrowth(t *testing.T) {
	const unknown = -1 << 62
	file, start := filepath.Join(t.TempDir(), growthFile), time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, step := range []struct {
		hours         int
		disk, counted uint64
		perDay        int64
		whatItIsAbout string
	}{
		{0, 1000, 0, unknown, "the first look"},
		{6, 1100, 0, 400, "a quarter of a day"},
		{48, 1200, 0, 100, "since the start"},
		{9 * 24, 1900, 0, 100, "only the last week counts"},
		{9*24 + 1, 1900, 500, unknown, "a count is not compared with the disk"},
		{10*24 + 1, 1900, 450, -50, "deleting"},
		{24, 1900, 450, unknown, "the clock was set back"},
	} {
		g := &growth{file: file} // as after a restart
		bricks := map[string]mgmt.BrickHealth{"/b": {State: mgmt.BrickOnline, Used: step.counted,
			Room: mgmt.Room{Total: 5000, Free: 5000 - step.disk}}}
		if err := g.note(start.Add(time.Duration(step.hours)*time.Hour), bricks); err != nil {
			t.Fatal(err)
		}
		got := int64(unknown)
		if rate := bricks["/b"].Growth; rate != nil {
			got = *rate
		}
		if got != step.perDay {
			t.Errorf("%+v: got %d", step, got)
		}
	}
}
