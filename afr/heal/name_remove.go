package heal

import (
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/internal/assert"
	"github.com/gofs/gofs/xlators/fop"
)

// A removal removes names from one child, without losing an inode that the copies in ref still need.
type removal struct {
	h   *Healer
	n   *nameHealing // that this is a part of
	on  int          // the child
	ref set          // the copies of the directory to follow
	// interrupted is set if emptying a directory was paused to let clients in.
	interrupted bool
}

// removalOn begins a removal on child i.
func (n *nameHealing) removalOn(i int) *removal {
	return &removal{h: n.h, n: n, on: i, ref: n.reference(i)}
}

// remove removes a name recursively, and reports whether it is gone. If must is set, an inode that is still needed is
// parked if necessary to free the name.
func (r *removal) remove(ctx context.Context, dir fop.GFID, name string, s changelog.Seen, must bool) (gone bool,
	err error) {
	c := r.n.copiesOf(ctx, s.GFID)
	switch {
	case r.n.dir.copies.m.Replied&^(c.m.Replied|c.missing) != 0:
		r.n.dir.postpone("the lookup of an inode failed on a brick")
		return false, nil
	case r.n.isNeeded(ctx, s.GFID, only(r.on), 0):
		return r.moveAway(ctx, dir, name, s, must)
	}
	if s.Type != fop.TypeDir {
		return r.unlink(ctx, fop.Link{Parent: dir, Name: name}, s.GFID, c)
	}
	if gone, err := r.empty(ctx, s.GFID, c); err != nil || !gone {
		return false, err
	}
	assert.Reached("removed-directory-is-emptied")
	_, err = r.h.children[r.on].Rmdir(ctx, &fop.RmdirReq{Req: r.n.dir.held.Req(r.on), Parent: dir, Name: name,
		GFID: s.GFID})
	return r.removed(err)
}

// unlink removes one name of a file. The link count in c may be out of date, so that we could remove the last name
// unawares. Where that matters, the brick checks it.
func (r *removal) unlink(ctx context.Context, at fop.Link, g fop.GFID, c *copies) (gone bool, err error) {
	x := r.h.children[r.on]
	q := fop.UnlinkReq{Req: r.n.dir.held.Req(r.on), Parent: at.Parent, Name: at.Name, GFID: g}
	if r.h.Quorum.Met(only(r.on)) && c.iatt[r.on].Nlink > 1 {
		oneOfMany := q
		oneOfMany.NotLast = true
		if _, err := x.Unlink(ctx, &oneOfMany); fop.Errno(err) != syscall.EBUSY {
			return r.removed(err)
		}
	}
	if r.blameLastCopy(ctx, g, c) != nil || r.leaveBlame(ctx, g, c) != nil {
		r.n.dir.postpone("pending counters could not be stored")
		return false, nil
	}
	_, err = x.Unlink(ctx, &q)
	return r.removed(err)
}

// blameLastCopy makes the child's copy of a file blame itself before it loses its last name, where one brick is a
// quorum. An application may keep it open, and nothing else would show that it has missed writes.
//
// A copy that blames the others is good, and so is one that they have and do not blame. A full disk goes without the
// mark, or it would never regain space. An open copy then keeps its name, since removing that would free nothing.
func (r *removal) blameLastCopy(ctx context.Context, g fop.GFID, c *copies) error {
	own, a := only(r.on), &c.iatt[r.on]
	if !r.h.Quorum.Met(own) || a.Type != fop.TypeReg || a.Nlink == 0 {
		return nil
	}
	if !c.blamesAny(own) && (c.m.Replied != own || c.blamed()) {
		return nil
	}
	err := r.n.dir.held.addMarks(ctx, g, own, r.h.blameDeltas(r.h.blameOfNew(r.on, fop.TypeReg), own))
	if !fop.IsFull(err) {
		return err
	}
	open, errOpen := r.h.children[r.on].Brick().InUse(ctx, &fop.InodeReq{Req: r.n.dir.held.Req(r.on), GFID: g})
	if errOpen != nil || open.Yes {
		return err
	}
	return nil
}

