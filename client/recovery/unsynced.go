package recovery

import (
	"sync"

	"github.com/gofs/gofs/xlators/fop"
)

// mostUnsynced bounds an unsyncedList, so that losses can keep all of it. At half that length the mount syncs.
const mostUnsynced = mostLosses / 2

// An unsyncedList has the inodes that this mount has changed and not synced, whether or not the front end still knows
// them. Their GFIDs are also in Memory, for the mount's next process. It is safe for concurrent use.
//
// Changes are numbered. A sync takes the latest number when it begins, and covers the changes up to that.
type unsyncedList struct {
	memory  *Memory
	crowded chan struct{} // gets a token when the list is half full

	mu     sync.Mutex                 // taken before Memory.mu
	inodes map[fop.GFID]unsyncedInode // guarded by mu; the zero GFID stands for those that shorten has dropped
	last   uint64                     // guarded by mu; the number of the latest change
}

type unsyncedInode struct {
	change    uint64 // the number of its latest change
	attrs     uint64 // the same for changes that fdatasync need not cover; 0: none
	inherited bool   // an earlier process of the mount made one of the changes
	name      *entry // its lastName when the front end forgot it
	record    int    // in Memory

	disconnects uint64 // Connections.disconnects before the first of its changes
}

// init starts the list with what an earlier process has left in m.
func (l *unsyncedList) init(m *Memory) {
	l.memory, l.crowded, l.inodes = m, make(chan struct{}, 1), map[fop.GFID]unsyncedInode{}
	for g, record := range m.unsynced() {
		l.last++
		l.inodes[g] = unsyncedInode{change: l.last, attrs: l.last, inherited: true, record: record}
	}
}

// add is called after a change of g that is not durable yet. disconnects is from before that.
func (l *unsyncedList) add(g fop.GFID, disconnects uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.note(g, false, disconnects)
}

// addAttrs is add for a change that fdatasync need not cover.
func (l *unsyncedList) addAttrs(g fop.GFID, disconnects uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.note(g, true, disconnects)
}

// note numbers a change of g. mu is held.
func (l *unsyncedList) note(g fop.GFID, attrs bool, disconnects uint64) {
	u, listed := l.inodes[g]
	if !listed {
		u.record, u.disconnects = l.memory.addUnsynced(g), disconnects
	}
	u.disconnects = min(u.disconnects, disconnects)
	l.last++
	if u.change = l.last; attrs {
		u.attrs = l.last
	}
	l.inodes[g] = u
	switch {
	case listed:
	case len(l.inodes) == mostUnsynced/2:
		select {
		case l.crowded <- struct{}{}:
		default:
		}
	case len(l.inodes)%mostUnsynced == 0: // it grows beyond that only by open files
		l.shorten()
	}
}

// shorten moves the inodes that are neither open nor among the latest changes to the droppedFilter. mu is held.
func (l *unsyncedList) shorten() {
	l.note(fop.GFID{}, false, 0)
	isOpen := map[fop.GFID]bool{}
	open, _ := l.memory.Left()
	for _, r := range open {
		isOpen[r.GFID] = true
	}
	for g, u := range l.inodes {
		if u.change+mostUnsynced/2 < l.last && !isOpen[g] {
			l.memory.addTo(droppedFilter, g)
			l.drop(g)
		}
	}
}

// drop takes a listed inode off the list. mu is held.
func (l *unsyncedList) drop(g fop.GFID) {
	l.memory.dropUnsynced(l.inodes[g].record)
	if delete(l.inodes, g); g.IsZero() {
		l.memory.clearDropped()
	}
}

// get returns what the list has about g, and the number of the latest change of any inode.
func (l *unsyncedList) get(g fop.GFID) (u unsyncedInode, last uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.inodes[g], l.last
}

// find returns the inodes that match, and the number of the latest change of any inode.
func (l *unsyncedList) find(matches func(unsyncedInode) bool) (found []fop.GFID, last uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for g, u := range l.inodes {
		if matches(u) {
			found = append(found, g)
		}
	}
	return found, l.last
}

func anyInode(unsyncedInode) bool      { return true }
func isInherited(u unsyncedInode) bool { return u.inherited }

// remove is called when the inodes' changes up to the number last are durable, or have been reported as lost.
func (l *unsyncedList) remove(last uint64, inodes ...fop.GFID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, g := range inodes {
		switch u, listed := l.inodes[g]; {
		case !listed:
		case u.change <= last:
			l.drop(g)
		default:
			if u.inherited = false; u.attrs <= last {
				u.attrs = 0
			}
			l.inodes[g] = u
		}
	}
}

// forgotten is called when the front end has forgotten n. It keeps the name for the log, unless the file is deleted.
func (l *unsyncedList) forgotten(n *Inode) {
	deleted := n.IsUnlinked()
	l.mu.Lock()
	defer l.mu.Unlock()
	if u, listed := l.inodes[n.gfid]; listed && deleted {
		l.drop(n.gfid)
	} else if u.name = n.lastName(); listed && u.name != nil {
		l.inodes[n.gfid] = u
	}
}

// addUnsynced records an unsynced inode. It returns the record's place, or -1 if there is none.
func (m *Memory) addUnsynced(g fop.GFID) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.data == nil {
		return -1
	}
	return m.add(&record{kind: recordUnsynced, gfid: g})
}

// dropUnsynced takes a result of addUnsynced, and frees that record.
func (m *Memory) dropUnsynced(i int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.data != nil && i >= 0 {
		m.drop(i)
	}
}

// unsynced returns the unsynced inodes with the places of their records.
func (m *Memory) unsynced() map[fop.GFID]int {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := map[fop.GFID]int{}
	for i := range m.top {
		if r := m.read(i); r.kind == recordUnsynced {
			all[r.gfid] = i
		}
	}
	return all
}
