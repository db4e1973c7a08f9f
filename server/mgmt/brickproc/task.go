package brickproc

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"os/exec"
	"strings"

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
