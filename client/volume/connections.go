package volume

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// connections are the bricks that one graph is connected to. All methods may be called
// concurrently.
type connections struct {
	mu      sync.Mutex
	up      map[string]bool // guarded by mu; the graph's bricks, by host:path
	tried   map[string]bool // guarded by mu; those to which an attempt to connect has ended, either way
	changed chan struct{}   // guarded by mu; closed at the next change
	refused string          // guarded by mu; why a brick does not admit this client; "": none said so last

	// These do not change once the graph is built.
	names  map[string]string // of the bricks' translators, by host:path
	number string            // the volfile's option graph, which changes with the volume's bricks

	quotas xlator.Quotas // the graph's cluster/distribute, or nil; set while the graph is built
}

// refusal is why the bricks do not admit this client, "" if they do.
func (c *connections) refusal() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.refused
}

func newConnections() *connections {
	return &connections{up: map[string]bool{}, tried: map[string]bool{}, changed: make(chan struct{}),
		names: map[string]string{}}
}

// watch makes translators with make whose state c follows.
func (c *connections) watch(make xlator.New) xlator.New {
	return func(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
		x, err := make(env, opts, subvols)
		if err != nil {
			return nil, err
		}
		brick := opts["remote-host"] + ":" + opts["remote-subvolume"]
		c.names[brick], c.number = env.Name, opts["graph"]
		c.set(brick, false)
		x.Watch(func(e xlator.Event) {
			if e.Kind == xlator.ChildUp || e.Kind == xlator.ChildDown {
				c.noteAttempt(brick, &e)
				c.set(brick, e.Kind == xlator.ChildUp)
			}
		})
		return x, nil
	}
}

// noteAttempt records how an attempt to connect has ended.
func (c *connections) noteAttempt(brick string, e *xlator.Event) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tried[brick] = true
	if c.refused = ""; e.Refused {
		c.refused = e.Reason
	}
}

func (c *connections) set(brick string, up bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.up[brick] = up
	close(c.changed)
	c.changed = make(chan struct{})
}

// missing reports whether old is connected to a brick that c has too and is not connected to. The channel is closed
// when that may have changed.
func (c *connections) missing(old *connections) (bool, <-chan struct{}) {
	old.mu.Lock()
	var want []string
	for brick, up := range old.up {
		if up {
			want = append(want, brick)
		}
	}
	old.mu.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, brick := range want {
		if up, here := c.up[brick]; here && !up {
			return true, c.changed
		}
	}
	return false, c.changed
}

// isUp reports whether the graph is connected to a brick.
func (c *connections) isUp(brick string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.up[brick]
}

// stranded returns the translators of old's offline bricks, if c is for another list of bricks. Each may have been
// removed or emptied, and in any case the new graph would not know which changes only it has.
func (c *connections) stranded(old *connections) (names []string) {
	for brick, name := range old.names {
		if c.number != old.number && !old.isUp(brick) && !c.isUp(brick) {
			names = append(names, name)
		}
	}
	return names
}

// leaveFunc returns an instance.leave for old's graph, or nil if c is for the same bricks. It syncs, since the new
// graph does not know which bricks have the old one's changes. A brick that has gone offline by then counts as crashed,
// like those that were stranded already. One that has only turned the old graph away does not (TestOneCopyToThree).
func (c *connections) leaveFunc(old *connections, stranded []string,
	crashes *xlator.Crashes) func(context.Context, xlator.Xlator) {
	if c.number == old.number {
		return nil
	}
	return func(ctx context.Context, top xlator.Xlator) {
		if xlator.SyncFS(ctx, top, fop.OwnRequest()) == nil || ctx.Err() != nil {
			return
		}
		for _, name := range c.stranded(old) {
			if !slices.Contains(stranded, name) {
				crashes.Assume(name)
			}
		}
	}
}

// catchingUp is how long a new graph that can answer already may take to connect to all bricks that the present one is
// connected to.
const catchingUp = 5 * time.Second

// catchUp waits until c has the bricks that old has. A brick that a new graph lacks would miss the graph's changes, and
// be blamed for them.
func (c *connections) catchUp(ctx context.Context, old *connections) {
	awaitBricks(ctx, func() (bool, <-chan struct{}) { return c.missing(old) })
}

// untried is like missing, for the bricks to which the first attempt to connect is still under way.
func (c *connections) untried() (bool, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.tried) < len(c.up), c.changed
}

// awaitBricks waits, for at most catchingUp, until lacking returns false.
func awaitBricks(ctx context.Context, lacking func() (bool, <-chan struct{})) {
	ctx, cancel := context.WithTimeout(ctx, catchingUp)
	defer cancel()
	for {
		missing, changed := lacking()
		if !missing {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}
