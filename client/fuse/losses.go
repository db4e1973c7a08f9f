package fuse

import (
	"maps"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"

	"github.com/gofs/gofs/xlators/fop"
)

// If the bricks refuse an acknowledged change for good, or it has to go into a conflict file (replay.go), programs hear
// of it in the way that the kernel reports a failing disk:
//
//	call          fails                                                the loss is told
//	write, fsync  once for each file that was open when it was lost    yes
//	              once for a file that is opened before it is told
//	close         as these, if the file is open for writing            with the last close of that open file
//	unlock        as close                                             as close
//	rename        if it is not told, and is the renamed file's         yes
//
// Close alone does not use the error up: exec closes files, too, and ignores what it is answered. A lost change of a
// name is also a loss of its directory, which fsync tells.

// mostLosses bounds losses.byGFID. Beyond it the older half is forgotten; the log has each.
const mostLosses = 1 << 16

// losses are the changes that were lost. They outlive the nodes: the kernel may forget a file before a program is told.
type losses struct {
	count atomic.Uint64 // of all that there were; written with mu held
	// memory has those that are not told. Else fsync would succeed in the mount's next process.
	memory *Memory

	mu     sync.Mutex
	byGFID map[fop.GFID]loss // guarded by mu; the last of each inode
}

type loss struct {
	errno  syscall.Errno
	number uint64 // losses.count with it
	told   bool
}

// add notes a loss under a new number. So open files that have told an earlier one tell this one, too.
func (t *losses) add(g fop.GFID, errno syscall.Errno) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byGFID == nil {
		t.byGFID = map[fop.GFID]loss{}
	}
	number := t.count.Add(1)
	if len(t.byGFID) >= mostLosses {
		maps.DeleteFunc(t.byGFID, func(g fop.GFID, l loss) bool {
			old := l.number+mostLosses/2 < number
			if old {
				t.memory.setLoss(g, 0)
			}
			return old
		})
	}
	t.byGFID[g] = loss{errno: errno, number: number}
	t.memory.setLoss(g, errno)
}

// last returns the last loss of an inode; its number is 0 if there is none.
func (t *losses) last(g fop.GFID) loss {
	if t.count.Load() == 0 {
		return loss{}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.byGFID[g]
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
	if l, ok := t.byGFID[g]; ok && l.number == number {
		l.told = true
		t.byGFID[g] = l
		t.memory.setLoss(g, 0)
	}
}

// tell returns the error of an inode's loss if no program was told of it yet, else 0.
func (t *losses) tell(g fop.GFID) syscall.Errno {
	l := t.last(g)
	if l.number == 0 || l.told {
		return 0
	}
	t.markTold(g, l.number)
	return l.errno
}

// tellThrough returns the error of a loss that the open file has not told of yet, else 0.
func (t *losses) tellThrough(h *fileHandle) syscall.Errno {
	l := t.last(h.node.gfid)
	if l.number <= h.knownLoss.Load() {
		return 0
	}
	h.knownLoss.Store(l.number)
	t.markTold(h.node.gfid, l.number)
	return l.errno
}

// tellAtClose is tellThrough for a close. The loss counts as told only when released is called.
func (t *losses) tellAtClose(h *fileHandle) syscall.Errno {
	l := t.last(h.node.gfid)
	if l.number <= h.knownLoss.Load() || h.flags&syscall.O_ACCMODE == syscall.O_RDONLY {
		return 0
	}
	h.closedWithLoss.Store(l.number)
	return l.errno
}

// opened keeps a new open file from telling of what a program knows already.
func (t *losses) opened(h *fileHandle) {
	if l := t.last(h.node.gfid); l.told {
		h.knownLoss.Store(l.number)
	}
}

// released is called after the last close of an open file.
func (t *losses) released(h *fileHandle) {
	if number := h.closedWithLoss.Load(); number != 0 {
		t.markTold(h.node.gfid, number)
	}
}

// lose notes that a change, which a program believes to be done, will never come to the bricks.
func (b *Bridge) lose(c *unsentChange, err error) {
	for _, g := range []fop.GFID{c.GFID, c.Parent, c.NewParent} {
		if g.IsZero() {
			continue
		}
		if g != c.GFID || c.Kind != unsentUnlink && c.Kind != unsentRmdir { // what was not removed lacks nothing
			b.losses.add(g, fop.Errno(err))
		}
		b.discardCached(g)
	}
}

// discardCached has the bridge and the kernel forget a version of an inode that the bricks never got.
func (b *Bridge) discardCached(g fop.GFID) {
	if n := b.nodes.find(g); n != nil {
		n.forgetAttributes()
		n.mixed.Store(true)
		b.notices.addInvalid(g)
	}
}

// forgetAttributes is for attributes that programs were told, and that the bricks never got. They are newer than the
// bricks' own, and would be preferred for ever (notOlder).
func (n *node) forgetAttributes() {
	n.mu.Lock()
	n.iatt, n.until = fop.Iatt{}, time.Time{}
	n.mu.Unlock()
	n.stale()
}

// lostSource is the error of a change that was lost, of the file with this name; nil: programs know of all. With it,
// the file must not take another one's place.
func (b *Bridge) lostSource(h *gofuse.InHeader, at entry) error {
	if b.losses.count.Load() == 0 {
		return nil
	}
	a, err := b.lookup(h, at)
	if isTransient(err) {
		return err
	}
	if err != nil || a.IsDir() { // the rename says why; of a directory, a name was lost
		return nil
	}
	if errno := b.losses.tell(a.GFID); errno != 0 {
		return errno
	}
	return nil
}
