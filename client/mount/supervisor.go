package mount

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/client/fuse"
	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/client/volume"
	"github.com/gofs/gofs/internal/installed"
	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/xlators/fop"
)

// A mount in the background has two processes. The one that serves it may be killed, run out of memory or crash, and
// programs would then get ENOTCONN for good. So the other one, the supervisor, holds /dev/fuse and the Memory open,
// and starts another serving process, which takes the mount up: programs notice a pause. Both end when the filesystem
// is unmounted and the bricks have every change that it has acknowledged.

// servingEnv tells a process that it serves a mount for a supervisor, and which descriptors it has:
// "READY,MEMORY,SUPERVISOR". If another process served the mount before, READY is 0, and the fuse.Kernel follows.
const servingEnv = "GOFS_MOUNT_SERVING"

const (
	// quickEnd is how soon a process must have ended for the next one to be started only after a pause.
	quickEnd = 5 * time.Second
	maxPause = 5 * time.Second
)

// leaveTime is how long a process may take to end when it leaves the mount to the next one.
const leaveTime = 3 * time.Second

// exitUpgrade is the exit code of a process that leaves the mount to the next one. See takeNewVersion.
const exitUpgrade = 75

// supervise starts processes that serve the mount until it ends. up is where the first one reports.
func (o *Options) supervise(ctx context.Context, up *os.File) error {
	program, err := os.Executable()
	if err != nil {
		return o.failed(err)
	}
	memory, err := recovery.NewMemory()
	if err != nil {
		return o.failed(err)
	}
	defer memory.Close()
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return o.failed(err)
	}
	ours, theirs := os.NewFile(uintptr(fds[0]), "supervisor"), os.NewFile(uintptr(fds[1]), "server")
	defer ours.Close()
	defer theirs.Close()
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, syscall.SIGUSR1, syscall.SIGHUP, syscall.SIGUSR2)
	defer signal.Stop(signals)

	var kernel fuse.Kernel // nil until there is a mount
	// Its files must not stay in the socket, where PinMountNamespace would not cover them.
	fuse.PinMountNamespace() // if it fails here, it does in the serving process too, which then has no full sync
	received := make(chan fuse.Kernel, 1)
	go func() { received <- receiveKernel(ours) }()
	awaitKernel := sync.OnceValue(func() fuse.Kernel {
		unix.Shutdown(fds[0], unix.SHUT_RD)
		return <-received
	})
	defer func() { awaitKernel().Close() }()
	backoff := sleep.Doubling(100*time.Millisecond, maxPause)
	for {
		began := time.Now()
		files := []*os.File{up, memory, theirs}
		if kernel != nil {
			files = append([]*os.File{memory, theirs}, kernel...)
		}
		cmd, err := startServing(program, files, kernel != nil)
		if err != nil { // the package may have been removed
			cmd, err = startServing("/proc/self/exe", files, kernel != nil)
		}
		if up != nil {
			if err != nil {
				return o.failed(err)
			}
			up.Close() // the reader waits until no process has it open
			up = nil
		}
		code := -1
		if err == nil {
			code = o.waitFor(ctx, cmd, signals)
		} else { // giving up would lose the mount, and the changes in memory
			fmt.Fprintln(os.Stderr, "cannot start a process for the mount, retrying:", err)
		}
		kernel = awaitKernel()
		if code == 0 || kernel == nil || kernel.IsUnmounted() && !hasUnsent(memory) {
			return nil
		}
		if code == exitUpgrade {
			continue
		}
		pause := backoff.NextBackOff()
		if time.Since(began) > quickEnd {
			pause = 0
			backoff.Reset()
		}
		if sleep.For(ctx, pause) != nil {
			if !kernel.IsUnmounted() { // or else another mount may have its place and its number by now
				kernel.Close()
				fuse.Unmount(o.MountPoint, memory)
			}
			return nil
		}
	}
}

// hasUnsent reports whether a process that has ended has left changes in memory, as it may after umount -f.
func hasUnsent(memory *os.File) bool {
	m, err := recovery.OpenMemory(memory)
	if err != nil {
		return false // no process could send them
	}
	defer m.Close()
	return m.HasUnsent()
}

// startServing starts a program to serve the mount.
func startServing(program string, files []*os.File, again bool) (*exec.Cmd, error) {
	cmd := exec.Command(program)
	cmd.Args = withACL(os.Args)
	var fds []string
	if again {
		fds = []string{"0"}
	}
	for i := range files {
		fds = append(fds, strconv.Itoa(3+i))
	}
	cmd.Env = append(os.Environ(), servingEnv+"="+strings.Join(fds, ","))
	cmd.ExtraFiles = files
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr // the log: what the runtime prints before it dies
	return cmd, cmd.Start()
}

// withACL adds the option acl to a command line. A serving process may be of another release than its supervisor, and
// learns from that option whether the kernel checks ACLs on this mount.
func withACL(args []string) []string {
	at := 1
	if len(args) > 1 && args[1] == "mount" {
		at++
	}
	return slices.Insert(slices.Clone(args), at, "-oacl")
}

// isServing reports whether a supervisor has started this process.
func isServing() bool { return os.Getenv(servingEnv) != "" }

// waitFor returns how the serving process ended: its exit code, -1 if a signal ended it. Signals for the mount are
// handed on to it.
func (o *Options) waitFor(ctx context.Context, cmd *exec.Cmd, signals <-chan os.Signal) int {
	ended := make(chan struct{})
	go func() {
		cmd.Wait()
		close(ended)
	}()
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	done := ctx.Done()
	for dead := false; ; {
		select {
		case <-ended:
			return cmd.ProcessState.ExitCode()
		case <-tick.C:
			if dead && isZombie(cmd.Process.Pid) {
				return -1
			}
			dead = isZombie(cmd.Process.Pid)
		case s := <-signals:
			if s == syscall.SIGHUP {
				o.reopenOutput()
			}
			cmd.Process.Signal(s)
		case <-done:
			cmd.Process.Signal(syscall.SIGTERM)
			done = nil
		}
	}
}

