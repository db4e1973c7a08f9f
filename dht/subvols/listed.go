package subvols

import (
	"sync"

	"github.com/gofs/gofs/xlators/fop"
)

// ListedAtOnce is the size of each of the two halves of a Listed.
const ListedAtOnce = 1 << 16

// Listed remembers what recent listings have shown about inodes. That cannot go into the inode table until an inode is
// used, because the layer above sends Forget only for what it has looked up. The zero value is ready to use.
type Listed[V any] struct {
	mu         sync.Mutex
	young, old listedHalf[V] // guarded by mu
}

// In a listedHalf most inodes are never used, as with ls -l, so the map is built on demand.
type listedHalf[V any] struct {
	recent []listedInode[V]
	byGFID map[fop.GFID]V
}

type listedInode[V any] struct {
	gfid  fop.GFID
	value V
}

func (l *Listed[V]) Remember(g fop.GFID, value V) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.young.len() >= ListedAtOnce {
		l.old, l.young = l.young, listedHalf[V]{recent: l.old.recent[:0]}
	}
	l.young.recent = append(l.young.recent, listedInode[V]{g, value})
}

// Take returns what is remembered about an inode, and forgets it.
func (l *Listed[V]) Take(g fop.GFID) (value V, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	value, ok = l.old.take(g)
	if newer, is := l.young.take(g); is {
		return newer, true
	}
	return value, ok
}

func (l *Listed[V]) Len() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.young.len() + l.old.len()
}

func (h *listedHalf[V]) take(g fop.GFID) (value V, ok bool) {
	if h.byGFID == nil {
		h.byGFID = make(map[fop.GFID]V, len(h.recent))
	}
	for _, in := range h.recent {
		h.byGFID[in.gfid] = in.value
	}
	h.recent = nil
	value, ok = h.byGFID[g]
	delete(h.byGFID, g)
	return value, ok
}

func (h *listedHalf[V]) len() int { return len(h.recent) + len(h.byGFID) }
