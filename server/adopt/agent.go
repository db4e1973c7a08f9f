package adopt

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"syscall"
	"time"

	"github.com/gofs/gofs/internal/disk/brickid"
	"github.com/gofs/gofs/internal/durable"
	wire "github.com/gofs/gofs/protocol/gluster"
	"github.com/gofs/gofs/protocol/local"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/adopt/glusterd"
	"github.com/gofs/gofs/server/child"
	"github.com/gofs/gofs/server/mgmt/brickproc"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volfiles"
)

// A step is a change that needs no arguments. Its name completes the words "cannot ...".
type step = mgmt.Method[mgmt.None, mgmt.None]

// What an agent answers. Each is described at the method that routes gives it.
var (
	askFacts    = mgmt.Method[mgmt.None, *facts]{Name: "facts", For: mgmt.Root}
	askBricks   = mgmt.Method[store.State, map[string]brickFacts]{Name: "bricks", For: mgmt.Root}
	askUnfit    = mgmt.Method[store.State, []string]{Name: "filesystems", For: mgmt.Root}
	askOld      = mgmt.Method[mgmt.None, *glusterd.Activity]{Name: "old side", For: mgmt.Root}
	askGateway  = mgmt.Method[mgmt.NameReq, *gateway]{Name: "gateway", For: mgmt.Root}
	askIdentity = mgmt.Method[record, string]{Name: "identity", For: mgmt.Root}
	askSeed     = mgmt.Method[pool.Founding, mgmt.None]{Name: "seed", For: mgmt.Root}
	askRemember = mgmt.Method[handback, mgmt.None]{Name: "remember", For: mgmt.Root}
	askRedefine = mgmt.Method[handback, mgmt.None]{Name: "redefine", For: mgmt.Root}

	freezeGlusterd = step{Name: "freeze glusterd", For: mgmt.Root}
	fenceGlusterd  = step{Name: "stop glusterd", For: mgmt.Root}
	startGofs      = step{Name: "start gofs's daemon", For: mgmt.Root}
	stopOldBricks  = step{Name: "stop GlusterFS's bricks", For: mgmt.Root}
	defineVolumes  = step{Name: "update glusterd's volumes", For: mgmt.Root}
	retireGofs     = step{Name: "stop gofs", For: mgmt.Root}
	startGlusterd  = step{Name: "start glusterd", For: mgmt.Root}
	stopGateway    = step{Name: "stop the gateway", For: mgmt.Root}
	forget         = step{Name: "delete the record of the adoption", For: mgmt.Root}
)

// A record is what a node remembers from the start of an adoption to the end of its undo.
type record struct {
	Original *glusterd.State // this node's, at the start
	Adopted  *store.State    // what gofs made of it
	Glusterd []string        // its command line, unless systemd had started it
	Progress progress
	Handback handback // is set on all nodes before the stage becomes Leaving
}

// recordName is in glusterd's directory, beside the definitions that it belongs to.
const recordName = "gofs-adoption.json"

// progress is recorded when a step begins, so it proves that all nodes have finished the step before.
type progress int

const (
	preparing progress = iota
	fencing            // all nodes have the new configuration
	starting           // no glusterd can run
	switching          // the old bricks have drained, and gofs may have served since
	returning          // glusterd's definitions are up to date
)

func reached(p progress) func(*record) bool { return func(r *record) bool { return r.Progress >= p } }

// An agent carries out the steps on its node, one at a time.
type agent struct {
	Config
	lock   *os.File
	uuid   string  // this node's; like record it is set by facts, which is always the first call
	record *record // nil if there is none
	// inherited are glusterd's connections, on their way to the gateway. If they were closed, the clients would all
	// turn to the same few peers, and those that have mounted from localhost would never get through to anyone.
	inherited []*net.TCPConn
}

func newAgent(cfg Config) (a *agent, err error) {
	a = &agent{Config: cfg}
	if err := os.MkdirAll(cfg.RunDir, 0o755); err != nil {
		return nil, err
	}
	lock := filepath.Join(cfg.RunDir, "adopt.pid")
	if a.lock, err = child.Lock(lock); errors.Is(err, syscall.EWOULDBLOCK) {
		pid, _ := child.Holder(lock)
		return nil, fmt.Errorf("another 'gofs adopt' is running on this server (process %d); wait for it or end it",
			pid)
	}
	return a, err
}

// close also thaws a glusterd that an interrupted command has left frozen.
func (a *agent) close() {
	if a.record != nil && !a.Gluster.Fenced() {
		signal(glusterd.Processes(glusterd.Daemon), syscall.SIGCONT)
	}
	a.lock.Close()
}

