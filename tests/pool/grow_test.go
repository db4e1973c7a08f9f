package pool

import (
	"fmt"
	"io"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/tier"
)

// someMoved matches a status table in which a node has moved files.
var someMoved = regexp.MustCompile(`(?m)^ +\S+ +[1-9]\d* .*in progress`)

// writeTree makes a tree of small files, large files and symbolic links, and copies it to the mount.
func (p *pool) writeTree() {
	p.T.Helper()
	p.Sh("mkdir %[1]s/tree && cd %[1]s/tree && for d in $(seq 8); do mkdir $d && ln -s 1 $d/link && "+
		"head -c 1500000 /dev/urandom > $d/large && for f in $(seq 25); do seq $f 999 > $d/$f; done; done && "+
		"cp -a . %[2]s/tree && sync -f %[2]s", p.Dir, p.mnt)
}

// compareTree checks that the mount still has what writeTree copied.
func (p *pool) compareTree() {
	p.T.Helper()
	p.Sh("diff -r --no-dereference %s/tree %s/tree", p.Dir, p.mnt)
}

// bricksOn names a brick on each node, in the directory dir of its bricks.
func bricksOn(dir string, nodes ...*node) (names []string) {
	for _, n := range nodes {
		names = append(names, n.Addr+":"+n.Path("bricks/"+dir))
	}
	return names
}

// addSet adds a replica set to the volume "vol".
func (n *node) addSet(dir string, nodes ...*node) {
	n.p.T.Helper()
	n.Must(slices.Concat([]string{"volume", "add-brick", "vol"}, bricksOn(dir, nodes...), []string{"force"})...)
}

// TestDrainWithoutNode: a node dies in the middle of a drain, with its mover and a brick of each replica set. The other
// nodes end the drain while a program works. The node comes back, is healed, and the drained bricks are removed.
//
// It can time out, rarely and for a reason that is not known, with a drain that scans nothing after it has taken over.
// The node may have died with the only good copy of a directory, since a mover begins with a quorum of bricks.
func TestDrainWithoutNode(t *testing.T) {
	t.Parallel()
	for dead, name := range []string{"first data bricks", "second data bricks", "arbiters"} {
		t.Run(name, func(t *testing.T) {
			if dead > 0 {
				tier.All(t)
			}
			t.Parallel()
			drainWithoutNode(newPool(t, 3), dead)
		})
	}
}

func drainWithoutNode(p *pool, dead int) {
	p.probeAll()
	p.create("vol")
	p.mount("vol")
	p.writeTree()
	admin := p.nodes[(dead+1)%3]
	remove := func(what string) []string {
		return slices.Concat([]string{"volume", "remove-brick", "vol"}, bricksOn("vol", p.nodes...), []string{what})
	}
	awaitStatus := func(is func(table string) bool) {
		p.T.Helper()
		p.eventually(2*time.Minute, func() string {
			if out, err := admin.Try(remove("status")...); err != nil || !is(out) {
				return fmt.Sprint(err, "\n", out)
			}
			return ""
		})
	}
	admin.addSet("new", p.nodes...)
	end := p.work()
	admin.Must(remove("start")...)
	admin.Must("volume", "rebalance", "vol", "throttle", "aggressive", "1MB")
	awaitStatus(someMoved.MatchString)

	p.nodes[dead].End()
	p.eventually(time.Minute, func() string { // the pool may have lost its leader
		if out, err := admin.Try("volume", "rebalance", "vol", "throttle", "aggressive"); err != nil {
			return out
		}
		return ""
	})
	awaitStatus(func(table string) bool { return strings.Count(table, "completed") == len(p.nodes) })
	end()
	p.compareTree()

	p.nodes[dead].Start()
	p.connected()
	p.healed("vol")
	admin.Must(remove("commit")...)
	p.compareTree()
}

// metrics returns the node's page of metrics, as a program on that node gets it; nil: there is none.
func (n *node) metrics() []byte {
	var nc net.Conn
	if inside(n.Namespace, func() (err error) { nc, err = net.Dial("tcp", n.Addr+":24009"); return err }) != nil {
		return nil
	}
	defer nc.Close()
	nc.SetDeadline(time.Now().Add(30 * time.Second))
	io.WriteString(nc, "GET /metrics HTTP/1.0\r\n\r\n")
	page, _ := io.ReadAll(nc)
	return page
}

// awaitRebalanceRunning waits until the metrics of the nodes say, in their order, whether each has a part to do.
func (p *pool) awaitRebalanceRunning(want string) {
	p.T.Helper()
	gauge := regexp.MustCompile(`(?m)^gofs_rebalance_running\{.*\} (\d)$`)
	p.eventually(time.Minute, func() string {
		got := ""
		for _, n := range p.nodes {
			if m := gauge.FindSubmatch(n.metrics()); m != nil {
				got += string(m[1])
			} else {
				got += "-"
			}
		}
		if got != want {
			return fmt.Sprintf("gofs_rebalance_running of the nodes is %s, want %s", got, want)
		}
		return ""
	})
}

