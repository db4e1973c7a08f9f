package heald

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

func (x *index) Dirty(ctx context.Context, child int, yield func(fop.GFID) error) error {
	if !x.dirty {
		return nil
	}
	return x.Pending(ctx, child, yield)
}

func (x *index) Blaming(ctx context.Context, child int, yield func(fop.GFID) error) error {
	if x.dirty {
		return nil
	}
	return x.Pending(ctx, child, yield)
}

func (d *dark) Blaming(ctx context.Context, child int, yield func(fop.GFID) error) error {
	return d.Pending(ctx, child, yield)
}

func (*index) IsLocked(context.Context, fop.GFID, quorum.Set) bool { return false }

// leased is an engine whose inodes are all locked by a client.
type leased struct {
	*index
	t *testing.T
}

func (leased) IsLocked(context.Context, fop.GFID, quorum.Set) bool { return true }

func (x leased) Inspect(context.Context, fop.GFID) (heal.State, error) {
	x.t.Error("the inode was looked up, which recalls its delegation")
	return heal.State{}, nil
}

// A file or directory is dirty for as long as a program keeps changing it. That must not interrupt write-back.
func TestLeasedInodeIsLeftAlone(t *testing.T) {
	x := &index{}
	s := newTestSet(t, x)
	if s.engine = (leased{x, t}); newCrawler(s, 0).abandoned(t.Context(), gfid(1)) {
		t.Error("the inode counts as abandoned")
	}
}

func (*dark) Dirty(context.Context, int, func(fop.GFID) error) error { return nil }

// A client vanishes while all bricks are online, so its file is dirty but no brick is blamed. The clock is simulated.
func TestAbandonedFileIsHealed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := &index{pending: map[fop.GFID]healing.Kind{}, dirty: true}
		s := newTestSet(t, x)
		s.start(t.Context())
		defer s.close()
		s.event(0, xlator.Event{Kind: xlator.ChildUp})
		s.event(1, xlator.Event{Kind: xlator.ChildUp})
		time.Sleep(time.Minute)
		for _, step := range []struct {
			state healing.Kind
			lasts time.Duration
			tries int
		}{{healing.Busy, time.Minute, 0}, {healing.Healed, 10 * time.Second, 1}, {healing.Failed, time.Minute, 1}} {
			x.mu.Lock()
			x.pending[gfid(1)], x.tried = step.state, 0
			x.mu.Unlock()
			time.Sleep(step.lasts)
			if got := x.tries(); got != step.tries {
				t.Errorf("%v: %d attempts to heal the file, want %d", step.state, got, step.tries)
			}
		}
	})
}

// A file was removed while it was dirty. Its entry in the index does not have to wait for the periodic crawl.
func TestEntryOfRemovedFileIsCrawled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := &index{pending: map[fop.GFID]healing.Kind{}, dirty: true}
		s := newTestSet(t, x)
		s.start(t.Context())
		defer s.close()
		s.event(0, xlator.Event{Kind: xlator.ChildUp})
		s.event(1, xlator.Event{Kind: xlator.ChildUp})
		time.Sleep(time.Minute)
		x.mu.Lock()
		x.pending[gfid(1)] = healing.Nothing
		x.mu.Unlock()
		time.Sleep(10 * time.Second)
		if x.tries() == 0 {
			t.Error("the healer has not looked at the entry")
		}
	})
}

// sometimesLeased is an engine that answers IsLocked from a list, and then with no.
type sometimesLeased struct {
	*index
	answers chan bool
}

func (x sometimesLeased) IsLocked(context.Context, fop.GFID, quorum.Set) bool { return <-x.answers }

// A crawl passes over what a client is writing, and does not return for it. If the client leaves it dirty, it is
// healed, even if it has been abandoned once before and was in use again just when the crawl came.
func TestCrawlLeavesWritersAlone(t *testing.T) {
	for _, c := range []struct {
		locked        []bool // at the first crawl, and at each question after it
		crawls, tries int
	}{
		{slices.Repeat([]bool{true}, 100), 1, 0},
		{[]bool{true, true, false}, 3, 1}, // a crawl that heals is followed by another
		{[]bool{true, false, true}, 4, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			x := sometimesLeased{&index{dirty: true, pending: map[fop.GFID]healing.Kind{gfid(1): healing.Healed}},
				make(chan bool, len(c.locked))}
			for _, is := range c.locked {
				x.answers <- is
			}
			close(x.answers)
			s := newTestSet(t, x.index)
			s.engine = x
			s.event(0, xlator.Event{Kind: xlator.ChildUp})
			s.event(1, xlator.Event{Kind: xlator.ChildUp})
			s.start(t.Context())
			defer s.close()
			time.Sleep(time.Minute)
			if crawls := len(s.crawlers[0].stats().Crawls); crawls != c.crawls || x.tries() != c.tries {
				t.Errorf("%v: %d crawls and %d attempts, want %d and %d", c.locked[:3], crawls, x.tries(), c.crawls,
					c.tries)
			}
		})
	}
}

// A crawl returns for the inodes in use that nobody watches, and forgets no earlier failure of one.
func TestCrawlRemembersInodesInUse(t *testing.T) {
	for _, c := range []struct{ dirty, online, left int }{{1, 2, 0}, {1, 1, 1}, {dirtySample + 5, 2, 5}} {
		x := &index{dirty: true, pending: map[fop.GFID]healing.Kind{gfid(1): healing.Failed}}
		s := newTestSet(t, x)
		for i := range c.online {
			s.event(i, xlator.Event{Kind: xlator.ChildUp})
		}
		s.changed = time.Time{} // long ago
		s.crawlers[0].crawl(t.Context())
		for len(x.pending) < c.dirty {
			x.pending[fop.NewGFID()] = healing.Busy
		}
		s.engine = leased{x, t}
		if _, left := s.crawlers[0].crawl(t.Context()); left != c.left || len(s.crawlers[0].setbacks) != 1 {
			t.Errorf("%+v: %d are left, and the setbacks are %v", c, left, s.crawlers[0].setbacks)
		}
	}
}
