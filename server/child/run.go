package child

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"

	"github.com/gofs/gofs/internal/inspect"
	"github.com/gofs/gofs/internal/logfile"
	"github.com/gofs/gofs/protocol/mgmt"
)

// A Process is a running child, or one brick of a shared process. It may be copied.
type Process struct {
	Config
	Log   *slog.Logger
	Level *slog.LevelVar // of Log

	logFile *logfile.File
	pidFile *os.File
	dumps   chan struct{} // passes a SIGUSR1 to DumpOnSignal
}

// Work is what a role does, until it is done or ctx ends.
type Work func(ctx context.Context, p Process) error

// Run does the work of the process that c describes. An error is one sentence for the daemon, and is also logged.
func Run(ctx context.Context, c Config, work Work) error {
	p, err := Open(c)
	if err != nil {
		return err
	}
	return p.Run(ctx, work)
}

// Open is the first half of Run: it opens the log and locks the pid file. Process.Run has to follow.
func Open(c Config) (p Process, err error) {
	p = Process{Config: c, Log: slog.New(slog.DiscardHandler), Level: new(slog.LevelVar), dumps: make(chan struct{})}
	p.setLevel("")
	if c.LogFile != "" {
		p.Log, p.logFile, err = logfile.Logger(c.LogFile, p.Level)
	}
	if err != nil || c.PidFile == "" {
		return p, err
	}
	if p.pidFile, err = Lock(c.PidFile); errors.Is(err, syscall.EWOULDBLOCK) {
		return p, p.close(fmt.Errorf("%s is already served by another process", c.serves()))
	} else if err != nil {
		return p, p.close(fmt.Errorf("cannot write or lock the pid file: %w", err))
	}
	return p, nil
}

// Run does the work, and obeys SIGHUP and SIGUSR1 meanwhile. Then it closes the log and unlocks the pid file.
func (p *Process) Run(ctx context.Context, work Work) error {
	signals := make(chan os.Signal, 2) // room for one of each
	signal.Notify(signals, syscall.SIGHUP, syscall.SIGUSR1)
	defer signal.Stop(signals)
	working, done := context.WithCancel(context.WithoutCancel(ctx)) // it may take long to stop
	var wg sync.WaitGroup
	wg.Go(func() { p.obey(working, signals) })
	if p.Role != Brick && p.Daemon != "" { // a brick has its volume's level
		wg.Go(func() { mgmt.Watch(working, nil, []string{p.Daemon}, mgmt.LogLevelID, p.setLevel, nil) })
	}
	err := work(ctx, *p)
	done()
	wg.Wait()
	return p.close(err)
}

// close logs err, if any, releases the files, and returns err.
func (p *Process) close(err error) error {
	if err != nil && p.logFile != nil { // the caller prints it to standard error
		p.Log.Error("the process has failed", "role", p.Role.String(), "error", err)
	}
	p.logFile.Close()
	p.pidFile.Close()
	return err
}

// setLevel applies the value of cluster.daemon-log-level, which is "" unless it has been set.
func (p *Process) setLevel(name string) {
	if p.Role == Georep && (name == "" || strings.EqualFold(name, "INFO")) {
		name = "WARNING" // each round has new workers, which would log each of their connections
	}
	level, _ := logfile.Level(strings.ToUpper(name))
	p.Level.Set(level)
}

// obey reopens the log at SIGHUP, as logrotate(8) expects, and writes a state dump at SIGUSR1, until ctx ends.
func (p *Process) obey(ctx context.Context, signals <-chan os.Signal) {
	for {
		select {
		case <-ctx.Done():
			return
		case sig := <-signals:
			if sig == syscall.SIGUSR1 {
				p.requestDump()
			} else if err := p.logFile.Reopen(false); err != nil && p.logFile != nil {
				p.Log.Warn("cannot reopen the log", "error", err)
			}
		}
	}
}

// RotateLog moves the log aside and begins a new one.
func (p *Process) RotateLog() error { return p.logFile.Reopen(true) }

// Dump writes a state dump and returns its path. fill adds the role's sections to those of every process.
func (p *Process) Dump(parts []string, fill func(*inspect.Dump)) (string, error) {
	name := strings.ReplaceAll(strings.TrimPrefix(cmp.Or(p.Path, p.Volume, "gofs"), "/"), "/", "-")
	return inspect.Write(p.RunDir(), name, parts, fill)
}

// DumpOnSignal has fill add its sections to the dumps that SIGUSR1 asks for, until ctx ends.
func (p *Process) DumpOnSignal(ctx context.Context, fill func(*inspect.Dump)) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-p.dumps:
			p.logDump(fill)
		}
	}
}

// requestDump leaves the dump to DumpOnSignal. If that is not running, or is stuck, it writes the common sections.
func (p *Process) requestDump() {
	select {
	case p.dumps <- struct{}{}:
	default:
		p.logDump(func(*inspect.Dump) {})
	}
}

func (p *Process) logDump(fill func(*inspect.Dump)) {
	file, err := p.Dump(nil, fill)
	p.Log.Info("received a signal; wrote a state dump", "file", file, "error", err)
}
