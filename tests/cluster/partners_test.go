package cluster

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

// A mount dies while it renames between two directories. The bricks have recorded these as partners, and drop the
// records when the self-heal daemon has been there.
func TestPartnersComeAndGo(t *testing.T) {
	t.Parallel()
	const records = "indices/gofs-renames/*.*"
	lay := replica3
	lay.heals = true
	c := start(t, lay)
	m := c.mount("")
	c.sh("cd %s && mkdir a b && echo text >a/x && sync a/x", m.dir)
	from, to := m.path("a/x"), m.path("b/x")
	c.waitFor(time.Minute, func() error { // a record goes with the lease, which may end before it is seen
		if err := os.Rename(from, to); err != nil {
			t.Fatal(err)
		}
		if from, to = to, from; c.othersLack(0, records) == nil {
			return os.ErrNotExist
		}
		return nil
	})
	m.kill()
	c.must("volume", "heal", "v")
	c.waitFor(time.Minute, c.unclean)
	c.waitFor(time.Minute, func() error { return c.othersLack(0, records) })
	if found, _ := filepath.Glob(c.bricks[0] + "/[ab]/x"); len(found) == 0 {
		t.Error("the file has lost both names")
	}
}
