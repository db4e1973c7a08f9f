package heal

import (
	"context"
	"time"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/internal/assert"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

const (
	// busyPause is the interval between retries while others hold a lock.
	busyPause = 20 * time.Millisecond
	// busyFor is how long we keep retrying.
	busyFor = 10 * time.Second
	// longestPause caps the exponential backoff while a brick is failing or offline.
	longestPause = time.Second
)

// Want heals an inode that an application is waiting for. It creates the inode and its ancestors where they are
// missing, ignoring their siblings. If whole is set, it heals the attributes, data and entries too. It fails with
// ENOTCONN without a quorum, and if ctx ends.
func (h *Healer) Want(ctx context.Context, g fop.GFID, whole bool) (o healing.Outcome, err error) {
	begin := time.Now()
	end := begin.Add(busyFor)
	if o, err = h.existSoon(ctx, g, end); err != nil || !whole {
		return o, err
	}
	for wait := busyPause; ; {
		p, err := h.Inode(ctx, g)
		if err != nil || p.Kind != healing.Busy && len(p.First) == 0 || p.Kind <= healing.Healed ||
			time.Now().After(end) {
			o.Add(p)
			return o, err
		}
		removed, made := o.NamesRemoved, o.NamesMade
		if err := h.makeWay(ctx, p.First, &o); err != nil {
			return o, err
		}
		if err := pause(ctx, wait); err != nil {
			return o, err
		}
		// Back off unless there is progress, or a failing or offline brick would cause thousands of requests. Removed
		// names are progress, and so are created ones unless a brick failed.
		switch idle := o.NamesMade == made && p.NamesMade+p.NamesRemoved == 0; {
		case o.NamesRemoved != removed || !idle && p.Kind != healing.Failed:
			wait = busyPause
		case p.Kind == healing.Busy: // the lock may be free any moment, so add at most a tenth to the wait
			wait = max(busyPause, time.Since(begin)/10)
		default:
			wait = min(2*wait, longestPause)
		}
	}
}

// makeWay heals the names that another heal waits for. In a directory whose copies blame each other no name can be
// decided by itself, so it heals the whole directory. Otherwise Want would repeat a useless attempt until it gives up.
func (h *Healer) makeWay(ctx context.Context, names []fop.Link, o *healing.Outcome) error {
	healedWhole := map[fop.GFID]bool{}
	for _, at := range names {
		if healedWhole[at.Parent] {
			continue
		} else if err := h.exist(ctx, at.Parent, o, 0); err != nil {
			return err
		}
		doubt, err := h.oneName(ctx, at, o)
		if err == nil && doubt == changelog.SplitBrain {
			assert.Reached("directory-without-source-is-healed-for-another")
			var whole healing.Outcome
			whole, err = h.Inode(ctx, at.Parent)
			o.Add(whole)
			healedWhole[at.Parent] = true
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// existSoon is exist, but retries after lock conflicts until end.
func (h *Healer) existSoon(ctx context.Context, g fop.GFID, end time.Time) (o healing.Outcome, err error) {
	for {
		o = healing.Outcome{}
		if err = h.exist(ctx, g, &o, 0); err != nil || o.Kind != healing.Busy || time.Now().After(end) {
			return o, err
		}
		if err = pause(ctx, busyPause); err != nil {
			return o, err
		}
	}
}

// pause sleeps for d, or until ctx ends.
func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// exist heals an inode's names, so that every reachable child has it with the correct type.
func (h *Healer) exist(ctx context.Context, g fop.GFID, o *healing.Outcome, depth int) error {
	c := h.lookUnlocked(ctx, g)
	if g == fop.RootGFID || c.missing == 0 && c.oneType() || c.m.Replied == 0 || depth > maxDepth {
		return nil
	}
	done := map[fop.Link]bool{}
	for i := range c.m.Replied.Each {
		for _, at := range xlator.LinksOn(ctx, h.children[i], healing.Caller(), g) {
			if done[at] {
				continue
			}
			done[at] = true
			if err := h.exist(ctx, at.Parent, o, depth+1); err != nil {
				return err
			}
			if _, err := h.oneName(ctx, at, o); err != nil {
				return err
			}
		}
	}
	return nil
}

// oneName heals a single name. The directory's marks stay, since others may have been missed. The entry lock serialises
// it with clients and with any other healer in the directory. It does nothing if the directory has no source, and
// returns the reason.
func (h *Healer) oneName(ctx context.Context, at fop.Link, o *healing.Outcome) (changelog.Doubt, error) {
	j := &job{h: h, gfid: at.Parent, source: -1}
	defer func() { o.Add(j.out) }()
	return j.oneName(ctx, at.Name)
}

// BeforeRepeat heals a name before an interrupted operation on it is repeated. Unlike other heals it need not wait for
// an offline brick; see giveUpSingleCopy.
func (h *Healer) BeforeRepeat(ctx context.Context, at fop.Link) error {
	j := &job{h: h, gfid: at.Parent, source: -1, repeated: true}
	_, err := j.oneName(ctx, at.Name)
	return err
}

// oneName is Healer.oneName in the job's directory.
func (j *job) oneName(ctx context.Context, name string) (changelog.Doubt, error) {
	j.turn = j.h.Turn(ctx)
	defer j.turn.End()
	d := j.directory()
	d.aside = true
	if err := d.lockNames(ctx); err != nil {
		return changelog.Certain, err
	}
	defer func() { d.held.Release(ctx) }()
	if d.direction.Doubt != changelog.Certain {
		return d.direction.Doubt, nil // all names have to be looked at
	}
	d.first = d.copies
	_, err := d.healNames(ctx, []string{name})
	return changelog.Certain, err
}
