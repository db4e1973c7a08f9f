package mount

import (
	"context"
	"log/slog"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/protocol/identity"
	"github.com/gofs/gofs/volfile"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/freeze"
	"github.com/gofs/gofs/xlators/graph"
	"github.com/gofs/gofs/xlators/snapdir"
	"github.com/gofs/gofs/xlators/xlator"
)

// A Graph is a connection to a volume that follows the changes of its configuration.
type Graph struct {
	xlator.Xlator
	o         *Options
	root      fop.GFID     // of Options.Subdir
	first     *connections // of the graph that it began with
	volumeID  string
	stop      context.CancelFunc
	following sync.WaitGroup
}

// unreachable is the error of Connect for a volume whose volfile is good.
type unreachable struct{ error }

// Connect fetches the volfile, builds the graph and waits until the bricks answer, without mounting anything.
// ctx bounds only that. It may be called once for each Options.
func (o *Options) Connect(ctx context.Context, log *slog.Logger) (*Graph, error) {
	o.deadline = time.Now().Add(o.patience())
	o.self = identity.NewSource(o.identify)
	text, err := o.fetch(ctx, log)
	if err == nil {
		text, err = o.amend(text)
	}
	if err != nil {
		log.Error("cannot fetch the volfile", "volume", o.Volume, "reason", err)
		return nil, err
	}
	o.closeWaits.Store(true) // until we know whether the mount has barriers
	if o.Fuse.Memory != nil {
		o.crashes.Store = o.Fuse.Memory
	}
	o.conns = newConnections()
	first, err := graph.Build(text, o.types(o.conns), log)
	if err != nil {
		log.Error("the volfile cannot be used", "volume", o.Volume, "reason", err)
		return nil, err
	}
	o.takeOptions(text, log)
	graphs := newGraphSwitch(first, log)
	top := snapdir.Over(freeze.Over(graphs, &o.gate), catalog{o, o.name, log}, &o.snapdir, o.kernelHolds)
	if snapshotIn(text) != "" {
		o.Flags |= syscall.MS_RDONLY | syscall.MS_NOSUID | syscall.MS_NODEV // they may have been removed for a reason
	}
	g := &Graph{Xlator: top, o: o, first: o.conns}
	if g.root, err = o.reach(ctx, top, o.conns, text); err != nil {
		top.Close()
		log.Error("the volume cannot be reached", "volume", o.Volume, "reason", err)
		return nil, unreachable{err}
	}
	if parsed, err := volfile.Parse(text); err == nil {
		g.volumeID, _ = parsed.Nodes[0].Get("volume-id")
	}
	if ctx, g.stop = context.WithCancel(context.WithoutCancel(ctx)); o.Volfile == "" {
		g.following.Go(func() { o.follow(ctx, graphs, text, log) })
	}
	return g, nil
}

// AwaitBricks waits until all bricks are connected, or ctx ends. Connect needs only a quorum, and the others would have
// to be healed of whatever is changed before they are there.
func (g *Graph) AwaitBricks(ctx context.Context) {
	all := newConnections()
	g.first.mu.Lock()
	for brick := range g.first.up {
		all.up[brick] = true
	}
	g.first.mu.Unlock()
	g.first.catchUp(ctx, all)
}

// VolumeID returns the volume's UUID.
func (g *Graph) VolumeID() string { return g.volumeID }

// Squashes reports whether the bricks squash users now.
func (g *Graph) Squashes() bool { return g.o.squashes.Load() }

// Close disconnects.
func (g *Graph) Close() error {
	g.stop()
	g.following.Wait()
	return g.Xlator.Close()
}
