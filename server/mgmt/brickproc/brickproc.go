package brickproc

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/child"
	"github.com/gofs/gofs/server/mgmt/portmap"
)

// Config of a Supervisor.
type Config struct {
	Exe    string // the name under which ps shows the processes
	RunDir string // pid files and admin sockets
	// BrickName takes the place of Exe for bricks, unless it is empty.
	BrickName string
	// StateDir keeps, over restarts of the machine, until when bricks served; "": nothing does.
	StateDir string
	// JobDir keeps how far rebalances are.
	JobDir string
	LogDir string
	Daemon string // where bricks reach this daemon: its unix socket
	Listen string // address bricks listen on, "" for all
	Port   int    // of the daemons, this one and those beside other bricks
	Ports  *portmap.Map
	Log    *slog.Logger
}

const (
	// leastBackoff and mostBackoff bound the pause before a dead brick is started again.
	leastBackoff = time.Second
	mostBackoff  = 10 * time.Second
	// lastingFrom is how long a brick has to live for its next death to count as the first.
	lastingFrom = 5 * time.Second
	// graceful is how long a brick may take to stop before it is killed.
	graceful = 15 * time.Second
	// asking is how long a brick may take to answer on its admin socket.
	asking = 3 * time.Second
)

// A Supervisor keeps the wanted bricks running. All methods may be called concurrently.
type Supervisor struct {
	cfg     Config
	ctx     context.Context // of every supervision; ends with Close
	cancel  context.CancelFunc
	wg      sync.WaitGroup // supervisions
	sharing sync.Mutex     // held while a brick is given to a shared process: else each would start one

	mu         sync.Mutex
	supervised map[string]*supervision // guarded by mu; by brick path
}

// New creates a Supervisor that wants no bricks yet.
func New(cfg Config) *Supervisor {
	ctx, cancel := context.WithCancel(context.Background()) // until Close
	return &Supervisor{cfg: cfg, ctx: ctx, cancel: cancel, supervised: map[string]*supervision{}}
}

// Close stops supervising and leaves all bricks as they are.
func (s *Supervisor) Close() {
	s.cancel()
	s.wg.Wait()
}

// Want sets the bricks that should run. Others are stopped. It returns at once.
func (s *Supervisor) Want(specs []Spec) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return
	}
	wanted := make(map[string]bool, len(specs))
	last := map[string]<-chan struct{}{} // by device: closed when its last new shared brick has been tried
	for _, spec := range specs {
		wanted[spec.Path] = true
		k := s.supervised[spec.Path]
		if k == nil {
			// Here, so that the ports of a volume's bricks are in their order.
			if spec.Role != child.Brick {
				// It has none.
			} else if err := s.cfg.Ports.Reserve(spec.Path); err != nil {
				s.cfg.Log.Error("cannot assign a port to a brick", "brick", spec.Path, "error", err)
			}
			k = newSupervision(spec)
			s.supervised[spec.Path] = k
			var turn <-chan struct{}
			if spec.PerProcess > 0 {
				turn, last[spec.Device] = last[spec.Device], k.changed
			}
			k.want(true)
			s.wg.Go(func() { s.superviseAfter(turn, k) })
		}
		k.want(true)
	}
	for path, k := range s.supervised {
		if !wanted[path] {
			k.want(false)
		}
	}
}

// StopStray stops the brick of spec if it runs and is not wanted. Example: its volume was stopped while this daemon was
// down.
func (s *Supervisor) StopStray(spec Spec) {
	p, err := s.find(&spec)
	if p == nil || err != nil {
		return
	}
	p.pidfd.Close()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.supervised[spec.Path] != nil || s.ctx.Err() != nil {
		return
	}
	k := newSupervision(spec)
	s.supervised[spec.Path] = k
	k.want(false)
	s.wg.Go(func() { s.supervise(k) })
}

