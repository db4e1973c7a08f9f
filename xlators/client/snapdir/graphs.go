package snapdir

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/gofs/gofs/xlators/xlator"
)

// idleTime is for how long an unused graph keeps its connections.
const idleTime = 30 * time.Second

// graphs are those of the snapshots in use.
type graphs struct {
	catalog Catalog
	closing sync.WaitGroup // counts the graphs that are not closed yet

	mu   sync.Mutex // guards open, and the users and timers of its graphs
	open map[Snapshot]*graph
}

type graph struct {
	all      *graphs
	snapshot Snapshot
	users    int
	idle     *time.Timer

	opening sync.Mutex // guards top until it is set
	top     xlator.Xlator
}

// acquire returns a connected graph, which stays open until release.
func (all *graphs) acquire(ctx context.Context, s Snapshot) (_ *graph, err error) {
	all.mu.Lock()
	g := all.open[s]
	if g == nil {
		if g = (&graph{all: all, snapshot: s}); all.open == nil {
			all.open = map[Snapshot]*graph{}
		}
		all.open[s], g.idle = g, time.AfterFunc(idleTime, func() { g.close(false) })
		all.closing.Add(1)
	}
	g.users++
	all.mu.Unlock()

	g.opening.Lock()
	defer g.opening.Unlock()
	if g.top == nil {
		if g.top, err = all.catalog.Open(ctx, s); err != nil {
			g.release()
		}
	}
	return contained(g, err)
}

func (g *graph) release() {
	g.all.mu.Lock()
	defer g.all.mu.Unlock()
	g.users--
	g.idle.Reset(idleTime)
}

func (g *graph) close(evenIfUsed bool) {
	g.all.mu.Lock()
	closes := g.all.open[g.snapshot] == g && (g.users == 0 || evenIfUsed)
	if closes {
		delete(g.all.open, g.snapshot)
		g.idle.Stop()
	}
	g.all.mu.Unlock()
	if closes {
		defer g.all.closing.Done()
		g.opening.Lock()
		defer g.opening.Unlock()
		if g.top != nil {
			g.top.Close()
		}
	}
}

func (all *graphs) close() {
	all.mu.Lock()
	open := maps.Clone(all.open)
	all.mu.Unlock()
	for _, g := range open {
		g.close(true)
	}
	all.closing.Wait()
}
