package heald

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gofs/gofs/internal/disk/brickid"
	"github.com/gofs/gofs/internal/disk/healindex"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/volfile"
	"github.com/gofs/gofs/xlators/fop"
)

// The connections of a thousand sets would keep a processor busy with pings. So on a node with many sets, one with
// nothing to heal rests: it is closed, and only the directories of its bricks' indexes are read now and then.
// After a reboot their attempts to connect would keep the daemon from starting the bricks. So a set also rests until
// its brick serves.

const (
	// alwaysAwake is up to how many sets none rests.
	alwaysAwake = 16
	// restLook is the pause between two looks at the indexes, and how long a set is awake at least.
	restLook = 5 * time.Second
	// tendedAtOnce keeps a look short while the daemon is busy: a brick that lost power waits for a healer.
	tendedAtOnce = 16
	// connecting is how long a command waits for the connections of a set that it has woken.
	connecting = time.Second
)

// tend lets sets rest and wakes them, until ctx ends.
func (d *Daemon) tend(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(restLook):
		}
		sets := d.all()
		var group errgroup.Group
		group.SetLimit(tendedAtOnce)
		for name, s := range sets {
			mayRest := len(sets) > alwaysAwake && s.isIdle()
			group.Go(func() error {
				if mayRest || !s.rests() || d.serves(ctx, s.crawlers...) {
					d.restOrWake(name, mayRest)
				}
				return nil
			})
		}
		group.Wait()
	}
}

// restOrWake lets the set with this name rest if it may and has no work, and else has it awake.
func (d *Daemon) restOrWake(name string, mayRest bool) {
	d.changing.Lock()
	defer d.changing.Unlock()
	d.mu.Lock()
	s := d.sets[name]
	d.mu.Unlock()
	switch {
	case s == nil:
	case !mayRest && s.rests():
		next, err := d.open(s.spec)
		if err != nil {
			s.log.Error("cannot reactivate an idle replica set", "error", err)
			return
		}
		next.continueFrom(s)
		next.start(d.ctx)
		d.mu.Lock()
		d.sets[name] = next
		d.mu.Unlock()
	case !mayRest:
		s.needed = time.Now()
	case !s.rests() && time.Since(s.needed) > restLook && !slices.ContainsFunc(s.crawlers, (*crawler).hasWork):
		s.rest(s.crashes())
	}
}

// open makes the set of a stanza. One made of the whole volfile would keep all that text in memory.
func (d *Daemon) open(spec string) (*set, error) {
	g, err := volfile.Parse(spec)
	if err != nil {
		return nil, err
	}
	return newSet(&d.cfg, g, g.Top(), spec)
}

// rest closes the set. Without crashes it is not idle: its bricks have not been looked at.
func (s *set) rest(crashes []string) {
	s.restingOn.Store(&crashes)
	s.close()
}

func (s *set) rests() bool { return s.restingOn.Load() != nil }

// dir is the directory of the crawler's brick.
func (c *crawler) dir() string {
	name := c.s.bricks[c.child]
	return name[strings.Index(name, ":/")+1:]
}

// hasWork tells whether a crawl runs or is asked for, or the brick may have to be confirmed.
func (c *crawler) hasWork() bool {
	up, _ := c.s.connected(c.child)
	c.mu.Lock()
	defer c.mu.Unlock()
	return !up || c.full || len(c.crawls) > 0 && c.crawls[len(c.crawls)-1].End.IsZero()
}

// crashes returns the crash numbers of the set's bricks on this node, as their files have them.
func (s *set) crashes() (out []string) {
	for _, c := range s.crawlers {
		number, _ := os.ReadFile(filepath.Join(c.dir(), fop.HiddenDir, brickid.CrashFile)) // it may have had none
		out = append(out, string(number))
	}
	return out
}

// isIdle tells whether the indexes of the set's bricks on this node are empty. A brick that has found a crash
// during the rest may wait to be confirmed, and is not idle.
func (s *set) isIdle() bool {
	if was := s.restingOn.Load(); was != nil && !slices.Equal(*was, s.crashes()) {
		return false
	}
	return !slices.ContainsFunc(s.crawlers, func(c *crawler) bool {
		indexes := []string{healindex.Pending(c.dir()), healindex.Dirty(c.dir()), c.rottenDir()}
		return slices.ContainsFunc(indexes, healindex.ListsInodes)
	})
}

// resting returns the crawler of a brick that serves, has nothing to heal and whose set rests; else nil. Questions
// about such a brick wake nothing: monitors ask about all of them.
func (d *Daemon) resting(ctx context.Context, q *mgmt.HealBrick) *crawler {
	c := d.crawler(q)
	if c == nil || !c.s.rests() || !c.s.isIdle() || !d.serves(ctx, c) {
		return nil
	}
	return c
}

// serves asks the daemon whether one of the crawlers' bricks serves.
func (d *Daemon) serves(ctx context.Context, crawlers ...*crawler) bool {
	ctx, cancel := context.WithTimeout(ctx, restLook)
	defer cancel()
	daemon, err := mgmt.Dial(ctx, d.cfg.Daemon)
	if err != nil {
		return false // nor could a set find the brick's port
	}
	defer daemon.Close()
	return slices.ContainsFunc(crawlers, func(c *crawler) bool {
		return mgmt.Portmap.Do(ctx, daemon, &mgmt.NameReq{Name: c.dir()}) == nil
	})
}

// awake is crawler for a command that needs connections.
func (d *Daemon) awake(ctx context.Context, q *mgmt.HealBrick) *crawler {
	c := d.crawler(q)
	if c == nil || c.s.rests() && !d.serves(ctx, c) {
		return c
	}
	if len(d.all()) > alwaysAwake || c.s.rests() {
		d.restOrWake(c.s.name, false)
	}
	// A set is also made anew when an option changes, as by volume heal enable.
	for c = d.crawler(q); c != nil && time.Since(c.s.made) < connecting; time.Sleep(connecting / 100) {
		if _, all := c.s.connected(c.child); all == len(c.s.children) {
			break
		}
	}
	return c
}
