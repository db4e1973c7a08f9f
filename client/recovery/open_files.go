package recovery

import (
	"maps"
	"slices"

	"github.com/gofs/gofs/xlators/fop"
)

// Opened describes an open file or directory.
type Opened struct {
	Number uint64 // the front end's, and unique among all that are open
	GFID   fop.GFID
	Flags  uint32 // of open(2)
	IsDir  bool
}

// NoteOpened records that a file or directory is open.
func (m *Memory) NoteOpened(o Opened) {
	r := record{kind: recordFile, flags: o.Flags, number: o.Number, gfid: o.GFID}
	if o.IsDir {
		r.kind = recordDir
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if i := m.add(&r); i >= 0 {
		m.opened[r.number] = i
	}
}

// NoteClosed drops the record of a file or directory that is closed.
func (m *Memory) NoteClosed(number uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if i, ok := m.opened[number]; ok && m.data != nil {
		m.shortenListing(number, 0)
		delete(m.opened, number)
		m.drop(i)
	}
}

// A lockKey identifies a lock.
type lockKey struct {
	gfid       fop.GFID
	owner      fop.LkOwner
	start, end uint64
	flock      bool
}

func keyOf(g fop.GFID, l *fop.HeldLock) lockKey { return lockKey{g, l.Owner, l.Start, l.End, l.Flock} }

// ChangeLocks records a change of the locks that programs have on an inode: the new ones first, so that none is missing
// at any moment. It calls change with mu held, so that changes are recorded in the order in which they are made.
func (m *Memory) ChangeLocks(g fop.GFID, change func() fop.LockChange) {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := change()
	var old []int
	for _, l := range c.Removed {
		old = append(old, m.locks[keyOf(g, &l)]...)
		delete(m.locks, keyOf(g, &l))
	}
	for _, l := range c.Added {
		if i := m.add(&record{kind: recordLock, number: l.Handle, gfid: g, lock: l.LkReq}); i >= 0 {
			m.locks[keyOf(g, &l)] = []int{i}
		}
	}
	for _, i := range old {
		m.drop(i)
	}
}

// Left returns what is open, and the locks of programs. At first, that is what the last process has left.
func (m *Memory) Left() (open []Opened, locks map[fop.GFID][]fop.HeldLock) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, i := range m.opened {
		r := m.read(i)
		open = append(open, Opened{Number: r.number, GFID: r.gfid, Flags: r.flags, IsDir: r.kind == recordDir})
	}
	locks = map[fop.GFID][]fop.HeldLock{}
	for _, i := range slices.Sorted(slices.Values(slices.Concat(slices.Collect(maps.Values(m.locks))...))) {
		r := m.read(i)
		locks[r.gfid] = append(locks[r.gfid], fop.HeldLock{Handle: r.number, LkReq: r.lock})
	}
	return open, locks
}
