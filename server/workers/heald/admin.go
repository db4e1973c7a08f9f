package heald

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// routes are the daemon's questions. All but its status are about one brick.
func (d *Daemon) routes() mgmt.Routes {
	r := d.cfg.Routes(nil)
	mgmt.AskHeal.Handle(r, mgmt.Done(func(ctx context.Context, q *mgmt.HealAsk) error {
		c, err := d.connected(ctx, &q.HealBrick)
		if err == nil && q.Full {
			c.orderFull()
		} else if err == nil {
			c.wake(false)
		}
		return err
	}))
	mgmt.AskHealStats.Handle(r, func(ctx context.Context, q *mgmt.HealAsk) (*mgmt.HealStats, error) {
		if c := d.resting(ctx, &q.HealBrick); c != nil {
			return c.stats(), nil
		}
		c, err := d.connected(ctx, &q.HealBrick)
		if err != nil {
			return nil, err
		}
		return c.stats(), nil
	})
	mgmt.AskHealInfo.Handle(r, func(ctx context.Context, q *mgmt.HealInfoAsk) (*mgmt.HealInfo, error) {
		if d.resting(ctx, &q.HealBrick) != nil {
			return &mgmt.HealInfo{}, nil
		}
		c, err := d.connected(ctx, &q.HealBrick)
		if err != nil {
			return nil, err
		}
		return c.info(ctx, q)
	})
	mgmt.AskHealResolve.Handle(r, func(ctx context.Context, q *mgmt.ResolveAsk) ([]mgmt.Healed, error) {
		c, err := d.connected(ctx, &q.HealBrick)
		if err != nil {
			return nil, err
		}
		return c.resolve(ctx, q)
	})
	mgmt.AskHealLost.Handle(r, mgmt.Done(d.markLost))
	mgmt.AskHealFind.Handle(r, func(ctx context.Context, q *mgmt.ResolveAsk) ([]mgmt.Healed, error) {
		c, err := d.connected(ctx, &q.HealBrick)
		if err != nil {
			return nil, err
		}
		_, err = c.s.find(ctx, c.child, mgmt.UnquotePath(q.File))
		return []mgmt.Healed{healed(q.File, err)}, nil
	})
	return r
}

// connected returns the crawler of a brick of this node, if it reaches the brick.
func (d *Daemon) connected(ctx context.Context, q *mgmt.HealBrick) (*crawler, error) {
	c := d.awake(ctx, q)
	if c == nil {
		return nil, &mgmt.Error{Code: mgmt.CodeOffline, Message: errNoBrick.Error()}
	}
	if up, _ := c.s.connected(c.child); !up || c.s.rests() {
		return nil, &mgmt.Error{Code: mgmt.CodeOffline, Message: "Transport endpoint is not connected"}
	}
	return c, nil
}

// crawler returns the crawler of a brick of this node; nil: there is none.
func (d *Daemon) crawler(q *mgmt.HealBrick) *crawler {
	for _, s := range d.setsOf(q.Volume) {
		for _, c := range s.crawlers {
			if s.bricks[c.child] == q.Brick {
				return c
			}
		}
	}
	return nil
}

func (c *crawler) stats() *mgmt.HealStats {
	c.mu.Lock()
	defer c.mu.Unlock()
	return &mgmt.HealStats{Crawls: slices.Clone(c.crawls), Healed: c.healed.Load(), Written: c.written.Load()}
}

// shown is how many entries one answer lists.
const shown = 50000

// lookedAt is up to how many pending inodes are looked at to count them. The brick's counter is less exact: it leaves
// out inodes that a dead client left dirty, and has inodes that are healed meanwhile.
const lookedAt = 200

// errEnough ends a listing.
var errEnough = errors.New("enough")