func (a *agent) routes() mgmt.Routes {
	r := mgmt.Routes{}
	askFacts.Handle(r, a.facts)
	askBricks.Handle(r, a.bricks)
	askUnfit.Handle(r, a.unfit)
	askOld.Handle(r, a.oldSide)
	askGateway.Handle(r, a.gateway)
	askIdentity.Handle(r, a.identity)
	askSeed.Handle(r, mgmt.Done(func(_ context.Context, f *pool.Founding) error {
		return f.Write(a.WorkDir, slog.New(slog.DiscardHandler))
	}))
	askRemember.Handle(r, mgmt.Done(func(_ context.Context, h *handback) error {
		a.record.Handback = *h
		return a.advance(switching)
	}))
	askRedefine.Handle(r, mgmt.Done(a.redefine))
	for s, do := range map[step]func(context.Context) error{freezeGlusterd: a.freezeGlusterd, defineVolumes: a.define,
		fenceGlusterd: a.fenceGlusterd, startGofs: a.startGofs, stopOldBricks: a.stopOldBricks,
		retireGofs:    a.retireGofs,
		startGlusterd: a.startGlusterd, stopGateway: a.stopGateway, forget: a.forget} {
		s.Handle(r, mgmt.Done(func(ctx context.Context, _ *mgmt.None) error {
			if a.record == nil { // an undo has nothing to do here; crew.checkRecords rules out the other cases
				return nil
			}
			return do(context.WithoutCancel(ctx))
		}))
	}
	return r
}

func (a *agent) load() error {
	file := a.Gluster.Path(recordName)
	text, err := os.ReadFile(file)
	if os.IsNotExist(err) && !a.Gluster.Fenced() {
		return nil
	}
	r := new(record)
	if err = cmp.Or(err, json.Unmarshal(text, r)); err != nil || r.Original == nil || r.Adopted == nil {
		return fmt.Errorf("the record of the adoption, %s, cannot be read (%v); restore it from a backup", file, err)
	}
	a.record = r
	return nil
}

// advance saves the record with at least this progress.
func (a *agent) advance(p progress) error {
	a.record.Progress = max(a.record.Progress, p)
	text, err := json.Marshal(a.record)
	if err != nil {
		return err
	}
	return durable.WriteFile(a.Gluster.Path(recordName), text, 0o600)
}

// identity begins an adoption from scratch, and returns the fingerprint of the future daemon's key.
func (a *agent) identity(_ context.Context, r *record) (string, error) {
	a.record, r.Glusterd = r, manualGlusterd()
	if err := cmp.Or(os.MkdirAll(a.WorkDir, 0o755), a.advance(preparing)); err != nil {
		return "", err
	}
	if err := a.setConfigurationAside(); err != nil {
		return "", err
	}
	if err := a.linkHooks(); err != nil {
		return "", err
	}
	return pool.NewIdentity(a.WorkDir, r.Original.UUID)
}

// linkHooks has the daemon run glusterd's hook scripts.
func (a *agent) linkHooks() error {
	dir := filepath.Join(a.WorkDir, "hooks")
	err := cmp.Or(os.MkdirAll(dir, 0o755), os.Symlink(a.Gluster.Path("hooks"), filepath.Join(dir, "adopted")))
	if err != nil && !os.IsExist(err) {
		return err
	}
	return durable.SyncDir(dir)
}

// setConfigurationAside empties the directory of the daemon, which is not running, but for what belongs to the machine.
func (a *agent) setConfigurationAside() error {
	const attic = "former"
	entries, err := os.ReadDir(a.WorkDir)
	to := filepath.Join(a.WorkDir, attic, time.Now().Format("2006-01-02T15.04.05.000"))
	for _, e := range entries {
		if name := e.Name(); !slices.Contains([]string{attic, "client.json", "hooks", "lost+found"}, name) {
			err = cmp.Or(err, os.MkdirAll(to, 0o700),
				os.Rename(filepath.Join(a.WorkDir, name), filepath.Join(to, name)))
		}
	}
	return cmp.Or(err, durable.SyncDir(a.WorkDir))
}

// freezeGlusterd suspends glusterd. If it saw its peers die, it could lose server quorum and kill its bricks.
func (a *agent) freezeGlusterd(ctx context.Context) error {
	if err := overrideGlusterdUnit(ctx, a.Gluster); err != nil {
		return err
	}
	signal(glusterd.Processes(glusterd.Daemon), syscall.SIGSTOP)
	now, err := a.Gluster.Read()
	if err == nil && (!reflect.DeepEqual(now, a.record.Original) || a.Gluster.Snapshots() != nil) {
		return errors.New("GlusterFS's configuration has changed since it was checked")
	}
	return err
}

