package pool

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/tests/delay"
	"github.com/gofs/gofs/tests/gofsd"
)

// A hazard is something that the nemesis of the promise test can do.
type hazard struct {
	name   string
	hits   target
	effect effect
	// lasts is how long the fault stays at least. The long ones outlast delegations, and the longest locks too.
	lasts time.Duration
	// begin causes the fault on server or client i, and returns the function that ends it, or nil.
	begin func(t *trial, i int) (end func())
}

type target int

const (
	hitsServer target = iota
	hitsClient
	hitsPool
)

// count returns how many there are to choose from.
func (t target) count() int { return [...]int{3, 2, 1}[t] }

// An effect is what a fault does to a server's data. Each includes the one before it.
type effect int

const (
	answersLate effect = iota // which excuses nothing
	keepsData                 // but may not serve it
	dropsUnsynced
	destroysData
)

func hazards() []*hazard {
	const short, long, beyondPause = 3 * time.Second, 25 * time.Second, 55 * time.Second
	return []*hazard{
		{"slow-server", hitsServer, answersLate, 10 * time.Second, (*trial).slowServer},
		{"jump-server", hitsServer, answersLate, 10 * time.Second, (*trial).jumpServer},
		{"stop", hitsServer, keepsData, short, (*trial).stopServer},
		{"cut-server", hitsServer, keepsData, 10 * time.Second, (*trial).cutServer},
		{"kill-bricks", hitsServer, keepsData, 0, (*trial).killBricks},
		{"freeze-server", hitsServer, keepsData, 10 * time.Second, (*trial).freezeServer},
		{"hung-disk", hitsServer, keepsData, 15 * time.Second, (*trial).hangDisk},
		{"full", hitsServer, keepsData, 6 * time.Second, (*trial).fillDisk},
		{"power", hitsServer, dropsUnsynced, short, (*trial).cutPower},
		{"system-disk", hitsServer, dropsUnsynced, short, (*trial).loseSystemDisk},
		{"dead-disk", hitsServer, dropsUnsynced, 10 * time.Second, (*trial).unplugDisk},
		{"lost-disk", hitsServer, destroysData, 10 * time.Second, (*trial).loseDisk},
		{"rot", hitsServer, destroysData, short, (*trial).rot},
		{"cut-client", hitsClient, keepsData, long, (*trial).cutClient},
		{"long-cut", hitsClient, keepsData, beyondPause, (*trial).cutClient},
		{"freeze-client", hitsClient, keepsData, long, (*trial).freezeClient},
		{"kill-mount", hitsClient, keepsData, 0, (*trial).killMount},
		{"crash-client", hitsClient, keepsData, short, (*trial).crashClient},
		{"upgrade-mount", hitsClient, answersLate, 0, (*trial).upgradeMount},
		{"jump-client", hitsClient, answersLate, 10 * time.Second, (*trial).jumpClient},
		{"scatter", hitsClient, answersLate, 0, (*trial).scatter},
		{"upgrade", hitsPool, keepsData, 0, (*trial).upgrade},
		{"stranger", hitsPool, keepsData, short, (*trial).stranger},
		{"snapshot", hitsPool, keepsData, 0, (*trial).takeSnapshot},
		{"grow", hitsPool, keepsData, short, (*trial).grow},
		{"move", hitsPool, keepsData, 10 * time.Second, (*trial).keepMoving},
		{"split", hitsPool, keepsData, 0, (*trial).split},
		{"size", hitsPool, keepsData, 0, (*trial).giveSize},
		{"heal-full", hitsPool, keepsData, short, (*trial).healFull},
		{"set-option", hitsPool, keepsData, 0, (*trial).setOption},
		{"freeze-set", hitsPool, keepsData, 12 * time.Second, (*trial).freezeSet},
	}
}

// signalAll sends a signal to every process of a machine.
func (p *pool) signalAll(n *node, signal string) {
	p.Sh("ip netns pids %s | grep -vx $PPID | xargs -r kill -%s; true", n.Namespace, signal)
}

// powerOff ends all processes of a machine. What they have left in their sockets is never delivered.
func (p *pool) powerOff(n *node) {
	p.link(n, "down")
	p.signalAll(n, "KILL")
	n.KillDaemon()
	p.Sh("nsenter --net=/run/netns/%s ss -Kt state connected; true", n.Namespace)
}

func (t *trial) stopServer(i int) func() {
	n := t.nodes[i]
	if t.plan.has("gluster") { // in systemd's order, since the daemon has to send the gateway's clients away
		n.Stop()
	}
	t.signalAll(n, "TERM")
	t.unmountDisk(n)
	t.signalAll(n, "KILL")
	n.KillDaemon()
	return func() { t.mountDisk(n); n.Start() }
}

func (t *trial) cutServer(i int) func() {
	t.link(t.nodes[i], "down")
	return func() { t.link(t.nodes[i], "up") }
}

// lateBy is how long a packet takes to a slow server.
const lateBy = 40 * time.Millisecond

