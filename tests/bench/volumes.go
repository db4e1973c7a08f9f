package main

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"
)

// A setup is a volume that differs from the standard one, with the workloads that run on it.
type setup struct {
	sets     int
	quota    string // the limit on its root, if any
	realDisk bool   // the bricks are in options.disk, not in memory
	// hardDisks is how many emulated ones the bricks are on: three, or one for each. Without any they are in memory.
	hardDisks int
	kind      string // copies by default
	offline   int    // how many data bricks of the first set are offline
	sharded   bool   // features.shard is on
	bitrot    bool   // volume bitrot is enabled, even on the system "unchecked"
	// snapshots is how many the volume has at the start. One more then precedes each step, which is the worst case:
	// everything that the step changes has to be saved first.
	snapshots int
	// runs are lists of steps that build on each other. Each list gets a directory, and -only selects it as a whole.
	runs [][]step
}

// settling is long enough for clients to release idle leases, so that one step's cleanup does not slow the next.
const settling = 2 * time.Second

func setups() []setup {
	create := func(name string, mounts int) []step { return []step{createTogether(name, mounts)} }
	return append(growthSetups(), []setup{
		{sets: 1, runs: append(sharedRuns("shared, 1 set: "), create("mounts: 2 create", 2),
			create("mounts: 8 create", 8), create("mounts: 32 create", 32))},
		{sets: 3, runs: sharedRuns("shared, 3 sets: ")},
		{sets: 1, runs: [][]step{widthSteps("width 1: ")}},
		{sets: 4, runs: [][]step{widthSteps("width 4: ")}},
		{sets: 16, runs: [][]step{widthSteps("width 16: ")}},
		{sets: 1, hardDisks: 3, runs: separateTrees("own disks, 1 set: ")},
		{sets: 4, hardDisks: 12, runs: separateTrees("own disks, 4 sets: ")},
		{sets: 1, offline: 1, runs: basicRuns("brick offline: ")},
		{sets: 1, realDisk: true, runs: append(basicRuns("real disk: "),
			[]step{deliverMail("real disk: maildir, 8 mounts", sharers)})},
		{sets: 1, kind: fragments, runs: dispersedRuns("dispersed: ")},
		{sets: 1, kind: fragments, offline: 2, runs: [][]step{sequentialSteps("dispersed, 2 offline: ")}},
		{sets: 2, runs: [][]step{imageSteps("image, whole: ")}},
		{sets: 2, sharded: true, runs: [][]step{imageSteps("image, sharded: ")}},
		{sets: 2, bitrot: true, runs: [][]step{imageSteps("image, checksums: ")}},
	}...)
}

// basicRuns are a short sample of one client's work.
func basicRuns(prefix string) [][]step {
	return [][]step{{createTogether(prefix+"create", 1)}, {deliverMail(prefix+"maildir", 1)},
		{syncedWrite(prefix+"large synced write", 128)}}
}

// imageSteps use one large file. Their random I/O bypasses the page cache, as that of a virtual machine does.
func imageSteps(prefix string) []step {
	const random = "--bs=4k --direct=1 --runtime=4 --time_based"
	job := func(name, unit string, div float64, rw, args string) step {
		return step{name: prefix + name, unit: unit, rated: true, run: fio(rw, div, 1, "--size=384m "+args)}
	}
	return []step{
		job("sequential write", "MiB/s", 1024, "write", "--bs=1m --end_fsync=1"),
		job("sequential read", "MiB/s", 1024, "read", "--bs=1m"),
		job("4 KiB random write", "KiB/s", 1, "randwrite", random+" --end_fsync=1"),
		job("4 KiB random read", "KiB/s", 1, "randread", random),
	}
}

func syncedWrite(name string, mib int) step {
	return step{name: name, unit: "KiB/s", run: func(dir string) (float64, error) {
		return float64(mib << 10), shell(dir, fmt.Sprintf("dd if=/dev/zero of=large bs=1M count=%d conv=fsync", mib))
	}}
}

// run creates the volume, measures the wanted workloads, and removes it. It does nothing if none is wanted.
func (u setup) run(s replicated, o options, wanted func(string) bool, res *results) (err error) {
	runs := slices.DeleteFunc(u.runs, func(steps []step) bool { return !anyWanted(steps, wanted) })
	if len(runs) == 0 {
		return nil
	}
	g := &grown{replicated: s, kind: cmp.Or(u.kind, copies), disks: work, sharded: u.sharded}
	if u.realDisk {
		if g.disks, err = os.MkdirTemp(o.disk, "gofs-bench"); err != nil {
			return err
		}
		defer os.RemoveAll(g.disks)
	}
	if u.hardDisks > 0 {
		remove, err := g.makeHardDisks(u.hardDisks)
		defer remove()
		if err != nil {
			return err
		}
	}
	defer g.remove()
	if err := g.create(u.sets); err != nil {
		return err
	}
	if u.bitrot {
		if err := g.enableChecksums(); err != nil {
			return err
		}
	}
	for i := range u.offline {
		if err := loseBrick(s, g.brick(staleBrick+i, 0)); err != nil {
			return err
		}
	}
	if u.quota != "" {
		if err := g.limitRoot(u.quota); err != nil {
			return err
		}
	}
	taken := 0
	for i, steps := range runs {
		for _, w := range steps {
			for first := taken; u.snapshots > 0 && (taken == first || taken < u.snapshots); taken++ {
				if err := g.snapshot(taken); err != nil {
					return err
				}
			}
			if err := g.runStep(w, fmt.Sprint("/run", i), o, res); err != nil {
				return fmt.Errorf("%s: %w", w.name, err)
			}
		}
	}
	return nil
}

// runStep measures a step in a directory of the volume.
func (g *grown) runStep(w step, dir string, o options, res *results) error {
	dirs, err := g.mounts(max(1, w.mounts))
	if err != nil {
		return err
	}
	if w.cold {
		if err := cmp.Or(eventually("umount %s", g.dir()), g.mount("g", g.dir())); err != nil {
			return err
		}
	}
	for i := range dirs {
		dirs[i] += dir
	}
	if err := os.MkdirAll(dirs[0], 0o755); err != nil {
		return err
	}
	if err := w.prepare.in(dirs[0]); err != nil {
		return err
	}
	if w.shared == nil || w.prepare != nil || o.requests { // a time-boxed step in a new directory hardly notices
		time.Sleep(settling)
	}
	if o.requests {
		if err := g.clearProfile(); err != nil {
			return err
		}
	}
	amount, err := measure(g, w, dirs, o.profile, res)
	if err != nil || !o.requests {
		return err
	}
	time.Sleep(settling)
	total, byFop, err := g.requests()
	res.add(g, w.name+", requests", total/amount, "each")
	fmt.Fprintf(os.Stderr, "    %.1f requests each:", total/amount)
	for _, name := range slices.Sorted(maps.Keys(byFop)) {
		if each := byFop[name] / amount; each >= 0.05 {
			fmt.Fprintf(os.Stderr, " %s %.1f", name, each)
		}
	}
	fmt.Fprintln(os.Stderr)
	return err
}
