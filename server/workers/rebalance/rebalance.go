// Package rebalance is the mover process. It performs one node's share of a rebalance or drain, or moves a single file
// that has outgrown its brick. It also compares the sets' trees, and works on the trash.
//
// First one process of the job decides which subtrees go to other subvolumes (subtrees.go). Then each walks the volume.
// In each directory it rewrites the layout, moves the misplaced files off its own subvolumes, and brings the linkto
// files up to date (walk.go, files.go). It works on several directories at once (tour.go), and the processes of
// different nodes walk the volume concurrently.
//
// The node's daemon starts and stops the process, and polls its progress (mgmt.AskRebalance). A checkpoint lets it
// resume after a restart (state.go). It pauses while the daemon is unreachable or the pool has no leader.
package rebalance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/gofs/gofs/dht"
	"github.com/gofs/gofs/dht/migrate"
	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/internal/rules/jobkind"
	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/child"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/graph"
	"github.com/gofs/gofs/xlators/xlator"
)

// Config of a process.
type Config struct {
	child.Process
	// Types are the translators of a client's graph. The rebalance replaces cluster/distribute and features/shard.
	Types map[string]xlator.New
}

// process is a running one.
type process struct {
	cfg    Config
	state  *state
	orders orders
	end    context.CancelCauseFunc // makes Run return
}

// Run works until all is done, and then stays to answer the daemon until ctx ends. It returns a *feature.Error if the
// pool's level has risen beyond this process, so that a newer one continues the job.
func Run(ctx context.Context, cfg Config) error {
	s, err := loadState(cfg.StateFile, cfg.Job)
	if err != nil {
		return err
	}
	p := &process{cfg: cfg, state: s}
	p.throttle(*cmp.Or(s.told(), &cfg.Throttle))
	ctx, p.end = context.WithCancelCause(ctx)
	var wg sync.WaitGroup
	volfiles, attended := make(chan string, 1), make(chan bool)
	wg.Go(func() { p.followDaemon(ctx, attended) })
	wg.Go(func() { p.work(ctx, volfiles, attended) })
	err = cfg.Serve(ctx, p.routes(), cfg.VolfileID, func(text string) error {
		select {
		case <-volfiles: // it has not been used yet
		default:
		}
		volfiles <- text
		return nil
	})
	p.end(nil)
	wg.Wait()
	if err := s.save(); err != nil {
		cfg.Log.Error("cannot save the progress; a restart will repeat some work", "error", err)
	}
	if cause := context.Cause(ctx); errors.As(cause, new(*feature.Error)) {
		return cause
	}
	return err
}

const (
	// aloneFor is how long the work goes on without the daemon. One that is restarted is back by then.
	aloneFor = 5 * time.Second
	// askDaemon is the pause between two questions whether the daemon is there.
	askDaemon = time.Second
)

// followDaemon reports on attended whether the daemon is able to pass on a stop or a pause. Files must not keep moving
// after an order that could not reach us.
func (p *process) followDaemon(ctx context.Context, attended chan<- bool) {
	var heard time.Time
	for was := false; ctx.Err() == nil; sleep.For(ctx, askDaemon) {
		if p.daemonAttends(ctx) {
			heard = time.Now()
		}
		if is := time.Since(heard) < aloneFor; is != was {
			if was = is; is {
				p.cfg.Log.Info("the daemon is responding and the pool has a leader")
			} else {
				p.cfg.Log.Warn("pausing: the daemon is not responding or the pool has no leader")
			}
			select {
			case attended <- is:
			case <-ctx.Done():
			}
		}
	}
}

// daemonAttends reports whether the daemon answers, and hears of orders that are given at other nodes.
func (p *process) daemonAttends(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, aloneFor)
	defer cancel()
	node, err := mgmt.NodeInfo.CallAt(ctx, p.cfg.Daemon, nil)
	return err == nil && !node.Leaderless
}

// work walks the volume while the daemon is reachable, and restarts from the checkpoint when the volfile changes.
func (p *process) work(ctx context.Context, volfiles <-chan string, attended <-chan bool) {
	var walking sync.WaitGroup
	stop, text, may := func() {}, "", false
	for {
		select {
		case <-ctx.Done():
		case text = <-volfiles:
		case may = <-attended:
		}
		stop()
		walking.Wait()
		if ctx.Err() != nil {
			return
		}
		if may && text != "" && !p.state.isOver() {
			walk, cancel := context.WithCancel(ctx)
			with := text
			stop = cancel
			walking.Go(func() { p.walkWith(walk, with) })
		}
	}
}

// build builds the volume's graph, which the caller closes, and a mover on top of it.
func (cfg *Config) build(text string) (xlator.Xlator, *migrate.Mover, error) {
	var m *migrate.Mover
	types := maps.Clone(cfg.Types)
	types["cluster/distribute"] = func(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator,
		error) {
		moving := xlator.Options{dht.MoverOption: "on"}
		if cfg.Kind == jobkind.TreeCheck { // unlike a drain, it may outlast remove-brick commit
			clear(moving)
		}
		maps.Copy(moving, opts)
		x, err := dht.New(env, moving, subvols)
		if err == nil {
			m, _ = migrate.Over(x)
		}
		return x, err
	}
	types["features/shard"] = omit // a mover sees /.shard, and moves each shard as a file of its own
	types["features/trash"] = omit
	top, err := graph.Build(text, types, cfg.Log)
	if err == nil && m == nil {
		top.Close()
		err = errors.New("the volume is not distributed")
	}
	return top, m, err
}

// walkWith does the job on the volume that a volfile describes.
func (p *process) walkWith(ctx context.Context, text string) {
	work := p.workOnFiles
	if jobkind.Of(p.cfg.Kind).Trash {
		work = p.workOnTrash
	}
	switch err := work(ctx, text); {
	case errors.As(err, new(*feature.Error)):
		p.end(err)
	case err == nil:
		p.state.complete()
		p.cfg.Log.Info("rebalance completed", "kind", p.cfg.Kind, "files", p.state.progress().Files)
	case ctx.Err() == nil:
		p.state.fail(err)
		p.cfg.Log.Error("the job cannot continue", "kind", p.cfg.Kind, "error", err)
	}
}

func (p *process) workOnFiles(ctx context.Context, text string) error {
	top, m, err := p.cfg.build(text)
	if err != nil {
		return fmt.Errorf("the volfile cannot be used: %w", err)
	}
	defer top.Close()
	w := &walker{process: p, volume: m, top: top}
	if p.cfg.Kind == jobkind.TreeCheck {
		return w.checkTree(ctx, m.Tree)
	}
	if m.PlacesSubtrees() { // a lookup would give linkto files to all that is about to move; the walk arranges the rest
		m.Seen = func(context.Context, *fop.Iatt) {}
	}
	return w.walk(ctx)
}

func (p *process) throttle(how mgmt.Throttle) {
	p.orders.set(how)
	p.state.pause(how.Paused)
}

func (p *process) routes() mgmt.Routes {
	r := p.cfg.Routes(nil)
	mgmt.AskRebalance.Handle(r, func(context.Context, *mgmt.None) (*mgmt.JobProgress, error) {
		now := p.state.progress()
		if now.State == mgmt.JobRuns && p.orders.isPaused() {
			now.State = mgmt.JobPaused
		}
		return now, nil
	})
	mgmt.AskThrottle.Handle(r, mgmt.Done(func(_ context.Context, t *mgmt.Throttle) error {
		p.throttle(*t)
		return p.state.keep(*t)
	}))
	return r
}