// fenceGlusterd ends glusterd for good, along with the processes that would keep the old bricks busy.
func (a *agent) fenceGlusterd(ctx context.Context) error {
	if err := a.advance(fencing); err != nil {
		return err
	}
	if err := a.Gluster.Fence(); err != nil {
		return err
	}
	a.inherited = glusterd.Connections(daemonPort)
	return end(ctx, syscall.SIGKILL, glusterd.Processes(glusterd.Daemon, glusterd.Background))
}

func (a *agent) startGofs(ctx context.Context) error {
	if err := a.advance(starting); err != nil {
		return err
	}
	defer a.closeInherited()
	if err := a.startDaemon(ctx); err != nil || a.inherited == nil || len(volfiles.Exported(a.record.Adopted)) == 0 {
		return err
	}
	err := until(ctx, graceTime, func() error {
		if g, err := a.gateway(ctx, nil); err != nil || g.Stage != mgmt.Gathering {
			return cmp.Or(err, errors.New("its gateway has not started; see gofsd.log"))
		}
		return nil
	})
	for _, c := range a.inherited {
		c.SetWriteDeadline(time.Now().Add(time.Second))
		if _, closed := new(wire.FetchSpec()).WriteTo(c); closed == nil && err == nil {
			err = local.PassConn(c, child.GatewaySocket(a.RunDir))
		}
	}
	return err
}

func (a *agent) closeInherited() {
	for _, c := range a.inherited {
		c.Close()
	}
	a.inherited = nil
}

func (a *agent) stopOldBricks(ctx context.Context) error {
	if err := a.advance(switching); err != nil {
		return err
	}
	return end(ctx, syscall.SIGTERM, glusterd.Processes(glusterd.Daemon, glusterd.BrickServer, glusterd.Rebalancer,
		glusterd.QuotaDaemon, glusterd.Background))
}

// define brings glusterd's definitions up to date.
func (a *agent) define(context.Context) error { return a.defineAll(a.record.Handback.Volumes) }

func (a *agent) defineAll(volumes map[string]*glusterd.Volume) error {
	for name, v := range volumes {
		if err := a.Gluster.Define(name, v); err != nil {
			return err
		}
	}
	return nil
}

// redefine restarts glusterd with other definitions, unless it has bricks running, which systemd would end with it. If
// that is interrupted, the next undo starts it with either text, and repairs it again.
func (a *agent) redefine(ctx context.Context, h *handback) error {
	if a.record == nil || glusterd.Processes(glusterd.BrickServer) != nil {
		return nil
	}
	ctx = context.WithoutCancel(ctx)
	if err := overrideGlusterdUnit(ctx, a.Gluster); err != nil {
		return err
	}
	if err := end(ctx, syscall.SIGTERM, glusterd.Processes(glusterd.Daemon)); err != nil {
		return err
	}
	if err := a.Gluster.Fence(); err != nil {
		return err
	}
	return cmp.Or(a.defineAll(h.Volumes), a.startGlusterd(ctx))
}

// retireGofs ends all of gofs's processes but the gateway, and makes sure that a new daemon would find no volumes.
func (a *agent) retireGofs(ctx context.Context) error {
	if err := a.advance(returning); err != nil {
		return err
	}
	if err := a.stopDaemon(ctx); err != nil {
		return err
	}
	files, _ := filepath.Glob(filepath.Join(a.RunDir, "vols", "*", "*.pid"))
	files = slices.DeleteFunc(files,
		func(file string) bool { return file == brickproc.PidFile(a.RunDir, gatewaySpec()) })
	if err := endHolders(ctx, syscall.SIGTERM, files...); err != nil {
		return err
	}
	for _, v := range a.record.volumes() {
		for _, b := range v.Bricks {
			// GlusterFS does not keep this ID up to date, so it could stand in the way of another adoption.
			if id, _ := brickid.Read(b.Path); id != "" && b.Node == a.record.Original.UUID {
				if err := brickid.Write(b.Path, ""); err != nil {
					return err
				}
			}
		}
	}
	return a.setConfigurationAside()
}

func (a *agent) startGlusterd(ctx context.Context) error {
	a.closeInherited()
	if err := a.Gluster.Unfence(); err != nil {
		return err
	}
	return restoreGlusterd(ctx, a.record.Glusterd)
}

// stopGateway kills it, since it holds nothing and would wait for bricks that are gone.
func (a *agent) stopGateway(ctx context.Context) error {
	return endHolders(ctx, syscall.SIGKILL, brickproc.PidFile(a.RunDir, gatewaySpec()))
}

func (a *agent) forget(context.Context) error {
	return cmp.Or(os.Remove(a.Gluster.Path(recordName)), durable.SyncDir(a.Gluster.Path()))
}
