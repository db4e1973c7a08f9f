package afr

import (
	"context"
	"sync"
	"time"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/xlators/xlator"
)

// hangs tracks the children that say that their disks hang. Changes wait for all online bricks, so one such disk would
// stall them all. We eject its brick, to be healed later, if the others are a quorum and have everything that it has.
type hangs struct {
	mu      sync.Mutex
	told    [quorum.MaxBricks]time.Time // guarded by mu; when a child last said so
	judging bool                        // guarded by mu
}

const (
	// hungFor is how long a child counts as hung after it has said so.
	hungFor = 3 * timeouts.Heartbeat
	// judgement is the timeout for asking the other bricks.
	judgement = 3 * time.Second
)

// childHung handles a report that the disk of child i hangs. It does not block.
func (r *replicate) childHung(i int, reason string) {
	r.hangs.mu.Lock()
	defer r.hangs.mu.Unlock()
	r.hangs.told[i] = time.Now()
	if r.hangs.judging {
		return
	}
	r.hangs.judging = true
	r.group.Tasks.Go(func() {
		r.judge(i, reason)
		r.hangs.mu.Lock()
		defer r.hangs.mu.Unlock()
		r.hangs.judging = false
	})
}

// judge ejects child i if the others can do without it.
func (r *replicate) judge(i int, reason string) {
	up := r.group.View().Up
	rest := up &^ r.hangs.now()
	e, can := r.group.Children[i].(xlator.Ejector)
	ctx, cancel := context.WithTimeout(context.Background(), judgement) // Close waits for it
	defer cancel()
	if !can || !up.Has(i) {
		return
	}
	if r.tiebreaker.claim(ctx, rest); !r.group.Usable(rest) || !r.knowAll(rest) {
		r.group.Log.Debug("waiting for a hung brick: the others cannot continue without it",
			"child", r.group.Names[i], "reason",
			reason, "others", rest)
		return
	}
	if blamed, err := r.group.Blamed(ctx, rest); err != nil || blamed&rest != 0 {
		r.group.Log.Debug("waiting for a hung brick: the others have pending heals", "child",
			r.group.Names[i], "reason", reason, "blamed", blamed, "error", err)
		return
	}
	r.group.Log.Warn("a brick hangs; continuing without it", "child", r.group.Names[i], "reason", reason)
	e.Eject(reason)
}

// knowAll reports whether the children in s know of every acknowledged change. If the rest are not a quorum, every
// change involved a child in s, which blames those that missed it.
func (r *replicate) knowAll(s set) bool { return !r.group.Quorum.Entitles(r.group.All() &^ s) }

// now returns the children that are hung.
func (s *hangs) now() (hung set) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, t := range s.told {
		if time.Since(t) < hungFor {
			hung |= quorum.Of(i)
		}
	}
	return hung
}
