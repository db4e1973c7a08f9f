package directory

import (
	"sync"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// mostRecent is how many notes a generation of recent holds.
const mostRecent = 4096

// recent holds notes about directories for a while, or until too many newer ones have come. The zero value is ready to
// use.
type recent[T any] struct {
	mu           sync.Mutex
	newer, older map[fop.GFID]note[T] // guarded by mu
}

type note[T any] struct {
	value T
	until time.Time
}

func (r *recent[T]) put(g fop.GFID, value T, lasts time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.putLocked(g, note[T]{value, time.Now().Add(lasts)})
}

func (r *recent[T]) putLocked(g fop.GFID, n note[T]) {
	if r.newer == nil || len(r.newer) >= mostRecent {
		r.newer, r.older = map[fop.GFID]note[T]{}, r.newer
	}
	r.newer[g] = n
}

// get returns a note, which is then the last to make way for others.
func (r *recent[T]) get(g fop.GFID) (value T, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	n, ok := r.newer[g]
	if !ok {
		if n, ok = r.older[g]; ok {
			r.putLocked(g, n)
		}
	}
	if !ok || !time.Now().Before(n.until) {
		return value, false
	}
	return n.value, true
}

func (r *recent[T]) drop(g fop.GFID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.newer, g)
	delete(r.older, g)
}
