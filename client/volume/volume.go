// Package volume connects a client to a volume. Connect authenticates, fetches the volfile and builds the graph. The
// resulting Volume is a translator that replaces its graph when the volfile changes, while files stay open:
//
//	front end → (recovery) → (ownTrash) → snapdir (.snaps) → freeze → graphSwitch → the volfile's graph → bricks
//
// The front end may be a FUSE mount, the gateway or any other program. To bricks, and in the comments here, each Volume
// is one "mount". Without Config.Recovery it reports an outage at once.
//
// The package needs no privileges, never exits or handles signals, and logs only to Config.Log.
package volume

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/afr"
	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/protocol/identity"
	"github.com/gofs/gofs/volfile"
	"github.com/gofs/gofs/xlators/client/mdcache"
	"github.com/gofs/gofs/xlators/client/mdcache/readahead"
	"github.com/gofs/gofs/xlators/client/snapdir"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/freeze"
	"github.com/gofs/gofs/xlators/graph"
	"github.com/gofs/gofs/xlators/iostats"
	"github.com/gofs/gofs/xlators/xlator"
)

// A Volume is a connection to a volume that follows the changes of its configuration. It is safe for concurrent use.
type Volume struct {
	xlator.Xlator

	// These do not change once Connect has returned.
	cfg      Config
	log      *slog.Logger
	name     string           // by which bricks know all connections of this client
	deadline time.Time        // the end of Config.Patience
	self     *identity.Source // what this client presents to daemons and bricks
	root     fop.GFID
	volumeID string
	timeline uint64
	first    *connections       // of the first graph
	stop     context.CancelFunc // ends follow
	snaps    snapdir.Translator

	// All graphs share these, and each does its own locking.
	pool     poolContact
	bricks   brickReports
	allConns recovery.Connections
	crashes  xlator.Crashes
	unsynced afr.Unsynced
	stats    iostats.Stats
	cached   mdcache.Delegations
	ahead    readahead.Budget // unless Config has one
	gate     freeze.Gate      // closed while a snapshot is taken
	level    atomic.Uint32    // see Level
	settings atomic.Pointer[Settings]
	snapdir  atomic.Pointer[snapdir.Settings]

	following sync.WaitGroup
	conns     *connections // of the graph in use; only follow uses it
}

// ErrUnreachable matches the errors of Connect for a volume whose volfile is good: its bricks are offline or refuse
// this client, or Config.Subdir does not exist.
var ErrUnreachable = errors.New("the volume cannot be reached")

// unreachable makes an error match ErrUnreachable without changing its message.
type unreachable struct{ error }

func (u unreachable) Unwrap() []error { return []error{ErrUnreachable, u.error} }

// newVolume returns a Volume that has no graph yet, and needs no Close.
func newVolume(cfg Config) *Volume {
	v := &Volume{cfg: cfg, log: cmp.Or(cfg.Log, slog.New(slog.DiscardHandler)), deadline: time.Now().Add(cfg.Patience),
		name: cmp.Or(cfg.Tenure.Name, rand.Text()), first: newConnections()}
	v.self, v.conns = identity.NewSource(v.identify), v.first
	front := &v.cfg.FrontEnd
	if front.Memory != nil {
		v.name, v.crashes.Store = front.Memory.Name(), front.Memory
	}
	if front.Holds == nil {
		front.Holds = func(fop.GFID) bool { return false }
	}
	if front.CloseWaits == nil {
		front.CloseWaits = new(atomic.Bool)
		front.CloseWaits.Store(true)
	}
	return v
}

// Connect fetches the volfile, builds the graph and waits until enough bricks answer. ctx bounds only these steps; the
// Volume lasts until Close. A daemon's refusal is a *mgmt.Error; see also ErrUnreachable. If ctx ends, the error is its
// own. After an error, no connection or goroutine is left.
func Connect(ctx context.Context, cfg Config) (*Volume, error) {
	if cfg.Volfile == "" && (len(cfg.Servers) == 0 || cfg.Volume == "") {
		return nil, errors.New("need a server and a volume, or a volfile that is not empty")
	}
	v := newVolume(cfg)
	text, err := v.fetch(ctx)
	if err == nil {
		text, err = v.amend(text)
	}
	if err != nil {
		v.log.Error("cannot fetch the volfile", "volume", cfg.Volume, "reason", err)
		return nil, err
	}
	graphs, next, err := v.connectFirst(ctx, text)
	for next != "" {
		v.log.Info("the volume has changed, waiting for the bricks of its new volfile", "volume", cfg.Volume)
		text, v.first = next, newConnections()
		v.conns = v.first
		graphs, next, err = v.connectFirst(ctx, text)
	}
	if err != nil {
		return nil, err
	}
	if parsed, err := volfile.Parse(text); err == nil {
		v.volumeID, _ = parsed.Nodes[0].Get("volume-id")
	}
	v.timeline = timelineIn(text)
	if cfg.OwnTrash {
		v.Xlator = newOwnTrash(v)
	}
	if cfg.Recovery != nil {
		v.Xlator = recovery.NewTranslator(v.Xlator, v.RecoveryOptions(*cfg.Recovery))
	}
	if ctx, v.stop = context.WithCancel(context.WithoutCancel(ctx)); cfg.Volfile == "" {
		v.following.Go(func() { v.follow(ctx, graphs, text) })
	}
	return v, nil
}

