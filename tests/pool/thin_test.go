package pool

import (
	"testing"

	"github.com/gofs/gofs/tests/tier"
)

// TestThinDiskWithQuota runs under a kernel of its own (User Mode Linux): not every kernel has device mapper and
// project quota. The guest has no network, and sees this machine's files read-only.
func TestThinDiskWithQuota(t *testing.T) {
	t.Parallel()
	tier.All(t)
	tier.Needs(t, "linux.uml", "lvm", "thin_check")
	runGuest(t, "testdata/thin.sh")
}
