package heketi

import (
	"context"
	"maps"
	"net/http"
	"sync"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

const (
	// mostRunning is how many changes run at once. Clients repeat those that are refused for it.
	mostRunning = 32
	// keptFor is how long the outcome of a change can be asked for, also more than once.
	keptFor = 10 * time.Minute
	// pollWait is how long a poll waits for the outcome. Clients sleep for up to a second after one without it.
	pollWait = time.Second
)

// A change runs after its request was answered. It returns the path of its result; "": it has none.
type change func(context.Context) (location string, err error)

// A job is a change that runs or has ended.
type job struct {
	done     chan struct{} // closed when the rest is set
	ended    time.Time     // guarded by queue.mu
	location string
	err      error
}

// queue has the jobs of this daemon.
type queue struct {
	ctx context.Context // of all changes
	wg  sync.WaitGroup

	mu      sync.Mutex
	jobs    map[string]*job // guarded by mu; by id; nil after close
	running int             // guarded by mu
}

func (q *queue) close() {
	q.mu.Lock()
	q.jobs = nil
	q.mu.Unlock()
	q.wg.Wait()
}

// start runs a change, and answers where its outcome can be asked for.
func (q *queue) start(w http.ResponseWriter, r *http.Request, run change) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.running >= mostRunning || q.jobs == nil {
		w.Header().Set("Retry-After", "1")
		http.Error(w, "Server busy. Retry operation later.", http.StatusTooManyRequests)
		return
	}
	maps.DeleteFunc(q.jobs, func(_ string, j *job) bool { return !j.ended.IsZero() && time.Since(j.ended) > keptFor })
	id, j := idOf(fop.NewGFID().String()), &job{done: make(chan struct{})}
	q.jobs[id] = j
	q.running++
	ctx := context.WithValue(q.ctx, callerKey{}, r.Context().Value(callerKey{}))
	q.wg.Go(func() {
		j.location, j.err = run(ctx)
		q.mu.Lock()
		defer q.mu.Unlock()
		q.running--
		j.ended = time.Now()
		close(j.done)
	})
	w.Header().Set("Location", "/queue/"+id)
	w.WriteHeader(http.StatusAccepted)
}

func (q *queue) poll(w http.ResponseWriter, r *http.Request) {
	q.mu.Lock()
	j := q.jobs[r.PathValue("id")]
	q.mu.Unlock()
	if j == nil {
		http.Error(w, "Id not found", http.StatusNotFound)
		return
	}
	select {
	case <-j.done:
	case <-time.After(pollWait):
		w.Header().Set("X-Pending", "true")
		return
	}
	switch {
	case j.err != nil:
		http.Error(w, j.err.Error(), http.StatusInternalServerError)
	case j.location == "":
		w.WriteHeader(http.StatusNoContent)
	default:
		w.Header().Set("Location", j.location)
		w.WriteHeader(http.StatusSeeOther)
	}
}

// count tells of the changes under way. None is ever stale or waits for a clean-up: the pool does that by itself.
func (q *queue) count(*http.Request) (any, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return map[string]int{"total": q.running, "in_flight": q.running, "new": q.running, "stale": 0, "failed": 0}, nil
}
