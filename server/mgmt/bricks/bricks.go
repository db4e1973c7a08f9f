// Package bricks is what a daemon does for the bricks of its own node. It prepares their directories, runs and asks
// their processes, and hands out volfiles.
//
// # What it changes
//
// Directories of bricks (prepare.go), the processes of this node (through package brickproc) and their ports. It only
// reads the configuration. Bricks.Run makes the processes follow it, so that it does not matter which node changed it.
package bricks

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/server/child"
	"github.com/gofs/gofs/server/mgmt/brickproc"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/portmap"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volfiles"
)

// Processes run bricks; see brickproc.Supervisor.
type Processes interface {
	Want([]brickproc.Spec)
	StopStray(brickproc.Spec)
	StopUnknown(volume string, known []brickproc.Spec)
	RemoveFiles(brickproc.Spec)
	KeepJobs(ids []string)
	Retry(path string)
	Started(ctx context.Context, path string) error
	Gone(ctx context.Context, path string) error
	State(ctx context.Context, path string) brickproc.State
	Ask(ctx context.Context, path, method string, args json.RawMessage) (json.RawMessage, error)
	RunOnce(ctx context.Context, log string, c child.Config) ([]byte, error)
	RunTask(ctx context.Context, t snap.Task, source *brickproc.Spec, report func(snap.Progress)) error
	OpenMove(ctx context.Context, path string) (net.Conn, error)
	Receive(ctx context.Context, volfile string, nc net.Conn) error
	Close()
}

var _ Processes = (*brickproc.Supervisor)(nil)

// Bricks are the bricks of this node. All methods may be called concurrently.
type Bricks struct {
	// Flush finishes what the daemon itself has to write to the bricks' disks. It is set before Run.
	Flush func(context.Context)
	// S3Config returns the text under mgmt.S3ConfigID. It is set before the daemon answers.
	S3Config func(*store.State) (string, error)

	pool  *pool.Pool
	procs Processes
	ports *portmap.Map
	log   *slog.Logger

	// driving is held from reading the configuration until the processes are told. An older list of bricks could
	// otherwise replace a newer one.
	driving  sync.Mutex
	stopped  bool             // guarded by driving; see StopAll
	wanted   []brickproc.Spec // guarded by driving
	quorum   serverQuorum
	prepared preparations
	movers   chan struct{} // a semaphore for moveOutgrown

	mu      sync.Mutex
	waiting map[string]string // guarded by mu; why new bricks do not run yet, by path
}

// New creates the Bricks of a daemon, and adds to routes what it answers.
func New(p *pool.Pool, procs Processes, ports *portmap.Map, routes mgmt.Routes, log *slog.Logger) *Bricks {
	b := &Bricks{pool: p, procs: procs, ports: ports, log: log, waiting: map[string]string{},
		movers: make(chan struct{}, mostMovers), Flush: func(context.Context) {}}
	now := time.Now()
	b.quorum.met.Store(&now)
	mgmt.Volfile.Handle(routes, b.volfile)
	mgmt.MoveOutgrown.Handle(routes, mgmt.Done(b.moveOutgrown))
	mgmt.Portmap.Handle(routes, b.portmap)
	mgmt.ConnectToBrick.Handle(routes, mgmt.Done(b.connectToBrick))
	mgmt.HostAddresses.Handle(routes, func(ctx context.Context, q *mgmt.NameReq) ([]netip.Addr, error) {
		return net.DefaultResolver.LookupNetIP(ctx, "ip", q.Name)
	})
	mgmt.MemberUsedBricks.Handle(routes, b.survey)
	mgmt.MemberExistingFiles.Handle(routes, b.existingFiles)
	mgmt.MemberScanBricks.Handle(routes, b.scan)
	mgmt.MemberProtected.Handle(routes, b.findProtected)
	mgmt.MemberPrepare.Handle(routes, mgmt.Done(b.prepare))
	mgmt.MemberUnprepare.Handle(routes, mgmt.Done(b.unprepare))
	mgmt.MemberCheckStart.Handle(routes, mgmt.Done(b.checkStart))
	mgmt.MemberStatus.Handle(routes, b.status)
	mgmt.MemberLeft.Handle(routes, b.left)
	mgmt.MemberSize.Handle(routes, b.size)
	mgmt.MemberDirectory.Handle(routes, b.directory)
	mgmt.MemberAskBricks.Handle(routes, b.askFor)
	mgmt.MemberHealer.Handle(routes, func(ctx context.Context, _ *mgmt.None) (*mgmt.ProcessState, error) {
		return b.Healer(ctx), nil
	})
	mgmt.MemberNFS.Handle(routes, func(ctx context.Context, _ *mgmt.None) (*mgmt.ProcessState, error) {
		return b.NFS(ctx), nil
	})
	return b
}

