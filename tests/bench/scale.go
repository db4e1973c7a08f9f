package main

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// scaleSteps measure the figures in docs/reference/scaling.md. They apply only to gofs.
func scaleSteps(n sizes) (steps []volumeStep) {
	for _, c := range [][2]int{{1, 1}, {4, 1}, {16, 1}, {4, 8}, {4, 32}, {16, 32}, {100, 1}} {
		steps = append(steps, volumeStep{fmt.Sprintf("scale: %d sets, %d mounts", c[0], c[1]), overhead(c[0], c[1])})
	}
	return append(steps, volumeStep{fmt.Sprintf("scale: %d files", 10*n.names), walkMany(10 * n.names)},
		volumeStep{fmt.Sprintf("scale: one directory of %d files", 10*n.names), fillOneDirectory(10 * n.names)})
}

// A share is what some of a volume's processes use together.
type share struct {
	cpu           float64 // seconds
	private, peak float64 // MiB resident: now, without the shared binary; and at most, with it
}

// shares returns the usage of the volume's mounts, including their supervisors, and of its bricks.
func (g *grown) shares() (mounts, bricks share) {
	brick := regexp.MustCompile(g.disks + `/b./set`)
	for _, pid := range pidsOf(g.commands()) {
		line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
		of := &bricks
		if strings.Contains(string(line), g.dir()) {
			of = &mounts
		} else if !brick.Match(line) {
			continue
		}
		cpu, _ := usageOf(pid)
		of.cpu += cpu
		of.private += numberIn(fmt.Sprintf("/proc/%d/status", pid), "RssAnon:") / 1024
		of.peak += peakMemory(pid)
	}
	return mounts, bricks
}

// tcpTraffic counts the connections in a network namespace, and the segments with data that they have sent.
func tcpTraffic(namespace string) (connections, segments float64, err error) {
	text, err := exec.Command("ss", "-N", namespace, "-Htni", "state", "established").Output()
	for _, m := range regexp.MustCompile(`data_segs_out:(\d+)`).FindAllSubmatch(text, -1) {
		n, _ := strconv.ParseFloat(string(m[1]), 64)
		connections, segments = connections+1, segments+n
	}
	return connections, segments, err
}

// overhead measures what mounts cost just by being connected over TLS: first idle, then with a program that lists a
// cached directory every second, and so keeps the mount renewing its delegations.
func overhead(sets, mounts int) func(replicated, func(string, float64, string)) error {
	return func(s replicated, row func(string, float64, string)) error {
		if s.name() != "gofs" {
			return nil
		}
		const namespace = "scale"
		defer unplug(namespace)
		if err := plug(namespace, 4); err != nil {
			return err
		}
		s.mountFrom(namespace)
		defer s.mountFrom("")
		g, err := newGrown(s, copies, sets)
		defer g.remove()
		if err != nil {
			return err
		}
		dirs, err := g.mounts(mounts)
		if err != nil {
			return err
		}
		if err := cmp.Or(g.sample(namespace, "idle", nil, row), g.sample(namespace, "reading", dirs, row)); err != nil {
			return err
		}
		connections, _, err := tcpTraffic(namespace)
		clients, bricks := g.shares()
		row("connections per mount", connections/float64(mounts), "")
		row("memory per mount", clients.private/float64(mounts), "MiB")
		row("memory per brick", bricks.private/float64(3*sets), "MiB")
		if err != nil || sets < 100 {
			return err
		}
		return g.sampleDormant(namespace, row)
	}
}

// sampleDormant is sample for a mount that has closed its idle connections, and then times its return. It shortens
// network.idle-timeout, but waits as long as Go needs to collect the garbage and give the memory back.
func (g *grown) sampleDormant(namespace string, row func(string, float64, string)) error {
	if err := sh("%s volume set g network.idle-timeout 10", g.cli()); err != nil {
		return err
	}
	time.Sleep(collected)
	err := g.sample(namespace, "dormant", nil, row)
	connections, _, countErr := tcpTraffic(namespace)
	clients, _ := g.shares()
	row("dormant: connections", connections, "")
	row("dormant: memory", clients.private, "MiB")
	start := time.Now()
	_, listErr := os.ReadDir(g.dir())
	row("dormant: the next listing of the root", time.Since(start).Seconds(), "s")
	return cmp.Or(err, countErr, listErr)
}

// collected is how long a process that allocates nothing takes to shrink: Go collects every two minutes.
const collected = 5 * time.Minute

