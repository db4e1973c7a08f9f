package cluster

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/gofsd"
)

// A mount in an outage answers ENOTCONN as a dead one does, but is not replaced like one.
func TestMountInOutageIsKept(t *testing.T) {
	c := start(t, plain3)
	m := c.mount("")
	release := c.hold(0, 1, 2)
	defer release()
	c.WaitFor(time.Minute, func() error {
		if err := syscall.Statfs(m.dir, new(syscall.Statfs_t)); err != syscall.ENOTCONN {
			return fmt.Errorf("statfs gives %v", err)
		}
		return nil
	})
	out, _ := gofsd.Shell(time.Minute, "%s mount %s:/%s %s", gofs, c.Addr, c.vol, m.dir)
	if !strings.Contains(out, "already") {
		t.Errorf("a second mount says %q", out)
	}
}
