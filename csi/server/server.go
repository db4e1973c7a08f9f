// Package server runs a server of the pool in a pod, for the chart's value "pool" (docs/manual/kubernetes.md).
//
// The daemon runs with the node's root directory. So its state outlasts the pod and the chart, the paths in the pool's
// file are the node's, and it finds the node's host names and disk tools. Its processes and mounts stay the pod's.
//
// The daemons refuse probes. The pods form the pool through a Secret, which only they may read (see form.go).
package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
)

// Config of a server's pod.
type Config struct {
	Node   string // this one's name in Kubernetes
	Root   string // where the pod has the node's root directory
	Health string // the address for readiness probes
	Login  string // the name of the driver's login

	Secrets                 Secrets
	PoolSecret, LoginSecret string // their names
	Log                     *slog.Logger
}

const (
	// runDir is the daemon's, on the node. It is not the usual one, which would make mounts there take themselves for a
	// server's.
	runDir = "/run/gofs-server"
	// pause is the time between two looks at the pool and the Secret.
	pause = 3 * time.Second
)

// Run runs the daemon until ctx ends, and then waits until that has stopped its bricks.
func Run(ctx context.Context, cfg Config) error {
	program, err := exec.LookPath("gofs")
	if err != nil {
		return err
	} else if err := furnish(cfg.Root, program); err != nil {
		return fmt.Errorf("cannot prepare the node's root directory: %w; the pod must be privileged", err)
	}
	l, err := net.Listen("tcp", cfg.Health)
	if err != nil {
		return err
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	defer l.Close()
	running, cancel := context.WithCancel(ctx)
	defer cancel()

	var ready atomic.Bool
	answer := func(w http.ResponseWriter, _ *http.Request) {
		if !ready.Load() {
			http.Error(w, "the pod's log says what it is waiting for", http.StatusServiceUnavailable)
		}
	}
	probes := &http.Server{ReadHeaderTimeout: pause, Handler: http.HandlerFunc(answer)}
	socket := filepath.Join(cfg.Root, runDir, mgmt.SocketName)
	wg.Go(func() { probes.Serve(l) })
	wg.Go(func() { ready.Store(awaitHealed(running, &cfg, socket)) })
	wg.Go(func() {
		f := &former{Config: &cfg, program: program, socket: socket, invited: map[string]time.Time{}}
		repeat(running, cfg.Log, socket, "the pool does not match its file yet", func(c *mgmt.Client) (bool, error) {
			return false, f.step(running, c)
		})
	})
	if err := daemon(ctx, cfg.Root).Run(); ctx.Err() == nil {
		return fmt.Errorf("the daemon has ended (%v); see /var/log/gofs/gofsd.log on the node", err)
	}
	return nil
}

// furnish gives root the pod's processes, and a run directory with the program. The node sees neither.
func furnish(root, program string) error {
	run := filepath.Join(root, runDir)
	if err := os.MkdirAll(run, 0o755); err != nil {
		return err
	} else if err := unix.Mount("tmpfs", run, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, "mode=755"); err != nil {
		return err
	}
	return errors.Join(os.WriteFile(run+"/gofs", nil, 0o755), unix.Mount(program, run+"/gofs", "", unix.MS_BIND, ""),
		unix.Mount("proc", filepath.Join(root, "proc"), "proc", 0, ""))
}

func daemon(ctx context.Context, root string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, runDir+"/gofs", "daemon", "--invited-only", "--stop-bricks", "--rundir", runDir)
	cmd.Dir, cmd.Env = "/", []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Chroot: root}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	return cmd
}

// repeat calls step with a new connection to the daemon until it is done, or ctx ends. It logs each new error.
func repeat(ctx context.Context, log *slog.Logger, socket, message string, step func(*mgmt.Client) (bool, error)) bool {
	for said := ""; sleep.For(ctx, pause) == nil; {
		done := false
		c, err := mgmt.Dial(ctx, socket)
		if err == nil {
			done, err = step(c)
			c.Close()
		}
		if done {
			return true
		} else if err != nil && err.Error() != said && ctx.Err() == nil {
			log.Info(message, "reason", err)
		}
		said = fmt.Sprint(err)
	}
	return false
}
