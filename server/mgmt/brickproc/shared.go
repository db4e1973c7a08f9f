package brickproc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"path/filepath"
	"strings"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/child"
)

// A brick in a shared process has its pid file locked like any other, and is found by it. Only its start, its stop and
// the wait for its end go through the shared process's socket. That process is started when a brick needs it, and ends
// by itself.

// sharedVolume stands where a volume's name does in the files of shared processes. No volume has a dot in its name.
const sharedVolume = "shared.bricks"

// sharedSpec describes the n-th shared process of the device in dir.
func sharedSpec(dir string, n int) *Spec {
	h := fnv.New64a()
	fmt.Fprint(h, dir)
	name := fmt.Sprintf("shared-%016x-%d", h.Sum64(), n)
	return &Spec{Role: child.Shared, Volume: sharedVolume, Path: name, Device: dir}
}

// sharedSocket returns the socket of process pid if that is a shared one, else "".
func (s *Supervisor) sharedSocket(pid int) (string, error) {
	spec := &Spec{Role: child.Shared, Volume: sharedVolume, Path: "*"}
	files, err := filepath.Glob(PidFile(s.cfg.RunDir, spec))
	for _, file := range files {
		has, unknown := child.Holder(file)
		if err = errors.Join(err, unknown); has == pid {
			spec.Path = strings.TrimSuffix(filepath.Base(file), ".pid")
			return Socket(s.cfg.RunDir, spec), nil
		}
	}
	return "", err
}

// superviseAfter is supervise, once turn is closed; nil: at once. A thousand bricks take long to start. In the same
// order on all nodes, those of one volume come up together after a loss of power, and can confirm each other.
func (s *Supervisor) superviseAfter(turn <-chan struct{}, k *supervision) {
	if turn != nil {
		select {
		case <-turn:
		case <-s.ctx.Done():
		}
	}
	s.supervise(k)
}

// startShared starts a brick in the first shared process of its device that takes it.
func (s *Supervisor) startShared(spec *Spec, c *child.Config) (*process, error) {
	text, err := json.Marshal(c)
	if err != nil {
		return nil, err
	}
	s.sharing.Lock()
	defer s.sharing.Unlock()
	ctx, cancel := context.WithTimeout(s.ctx, graceful)
	defer cancel()
	q := &mgmt.AttachAsk{Config: text, Stderr: lastWords(s.cfg.RunDir, spec), Most: spec.PerProcess}
	for n := 0; ; n++ {
		host := sharedSpec(spec.Device, n)
		pid, fresh, err := s.runShared(ctx, host)
		if err != nil {
			return nil, err
		} else if !fresh && !child.SameBinary(pid) { // the brick would run another release
			continue
		}
		socket := Socket(s.cfg.RunDir, host)
		if err = tell(ctx, socket, mgmt.AskAttach, q); err == nil {
			p, err := attach(pid)
			if err == nil {
				p.shared, p.pidFile = socket, PidFile(s.cfg.RunDir, spec)
			}
			return p, err
		}
		if code := mgmt.ErrorCode(err); fresh || ctx.Err() != nil || code != 0 && code != mgmt.CodeNoSpace {
			return nil, err
		}
	}
}

// runShared returns the pid of a shared process. If there is none, it starts a fresh one and waits until that listens.
func (s *Supervisor) runShared(ctx context.Context, host *Spec) (pid int, fresh bool, err error) {
	if pid, err := child.Holder(PidFile(s.cfg.RunDir, host)); pid != 0 || err != nil {
		return pid, false, err
	}
	p, err := s.start(host)
	if err != nil {
		return 0, false, err
	}
	ended := make(chan string, 1)
	s.wg.Go(func() {
		how, _ := p.wait(s.ctx)
		ended <- how
	})
	for tell(ctx, Socket(s.cfg.RunDir, host), mgmt.AskEnded, nil) != nil && ctx.Err() == nil {
		select {
		case how := <-ended:
			return 0, false, errors.New(reasonOf(s.cfg.RunDir, host, "the process "+how))
		case <-time.After(5 * time.Millisecond):
		}
	}
	return p.pid, true, ctx.Err()
}

func tell[Q any](ctx context.Context, socket string, m mgmt.Method[Q, mgmt.None], q *Q) error {
	_, err := m.CallAt(ctx, socket, q)
	return err
}

// waitShared is wait for a brick in a shared process.
func (p *process) waitShared(ctx context.Context) (string, error) {
	defer p.pidfd.Close()
	for tell(ctx, p.shared, mgmt.AskEnded, &mgmt.NameReq{Name: p.pidFile}) != nil && ctx.Err() == nil {
		if pid, err := child.Holder(p.pidFile); err == nil && pid != p.pid {
			break
		}
		time.Sleep(100 * time.Millisecond)
	}
	return "ended", ctx.Err()
}

// detach asks a shared process to stop the brick. It is never killed for one brick.
func (p *process) detach() error {
	ctx, cancel := context.WithTimeout(context.Background(), asking)
	defer cancel()
	return tell(ctx, p.shared, mgmt.AskDetach, &mgmt.NameReq{Name: p.pidFile})
}
