package pool

import (
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/tier"
)

// A node dies while it takes a snapshot, and misses a deletion, another snapshot and a restore.
func TestSnapshotsWithADyingNode(t *testing.T) {
	tier.All(t)
	p := newPool(t, 3)
	p.probeAll()
	p.createAs("vol", "replica 3")
	p.mount("vol")
	n, dying := p.nodes[0], p.nodes[2]
	insist := func(command, unwanted string) {
		t.Helper()
		p.eventually(2*time.Minute, func() string {
			if out, err := n.Try(strings.Fields(command)...); err != nil || strings.Contains(out, unwanted) {
				return fmt.Sprint(command, ": ", out, err)
			}
			return ""
		})
	}
	take := func(name string) {
		p.Sh("echo %s | dd of=%s/f conv=fsync", name, p.mnt)
		insist("snapshot create "+name+" vol no-timestamp", "failed")
	}
	take("first")
	take("doomed")
	insist("snapshot list --json", "lacking")

	// A mount that does not answer holds the command up at a known step.
	signalClient := func(s string) { p.Sh("ip netns pids %s-100 | grep -vx $PPID | xargs kill -%s", p.name, s) }
	signalClient("STOP")
	var wg sync.WaitGroup
	wg.Go(func() { t.Log(dying.Try("snapshot", "create", "cut-short", "vol", "no-timestamp")) })
	time.Sleep(time.Second)
	dying.End()
	wg.Wait()
	signalClient("CONT")
	take("missed")
	n.Try("snapshot", "delete", "cut-short") // on a slow machine, we may have been too late
	n.Must("snapshot", "delete", "doomed")
	p.unmount()
	n.Must("volume", "stop", "vol")
	n.Must("snapshot", "restore", "first")
	n.Refuses("has yet to be restored", "snapshot delete first")
	n.Must("volume", "start", "vol")

	dying.Start()
	dying.getsCopy("f", "first\n")
	insist("snapshot list --json", "lacking")
	p.eventually(time.Minute, func() string {
		if layers, _ := filepath.Glob(p.Dir + "/*/bricks/vol/.glusterfs/gofs-snapshots/[0-9]*"); len(layers) != 6 {
			return fmt.Sprint("two snapshots on three bricks have these layers: ", layers)
		}
		return ""
	})
	n.Must("snapshot", "activate", "missed")
	p.nodes[0].End()
	p.nodes[1].End()
	p.mountFrom(dying.Addr + ":/snaps/missed/vol")
	p.Sh("grep missed %s/f", p.mnt)
}