// StopUnknown stops the processes of a volume that are not among known: bricks that left the volume, and rebalances
// that ended, while this daemon was down. It finds them by the pid files in the run directory.
func (s *Supervisor) StopUnknown(volume string, known []Spec) {
	files, err := filepath.Glob(PidFile(s.cfg.RunDir, &Spec{Volume: volume, Host: "*", Path: "*"}))
	if err != nil {
		return // the run directory has no odd name
	}
	mine := map[string]bool{}
	for i := range known {
		mine[PidFile(s.cfg.RunDir, &known[i])] = true
	}
	for _, file := range files {
		if mine[file] {
			continue
		}
		p, err := s.findAt(file)
		if err != nil || p == nil {
			continue
		}
		s.cfg.Log.Warn("stopping a process that the volume no longer needs", "pid", p.pid, "file", file)
		if err := p.signal(syscall.SIGTERM); err != nil {
			s.cfg.Log.Warn("cannot stop the process", "pid", p.pid, "error", err)
		}
		p.pidfd.Close()
	}
}

// KeepJobs forgets how far rebalances are, but for those of the jobs with these IDs.
func (s *Supervisor) KeepJobs(ids []string) {
	files, err := filepath.Glob(filepath.Join(s.cfg.JobDir, "*"+stateSuffix))
	if err != nil {
		return // the directory has no odd name
	}
	for _, file := range files {
		of := func(id string) bool { return strings.HasPrefix(filepath.Base(file), id+"-") }
		if slices.ContainsFunc(ids, of) {
			continue
		}
		if err := os.Remove(file); err != nil {
			s.cfg.Log.Warn("cannot clean up after an old rebalance", "error", err)
		}
	}
}

// Retry starts a dead brick again now instead of after its pause.
func (s *Supervisor) Retry(path string) {
	if k := s.of(path); k != nil {
		k.forgetFailure()
		k.wake()
	}
}

func (s *Supervisor) of(path string) *supervision {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.supervised[path]
}

// Started waits until the brick serves, and returns why it does not if its process
// ended, or ctx's error.
func (s *Supervisor) Started(ctx context.Context, path string) error {
	for {
		// Anew each time: a supervision that was ending when the brick was wanted again has left it to another one.
		k := s.of(path)
		if k == nil {
			return fmt.Errorf("the daemon does not run brick %s at the moment; it may be restarting", path)
		}
		now, changed := k.now()
		if now.Online {
			return nil
		}
		if now.failed {
			return fmt.Errorf("%s", now.Reason)
		}
		select {
		case <-changed:
		case <-k.gone:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Gone waits until the brick's process has ended after it is no longer wanted.
func (s *Supervisor) Gone(ctx context.Context, path string) error {
	k := s.of(path)
	if k == nil {
		return nil
	}
	select {
	case <-k.gone:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// A State is what is known of a brick.
type State struct {
	Online  bool   // its process lives and serves
	PID     int    // 0: no process
	Port    int    // 0: not listening
	Socket  string // where clients on this machine connect; "": nowhere
	Reason  string // why it is not online, or lets no clients in
	Used    uint64 // bytes counted against its size limit; 0 if it has none or is offline
	Clients []mgmt.ClientInfo

	failed bool // the last start ended without serving
}

// State asks the brick itself, if it has a process.
func (s *Supervisor) State(ctx context.Context, path string) State {
	k := s.of(path)
	if k == nil {
		return State{}
	}
	now, _ := k.now()
	if now.PID == 0 {
		return now
	}
	r, err := s.ask(ctx, &k.spec)
	switch end, limited := ctx.Deadline(); {
	case err != nil && limited && !time.Now().Before(end):
		// The caller is in a hurry: what is known must do.
	case err != nil:
		now.Online, now.Reason = false, fmt.Sprintf("the process is not responding: %v", err)
	case !r.Serving:
		now.Online, now.Reason = false, r.Reason
	default:
		now.Online, now.Reason, now.Port, now.Socket, now.Clients = true, r.Reason, r.Port, r.Data, r.Clients
		now.Used = r.Used
	}
	return now
}

// ask asks a brick on its admin socket.
func (s *Supervisor) ask(ctx context.Context, spec *Spec) (*mgmt.BrickStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, asking)
	defer cancel()
	r, err := mgmt.AskStatus.CallAt(ctx, Socket(s.cfg.RunDir, spec), nil)
	if err == nil && spec.Role != child.Rebalance && (r.Path != spec.Path || r.VolumeID != spec.VolumeID) {
		err = fmt.Errorf("it is brick %s of volume %s", r.Path, r.VolumeID)
	}
	return r, err
}
