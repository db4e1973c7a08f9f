// Package cluster tests gofs from outside. Daemons, bricks and mounts are processes of their own, and bricks are on XFS
// in loop devices. The tests check what programs see when some of these are killed, frozen or full.
//
// Each test has one node of tests/gofsd, on an address of its own.
package cluster

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/brickdiff"
	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/slowdisk"
)

var gofs string // the binary under test

func TestMain(m *testing.M) {
	slowdisk.ServeIfOrdered()
	if spec := os.Getenv(coherenceEnv); spec != "" {
		var w coherenceWorker
		if err := json.Unmarshal([]byte(spec), &w); err != nil {
			fmt.Println(err)
			os.Exit(1)
		}
		os.Exit(w.run())
	}
	flag.Parse()
	os.Exit(gofsd.Main(m, &gofs))
}

// A cluster is a daemon with one volume.
type cluster struct {
	*gofsd.Node
	vol    string
	disks  []string // mount points of the bricks' filesystems
	bricks []string
	layout layout
	mounts []*mounted
	// mountDefaults come before the options of each mount, and end with a comma. Unless a test changes them, they turn
	// write-back on whatever the kernel is, and have calls fail at once without a quorum, so that tests can see that.
	mountDefaults string
}

// layout is a volume's shape.
type layout struct {
	words  string // "replica 2 arbiter 1"
	bricks int
	data   func(i int) bool // brick i stores data; nil: all do
	set    int              // bricks per replica set, 0 or 1: none
	size   string           // of each disk
	heals  bool             // the heal daemon runs
	before func(c *cluster) // puts data on the bricks before there is a volume

	redundancy int      // of dispersed sets
	options    []string // keys and values for volume set
	// subtrees leaves a volume that begins with several sets its default placement. Otherwise every directory is spread
	// over all of them, since a test's few names would never cross sets.
	subtrees bool
}

// together returns the layout with subtrees.
func together(lay layout) layout {
	lay.subtrees = true
	return lay
}

var (
	arbiter     = layout{words: "replica 2 arbiter 1", bricks: 3, set: 3, data: func(i int) bool { return i%3 != 2 }}
	twoArbiters = layout{words: "replica 2 arbiter 1", bricks: 6, set: 3, data: func(i int) bool { return i%3 != 2 }}
	plain3      = layout{bricks: 3, set: 1}
	replica3    = layout{words: "replica 3", bricks: 3, set: 3}
)

var clusters atomic.Int32

// start makes disks, a daemon and a started volume "v".
func start(t *testing.T, lay layout) *cluster {
	t.Helper()
	f := gofsd.NewFixture(t)
	n := &gofsd.Node{Fixture: f, Home: f.Dir, CLI: gofs, Patience: time.Minute,
		Addr: fmt.Sprintf("127.%d.%d.1", 30+os.Getpid()%200, clusters.Add(1))}
	c := &cluster{Node: n, vol: "v", layout: lay, mountDefaults: "write-back=always,outage-timeout=0,"}
	t.Cleanup(c.remove)
	size := lay.size
	if size == "" {
		size = "2G"
	}
	for i := range lay.bricks {
		c.addDisk(i, size)
	}
	if lay.before != nil {
		lay.before(c)
	}
	c.Start()
	c.Must(append(append([]string{"volume", "create", c.vol}, strings.Fields(lay.words)...),
		append(c.brickNames(), "force")...)...)
	if lay.redundancy > 0 && !lay.heals {
		c.Must("volume", "heal", c.vol, "disable")
	} else if lay.set > 1 && !lay.heals {
		c.Must("volume", "set", c.vol, "cluster.self-heal-daemon", "off")
	}
	if lay.bricks > max(lay.set, 1) && !lay.subtrees {
		c.Must("volume", "set", c.vol, "cluster.subvols-per-directory", "100")
	}
	if lay.options != nil {
		c.Must(append([]string{"volume", "set", c.vol}, lay.options...)...)
	}
	c.Must("volume", "start", c.vol)
	return c
}

// addDisk makes an XFS filesystem in a file in memory, for brick i. It is formatted elsewhere and copied: tmpfs cannot
// zero a range, so mkfs.xfs would write all 64 MiB of the log there.
func (c *cluster) addDisk(i int, size string) {
	c.T.Helper()
	img := fmt.Sprintf("/dev/shm/%s-%d.img", filepath.Base(c.Dir), i)
	mnt := fmt.Sprintf("%s/d%d", c.Dir, i)
	c.Sh("truncate -s %s %s.new && mkfs.xfs -q %[2]s.new && cp --sparse=always %[2]s.new %s && rm %[2]s.new && "+
		"mkdir -p %[2]s && mount -o loop,noatime,discard %[3]s %[2]s", size, mnt, img)
	c.disks = append(c.disks, mnt)
	c.bricks = append(c.bricks, mnt+"/b")
}