// Run makes this node's bricks follow the configuration until ctx ends. notify is told which volfiles have changed.
func (b *Bricks) Run(ctx context.Context, notify func(volfiles []string)) {
	var before *store.State
	for {
		changed := b.pool.Changed()
		// By an older state, a process that Drive no longer wants would not be a stray either, and would run on.
		now := b.Drive()
		if before == nil {
			b.stopStrays(now)
		} else {
			b.forgetDeleted(before, now)
			notify(volfiles.Changed(before, now))
		}
		if before == nil || !slices.Equal(jobIDs(now), jobIDs(before)) {
			b.procs.KeepJobs(jobIDs(now))
		}
		before = now
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// Drive tells the supervisor which bricks the present configuration wants, and returns that configuration. A command
// that waits for bricks calls it, to be sure that Run is not still behind.
func (b *Bricks) Drive() *store.State {
	b.driving.Lock()
	defer b.driving.Unlock()
	s := b.pool.State()
	count, healed := running(s, b.pool.Self())
	wanted := make([]brickproc.Spec, 0, count+1)
	for _, name := range s.Names() {
		if v := s.Volumes[name]; v.Status == store.Started && b.mayRun(v) {
			for _, brick := range v.Bricks {
				if brick.Node == b.pool.Self() && brick.Runs() {
					spec := specOf(v, &brick)
					spec.PerProcess, spec.Device = perProcess(s, &brick, count), filepath.Dir(brick.Path)
					wanted = append(wanted, spec)
				}
			}
			wanted = append(wanted, b.parts(s, v)...)
		}
	}
	if healed {
		wanted = append(wanted, healer)
	}
	if len(volfiles.ServedByNFS(s)) > 0 {
		wanted = append(wanted, nfsServer)
	}
	if len(s.Buckets) > 0 {
		wanted = append(wanted, s3Server)
	}
	if b.stopped || !mgmt.Handover(s.Handover).RunsBricks() {
		wanted = nil
	}
	b.wanted = wanted
	if len(volfiles.Exported(s)) > 0 {
		wanted = append(wanted, gateway)
	}
	b.procs.Want(wanted)
	return s
}

// StopAll stops this node's processes for as long as this daemon runs, and waits a while for them to end. It spares the
// gateway, whose clients would lose their open files and locks.
func (b *Bricks) StopAll(ctx context.Context) {
	b.driving.Lock()
	running := b.wanted
	b.stopped = true
	b.driving.Unlock()
	b.Drive()
	ctx, cancel := context.WithTimeout(ctx, StartTime)
	defer cancel()
	for _, spec := range running {
		if err := b.procs.Gone(ctx, spec.Path); err != nil {
			b.log.Warn("a process has not stopped", "path", spec.Path, "error", err)
		}
	}
}

// specs lists those of a volume's bricks on this node that which chooses.
func (b *Bricks) specs(v *store.Volume, which func(*store.Brick) bool) []brickproc.Spec {
	var out []brickproc.Spec
	for _, brick := range v.Bricks {
		if brick.Node == b.pool.Self() && which(&brick) {
			out = append(out, specOf(v, &brick))
		}
	}
	return out
}

func specOf(v *store.Volume, b *store.Brick) brickproc.Spec {
	return brickproc.Spec{Volume: v.Name, VolumeID: v.ID, Host: b.ProcessHost(), Path: b.Path,
		VolfileID: volfiles.BrickID(v, b)}
}

func every(*store.Brick) bool { return true }

// stopStrays stops bricks that run and are not to: a daemon died after it had recorded that, and before it stopped
// them.
func (b *Bricks) stopStrays(s *store.State) {
	if len(volfiles.Exported(s)) == 0 {
		b.procs.StopStray(gateway)
	}
	if len(volfiles.ServedByNFS(s)) == 0 {
		b.procs.StopStray(nfsServer)
	}
	if len(s.Buckets) == 0 {
		b.procs.StopStray(s3Server)
	}
	for _, v := range s.Volumes {
		b.procs.StopUnknown(v.Name, append(b.specs(v, every), b.parts(s, v)...))
		unwanted := func(brick *store.Brick) bool { return v.Status != store.Started || !brick.Runs() }
		for _, spec := range b.specs(v, unwanted) {
			b.procs.StopStray(spec)
		}
	}
}

// forgetDeleted gives up the ports of bricks that are no more, and the preparations whose bricks have come to be.
func (b *Bricks) forgetDeleted(before, now *store.State) {
	for name, v := range before.Volumes {
		if now.Volumes[name] == v {
			continue
		}
		for _, spec := range b.specs(v, every) {
			if _, still := now.BrickAt(v.ID, b.pool.Self(), spec.Path); still {
				continue
			}
			if err := b.ports.Forget(spec.Path); err != nil {
				b.log.Warn("cannot release a brick's port", "volume", name, "brick", spec.Path, "error", err)
			}
		}
	}
	b.prepared.forgetUsed(now)
}

// StartTime is how long a brick may take to start before a command stops waiting for it. It goes on after that.
const StartTime = 30 * time.Second

// AwaitServing waits until this node's bricks of v serve, and returns why one does not.
func (b *Bricks) AwaitServing(ctx context.Context, v *store.Volume) error {
	ctx, cancel := context.WithTimeout(ctx, StartTime)
	defer cancel()
	b.Drive() // else a brick that Run has not seen yet would be reported as failed
	specs := b.specs(v, (*store.Brick).Runs)
	for _, spec := range specs {
		b.procs.Retry(spec.Path)
	}
	if volfiles.Healed(v) {
		// Programs can work without the heal daemon. Volume status tells if it is missing.
		soon, done := context.WithTimeout(ctx, pool.Attempt)
		defer done()
		if err := b.procs.Started(soon, child.HealdPath); err != nil {
			b.log.Warn("the heal daemon has not started yet", "error", err)
		}
	}
	var errs []error
	for _, spec := range specs {
		errs = append(errs, b.awaitServing(ctx, spec))
	}
	if err := errors.Join(errs...); err != nil {
		return mgmt.Errorf("%v", err)
	}
	return nil
}

func (b *Bricks) awaitServing(ctx context.Context, spec brickproc.Spec) error {
	err := b.procs.Started(ctx, spec.Path)
	if errors.Is(err, context.DeadlineExceeded) {
		return mgmt.Errorf("Brick %s:%s did not respond within %v; see its log", spec.Host, spec.Path, StartTime)
	}
	if err != nil {
		return mgmt.Errorf("Brick %s:%s could not be started: %v", spec.Host, spec.Path, err)
	}
	if st := b.procs.State(ctx, spec.Path); !st.Online { // it may have been started long ago
		return mgmt.Errorf("Brick %s:%s is offline: %s", spec.Host, spec.Path, st.Reason)
	}
	return nil
}

// AwaitEnded waits until this node's bricks of v have ended, or those at paths if there are any.
func (b *Bricks) AwaitEnded(ctx context.Context, v *store.Volume, paths []string) error {
	for _, spec := range b.specs(v, every) {
		if paths != nil && !slices.Contains(paths, spec.Path) {
			continue
		}
		if err := b.procs.Gone(ctx, spec.Path); err != nil {
			return fmt.Errorf("brick %s:%s has not stopped yet: %w", spec.Host, spec.Path, err)
		}
	}
	b.Flush(ctx) // the user may unmount the disk next, or empty the directory
	return nil
}

// Forget waits until a discarded brick has ended, also one that an earlier daemon started, and removes its files
// outside its directory.
func (b *Bricks) Forget(ctx context.Context, x *store.Discard) error {
	ctx, cancel := context.WithTimeout(ctx, StartTime)
	defer cancel()
	spec := brickproc.Spec{Volume: x.Volume, VolumeID: x.VolumeID, Host: x.ProcessHost(), Path: x.Path}
	b.Drive()
	b.procs.StopStray(spec)
	if err := b.procs.Gone(ctx, x.Path); err != nil {
		return fmt.Errorf("brick %s has not stopped yet: %w", x.Name(), err)
	}
	b.procs.RemoveFiles(spec)
	return b.ports.Forget(x.Path)
}

// portmap answers mgmt.Portmap.
func (b *Bricks) portmap(ctx context.Context, path *mgmt.NameReq) (*mgmt.Place, error) {
	if err := b.mayFind(ctx, path.Name); err != nil {
		return nil, err
	}
	st := b.procs.State(ctx, path.Name)
	if st.Online {
		return &mgmt.Place{Port: st.Port, Socket: st.Socket}, nil
	}
	if v := b.volumeAt(b.pool.State(), path.Name); v != nil && v.Status != store.Started {
		return nil, &mgmt.Error{Code: mgmt.CodeStopped,
			Message: "brick " + path.Name + " is not running: volume " + v.Name + " is not started"}
	}
	text := "brick " + path.Name + " is not running"
	if st.Reason != "" {
		text += ": " + st.Reason
	}
	return nil, &mgmt.Error{Code: mgmt.CodeOffline, Message: text}
}