// slowServer diverts the packets that arrive at a server through a tunnel, which hands them back late. So its bricks
// lag behind the others, and may still get the requests of a client that has died.
func (t *trial) slowServer(i int) func() {
	ns := t.nodes[i].Namespace
	var tunnel *os.File
	if err := inside(ns, func() (err error) { tunnel, err = delay.NewTunnel("late0"); return err }); err != nil {
		t.T.Fatal(err)
	}
	var carrier sync.WaitGroup
	carrier.Go(func() { delay.Carry(tunnel, tunnel, delay.Always(lateBy)) })
	stop := func() { tunnel.Close(); carrier.Wait() }
	t.T.Cleanup(stop)
	t.Sh(`nsenter --net=/run/netns/%s sh -ec 'sysctl -q net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.late0.rp_filter=0
		ip link set late0 up
		tc qdisc add dev eth0 ingress
		tc filter add dev eth0 ingress protocol ip u32 match u32 0 0 action mirred egress redirect dev late0'`, ns)
	return func() {
		t.Sh("tc -n %s qdisc del dev eth0 ingress", ns)
		stop() // TCP sends again what was still on its way
	}
}

// killBricks leaves it to the daemon to start them again.
func (t *trial) killBricks(i int) func() {
	for _, pid := range t.nodes[i].Children() {
		unix.Kill(pid, unix.SIGKILL)
	}
	return nil
}

func (t *trial) freezeServer(i int) func() {
	t.signalAll(t.nodes[i], "STOP")
	return func() { t.signalAll(t.nodes[i], "CONT") }
}

// freezeSet takes all bricks of the first set offline, which is beyond the redundancy for as long as it lasts.
func (t *trial) freezeSet(int) func() {
	signal := func(s unix.Signal) {
		for _, n := range t.nodes {
			for _, pid := range gofsd.Running(n.Path("run/vols/vol/*set0-*.pid")) {
				unix.Kill(pid, s)
			}
		}
	}
	signal(unix.SIGSTOP)
	return func() { signal(unix.SIGCONT) }
}

func (t *trial) hangDisk(i int) func() {
	t.Sh("fsfreeze -f %s", t.nodes[i].Path("bricks"))
	return func() { t.Sh("fsfreeze -u %s", t.nodes[i].Path("bricks")) }
}

func (t *trial) fillDisk(i int) func() {
	t.nodes[i].fill()
	return func() { t.Sh("rm %s", t.nodes[i].Path("bricks/filler")) }
}

func (t *trial) cutPower(i int) func() {
	n := t.nodes[i]
	t.signalAll(n, "STOP")
	t.shutDownDisk(n)
	t.powerOff(n)
	t.unmountDisk(n)
	return func() { t.mountDisk(n); t.link(n, "up"); n.Start() }
}

// unplugDisk has a disk fail under running bricks. It works again when the administrator has mounted it anew.
func (t *trial) unplugDisk(i int) func() {
	n := t.nodes[i]
	t.shutDownDisk(n)
	return func() { t.unmountDisk(n); t.mountDisk(n) }
}

// loseDisk has a disk fail under running bricks. The administrator mounts an empty one in its place.
func (t *trial) loseDisk(i int) func() {
	n := t.nodes[i]
	t.shutDownDisk(n)
	return func() {
		t.unmountDisk(n)
		t.formatDisk(n)
		t.emptied = append(t.emptied, n)
	}
}

const rotten = "rot!"

// rot changes a few bytes in each file of the archive, on one brick of each set. Each server's rot hits its own part of
// the files.
func (t *trial) rot(i int) func() {
	files, _ := filepath.Glob(t.nodes[i].Path("bricks/set*-0/archive/*"))
	for _, path := range files {
		st, err := os.Stat(path)
		if err != nil || st.Size() == 0 { // an arbiter's file, or a linkto file
			continue
		}
		if err := withFile(path, os.O_WRONLY, func(f *os.File) error {
			return inOrder(func() error { return writeAt(f, []byte(rotten), 100+2*page*i) }, f.Sync)
		}); err != nil {
			t.T.Fatal(err)
		}
	}
	return nil
}

func (t *trial) cutClient(i int) func() {
	t.link(t.clients[i].node, "down")
	return func() { t.link(t.clients[i].node, "up") }
}

func (t *trial) freezeClient(i int) func() {
	t.signalAll(t.clients[i].node, "STOP")
	return func() { t.signalAll(t.clients[i].node, "CONT") }
}

// killMount kills the process that serves the mount. It is the one whose parent, the supervisor, is gofs too.
func (t *trial) killMount(i int) func() {
	t.Sh(`is_gofs() { grep -qsxzF %s /proc/$1/cmdline; }
		for pid in $(ip netns pids %s); do
			is_gofs $pid && is_gofs $(ps -o ppid= -p $pid) && kill -9 $pid && exit
		done`, t.program, t.clients[i].Namespace)
	return nil
}

func (t *trial) crashClient(i int) func() {
	c := t.clients[i]
	t.switchOff(c)
	t.forgot = append(t.forgot, forgetting{time.Now(), i})
	return func() {
		t.link(c.node, "up")
		c.boot++
	} // the nemesis starts it when the episode is over, since a volume without quorum cannot be mounted
}