// info tells what is pending. If only counts are asked for, and they are large, they come from the brick's counter and
// the last crawl. Else each inode in the index is looked at. What a client is only changing is in the index, too, and
// is not counted: nothing of it has to be healed.
func (c *crawler) info(ctx context.Context, q *mgmt.HealInfoAsk) (*mgmt.HealInfo, error) {
	total, err := c.s.count(ctx, c.child)
	if err != nil {
		return nil, err
	}
	if q.Passive || !q.Entries && !c.s.passive && total > lookedAt {
		c.mu.Lock()
		split, splitBrains := min(len(c.splitBrains), total), slices.Collect(maps.Keys(c.splitBrains))
		r := &mgmt.HealInfo{Total: total, Split: split, Healing: min(len(c.busy), total-split)}
		c.mu.Unlock()
		c.addProblems(ctx, r, splitBrains, func(fop.GFID) bool { return true })
		for i, brick := range c.s.bricks {
			if up, _ := c.s.connected(i); up && q.Passive {
				r.Connected = append(r.Connected, brick)
			}
		}
		return r, nil
	}
	r := &mgmt.HealInfo{}
	var splitBrains []fop.GFID
	seen := map[fop.GFID]bool{} // an inode may be in more than one list
	splitBrainDirs := map[fop.GFID]bool{}
	err = c.inspectPending(ctx, func(g fop.GFID, look xlator.Result[heal.State]) error {
		worst := c.condition(ctx, look, splitBrainDirs)
		if worst < heal.Needs || q.Split && worst != heal.SplitBrain || seen[g] {
			return nil // healed meanwhile, or of no interest
		}
		seen[g] = true
		r.Total++
		healing := worst == heal.Needs && c.s.healing(g)
		switch {
		case worst == heal.SplitBrain:
			r.Split++
			splitBrains = append(splitBrains, g)
		case healing:
			r.Healing++
		}
		if !q.Entries {
			return nil
		}
		r.Entries = append(r.Entries, mgmt.HealEntry{GFID: g.String(), Path: c.s.path(ctx, c.child, g),
			Split: worst == heal.SplitBrain, Healing: healing})
		if len(r.Entries) >= shown {
			r.More = true
			return errEnough
		}
		return nil
	})
	if err != nil && !errors.Is(err, errEnough) {
		return nil, err
	}
	c.addProblems(ctx, r, splitBrains, func(g fop.GFID) bool { return seen[g] })
	return r, nil
}

// inspectedAtOnce is how many inodes inspectPending looks at concurrently. One that a client is changing takes several
// round trips, and a busy volume has too many of those to count them in turn while the health report waits.
const inspectedAtOnce = 16

// inspectPending calls each with the state of every inode in the brick's index, in its order, until that fails.
func (c *crawler) inspectPending(ctx context.Context, each func(fop.GFID, xlator.Result[heal.State]) error) error {
	var batch []fop.GFID
	inspect := func() error {
		gs := batch
		batch = nil
		looks := xlator.Each(len(gs), func(i int) (heal.State, error) { return c.s.engine.Inspect(ctx, gs[i]) })
		for i, look := range looks {
			if err := each(gs[i], look); err != nil {
				return err
			}
		}
		return nil
	}
	err := c.s.engine.Pending(ctx, c.child, func(g fop.GFID) error {
		if !slices.Contains(batch, g) { // two looks would take each other's lock for a client's
			batch = append(batch, g)
		}
		if len(batch) < inspectedAtOnce {
			return nil
		}
		return inspect()
	})
	if err != nil || len(batch) == 0 {
		return err
	}
	return inspect()
}

// condition returns how it stands with an inode in the brick's index. After an empty heal info the next server may be
// stopped, with the only good copy. So an inode needs healing if this brick cannot show its marks.
//
// An inode that waits for a name in split-brain is in split-brain too. splitBrainDirs caches which directories have
// any.
func (c *crawler) condition(ctx context.Context, inspected xlator.Result[heal.State],
	splitBrainDirs map[fop.GFID]bool) heal.Condition {
	look := inspected.Reply
	if inspected.Err != nil || look.Unheard.Has(c.child) {
		return max(look.Worst(), heal.Needs)
	}
	if _, known := splitBrainDirs[look.WaitsFor]; !known && !look.WaitsFor.IsZero() {
		dir, _ := c.s.engine.Inspect(ctx, look.WaitsFor) // after an error the inode is still listed as pending
		splitBrainDirs[look.WaitsFor] = dir.Entry == heal.SplitBrain
	}
	if splitBrainDirs[look.WaitsFor] {
		return heal.SplitBrain
	}
	return look.Worst()
}

