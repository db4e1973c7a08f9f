package cluster

import (
	"errors"
	"testing"
	"time"
)

// A file is written and removed while a brick is away. The others keep tombstones, and the self-heal daemon drops them
// when that brick is healed.
func TestTombstonesComeAndGo(t *testing.T) {
	t.Parallel()
	const tombstones = "indices/gofs-removed/????????-????-*"
	lay := replica3
	lay.heals = true
	c := start(t, lay)
	f := c.mount("").path("f")
	c.sh("echo old >%s && sync %[1]s", f)
	pid, release := c.pid(0), c.hold(0)
	c.waitFor(time.Minute, func() error { return alive(pid) })
	c.sh("echo new >%s && sync %[1]s && rm %[1]s", f)
	c.waitFor(2*time.Minute, func() error {
		if c.othersLack(0, tombstones) == nil {
			return errors.New("no brick has a tombstone")
		}
		return nil
	})
	release()
	c.must("volume", "start", "v", "force")
	c.waitOnline()
	c.waitFor(4*time.Minute, func() error { return c.othersLack(0, tombstones) })
}
