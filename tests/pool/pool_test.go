// Package pool tests pools of several daemons from outside: processes in network
// namespaces of their own, one per node and one for a client, on a bridge in another.
//
// Each test makes its own namespaces and removes them. Its servers are nodes of tests/gofsd.
package pool

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/slowdisk"
)

var gofs string // the binary under test

func TestMain(m *testing.M) {
	slowdisk.ServeIfOrdered()
	if settings := os.Getenv(programsVariable); settings != "" {
		os.Exit(runPrograms(settings))
	}
	os.Exit(gofsd.Main(m, &gofs))
}

// A pool is some nodes that can be cut from each other, with a client.
type pool struct {
	*gofsd.Fixture
	name  string // of the namespaces
	net   network
	nodes []*node
	mnt   string // mount point of the client, once mounted
	open  bool   // auth.allow lets the client in
	// program is the binary of the machines that join from now on.
	program    string
	buildFlags []string // with which it was built, as further releases have to be
}

// A node is a machine: a namespace with an address, a daemon and its bricks.
type node struct {
	*gofsd.Node
	p      *pool
	number int
}

var pools atomic.Int32

// A network is how the nodes of a pool are numbered.
type network struct {
	addr string // of a node, by its number
	rest string // what "ip addr add" wants behind an address
	all  bool   // daemons listen on all addresses, as they do unless told otherwise
}

var (
	ipv4 = network{addr: "10.99.0.%d", rest: "/24"}
	ipv6 = network{addr: "fd00:99::%d", rest: "/64 nodad"} // at once, without asking around who else has it
)

// newPool makes n nodes, whose daemons are alone, and a client.
func newPool(t *testing.T, n int) *pool {
	t.Helper()
	return newPoolIn(t, ipv4, n)
}

// newPoolIn is newPool in a certain network.
func newPoolIn(t *testing.T, in network, n int) *pool {
	t.Helper()
	p := &pool{Fixture: gofsd.NewFixture(t), net: in, program: gofs,
		name: fmt.Sprintf("gofs%d-%d", os.Getpid(), pools.Add(1))}
	t.Cleanup(p.remove)
	p.Sh("ip netns add %s-sw && ip -n %[1]s-sw link add sw0 type bridge && ip -n %[1]s-sw link set sw0 up", p.name)
	for i := range n {
		p.nodes = append(p.nodes, p.join(i+1))
	}
	p.join(100)
	for _, n := range p.nodes {
		n.Start()
	}
	return p
}

// newNode describes a machine of the pool.
func (p *pool) newNode(number int) *node {
	return &node{p: p, number: number, Node: &gofsd.Node{Fixture: p.Fixture, CLI: gofs, Program: p.program,
		Home: filepath.Join(p.Dir, strconv.Itoa(number)), Addr: fmt.Sprintf(p.net.addr, number), ListenAll: p.net.all,
		Namespace: fmt.Sprintf("%s-%d", p.name, number)}}
}

// join makes a namespace with an address on the bridge.
func (p *pool) join(number int) *node {
	p.T.Helper()
	n := p.newNode(number)
	p.Sh("ip netns add %[1]s && ip -n %[1]s link set lo up && ip -n %[1]s link add eth0 type veth peer name v%[2]d "+
		"netns %[3]s-sw && ip -n %[3]s-sw link set v%[2]d master sw0 up && ip -n %[1]s addr add %[4]s%[5]s dev eth0 "+
		"&& ip -n %[1]s link set eth0 up",
		n.Namespace, number, p.name, n.Addr, p.net.rest)
	p.Sh("mkdir -p %s %s && mount -t tmpfs -o mode=755 run %[2]s", n.Path("bricks"), n.Path("run")) // like /run
	return n
}

// switchOffClient kills the processes of the client machine, and removes its dead mount.
func (p *pool) switchOffClient() {
	// A thread of the test itself may have entered the namespace.
	p.Sh("ip netns pids %s-100 | grep -vx $PPID | xargs -r kill -9; umount -lc %s; true", p.name, p.mnt)
}

// remove ends everything.
func (p *pool) remove() {
	p.ReportLogs()
	if p.mnt != "" {
		p.switchOffClient()
	}
	for _, n := range p.nodes {
		n.End()
	}
	spaces, _ := exec.Command("ip", "netns", "list").Output()
	for line := range strings.Lines(string(spaces)) {
		if name, _, _ := strings.Cut(strings.TrimSpace(line), " "); strings.HasPrefix(name, p.name+"-") {
			exec.Command("ip", "netns", "del", name).Run()
		}
	}
	runDirs, _ := filepath.Glob(p.Dir + "/*/run")
	for _, dir := range runDirs {
		syscall.Unmount(dir, syscall.MNT_DETACH)
	}
	p.Remove()
}

