package upcall

import (
	"slices"
	"time"

	"github.com/gofs/gofs/internal/timeouts"
	"github.com/gofs/gofs/xlators/fop"
)

// anyInode is the key of promises that no inode at all is pending, and of changes of inodes that are not known.
var anyInode = fop.GFID{0: 0xff, 15: 0xff}

// watches has, by inode, the clients that rely on what they read. A promise is kept for timeouts.MarkWatch at least and
// twice that at most. The zero value is ready to use.
type watches struct {
	recent, older map[fop.GFID][]watch // since turned, and of the time before
	turned        time.Time
}

// A promise is to a client that read marks, after so many blames.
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

// turn forgets promises that have ended.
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

// clients lists the clients that rely on what they read of g, or on nothing being pending.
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

// remove forgets the promises to a client about g from before a blame.
func (p *watches) remove(g fop.GFID, client, blame uint64) {
	for _, m := range []map[fop.GFID][]watch{p.recent, p.older} {
		if of := m[g]; of != nil {
			m[g] = slices.DeleteFunc(of, func(o watch) bool { return o.client == client && o.blames < blame })
		}
	}
}
