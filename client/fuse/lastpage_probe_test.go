package fuse

import (
	"testing"

	"github.com/gofs/gofs/tests/tier"
)

// The probe comes to a verdict. If that is wrongly "kept", TestWriteAtTheEnd fails.
func TestProbeLastPage(t *testing.T) {
	tier.Root(t)
	if !mayLoseLastPage(MountOptions{}) {
		t.Skip("the probe is for Linux 6.17 and later")
	}
	var err error
	for range 20 { // a busy machine may miss probeWait
		var kept bool
		if kept, err = probeLastPage(); err == nil {
			t.Logf("Linux %s keeps the last page: %t", kernelRelease(), kept)
			return
		}
	}
	t.Error(err)
}