// stranger opens many connections to every port of the servers, begins to speak, and falls silent.
func (t *trial) stranger(int) func() {
	script := ""
	for _, n := range t.nodes {
		script += fmt.Sprintf(`for port in 24007 24010 49152 49153; do for i in $(seq 80); do
			exec {fd}<>/dev/tcp/%s/$port && printf gofs >&$fd || break; done; done; `, n.Addr)
	}
	cmd := gofsd.In(t.T.Context(), t.outsider.Namespace, "bash", "-c", "trap '' PIPE\n"+script+"exec sleep 600")
	if err := cmd.Start(); err != nil {
		t.T.Fatal(err)
	}
	return func() { cmd.Process.Kill(); cmd.Wait() }
}

// command runs a command on a server that is not in trouble. It may be refused if another one is, for a rebalance,
// or for a silent client.
func (t *trial) command(words ...string) (string, bool) {
	out, err := t.healthy().Try(words...)
	t.note("gofs %s: %v: %s", strings.Join(words, " "), err, out)
	if err != nil && t.episode.outages() == 0 && !t.grown && !t.waitsForClient(out) {
		t.broke(contained, "", "a command has failed although all servers are well")
	}
	return out, err == nil
}

// healthy returns the first server that has no fault in the episode, or else the last.
func (t *trial) healthy() *node {
	i := 0
	for slices.Contains(t.episode.servers(), i) && i < len(t.nodes)-1 {
		i++
	}
	return t.nodes[i]
}

// keepMoving moves a brick of a healthy server from one directory to the next, so that the other fault meets any step
// of that. The last move may go on after the end.
func (t *trial) keepMoving(int) func() {
	n, alone := t.healthy(), t.episode.outages() == 0
	ctx, cancel := context.WithCancel(t.T.Context())
	var wg sync.WaitGroup
	var failure string
	wg.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(2 * time.Second) {
			list, _ := call(n, mgmt.VolumeInfo, &mgmt.NameReq{Name: "vol"})
			k := slices.IndexFunc(slices.Concat(list, []mgmt.Volume{{}})[0].Bricks,
				func(b mgmt.Brick) bool { return b.Host == n.Addr })
			if k < 0 {
				continue
			}
			old, to := list[0].Bricks[k], n.Path(fmt.Sprint("bricks/set", time.Now().UnixMilli(), "-0"))
			out, err := n.replaceBrick(ctx, old.Name(), n.Addr+":"+to)
			if t.note("the move of %s to %s: %v: %s", old.Path, to, err, out); err == nil {
				os.RemoveAll(old.Path)
			} else if alone && bytes.Contains(out, []byte("was not moved")) {
				failure = string(out)
			}
		}
	})
	t.T.Cleanup(wg.Wait)
	return func() {
		cancel()
		if wg.Wait(); failure != "" {
			t.broke(repairable, "", "a move has failed although all servers are well: %s", failure)
		}
	}
}

// A snapshot was taken between two instants.
type snapshot struct {
	name         string
	began, ended time.Time
}

// takeSnapshot may be refused while a client is silent. It then insists when it is to end.
func (t *trial) takeSnapshot(int) func() {
	attempt := func() (isSettled bool) {
		s := snapshot{name: fmt.Sprint("s", time.Now().UnixMilli()), began: time.Now()}
		out, ok := t.command("snapshot", "create", s.name, "vol", "no-timestamp")
		if s.ended = time.Now(); ok {
			t.snapshots = append(t.snapshots, s)
		}
		return !t.waitsForClient(out)
	}
	if attempt() {
		return nil
	}
	return func() {
		if !t.await(attempt) {
			t.broke(contained, "", "a silent client keeps snapshots from being taken")
		}
	}
}

// waitsForClient reports whether a command was refused for the sake of a client that the episode has hit.
func (t *trial) waitsForClient(output string) bool {
	refused := strings.Contains(output, "A mount has stopped responding") || strings.Contains(output, "does not pause")
	return refused && !(t.episode.spares(0) && t.episode.spares(1))
}

func (t *trial) grow(int) func() {
	if _, ok := t.command(slices.Concat([]string{"volume", "add-brick", "vol"}, t.newSet(), []string{"force"})...); ok {
		t.command("volume", "rebalance", "vol", "start")
		t.grown = true
	}
	return nil
}

// giveSize has the bricks count their files while the programs change them, and makes their disks devices.
func (t *trial) giveSize(int) func() {
	if out, ok := t.command("volume", "expand", "vol", "size", "max"); !ok {
		t.T.Fatalf("the volume gets no size: %s", out)
	}
	return nil
}

func (t *trial) healFull(int) func() {
	t.command("volume", "heal", "vol", "full")
	return nil
}

// setOption makes the mounts change to a new graph, twice.
func (t *trial) setOption(int) func() {
	t.command("volume", "set", "vol", "network.ping-timeout", "6")
	return func() { t.command("volume", "reset", "vol", "network.ping-timeout") }
}
