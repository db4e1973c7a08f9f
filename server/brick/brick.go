// Package brick is the brick process: it fetches its volfile, builds the graph, serves it to clients and answers the
// daemon on its admin socket.
//
// The process keeps its pid file locked while it lives (see server/child). It outlives the daemon that started it.
//
// A brick tells its clients if its disk hangs (hang.go), refuses them if that lasts, and exits if the disk fails
// (disk.go). After its machine lost power it refuses them until a healer has confirmed it (quarantine.go). It does not
// start at all if its disk was set back to an older state (rollback_check.go).
//
// When it moves, it sends itself to its daemon (leave.go), and a task on the other server receives it (arrive.go).
//
// Before it serves, it gives up rights that an attacker could misuse who has taken it over (confine.go).
package brick

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/gofs/gofs/internal/disk/brickfs"
	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/internal/rules/throttle"
	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/protocol/client"
	"github.com/gofs/gofs/protocol/identity"
	"github.com/gofs/gofs/protocol/local"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/server"
	"github.com/gofs/gofs/server/admission"
	"github.com/gofs/gofs/server/brick/stack"
	"github.com/gofs/gofs/server/child"
	"github.com/gofs/gofs/volfile"
	"github.com/gofs/gofs/xlators/brick/posix"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Config says what to serve and where.
type Config struct {
	child.Process
	// Confine has the process give up, for good, what a brick does not need (confine.go). It serves nothing else then,
	// and has a daemon.
	Confine bool
	// Shared: the process serves several bricks; see RunShared.
	Shared bool

	memory *server.Memory // of a shared process
}

// daemonTimeout is how long the daemon may take to answer.
const daemonTimeout = 30 * time.Second

// Run serves the brick until ctx ends, and then returns nil after a clean stop. An error
// is one sentence for the daemon and the log.
func Run(ctx context.Context, cfg Config) error {
	text, err := fetch(ctx, &cfg)
	if err != nil {
		return err
	}
	inner, opts, err := split(text)
	if err != nil {
		return err
	}
	// If the port is taken, the disk is not touched.
	ln, err := net.Listen("tcp", net.JoinHostPort(cfg.Listen, strconv.Itoa(cfg.Port)))
	if err != nil {
		return fmt.Errorf("cannot listen for clients: %w", err)
	}
	defer ln.Close()
	b := &process{cfg: cfg, port: ln.Addr().(*net.TCPAddr).Port, started: time.Now(), hosts: hosts{daemon: cfg.Daemon},
		identity: identity.DaemonSource(cfg.Daemon),
		suspect:  make(chan struct{}, 1),
		dead:     make(chan error, 1),
		throttle: cfg.openThrottle(),
		visits:   newVisits(cfg.Daemon, cfg.Log),
		rollback: rollbackCheck{file: cfg.ServedFile, dir: cfg.Path, volume: cfg.VolumeID, id: brickID(inner),
			shared: cfg.Shared}}
	if b.recorded, err = recordedLevel(cfg.Path); err != nil {
		return err
	}
	if err := b.rollback.check(); err != nil {
		return err
	}
	if err := endStaleSoleMarks(cfg.Path, cfg.Log); err != nil {
		return err
	}
	store := newJournalFile(cfg.Path, cfg.Log)
	defer store.close()
	records := store.read() // now, because posix deletes the file when it starts
	holders := newHolderFiles(cfg.Path, cfg.Log)
	inherited := holders.read() // likewise
	b.stack, err = stack.Open(inner, stack.Config{Log: cfg.Log, Holders: holders, InheritedHolders: inherited,
		Pool: poolLog{cfg.Daemon, cfg.VolumeID, cfg.Path}})
	if err != nil {
		return err
	}
	if b.marker, err = newCrashMarker(cfg.Path); err == nil {
		err = b.inheritFailure()
	}
	if err := cmp.Or(err, forgetArrival(cfg.Path)); err != nil {
		return errors.Join(err, b.stack.Base.Close())
	}
	if b.unfit = brickfs.Check(filepath.Join(cfg.Path, fop.HiddenDir)); b.unfit != nil {
		cfg.Log.Error("the brick starts so that its files can be read, but changes will fail", "reason", b.unfit)
	}
	restart := b.marker.restart(opts.copies, cfg.Log)
	restart.Journal, restart.Records = store, records
	top := b.stack.Finish(restart)
	b.snapshots, b.timeline = newSnapshots(b), opts.snapshots.timeline
	b.setOptions(opts)
	b.recordTimeline()
	b.inheritUnlinked(ctx, opts.copies, brickID(inner))
	if err := b.marker.begin(b.stack.Quarantine, cfg.Log); err != nil {
		return errors.Join(err, top.Close())
	}
	return b.serve(ctx, ln, top)
}

