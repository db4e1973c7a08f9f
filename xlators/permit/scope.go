package permit

import (
	"path"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A position is where an inode is, seen from the client's directories.
type position uint8

const (
	outside position = iota
	above            // a directory on the way to one of them: a mount has to look it up
	inside
)

func within(inner, outer string) bool {
	return inner == outer || outer == "/" || strings.HasPrefix(inner, outer+"/")
}

// Covers reports whether the client may use the clean absolute path p.
func (r *Rights) Covers(p string) bool {
	return len(r.Dirs) == 0 || slices.ContainsFunc(r.Dirs, func(dir string) bool { return within(p, dir) })
}

func (r *Rights) positionOf(p string) position {
	switch {
	case r.Covers(p):
		return inside
	case slices.ContainsFunc(r.Dirs, func(dir string) bool { return within(dir, p) }):
		return above
	}
	return outside
}

// insideAge is how long an inode counts as inside after it was found there. Another client may move it out meanwhile.
const insideAge = time.Second

// insideCache spares most requests the way up to the root.
type insideCache struct {
	mu    sync.Mutex
	found map[fop.GFID]bool // guarded by mu; emptied as a whole
	until time.Time         // guarded by mu
}

func (c *insideCache) has(g fop.GFID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now := time.Now(); now.After(c.until) {
		c.found, c.until = map[fop.GFID]bool{}, now.Add(insideAge)
	}
	return c.found[g]
}

// add follows has.
func (c *insideCache) add(g fop.GFID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.found[g] = true
}

// maxDepth ends the way up on a damaged brick, whose directories form a circle.
const maxDepth = 1 << 16

// locate finds out where g is. The path is given for what is above.
func (c *check) locate(g fop.GFID, depth int) (at position, p string) {
	switch {
	case c.terms.inside.has(g):
		return inside, ""
	case g == fop.RootGFID:
		return c.terms.positionOf("/"), "/"
	case depth > maxDepth:
		return outside, ""
	}
	for _, l := range c.names(g) {
		if at, p = c.locateName(l.Parent, l.Name, depth+1); at == inside {
			c.terms.inside.add(g)
			break
		}
	}
	return at, p
}

// locateName is locate for a name in a directory.
func (c *check) locateName(dir fop.GFID, name string, depth int) (position, string) {
	at, p := c.locate(dir, depth)
	if at != above {
		return at, ""
	}
	p = path.Join(p, name)
	if at = c.terms.positionOf(p); at == inside && c.hadOtherTenant(dir, name) {
		return outside, ""
	}
	return at, p
}

// hadOtherTenant reports whether, in a snapshot, the path of one of the client's directories leads to a directory that
// is not the client's today. For example, /www was deleted and then created again for this client.
func (c *check) hadOtherTenant(dir fop.GFID, name string) bool {
	if c.live == nil {
		return false
	}
	old, err := c.read(dir, name)
	if err != nil {
		return !fop.IsGone(err)
	}
	today := check{ctx: c.ctx, disk: c.live, terms: &terms{Rights: c.terms.Rights}}
	at, _ := today.locate(old.GFID, 0)
	return at != inside
}

// names returns the names of g. The brick's notes may have some that were removed.
func (c *check) names(g fop.GFID) []fop.Link {
	return slices.DeleteFunc(xlator.LinksOn(c.ctx, c.disk, own.Caller, g), func(l fop.Link) bool {
		in, err := c.read(l.Parent, l.Name)
		return err != nil || in.GFID != g
	})
}

// looks is how often an inode is looked for. A rename may hide it between the reading of a name and its lookup.
const looks = 3

// at refuses the request unless g is at least at that position.
func (c *check) at(g fop.GFID, least position) {
	if c.decided() || len(c.terms.Dirs) == 0 {
		return
	}
	for range looks {
		if at, _ := c.locate(g, 0); at >= least {
			return
		}
	}
	// A file that is open and has no name is in no directory. Its GFID cannot be guessed, and stands for the right.
	in, err := c.read(g, "")
	if c.err = err; err == nil {
		c.require(in.Nlink == 0, syscall.EACCES)
	}
}

// sees: the request asks for no more than the attributes of g.
func (c *check) sees(g fop.GFID) { c.at(g, above) }

// uses: the request is about what g has in it.
func (c *check) uses(g fop.GFID) { c.at(g, inside) }

// changes: the request changes g in some way.
func (c *check) changes(g fop.GFID) {
	c.require(c.free || !c.terms.ReadOnly, syscall.EROFS)
	c.uses(g)
}

// seesName: the request looks a name up.
func (c *check) seesName(dir fop.GFID, name string) {
	if c.sees(dir); !c.decided() && len(c.terms.Dirs) > 0 {
		if at, _ := c.locate(dir, 0); at == above {
			at, _ = c.locateName(dir, name, 0)
			c.require(at != outside, syscall.EACCES)
			return // the client was given the way, whatever the modes say
		}
	}
	if in := c.inode(dir); in != nil {
		c.require(c.user.may(in, fop.ToExecute), syscall.EACCES)
	}
}
