package brick

import (
	"context"
	"os"
	"sync"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/server"
	"github.com/gofs/gofs/server/child"
)

// A thousand processes would not fit into a node. So small bricks of one device share a process. Each still has its own
// port, admin socket, log and pid file. Landlock cannot be widened later, so the process is confined to the device.

// lingering is how often a shared process looks whether it has bricks. Without any it ends.
const lingering = 5 * time.Second

// shared is a process with several bricks.
type shared struct {
	dir      string
	confined os.FileInfo // what dir was when the process was confined to it
	memory   *server.Memory
	ctx      context.Context // of all bricks
	wg       sync.WaitGroup  // bricks

	mu     sync.Mutex
	bricks map[string]*attached // guarded by mu; by pid file; nil: the process ends
}

// attached is a brick in a shared process.
type attached struct {
	stop  context.CancelFunc
	ended chan struct{}
}

// RunShared serves the bricks that the daemon attaches, until ctx ends or it has none. p.Path is their device. The
// files in p are the process's own, and lie where those of its bricks do.
func RunShared(ctx context.Context, p child.Process) (err error) {
	s := &shared{dir: p.Path, ctx: ctx, bricks: map[string]*attached{}, memory: server.NewMemory(server.DefaultMemory)}
	if s.confined, err = os.Stat(s.dir); err != nil {
		return err
	}
	admin, err := p.ListenAdmin()
	if err != nil {
		return err
	}
	if err := (&Config{Process: p, Shared: true}).confine(); err != nil {
		p.Log.Warn("the process has more privileges than its bricks need", "reason", err)
	}
	routes := mgmt.Routes{}
	mgmt.AskAttach.Handle(routes, mgmt.Done(s.attach))
	mgmt.AskDetach.Handle(routes, mgmt.Done(s.detach))
	mgmt.AskEnded.Handle(routes, mgmt.Done(s.awaitEnd))
	var wg sync.WaitGroup
	defer wg.Wait()
	answering, stop := context.WithCancel(context.WithoutCancel(ctx)) // until the last brick has ended
	defer stop()
	wg.Go(func() { mgmt.ServeAdmin(answering, admin, routes, p.Log) })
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

// outdated tells whether the device was mounted again, so that a new brick could not open its disk.
func (s *shared) outdated() bool {
	now, err := os.Stat(s.dir)
	return err != nil || !os.SameFile(now, s.confined)
}

func (s *shared) attach(_ context.Context, q *mgmt.AttachAsk) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.bricks == nil || s.ctx.Err() != nil || len(s.bricks) >= q.Most || s.outdated() {
		return &mgmt.Error{Code: mgmt.CodeNoSpace, Message: "the process is not accepting more bricks"}
	}
	c, err := child.Attached(q)
	if err != nil {
		return err
	}
	p, err := child.Open(c)
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(s.ctx)
	a := &attached{stop, make(chan struct{})}
	s.bricks[c.PidFile] = a
	s.wg.Go(func() {
		p.Run(ctx, func(ctx context.Context, p child.Process) error {
			err := Run(ctx, Config{Process: p, Shared: true, memory: s.memory})
			if err != nil {
				os.WriteFile(q.Stderr, []byte(err.Error()), 0o600) // else the log has it
			}
			return err
		})
		stop()
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.bricks[c.PidFile] == a { // else the brick has been attached again
			delete(s.bricks, c.PidFile)
		}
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
