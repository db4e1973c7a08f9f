package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// A system is what is measured: something that shows a directory.
type system interface {
	name() string
	start(d *disks) error
	dir() string    // where programs work
	remount() error // forget everything that a client may have cached
	// second mounts the same files for another client.
	second() (dir string, err error)
	// mountFrom has the next mounts made in a network namespace; "": in this one.
	mountFrom(namespace string)
	commands() []string // names of its processes, for the use of CPU and memory
	stop()
}

// A mountable system has volumes that any number of clients can mount. Its own volume is named v.
type mountable interface {
	system
	mount(volume, dir string) error
}

const (
	work    = "/run/gofs-bench"
	address = "10.99.0.1" // exists only in this network namespace
)

func sh(format string, args ...any) error {
	line := fmt.Sprintf(format, args...)
	out, err := exec.Command("bash", "-c", line).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %v\n%s", line, err, out)
	}
	return nil
}

// privateDirs are where the systems write outside work. A run has empty ones of its own.
const privateDirs = "/var/lib/glusterd /var/log/glusterfs /var/lib/gofs /var/log/gofs"

// isolate prepares the namespaces: private mounts, an address, room in memory.
func isolate() error {
	return sh(`set -e
mount --make-rprivate /
mount -t proc proc /proc
mount -t tmpfs -o mode=755 tmpfs /run
mkdir -p %[1]s /run/gluster /run/lock
mount -t tmpfs -o mode=755,size=16G tmpfs %[1]s
hostname benchhost
ip link set lo up
ip addr add %[2]s/32 dev lo
for d in %[3]s; do mkdir -p $d; mount -t tmpfs tmpfs $d; done
mkdir -p %[1]s/mnt`, work, address, privateDirs)
}

// writeBack is the mode that a mount has by default under systemd, which does not run in our namespaces.
const writeBack = "performance.write-back always"

func newSystem(name, bin string) (system, error) {
	switch name {
	case "xfs":
		return &bare{}, nil
	case "ceph":
		return &ceph{}, nil
	case "moosefs":
		return &moosefs{}, nil
	case "gluster", "tuned":
		return &gluster{tuned: name == "tuned"}, nil
	case "gofs":
		return &gofsSystem{bin: bin, options: writeBack}, nil
	case "never":
		return &gofsSystem{bin: bin, variant: name, options: "performance.write-back never"}, nil
	case "unchecked":
		return &gofsSystem{bin: bin, variant: name, options: writeBack + " features.bitrot off"}, nil
	case "gateway":
		return &gofsSystem{bin: bin, variant: name, options: "gluster-clients on auth.allow '*'"}, nil
	case "plain", "tls":
		return &overTCP{gofsSystem: gofsSystem{bin: bin, options: writeBack}, encrypted: name == "tls"}, nil
	}
	return nil, fmt.Errorf("no such system: %s", name)
}

// checkInstalled makes sure before a run that a system's programs are there.
func checkInstalled(s system) error {
	if _, ok := s.(*gofsSystem); ok || s.name() == "plain" || s.name() == "tls" {
		return nil
	}
	for _, program := range s.commands() {
		if _, err := exec.LookPath(program); err != nil {
			return fmt.Errorf("%s cannot be measured, because %s is not installed. Run dist/deps.sh bench, or %s",
				s.name(), program, leaveOut)
		}
	}
	return nil
}

const leaveOut = "name the other systems with -systems, which leaves the documents unchanged"

// withSystem sets a system up from nothing, calls use, and takes it down.
func withSystem(s system, l layout, use func(*disks) error) error {
	d, err := makeDisks(l)
	if err != nil {
		return err
	}
	defer d.remove()
	defer s.stop()
	sh("rm -f %s/*.log", work)
	if err := s.start(d); err != nil {
		logs, _ := exec.Command("sh", "-c", "tail -n 20 "+work+"/*.log").Output()
		return fmt.Errorf("it did not start: %w\nIts servers said:\n%s\nFix that, or %s", err, logs, leaveOut)
	}
	if err := use(d); err != nil {
		logs, _ := exec.Command("sh", "-c", "tail -n 5 "+work+"/*.log").Output()
		return fmt.Errorf("%w\nIts logs end with:\n%s", err, logs)
	}
	return nil
}

// bare is the disk itself.
type bare struct{ d *disks }

func (b *bare) name() string         { return "xfs" }
func (b *bare) start(d *disks) error { b.d, d.copies = d, 1; return nil }
func (b *bare) dir() string          { return b.d.mounts[0] }
func (b *bare) commands() []string   { return nil }
func (b *bare) stop()                {}
func (b *bare) mountFrom(string)     {}