// leaveBlame makes unlinked but open copies blame themselves if the copy about to be removed blames them. Where one
// brick is a quorum they would otherwise look good, and applications would read stale data.
func (r *removal) leaveBlame(ctx context.Context, g fop.GFID, c *copies) error {
	if !r.h.Quorum.Divides() || c.m.Blamed(changes.Data).Has(r.on) {
		return nil
	}
	for i := range c.unlinked().Each {
		if !c.blamedBy(i, only(r.on), changes.Data) || c.blamedBy(i, only(i), changes.Data) {
			continue
		}
		deltas := r.h.blameDeltas(r.h.blameOfNew(i, fop.TypeReg), only(i))
		if err := r.n.dir.held.addMarks(ctx, g, only(i), deltas); err != nil && !fop.IsGone(err) {
			return err
		}
	}
	return nil
}

func (r *removal) removed(err error) (bool, error) {
	if err == nil {
		r.n.dir.count(r.on, 0, 1)
		return true, nil
	}
	if fop.IsGone(err) || fop.Errno(err) == syscall.ENOTEMPTY {
		r.n.dir.postpone("an entry changed during the heal")
		return false, nil
	}
	return false, err
}

// empty removes all entries of directory g, which the copies in ref no longer have. Clients are waiting for the parent,
// so it stops when its time is up and sets interrupted, but only after removing at least one (TestTreeGoesInPieces).
func (r *removal) empty(ctx context.Context, g fop.GFID, c *copies) (gone bool, err error) {
	unseen, all, err := r.namesToKeep(ctx, g, c)
	if err != nil {
		return false, err
	}
	for {
		es, err := r.h.begins(ctx, r.on, r.n.dir.held.Req(r.on), g)
		if err != nil || len(es) == 0 {
			return err == nil, err
		}
		stay := 0
		for _, e := range es {
			s := changelog.Seen{GFID: e.Iatt.GFID, Type: e.Iatt.Type}
			if all || unseen[e.Name] || r.n.hasUnseenChanges(ctx, r.on, s) {
				stay++
				continue
			}
			gone, err := r.remove(ctx, g, e.Name, s, true)
			if err == errNotEmpty {
				stay++
				continue
			}
			if err != nil || !gone {
				return false, err
			}
			if r.interrupted = time.Since(r.n.dir.since) >= patience; r.interrupted {
				return false, nil
			}
		}
		if stay == len(es) {
			return false, errNotEmpty
		}
	}
}

// moveAway frees the name of an inode that is still needed:
//
//  1. A file with other names on this child just loses this one.
//  2. Otherwise the inode is moved to where it belongs.
//  3. If that is not possible yet and must is set, it is parked in the directory being healed.
func (r *removal) moveAway(ctx context.Context, dir fop.GFID, name string, s changelog.Seen, must bool) (gone bool,
	err error) {
	healers := r.h.healersLock(s.GFID) // or another healer could remove its only other name
	if healers.Take(ctx, fop.LockTry) != nil {
		r.n.dir.postpone("another healer is working on the inode of an entry")
		return false, nil
	}
	defer healers.Release(ctx)
	at := fop.Link{Parent: dir, Name: name}
	if s.Type != fop.TypeDir {
		st, err := r.h.children[r.on].Stat(ctx, &fop.StatReq{Req: r.n.dir.held.Req(r.on), GFID: s.GFID})
		if err != nil {
			return false, err
		}
		if st.Iatt.Nlink > 1 {
			return r.unlinkOneOfMany(ctx, at, s.GFID)
		}
	}
	if done, err := r.moveToPlace(ctx, at, s.GFID); done || err != nil {
		return done, err
	}
	r.n.dir.postpone("a moved entry is waiting for its new directory to be healed")
	if !must || dir == r.n.dir.gfid && Parked(name) {
		return false, nil
	}
	park := parkPrefix + s.GFID.String()
	if !r.n.record(ctx, r.on, r.ref, park) {
		return false, nil
	}
	return r.n.rename(ctx, r.on, at, fop.Link{Parent: r.n.dir.gfid, Name: park}, s.GFID)
}

