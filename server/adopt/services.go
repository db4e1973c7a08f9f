package adopt

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"

	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/internal/systemd"
	"github.com/gofs/gofs/protocol/local"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/adopt/glusterd"
	"github.com/gofs/gofs/server/child"
)

// This file starts and stops the two systems' processes, through systemd where there is one.

const (
	dropIn = "/etc/systemd/system/glusterd.service.d/zz-gofs-adopt.conf"
	// dropInText has a condition because masking the unit would fail the mounts that require it.
	dropInText = `# Written by "gofs adopt", and removed by "gofs adopt --undo".
[Unit]
ConditionPathIsDirectory=!%s

[Service]
# The bricks have to outlive glusterd until their clients have moved.
KillMode=process
Restart=no
SuccessExitStatus=SIGKILL
`
	// graceTime is how long a process has to exit before it is killed, and then again to die.
	graceTime = 15 * time.Second
)

// run runs a program and returns what it printed.
func run(ctx context.Context, words ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTime)
	defer cancel()
	cmd := exec.CommandContext(ctx, words[0], words[1:]...)
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	text := strings.TrimSpace(string(out))
	if err != nil {
		return text, fmt.Errorf("'%s' failed (%v): %s", strings.Join(words, " "), err, text)
	}
	return text, nil
}

// runGluster runs GlusterFS's own command line, which the package gofs-gluster-compat may have renamed.
func runGluster(ctx context.Context, words ...string) (string, error) {
	renamed, _ := exec.LookPath("gluster.distrib")
	return run(ctx, append([]string{cmp.Or(renamed, "gluster"), "--mode=script"}, words...)...)
}

func systemctl(ctx context.Context, words ...string) error {
	_, err := run(ctx, append([]string{"systemctl"}, words...)...)
	return err
}

// hasUnit reports whether systemd runs this machine and knows a service.
func hasUnit(ctx context.Context, name string) bool {
	return systemd.Present() && systemctl(ctx, "cat", name+".service") == nil
}

// detach starts a daemon that outlives this process.
func detach(words ...string) error {
	cmd := exec.Command(words[0], words[1:]...)
	cmd.Dir, cmd.SysProcAttr = "/", &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return err
	}
	return cmd.Process.Release()
}

func signal(pids []int, s syscall.Signal) {
	for _, pid := range pids {
		syscall.Kill(pid, s) // it can fail only if the process has gone
	}
}

// end sends a signal, and waits until the last thread of each process has exited.
func end(ctx context.Context, first syscall.Signal, pids []int) (err error) {
	for _, s := range []syscall.Signal{first, syscall.SIGKILL} {
		signal(pids, s)
		err = until(ctx, graceTime, func() error {
			if pids = slices.DeleteFunc(pids, exited); len(pids) > 0 {
				return fmt.Errorf("the processes %v do not exit; is a disk stuck?", pids)
			}
			return nil
		})
	}
	return err
}

func exited(pid int) bool {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return true
	}
	stat, err := p.Stat()
	return err == nil && stat.State == "Z" && stat.NumThreads <= 1
}

// endHolders is end for the processes that hold these pid files of gofs.
func endHolders(ctx context.Context, first syscall.Signal, files ...string) error {
	var pids []int
	for _, file := range files {
		if pid, err := child.Holder(file); err != nil {
			return err
		} else if pid != 0 {
			pids = append(pids, pid)
		}
	}
	return end(ctx, first, pids)
}

// manualGlusterd returns the command line of a glusterd that is running outside its systemd unit, or nil.
func manualGlusterd() []string {
	for _, pid := range glusterd.Processes(glusterd.Daemon) {
		cgroup, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
		if p, err := procfs.NewProc(pid); err == nil && !strings.Contains(string(cgroup), "/glusterd.service") {
			words, _ := p.CmdLine()
			return words
		}
	}
	return nil
}

// overrideGlusterdUnit keeps systemd from killing the bricks along with glusterd, as Debian's unit has it do.
func overrideGlusterdUnit(ctx context.Context, dir glusterd.Dir) error {
	if !hasUnit(ctx, "glusterd") {
		return nil
	}
	return cmp.Or(os.MkdirAll(filepath.Dir(dropIn), 0o755),
		durable.WriteFile(dropIn, fmt.Appendf(nil, dropInText, dir.SetAside()), 0o644), systemctl(ctx, "daemon-reload"))
}

// restoreGlusterd has glusterd run in the way that it did before. manual is from manualGlusterd.
func restoreGlusterd(ctx context.Context, manual []string) (err error) {
	unit, running := hasUnit(ctx, "glusterd"), glusterd.Processes(glusterd.Daemon)
	switch {
	case running != nil:
		signal(running, syscall.SIGCONT)
	case manual != nil:
		err = detach(manual...)
	case unit:
		systemctl(ctx, "reset-failed", "glusterd") // forgets earlier starts, of which the unit allows six an hour
		err = systemctl(ctx, "start", "glusterd")
	default:
		err = detach("glusterd")
	}
	if err == nil && unit {
		err = cmp.Or(os.RemoveAll(dropIn), systemctl(ctx, "daemon-reload"))
	}
	if err != nil {
		return err
	}
	return until(ctx, time.Minute, func() error { _, err := runGluster(ctx, "volume", "list"); return err })
}

func (c *Config) daemonSocket() string { return filepath.Join(c.RunDir, mgmt.SocketName) }

// daemonPID returns 0 if no daemon is running.
func (c *Config) daemonPID() int {
	nc, err := net.Dial("unix", c.daemonSocket())
	if err != nil {
		return 0
	}
	defer nc.Close()
	pid, _ := local.ProcessOf(nc)
	return pid
}

func (c *Config) startDaemon(ctx context.Context) (err error) {
	if hasUnit(ctx, "gofsd") {
		if err = systemctl(ctx, "enable", "gofsd"); err == nil && c.daemonPID() == 0 {
			err = systemctl(ctx, "start", "gofsd")
		}
	} else if c.daemonPID() == 0 {
		err = detach(c.Exe, "daemon")
	}
	if err != nil {
		return err
	}
	return until(ctx, 2*graceTime, func() error {
		if _, err := call(ctx, c.daemonSocket(), mgmt.NodeInfo, nil); err != nil {
			return fmt.Errorf("it does not answer; see gofsd.log (%w)", err)
		}
		return nil
	})
}

func (c *Config) stopDaemon(ctx context.Context) error {
	if hasUnit(ctx, "gofsd") {
		if err := systemctl(ctx, "disable", "--now", "gofsd"); err != nil {
			return err
		}
	}
	if pid := c.daemonPID(); pid != 0 {
		return end(ctx, syscall.SIGTERM, []int{pid})
	}
	return nil
}

// call asks a process of this machine. The error never has mgmt.ErrConnection in its chain, which means a lost agent.
func call[Q, R any](ctx context.Context, socket string, m mgmt.Method[Q, R], q *Q) (r R, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*graceTime)
	defer cancel()
	conn, err := mgmt.Dial(ctx, socket)
	if err == nil {
		defer conn.Close()
		r, err = m.Call(ctx, conn, q)
	}
	if err != nil {
		err = errors.New(err.Error())
	}
	return r, err
}
