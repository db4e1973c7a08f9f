package mount

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/client/volume"
	"github.com/gofs/gofs/internal/inspect"
	"github.com/gofs/gofs/internal/logfile"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/iostats"
)

// admin lets the machine's daemon ask this mount, and obeys signals: SIGUSR1 makes a
// dump, SIGHUP opens the log again.
type admin struct {
	p       *process
	volume  *volume.Volume
	stats   *iostats.Stats
	log     *slog.Logger
	file    *logfile.File // nil: the log is standard error
	started time.Time
}

func (a *admin) runDir() string {
	if a.p.RunDir != "" {
		return a.p.RunDir
	}
	return volume.DefaultRunDir
}

// run serves until ctx ends. A mount that cannot have a socket, where it may not write for
// one, does without.
func (a *admin) run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	// Before anybody can see the socket and believe that signals are obeyed.
	signals := make(chan os.Signal, 2) // room for one of each
	signal.Notify(signals, syscall.SIGUSR1, syscall.SIGHUP)
	wg.Go(func() {
		defer signal.Stop(signals)
		a.obeySignals(ctx, signals)
	})
	l, err := a.listen()
	if err != nil {
		a.log.Info("the daemon cannot query this mount", "reason", err)
		return
	}
	mgmt.ServeAdmin(ctx, l, a.routes(), a.log)
}

// listen makes the socket. This process has the number: what is there is a dead one's.
func (a *admin) listen() (net.Listener, error) {
	if err := os.MkdirAll(a.runDir(), 0o755); err != nil {
		return nil, err
	}
	return mgmt.ListenAdmin(filepath.Join(a.runDir(), mgmt.MountSocket(os.Getpid())))
}

// routes are the daemon's questions that the mount answers.
func (a *admin) routes() mgmt.Routes {
	r := mgmt.Routes{}
	mgmt.AskMetrics.Handle(r, func(context.Context, *mgmt.None) (*mgmt.ProcessMetrics, error) {
		return a.metrics(), nil
	})
	mgmt.AskDump.Handle(r, func(_ context.Context, q *mgmt.DumpAsk) (*mgmt.DumpReport, error) {
		file, err := a.dump(q.Parts)
		return &mgmt.DumpReport{File: file}, err
	})
	mgmt.AskUpgrade.Handle(r, mgmt.Done(a.upgrade))
	return r
}

// upgrade answers mgmt.AskUpgrade.
func (a *admin) upgrade(ctx context.Context, q *mgmt.UpgradeAsk) error {
	s := a.p.supervised
	version, err := s.checkSuccessor(ctx, a.volume)
	if err != nil {
		return err
	}
	if version != q.Version {
		return fmt.Errorf("it was started from %s, which is gofs %s; install %s there, or unmount it and mount it "+
			"again", s.program, version, q.Version)
	}
	select {
	case s.upgrade <- struct{}{}:
	default: // it is going to
	}
	return nil
}

func (a *admin) metrics() *mgmt.ProcessMetrics {
	m := &mgmt.ProcessMetrics{PID: os.Getpid(), Volume: a.p.Volume, Mount: a.p.MountPoint, Serving: true,
		Started: a.started,
		Fops:    inspect.Fops(a.stats), Memory: inspect.Memory(), CPU: inspect.CPU()}
	m.Read, m.Written = a.stats.Bytes()
	m.Open, _, _ = a.stats.OpenFiles()
	return m
}

func (a *admin) dump(parts []string) (string, error) {
	return inspect.Write(a.runDir(), "gofsdump", parts, func(d *inspect.Dump) {
		if !d.Wants("priv") {
			return
		}
		d.Section("mount")
		d.Put("source", a.p.Source)
		d.Put("volume", a.p.Volume)
		d.Put("mountpoint", a.p.MountPoint)
		d.Put("since", a.started.Format(time.RFC3339))
		d.Stats(a.p.Volume, a.stats)
	})
}

func (a *admin) obeySignals(ctx context.Context, ch <-chan os.Signal) {
	for {
		select {
		case <-ctx.Done():
			return
		case sig := <-ch:
			if sig == syscall.SIGUSR1 {
				file, err := a.dump(nil)
				a.log.Info("received a signal; wrote a state dump", "file", file, "reason", err)
			} else if a.file != nil {
				if a.p.supervised != nil {
					a.p.reopenOutput()
				}
				if err := a.file.Reopen(false); err != nil {
					a.log.Warn("cannot reopen the log", "reason", err)
				}
			}
		}
	}
}
