// Package rigs tests gofs the way it is deployed: installed from its package on machines that boot systemd, and as the
// storage of a Kubernetes cluster. A machine is a container with a Debian root filesystem (testdata/boot.sh), which
// dist/rigs.sh prepares along with the Kubernetes programs:
//
//	make test-all DIRS=tests/rigs RUN=TestSystemd
//
// The package and the image are always built from the working tree, whatever GOFS_TESTED says.
//
// A failed test prints the end of each machine's logs. To look around instead, set GOFS_RIGS_HOLD=10m: the machines
// then keep running for that long, and "nsenter --all --target PID" with the PID of a systemd enters one.
package rigs

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/tier"
)

// patience limits every command and every wait.
const patience = 4 * time.Minute

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// run runs a program and returns its trimmed standard output. An error includes everything that it printed.
func run(limit time.Duration, program string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Stderr, cmd.WaitDelay = &stderr, 10*time.Second
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s%s", args[len(args)-1], err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), err
}

// onHost runs a shell script outside the machines, at the top of the repository. It may have to compile for minutes.
func onHost(t *testing.T, script string) string {
	t.Helper()
	out, err := run(5*patience, "sh", "-ec", "cd ../..; "+script)
	must(t, err)
	return out
}

// A site is three servers and a client on a network of their own.
type site struct {
	servers  []*machine // s1, s2 and s3, with the package installed
	client   *machine   // without it
	prepared string     // the directory with the results of dist/rigs.sh
	shared   string     // the directory that every machine has at /shared, read-only
	network  int        // a process in the network namespace of the bridge
}

const installPackage = "dpkg -i /shared/gofs_*.deb"

// newSite builds the package and boots the machines, which are destroyed at the end of the test.
func newSite(t *testing.T) *site {
	s := newFreshSite(t)
	for _, m := range s.servers {
		m.sh(t, installPackage)
	}
	return s
}

// newFreshSite is newSite without installing the package anywhere.
func newFreshSite(t *testing.T) *site {
	tier.All(t)
	tier.Root(t)
	tier.Needs(t, "nsenter", "ip", "mkfs.xfs")
	s := &site{prepared: onHost(t, "pwd") + "/bin/rigs", shared: t.TempDir()}
	if _, err := os.Stat(s.prepared + "/debian"); err != nil {
		t.Fatalf("%v; run dist/rigs.sh first, as make test-all does", err)
	}
	onHost(t, fmt.Sprintf("make package BIN=%[1]s/bin/gofs OUT=%[1]s", s.shared))
	onHost(t, fmt.Sprintf("cp tests/rigs/testdata/* %[1]s; head -c 500000 /dev/urandom >%[1]s/payload", s.shared))

	network := exec.Command("sleep", "infinity")
	network.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	must(t, network.Start())
	t.Cleanup(func() { network.Process.Kill(); network.Wait() })
	s.network = network.Process.Pid
	s.ip(t, "link add br0 up type bridge")

	for i, name := range []string{"s1", "s2", "s3"} {
		s.servers = append(s.servers, s.newMachine(t, name, i+1))
	}
	s.client = s.newMachine(t, "client", 4)
	t.Cleanup(func() {
		if hold, err := time.ParseDuration(os.Getenv("GOFS_RIGS_HOLD")); err == nil && t.Failed() {
			time.Sleep(hold)
		}
	})
	return s
}

// version returns the version of gofs, such as 0.10.0, which is also the tag of its images.
func (s *site) version(t *testing.T) string {
	t.Helper()
	return strings.Fields(onHost(t, s.shared+"/bin/gofs --version"))[1]
}

// ip runs ip(8) in the network namespace of the bridge.
func (s *site) ip(t *testing.T, args string) {
	t.Helper()
	onHost(t, fmt.Sprintf("nsenter --net --target %d ip %s", s.network, args))
}

// A machine is a container that boots systemd. It has an XFS filesystem at /brick, and knows the other machines' names
// only from /etc/hosts.
type machine struct {
	site   *site
	name   string
	number int    // the last byte of its address
	dir    string // its disks
	cgroup string
	init   *exec.Cmd // nil while it is off
}

func (s *site) newMachine(t *testing.T, name string, number int) *machine {
	m := &machine{site: s, name: name, number: number, dir: t.TempDir()}
	t.Cleanup(func() {
		if m.init == nil {
			return
		}
		if t.Failed() {
			logs, err := m.try("journalctl --no-hostname | grep -v ' run-.*scope' | tail -n 150; " +
				"tail -n 20 /var/log/gofs/*.log /var/log/containers/* || true")
			t.Logf("the logs of %s:\n%s", name, cmp.Or(logs, fmt.Sprint(err)))
		}
		m.init.Process.Kill()
		m.awaitOff(t)
	})
	m.boot(t)
	return m
}