// tail returns the last lines of a file.
func tail(path string) string {
	text, _ := os.ReadFile(path)
	lines := strings.Split(string(text), "\n")
	return strings.Join(lines[max(0, len(lines)-25):], "\n")
}

// cut drops what the daemon of n sends to others, and the answers to what they send;
// bricks and mounts go on.
func (n *node) cut() { n.rules("add") }

// uncut undoes cut.
func (n *node) uncut() { n.rules("del") }

func (n *node) rules(verb string) {
	n.p.T.Helper()
	n.p.Sh("for p in tcp udp; do for d in sport dport; do ip -n %s rule %s ipproto $p $d 24007 blackhole; done; done",
		n.Namespace, verb)
}

// Try trims the output, which these tests mostly compare as a value.
func (n *node) Try(args ...string) (string, error) {
	out, err := n.Node.Try(args...)
	return strings.TrimSpace(out), err
}

// Must trims the output too.
func (n *node) Must(args ...string) string {
	n.T.Helper()
	return strings.TrimSpace(n.Node.Must(args...))
}

// eventually asks ok, which returns what is wrong, until it returns "".
func (p *pool) eventually(limit time.Duration, ok func() string) {
	p.T.Helper()
	p.WaitFor(limit, func() error {
		if wrong := ok(); wrong != "" {
			return errors.New(wrong)
		}
		return nil
	})
}

// probeAll makes the nodes one pool.
func (p *pool) probeAll() {
	p.T.Helper()
	for _, n := range p.nodes[1:] {
		p.nodes[0].Must("peer", "probe", n.Addr)
		n.Try("peer", "confirm") // which an earlier release lacks
	}
	p.connected()
}

// connected waits until every node says that all are connected.
func (p *pool) connected() {
	p.T.Helper()
	for _, n := range p.nodes {
		p.eventually(30*time.Second, func() string {
			out, err := n.Try("pool", "list")
			if err != nil || strings.Count(out, "\tConnected") != len(p.nodes) {
				return fmt.Sprintf("node %d: %v\n%s", n.number, err, out)
			}
			return ""
		})
	}
}

// create makes and starts replica 2 arbiter 1 on the first three nodes.
func (p *pool) create(vol string) {
	p.T.Helper()
	p.createAs(vol, "replica 2 arbiter 1")
}

// createAs is create for any kind of volume with three bricks.
func (p *pool) createAs(vol, kind string) {
	p.T.Helper()
	args := append([]string{"volume", "create", vol}, strings.Fields(kind)...)
	for _, n := range p.nodes[:3] {
		args = append(args, n.Addr+":"+n.Path("bricks/"+vol))
	}
	p.nodes[0].Must(append(args, "force")...)
	p.nodes[1].Must("volume", "start", vol)
}

// mount mounts a volume at the client.
func (p *pool) mount(vol string) {
	p.T.Helper()
	p.mountFrom(p.nodes[0].Addr + "," + p.nodes[1].Addr + "," + p.nodes[2].Addr + ":/" + vol)
}

// invite invites the client at the first node, and returns the option to mount with. grant is what it may use.
func (p *pool) invite(grant ...string) string {
	p.T.Helper()
	line := strings.Fields(p.nodes[0].Must(append([]string{"client", "invite", "laptop"}, grant...)...))
	return "," + line[slices.Index(line, "-o")+1]
}

// mountFrom mounts what source says at the client. That is invited first, unless it was, or comes in by its address.
func (p *pool) mountFrom(source string) {
	p.T.Helper()
	options := ""
	if _, err := os.Stat(p.Dir + "/credential"); err != nil && !p.open {
		options = p.invite()
	}
	p.mountWith(source, options)
}

func (p *pool) mountWith(source, options string) {
	p.T.Helper()
	if out, err := p.tryMount(source, options); err != nil {
		p.T.Fatalf("mount: %v\n%s", err, out)
	}
}

func (p *pool) tryMount(source, options string) (string, error) {
	p.T.Helper()
	p.mnt = filepath.Join(p.Dir, "mnt")
	os.Mkdir(p.mnt, 0o755)
	helper := filepath.Join(p.Dir, "mount.gofs")
	os.Symlink(gofs, helper)
	out, err := gofsd.In(p.T.Context(), p.name+"-100", helper, source, p.mnt, "-o",
		"log-file="+p.Dir+"/mnt.log,credential="+p.Dir+"/credential"+options).CombinedOutput()
	return string(out), err
}