// errNameDirectory keeps a command that names no file from deleting whole trees.
var errNameDirectory = errors.New("the bricks have different files under one name in this directory; to delete " +
	"those of the other bricks, add the directory's path to the command")

// resolve ends split-brains: of one file, or of all that the index lists.
func (c *crawler) resolve(ctx context.Context, q *mgmt.ResolveAsk) ([]mgmt.Healed, error) {
	file, way := q.File, heal.Resolution{Child: c.child, Force: q.Force}
	switch q.How {
	case "bigger-file":
		way.How = heal.BiggerFile
	case "latest-mtime":
		way.How = heal.LatestMtime
	default:
		way.How = heal.SourceChild
	}
	if file != "" {
		g, err := c.s.find(ctx, c.child, mgmt.UnquotePath(file))
		if err == nil {
			err = c.s.engine.Resolve(ctx, g, way)
		}
		return []mgmt.Healed{healed(file, err)}, nil
	}
	for i, brick := range c.s.bricks { // a split-brain may show only with all copies
		if up, _ := c.s.connected(i); !up {
			return nil, fmt.Errorf("%w, and %s is not", heal.ErrOffline, brick)
		}
	}
	out := []mgmt.Healed{}
	refused := map[fop.GFID]bool{} // an inode may be in more than one list
	err := c.s.engine.Pending(ctx, c.child, func(g fop.GFID) error {
		if refused[g] {
			return nil
		}
		if look, err := c.s.engine.Inspect(ctx, g); err == nil && look.Entry == heal.SplitBrain {
			refused[g] = true
			out = append(out, healed(c.s.path(ctx, c.child, g), errNameDirectory))
		} else if err == nil && look.Worst() == heal.SplitBrain {
			out = append(out, healed("gfid:"+g.String(), c.s.engine.Resolve(ctx, g, way)))
		}
		return ctx.Err()
	})
	return out, err
}

// reconnecting is how long markLost waits to be connected to bricks that the daemon has seen running.
const reconnecting = 30 * time.Second

// markLost answers mgmt.AskHealLost. It looks the set up again while it waits, since a new disk brings a new set.
func (d *Daemon) markLost(ctx context.Context, q *mgmt.LostAsk) error {
	soon, cancel := context.WithTimeout(ctx, reconnecting)
	defer cancel()
	for {
		c, survivors, err := d.survivors(ctx, q)
		if err == nil && q.All {
			return c.s.engine.MarkAllLost(ctx, c.child, survivors)
		} else if err == nil {
			return c.s.engine.MarkLost(ctx, c.child, survivors)
		}
		select {
		case <-soon.Done():
			return err
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// survivors returns the crawler of q's brick and the bricks of its set that are not dead, if all are connected.
func (d *Daemon) survivors(ctx context.Context, q *mgmt.LostAsk) (c *crawler, alive quorum.Set, err error) {
	if c = d.awake(ctx, &q.HealBrick); c == nil {
		return nil, 0, errNoBrick
	}
	for i, brick := range c.s.bricks {
		if slices.Contains(q.Dead, brick) {
			continue
		}
		if up, _ := c.s.connected(i); !up {
			return nil, 0, fmt.Errorf("it is not connected to %s", brick)
		}
		alive |= quorum.Of(i)
	}
	return c, alive, nil
}

func healed(file string, err error) mgmt.Healed {
	h := mgmt.Healed{File: file}
	if err != nil {
		h.Error = err.Error()
	}
	return h
}