// TestJobFromOtherNodes: two nodes move files, and the third has only arbiters. A job is watched there, stopped at
// another node, and begun again at a third. Each node's metrics tell of its own part.
func TestJobFromOtherNodes(t *testing.T) {
	t.Parallel()
	p := newPool(t, 3)
	a, b, c := p.nodes[0], p.nodes[1], p.nodes[2]
	p.probeAll()
	p.create("vol")
	a.addSet("second", b, a, c)
	a.Must("volume", "set", "vol", "cluster.subvols-per-directory", "100") // so that both sets have files to give
	p.mount("vol")
	p.writeTree()
	c.addSet("third", a, b, c)
	defer p.work()()
	a.Must("volume", "rebalance", "vol", "start")
	a.Must("volume", "rebalance", "vol", "throttle", "aggressive", "1KB")
	p.awaitRebalanceRunning("110")

	var watcher sync.WaitGroup
	watcher.Go(func() {
		out, err := c.Try("volume", "rebalance", "vol", "watch")
		if err == nil || !strings.Contains(out, "stopped:") {
			t.Errorf("watching a job that is stopped: %v\n%s", err, out)
		}
	})
	b.Must("volume", "rebalance", "vol", "stop")
	watcher.Wait()
	p.awaitRebalanceRunning("000")
	p.compareTree()

	c.Must("volume", "rebalance", "vol", "start")
	p.eventually(2*time.Minute, func() string { // a command of the tests ends after 30 s
		out, err := b.Try("volume", "rebalance", "vol", "watch")
		if err != nil || !strings.Contains(out, "completed:") {
			return fmt.Sprint(err, "\n", out)
		}
		return ""
	})
	p.awaitRebalanceRunning("000")
	p.compareTree()
}

// TestOutgrowWithoutNode: a file outgrows its replica set while a node is dead. It moves to the other set, its program
// gets no error, and the node's bricks are healed when it is back.
func TestOutgrowWithoutNode(t *testing.T) {
	t.Parallel()
	for dead, name := range []string{"first data bricks", "second data bricks", "arbiters"} {
		t.Run(name, func(t *testing.T) {
			if dead > 0 {
				tier.All(t)
			}
			t.Parallel()
			outgrowWithoutNode(newPool(t, 3), dead)
		})
	}
}

func outgrowWithoutNode(p *pool, dead int) {
	for _, n := range p.nodes {
		n.ownDisk("320M")
		p.Sh("fallocate -l $(($(df -B1 --output=avail %[1]s | tail -1) - 20*1024*1024)) %[1]s/others", n.Path("bricks"))
	}
	p.probeAll()
	p.create("vol")
	admin := p.nodes[(dead+1)%3]
	p.mount("vol")
	p.Sh("head -c 40M /dev/urandom > %[1]s/want && head -c 1M %[1]s/want > %[2]s/file && sync %[2]s/file", p.Dir, p.mnt)
	admin.addSet("../roomy", p.nodes...)
	admin.Must("volume", "rebalance", "vol", "fix-layout", "start")
	admin.Must("volume", "rebalance", "vol", "watch")

	p.nodes[dead].End()
	p.Sh("tail -c +1048577 %[1]s/want >> %[2]s/file && sync %[2]s/file && cmp %[1]s/want %[2]s/file", p.Dir, p.mnt)

	p.nodes[dead].Start()
	p.connected()
	p.healed("vol")
	for _, n := range p.nodes[:2] {
		p.Sh("cmp %s/want %s", p.Dir, n.Path("roomy/file"))
		if s, err := os.Stat(n.Path("bricks/vol/file")); err == nil && s.Size() > 0 {
			p.T.Errorf("node %d keeps %d bytes of the old copy", n.number, s.Size())
		}
	}
}

// One command, without any question, turns a volume on one server into the layout of the README.
func TestOneServerToArbiter(t *testing.T) {
	p := newPool(t, 3)
	first := p.nodes[0]
	brick := func(n *node) string { return n.Addr + ":" + n.Path("bricks/vol") }
	first.Must("volume", "create", "vol", brick(first), "force")
	first.Must("volume", "start", "vol")
	p.probeAll()
	p.mount("vol")
	p.Sh("cd %s && mkdir d && seq 99999 >d/f && sync -f .", p.mnt)
	first.Must("volume", "add-brick", "vol", "replica", "2", "arbiter", "1", brick(p.nodes[1]), brick(p.nodes[2]),
		"force")
	p.Sh("timeout 60 sh -c 'until [ -e %s/d/f ]; do sleep 0.2; done'", p.nodes[2].Path("bricks/vol"))
	p.healed("vol")
	first.End()
	p.Sh("cd %s && seq 99999 | cmp d/f && echo more >>d/f && test ! -s %s/d/f", p.mnt, p.nodes[2].Path("bricks/vol"))
}
