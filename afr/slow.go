package afr

import (
	"context"
	"sync"
	"time"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/xlator"
)

// slowness tracks the children that do not answer in time. Changes wait for all online bricks, so one hanging disk
// would stall them all. We eject such a brick, to be healed later, if the others are a quorum and have everything that
// it has.
type slowness struct {
	mu      sync.Mutex
	told    [quorum.MaxBricks]time.Time // guarded by mu; when a child last was slow
	judging bool                        // guarded by mu
}

const (
	// slowFor is how long a child counts as slow after a report. Reports repeat several times a second.
	slowFor = 2 * time.Second
	// judgement is the timeout for asking the other bricks.
	judgement = 3 * time.Second
)

// childSlow handles a report that child i is slow. It does not block.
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

// judge ejects child i if the others can do without it.
func (r *replicate) judge(i int, reason string) {
	up := r.group.View().Up
	rest := up &^ r.slow.now()
	e, can := r.group.Children[i].(xlator.Ejector)
	ctx, cancel := context.WithTimeout(context.Background(), judgement) // Close waits for it
	defer cancel()
	if !can || !up.Has(i) {
		return
	}
	if r.tiebreaker.claim(ctx, rest); !r.group.Usable(rest) || !r.knowAll(rest) {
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

// knowAll reports whether the children in s know of every acknowledged change. If the rest are not a quorum, every
// change involved a child in s, which blames those that missed it.
func (r *replicate) knowAll(s set) bool { return !r.group.Quorum.Entitles(r.group.All() &^ s) }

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
