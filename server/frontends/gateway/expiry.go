package gateway

import (
	"context"
	"sync"
	"time"

	"github.com/gofs/gofs/protocol/gluster"
	"github.com/gofs/gofs/xlators/fop"
)

// A mount's kernel trusts attributes for a second. NFS-Ganesha keeps attributes and listings for a minute instead,
// unless it gets an invalidation. We send one for every inode soon after the client has used it, whether or not it has
// changed. That bounds staleness as on a mount, and unlike a forwarded recall it cannot be missed during an outage.

// cacheTime is the longest that a client keeps an inode. It keeps it at least half as long, so that an invalidation
// does not overtake the reply that it is meant for.
const cacheTime = time.Second

// usedInodes collects the inodes, by the client's GFIDs, that a client may have cached.
type usedInodes struct {
	mu  sync.Mutex // guards set
	set map[fop.GFID]struct{}
}

// add records those of a request that has been answered.
func (u *usedInodes) add(q *request) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.set == nil {
		u.set = map[fop.GFID]struct{}{}
	}
	for _, g := range []fop.GFID{q.GFID, q.Dir, q.NewDir, q.out.Attr.GFID} {
		if g == q.root {
			g = fop.RootGFID
		}
		u.set[g] = struct{}{}
	}
	for i := range q.out.Entries {
		u.set[q.out.Entries[i].Iatt.GFID] = struct{}{}
	}
	delete(u.set, fop.GFID{})
}

func (u *usedInodes) take() (set map[fop.GFID]struct{}) {
	u.mu.Lock()
	defer u.mu.Unlock()
	set, u.set = u.set, nil
	return set
}

// expireCaches sends the invalidations until ctx ends.
func (c *conn) expireCaches(ctx context.Context) {
	for due := c.used.take(); ; due = c.used.take() {
		select {
		case <-ctx.Done():
			return
		case <-time.After(cacheTime / 2):
		}
		for g := range due {
			c.send(gluster.Invalidation(g))
		}
	}
}
