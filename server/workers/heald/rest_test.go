package heald

import (
	"errors"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/internal/disk/brickid"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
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

// A set that wakes leaves alone what a client is writing. It heals what is pending, and crawls when a brick returns.
func TestResumedSetLeavesWritersAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := &index{pending: map[fop.GFID]healing.Kind{}}
		s := newTestSet(t, x)
		expect := func(when string, want int) {
			t.Helper()
			time.Sleep(3 * looking)
			if got := len(s.crawlers[0].stats().Crawls); got != want {
				t.Errorf("%s it has crawled %d times, want %d", when, got, want)
			}
		}
		s.event(0, xlator.Event{Kind: xlator.ChildUp})
		s.resume()
		s.start(t.Context())
		defer s.close()
		s.event(1, xlator.Event{Kind: xlator.ChildUp})
		expect("after connecting", 0)
		s.event(1, xlator.Event{Kind: xlator.ChildDown})
		s.event(1, xlator.Event{Kind: xlator.ChildUp})
		expect("after a brick returned", 1)
		x.mu.Lock()
		x.pending[gfid(1)] = healing.Healed
		x.mu.Unlock()
		expect("with a pending inode", 3) // a crawl that heals is followed by another
	})
}
