package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// TestStatusShowsMode: every brick lists each mount's mode, in every format, and follows a change.
func TestStatusShowsMode(t *testing.T) {
	t.Parallel()
	c := start(t, arbiter)
	c.Must("volume", "set", "v", "performance.write-back", "always")
	c.mountDefaults = ""
	c.mount("")
	c.mount("write-back=never")
	shows := func(mode string, mounts int) {
		t.Helper()
		for flag, format := range map[string]string{"": " %s\n", "--json": "%q", "--xml": "<mode>%s</mode>"} {
			c.WaitFor(30*time.Second, func() error {
				out := c.Must(strings.Fields("volume status v clients " + flag)...)
				if strings.Count(out, fmt.Sprintf(format, mode)) != mounts*len(c.bricks) {
					return fmt.Errorf("want %d mounts with %s on each brick:\n%s", mounts, mode, out)
				}
				return nil
			})
		}
	}
	shows("write-back", 1)
	shows("close-waits", 1)
	c.Must("volume", "set", "v", "performance.strict-write-ordering", "on")
	shows("write-back", 0)
	c.Must("volume", "set", "v", "performance.strict-write-ordering", "off")
	shows("write-back", 1)
	c.Must("volume", "set", "v", "performance.write-back", "never")
	shows("write-back", 0)
	shows("close-waits", 2)
}
