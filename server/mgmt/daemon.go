// Package mgmt is the management daemon, GlusterFS's glusterd. This package is its process: the sockets, the log and
// the metrics. The work is done in others:
//
//   - pool: the nodes of the pool, and the log of its configuration (packages store and members).
//   - volumes: the commands about volumes.
//   - snapshots: the commands about snapshots, their schedules and their repair.
//   - sessions: geo-replication.
//   - bricks: the bricks of this node (packages brickproc and portmap).
//   - provision: the commands about devices, and volumes by size (package placement); repairs (package planner).
//   - events: the history of the pool, and its webhooks.
//   - devices: the devices of this node.
//   - rescue: the copies of the configuration on the data disks; import, backup and restore.
//   - buckets: the commands about S3, and the configuration of this node's S3 server.
//   - addresses: floating addresses.
//   - gateways: the moves of GlusterFS's clients between nodes.
//   - hooks: the administrator's scripts before and after commands.
//   - health: the facts for gofs doctor, the metrics and the web page.
//   - volfiles: the configuration as volfiles.
//
// Each of them adds what it answers to the daemon's routes, in its New or Open. To find the work of a command, search
// for its mgmt.Method, such as mgmt.VolumeCreate.Handle.
//
// Reads are answered from this node's copy of the configuration and never wait for a change. Mgmt.Method says who may
// use a command. Root on this machine comes through a Unix socket (caller.go).
package mgmt

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"github.com/gofs/gofs/internal/disk/ballast"
	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/machines"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/strangers"
	"github.com/gofs/gofs/server/child"
	"github.com/gofs/gofs/server/mgmt/activity"
	"github.com/gofs/gofs/server/mgmt/addresses"
	"github.com/gofs/gofs/server/mgmt/audit"
	"github.com/gofs/gofs/server/mgmt/brickproc"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/buckets"
	"github.com/gofs/gofs/server/mgmt/devices"
	"github.com/gofs/gofs/server/mgmt/events"
	"github.com/gofs/gofs/server/mgmt/gateways"
	"github.com/gofs/gofs/server/mgmt/hooks"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/portmap"
	"github.com/gofs/gofs/server/mgmt/provision"
	"github.com/gofs/gofs/server/mgmt/report"
	"github.com/gofs/gofs/server/mgmt/rescue"
	"github.com/gofs/gofs/server/mgmt/sessions"
	"github.com/gofs/gofs/server/mgmt/snapshots"
	"github.com/gofs/gofs/server/mgmt/volumes"
)

// Config of a daemon.
type Config struct {
	// Address to listen on and to be known by; "" for all of the machine's. Several
	// daemons live on one machine when each has its own loopback address.
	Address string
	Port    int    // 0: any free one (tests)
	WorkDir string // the configuration
	RunDir  string // sockets and pid files
	LogDir  string
	Exe     string // where gofs is installed; children run the daemon's own binary under this name
	Version string
	// BrickName: see brickproc.Config.
	BrickName string
	// GlusterdSocket is where GlusterFS's clients on this machine may ask for volfiles; "": nowhere. They are sent on
	// to port 24007 of localhost.
	GlusterdSocket string
	// InvitedOnly: see pool.Config.
	InvitedOnly bool
	// SSLDir is the directory of an identity.OwnAuthority.
	SSLDir string
	// MetricsAllow are the other machines that may read the metrics, as in auth.reject.
	MetricsAllow string
	// BrickPorts is where the bricks' ports begin; 0 means portmap.Base.
	BrickPorts int
	Log        *slog.Logger
	// SetLevel, if not nil, sets the level of Log to one of GlusterFS's names; "": what it was
	// at first.
	SetLevel func(name string)
	// Reopen, if not nil, opens the log's file again, which was moved.
	Reopen func() error
	// Metrics is the address that http://ADDRESS/metrics is served on; "": none.
	Metrics string
	// Web is for the web page and the REST API.
	Web WebConfig
	// Heketi is the path of a heketi.json, which switches heketi's API on. With HeketiOpen it needs no tokens.
	Heketi     string
	HeketiOpen bool
	// Bricks makes what runs this node's bricks; nil: a brickproc.Supervisor.
	Bricks func(brickproc.Config) bricks.Processes
	// StopBricks stops the bricks when the daemon ends. The kernel kills a container's other processes when the first
	// one exits, and a brick that ends so must assume at its next start that it has lost unsynced changes.
	StopBricks bool
	// Ready, if not nil, is called when the daemon answers.
	Ready func()
}

// daemon is a running daemon.
type daemon struct {
	cfg         Config
	routes      mgmt.Routes // what it answers
	pool        *pool.Pool
	bricks      *bricks.Bricks
	volumes     *volumes.Volumes
	devices     *devices.Devices
	rescue      *rescue.Rescue
	snapshots   *snapshots.Snapshots
	sessions    *sessions.Sessions
	provisioner *provision.Provisioner
	history     *events.History
	activity    *activity.Watcher
	restarts    chan struct{} // holds a token after mgmt.MemberRestart
	hooks       *hooks.Runner
	addresses   *addresses.Addresses
	s3          *buckets.Service
	gateways    *gateways.Gateways
	auditLog    *audit.Log
	ballast     *ballast.Ballast

	mu    sync.Mutex
	conns map[*mgmt.Conn]bool // guarded by mu; those to tell of changed volfiles

	strangers strangers.Limit
	machines  machines.Table
}

