package cluster

import (
	"errors"
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/gofsd"
)

// TestAuditLog: it tells which mounts were let in and refused, and who changed what.
func TestAuditLog(t *testing.T) {
	t.Parallel()
	c := start(t, arbiter)
	m := c.mount("")
	c.Must("volume", "set", c.vol, "auth.reject", "127.*")
	const weak = "setpriv --bounding-set -net_bind_service %s --mode=script --gofsd-sock=%s "
	if _, err := gofsd.Shell(30*time.Second, weak+"volume stop v", gofs, c.Socket()); err == nil {
		t.Error("a process without root's rights has stopped the volume")
	}
	wanted := []string{
		` volume create +root\S* .*v \S*/d0/b \S*/d1/b \S*/d2/b\n`,
		` volume start +root.* v\n`,
		` mount +127\.\S+ +v\n`,
		` volume set +root.* v auth.reject=127\.\*\n`,
		` mount +127\.\S+ +v \(refused: .*it matches auth.reject.*\)\n`,
		` volume stop +root.* v \(refused: only root .*\)\n`,
	}
	c.WaitFor(30*time.Second, func() error { // the mount tries again
		audited := c.Must("audit", "list")
		for _, want := range wanted {
			if n := len(regexp.MustCompile(want).FindAllString(audited, -1)); n != 1 {
				return fmt.Errorf("%q is %d times in\n%s", want, n, audited)
			}
		}
		return nil
	})
	c.Must("volume", "reset", c.vol, "auth.reject")
	c.WaitFor(20*time.Second, func() error {
		if _, err := gofsd.Shell(5*time.Second, "ls %s", m.dir); err != nil {
			return errors.New("the mount has not come back")
		}
		return nil
	})
}
