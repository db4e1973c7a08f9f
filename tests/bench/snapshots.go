package main

import (
	"cmp"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// snapshotSteps measure the pause, and everyday work with and without 100 snapshots. They apply only to gofs, since
// GlusterFS needs thin LVM.
func snapshotSteps(n sizes) (steps []volumeStep) {
	for _, files := range []int{1000, 5 * n.names} {
		steps = append(steps, volumeStep{fmt.Sprintf("snapshot of %d files", files), snapshotCosts(files)})
	}
	return steps
}

func (g *grown) snapshot(name int) error {
	return sh("%s snapshot create s%d g no-timestamp", g.cli(), name)
}

// snapshotCosts measures how long a writer waits while snapshots are taken, and what the commands take.
func snapshotCosts(files int) func(replicated, func(string, float64, string)) error {
	return func(s replicated, row func(string, float64, string)) error {
		if s.name() != "gofs" {
			return nil
		}
		g, err := newGrown(s, copies, 1)
		defer g.remove()
		if err != nil {
			return err
		}
		const script = `for d in $(seq %d); do mkdir $d; (cd $d; seq 500 | xargs touch); done; sync -f .`
		if err := shell(g.dir(), fmt.Sprintf(script, files/500)); err != nil {
			return err
		}
		time.Sleep(settling)
		const snapshots = 10
		var done atomic.Bool
		var longest time.Duration
		var writer errgroup.Group
		writer.Go(func() (err error) {
			for write := pieces("busy", os.O_SYNC, block, 1); err == nil && !done.Load(); {
				began := time.Now()
				_, err = write(g.dir())
				longest = max(longest, time.Since(began))
			}
			return err
		})
		began := time.Now()
		for i := 0; i < snapshots && err == nil; i++ {
			err = g.snapshot(i)
		}
		row("create", time.Since(began).Seconds()*1000/snapshots, "ms")
		done.Store(true)
		err = cmp.Or(err, writer.Wait())
		row("longest write", longest.Seconds()*1000, "ms")
		began = time.Now()
		err = cmp.Or(err, sh("%s snapshot diff s0 s1", g.cli()))
		row("diff", time.Since(began).Seconds()*1000, "ms")
		return err
	}
}

// snapshotRuns are everyday work, to be compared on volumes with and without snapshots.
func snapshotRuns(prefix string) [][]step {
	return append(basicRuns(prefix), widthSteps(prefix+"one program, "), sourceSteps(prefix, 1), imageSteps(prefix))
}

func snapshotSetups() []setup {
	return []setup{{sets: 1, runs: snapshotRuns("no snapshots: ")},
		{sets: 1, snapshots: 100, runs: snapshotRuns("100 snapshots: ")}}
}
