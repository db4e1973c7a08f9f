package child

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/mgmt"
)

// fetchTimeout is how long the daemon may take to send a volfile.
const fetchTimeout = 30 * time.Second

// Volfile fetches the current volfile with p.VolfileID.
func (p *Process) Volfile(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	r, err := mgmt.Volfile.CallAt(ctx, p.Daemon, &mgmt.VolfileReq{Name: p.VolfileID})
	if err != nil {
		return "", fmt.Errorf("cannot fetch the volfile: %w", err)
	}
	return r.Text, nil
}

// Follow calls use with the volfile that has this id, and again whenever that changes. It returns nil when ctx ends.
// It logs the errors of use, and returns a *feature.Error: the pool's level has risen beyond this process, which has to
// exit so that the daemon starts a newer one.
func (p *Process) Follow(ctx context.Context, id string, use func(text string) error) (outdated error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	said := "" // the last reason for not watching
	mgmt.Watch(ctx, nil, []string{p.Daemon}, id, func(text string) {
		said = ""
		if err := use(text); errors.As(err, new(*feature.Error)) {
			outdated = err
			cancel()
		} else if err != nil {
			p.Log.Error("cannot apply the new volfile", "error", err)
		}
	}, func(err error) {
		if reason := fmt.Sprint(err); reason != said {
			said = reason
			p.Log.Info("cannot watch the daemon for changes", "reason", reason)
		}
	})
	return outdated
}

// ListenAdmin listens for the daemon. The pid file is locked, so no earlier process uses the socket.
func (p *Process) ListenAdmin() (net.Listener, error) {
	l, err := mgmt.ListenAdmin(p.Socket)
	if err != nil {
		return nil, fmt.Errorf("cannot listen for the daemon: %w", err)
	}
	return l, nil
}

// Routes returns routes that answer mgmt.AskStatus, for a process that is no brick. serving may be nil for "always".
func (p *Process) Routes(serving func() bool) mgmt.Routes {
	routes := mgmt.Routes{}
	mgmt.AskStatus.Handle(routes, func(context.Context, *mgmt.None) (*mgmt.BrickStatus, error) {
		r := &mgmt.BrickStatus{PID: os.Getpid(), Volume: p.Volume, Path: p.Path, Serving: serving == nil || serving()}
		if p.Role == NFS {
			r.Port = mgmt.NFSPort
		}
		return r, nil
	})
	return routes
}

// Serve is Follow, and answers the daemon with routes meanwhile.
func (p *Process) Serve(ctx context.Context, routes mgmt.Routes, id string, use func(text string) error) error {
	admin, err := p.ListenAdmin()
	if err != nil {
		return err
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() { mgmt.ServeAdmin(ctx, admin, routes, p.Log) })
	return p.Follow(ctx, id, use)
}