// fetch gets the volfile.
func fetch(ctx context.Context, cfg *Config) (string, error) {
	if cfg.VolfilePath != "" {
		text, err := os.ReadFile(cfg.VolfilePath)
		return string(text), err
	}
	return cfg.Volfile(ctx)
}

// split takes the protocol/server off the top of a brick's volfile: this process does its work.
func split(text string) (inner string, opts options, err error) {
	g, err := volfile.Parse(text)
	if err != nil {
		return "", options{}, err
	}
	top := g.Top()
	if top.Type != "protocol/server" || len(top.Subvolumes) != 1 {
		return "", options{}, fmt.Errorf(
			"the top translator of the volfile is a %s; expected protocol/server with one subvolume",
			top.Type)
	}
	if opts.level, err = levelOf(top); err != nil {
		return "", options{}, err
	}
	opts.peers.level = opts.level
	if opts.access, err = admission.Parse(top); err != nil {
		return "", options{}, err
	}
	if opts.snapshots, err = parseSnapshotOptions(top); err != nil {
		return "", options{}, err
	}
	if text, ok := top.Get("graph"); ok {
		if opts.graph, err = strconv.ParseUint(text, 10, 64); err != nil {
			return "", options{}, fmt.Errorf("option graph %q of the volfile is not a number", text)
		}
	}
	if text, ok := top.Get("worm-policy"); ok && json.Unmarshal([]byte(text), &opts.worm) != nil {
		return "", options{}, fmt.Errorf("option worm-policy %q of the volfile cannot be read", text)
	}
	g.Nodes = g.Nodes[:len(g.Nodes)-1]
	if g.Top().Name != top.Subvolumes[0] {
		return "", options{}, fmt.Errorf("the volfile's protocol/server is not above %s", g.Top().Name)
	}
	if text, ok := g.Nodes[0].Get("size-limit"); ok {
		if opts.limit, err = strconv.ParseInt(text, 10, 64); err != nil {
			return "", options{}, fmt.Errorf("option size-limit %q of the volfile is not a number", text)
		}
	}
	if text, ok := g.Nodes[0].Get("bitrot"); ok {
		if opts.checksums, err = (xlator.Options{"bitrot": text}).Bool("bitrot", false); err != nil {
			return "", options{}, err
		}
	}
	opts.posix = xlator.Options{}
	for _, o := range g.Nodes[0].Options {
		opts.posix[o.Key] = o.Value
	}
	opts.ping = clientTimeout(top, "ping-timeout", timeouts.Ping)
	opts.frame = clientTimeout(top, "frame-timeout", timeouts.Frame)
	opts.leaseIdle = clientTimeout(top, "post-op-delay-secs", timeouts.LeaseIdle)
	_, opts.copies = top.Get("replica")
	_, opts.lossAccepted = top.Get("loss-accepted")
	_, opts.paired = top.Get("paired")
	opts.peers.bricks, _ = top.Get("relay-peers")
	_, opts.peers.encrypted = top.Get("relay-ssl")
	opts.logLevel, _ = g.Top().Get("log-level")
	return g.String(), opts, nil
}

// clientTimeout returns the value of an option that is meant for clients, or def. An invalid one keeps them from
// loading their graph, and need not stop the brick too.
func clientTimeout(n *volfile.Node, key string, def time.Duration) time.Duration {
	text, _ := n.Get(key)
	if d, err := parse.Period(text); err == nil {
		return d
	}
	return def
}

// brickID returns the brick-id in a brick's volfile, "" if it has none.
func brickID(text string) (id string) {
	if g, err := volfile.Parse(text); err == nil {
		id, _ = g.Nodes[0].Get("brick-id")
	}
	return id
}

// withoutDisk is a volfile's brick-id without the number that replace-brick and reset-brick add. Marks name a brick so.
func withoutDisk(id string) string {
	id, _, _ = strings.Cut(id, "#")
	return id
}

// process is a brick that serves.
type process struct {
	cfg         Config
	port        int
	socket      string // for clients on this machine; "": none
	started     time.Time
	unfit       error // of brickfs.Check
	stack       *stack.Stack
	rollback    rollbackCheck
	marker      *crashMarker
	hosts       hosts
	peers       client.Peers
	identity    *identity.Source
	visits      *visits
	jobs        *jobs
	srv         *server.Server
	throttle    *throttle.Account
	watchdog    *watchdog
	snapshots   *snapshots
	departure   departure
	timeline    uint64         // as of the start, since a brick is restored only while it does not run
	recorded    feature.Level  // in levelFile; only setOptions uses it
	suspect     chan struct{}  // holds a token if the disk should be checked
	dead        chan error     // holds the disk's error once a client has been told that the brick is offline
	barrierEnds xlator.Instant // until then, clients may not buffer changes

	mu           sync.Mutex
	opts         options       // guarded by mu
	fencingToken uint64        // guarded by mu; see wire.Hello
	enforced     feature.Level // guarded by mu; opts.level, once the clients that do not support it are cut off
	down         string        // guarded by mu; why it does not serve, "" if it does
}

