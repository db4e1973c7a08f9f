package members

import "sync"

// Tasks tracks background work, such as releasing leases and healing on demand. It is safe for concurrent use.
type Tasks struct {
	mu      sync.Mutex
	running int       // guarded by mu
	none    sync.Cond // of mu: running fell to 0
}

func (t *Tasks) init() { t.none.L = &t.mu }

// Go runs f in the background.
func (t *Tasks) Go(f func()) {
	t.mu.Lock()
	t.running++
	t.mu.Unlock()
	go func() {
		defer t.end()
		f()
	}()
}

func (t *Tasks) end() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.running--; t.running == 0 {
		t.none.Broadcast()
	}
}

// Wait returns when nothing runs. Tasks may begin others meanwhile, which sync.WaitGroup does not allow.
func (t *Tasks) Wait() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for t.running > 0 {
		t.none.Wait()
	}
}
