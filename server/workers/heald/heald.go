// Package heald is the heal daemon of one node: it heals what the indexes of the node's
// own bricks list.
//
// The node's daemon gives it a volfile with the replicate sets that have a brick on the
// node (volgen.HealGraph) and keeps it running. For each of these bricks one crawler
// works through the brick's index: at the start, when the brick's count of pending inodes
// is not zero, when a brick of the set comes back, every cluster.heal-timeout, and when
// asked to. A brick that lost power is confirmed first (confirm.go). What has to outlive a run is on the bricks: the
// index, and that a heal full is due (full.go).
//
// With more than 16 replica sets, it disconnects from those with nothing to heal, and polls their indexes every 5 s.
package heald

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/gofs/gofs/server/child"
	"github.com/gofs/gofs/volfile"
	"github.com/gofs/gofs/volfile/volgen"
	"github.com/gofs/gofs/xlators/xlator"
)

// Config of a heal daemon.
type Config struct {
	child.Process
	// Client makes the translator type protocol/client.
	Client xlator.New
	// Engine makes the engine of a set: n is its stanza, children its subvolumes.
	Engine func(n *volfile.Node, children []xlator.Xlator, log *slog.Logger) (Engine, error)
}

// Daemon is a running heal daemon.
type Daemon struct {
	cfg Config
	ctx context.Context // of all sets

	changing sync.Mutex // held while sets are made or closed; taken before mu

	mu   sync.Mutex
	sets map[string]*set // guarded by mu; by name of the replicate translator
}

// Run heals until ctx ends, or the pool's feature level rises beyond this process.
func Run(ctx context.Context, cfg Config) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	d := &Daemon{cfg: cfg, ctx: ctx, sets: map[string]*set{}}
	var wg sync.WaitGroup
	wg.Go(func() { d.tend(ctx) })
	cfg.Log.Info("the heal daemon has started")
	err := cfg.Serve(ctx, d.routes(), volgen.HealID, func(text string) error {
		err := d.use(ctx, text)
		// A large volfile takes long to make and to read. Changes that come meanwhile are fetched together.
		time.Sleep(time.Duration(len(d.all())-alwaysAwake) * 2 * time.Millisecond)
		return err
	})
	cancel()
	wg.Wait()
	d.closeAll()
	cfg.Log.Info("the heal daemon has stopped")
	return err
}

// use makes the sets those of a volfile. Sets that did not change go on.
func (d *Daemon) use(ctx context.Context, text string) error {
	g := &volfile.Graph{} // of nothing, if there is nothing to heal any more
	if text != "" {
		var err error
		if g, err = volfile.Parse(text); err != nil {
			return err
		}
	}
	wanted := map[string]*volfile.Node{}
	byName := map[string]*volfile.Node{}
	for _, n := range g.Nodes {
		byName[n.Name] = n
		if n.Type == "cluster/replicate" || n.Type == "cluster/disperse" {
			wanted[n.Name] = n
		}
	}
	d.changing.Lock()
	defer d.changing.Unlock()
	old := d.all()
	var errs []error
	next := map[string]*set{}
	for name, n := range wanted {
		spec := stanza(byName, n)
		if s := old[name]; s != nil && s.spec == spec {
			next[name] = s
			continue
		}
		s, err := d.open(spec)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		if next[name] = s; len(wanted) > alwaysAwake {
			s.rest(nil)
		}
	}
	d.mu.Lock()
	d.sets = next
	d.mu.Unlock()
	for name, s := range old {
		if next[name] != s {
			s.close()
			if next[name] != nil {
				next[name].continueFrom(s)
			}
		}
	}
	for name, s := range next {
		if old[name] != s && !s.rests() {
			s.start(ctx)
		}
	}
	return errors.Join(errs...)
}

// stanza is the text of a set and its bricks, by which a change is seen.
func stanza(byName map[string]*volfile.Node, n *volfile.Node) string {
	part := &volfile.Graph{}
	for _, name := range n.Subvolumes {
		part.Nodes = append(part.Nodes, byName[name])
	}
	part.Nodes = append(part.Nodes, n)
	return part.String()
}

// all returns a copy of sets.
func (d *Daemon) all() map[string]*set {
	d.mu.Lock()
	defer d.mu.Unlock()
	return maps.Clone(d.sets)
}

// setsOf lists the sets of a volume.
func (d *Daemon) setsOf(volume string) []*set {
	d.mu.Lock()
	defer d.mu.Unlock()
	var out []*set
	for _, s := range d.sets {
		if s.volume == volume {
			out = append(out, s)
		}
	}
	return out
}

func (d *Daemon) closeAll() {
	d.mu.Lock()
	sets := d.sets
	d.sets = map[string]*set{}
	d.mu.Unlock()
	for _, s := range sets {
		s.close()
	}
}
