package heal

import (
	"context"
	"time"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

const (
	// busyPause is how often it is looked again whether others have finished with what is wanted.
	busyPause = 20 * time.Millisecond
	// busyFor is how long that goes on.
	busyFor = 10 * time.Second
	// longestPause bounds the pause that doubles while a brick refuses, or a name waits for one.
	longestPause = time.Second
)

// Want heals what a program waits for. If the inode is missing somewhere, it is made there, with the directories above
// it. No other name in these is looked at. whole: attributes, data and names of the inode are healed, too.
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
		for _, at := range p.First {
			err := h.exist(ctx, at.Parent, &o, 0)
			if err == nil {
				err = h.oneName(ctx, at, &o)
			}
			if err != nil {
				return o, err
			}
		}
		if err := pause(ctx, wait); err != nil {
			return o, err
		}
		// Bricks would get thousands of requests if a disk keeps refusing, or a name waits for a brick that is away.
		// Names that have left a wrong place are progress, and so are new ones unless a disk has refused.
		switch idle := o.NamesMade == made && p.NamesMade+p.NamesRemoved == 0; {
		case o.NamesRemoved != removed || !idle && p.Kind != healing.Failed:
			wait = busyPause
		case p.Kind == healing.Busy: // a lock may be free at any moment: the program loses a tenth of its time at most
			wait = max(busyPause, time.Since(begin)/10)
		default:
			wait = min(2*wait, longestPause)
		}
	}
}

// existSoon is exist. It waits, until end at most, for clients and healers that have locks it needs.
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

// pause lets others finish that are at work on what is wanted.
func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// exist makes an inode on all children that can be reached and lack it, or have it of another type, by healing its
// names.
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
			if err := h.oneName(ctx, at, o); err != nil {
				return err
			}
		}
	}
	return nil
}

// oneName heals one name of a directory. The directory's marks stay, since other names may have been missed. Another
// healer may be at work on the directory: the lock of its names keeps the two apart, as it does clients.
func (h *Healer) oneName(ctx context.Context, at fop.Link, o *healing.Outcome) error {
	j := &job{h: h, gfid: at.Parent, source: -1}
	defer func() { o.Add(j.out) }()
	return j.oneName(ctx, at.Name)
}

// BeforeRepeat heals a name whose change was cut short, and is about to be made again. It can do so while a brick is
// away, which other healing may have to wait for: see giveUpSingleCopy.
func (h *Healer) BeforeRepeat(ctx context.Context, at fop.Link) error {
	j := &job{h: h, gfid: at.Parent, source: -1, repeated: true}
	return j.oneName(ctx, at.Name)
}

// oneName is Healer.oneName in the job's directory.
func (j *job) oneName(ctx context.Context, name string) error {
	j.turn = j.h.Turn(ctx)
	defer j.turn.End()
	d := j.directory()
	d.aside = true
	if err := d.lockNames(ctx); err != nil {
		return err
	}
	defer func() { d.held.Release(ctx) }()
	if d.direction.Doubt != changelog.Certain {
		return nil // all names have to be looked at
	}
	d.first = d.copies
	_, err := d.healNames(ctx, []string{name})
	return err
}
