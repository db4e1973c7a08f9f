package upcall

import (
	"slices"
	"time"

	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/xlators/fop"
)

// anyInode is the key for a watch on all inodes, as Pending registers it, and for changes of unidentified inodes.
var anyInode = fop.GFID{0: 0xff, 15: 0xff}

// watches lists, by inode, the clients that rely on marks that they have read. It keeps a watch for at least
// timeouts.MarkWatch. The zero value is ready to use.
type watches struct {
	recent, older map[fop.GFID][]watch // registered since turned, and in the period before
	turned        time.Time
}

// A watch records that a client read marks when Upcall.blames had this value.
type watch struct {
	client uint64
	blames uint64
	// excused are the pending counters that a watch on anyInode ignores (fop.PendingReq.Excused).
	excused []string
}

// ignores reports whether a blame that raises these counters is of no concern to the watch.
func (w *watch) ignores(raised []string) bool {
	return !slices.ContainsFunc(raised, func(key string) bool { return !slices.Contains(w.excused, key) })
}

// add registers a watch, in place of the client's recent one on g.
func (p *watches) add(g fop.GFID, w watch) {
	p.turn(time.Now())
	of := p.recent[g]
	if i := slices.IndexFunc(of, func(o watch) bool { return o.client == w.client }); i >= 0 {
		of[i] = w
		return
	}
	p.recent[g] = append(of, w)
}

// turn drops expired watches.
func (p *watches) turn(now time.Time) {
	switch age := now.Sub(p.turned); {
	case p.recent == nil || age >= 2*timeouts.MarkWatch:
		p.recent, p.older = map[fop.GFID][]watch{}, nil
	case age >= timeouts.MarkWatch:
		p.recent, p.older = map[fop.GFID][]watch{}, p.recent
	default:
		return
	}
	p.turned = now
}

// clients returns the clients whose watch on g or on all inodes is broken by a blame that raises these counters.
func (p *watches) clients(g fop.GFID, raised []string) (out []uint64) {
	p.turn(time.Now())
	for _, of := range [][]watch{p.recent[g], p.older[g], p.onAll()} {
		for _, o := range of {
			if !o.ignores(raised) && !slices.Contains(out, o.client) {
				out = append(out, o.client)
			}
		}
	}
	return out
}

// excuses reports whether a client has a watch on all inodes that such a blame leaves intact.
func (p *watches) excuses(client uint64, raised []string) bool {
	return slices.ContainsFunc(p.onAll(), func(o watch) bool { return o.client == client && o.ignores(raised) })
}

// onAll returns each client's latest watch on all inodes. It no longer relies on an earlier one that differs.
func (p *watches) onAll() []watch {
	recent := p.recent[anyInode]
	return append(slices.DeleteFunc(slices.Clone(p.older[anyInode]), func(old watch) bool {
		return slices.ContainsFunc(recent, func(o watch) bool { return o.client == old.client })
	}), recent...)
}

// remove drops a client's watches on g that predate the given blame.
func (p *watches) remove(g fop.GFID, client, blame uint64) {
	for _, m := range []map[fop.GFID][]watch{p.recent, p.older} {
		if of := m[g]; of != nil {
			m[g] = slices.DeleteFunc(of, func(o watch) bool { return o.client == client && o.blames < blame })
		}
	}
}
