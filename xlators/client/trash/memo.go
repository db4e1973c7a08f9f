package trash

import (
	"context"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/gofs/gofs/xlators/fop"
)

// memoSize is how many values a memo keeps.
const memoSize = 4096

// A memo remembers values for a time, and has concurrent callers share one fetch. It is safe for concurrent use.
type memo[K comparable, V any] struct {
	life    time.Duration
	mu      sync.Mutex
	entries *simplelru.LRU[K, *memoEntry[V]] // guarded by mu
}

type memoEntry[V any] struct {
	began time.Time
	done  chan struct{} // is closed once value and err are set
	value V
	err   error
}

func newMemo[K comparable, V any](life time.Duration) *memo[K, V] {
	entries, _ := simplelru.NewLRU[K, *memoEntry[V]](memoSize, nil) // it fails only for a size below 1
	return &memo[K, V]{life: life, entries: entries}
}

// get returns the value for a key, from fetch if there is none. It does not remember errors.
func (m *memo[K, V]) get(ctx context.Context, key K, fetch func() (V, error)) (none V, _ error) {
	for {
		e, isNew := m.entry(key)
		if isNew {
			if e.value, e.err = fetch(); e.err != nil {
				m.forget(key)
			}
			close(e.done)
			return e.value, e.err
		}
		select {
		case <-e.done:
		case <-ctx.Done():
			return none, syscall.EINTR
		}
		if errno := fop.Errno(e.err); errno != syscall.EINTR && errno != syscall.ETIMEDOUT { // of another caller
			return e.value, e.err
		}
	}
}

func (m *memo[K, V]) entry(key K) (_ *memoEntry[V], isNew bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if e, ok := m.entries.Get(key); ok && time.Since(e.began) < m.life {
		return e, false
	}
	e := &memoEntry[V]{began: time.Now(), done: make(chan struct{})}
	m.entries.Add(key, e)
	return e, true
}

func (m *memo[K, V]) forget(key K) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.entries.Remove(key)
}

func (m *memo[K, V]) clear() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.entries.Purge()
}
