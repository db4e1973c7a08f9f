package pool

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/tier"
)

// A filledPool has one volume that takes all of three servers, and a fourth server that was added later.
type filledPool struct {
	*pool
	files int
}

const splitFileSize = 400 << 10

func (p *filledPool) file(i int) string { return fmt.Sprintf("%s/dir%d/f%d", p.mnt, i%5, i) }

// newFilledPool creates a volume of size MiB on devices of device MiB, and stores used MiB in it.
func newFilledPool(t *testing.T, kind string, device, size, used int) *filledPool {
	p := &filledPool{newPool(t, 4), used << 20 / splitFileSize}
	p.probeAll()
	for _, n := range p.nodes[:3] {
		n.addDevice("d1", "size", fmt.Sprint(device, "M"))
	}
	p.nodes[0].Do("volume create vol size %dM %s", size, kind)
	p.nodes[0].Do("volume set vol cluster.rebal-throttle aggressive")
	p.mount("vol")
	p.Sh("cd %s && mkdir dir0 dir1 dir2 dir3 dir4", p.mnt)
	for i := range p.files {
		if err := os.WriteFile(p.file(i), content(p.file(i), splitFileSize), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	p.nodes[3].addDevice("d1", "size", fmt.Sprint(device, "M"))
	return p
}

// expand returns the command that gives the volume size MiB.
func (n *node) expand(ctx context.Context, size int) *exec.Cmd {
	return gofsd.In(ctx, n.Namespace, gofs, "--gofsd-sock="+n.Socket(), "volume", "expand", "vol", "size",
		fmt.Sprint(size, "M"))
}

// expand runs that command on n in the background.
func (p *filledPool) expand(n *node, size int) (result func() (string, error)) {
	var wg sync.WaitGroup
	var out []byte
	var err error
	wg.Go(func() { out, err = n.expand(p.T.Context(), size).CombinedOutput() })
	p.T.Cleanup(wg.Wait)
	return func() (string, error) { wg.Wait(); return string(out), err }
}

// isWhole checks the files, and that the bricks neither hold more than their sizes nor overcommit their devices.
func (p *filledPool) isWhole() {
	p.T.Helper()
	for i := range p.files {
		if got, err := os.ReadFile(p.file(i)); !bytes.Equal(got, content(p.file(i), splitFileSize)) {
			p.T.Fatalf("%s has %d wrong bytes: %v", p.file(i), len(got), err)
		}
	}
	p.healed("vol")
	h, err := call(p.nodes[0], mgmt.PoolHealth, &mgmt.HealthReq{Fresh: true})
	if err != nil {
		p.T.Fatal(err)
	}
	for _, d := range h.Devices {
		if d.Promised > d.Size || len(d.Strays) > 0 {
			p.T.Errorf("a device has too many bricks: %+v", d)
		}
	}
	for _, b := range h.Bricks {
		if !b.Arbiter && b.Used > b.Room.Total {
			p.T.Errorf("brick %s holds %d of %d bytes", b.Name(), b.Used, b.Room.Total)
		}
	}
}

// This is the part of the next test that is cheap enough for every change.
func TestSplitOutlastsLeader(t *testing.T) {
	p := newFilledPool(t, "replica 3", 20, 20, 10)
	leader := p.nodes[0].leader()
	other := p.nodes[leader.number%4]
	interrupted := p.expand(leader, 26)
	other.prints("job list", "rebalance", "split")
	leader.KillDaemon()
	interrupted()
	leader.Start()
	other.prints("events", "has grown to 26MiB")
	p.isWhole()
}

func TestOneVolumeUsesFourthServer(t *testing.T) {
	tier.All(t)
	for _, c := range []struct {
		kind             string
		size, used, goal int // MiB
	}{
		{"replica 3", 100, 85, 130},
		{"replica 2 arbiter 1", 147, 100, 180},
		{"disperse 3 redundancy 1", 200, 130, 245},
	} {
		t.Run(c.kind, func(t *testing.T) {
			p := newFilledPool(t, c.kind, 100, c.size, c.used)
			first, stop := p.nodes[0], p.keepWriting()
			leader := first.leader()
			other := p.nodes[leader.number%4]
			interrupted := p.expand(leader, c.goal)
			other.prints("pool plan", fmt.Sprintf("is being split to reach %dMiB", c.goal))
			other.Refuses("is being split", "snapshot create now vol")
			other.prints("job list", "rebalance", "split")

			// The job outlasts its command, the leader, and whichever daemon takes the steps.
			leader.KillDaemon()
			interrupted()
			other.prints("job list", "split of vol: brick .* is offline")
			for _, n := range p.nodes {
				n.KillDaemon()
				n.Start()
			}
			p.connected()
			if out, err := p.expand(other, c.goal)(); err != nil {
				t.Fatal(out, err)
			}
			first.prints("events", "is growing from", fmt.Sprintf("has grown to %dMiB", c.goal))
			t.Log(first.Do("job history"), "\n", first.Do("device list"))
			stop()
			p.isWhole()
			_, used := p.df()
			free := c.goal - int(used>>20)
			p.fill("more", free-7, free)
		})
	}
}

func TestSplitThatCannotWork(t *testing.T) {
	tier.All(t)
	p := newFilledPool(t, "replica 3", 100, 100, 1)
	first := p.nodes[0]
	first.Refuses("only have free space for 33.3MiB", "volume expand vol size 140M")
	first.Do("snapshot create old vol no-timestamp")
	first.Refuses("delete the snapshots first", "volume expand vol size 130M")
	first.Do("snapshot delete old")
	p.Sh("head -c 98M /dev/zero >%s/large", p.mnt)
	first.Refuses("too full", "volume expand vol size 130M")

	// No set is going to be large enough for this file. It can still grow afterwards.
	p.Sh("truncate -s 60M %s/large", p.mnt)
	if out, err := p.expand(first, 130)(); err == nil || !strings.Contains(out, "files too large to move") {
		t.Fatal(out, err)
	}
	first.prints("events", "warning +Volume vol stays at")
	p.Sh("cd %s && head -c 20M /dev/zero >>large && head -c 80M /dev/zero | cmp - large && rm large", p.mnt)
	if out, err := p.expand(first, 130)(); err != nil {
		t.Fatal(out, err)
	}
	if bricks := first.bricksOf("vol"); len(bricks) != 4*3 {
		t.Errorf("the volume has %v, want four sets", bricks)
	}
	p.isWhole()
}
