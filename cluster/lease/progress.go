package lease

import (
	"slices"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/xlators/fop"
)

// A lease numbers its changes, so that it can tell what a brick that drops out may lack.
//
// Two facts describe a brick: whether it has applied the last change (Lease.complete), and whether that change is on
// its disk (progress.durable). Neither needs a number for each brick, because a brick that misses one change gets no
// later one, and a brick that lacks any is treated alike however many it lacks.
//
//	P1. A brick counts as durable only after a sync that began when the last change was complete.
//	P2. A brick that has dropped out is blamed for a class unless it is durable in it.
//	P3. A change can be rolled back only while too few good copies are durable (unsynced.go). Only a loss of
//	    power can show that, so it has no assertion: TestLostPower and TestBlackout check it.
//
// For example, a program writes to a file and calls fsync, and the administrator stops brick A while the lease is still
// held. A is not blamed, so the file stays available if A returns and B stops before any healing. Had there been
// another write, even one that was under way during the fsync, A would be blamed. tests/model/progress.pml checks this.
//
// fdatasync and O_DSYNC leave out the file's times. These remain as a change of metadata.

// progress is how far the changes of one class have got.
type progress struct {
	last    uint64 // the number of the latest change, or 0 if there has been none
	durable set    // the children that have that change and all before it on their disks
}

func (p *progress) advance() { p.last, p.durable = p.last+1, 0 }

// changed reports whether anything has been changed under the lease. in.mu is held.
func (l *Lease) changed() bool { return l.progress != [changes.Classes]progress{} }

// NoteChange numbers a change that is about to be sent. The caller is a user of the lease until it is complete.
func (l *Lease) NoteChange(class changes.Class) {
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	l.progress[class].advance()
	l.syncedAtEnd = 0
}

// Synced returns the children to which a sync of the file would add nothing, so that they need not be blamed for
// missing it. dataOnly is as in fdatasync.
func (t *Table) Synced(l *Lease, dataOnly bool) set {
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	if !l.onlyOwnMarks || l.keepDirty { // the sync also stands for changes that this lease has not numbered
		return 0
	}
	synced := t.group.All() &^ l.stale // the blame of an earlier lease may not be on the disks yet
	for class, p := range l.progress {
		if p.last != 0 && (!dataOnly || changes.Class(class) == changes.Data) {
			synced &= p.durable
		}
	}
	return synced
}

// A Sync is what a sync that is under way will have made durable.
type Sync struct {
	t       *Table
	covered []covered
}

// covered are the changes of one lease that were complete when a Sync began.
type covered struct {
	lease    *Lease
	progress [changes.Classes]progress
}

// BeginSync is called before the bricks are asked to sync the inodes in items, or everything if there are none.
func (t *Table) BeginSync(items ...fop.ReleaseItem) Sync {
	t.reaper.busy.Store(true)
	sync := Sync{t: t}
	for _, s := range t.slotsOf(items) {
		s.in.mu.Lock()
		changing := slices.ContainsFunc(s.running, func(f Footprint) bool { return f != Nothing })
		if s.state == held && !changing { // P1
			sync.covered = append(sync.covered, covered{s.lease, s.lease.progress})
		}
		s.in.mu.Unlock()
	}
	return sync
}

// End notes that the children in done have synced. dataOnly is as in fdatasync. An arbiter never counts, since it may
// be trailing, and can be healed from any data brick.
func (s Sync) End(done set, dataOnly bool) {
	v := s.t.group.View()
	for _, c := range s.covered {
		l := c.lease
		l.in.mu.Lock()
		for class, then := range c.progress {
			p := &l.progress[class]
			if p.last == 0 || p.last != then.last || dataOnly && changes.Class(class) != changes.Data {
				continue
			}
			if dataOnly && p.durable == 0 {
				l.progress[changes.Metadata].advance()
			}
			p.durable |= done & l.members(v) & s.t.group.Storing()
		}
		l.in.mu.Unlock()
	}
}

// slotsOf returns the slots of the inodes in items, or all that have a lease if there are no items.
func (t *Table) slotsOf(items []fop.ReleaseItem) (slots []*slot) {
	if len(items) == 0 {
		return t.reaper.all()
	}
	for _, it := range items {
		if in := t.peek(it.GFID); in != nil {
			slots = append(slots, &in.contents, &in.names)
		}
	}
	return slots
}
