package heald

import (
	"context"
	"maps"
	"time"

	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

const (
	// dirtyInterval is how often a brick's dirty index is read.
	dirtyInterval = 3 * time.Second
	// dirtySample limits how many entries are read each time. One abandoned inode is enough to start a crawl of all.
	dirtySample = 1000
)

// watchAbandoned starts a crawl when a client has left an inode dirty, for example by vanishing during a write. No
// brick is blamed in that case, so the pending count that the crawler watches stays at zero.
//
// Most dirty inodes belong to live clients and are soon clean again, so only those that are listed twice in a row are
// inspected. Each starts one crawl, and another only if that finds it in use. Retrying is up to the crawler.
func (c *crawler) watchAbandoned(ctx context.Context) {
	var previous map[fop.GFID]bool // the last listing
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(dirtyInterval):
		}
		if !c.watches() {
			continue
		}
		current, found := map[fop.GFID]bool{}, false
		_ = c.s.engine.Dirty(ctx, c.child, func(g fop.GFID) error { // after an error, the next round tries again
			if previous[g] && !c.isReported(g) && c.abandoned(ctx, g) {
				c.mu.Lock()
				c.reported[g], found = true, true
				c.mu.Unlock()
			}
			if current[g] = true; len(current) == dirtySample {
				return errEnough
			}
			return nil
		})
		c.mu.Lock()
		maps.DeleteFunc(c.reported, func(g fop.GFID, _ bool) bool { return !current[g] })
		c.mu.Unlock()
		if previous = current; found {
			c.wake(false)
		}
	}
}

func (c *crawler) isReported(g fop.GFID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.reported[g]
}

// watches reports whether watchAbandoned is at work. While a brick is offline, writers blame it, and its return starts
// a crawl too.
func (c *crawler) watches() bool {
	_, up := c.s.connected(c.child)
	return up == len(c.s.children)
}

// dirtyUnlessInUse yields the dirty inodes that no client has locked. A busy brick always has others, where healing
// would find nothing to do, and cost their writers the delegations. They are left to watchAbandoned, or to another
// crawl if that would not see them.
func (c *crawler) dirtyUnlessInUse(ctx context.Context, t *tally, yield func(fop.GFID) error) error {
	listed := 0
	return c.s.engine.Dirty(ctx, c.child, func(g fop.GFID) error {
		if listed++; !c.s.engine.IsLocked(ctx, g, quorum.Of(c.child)) {
			return yield(g)
		}
		c.mu.Lock()
		delete(c.reported, g)
		c.mu.Unlock()
		watched := listed <= dirtySample && c.watches()
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.skip(g); !watched {
			t.left++
		}
		return nil
	})
}

// abandoned reports whether no client is going to remove an inode from the dirty index. That includes an inode that no
// longer exists, such as a new file that was removed again because the other bricks were full.
func (c *crawler) abandoned(ctx context.Context, g fop.GFID) bool {
	if c.s.engine.IsLocked(ctx, g, quorum.Of(c.child)) { // inspecting it would cost its writer the delegation
		return false
	}
	look, err := c.s.engine.Inspect(ctx, g)
	return err != nil || look.Gone || look.Unheard.Has(c.child) || look.Worst() >= heal.Needs
}