// sample reports the traffic and CPU time of a few seconds in which nothing happens, except that dirs are listed.
func (g *grown) sample(namespace, state string, dirs []string, row func(string, float64, string)) error {
	pass := func(seconds int) error {
		for range seconds {
			for _, dir := range dirs {
				if _, err := os.ReadDir(dir); err != nil {
					return err
				}
			}
			time.Sleep(time.Second)
		}
		return nil
	}
	if err := pass(4); err != nil {
		return err
	}
	clients0, bricks0 := g.shares()
	_, sent0, err := tcpTraffic(namespace)
	start := time.Now()
	if err := cmp.Or(err, pass(6)); err != nil {
		return err
	}
	_, sent, err := tcpTraffic(namespace)
	mountSeconds := time.Since(start).Seconds() * float64(len(g.mounted))
	clients, bricks := g.shares()
	row(state+": messages per mount and second", (sent-sent0)/mountSeconds, "")
	row(state+": its CPU", (clients.cpu-clients0.cpu)/mountSeconds*1000, "ms")
	row(state+": all bricks' CPU", (bricks.cpu-bricks0.cpu)/mountSeconds*1000, "ms")
	return err
}

// walkMany measures memory after a mount has examined so many files, in directories of 1,000 on two replica sets.
// Creating them through a mount would take far longer than the walk, so we fill one disk directly and copy its image.
func walkMany(files int) func(replicated, func(string, float64, string)) error {
	return func(s replicated, row func(string, float64, string)) error {
		if s.name() != "gofs" {
			return nil
		}
		g := &grown{replicated: s, kind: copies, disks: work + "/many"}
		defer sh("umount -l %s; %s volume stop g force; %[2]s volume delete g; umount -l %s/b?; rm -rf %[3]s", g.dir(),
			g.cli(), g.disks)
		if err := sh("mkdir -p %s/b{0,1,2} && cd %[1]s && truncate -s 8G 0.img && mkfs.xfs -q 0.img && "+
			"mount -o loop,noatime 0.img b0 && mkdir b0/set{0,1}", g.disks); err != nil {
			return err
		}
		sizes := slices.Repeat([]int{1000}, files/1000)
		if err := fillBricks(liveFiles, sizes, g.brick(0, 0), g.brick(0, 1)); err != nil {
			return err
		}
		if err := shell(g.disks, "umount b0; cp 0.img 1.img; cp 0.img 2.img; "+
			"for i in 0 1 2; do mount -o loop,noatime,nouuid $i.img b$i; done"); err != nil {
			return err
		}
		if err := g.create(2); err != nil {
			return err
		}
		start := time.Now()
		if err := sh("test $(find %s -type f -size 0 | wc -l) = %d", g.dir(), files/1000*1000); err != nil {
			return err
		}
		row("walk", float64(files)/time.Since(start).Seconds(), "files/s")
		mount, bricks := g.shares()
		row("mount's memory", mount.private, "MiB")
		row("mount's peak, with the binary", mount.peak, "MiB")
		row("memory of all six bricks", bricks.private, "MiB")
		return nil
	}
}

// fillOneDirectory creates so many empty files in a new directory of a volume of three sets, and lists them through a
// new mount.
func fillOneDirectory(files int) func(replicated, func(string, float64, string)) error {
	return func(s replicated, row func(string, float64, string)) error {
		if s.name() != "gofs" {
			return nil
		}
		const sets, parts = 3, 10
		g, err := newGrown(s, copies, sets)
		defer g.remove()
		dir := g.dir() + "/flat"
		if err = cmp.Or(err, os.Mkdir(dir, 0o755)); err != nil {
			return err
		}
		for part := range parts {
			start := time.Now()
			for n := part * files / parts; n < (part+1)*files/parts; n++ {
				if err := os.WriteFile(fmt.Sprint(dir, "/f", n), nil, 0o644); err != nil {
					return err
				}
			}
			if err := syncFS(dir); err != nil {
				return err
			}
			if part == 0 || part == parts-1 {
				row(fmt.Sprint("create, tenth ", part+1), float64(files/parts)/time.Since(start).Seconds(), "files/s")
			}
		}
		dirs, err := g.mounts(2)
		if err != nil {
			return err
		}
		start := time.Now()
		if err := sh("ls -f %s/flat >%s/listed", dirs[1], work); err != nil {
			return err
		}
		row("list", float64(files)/time.Since(start).Seconds(), "files/s")
		if err := sh("test $(sort %s/listed | uniq -u | wc -l) = %d", work, files+2); err != nil {
			return err
		}
		most := 0
		for set := range sets {
			if !exists(g.brick(0, set) + "/flat") { // a small one stays on one set
				continue
			}
			found, err := exec.Command("find", g.brick(0, set)+"/flat", "-type", "f", "!", "-perm", "1000", // no linkto
				"-printf", ".").Output()
			if err != nil {
				return err
			}
			most = max(most, len(found))
		}
		row("on the fullest set", 100*float64(most)/float64(files), "%")
		return nil
	}
}
