package brickproc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/tuning"
	"github.com/gofs/gofs/server/adopt/glusterd"
	"github.com/gofs/gofs/server/child"
)

// A process is a running brick, started by this daemon or an earlier one.
type process struct {
	pid   int
	pidfd *os.File  // readable once the process has ended
	cmd   *exec.Cmd // nil if an earlier daemon started it
	port  int       // it was started with; 0 if not known yet
	// shared is the socket of the process if other bricks share it, and pidFile names the brick there.
	shared, pidFile string
}

// attach takes hold of the process pid.
func attach(pid int) (*process, error) {
	fd, err := unix.PidfdOpen(pid, unix.PIDFD_NONBLOCK)
	if err != nil {
		return nil, fmt.Errorf("process %d: %w", pid, err)
	}
	return &process{pid: pid, pidfd: os.NewFile(uintptr(fd), "pidfd")}, nil
}

// find returns the process that serves the brick, nil if there is none.
func (s *Supervisor) find(spec *Spec) (*process, error) {
	return s.findAt(PidFile(s.cfg.RunDir, spec))
}

// findAt returns the process that has a pid file locked.
func (s *Supervisor) findAt(file string) (*process, error) {
	pid, err := child.Holder(file)
	if pid == 0 || err != nil {
		return nil, err
	}
	p, err := attach(pid)
	if err != nil {
		return nil, err
	}
	p.pidFile = file
	if p.shared, err = s.sharedSocket(pid); err != nil {
		p.pidfd.Close()
		return nil, err
	}
	// The number may have been given anew between reading it and attaching.
	if again, err := child.Holder(file); again != pid {
		p.pidfd.Close()
		return nil, err
	}
	return p, nil
}

// start starts the brick on its port. It does not wait until the brick serves.
func (s *Supervisor) start(spec *Spec) (*process, error) {
	if err := glusterd.CheckUnserved(spec.Path); err != nil {
		return nil, err
	}
	c, err := s.configure(spec)
	if err != nil {
		return nil, err
	}
	for _, file := range []string{c.PidFile, c.LogFile, cmp.Or(c.StateFile, c.PidFile)} {
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			return nil, err
		}
	}
	words, err := os.OpenFile(lastWords(s.cfg.RunDir, spec), os.O_CREATE|os.O_WRONLY|os.O_TRUNC|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	defer words.Close()
	if spec.PerProcess > 0 {
		p, err := s.startShared(spec, &c)
		if err == nil {
			p.port = c.Port
		}
		return p, err
	}
	name := s.cfg.Exe
	if s.cfg.BrickName != "" && (spec.Role == child.Brick || spec.Role == child.Shared) {
		name = s.cfg.BrickName
	}
	cmd := c.Command(context.Background(), name) // it outlives the daemon
	if spec.Role != child.Shared {
		cmd.Env = append(cmd.Env, s.processors()...)
	}
	cmd.Stderr = words
	// Its own session: what ends the daemon (a terminal's ^C) must not end the brick.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("starting a brick process: %w", err)
	}
	p, err := attach(cmd.Process.Pid)
	if err != nil {
		return nil, errors.Join(err, cmd.Process.Kill(), cmd.Wait())
	}
	p.cmd, p.port = cmd, c.Port
	return p, nil
}

// stateSuffix ends the names of files in Config.JobDir.
const stateSuffix = ".state"

// configure returns the configuration of a process. A brick gets its port now.
func (s *Supervisor) configure(spec *Spec) (c child.Config, err error) {
	c = child.Config{Role: spec.Role, Daemon: s.cfg.Daemon, DaemonPort: s.cfg.Port, Listen: s.cfg.Listen,
		PidFile: PidFile(s.cfg.RunDir, spec), Socket: Socket(s.cfg.RunDir, spec), LogFile: LogFile(s.cfg.LogDir, spec),
		Volume: spec.Volume, VolumeID: spec.VolumeID, VolfileID: spec.VolfileID, Path: spec.Path, Part: spec.Part}
	if s.cfg.StateDir != "" {
		c.ServedFile = s.ageFile(spec)
	}
	switch spec.Role {
	case child.Brick:
		c.Port, err = s.cfg.Ports.Assign(spec.Path)
	case child.Shared:
		c.Volume, c.Path = "", spec.Device
	case child.Rebalance:
		c.StateFile = filepath.Join(s.cfg.JobDir, fmt.Sprintf("%s-%d%s", c.Job, c.Number, stateSuffix))
	}
	return c, err
}

// processors says, in a brick's environment, how many processors it may keep busy: its share of the node's. Otherwise
// each Go process would use threads for all processors, and the processes would disturb each other. With three bricks
// on two processors, small files were a fifth to a third slower.
func (s *Supervisor) processors() []string {
	if os.Getenv("GOMAXPROCS") != "" || !tuning.Processors.On() {
		return nil // the administrator has chosen
	}
	s.mu.Lock()
	bricks := len(s.supervised)
	s.mu.Unlock()
	return []string{"GOMAXPROCS=" + strconv.Itoa(max(runtime.NumCPU()/max(bricks, 1), 1))}
}

// wait returns how the process ended, or ctx's error.
func (p *process) wait(ctx context.Context) (string, error) {
	if p.shared != "" {
		return p.waitShared(ctx)
	}
	// A deadline in the past wakes the reader.
	stop := context.AfterFunc(ctx, func() { p.pidfd.SetReadDeadline(time.Unix(1, 0)) })
	defer stop()
	conn, err := p.pidfd.SyscallConn()
	if err != nil {
		return "", err
	}
	err = conn.Read(func(fd uintptr) bool {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
		return n > 0 || err != nil && err != unix.EINTR
	})
	if ctx.Err() != nil {
		return "", ctx.Err()
	}
	if err != nil {
		return "", err
	}
	defer p.pidfd.Close()
	if p.cmd == nil {
		// A daemon that has restarted itself is still the parent. Any other gets ECHILD.
		conn.Control(func(fd uintptr) { unix.Waitid(unix.P_PIDFD, int(fd), nil, unix.WEXITED|unix.WNOHANG, nil) })
		return "ended", nil
	}
	if err := p.cmd.Wait(); err != nil {
		return "ended with " + err.Error(), nil
	}
	return "ended", nil
}

// signal sends sig to this very process, never to one that got its number later.
func (p *process) signal(sig syscall.Signal) error {
	if p.shared != "" {
		return p.detach()
	}
	conn, err := p.pidfd.SyscallConn()
	if err != nil {
		return err
	}
	var sent error
	if err := conn.Control(func(fd uintptr) { sent = unix.PidfdSendSignal(int(fd), sig, nil, 0) }); err != nil {
		return err
	}
	return sent
}
