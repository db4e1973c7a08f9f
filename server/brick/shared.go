package brick

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/server"
)

// A thousand processes would not fit into a node. So small bricks of one device share a process. Each still has its own
// port, admin socket, log and pid file. Landlock cannot be widened later, so the process is confined to the device.

// lingering is how often a shared process looks whether it has bricks. Without any it ends.
const lingering = 5 * time.Second

// Configure makes a brick's Config of the arguments of gofs brick. log is closed when the brick has ended.
type Configure func(args []string) (cfg Config, log io.Closer, err error)

// shared is a process with several bricks.
type shared struct {
	dir       string
	confined  os.FileInfo // what dir was when the process was confined to it
	configure Configure
	memory    *server.Memory
	ctx       context.Context // of all bricks
	wg        sync.WaitGroup  // bricks

	mu     sync.Mutex
	bricks map[string]*attached // guarded by mu; by pid file; nil: the process ends
}

// attached is a brick in a shared process.
type attached struct {
	stop  context.CancelFunc
	ended chan struct{}
}

// RunShared serves the bricks that the daemon attaches, until ctx ends or it has none. cfg.Path is their device. The
// files in cfg are the process's own, and lie where those of its bricks do.
func RunShared(ctx context.Context, cfg Config, configure Configure) error {
	pid, err := cfg.lock()
	if err != nil {
		return err
	}
	defer pid.Close()
	s := &shared{dir: cfg.Path, configure: configure, ctx: ctx, bricks: map[string]*attached{},
		memory: server.NewMemory(server.DefaultMemory)}
	if s.confined, err = os.Stat(s.dir); err != nil {
		return err
	}
	admin, err := mgmt.ListenAdmin(cfg.Socket)
	if err != nil {
		return fmt.Errorf("cannot listen for the daemon: %w", err)
	}
	if err := cfg.confine(); err != nil {
		cfg.Log.Warn("the process has more privileges than its bricks need", "reason", err)
	}
	routes := mgmt.Routes{}
	mgmt.AskAttach.Handle(routes, mgmt.Done(s.attach))
	mgmt.AskDetach.Handle(routes, mgmt.Done(s.detach))
	mgmt.AskEnded.Handle(routes, mgmt.Done(s.awaitEnd))
	var wg sync.WaitGroup
	defer wg.Wait()
	answering, stop := context.WithCancel(context.WithoutCancel(ctx)) // until the last brick has ended
	defer stop()
	wg.Go(func() { mgmt.ServeAdmin(answering, admin, routes, cfg.Log) })
	for ended := false; !ended; ended = s.endIfIdle() {
		select {
		case <-ctx.Done():
			time.Sleep(lingering / 100) // its bricks are stopping
		case <-time.After(lingering):
		}
	}
	s.wg.Wait()
	return nil
}

func (s *shared) endIfIdle() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.bricks) == 0 {
		s.bricks = nil
	}
	return s.bricks == nil
}

// outdated tells whether a new brick would run an old version here, or could not open a disk that was mounted since.
func (s *shared) outdated() bool {
	exe, _ := os.Readlink("/proc/self/exe")
	now, err := os.Stat(s.dir)
	return strings.HasSuffix(exe, " (deleted)") || err != nil || !os.SameFile(now, s.confined)
}

func (s *shared) attach(_ context.Context, q *mgmt.AttachAsk) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.bricks == nil || s.ctx.Err() != nil || len(s.bricks) >= q.Most || s.outdated() {
		return &mgmt.Error{Code: mgmt.CodeNoSpace, Message: "the process is not accepting more bricks"}
	}
	cfg, log, err := s.configure(q.Args)
	if err != nil {
		return err
	}
	pid, err := cfg.lock()
	if err != nil {
		log.Close()
		return err
	}
	ctx, stop := context.WithCancel(s.ctx)
	a, name := &attached{stop, make(chan struct{})}, cfg.PidFile
	s.bricks[name], cfg.PidFile, cfg.Confine, cfg.Shared = a, "", false, true
	cfg.memory = s.memory
	s.wg.Go(func() {
		if err := Run(ctx, cfg); err != nil {
			cfg.Log.Error("the brick failed", "vol", cfg.Volume, "brick", cfg.Path, "error", err)
			os.WriteFile(q.Stderr, []byte(err.Error()), 0o600) // else the log has it
		}
		stop()
		log.Close()
		s.mu.Lock()
		defer s.mu.Unlock()
		pid.Close()
		delete(s.bricks, name)
		close(a.ended)
	})
	return nil
}

func (s *shared) find(pidFile string) *attached {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.bricks[pidFile]
}

func (s *shared) detach(_ context.Context, q *mgmt.NameReq) error {
	if a := s.find(q.Name); a != nil {
		a.stop()
	}
	return nil
}

func (s *shared) awaitEnd(ctx context.Context, q *mgmt.NameReq) error {
	if a := s.find(q.Name); a != nil {
		select {
		case <-a.ended:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}
