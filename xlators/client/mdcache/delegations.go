package mdcache

import (
	"sync/atomic"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Delegations lets a front end with a cache of its own, such as the kernel's, rely on md-cache's read delegations. It
// follows the newest of a client's graphs. The zero value is ready for use.
type Delegations struct {
	graphs atomic.Uint64
	newest atomic.Pointer[cache]
}

// Follow wraps a function that calls New, so that d follows the translators that it makes.
func (d *Delegations) Follow(make xlator.New) xlator.New {
	return func(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
		x, err := make(env, opts, subvols)
		c, _ := x.(*cache) // nil if caching is off
		if c != nil {
			c.mu.Lock()
			c.serial = d.graphs.Add(1) << 40
			c.mu.Unlock()
		}
		d.newest.Store(c)
		return x, err
	}
}

// Of returns the number of the read delegation on an inode, or 0 if there is none. If two calls return the same one, no
// other client has changed the inode in between, nor any name in it.
func (d *Delegations) Of(g fop.GFID) uint64 {
	c := d.newest.Load()
	if c == nil {
		return 0
	}
	t := question{source: c.source}
	t.term, t.cacheable = c.source.DelegationTerm()
	c.mu.Lock()
	defer c.mu.Unlock()
	if in := c.peek(g); in.holds(t) {
		return in.serial
	}
	return 0
}
