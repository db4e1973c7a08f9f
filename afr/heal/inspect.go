package heal

import (
	"context"
	"syscall"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Condition is the health of one class of an inode. Greater values are worse.
type Condition int

const (
	Clean    Condition = iota
	Changing           // a client is modifying it, so no heal is needed
	Needs              // it needs healing
	SplitBrain
)

// State is the health of an inode.
type State struct {
	Data, Metadata, Entry Condition
	Type                  fop.FileType // TypeUnknown: no child has it
	// Gone is set if no reachable child has the inode.
	Gone bool
	// Lost is set if the data is in split-brain because its latest version went with a dead disk.
	Lost bool
	// WaitsFor is zero, or the directory in which a child that lacks the inode has another one under its name, or under
	// that of an ancestor. The inode cannot be healed while that directory's Entry is SplitBrain.
	WaitsFor fop.GFID
	// Unheard are the children that were not reached, or have failed. Their marks are not in the conditions.
	Unheard quorum.Set
}

// Worst returns the worst condition of any class.
func (s State) Worst() Condition { return max(s.Data, s.Metadata, s.Entry) }

// Inspect returns a snapshot of an inode's state, or ENOTCONN if no child is reachable.
func (h *Healer) Inspect(ctx context.Context, g fop.GFID) (State, error) {
	c := h.lookUnlocked(ctx, g)
	active := c.marked() && !c.blamed() && h.inUse(ctx, g)
	if c.marked() && !c.blamed() && !active {
		c, active = h.lookLocked(ctx, g, c)
	}
	if c.m.Replied == 0 {
		if c.missing != 0 {
			return State{Gone: true, Unheard: h.unheard(c)}, nil
		}
		return State{}, errDown
	}
	s := State{Type: c.typ(), Lost: c.isLost(), Unheard: h.unheard(c)}
	// The last copy of an unlinked file cannot be healed, and would be listed until it is closed.
	if last := c.m.Replied.Len() == 1 && h.unheard(c) == 0; c.isUnlinked() && (last || c.waits()) {
		return s, nil
	}
	s.WaitsFor = h.contestedAncestor(ctx, g, c)
	s.Metadata = h.condition(c, changes.Metadata, active)
	if s.Type == fop.TypeDir {
		s.Entry = max(h.condition(c, changes.Entry, active), h.condition(c, changes.Data, active))
		if s.Entry == SplitBrain && !h.hasConflict(ctx, g, c) { // healing merges the names
			s.Entry = Needs
		}
		return s, nil
	}
	s.Data = h.condition(c, changes.Data, active)
	if !c.oneType() && !c.madeAnew() {
		s.Metadata = SplitBrain
	}
	return s, nil
}

// lookLocked re-examines a dirty, unlocked inode under a lock, since a client may have finished or started between the
// two checks. Marks seen under the lock belong to no live client. active is set if a client holds the lock.
func (h *Healer) lookLocked(ctx context.Context, g fop.GFID, before *copies) (c *copies, active bool) {
	l := h.newLock(g)
	l.Entry = before.typ() == fop.TypeDir && before.m.Marked(changes.Entry)
	switch l.Take(ctx, fop.LockTry) {
	case nil:
		defer l.Release(ctx)
		return h.look(ctx, l, g), false
	case syscall.EAGAIN:
		return before, true
	}
	return before, false
}

// condition assesses class k. active is set if a client holds the lock.
func (h *Healer) condition(c *copies, k changes.Class, active bool) Condition {
	switch d := c.m.Direct(k); {
	case !c.m.Marked(k):
		return Clean
	case k == changes.Data && c.isLost():
		return SplitBrain
	case k == changes.Data && !h.hasWholeCopies() && (h.all()&^c.disputed()).Len() < h.Format.Needed():
		return SplitBrain
	case active:
		return Changing
	case d.Doubt == changelog.SplitBrain && !h.allEmpty(c, k) && (k != changes.Data || h.hasWholeCopies()):
		return SplitBrain
	}
	return Needs
}

// allEmpty reports whether k is Data and all copies are empty, so that mutual blame does not matter.
func (h *Healer) allEmpty(c *copies, k changes.Class) bool {
	for i := range (c.m.Replied & h.stores()).Each {
		if k != changes.Data || c.iatt[i].Size != 0 {
			return false
		}
	}
	return true
}

// contestedAncestor returns State.WaitsFor for g, whose copies are c. Of several hard links it follows only one.
func (h *Healer) contestedAncestor(ctx context.Context, g fop.GFID, c *copies) fop.GFID {
	for range maxDepth {
		if c.missing == 0 || c.m.Replied == 0 || h.unheard(c) != 0 || 2*c.m.Replied.Len() > len(h.children) {
			break
		}
		links := xlator.LinksOn(ctx, h.children[c.m.Replied.Lowest()], healing.Caller(), g)
		if len(links) == 0 {
			break
		}
		if g = links[0].Parent; h.isContested(ctx, g, links[0].Name) {
			return g
		}
		c = h.lookUnlocked(ctx, g)
	}
	return fop.GFID{}
}

// hasConflict reports whether a directory, whose copies c blame each other, has a name that a merge cannot decide. It
// returns false while a child is unreachable, since that one may break the tie.
//
// A name that only one child has changed is no conflict (changelog.NameVote). So if the indices are complete, the
// directory need not be listed.
func (h *Healer) hasConflict(ctx context.Context, g fop.GFID, c *copies) bool {
	if h.unheard(c) != 0 {
		return false
	}
	d := (&job{h: h, gfid: g, source: -1}).directory()
	d.copies, d.direction = c, c.m.Direct(changes.Entry)
	recorded, _ := d.recordedNames(ctx)
	if d.complete != c.m.Replied {
		names, _ := h.Conflicts(ctx, g) // after an error the directory is still listed as pending
		return len(names) > 0
	}
	for _, name := range recorded {
		changers := 0
		for _, changed := range d.changes {
			if changed[name] {
				changers++
			}
		}
		if changers > 1 && h.isContested(ctx, g, name) {
			return true
		}
	}
	return false
}

// isContested reports whether the children have different inodes under a name, none of them on a majority.
func (h *Healer) isContested(ctx context.Context, dir fop.GFID, name string) bool {
	var inodes []fop.GFID
	for _, child := range h.children {
		r, err := child.Lookup(ctx, &fop.LookupReq{Req: fop.Req{Caller: healing.Caller()}, Parent: dir, Name: name})
		if err == nil {
			inodes = append(inodes, r.Iatt.GFID)
		}
	}
	return conflicting(inodes, len(h.children))
}

// Conflicts returns the names of a directory under which copies have different inodes, none of them on a majority.
// Healing leaves these to the user.
func (h *Healer) Conflicts(ctx context.Context, g fop.GFID) (names []string, err error) {
	l := h.newLock(g).unlocked()
	c := h.look(ctx, l, g)
	if c.typ() != fop.TypeDir || c.m.Direct(changes.Entry).Doubt != changelog.SplitBrain {
		return nil, nil
	}
	has := map[string][]fop.GFID{}
	for i := range c.m.Replied.Each {
		err := h.List(ctx, i, l.Req(i), g, func(es []fop.Dirent) error {
			for k := range es {
				has[es[k].Name] = append(has[es[k].Name], es[k].Iatt.GFID)
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	for n, gs := range has {
		if conflicting(gs, len(h.children)) {
			names = append(names, n)
		}
	}
	return names, nil
}

// conflicting reports whether GFIDs differ, and none is more than half of n.
func conflicting(gs []fop.GFID, n int) bool {
	votes, most := map[fop.GFID]int{}, 0
	for _, g := range gs {
		votes[g]++
		most = max(most, votes[g])
	}
	return len(votes) > 1 && 2*most <= n
}
