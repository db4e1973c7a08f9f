package main

import (
	"errors"
	"time"
)

// fragments is the kind of the dispersed volume. Each disk has two of its bricks.
const fragments = "disperse 6 redundancy 2"

func sequentialSteps(prefix string) []step {
	return []step{
		{name: prefix + "sequential write", unit: "MiB/s", rated: true,
			run: fio("write", 1024, 1, "--bs=1m --size=256m --end_fsync=1")},
		{name: prefix + "sequential read", unit: "MiB/s", rated: true, cold: true,
			run: fio("read", 1024, 1, "--bs=1m --size=256m")},
	}
}

func dispersedRuns(prefix string) [][]step {
	return [][]step{
		append(sequentialSteps(prefix), step{name: prefix + "4 KiB random write", unit: "KiB/s", rated: true,
			run: fio("randwrite", 1, 1, "--bs=4k --size=256m --io_size=8m --end_fsync=1")}),
		{createTogether(prefix+"create", 1)},
	}
}

// rebuildFragments replaces a brick, and waits until the new one has its fragment of a large file.
func rebuildFragments(s replicated, row func(string, float64, string)) error {
	const mib = 256
	g, err := newGrown(s, fragments, 1)
	if err != nil {
		return err
	}
	defer g.remove()
	if err := sh("dd if=/dev/urandom of=%s/f bs=1M count=%d conv=fsync", g.dir(), mib); err != nil {
		return err
	}
	time.Sleep(settling)
	old, begin := g.brick(staleBrick, 0), time.Now()
	if err := sh("%s volume reset-brick g %s:%s start && %[1]s volume replace-brick g %[2]s:%[3]s %[2]s:%[3]s-new "+
		"commit force", g.cli(), address, old); err != nil {
		return err
	}
	for sh("cmp %s/f %[1]s-new/f", old) != nil {
		if time.Since(begin) > enoughHealing {
			return errors.New("the fragment was not rebuilt")
		}
		time.Sleep(200 * time.Millisecond)
	}
	row("", mib/time.Since(begin).Seconds(), "MiB/s")
	row("healer's peak memory", peakMemory(pidWith(g, g.healer())), "MiB")
	return nil
}
