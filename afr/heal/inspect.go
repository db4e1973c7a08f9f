package heal

import (
	"context"
	"syscall"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

// Condition is the health of one class of an inode. Greater values are worse.
type Condition int

const (
	Clean    Condition = iota
	Changing           // a client is modifying it, so no heal is needed
	Needs              // it needs healing
	Split              // split-brain
)

// State is the health of an inode.
type State struct {
	Data, Metadata, Entry Condition
	Type                  fop.FileType // TypeUnknown: no child has it
	// Gone is set if no reachable child has the inode.
	Gone bool
	// Lost is set if the data is in split-brain because its latest version went with a dead disk.
	Lost bool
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
	s.Metadata = h.condition(c, changes.Metadata, active)
	if s.Type == fop.TypeDir {
		s.Entry = max(h.condition(c, changes.Entry, active), h.condition(c, changes.Data, active))
		if s.Entry == Split { // names are merged; one that is in conflict shows in healing
			s.Entry = Needs
		}
		return s, nil
	}
	s.Data = h.condition(c, changes.Data, active)
	if !c.oneType() && !c.madeAnew() {
		s.Metadata = Split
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
		return Split
	case k == changes.Data && !h.hasWholeCopies() && (h.all()&^c.disputed()).Len() < h.Format.Needed():
		return Split
	case active:
		return Changing
	case d.Doubt == changelog.Split && !h.allEmpty(c, k) && (k != changes.Data || h.hasWholeCopies()):
		return Split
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

// Conflicts returns the names of a directory under which copies have different inodes, none of them on a majority.
// Healing leaves these to the user.
func (h *Healer) Conflicts(ctx context.Context, g fop.GFID) (names []string, err error) {
	l := h.newLock(g).unlocked()
	c := h.look(ctx, l, g)
	if c.typ() != fop.TypeDir || c.m.Direct(changes.Entry).Doubt != changelog.Split {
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
