package brickproc

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/tuning"
	"github.com/gofs/gofs/server/adopt/glusterd"
)

// A process is a running brick, started by this daemon or an earlier one.
type process struct {
	pid   int
	pidfd *os.File  // readable once the process has ended
	child *exec.Cmd // nil if an earlier daemon started it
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
	pid, err := Holder(file)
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
	if again, err := Holder(file); again != pid {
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
	args, port, err := s.arguments(spec)
	if err != nil {
		return nil, err
	}
	dirs := []string{filepath.Dir(PidFile(s.cfg.RunDir, spec)), filepath.Dir(LogFile(s.cfg.LogDir, spec))}
	if spec.Kind == Rebalance {
		dirs = append(dirs, s.cfg.JobDir)
	}
	for _, dir := range dirs {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return nil, err
		}
	}
	words, err := os.OpenFile(lastWords(s.cfg.RunDir, spec), os.O_CREATE|os.O_WRONLY|os.O_TRUNC|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	defer words.Close()
	if spec.PerProcess > 0 {
		p, err := s.startShared(spec, args[1:])
		if err == nil {
			p.port = port
		}
		return p, err
	}
	cmd := exec.Command(s.cfg.Exe, args...)
	cmd.Dir = "/"
	if spec.Kind != shared {
		cmd.Env = append(os.Environ(), s.processors()...)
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
	p.child, p.port = cmd, port
	return p, nil
}

// arguments are those of the process, with the port it is to listen on, 0 for none.
func (s *Supervisor) arguments(spec *Spec) (args []string, port int, err error) {
	files := []string{"--pid-file", PidFile(s.cfg.RunDir, spec), "--socket", Socket(s.cfg.RunDir, spec), "--log-file",
		LogFile(s.cfg.LogDir, spec)}
	if spec.Kind == Heald {
		return append([]string{"heald", "--daemon", s.cfg.Daemon, "--volfile-id", spec.VolfileID, "--port",
			strconv.Itoa(s.cfg.Port)}, files...), 0, nil
	}
	asClient := []string{"--daemon", s.cfg.Daemon, "--servers", cmp.Or(s.cfg.Listen, "localhost"), "--options",
		"server-port=" + strconv.Itoa(s.cfg.Port)}
	if spec.Kind == Gateway {
		return slices.Concat([]string{"gateway"}, asClient, files), 0, nil
	}
	if spec.Kind == NFS {
		return slices.Concat([]string{"nfs", "--listen", s.cfg.Listen}, asClient, files), 0, nil
	}
	if spec.Kind == Rebalance {
		return append(s.rebalanceArguments(spec), files...), 0, nil
	}
	if s.cfg.StateDir != "" {
		files = append(files, "--age-file", s.ageFile(spec))
	}
	if spec.Kind == shared {
		args = []string{"brick", "--shared", "--daemon", s.cfg.Daemon, "--brick-path", spec.Device}
		return append(args, files...), 0, nil
	}
	if port, err = s.cfg.Ports.Assign(spec.Path); err != nil {
		return nil, 0, err
	}
	return append([]string{"brick", "--daemon", s.cfg.Daemon, "--volfile-id", spec.VolfileID,
		"--volume", spec.Volume, "--volume-id", spec.VolumeID, "--brick-path", spec.Path,
		"--listen", s.cfg.Listen, "--port", strconv.Itoa(port)}, files...), port, nil
}

// stateSuffix ends the names of files in Config.JobDir.
const stateSuffix = ".state"

// rebalanceArguments are those that only a rebalance has. It goes on from its state file if it was started before.
func (s *Supervisor) rebalanceArguments(spec *Spec) []string {
	p := &spec.Part
	args := []string{"rebalance", "--daemon", s.cfg.Daemon, "--volfile-id", spec.VolfileID, "--port",
		strconv.Itoa(s.cfg.Port), "--job", p.Job, "--kind", p.Kind, "--subvolumes", p.Subvolumes, "--throttle",
		p.Throttle, "--state-file", filepath.Join(s.cfg.JobDir, p.String()+stateSuffix)}
	if p.Limit > 0 {
		args = append(args, "--limit", strconv.FormatUint(p.Limit, 10))
	}
	if p.Directory != "" {
		args = append(args, "--directory", p.Directory)
	}
	if p.Trash != "" {
		args = append(args, "--trash", p.Trash)
	}
	if p.Sized {
		args = append(args, "--sized")
	}
	if p.DryRun {
		args = append(args, "--dry-run")
	}
	return args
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
	if p.child == nil {
		// A daemon that has restarted itself is still the parent. Any other gets ECHILD.
		conn.Control(func(fd uintptr) { unix.Waitid(unix.P_PIDFD, int(fd), nil, unix.WEXITED|unix.WNOHANG, nil) })
		return "ended", nil
	}
	if err := p.child.Wait(); err != nil {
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

// cleanupGrace is how long a process of runOnce that is told to stop may take to clean up.
const cleanupGrace = 10 * time.Second

// MoveOutgrown runs a mover for one file that has to grow by need bytes, and waits for it. It stops when ctx ends.
// Unless within is nil, the file has to be below one of those directories.
func (s *Supervisor) MoveOutgrown(ctx context.Context, volume, gfid string, need uint64, within []string) error {
	args := []string{"--outgrown=" + gfid, "--need", strconv.FormatUint(need, 10)}
	for _, dir := range within {
		args = append(args, "--within="+dir)
	}
	_, err := s.runOnce(ctx, "rebalance", volume, "outgrown", args...)
	return err
}

// PurgeShards runs a process that deletes the shards of removed files, and waits for it. It stops when ctx ends.
func (s *Supervisor) PurgeShards(ctx context.Context, volume string) error {
	_, err := s.runOnce(ctx, "purge-shards", volume, "shards")
	return err
}

// ListTrash returns a mgmt.TrashListing for a mgmt.TrashTask, both as JSON.
func (s *Supervisor) ListTrash(ctx context.Context, volume, task string, limit int) ([]byte, error) {
	return s.runOnce(ctx, "rebalance", volume, "trash", "--trash", task, "--list", strconv.Itoa(limit))
}

// runOnce runs a command of gofs for a single task, after which its log is named, and returns its output.
func (s *Supervisor) runOnce(ctx context.Context, command, volume, task string, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, s.cfg.Exe, command, "--daemon", s.cfg.Daemon, "--volfile-id", volume,
		"--port", strconv.Itoa(s.cfg.Port), "--log-file", filepath.Join(s.cfg.LogDir, volume+"-"+task+".log"))
	cmd.Args = append(cmd.Args, args...)
	cmd.Dir, cmd.WaitDelay = "/", cleanupGrace
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	var complaint bytes.Buffer
	cmd.Stderr = &complaint
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s (%w)", bytes.TrimSpace(complaint.Bytes()), err)
	}
	return out, nil
}