// unlinkOneOfMany removes a name unless it is the file's last.
func (r *removal) unlinkOneOfMany(ctx context.Context, at fop.Link, g fop.GFID) (gone bool, err error) {
	_, err = r.h.children[r.on].Unlink(ctx, &fop.UnlinkReq{Req: r.n.dir.held.Req(r.on), Parent: at.Parent,
		Name: at.Name, GFID: g, NotLast: true})
	if err == nil {
		r.n.noteTimes(ctx, r.on, g)
	}
	if fop.Errno(err) == syscall.EBUSY { // a client has removed the others
		err = syscall.ENOTEMPTY
	}
	return r.removed(err)
}

// moveToPlace moves an inode to where a good copy has it.
func (r *removal) moveToPlace(ctx context.Context, at fop.Link, g fop.GFID) (done bool, err error) {
	for ref := range (r.n.copiesOf(ctx, g).m.Replied & r.ref).Each {
		for _, to := range r.n.linksOn(ctx, ref, g) {
			if to == at {
				continue
			}
			r.n.dir.noteFirst(to)
			if !r.placeIsRight(ctx, ref, to, g) {
				continue
			}
			if done, err := r.n.rename(ctx, r.on, at, to, g); done || err != nil {
				return done, err
			}
		}
	}
	return false, nil
}

// placeIsRight reports whether child ref has g at this name, and is a source for that directory while r.on is not.
func (r *removal) placeIsRight(ctx context.Context, ref int, at fop.Link, g fop.GFID) bool {
	c := r.n.copiesOf(ctx, at.Parent)
	sources := c.voters()
	if !sources.Has(ref) || sources.Has(r.on) || c.broken != "" {
		return false
	}
	a, err := r.h.children[ref].Lookup(ctx, &fop.LookupReq{Req: fop.Req{Caller: healing.Caller()}, Parent: at.Parent,
		Name: at.Name})
	return err == nil && a.Iatt.GFID == g
}

// errNotEmpty means that a directory stays, because the children that removed it had missed some of its entries.
var errNotEmpty = errors.New("it contains entries that other bricks missed")

// namesToKeep returns the entries of a directory that the children which removed it had missed, and that must therefore
// stay. all is set if we cannot tell which they are.
func (r *removal) namesToKeep(ctx context.Context, g fop.GFID, c *copies) (names map[string]bool, all bool, err error) {
	if !r.n.removes || !r.h.Quorum.Divides() {
		return nil, false, nil
	}
	blames := false
	for j := range r.ref.Each {
		blames = blames || c.m.Pending[r.on][j][changes.Entry] != 0
		all = all || c.m.Pending[r.on][j][changes.Data] != 0
	}
	if !blames || all {
		return nil, all, nil
	}
	names = map[string]bool{}
	err = r.h.Indexed(ctx, r.on, fop.IndexNames(g), func(e *fop.Dirent) error {
		names[e.Name] = true
		return nil
	})
	return names, len(names) == 0, err
}

// keepDirectory records that a directory stays on the child, and therefore so does the name being healed.
func (r *removal) keepDirectory() {
	r.n.mu.Lock()
	defer r.n.mu.Unlock()
	r.n.kept |= quorum.Of(r.on)
}

// restoreDirectory recreates child i's directory on the children that have removed it.
func (n *nameHealing) restoreDirectory(ctx context.Context, i int) {
	n.h.Log.Warn("healing: restored a directory that was missing on some bricks, because it is not empty",
		"parent", n.dir.gfid, "name", n.name, "gfid", n.seen[i].GFID, "child", n.h.Names[i])
	n.decision, n.removes = changelog.Decision{Seen: n.seen[i], From: i}, false
	n.fixAll(ctx, n.wrong())
}