// isZombie reports whether a process is dead. Its threads may not be, and Wait waits for them. Example: one was telling
// the kernel to drop a page that a program is just reading. It can end when the next serving process has answered the
// program.
func isZombie(pid int) bool {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return false
	}
	stat, err := p.Stat()
	return err == nil && stat.State == "Z"
}

// whileNeeded returns a context that ends with ctx, or when the mount that this process is to take up is unmounted and
// has left nothing to send. Without it a process would wait for ever for servers that are gone, and for a mount that is
// gone too. stopWatching ends the watch.
func (p *process) whileNeeded(ctx context.Context, log *slog.Logger) (wanted context.Context, stopWatching func()) {
	wanted, stop := context.WithCancel(ctx)
	s := p.supervised
	if s == nil || s.kernel == nil {
		return wanted, stop
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		if fuse.StandIn(wanted, s.kernel, s.memory, log); !s.memory.HasUnsent() {
			stop()
		}
	})
	return wanted, func() { stop(); wg.Wait() }
}

// sendKernel gives the supervisor the kernel's end of the mount.
func sendKernel(to *os.File, k fuse.Kernel) error {
	var fds []int
	for _, f := range k {
		fds = append(fds, int(f.Fd()))
	}
	return unix.Sendmsg(int(to.Fd()), []byte{0}, unix.UnixRights(fds...), nil, 0)
}

// receiveKernel waits for what sendKernel sends. It returns nil if the socket is shut down first.
func receiveKernel(from *os.File) (k fuse.Kernel) {
	one, rights := make([]byte, 1), make([]byte, unix.CmsgSpace(4*fuse.MaxKernelFiles))
	_, n, _, _, err := unix.Recvmsg(int(from.Fd()), one, rights, unix.MSG_CMSG_CLOEXEC)
	if err != nil {
		return nil
	}
	messages, err := unix.ParseSocketControlMessage(rights[:n])
	if err != nil || len(messages) != 1 {
		return nil
	}
	fds, _ := unix.ParseUnixRights(&messages[0])
	for _, fd := range fds {
		k = append(k, os.NewFile(uintptr(fd), "kernel"))
	}
	return k
}

// supervised is what a serving process has from its supervisor.
type supervised struct {
	ready      *os.File // nil: the mount is up already
	memory     *recovery.Memory
	supervisor *os.File    // for sendKernel
	kernel     fuse.Kernel // nil: this process makes the mount

	pid     int           // the supervisor's
	program string        // the path of the binary that the supervisor starts
	upgrade chan struct{} // has room for one request; see takeNewVersion
}

// fromSupervisor returns nil if there is no supervisor.
func fromSupervisor() (*supervised, error) {
	value := os.Getenv(servingEnv)
	if value == "" {
		return nil, nil
	}
	os.Unsetenv(servingEnv)
	var files []*os.File
	for s := range strings.SplitSeq(value, ",") {
		fd, err := strconv.Atoi(s)
		if err != nil {
			return nil, fmt.Errorf("%s=%s: %w", servingEnv, value, err)
		}
		var f *os.File
		if fd > 0 {
			syscall.CloseOnExec(fd)
			f = os.NewFile(uintptr(fd), "descriptor "+s+" of the supervisor")
		}
		files = append(files, f)
	}
	if len(files) < 3 {
		return nil, fmt.Errorf("%s=%s: too few descriptors", servingEnv, value)
	}
	defer files[1].Close()
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	memory, err := recovery.OpenMemory(files[1])
	if err != nil {
		return nil, err
	}
	return &supervised{ready: files[0], memory: memory, supervisor: files[2],
		kernel: append(fuse.Kernel(nil), files[3:]...), pid: os.Getppid(), program: program,
		upgrade: make(chan struct{}, 1)}, nil
}

// checkSuccessor returns the version of the process that would follow this one, or an error unless that could serve the
// mount. Programs would wait for it for ever. s is nil if there is no supervisor.
func (s *supervised) checkSuccessor(ctx context.Context, v *volume.Volume) (version string, _ error) {
	if s == nil || os.Getppid() != s.pid {
		return "", errors.New("it runs in the foreground or has lost its supervisor; unmount it and mount it again")
	}
	return installed.Check(ctx, s.program, "the volume", v.Level())
}

// takeNewVersion ends this process when SIGUSR2 or mgmt.AskUpgrade comes, and leaves the mount to the next one, which
// may be of another version.
func (s *supervised) takeNewVersion(ctx context.Context, m *fuse.Mount, v *volume.Volume, log *slog.Logger) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGUSR2)
	defer signal.Stop(signals)
	for leave := false; !leave; {
		select {
		case <-ctx.Done():
			return
		case <-s.upgrade:
			leave = true
		case <-signals:
			_, err := s.checkSuccessor(ctx, v)
			if leave = err == nil; !leave {
				log.Warn("not upgrading the mount", "reason", err)
			}
		}
	}
	log.Info("handing the mount over to a new process")
	// Something may wait for an answer that only the next process gives.
	time.AfterFunc(leaveTime, func() {
		m.Abandon()
		os.Exit(exitUpgrade)
	})
	v.Disconnect(ctx, &fop.DisconnectReq{Req: fop.OwnRequest(),
		Programs: fop.KeepProgramLocks})
	m.Leave()
}
