package heald

import (
	"errors"
	"os"
	"testing"

	"github.com/gofs/gofs/internal/disk/brickid"
)

// A brick that has crashed waits for its healer, although its indexes are empty and the mount may have its old ID.
func TestCrashEndsRest(t *testing.T) {
	dir := t.TempDir()
	s := &set{bricks: []string{"host:" + dir}}
	s.crawlers = []*crawler{{s: s}}
	s.restingOn.Store(new(s.crashes()))
	before := s.isIdle()
	err := errors.Join(os.Mkdir(dir+"/.glusterfs", 0o700),
		os.WriteFile(dir+"/.glusterfs/"+brickid.CrashFile, []byte("1f\n"), 0o600))
	if after := s.isIdle(); err != nil || !before || after {
		t.Errorf("the set is idle before the crash: %v, and after it: %v; %v", before, after, err)
	}
}
