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
	"strings"
	"sync"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/snap"
)

// RunTask runs a process for a task, and waits for it. It stops when ctx ends, and also if the daemon dies. source is
// the running brick that a clone reads from, or nil. report may be nil.
func (s *Supervisor) RunTask(ctx context.Context, t snap.Task, source *Spec, report func(snap.Progress)) error {
	if source != nil {
		t.Socket = Socket(s.cfg.RunDir, source)
	}
	var complaint bytes.Buffer
	cmd := exec.CommandContext(ctx, s.cfg.Exe, "brick", "--task")
	cmd.Dir, cmd.Stderr = "/", &complaint
	in, errIn := cmd.StdinPipe()
	out, errOut := cmd.StdoutPipe()
	if err := cmp.Or(errIn, errOut); err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	_ = json.NewEncoder(in).Encode(t) // if the process has ended, Wait says why
	for lines, p := json.NewDecoder(out), new(snap.Progress); lines.Decode(p) == nil && report != nil; {
		report(*p)
	}
	err := cmd.Wait()
	if err != nil && complaint.Len() > 0 {
		return errors.New(strings.TrimSpace(complaint.String()))
	}
	return err
}

// Receive runs a snap.Receive task for the brick with this volfile, and connects it to a stream, which it closes. It
// returns when either has ended, or ctx.
func (s *Supervisor) Receive(ctx context.Context, volfile string, nc net.Conn) error {
	var complaint bytes.Buffer
	var wg sync.WaitGroup
	defer wg.Wait()
	defer nc.Close()
	cmd := exec.CommandContext(ctx, s.cfg.Exe, "brick", "--task")
	cmd.Dir, cmd.Stdout, cmd.Stderr = "/", nc, &complaint
	in, err := cmd.StdinPipe()
	if err != nil {
		return err
	} else if err := cmd.Start(); err != nil {
		return err
	}
	wg.Go(func() { // if the process has ended, Wait says why
		defer in.Close()
		if json.NewEncoder(in).Encode(snap.Task{Kind: snap.Receive, Volfile: volfile}) == nil {
			_, _ = io.Copy(in, nc)
		}
	})
	if err = cmd.Wait(); err != nil && complaint.Len() > 0 {
		return errors.New(strings.TrimSpace(complaint.String()))
	}
	return err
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