// ballastPieces is about how many times the daemon can start on a disk that keeps filling up.
const ballastPieces = 8

// Run runs a daemon until ctx ends. Its bricks go on.
func Run(ctx context.Context, cfg Config) error {
	for _, dir := range []string{cfg.WorkDir, cfg.RunDir, cfg.LogDir} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return fmt.Errorf("cannot create the directory: %w", err)
		}
	}
	tcp, err := net.Listen("tcp", net.JoinHostPort(cfg.Address, strconv.Itoa(cfg.Port)))
	if err != nil {
		return fmt.Errorf("cannot listen: %w", err)
	}
	defer tcp.Close()
	cfg.Port = tcp.Addr().(*net.TCPAddr).Port
	local, err := listenUnix(filepath.Join(cfg.RunDir, mgmt.SocketName))
	if err != nil {
		return err
	}
	defer local.Close()
	// Raft cannot start without writing, and no brick starts without the daemon.
	spare := ballast.New(filepath.Join(cfg.WorkDir, "ballast"), ballastPieces)
	spare.MakeSpace()
	spare.Refill()
	base := cfg.BrickPorts
	if base == 0 {
		base = portmap.Base
	}
	ports := portmap.Open(filepath.Join(cfg.WorkDir, "ports.json"), cfg.Address, base, cfg.Log)
	d := &daemon{cfg: cfg, ballast: spare, routes: mgmt.Routes{}, conns: map[*mgmt.Conn]bool{},
		restarts: make(chan struct{}, 1)}
	if d.auditLog, err = audit.Open(filepath.Join(cfg.LogDir, "audit.log"), cfg.Log); err != nil {
		return err
	}
	defer d.auditLog.Close()
	d.pool, err = pool.Open(ctx, pool.Config{Address: cfg.Address, Port: cfg.Port, Dir: cfg.WorkDir,
		Version: cfg.Version, InvitedOnly: cfg.InvitedOnly,
		Receive: func(ctx context.Context, nc net.Conn) error { return d.devices.Receive(ctx, nc) },
		Routes:  d.routes, Log: cfg.Log})
	if err != nil {
		return err
	}
	defer d.pool.Close()
	supervise := cfg.Bricks
	if supervise == nil {
		supervise = func(c brickproc.Config) bricks.Processes { return brickproc.New(c) }
	}
	processes := supervise(brickproc.Config{Exe: cfg.Exe, RunDir: cfg.RunDir, LogDir: cfg.LogDir,
		StateDir: filepath.Join(cfg.WorkDir, "bricks"), JobDir: filepath.Join(cfg.WorkDir, "jobs"),
		Daemon: filepath.Join(cfg.RunDir, mgmt.SocketName),
		Listen: cfg.Address, Port: cfg.Port, Ports: ports, BrickName: cfg.BrickName, Log: cfg.Log})
	defer processes.Close()
	d.bricks = bricks.New(d.pool, processes, ports, d.routes, cfg.Log)
	d.volumes = volumes.New(d.pool, d.bricks, cfg.RunDir, d.routes, cfg.Log)
	// Not inside WorkDir: removing that, to reset a node, would empty the disks.
	mounts := filepath.Clean(cfg.WorkDir) + "-devices"
	d.devices = devices.New(d.pool, d.bricks, mounts, d.routes, cfg.Log)
	d.rescue = rescue.New(d.pool, d.devices, d.volumes.AwaitServing, d.routes, cfg.Log)
	d.bricks.Flush = d.rescue.Flush
	d.snapshots = snapshots.New(d.pool, d.bricks, d.routes, cfg.Log)
	d.sessions = sessions.New(d.pool, d.snapshots, d.routes, sessions.Config{Exe: cfg.Exe, Address: cfg.Address,
		Port: cfg.Port, RunDir: cfg.RunDir, LogDir: cfg.LogDir, Log: cfg.Log, Audit: d.auditLog.Add})
	d.provisioner = provision.New(d.pool, d.volumes, d.snapshots, d.routes, cfg.Log)
	d.hooks = hooks.New(d.pool, filepath.Join(cfg.WorkDir, "hooks"), cfg.RunDir, d.routes, cfg.Log)
	d.gateways = gateways.New(d.pool, d.bricks, d.routes, cfg.Log)
	d.history = events.New(d.pool, cfg.WorkDir, d.routes, cfg.Log)
	d.activity = activity.New(activity.Config{Pool: d.pool, Bricks: d.bricks, Volumes: d.volumes, Routes: d.routes,
		Dir: filepath.Join(cfg.WorkDir, "activity"), Log: cfg.Log})
	mgmt.GetState.Handle(d.routes, d.getState)
	report.Handle(d.pool, cfg.LogDir, d.routes)
	d.handleAudit()
	d.handleMaintenance()
	d.handleLevel()
	d.handlePoolFile()
	return d.run(ctx, tcp, local)
}