func (b *bare) second() (string, error) { return b.dir(), nil }

func (b *bare) remount() error { return cmp.Or(sh("umount %s", b.dir()), b.d.mount(0)) }

// server is a process that a system runs in the foreground.
type server struct{ cmd *exec.Cmd }

func startServer(log string, args ...string) (*server, error) {
	f, err := os.OpenFile(filepath.Join(work, log), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stdout, cmd.Stderr = f, f
	return &server{cmd}, cmd.Start()
}

func (s *server) stop() {
	if s != nil && s.cmd.Process != nil {
		s.cmd.Process.Signal(syscall.SIGTERM)
		s.cmd.Wait()
	}
}

// discard kills the processes of a system whose data is of no further use. That is seconds quicker than stopping it.
func discard(commands []string, servers ...*server) {
	endAll(commands, syscall.SIGKILL)
	for _, s := range servers {
		s.stop()
	}
}

// eventually runs a command until it succeeds.
func eventually(format string, args ...any) error {
	var err error
	for range 200 {
		if err = sh(format, args...); err == nil {
			return nil
		}
		time.Sleep(100 * time.Millisecond)
	}
	return err
}

// A client mounts volumes.
type client struct{ namespace string }

func (c *client) mountFrom(namespace string) { c.namespace = namespace }

// in returns how a command begins that runs in the client's network namespace.
func (c *client) in() string {
	if c.namespace == "" {
		return ""
	}
	return "nsenter --net=/run/netns/" + c.namespace + " "
}

// remount replaces the mount of the system's volume by a new one.
func remount(s mountable) error {
	if err := eventually("umount %s", s.dir()); err != nil {
		return err
	}
	return s.mount("v", s.dir())
}

// secondMount mounts the system's volume once more.
func secondMount(s mountable) (string, error) {
	dir := s.dir() + "2"
	if err := sh("mkdir -p %[1]s; ! mountpoint -q %[1]s || umount %[1]s", dir); err != nil {
		return "", err
	}
	return dir, s.mount("v", dir)
}

// tuning are the options of GlusterFS's groups metadata-cache and nl-cache.
const tuning = "features.cache-invalidation on features.cache-invalidation-timeout 600 performance.stat-prefetch on " +
	"performance.cache-invalidation on performance.md-cache-timeout 600 network.inode-lru-limit 200000 " +
	"performance.nl-cache on performance.nl-cache-timeout 600"

type gluster struct {
	client
	tuned  bool // its groups of options for small files are on
	daemon *server
}

func (g *gluster) name() string {
	if g.tuned {
		return "tuned"
	}
	return "gluster"
}
func (g *gluster) second() (string, error) { return secondMount(g) }
func (g *gluster) dir() string             { return work + "/mnt" }
func (g *gluster) commands() []string      { return []string{"glusterd", "glusterfsd", "glusterfs"} }
func (g *gluster) cli() string             { return "gluster --mode=script" }
func (g *gluster) healer() []string        { return []string{"--process-name", "glustershd"} }
func (g *gluster) mover() []string         { return []string{"--process-name", "rebalance"} }

func (g *gluster) start(d *disks) (err error) {
	if err := sh("rm -rf /var/lib/glusterd/* /run/gluster/*"); err != nil {
		return err
	}
	if g.daemon, err = startServer("glusterd.log", "glusterd", "-N"); err != nil {
		return err
	}
	if err := eventually("gluster --mode=script pool list"); err != nil {
		return err
	}
	if err := sh("%s volume create v %s force && %[1]s volume start v", g.cli(), d.bricks()); err != nil {
		return err
	}
	if err := g.configure("v"); err != nil {
		return err
	}
	return g.mount("v", g.dir())
}

func (g *gluster) configure(volume string) error {
	if !g.tuned {
		return nil
	}
	return sh("%s volume set %s %s", g.cli(), volume, tuning)
}

func (g *gluster) mount(volume, dir string) error {
	return eventually("%smount -t glusterfs %s:/%s %s && stat %[4]s >/dev/null", g.in(), address, volume, dir)
}

func (g *gluster) remount() error { return remount(g) }

func (g *gluster) stop() {
	sh("umount -l %s2; umount -l %[1]s", g.dir())
	discard(g.commands(), g.daemon)
}

type gofsSystem struct {
	client
	bin     string
	variant string // its name in the results; "": gofs
	options string // for volume set; "": the defaults
	daemon  *server
}

func (g *gofsSystem) name() string { return cmp.Or(g.variant, "gofs") }

func (g *gofsSystem) dir() string        { return work + "/mnt" }
func (g *gofsSystem) commands() []string { return []string{filepath.Base(g.bin), "mount.gofs"} }
func (g *gofsSystem) cli() string {
	return g.bin + " --remote-host=" + address + " --mode=script"
}
func (g *gofsSystem) healer() []string { return []string{"heald"} }
func (g *gofsSystem) mover() []string  { return []string{"rebalance"} }

func (g *gofsSystem) second() (string, error) { return secondMount(g) }

func (g *gofsSystem) start(d *disks) (err error) {
	if err := sh("rm -rf %s/gofs-state; mkdir -p %[1]s/gofs-state", work); err != nil {
		return err
	}
	g.daemon, err = startServer("gofsd.log", g.bin, "daemon", "--address", address,
		"--workdir", work+"/gofs-state", "--rundir", work+"/gofs-run", "--logdir", work+"/gofs-log")
	if err != nil {
		return err
	}
	cli := g.cli()
	if err := eventually("%s pool list", cli); err != nil {
		return err
	}
	if err := sh("%s volume create v %s force && %[1]s volume start v", cli, d.bricks()); err != nil {
		return err
	}
	if err := g.configure("v"); err != nil {
		return err
	}
	return g.mount("v", g.dir())
}

func (g *gofsSystem) configure(volume string) error {
	if g.options == "" {
		return nil
	}
	return sh("%s volume set %s %s", g.cli(), volume, g.options)
}

func (g *gofsSystem) mount(volume, dir string) error {
	if g.variant == "gateway" {
		return (&gluster{client: g.client}).mount(volume, dir)
	}
	invite := ""
	if g.namespace != "" {
		invite = fmt.Sprintf("-o $(%s client invite bench | grep -o 'invite=[^ ]*')", g.cli())
	}
	return eventually("%s%s mount %s %s:/%s %s && stat %[6]s >/dev/null", g.in(), g.bin, invite, address, volume, dir)
}

func (g *gofsSystem) remount() error { return remount(g) }

// checkMode makes sure that the time of a mount with write-back includes sending what it has buffered. syncfs reaches
// only mounts of the type fuseblk.
func (g *gofsSystem) checkMode() error {
	if strings.Contains(g.options, writeBack) && sh("findmnt -t fuseblk.gofs %s", g.dir()) != nil {
		return errors.New("the mount has no full sync, so buffered changes would not be timed; " +
			"see docs/reference/durability.md")
	}
	return nil
}

func (g *gofsSystem) stop() {
	sh("umount -l %s2; umount -l %[1]s", g.dir())
	sh("%s --remote-host=%s --mode=script volume stop v force", g.bin, address)
	g.daemon.stop()
	endAll(g.commands(), syscall.SIGTERM, syscall.SIGKILL)
}

// endAll ends what is left of a system, trying each signal for three seconds. All processes seen here are in the pid
// namespace that this program made.
func endAll(names []string, signals ...syscall.Signal) {
	for _, sig := range signals {
		for range 30 {
			pids := running(names)
			if len(pids) == 0 {
				return
			}
			for _, p := range pids {
				syscall.Kill(p, sig)
			}
			time.Sleep(100 * time.Millisecond)
		}
	}
}

// running is pidsOf without the zombies. This program is the parent of all orphans, and leaves them so that the
// processor time that they have used still counts.
func running(names []string) []int {
	return slices.DeleteFunc(pidsOf(names), func(pid int) bool {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		return err != nil || strings.Contains(string(status), "State:\tZ") &&
			strings.Contains(string(status), "Threads:\t1\n")
	})
}

func pidsOf(names []string) []int {
	var out []int
	entries, _ := os.ReadDir("/proc")
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil || pid == os.Getpid() {
			continue
		}
		comm, _ := os.ReadFile(filepath.Join("/proc", e.Name(), "comm"))
		for _, n := range names {
			if strings.TrimSpace(string(comm)) == n {
				out = append(out, pid)
			}
		}
	}
	return out
}

// usage returns the CPU seconds used and MiB resident of all processes so named.
func usage(names []string) (cpu, rss float64) {
	for _, pid := range pidsOf(names) {
		c, r := usageOf(pid)
		cpu, rss = cpu+c, rss+r
	}
	return cpu, rss
}

// usageOf is usage of one process, 0 if it is gone.
func usageOf(pid int) (cpu, rss float64) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, 0
	}
	f := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+2:]))
	if len(f) < 22 {
		return 0, 0
	}
	user, _ := strconv.ParseFloat(f[11], 64)
	system, _ := strconv.ParseFloat(f[12], 64)
	pages, _ := strconv.ParseFloat(f[21], 64)
	return (user + system) / 100, pages * float64(os.Getpagesize()) / (1 << 20)
}