// leader is the node that leads, as node n sees it; nil if there is none.
func (n *node) leader() *node {
	out, err := n.Try("--json", "pool", "list")
	var r struct {
		Result []struct {
			Hostname string
			Leader   bool
		}
	}
	if err != nil || json.Unmarshal([]byte(out), &r) != nil {
		return nil
	}
	for _, peer := range r.Result {
		for _, m := range n.p.nodes {
			if peer.Leader && peer.Hostname == m.Addr {
				return m
			}
		}
	}
	return nil
}

func TestThreeServersAndAClient(t *testing.T) {
	p := newPool(t, 3)
	p.probeAll()
	p.create("vol")
	p.mount("vol")
	if err := os.WriteFile(p.mnt+"/gluster.txt", []byte("GlusterFS ist cool\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	for i, want := range []string{"GlusterFS ist cool\n", "GlusterFS ist cool\n", ""} {
		p.nodes[i].getsCopy("gluster.txt", want)
	}
	p.nodes[2].showsBricks(3)
}

// getsCopy waits until the node's brick of vol has a file. A write may be buffered, and a new mount begins with a
// quorum of the bricks.
func (n *node) getsCopy(name, want string) {
	n.p.T.Helper()
	n.p.eventually(time.Minute, func() string {
		if text, err := os.ReadFile(n.Path("bricks/vol/" + name)); err != nil || string(text) != want {
			return fmt.Sprintf("%s on node %d: %q, %v; want %q", name, n.number, text, err, want)
		}
		return ""
	})
}

// showsBricks waits until the node's status shows so many bricks as online: a status leaves
// out nodes that do not answer at once, which on a busy machine may be any.
func (n *node) showsBricks(want int) {
	n.p.T.Helper()
	n.p.eventually(10*time.Second, func() string {
		if status := n.Must("volume", "status", "vol"); running(status) != want {
			return fmt.Sprintf("status at node %d:\n%s", n.number, status)
		}
		return ""
	})
}

// TestOptionsReachTheMount: an option set anywhere reaches running mounts, also after the
// server that the mount watched has died.
func TestOptionsReachTheMount(t *testing.T) {
	p := newPool(t, 3)
	p.probeAll()
	p.create("vol")
	p.mount("vol")
	write := func() error { return os.WriteFile(p.mnt+"/f", []byte("x"), 0o644) }
	if err := write(); err != nil {
		t.Fatal(err)
	}
	for _, how := range []string{"all servers are there", "the first is killed", "the second is frozen"} {
		switch how[4:9] {
		case "first":
			p.nodes[0].KillDaemon()
		case "secon":
			p.nodes[0].Start()
			p.connected()
			p.nodes[1].Freeze()
		}
		for _, value := range []string{"on", "off"} {
			p.nodes[2].Must("volume", "set", "vol", "features.read-only", value)
			p.eventually(10*time.Second, func() string {
				if err := write(); (err == nil) != (value == "off") {
					return fmt.Sprintf("with features.read-only %s a write gives %v; %s", value, err, how)
				}
				return ""
			})
		}
	}
}

// TestLeaderDiesDuringStart: whoever was told that a volume is started is right, whatever
// happens to the node that decided it.
func TestLeaderDiesDuringStart(t *testing.T) {
	p := newPool(t, 3)
	p.probeAll()
	for round, pause := range []time.Duration{0, 5 * time.Millisecond, 20 * time.Millisecond, 60 * time.Millisecond,
		150 * time.Millisecond} {
		vol := fmt.Sprintf("v%d", round)
		args := []string{"volume", "create", vol, "replica", "3"}
		for _, n := range p.nodes {
			args = append(args, n.Addr+":"+n.Path("bricks/"+vol))
		}
		p.nodes[0].Must(append(args, "force")...)
		var leader *node
		p.eventually(10*time.Second, func() string {
			if leader = p.nodes[0].leader(); leader == nil {
				return "no leader"
			}
			return ""
		})
		other := p.nodes[leader.number%3]
		var out string
		var err error
		done := make(chan struct{})
		go func() {
			defer close(done)
			out, err = other.Try("volume", "start", vol)
		}()
		time.Sleep(pause)
		leader.KillDaemon()
		<-done
		if err != nil {
			t.Errorf("start with the leader killed after %v: %v %s", pause, err, out)
		}
		leader.Start()
		p.eventually(20*time.Second, func() string {
			for _, n := range p.nodes {
				if status, err := n.Try("volume", "status", vol); err != nil || running(status) != 3 {
					return fmt.Sprintf("leader killed after %v; at node %d: %v\n%s", pause, n.number, err, status)
				}
			}
			return ""
		})
	}
}

// running counts the bricks that a status shows as online.
func running(status string) (n int) {
	for line := range strings.Lines(status) {
		// A long name is on a line of its own, before its columns.
		if !strings.HasPrefix(line, "Self-heal") && strings.Contains(line, " Y ") {
			n++
		}
	}
	return n
}
