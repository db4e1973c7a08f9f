package mount

// This file gets a mount safely through a shutdown under systemd. The order must be: services stop, the filesystem is
// unmounted, the mount's processes deliver what they still hold and exit, and only then the network goes down.
//
//   - The mount is always marked as a network filesystem (markNetwork), which puts the unmount in the right place.
//   - Its processes move to a scope unit of their own (enterScope). Otherwise they would be killed along with the login
//     session, service or container that ran the mount command. The scope stops after the unmount and before the
//     network, and stopping it waits for the processes to exit.
//   - The unmount fails if the filesystem is busy, and does not end it if a container or a bind mount still has it.
//     Stopping the scope then gives the remaining programs some time, and cuts them off (endAtShutdown). They get
//     errors, instead of acknowledgements for changes that could never be delivered.

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/systemd"
	"github.com/gofs/gofs/internal/utab"
)

const (
	// shutdownSignal is what systemd sends to stop the scope. SIGTERM would detach the filesystem at once, and programs
	// that are still running would write into the directory underneath.
	shutdownSignal = unix.SIGPWR
	// shutdownGrace is how long programs may go on using the filesystem after that signal.
	shutdownGrace = 30 * time.Second
	// shutdownLimit is how long a mount can hold up a shutdown before systemd kills it.
	shutdownLimit = 5 * time.Minute
)

// markNetwork makes systemd treat the coming mount as if it had the option _netdev, or prints a warning.
func (o *Options) markNetwork() {
	if !systemd.Present() {
		return
	}
	dir := resolved(o.MountPoint)
	if localInFstab(dir) {
		fmt.Fprintf(os.Stderr, "mount.gofs: add _netdev to the line for %s in /etc/fstab; without it systemd does not "+
			"wait for the network at boot, and shutting down takes longer\n", dir)
	} else if err := utab.System.MarkNetwork(o.Source, dir); err != nil {
		fmt.Fprintf(os.Stderr, "mount.gofs: cannot mark %s as a network filesystem: %v\n", dir, err)
	}
}

// resolved returns a mount point as the mount table shows it, without symbolic links.
func resolved(dir string) string {
	fd, err := unix.Open(dir, unix.O_PATH|unix.O_CLOEXEC, 0) // unlike lstat, this sends no request to the mount
	if err != nil {
		return dir
	}
	defer unix.Close(fd)
	if target, err := os.Readlink(fmt.Sprint("/proc/self/fd/", fd)); err == nil {
		return target
	}
	return dir
}

// localInFstab reports whether /etc/fstab lists dir without _netdev. systemd then orders the mount before the network,
// and ordering it after the network as well would form a cycle. The type glusterfs needs no such option, because
// systemd knows it as a network filesystem.
func localInFstab(dir string) bool {
	fstab, _ := os.ReadFile("/etc/fstab")
	for _, m := range utab.ParseMounts(string(fstab)) {
		if m.Dir == dir {
			return m.Type != "glusterfs" && !slices.Contains(strings.Split(m.Options, ","), "_netdev")
		}
	}
	return false
}

// prepareForShutdown is called by the serving process once the filesystem with the device number dev is mounted. The
// caller must call ended as soon as the mount has ended, because the kernel then reuses that number. A mount in the
// foreground is left to whoever started it.
func (p *process) prepareForShutdown(dev uint64, log *slog.Logger) (ended func()) {
	if p.supervised == nil || !systemd.Present() {
		return func() {}
	}
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, shutdownSignal)
	dir := resolved(p.MountPoint)
	network := !localInFstab(dir)
	if p.supervised.kernel == nil { // later serving processes inherit the scope from the supervisor
		if err := enterScope(dir, network); err != nil {
			log.Warn("cannot create a systemd scope, so the mount will end with the session or service that made it; "+
				"unmount it before shutting down", "mountpoint", dir, "reason", err)
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		defer signal.Stop(signals)
		select {
		case <-signals:
			endAtShutdown(ctx, dir, dev, network, log)
		case <-ctx.Done():
		}
	})
	return func() { cancel(); wg.Wait() }
}

// scopeName returns the name of a serving process's scope, which is named after its supervisor.
func scopeName() string { return fmt.Sprintf("gofs-mount-%d.scope", os.Getppid()) }

// inScope reports whether this process or a predecessor has succeeded with enterScope. Without that, nothing tells us
// that a shutdown or the end of a container will wait for buffered changes.
func inScope() bool {
	cgroups, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", os.Getppid()))
	return strings.Contains(string(cgroups), "/"+scopeName()+"\n")
}

// enterScope moves this process and its supervisor to a new scope. network says whether systemd treats the mount on dir
// as a network filesystem.
func enterScope(dir string, network bool) error {
	scope := systemd.Scope{
		Name:        scopeName(),
		Description: fmt.Sprintf("gofs mount on %q", dir),
		PIDs:        []uint32{uint32(os.Getppid()), uint32(os.Getpid())},
		StopsAfter:  []string{"remote-fs.target"},
		// This machine's own daemon and bricks stop after remote-fs-pre.target.
		StopsBefore: []string{"network.target", "network-online.target", "remote-fs-pre.target"},
		StopSignal:  shutdownSignal,
		StopTimeout: shutdownLimit,
	}
	if unit, ok := systemd.MountUnit(dir); ok && network {
		scope.StopsAfter = append(scope.StopsAfter, unit)
	}
	return scope.Start()
}

// endAtShutdown ends the mount within shutdownGrace, and returns early if ctx ends. For a network filesystem, systemd's
// own unmount has already failed, so it is retried. Otherwise, services that depend on the mount may still be running.
func endAtShutdown(ctx context.Context, dir string, dev uint64, network bool, log *slog.Logger) {
	log.Info("systemd is stopping the mount; waiting for the programs that use it", "mountpoint", dir)
	grace, cancel := context.WithTimeout(ctx, shutdownGrace)
	defer cancel()
	for grace.Err() == nil {
		var st unix.Statx_t
		if network && unix.Statx(unix.AT_FDCWD, dir, unix.AT_STATX_DONT_SYNC, 0, &st) == nil &&
			unix.Mkdev(st.Dev_major, st.Dev_minor) == dev {
			// This fails while the filesystem is busy. Another process has to do it, because it waits for our reply.
			exec.CommandContext(grace, "/bin/umount", "--no-canonicalize", dir).Run()
		}
		select {
		case <-grace.Done():
		case <-time.After(time.Second):
		}
	}
	if ctx.Err() != nil {
		return
	}
	log.Warn("the mount is still in use at shutdown; programs will get errors from now on", "mountpoint", dir)
	abort := fmt.Sprintf("/sys/fs/fuse/connections/%d/abort", unix.Major(dev)<<20|unix.Minor(dev))
	if err := os.WriteFile(abort, []byte("1"), 0); err != nil {
		log.Error("cannot disconnect the mount from the kernel", "mountpoint", dir, "reason", err)
	}
}