func (c *cluster) brickNames() []string {
	var names []string
	for _, b := range c.bricks {
		names = append(names, c.Addr+":"+b)
	}
	return names
}

// remove ends everything.
func (c *cluster) remove() {
	c.ReportLogs()
	for _, m := range c.mounts {
		m.end()
	}
	c.End()
	for i, d := range c.disks {
		err := gofsd.Eventually(10*time.Second, func() error { return syscall.Unmount(d, 0) })
		if err != nil {
			c.T.Errorf("%s cannot be unmounted: %v", d, err)
			syscall.Unmount(d, syscall.MNT_DETACH)
		}
		os.Remove(fmt.Sprintf("/dev/shm/%s-%d.img", filepath.Base(c.Dir), i))
	}
	if mounts, _ := os.ReadFile("/proc/mounts"); strings.Contains(string(mounts), c.Dir+"/") {
		c.T.Errorf("something is still mounted below %s", c.Dir)
		return
	}
	c.Remove()
}

// ours reports whether pid runs the binary under test.
func ours(pid int) bool {
	exe, _ := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid))
	return exe == gofs
}

// alive is an error while pid runs.
func alive(pid int) error {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil || bytes.Contains(stat, []byte(") Z ")) {
		return nil
	}
	return fmt.Errorf("process %d still runs", pid)
}

// brick is a brick's row in the status table.
type brick struct {
	Path   string `json:"path"`
	Online bool   `json:"online"`
	Port   int    `json:"port"`
	Pid    int    `json:"pid"`
	Reason string `json:"reason"`
}

// status returns what "volume status" says of each brick.
func (c *cluster) status() []brick {
	c.T.Helper()
	var answer struct {
		Result struct {
			Volumes []struct {
				Bricks []brick `json:"bricks"`
			} `json:"volumes"`
		} `json:"result"`
	}
	out := c.Must("volume", "status", c.vol, "--json")
	if err := json.Unmarshal([]byte(out), &answer); err != nil || len(answer.Result.Volumes) != 1 {
		c.T.Fatalf("volume status --json: %v\n%s", err, out)
	}
	return answer.Result.Volumes[0].Bricks
}

// kill kills brick i and returns its process.
func (c *cluster) kill(i int) int {
	c.T.Helper()
	pid := c.pid(i)
	gofsd.Kill(pid)
	return pid
}

// pid returns the process of brick i, which must run.
func (c *cluster) pid(i int) int {
	c.T.Helper()
	b := c.status()[i]
	if !b.Online || !ours(b.Pid) {
		c.T.Fatalf("brick %d does not run: %+v", i, b)
	}
	return b.Pid
}

// hold kills bricks and keeps them down until release is called. Meanwhile the daemon is frozen, so that it does not
// start them again.
func (c *cluster) hold(is ...int) (release func()) {
	c.T.Helper()
	var pids []int
	for _, i := range is {
		pids = append(pids, c.pid(i))
	}
	c.Freeze()
	gofsd.Kill(pids...)
	return c.Thaw
}

// freezeHealer suspends the heal daemon until the test ends. Turning self-heal off is not the same: the daemon then
// still confirms bricks after a power failure, and completes interrupted renames.
func (c *cluster) freezeHealer() {
	c.T.Helper()
	pids := gofsd.Running(c.Dir + "/run/vols/heald/heald.pid")
	if len(pids) != 1 || !ours(pids[0]) {
		c.T.Fatalf("the heal daemon's processes: %v", pids)
	}
	syscall.Kill(pids[0], syscall.SIGSTOP)
	c.T.Cleanup(func() { syscall.Kill(pids[0], syscall.SIGCONT) })
}

// waitOnline waits until all bricks run.
func (c *cluster) waitOnline() {
	c.T.Helper()
	c.WaitFor(20*time.Second, func() error {
		for _, b := range c.status() {
			if !b.Online || !ours(b.Pid) {
				return fmt.Errorf("brick %s is not online", b.Path)
			}
		}
		return nil
	})
}

// mounted is one mount.
type mounted struct {
	c          *cluster
	dir        string
	opts       string
	network    string // the file of its network namespace; "" for the test's
	pid        int    // of the process that serves it
	supervisor int    // of the one that starts another if that dies
}

// mount mounts the volume (or what source says) once more.
func (c *cluster) mount(opts string) *mounted {
	c.T.Helper()
	return c.mountIn("", opts)
}

// mountIn is mount for a process in another network namespace.
func (c *cluster) mountIn(network, opts string) *mounted {
	c.T.Helper()
	m := &mounted{c: c, dir: fmt.Sprintf("%s/m%d", c.Dir, len(c.mounts)), opts: opts, network: network}
	if err := os.Mkdir(m.dir, 0o755); err != nil {
		c.T.Fatal(err)
	}
	c.mounts = append(c.mounts, m)
	m.attach("")
	return m
}