// serve serves top to clients until ctx ends and then takes everything down.
func (b *process) serve(ctx context.Context, ln net.Listener, top xlator.Xlator) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	b.down = "starting"
	b.departure.b, b.departure.stopped = b, make(chan struct{})
	b.jobs = newJobs(ctx, b.jobKinds())
	b.srv = server.New(top, server.Config{Volume: b.cfg.Volume, VolumeID: b.cfg.VolumeID, Brick: b.cfg.Path,
		Log: b.cfg.Log, Auth: b.admit, Invited: b.invited, Peers: &b.peers,
		Disk: b.stack.Posix, DiskIsDead: b.diskIsDead, Identity: b.identity.Self, Memory: b.cfg.memory,
		Crash: b.marker.crash, Snapshot: b.snapshots.forClients, Throttle: b.throttle})
	b.watchdog = b.newWatchdog()
	top.Watch(b.event)
	var wg sync.WaitGroup
	fail := make(chan error, 1)
	end := func(err error) {
		select {
		case fail <- err:
		default:
		}
		cancel()
	}
	admin, err := b.cfg.ListenAdmin()
	if err == nil {
		near := b.listenLocal()
		if b.cfg.Confine {
			if err := b.cfg.confine(); err != nil {
				b.cfg.Log.Warn("the brick is not fully sandboxed and has more privileges than it needs", "reason", err)
			}
		}
		wg.Go(func() {
			if err := b.srv.Serve(ctx, ln); err != nil {
				end(fmt.Errorf("cannot serve clients: %w", err))
			}
		})
		if near != nil {
			wg.Go(func() {
				if err := b.srv.Serve(ctx, near); err != nil {
					end(fmt.Errorf("cannot serve clients on this machine: %w", err))
				}
			})
		}
		wg.Go(func() { b.cfg.DumpOnSignal(ctx, b.dump) })
		wg.Go(func() { mgmt.ServeBrickAdmin(ctx, admin, b.routes(), b.departure.accept, b.cfg.Log) })
		if b.cfg.VolfilePath == "" {
			wg.Go(func() { b.watch(ctx, end) })
		}
		wg.Go(func() {
			if err := b.watchDisk(ctx); err != nil {
				end(err)
			}
		})
		wg.Go(func() { b.watchdog.run(ctx) })
		wg.Go(func() { b.scrubUrgent(ctx) })
		wg.Go(func() { b.snapshots.run(ctx) })
		wg.Go(func() { b.visits.run(ctx) })
		wg.Go(func() { b.endUnlinkedGrace(ctx) })
		wg.Go(func() { b.rollback.run(ctx, b.cfg.Log) })
		wg.Go(func() { b.endQuarantine(ctx) })
		b.cfg.Log.Info("the brick is online",
			"vol", b.cfg.Volume, "brick", b.cfg.Path, "port", b.port, "pid", os.Getpid())
	} else {
		end(err)
	}
	<-ctx.Done()
	ln.Close()
	b.departure.interrupt()
	posix.BeginStop(b.stack.Posix)
	b.srv.Close()
	wg.Wait()
	b.peers.Close()
	b.jobs.wait()
	b.departure.finish(len(fail) == 0)
	err = top.Close()
	if err == nil && len(fail) == 0 { // a disk that has failed may have lost writes, even if it can be synced now
		if err := stopInOrder(b.marker, b.stack.Quarantine); err != nil {
			b.cfg.Log.Warn("cannot record a clean shutdown; the next start may be treated as recovery from "+
				"a power loss", "error", err)
		}
	}
	select {
	case first := <-fail:
		err = first
	default:
	}
	b.cfg.Log.Info("the brick has stopped", "vol", b.cfg.Volume, "brick", b.cfg.Path, "error", err)
	return err
}

// listenLocal listens for clients on this machine. Without that they use TCP.
func (b *process) listenLocal() net.Listener {
	l, err := local.Listen()
	if err != nil {
		b.cfg.Log.Warn("cannot listen on a local socket; clients on this machine will use TCP", "error", err)
		return nil
	}
	b.socket = l.Addr().String()
	return l
}

// event notes whether the graph can serve.
func (b *process) event(e xlator.Event) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch e.Kind {
	case xlator.ChildUp:
		b.down = ""
	case xlator.ChildDown:
		b.down = e.Reason
		if b.down == "" {
			b.down = "the brick's disk is unavailable"
		}
		b.suspectDisk()
	}
}
