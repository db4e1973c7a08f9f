package pool

import (
	"bytes"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// sumOf adds up the node's metrics with this name and label; 0 if it has none.
func (n *node) sumOf(metric, label string) (sum int) {
	line := regexp.MustCompile(`(?m)^` + metric + `\{.*` + label + `.*\} (\S+)$`)
	for _, found := range line.FindAllSubmatch(n.metrics(), -1) {
		value, _ := strconv.ParseFloat(string(found[1]), 64)
		sum += int(value)
	}
	return sum
}

// fetched returns how many bytes the node's bricks have got from other bricks since they started.
func (n *node) fetched() int {
	return n.sumOf("gofs_brick_relayed_bytes_total", `direction="received"`)
}

// missed returns how often they had to ask the client instead.
func (n *node) missed() int { return n.sumOf("gofs_brick_relay_misses_total", "") }

// TestRelayedWrites: sandboxed bricks reach each other through their daemons, in private, also after one has been
// restarted or replaced. Writes succeed when they cannot.
func TestRelayedWrites(t *testing.T) {
	p := newPool(t, 3)
	p.probeAll()
	p.createAs("vol", "replica 3")
	first, second, third := p.nodes[0], p.nodes[1], p.nodes[2]
	first.Must("volume", "set", "vol", "network.relay-writes", "always")
	p.mount("vol")
	data, files := content("relayed", 256<<10), 0
	// writeUntil writes files until one of them raises a counter on each of some nodes.
	writeUntil := func(when string, counter func(*node) int, of ...*node) {
		t.Helper()
		p.eventually(time.Minute, func() string {
			var before []int
			for _, n := range of {
				before = append(before, counter(n))
			}
			files++
			if err := withFile(fmt.Sprint(p.mnt, "/", files), os.O_CREATE|os.O_WRONLY, func(f *os.File) error {
				return inOrder(func() error { return writeAt(f, data, 0) }, f.Sync)
			}); err != nil {
				t.Fatalf("%s: %v", when, err)
			}
			for i, n := range of {
				if counter(n) == before[i] {
					return fmt.Sprintf("%s, the counter of node %d stays at %d", when, n.number, before[i])
				}
			}
			return ""
		})
		for _, n := range of {
			if got, err := os.ReadFile(n.Path(fmt.Sprint("bricks/vol/", files))); !bytes.Equal(got, data) {
				t.Errorf("%s, node %d has other data (%v)", when, n.number, err)
			}
		}
	}

	overheard := p.listen()
	writeUntil("at first", (*node).fetched, second, third)
	overheard.mu.Lock()
	for _, flow := range overheard.flows {
		if bytes.Contains(flow, data[:32]) {
			t.Error("the data has crossed the network unencrypted")
		}
	}
	overheard.mu.Unlock()

	for _, pid := range second.Children() {
		unix.Kill(pid, unix.SIGKILL)
	}
	writeUntil("after a restart", (*node).fetched, second, third)

	first.Must("volume", "replace-brick", "vol", first.Addr+":"+first.Path("bricks/vol"),
		first.Addr+":"+first.Path("bricks/new"), "commit", "force")
	writeUntil("after a move", (*node).fetched, second, third)

	p.Sh("ip -n %s rule add to %s ipproto tcp dport 49152-65534 blackhole", third.Namespace, second.Addr)
	writeUntil("behind a firewall", (*node).missed, third)
}
