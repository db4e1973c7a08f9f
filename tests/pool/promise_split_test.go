package pool

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
)

// A plan with a split has a volume by size that fills its servers. Each split adds a server, which the volume can use
// only if its sets shrink.

const (
	splitDevice = 200     // MiB on each server
	ballastSize = 4 << 20 // of each file that fills the volume
)

func isSplit(f fault) bool { return f.name == "split" }

// checkSplit refuses a plan with a split and something that needs manual bricks, snapshots, or the new servers.
func (p plan) checkSplit() error {
	if !p.causes("split") {
		return nil
	}
	if volumeKinds[p.kind].usable == 0 || p.sets > 1 || p.has("secondary") || p.has("auto-repair") {
		return fmt.Errorf("a split excludes 4+2, sets, secondary and auto-repair")
	}
	for _, e := range p.episodes {
		for i, f := range e.faults {
			if isSplit(f) && i > 0 {
				return fmt.Errorf("a split has to be the first fault of its episode")
			} else if slices.Contains([]string{"snapshot", "grow", "move", "rot", "lost-disk"}, f.name) {
				return fmt.Errorf("a split excludes %s", f.name)
			}
		}
	}
	return nil
}

// sizeOn returns how many MiB the volume has on so many servers.
func (p plan) sizeOn(servers int) int {
	return servers * splitDevice * volumeKinds[p.kind].usable / 100
}

// ballast returns the files that fill a volume which is to be split, so that some have to move.
func (p plan) ballast() (paths []string) {
	percent := 60
	if p.kind == "replica3" { // its sets shrink the most
		percent = 33
	}
	for i := 0; p.causes("split") && i*ballastSize < p.sizeOn(3)<<20*percent/100; i++ {
		paths = append(paths, fmt.Sprint("/ballast", i))
	}
	return paths
}

func (t *trial) createBySize() {
	for _, n := range t.nodes {
		n.addDevice("bricks", "size", fmt.Sprint(splitDevice, "M"))
	}
	t.nodes[0].Do("volume create vol size %dM %s", t.plan.sizeOn(len(t.nodes)), volumeKinds[t.plan.kind].words)
	t.nodes[0].Do("volume set vol cluster.rebal-throttle aggressive") // or it yields to the programs for minutes
	// Doctor would not be content while a move waits out its delay of five minutes.
	t.nodes[0].Do("volume set vol cluster.auto-balance off")
}

func (t *trial) writeBallast(mount string) {
	for _, path := range t.plan.ballast() {
		if err := os.WriteFile(mount+path, content(path, ballastSize), 0o644); err != nil {
			t.T.Fatal(err)
		}
	}
}

// deleteBallast is for a second split. Its smallest sets have about 17 MiB, so a few files of 4 or 9 MiB that hash to
// one can keep it from shrinking (docs/manual/provisioning.md).
func (t *trial) deleteBallast() {
	t.Sh("cd %s && rm ballast* && sync -f .", t.clients[0].mountPoint())
	if t.lightened = true; t.plan.has("trash") {
		for _, path := range t.plan.ballast() {
			t.nodes[0].Do("volume trash vol empty %s", path)
		}
	}
}

// split adds a server and returns when the split has begun. That goes on during the other faults.
func (t *trial) split(int) func() {
	t.addSpare(fmt.Sprint(splitDevice, "M"))
	ctx, interrupt := context.WithCancel(t.T.Context())
	command := t.nodes[0].expand(ctx, t.splitGoal())
	var out strings.Builder
	command.Stdout, command.Stderr = &out, &out
	if err := command.Start(); err != nil {
		t.T.Fatal(err)
	}
	begun := t.await(func() bool {
		return strings.Contains(t.nodes[0].Do("events"), fmt.Sprintf("to %s, for which it is split",
			mgmt.FormatSize(uint64(t.splitGoal())<<20)))
	})
	interrupt()
	if command.Wait(); !begun {
		t.T.Fatalf("no split has begun: %s", &out)
	}
	t.grown = true
	return nil
}

func (t *trial) splitGoal() int { return t.plan.sizeOn(len(t.nodes) + len(t.spares)) }

// finishSplit waits for the episode's split. If the faults have ended it early, the same command has to complete it.
func (t *trial) finishSplit() {
	if !isSplit(t.episode.faults[0]) {
		return
	}
	began := time.Now()
	out, err := t.awaitSplit()
	if err != nil && len(t.spares) > 1 && !t.lightened && bytes.Contains(out, []byte("delete some, and expand it")) {
		t.note("following this advice: %s", out)
		t.deleteBallast()
		out, err = t.awaitSplit()
	}
	t.note("the split has ended after another %v: %v: %s\n%s", time.Since(began).Round(time.Second), err, out,
		t.nodes[0].Do("job history"))
	if err != nil {
		t.broke(repairable, "", "the split cannot be completed:\n%s\n%s\n%s", t.nodes[0].Do("job list"),
			t.nodes[0].Do("events"), t.nodes[0].Do("volume status vol detail"))
		t.T.FailNow()
	}
}

// awaitSplit runs volume expand for as long as the volume keeps growing. Each round takes a whole rebalance, and
// there is no bound on their number.
func (t *trial) awaitSplit() ([]byte, error) {
	for {
		before := t.sizeOfVolume()
		ctx, cancel := context.WithTimeout(t.T.Context(), yieldingPatience)
		out, err := t.nodes[0].expand(ctx, t.splitGoal()).CombinedOutput()
		timedOut := ctx.Err() != nil
		if cancel(); !timedOut || t.sizeOfVolume() <= before {
			return out, err
		}
	}
}

func (t *trial) sizeOfVolume() uint64 {
	list, err := call(t.nodes[0], mgmt.VolumeInfo, &mgmt.NameReq{Name: "vol"})
	if err != nil {
		t.T.Fatal(err)
	}
	return list[0].Size
}
