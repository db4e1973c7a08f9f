package afr

import (
	"context"
	"sync"
	"time"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/xlator"
)

// slowness is which children do not answer in time. A brick whose disk hangs would hold up every change, which waits
// for all live bricks. If the others can go on without it, and lack nothing that only it may have, it is given up,
// and healed later.
type slowness struct {
	mu      sync.Mutex
	told    [quorum.MaxBricks]time.Time // guarded by mu; when a child last was slow
	judging bool                        // guarded by mu
}

const (
	// slowFor is how long a child counts as slow after it was last said to be, which is repeated several times a
	// second.
	slowFor = 2 * time.Second
	// judgement bounds the question to the others.
	judgement = 3 * time.Second
)

// childSlow is told that child i keeps a request waiting. It does not block.
func (r *replicate) childSlow(i int, reason string) {
	r.slow.mu.Lock()
	defer r.slow.mu.Unlock()
	r.slow.told[i] = time.Now()
	if r.slow.judging {
		return
	}
	r.slow.judging = true
	r.group.Tasks.Go(func() {
		r.judge(i, reason)
		r.slow.mu.Lock()
		defer r.slow.mu.Unlock()
		r.slow.judging = false
	})
}

// judge gives up child i if the others are enough.
func (r *replicate) judge(i int, reason string) {
	up := r.group.View().Up
	rest := up &^ r.slow.now()
	e, can := r.group.Children[i].(xlator.Ejector)
	ctx, cancel := context.WithTimeout(context.Background(), judgement) // Close waits for it
	defer cancel()
	switch {
	case !can || !up.Has(i):
		return
	case !r.group.Usable(rest) || !r.knowAll(rest):
		r.group.Log.Debug("waiting for a slow brick: the others cannot continue without it",
			"child", r.group.Names[i], "reason",
			reason, "others", rest)
		return
	}
	if blamed, err := r.group.Blamed(ctx, rest); err != nil || blamed&rest != 0 {
		r.group.Log.Debug("waiting for a slow brick: the others have pending heals", "child",
			r.group.Names[i], "reason", reason, "blamed", blamed, "error", err)
		return
	}
	r.group.Log.Warn("a brick is slow; continuing without it", "child", r.group.Names[i], "reason", reason)
	e.Eject(reason)
}

// knowAll reports whether the children in s know of all changes that were acknowledged. The others are no quorum, and
// so made none without one of s, which then stored the blame for those that missed it.
func (r *replicate) knowAll(s set) bool { return !r.group.Quorum.Met(r.group.All() &^ s) }

// now returns the children that are slow.
func (s *slowness) now() (slow set) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, t := range s.told {
		if time.Since(t) < slowFor {
			slow |= quorum.Of(i)
		}
	}
	return slow
}
