package heald

import (
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/fop"
)

// A list of pending heals does not show whether they will ever end. So a crawler remembers the inodes on which it makes
// no progress, and doctor reports those instead of saying that healing is automatic.

// A setback is the last of a series of attempts to heal an inode that achieved nothing.
type setback struct {
	why    string
	failed bool // with an error; otherwise it was waiting for something
	crawls int  // the length of the series
}

// isStuck reports whether the series is too long to be explained by a passing error or a race.
func (s setback) isStuck() bool { return s.failed && s.crawls >= 2 || s.crawls >= 5 }

// noteSetback records the outcome for g if it is a setback. t.mu is held.
func (c *crawler) noteSetback(t *tally, g fop.GFID, r healing.Outcome, err error) {
	s := setback{why: r.Why, failed: err != nil || r.Kind == healing.Failed}
	if err != nil {
		s.why = err.Error()
	}
	_, online := c.s.connected(c.child)
	waits := r.Kind == healing.Partly && r.NamesMade+r.NamesRemoved == 0 && online == len(c.s.children)
	if (s.failed || waits) && !fop.IsDown(err) && err != syscall.EINTR && len(t.setbacks) < keptSplitBrains {
		t.setbacks[g] = s
	}
}

// waitsForSplitBrain reports whether g waits for a directory that the last crawl found in split-brain.
func (c *crawler) waitsForSplitBrain(ctx context.Context, g fop.GFID) bool {
	c.mu.Lock()
	splitBrains := c.splitBrains // it is replaced, never changed
	c.mu.Unlock()
	if len(splitBrains) == 0 {
		return false
	}
	state, err := c.s.engine.Inspect(ctx, g)
	return err == nil && splitBrains[state.WaitsFor]
}

// rememberSetbacks continues the series with those of a crawl that has ended. Waiting does not count as long as other
// inodes are being healed, since one of them may be a parent directory. c.mu is held.
func (c *crawler) rememberSetbacks(t *tally) {
	for g, s := range t.setbacks {
		if s.failed || t.healed == 0 {
			s.crawls = c.setbacks[g].crawls + 1
		}
		t.setbacks[g] = s
	}
	for _, g := range t.skipped {
		_, tried := t.setbacks[g] // a crawl comes to an inode once for each index that lists it
		if s, ok := c.setbacks[g]; ok && !tried {
			t.setbacks[g] = s
		}
	}
	c.setbacks = t.setbacks
}

// addProblems completes r with the inodes that will not heal by themselves. splitBrains are those in split-brain.
func (c *crawler) addProblems(ctx context.Context, r *mgmt.HealInfo, splitBrains []fop.GFID,
	pending func(fop.GFID) bool) {
	c.mu.Lock()
	setbacks := c.setbacks // it is replaced, never changed
	c.mu.Unlock()
	var stuck []fop.GFID
	for g, s := range setbacks {
		if s.isStuck() && pending(g) {
			stuck = append(stuck, g)
		}
	}
	r.Stuck = min(len(stuck), r.Total-r.Split)
	for k, list := range [][]fop.GFID{splitBrains, stuck} {
		slices.SortFunc(list, fop.GFID.Compare)
		for _, g := range list[:min(len(list), mgmt.MaxProblems)] {
			state, _ := c.s.engine.Inspect(ctx, g) // if this fails, the entry is listed all the same
			p := mgmt.HealEntry{GFID: g.String(), Path: c.s.path(ctx, c.child, g),
				Split: k == 0, Lost: state.Lost, Why: setbacks[g].why}
			if !state.WaitsFor.IsZero() {
				p.Directory = c.s.path(ctx, c.child, state.WaitsFor)
			} else if state.Type == fop.TypeDir {
				p.Directory = p.Path
			}
			r.Problems = append(r.Problems, p)
		}
	}
}
