package recovery

import (
	"maps"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// If the bricks refuse an acknowledged change for good, or it has to go into a conflict file (replay.go), programs hear
// of it in the way that Linux reports a failing disk:
//
//	call          fails                                                the loss is told
//	write, fsync  once for each file that was open when it was lost    yes
//	              once for a file that is opened before it is told
//	close         as these, if the file is open for writing            with the last close of that open file
//	unlock        as close                                             as close
//	rename        if it is not told, and is the renamed file's         yes
//
// Close alone does not use the error up: exec closes files, too, and ignores what it is answered. A lost namespace
// operation is also a loss of its directory, which fsync tells in the same way.

// mostLosses bounds losses.byGFID. Beyond it the older half is forgotten, or goes to the lostFilter if it is untold.
const mostLosses = 1 << 16

// losses are the changes that were lost. The front end may forget a file before a program is told.
type losses struct {
	count atomic.Uint64 // of all that there were; written with mu held
	// memory has those that are not told. Else fsync would succeed in the mount's next process.
	memory  *Memory
	instead func()        // Options.OnLoss
	passed  atomic.Uint64 // how many went to instead

	mu     sync.Mutex
	byGFID map[fop.GFID]loss // guarded by mu; the last of each inode
	synced uint64            // guarded by mu; count as of the last tellSyncFS
	// unnamed is the number of the loss that each inode in the lostFilter has, or 0 if that is empty. mu guards it.
	unnamed uint64
}

type loss struct {
	errno  syscall.Errno
	number uint64 // losses.count with it
	told   bool
}

// add notes a loss under a new number. So open files that have told an earlier one tell this one, too.
func (t *losses) add(g fop.GFID, errno syscall.Errno) {
	if t.instead != nil {
		t.passed.Add(1)
		t.instead()
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	number := t.count.Add(1)
	if len(t.byGFID) >= mostLosses {
		maps.DeleteFunc(t.byGFID, func(g fop.GFID, l loss) bool {
			old := l.number+mostLosses/2 < number
			if old && !l.told {
				t.memory.addTo(lostFilter, g)
				t.unnamed = max(t.unnamed, l.number)
			}
			if old {
				t.memory.setLoss(g, 0)
			}
			return old
		})
	}
	t.byGFID[g] = loss{errno: errno, number: number}
	t.memory.setLoss(fop.GFID{}, errno) // stands for syncfs
	t.memory.setLoss(g, errno)
}

// soFar returns the number of all losses, for since.
func (t *losses) soFar() uint64 { return t.count.Load() + t.passed.Load() }

// since reports whether g may have had a loss, told or not, since soFar returned count.
func (t *losses) since(g fop.GFID, count uint64) bool {
	if t.instead != nil {
		return t.soFar() > count
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.byGFID[g].number > count
}

// addDropped is add for the inodes that the unsyncedList has dropped.
func (t *losses) addDropped() {
	if t.instead != nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.memory.loseDropped()
	t.unnamed = t.count.Add(1)
	for g := range t.byGFID { // an earlier loss may have been told
		if t.memory.mayHave(droppedFilter, g) {
			t.byGFID[g] = loss{errno: syscall.EIO, number: t.unnamed}
		}
	}
}

// inherit takes over the losses that the mount's previous process has left untold.
func (t *losses) inherit(m *Memory) {
	t.memory, t.byGFID = m, map[fop.GFID]loss{}
	if !m.isEmpty(lostFilter) {
		t.unnamed = t.count.Add(1)
	}
	untold := m.untold()
	for g, errno := range untold {
		t.add(g, errno)
	}
	if untold[fop.GFID{}] == 0 {
		t.tellSyncFS()
	}
}

// tellSyncFS reports whether anything has been lost since its last call. Each inode still has its own loss to tell.
func (t *losses) tellSyncFS() (lost bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	lost, t.synced = t.synced != t.count.Load(), t.count.Load()
	t.memory.setLoss(fop.GFID{}, 0)
	return lost
}

// last returns the last loss of an inode; its number is 0 if there is none.
func (t *losses) last(g fop.GFID) loss {
	if t.count.Load() == 0 {
		return loss{}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.find(g)
}

// find is last. mu is held.
func (t *losses) find(g fop.GFID) loss {
	l, named := t.byGFID[g]
	if !named && t.unnamed != 0 && t.memory.mayHave(lostFilter, g) {
		return loss{errno: syscall.EIO, number: t.unnamed}
	}
	return l
}

// creating is called before the inode g is created, which the lostFilter may take for another.
func (t *losses) creating(a Attempt, g fop.GFID) {
	if !a.Repeated {
		t.tell(g)
	}
}

// isUntold reports whether g has a loss of which no program has heard. Unlike tell, it does not use the error up.
func (t *losses) isUntold(g fop.GFID) bool {
	l := t.last(g)
	return l.number != 0 && !l.told
}

// markTold notes that a program knows of the loss with this number, if that is the last of g.
func (t *losses) markTold(g fop.GFID, number uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if l := t.find(g); l.number == number {
		l.told = true
		t.byGFID[g] = l
		t.memory.setLoss(g, 0)
	}
}

// tell returns the error of an inode's loss if no program was told of it yet, else nil.
func (t *losses) tell(g fop.GFID) error {
	l := t.last(g)
	if l.number == 0 || l.told {
		return nil
	}
	t.markTold(g, l.number)
	return l.errno
}

// A KnownLoss is the number of the last loss that an open file or directory need not tell of any more.
type KnownLoss struct{ atomic.Uint64 }

// tellThrough returns the error of a loss of g that an open file or directory has not told of yet, else nil.
func (t *losses) tellThrough(g fop.GFID, known *KnownLoss) error {
	l := t.last(g)
	if l.number <= known.Load() {
		return nil
	}
	known.Store(l.number)
	t.markTold(g, l.number)
	return l.errno
}

// tellAtClose is tellThrough for a close. The loss counts as told only when released is called.
func (t *losses) tellAtClose(h *Handle) error {
	l := t.last(h.Inode.gfid)
	if l.number <= h.knownLoss.Load() || h.Flags&syscall.O_ACCMODE == syscall.O_RDONLY {
		return nil
	}
	h.closedWithLoss.Store(l.number)
	return l.errno
}

// opened keeps a new open file or directory from telling of what a program knows already.
func (t *losses) opened(g fop.GFID, known *KnownLoss) {
	if l := t.last(g); l.told {
		known.Store(l.number)
	}
}

// released is called after the last close of an open file.
func (t *losses) released(h *Handle) {
	if number := h.closedWithLoss.Load(); number != 0 {
		t.markTold(h.Inode.gfid, number)
	}
}

// lose notes that a change, which a program believes to be done, will never come to the bricks.
func (c *Client) lose(u *unsentChange, err error) {
	for _, g := range []fop.GFID{u.GFID, u.Parent, u.NewParent} {
		if g.IsZero() {
			continue
		}
		if g != u.GFID || u.Kind != unsentUnlink && u.Kind != unsentRmdir { // what was not removed lacks nothing
			c.losses.add(g, fop.Errno(err))
		}
		c.front.Discard(g)
	}
}

// lostSource is the error of a change that was lost, of the file with this name; nil: programs know of all. With it,
// the file must not take another one's place.
func (o *operation) lostSource(at fop.Link) error {
	if o.c.losses.count.Load() == 0 {
		return nil
	}
	a, err := o.lookup(at)
	if IsTransient(err) {
		return err
	}
	if err != nil || a.IsDir() { // the rename says why; of a directory, a name was lost
		return nil
	}
	return o.c.losses.tell(a.GFID)
}

// setLoss records a loss of g that has not been reported to a program yet. An errno of 0 removes the record.
func (m *Memory) setLoss(g fop.GFID, errno syscall.Errno) {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch i, ok := m.losses[g]; {
	case m.data == nil:
	case ok && errno == 0:
		delete(m.losses, g)
		m.drop(i)
	case !ok && errno != 0:
		if i := m.add(&record{kind: recordLoss, flags: uint32(errno), gfid: g}); i >= 0 {
			m.losses[g] = i
		}
	}
}

// untold returns the losses of which no program has heard.
func (m *Memory) untold() map[fop.GFID]syscall.Errno {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := map[fop.GFID]syscall.Errno{}
	for g, i := range m.losses {
		all[g] = syscall.Errno(m.read(i).flags)
	}
	return all
}
