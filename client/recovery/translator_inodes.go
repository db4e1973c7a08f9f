package recovery

import (
	"container/list"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// recentInodes is how many inodes an inodeTable keeps only because they were used lately.
const recentInodes = 1 << 15

// An inodeTable is the translator's FrontEnd. It has the inodes that are open or are being removed or renamed, and the
// most recently used ones, whose names it knows. So it stays small although no program says what it has forgotten.
type inodeTable struct {
	requests atomic.Uint64 // numbers requests and open files
	locks    fop.LockTable // of programs

	mu       sync.RWMutex // guards the fields below, and heldInode.holds, files and recent
	inodes   map[fop.GFID]*heldInode
	recent   list.List // of *heldInode, the latest first; being on it counts as one hold
	watchers []func(xlator.Event)
}

// A heldInode is an inode in an inodeTable.
type heldInode struct {
	Inode
	holds     int
	recent    *list.Element // in inodeTable.recent, or nil
	files     []*openFile
	appending chan struct{} // has a token during an append, which may pause
	locked    atomic.Bool   // a program has asked for a lock on it

	mu   sync.Mutex
	iatt fop.Iatt // guarded by mu
}

func (n *heldInode) Newest() fop.Iatt {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.iatt
}

// learn keeps the attributes from a reply, unless a newer one has overtaken it. n may be nil.
func (n *heldInode) learn(a *fop.Iatt) {
	if n == nil {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case !a.Known(): // only the ctime is still of use, as a lower bound
		n.iatt = fop.Iatt{Ctime: n.iatt.Ctime}
	case !n.iatt.Known() || !a.Ctime.Before(n.iatt.Ctime):
		n.iatt = *a
	}
}

// hold keeps the inode g, whose attributes are a, in the table until drop.
func (t *inodeTable) hold(g fop.GFID, a *fop.Iatt) *heldInode {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.enter(g)
	n.holds++
	n.learn(a)
	return n
}

// enter returns the inode g, and adds it if necessary. mu is held.
func (t *inodeTable) enter(g fop.GFID) *heldInode {
	n := t.inodes[g]
	if n == nil {
		n = &heldInode{appending: make(chan struct{}, 1)}
		n.Init(g, n)
		t.inodes[g] = n
	}
	return n
}

// touch makes g the most recently used inode. If that pushes another one off the list, the caller has to drop it.
func (t *inodeTable) touch(g fop.GFID) (n, evicted *heldInode) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n = t.enter(g); n.recent != nil {
		t.recent.MoveToFront(n.recent)
		return n, nil
	}
	n.holds++
	if n.recent = t.recent.PushFront(n); t.recent.Len() > recentInodes {
		evicted = t.recent.Remove(t.recent.Back()).(*heldInode)
		evicted.recent = nil
	}
	return n, evicted
}

// drop undoes hold, and reports whether n has left the table.
func (t *inodeTable) drop(n *heldInode) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n.recent != nil && n.IsUnlinked() {
		t.recent.Remove(n.recent)
		n.recent, n.holds = nil, n.holds-1
	}
	if n.holds--; n.holds == 0 {
		delete(t.inodes, n.gfid)
	}
	return n.holds == 0
}

// find returns nil if g is not held.
func (t *inodeTable) find(g fop.GFID) *heldInode {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.inodes[g]
}

// eachFile calls use for each open file of g. The graph's file stays open meanwhile, even if its program closes it.
func (t *inodeTable) eachFile(g fop.GFID, use func(*openFile)) {
	var files []*openFile
	t.mu.RLock()
	if n := t.inodes[g]; n != nil {
		files = slices.Clone(n.files)
	}
	for _, f := range files {
		f.users.Add(1)
	}
	t.mu.RUnlock()
	for _, f := range files {
		use(f)
		f.endUse()
	}
}

func (t *inodeTable) Inode(g fop.GFID) *Inode {
	if n := t.find(g); n != nil {
		return &n.Inode
	}
	return nil
}

// Changes counts every request as a change, so no SyncFS is skipped.
func (t *inodeTable) Changes() uint64 { return t.requests.Load() }

func (t *inodeTable) Stale(g fop.GFID) { t.find(g).learn(&fop.Iatt{}) }

func (t *inodeTable) Discard(g fop.GFID) {
	if g.IsZero() {
		return
	}
	t.Stale(g)
	t.mu.RLock()
	watchers := t.watchers
	t.mu.RUnlock()
	for _, tell := range watchers {
		tell(xlator.Event{Kind: xlator.Invalidate, GFID: g})
	}
}

func (t *inodeTable) IsOpen(g fop.GFID) (open bool) {
	t.eachFile(g, func(*openFile) { open = true })
	return open
}

func (t *inodeTable) KeepOpen(g fop.GFID) {
	t.eachFile(g, func(f *openFile) { // any use opens it
		f.File.Seek(background, &fop.SeekReq{Req: fop.OwnRequest(), Whence: unix.SEEK_DATA})
	})
}

func (t *inodeTable) CheckLocks(g fop.GFID, file uint64) (err error) {
	t.eachFile(g, func(f *openFile) {
		if f.number == file && len(f.locks()) > 0 {
			if err = xlator.CheckLocks(background, f.File); isLost(err) {
				f.lostLock.Store(true)
			}
		}
	})
	return err
}

func (t *inodeTable) MayBeSubject(g fop.GFID) bool { return t.find(g) != nil }
