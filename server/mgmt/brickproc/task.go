package brickproc

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/server/child"
)

// cleanupGrace is how long a process of RunOnce that is told to stop may take to clean up.
const cleanupGrace = 10 * time.Second

// RunOnce runs a process for a single task on c.Volume, waits for it, and returns its output. It stops when ctx ends.
// log names the kind of task in the name of its log.
func (s *Supervisor) RunOnce(ctx context.Context, log string, c child.Config) ([]byte, error) {
	c.Daemon, c.DaemonPort, c.VolfileID = s.cfg.Daemon, s.cfg.Port, c.Volume
	c.LogFile = filepath.Join(s.cfg.LogDir, c.Volume+"-"+log+".log")
	var out bytes.Buffer
	cmd := c.Command(ctx, s.cfg.Exe)
	cmd.Stdout, cmd.WaitDelay = &out, cleanupGrace
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	err := run(cmd, func() {})
	return out.Bytes(), err
}

// run starts a process, calls meanwhile, and waits for the process. The error is the process's own, if it printed one.
func run(cmd *exec.Cmd, meanwhile func()) error {
	var complaint strings.Builder
	cmd.Stderr = &complaint
	if err := cmd.Start(); err != nil {
		return err
	}
	meanwhile()
	err := cmd.Wait()
	if err != nil && complaint.Len() > 0 {
		return errors.New(strings.TrimSpace(complaint.String()))
	}
	return err
}

// RunTask runs a process for a task, and waits for it. It stops when ctx ends, and also if the daemon dies. source is
// the running brick that a clone reads from, or nil. report may be nil.
func (s *Supervisor) RunTask(ctx context.Context, t snap.Task, source *Spec, report func(snap.Progress)) error {
	if source != nil {
		t.Socket = Socket(s.cfg.RunDir, source)
	}
	cmd := (&child.Config{Role: child.BrickTask}).Command(ctx, s.cfg.Exe)
	in, errIn := cmd.StdinPipe()
	out, errOut := cmd.StdoutPipe()
	if err := cmp.Or(errIn, errOut); err != nil {
		return err
	}
	return run(cmd, func() {
		_ = json.NewEncoder(in).Encode(t) // if the process has ended, Wait says why
		for lines, p := json.NewDecoder(out), new(snap.Progress); lines.Decode(p) == nil && report != nil; {
			report(*p)
		}
	})
}

// Receive runs a snap.Receive task for the brick with this volfile, and connects it to a stream, which it closes. It
// returns when either has ended, or ctx.
func (s *Supervisor) Receive(ctx context.Context, volfile string, nc net.Conn) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	defer nc.Close()
	cmd := (&child.Config{Role: child.BrickTask}).Command(ctx, s.cfg.Exe)
	cmd.Stdout = nc
	in, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	return run(cmd, func() {
		wg.Go(func() { // if the process has ended, Wait says why
			defer in.Close()
			if json.NewEncoder(in).Encode(snap.Task{Kind: snap.Receive, Volfile: volfile}) == nil {
				_, _ = io.Copy(in, nc)
			}
		})
	})
}

// OpenMove opens the stream from which a running brick is pulled.
func (s *Supervisor) OpenMove(ctx context.Context, path string) (net.Conn, error) {
	k := s.of(path)
	if k == nil {
		return nil, errors.New("the brick is not running")
	}
	nc, err := new(net.Dialer).DialContext(ctx, "unix", Socket(s.cfg.RunDir, &k.spec))
	if err != nil {
		return nil, errors.New("the brick is not running")
	}
	if _, err := nc.Write([]byte(mgmt.Magic + string(mgmt.KindMove))); err != nil {
		return nil, errors.Join(err, nc.Close())
	}
	return nc, nil
}