// connectFirst builds the first graph, and waits until it answers. If it fails because the volfile has changed
// meanwhile, it returns the next one.
func (v *Volume) connectFirst(ctx context.Context, text string) (_ *graphSwitch, next string, _ error) {
	first, err := graph.Build(text, v.types(v.first), v.log)
	if err != nil {
		v.log.Error("the volfile cannot be used", "volume", v.cfg.Volume, "reason", err)
		return nil, "", err
	}
	v.noteLevel(text)
	v.takeSettings(text)
	graphs := newGraphSwitch(first, v.log)
	v.snaps = snapdir.Over(freeze.Over(graphs, &v.gate), catalog{v}, &v.snapdir, v.cfg.FrontEnd.Holds)
	v.Xlator = v.snaps
	current, stop := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		next = v.awaitChange(current, text)
		stop()
	})
	v.root, err = v.reach(current, v.Xlator, v.first, text, v.deadline)
	stop()
	if watching.Wait(); err == nil {
		return graphs, "", nil
	}
	if v.Xlator.Close(); ctx.Err() != nil {
		return nil, "", ctx.Err()
	} else if next == "" {
		v.log.Error("the volume cannot be reached", "volume", v.cfg.Volume, "reason", err)
	}
	return nil, next, unreachable{err}
}

// AwaitBricks waits until each brick is connected or has turned out to be offline, ctx ends or 5 s have passed. Connect
// needs only a quorum, and the others would have to be healed of whatever is changed before they are there.
func (v *Volume) AwaitBricks(ctx context.Context) { awaitBricks(ctx, v.first.untried) }

// VolumeID returns the volume's UUID.
func (v *Volume) VolumeID() string { return v.volumeID }

// Timeline returns how often the volume had been restored to a snapshot before Connect. The next restore cuts v off.
func (v *Volume) Timeline() uint64 { return v.timeline }

// PowerFailed reports whether one of the bricks that v has reached had started after a power failure. If not, they have
// all that they acknowledged to any client before Connect.
func (v *Volume) PowerFailed() bool { return v.crashes.Any() }

// Root returns the GFID of Config.Subdir. It is up to the front end to start its paths there.
func (v *Volume) Root() fop.GFID { return v.root }

// RecoveryOptions returns opts with the Root, Connections and Log of this Volume. It is for a front end that has a
// recovery.Client of its own.
func (v *Volume) RecoveryOptions(opts recovery.Options) recovery.Options {
	opts.Root, opts.Connections, opts.Log = v.root, &v.allConns, v.log
	return opts
}

// Stats returns the live counters of all graphs that the Volume has had.
func (v *Volume) Stats() *iostats.Stats { return &v.stats }

// Delegation returns a number that stays the same only while no other client changes a directory, or 0 if that cannot
// be told. It does not block.
func (v *Volume) Delegation(dir fop.GFID) uint64 {
	if version, virtual := v.snaps.VersionOf(dir); virtual && version.Snapshot != 0 {
		return math.MaxUint64 // nobody changes a snapshot
	}
	return v.cached.Of(dir)
}

// Versions returns the inodes under .snaps.
func (v *Volume) Versions() snapdir.Versions { return v.snaps }

// EndTenure leaves the programs' locks to the next Config.Tenure: closing their files no longer releases them. The
// Volume stops following the volfile, and is only good for closing.
func (v *Volume) EndTenure() {
	v.stop()
	v.following.Wait()
	v.Disconnect(context.Background(), &fop.DisconnectReq{Req: fop.Req{Caller: &reopener},
		Programs: fop.KeepProgramLocks})
}

// Close disconnects and waits for the Volume's goroutines. Call it once. Close all files and directories first, because
// an open one keeps its graph connected until it is closed too.
func (v *Volume) Close() error {
	v.stop()
	v.following.Wait()
	return v.Xlator.Close()
}