// boot switches the machine on, and waits until systemd has started every unit successfully.
func (m *machine) boot(t *testing.T) {
	t.Helper()
	m.cgroup = onHost(t, `cd "$(findmnt -fno TARGET -t cgroup2)"; cd ".$(sed -n s/^0:://p /proc/self/cgroup)"
mktemp -d "$PWD/gofs-XXXXXX"`)
	must(t, os.Chmod(m.cgroup, 0o755))
	cgroup, err := os.Open(m.cgroup)
	must(t, err)
	defer cgroup.Close()
	cmd := exec.Command("testdata/boot.sh", m.dir, m.name, strconv.Itoa(m.number), m.site.prepared, m.site.shared)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL,
		UseCgroupFD: true, CgroupFD: int(cgroup.Fd()),
		Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWNS | syscall.CLONE_NEWNET | syscall.CLONE_NEWUTS |
			syscall.CLONE_NEWIPC | syscall.CLONE_NEWCGROUP}
	plugged, err := cmd.StdinPipe()
	must(t, err)
	must(t, cmd.Start())
	m.init = cmd
	// Unclosed sockets keep the last boot's network alive, and it would refuse connections to this address.
	m.site.ip(t, fmt.Sprintf("link delete port%d 2>/dev/null || true", m.number))
	m.site.ip(t, fmt.Sprintf("link add port%d up master br0 type veth peer name eth0 address 02:00:00:00:00:%02[1]x "+
		"netns %d", m.number, cmd.Process.Pid))
	plugged.Close()
	m.await(t, "true")
	m.sh(t, "systemctl is-system-running --wait || { systemctl --failed; false; }")
}

// reboot shuts the machine down in the ordinary way, and boots it again.
func (m *machine) reboot(t *testing.T) {
	t.Helper()
	m.try("systemctl poweroff") // the shutdown may kill this very command
	m.awaitOff(t)
	m.boot(t)
	m.sh(t, `journalctl -b -1 _PID=1 >/run/last-boot
! grep -E 'ordering cycle|(gofs|mount).*timed out' /run/last-boot`)
}

// awaitOff waits until systemd has exited, which ends all of the machine's processes, and removes its cgroups.
func (m *machine) awaitOff(t *testing.T) {
	t.Helper()
	process := m.init.Process
	timeout := time.AfterFunc(patience, func() { process.Kill() })
	m.init.Wait()
	m.init = nil
	if !timeout.Stop() {
		t.Errorf("%s did not shut down", m.name)
	}
	var cgroups []string
	must(t, filepath.WalkDir(m.cgroup, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() {
			cgroups = append(cgroups, path)
		}
		return err
	}))
	for _, path := range slices.Backward(cgroups) {
		must(t, gofsd.Eventually(patience, func() error { return os.Remove(path) }))
	}
}

// try runs a shell script on the machine. Like a login session it gets a scope unit, whose processes systemd kills
// as soon as a shutdown begins.
func (m *machine) try(script string) (string, error) {
	if m.init == nil {
		return "", fmt.Errorf("%s is off", m.name)
	}
	pid := strconv.Itoa(m.init.Process.Pid)
	if name, _ := os.ReadFile("/proc/" + pid + "/comm"); string(name) != "systemd\n" {
		return "", fmt.Errorf("%s has not started systemd", m.name) // its root directory may still be the host's
	}
	return run(patience, "nsenter", "--all", "--target", pid,
		"env", "-i", "HOME=/root", "PATH=/usr/sbin:/usr/bin:/opt/kubernetes/bin",
		"systemd-run", "--scope", "--quiet", "--description=test", "sh", "-ec", script)
}

// sh runs a script that must succeed, and returns its output.
func (m *machine) sh(t *testing.T, script string) string {
	t.Helper()
	out, err := m.try(script)
	if err != nil {
		t.Fatalf("on %s: %v", m.name, err)
	}
	return out
}

// await repeats a script until it succeeds.
func (m *machine) await(t *testing.T, script string) {
	t.Helper()
	if err := gofsd.Eventually(patience, func() error { _, err := m.try(script); return err }); err != nil {
		t.Fatalf("on %s: %v", m.name, err)
	}
}

// slowLink limits what the machine sends to 20 Mbit/s until it reboots, so that a mount has a backlog at shutdown.
const slowLink = "tc qdisc add dev eth0 root tbf rate 20mbit burst 32k latency 100ms"

// checkNetworkMounts checks that the machine has count gofs mounts, and that systemd orders them all as network
// filesystems.
func (m *machine) checkNetworkMounts(t *testing.T, count int) {
	t.Helper()
	dirs := strings.Fields(m.sh(t, "findmnt -rno TARGET -t fuse.gofs,fuseblk.gofs || true"))
	if len(dirs) != count {
		t.Errorf("%s has the mounts %q, want %d", m.name, dirs, count)
	}
	for _, dir := range dirs {
		m.await(t, "systemctl is-active "+dir)
		order := m.sh(t, "systemctl show -p After -p Before "+dir)
		if !strings.Contains(order, "network-online.target") || strings.Contains(order, "local-fs.target") {
			t.Errorf("systemd takes %s for a local filesystem:\n%s", dir, order)
		}
	}
}