// run serves until wanted ends or a listener is lost.
func (d *daemon) run(wanted context.Context, tcp, local net.Listener) error {
	ctx, cancel := context.WithCancel(context.WithoutCancel(wanted))
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	defer d.pool.Disconnect() // before the streams of other daemons are waited for
	if err := d.pool.Begin(wanted); err != nil {
		return err
	}
	site := d.openSite()
	d.s3 = buckets.New(buckets.Config{Pool: d.pool, Bricks: d.bricks, Routes: d.routes,
		Program: child.S3Program(d.cfg.Exe), Address: d.cfg.Address, Files: site.cfg.Files})
	d.bricks.S3Config = d.s3.ServerConfig
	d.addresses = addresses.New(addresses.Config{Pool: d.pool, Routes: d.routes, TellNFS: d.bricks.TellNFS,
		S3IsDown: d.s3.IsDown, Hook: d.hooks.OnAddress, Serve: site.serveFloating, Log: d.cfg.Log})
	wg.Go(func() { site.serve(ctx) })
	serveHeketi, err := d.listenHeketi()
	if err != nil {
		return err
	}
	wg.Go(func() { serveHeketi(ctx) })
	if l := d.listenMetrics(); l != nil { // before commands are answered, which is taken for being ready
		wg.Go(func() { d.serveMetrics(ctx, l) })
	}
	listeners := append(d.withNamedSocket(tcp, local), d.listenAsGlusterd()...)
	lost := make(chan error, len(listeners))
	for _, l := range listeners {
		wg.Go(func() { lost <- d.accept(ctx, l) })
	}
	wg.Go(func() { d.bricks.Run(ctx, d.notify) })
	wg.Go(func() { d.s3.Run(ctx, d.notify) })
	wg.Go(func() { d.bricks.PurgeShards(ctx) })
	wg.Go(func() { d.pool.Run(ctx, d.bricks.JudgeQuorum) })
	wg.Go(func() { d.volumes.Run(ctx) })
	wg.Go(func() { d.snapshots.Run(ctx) })
	wg.Go(func() { d.sessions.Run(ctx) })
	wg.Go(func() { d.devices.Run(ctx) })
	wg.Go(func() { d.rescue.Run(ctx) })
	wg.Go(func() { d.provisioner.Run(ctx) })
	wg.Go(func() { d.history.Run(ctx) })
	wg.Go(func() { d.activity.Run(ctx) })
	wg.Go(func() { d.monitor(ctx) })
	wg.Go(func() { d.hooks.Run(ctx) })
	wg.Go(func() { d.addresses.Run(ctx) })
	wg.Go(func() { d.refillBallast(ctx) })
	wg.Go(func() { d.followLogLevel(ctx) })
	wg.Go(func() { d.obeySignals(ctx) })
	d.cfg.Log.Info("the daemon is ready", "node", d.pool.Self(), "address", tcp.Addr().String(),
		"version", d.cfg.Version)
	if d.cfg.Ready != nil {
		d.cfg.Ready()
	}
	select {
	case <-wanted.Done():
		d.gateways.Leave(ctx) // first, since clients may be getting their directions at a floating address
		d.addresses.Leave()
		if d.pool.PassVote(ctx); d.cfg.StopBricks {
			d.cfg.Log.Info("stopping the daemon and its bricks")
			d.bricks.StopAll(ctx)
			return nil
		}
		d.cfg.Log.Info("the daemon is stopping; bricks and mounts keep running")
		return nil
	case <-d.restarts:
		d.cfg.Log.Info("restarting the daemon and its bricks")
		d.pool.PassVote(ctx)
		d.bricks.StopAll(ctx)
		if sleep.For(wanted, time.Second) != nil { // the caller gets its reply meanwhile
			return nil
		}
		return ErrRestart
	case <-d.pool.Halted():
		return d.pool.Err()
	case err := <-lost:
		return err
	}
}

// refillBallast restores the ballast once the disk has space again. It returns when ctx ends.
func (d *daemon) refillBallast(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Minute):
			d.ballast.Refill()
		}
	}
}

// maxSocket is how long the path of the daemon's socket may be, in bytes. The kernel
// takes 107; the names of bricks' sockets are 11 longer.
const maxSocket = 107 - 11

// listenUnix listens on a socket that only root may use. A socket that an earlier daemon
// left is removed; one that a daemon listens on is not.
func listenUnix(path string) (net.Listener, error) {
	if len(path) > maxSocket {
		return nil, fmt.Errorf(
			"the run directory's path is too long: socket paths are limited to %d bytes, and %s has %d",
			maxSocket, path, len(path))
	}
	if c, err := net.DialTimeout("unix", path, time.Second); err == nil {
		c.Close()
		return nil, fmt.Errorf("another daemon is listening on %s", path)
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(path, 0o600); err != nil {
		l.Close()
		return nil, err
	}
	return l, nil
}
