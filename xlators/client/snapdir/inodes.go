package snapdir

import (
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/gofs/gofs/xlators/fop"
)

// recentInodes is how many inodes are remembered although the kernel does not hold them. A listing mentions many for
// which no Forget will ever come.
const recentInodes = 1 << 18

// An inodeTable knows what virtual GFIDs stand for. It is safe for concurrent use.
type inodeTable struct {
	inUse func(fop.GFID) bool // see Over

	mu     sync.Mutex
	recent *simplelru.LRU[fop.GFID, inode] // guarded by mu
	held   map[fop.GFID]inode              // guarded by mu; those that were in use when they dropped out of recent
}

func newInodeTable(inUse func(fop.GFID) bool) *inodeTable {
	t := &inodeTable{inUse: inUse, held: map[fop.GFID]inode{}}
	t.recent, _ = simplelru.NewLRU(recentInodes, func(g fop.GFID, in inode) { // fails only for a size below 1
		if inUse(g) {
			t.held[g] = in
		}
	})
	return t
}

func (t *inodeTable) add(g fop.GFID, in inode) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.held, g)
	t.recent.Add(g, in)
}

func (t *inodeTable) get(g fop.GFID) (inode, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if in, ok := t.held[g]; ok {
		return in, true
	}
	return t.recent.Get(g)
}

// forget keeps an inode that was shown a moment ago, since a reply with it may be on its way to the kernel.
func (t *inodeTable) forget(g fop.GFID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.inUse(g) {
		delete(t.held, g)
	}
	if in, ok := t.recent.Peek(g); ok && time.Since(in.shown) > time.Minute {
		t.recent.Remove(g)
	}
}
