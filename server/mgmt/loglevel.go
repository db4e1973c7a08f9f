package mgmt

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"syscall"

	"github.com/gofs/gofs/internal/inspect"
	"github.com/gofs/gofs/server/mgmt/volfiles"
)

// followLogLevel keeps the log's level at what the pool's option says, until ctx ends.
func (d *daemon) followLogLevel(ctx context.Context) {
	if d.cfg.SetLevel == nil {
		return
	}
	for last := ""; ; {
		changed := d.pool.Changed()
		if level := d.pool.State().Option(volfiles.LogLevel); level != last {
			d.cfg.SetLevel(level)
			last = level
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// obeySignals opens the log again at SIGHUP, as logrotate(8) wants, and writes a dump at
// SIGUSR1, until ctx ends.
func (d *daemon) obeySignals(ctx context.Context) {
	if d.cfg.Reopen == nil {
		return
	}
	ch := make(chan os.Signal, 2) // room for one of each
	signal.Notify(ch, syscall.SIGHUP, syscall.SIGUSR1)
	defer signal.Stop(ch)
	for {
		select {
		case sig := <-ch:
			if sig == syscall.SIGUSR1 {
				file, err := inspect.Write(d.cfg.RunDir, "gofsd", nil, func(*inspect.Dump) {})
				d.cfg.Log.Info("received a signal; wrote a state dump", "file", file, "error", err)
			} else if err := errors.Join(d.cfg.Reopen(), d.auditLog.Reopen()); err != nil {
				d.cfg.Log.Warn("cannot reopen the log", "error", err)
			}
		case <-ctx.Done():
			return
		}
	}
}