// attach mounts the volume, or a directory of it, at m.dir.
func (m *mounted) attach(subdir string) {
	m.c.T.Helper()
	opts := m.c.mountDefaults + "log-file=" + m.c.Dir + "/log/" + filepath.Base(m.dir) + ".log"
	if m.opts != "" {
		opts += "," + m.opts
	}
	cmd := exec.Command(gofs, "mount", "-o", opts, m.c.Addr+":/"+m.c.vol+subdir, m.dir)
	if m.network != "" {
		cmd = exec.Command("nsenter", append([]string{"--net=" + m.network}, cmd.Args...)...)
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		m.c.T.Fatalf("mount: %v: %s", err, out)
	}
	if err := m.findPid(); err != nil {
		m.c.T.Fatal(err)
	}
}

// findPid finds the two processes of the mount, or fails.
func (m *mounted) findPid() error {
	var pids []int
	all, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, f := range all {
		text, _ := os.ReadFile(f)
		args := strings.Split(strings.TrimRight(string(text), "\x00"), "\x00")
		if len(args) > 2 && args[0] == gofs && args[1] == "mount" && args[len(args)-1] == m.dir {
			var pid int
			fmt.Sscanf(f, "/proc/%d/", &pid)
			pids = append(pids, pid)
		}
	}
	for _, pid := range pids {
		if p := parent(pid); slices.Contains(pids, p) {
			m.pid, m.supervisor = pid, p
			return nil
		}
	}
	return fmt.Errorf("no process serves %s", m.dir)
}

// parent returns the parent of a process, 0 if it is gone.
func parent(pid int) (ppid int) {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if _, rest, ok := bytes.Cut(stat, []byte(") ")); ok {
		var state string
		fmt.Sscan(string(rest), &state, &ppid)
	}
	return ppid
}

// kill ends both processes of the mount, as the end of its machine would.
func (m *mounted) kill() {
	syscall.Kill(m.supervisor, syscall.SIGKILL)
	syscall.Kill(m.pid, syscall.SIGKILL)
}

// umount unmounts with the command umount and waits until the process is gone.
func (m *mounted) umount() {
	m.c.T.Helper()
	m.c.Sh("umount %s", m.dir)
	m.c.WaitFor(60*time.Second, func() error { return alive(m.pid) })
}

func (m *mounted) remount() {
	m.c.T.Helper()
	m.umount()
	m.attach("")
}

// end removes the mount, whatever state it is in.
func (m *mounted) end() {
	if m.pid != 0 && ours(m.pid) {
		if err := syscall.Unmount(m.dir, syscall.MNT_FORCE); err != nil { // the bricks may be gone for good
			m.kill()
		}
		gofsd.Eventually(5*time.Second, func() error { return alive(m.pid) })
		if ours(m.pid) {
			m.kill()
		}
	}
	syscall.Unmount(m.dir, syscall.MNT_DETACH)
}

func (m *mounted) path(name string) string { return filepath.Join(m.dir, name) }

// pending returns the marks of a file on brick i that blame brick j of its set.
func (c *cluster) pending(i, j int, name string) brickdiff.Marks {
	return brickdiff.ReadMarks(filepath.Join(c.bricks[i], name), fmt.Sprintf("trusted.afr.%s-client-%d", c.vol, j))
}

func (c *cluster) dirty(i int, name string) brickdiff.Marks {
	return brickdiff.ReadMarks(filepath.Join(c.bricks[i], name), "trusted.afr.dirty")
}

// checkClean checks a volume that nothing happened to: the copies are equal, and there
// are no marks and nothing in the indices.
func (c *cluster) checkClean() {
	c.T.Helper()
	err := gofsd.Eventually(8*time.Second, c.unclean)
	if err != nil {
		c.T.Errorf("after all that, without faults: %v", err)
	}
}

// unclean returns an error if the copies differ or there are marks.
func (c *cluster) unclean() error {
	var errs []error
	for set := range slices.Chunk(c.copies(), max(c.layout.set, 1)) {
		errs = append(errs, brickdiff.Differ(set, false))
	}
	return errors.Join(errs...)
}

// copies are the bricks.
func (c *cluster) copies() (out []brickdiff.Brick) {
	for i, dir := range c.bricks {
		out = append(out, brickdiff.Brick{Dir: dir, Arbiter: c.layout.data != nil && !c.layout.data(i)})
	}
	return out
}

// sameData compares the contents of the copies on the data bricks.
func (c *cluster) sameData(rel string) {
	c.T.Helper()
	var first []byte
	var from int = -1
	for i, b := range c.bricks {
		if c.layout.data != nil && !c.layout.data(i) {
			continue
		}
		data, err := os.ReadFile(filepath.Join(b, rel))
		if err != nil {
			c.T.Error(err)
		} else if from < 0 {
			first, from = data, i
		} else if !bytes.Equal(first, data) {
			c.T.Errorf("%s differs on bricks %d and %d", rel, from, i)
		}
	}
}
