package upcall

import (
	"slices"
	"time"

	"github.com/gofs/gofs/internal/timeouts"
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
}

func (p *watches) add(g fop.GFID, client, blames uint64) {
	p.turn(time.Now())
	of := p.recent[g]
	if i := slices.IndexFunc(of, func(o watch) bool { return o.client == client }); i >= 0 {
		of[i].blames = blames
		return
	}
	p.recent[g] = append(of, watch{client, blames})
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

// clients returns the clients that watch g or all inodes.
func (p *watches) clients(g fop.GFID) (out []uint64) {
	p.turn(time.Now())
	for _, of := range [][]watch{p.recent[g], p.older[g], p.recent[anyInode], p.older[anyInode]} {
		for _, o := range of {
			if !slices.Contains(out, o.client) {
				out = append(out, o.client)
			}
		}
	}
	return out
}

// remove drops a client's watches on g that predate the given blame.
func (p *watches) remove(g fop.GFID, client, blame uint64) {
	for _, m := range []map[fop.GFID][]watch{p.recent, p.older} {
		if of := m[g]; of != nil {
			m[g] = slices.DeleteFunc(of, func(o watch) bool { return o.client == client && o.blames < blame })
		}
	}
}
