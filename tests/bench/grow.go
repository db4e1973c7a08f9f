package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	copies     = "replica 2 arbiter 1"
	grownDirs  = 100 // of perDir files each
	largeFiles = 32
	// enoughMoving is after how long files that have moved are counted, if not all have.
	enoughMoving = 3 * time.Minute
)

// sizes are of workloads that take long, or much memory.
type sizes struct {
	large int // MiB in large files
	names int // in a directory that is listed
}

// growSteps are about volumes of several subvolumes. Each step has one of its own beside the system's.
func growSteps(n sizes) []volumeStep {
	return []volumeStep{
		{"rebalance: 10,000 files of 4 KiB", growSmall},
		{fmt.Sprintf("rebalance: %d MiB in %d files", n.large, largeFiles), growLarge(n.large)},
		{"throttle normal: beside small files", besideRebalance(fillSmall)},
		{"throttle normal: beside large files", besideRebalance(fillLarge(n.large))},
		{fmt.Sprintf("drain: %d files", 10*n.names), drainMany(n.names)},
		{fmt.Sprintf("3 subvolumes: ls -l of %d", n.names), listMany(n.names)},
		{"dispersed: rebuild", rebuildFragments},
		{"gateway: memory with 50 clients", gatewayMemory},
		{"nfs", nfsSpeed},
		{"nfs: memory with 100 clients", nfsMemory},
	}
}

// A grown is a second volume, named g, with any number of subvolumes and mounts.
type grown struct {
	replicated
	kind    string   // copies, fragments, or nothing
	disks   string   // the directory whose subdirectories b0 to b2 hold the bricks
	sets    int      // subvolumes that it has had
	mounted []string // its mount points, beginning with dir
	sharded bool
}

// newGrown creates the volume on the system's disks, and mounts it.
func newGrown(s replicated, kind string, sets int) (*grown, error) {
	g := &grown{replicated: s, kind: kind, disks: work}
	return g, g.create(sets)
}

// create creates and starts the volume with so many subvolumes, and mounts it once.
func (g *grown) create(sets int) error {
	bricks := ""
	for range sets {
		bricks += g.nextSet()
	}
	if err := cmp.Or(sh("mkdir -p %s/b{0,1,2} && %s volume create g %s %s force", g.disks, g.cli(), g.kind, bricks),
		g.configure("g"), sh("%s volume start g", g.cli())); err != nil {
		return err
	}
	if g.sharded {
		if err := sh("%s volume set g features.shard on", g.cli()); err != nil {
			return err
		}
	}
	_, err := g.mounts(1)
	return err
}

// mounts returns n mount points of the volume, and mounts those that are missing.
func (g *grown) mounts(n int) ([]string, error) {
	for i := len(g.mounted); i < n; i++ {
		dir := g.dir()
		if i > 0 {
			dir += strconv.Itoa(i)
		}
		if err := cmp.Or(os.MkdirAll(dir, 0o755), g.mount("g", dir)); err != nil {
			return nil, err
		}
		g.mounted = append(g.mounted, dir)
	}
	return slices.Clone(g.mounted[:n]), nil
}

func (g *grown) brick(disk, set int) string { return fmt.Sprintf("%s/b%d/set%d", g.disks, disk, set) }

func (g *grown) dir() string { return work + "/grown" }

// nextSet names the bricks of another subvolume: one or two on each disk, or only one.
func (g *grown) nextSet() (bricks string) {
	disks := []int{0, 1, 2}
	if g.kind == "" {
		disks = disks[g.sets%3:][:1]
	}
	for _, i := range disks {
		bricks += fmt.Sprintf(" %s:%s", address, g.brick(i, g.sets))
		if g.kind == fragments {
			bricks += fmt.Sprintf(" %s:%s-second", address, g.brick(i, g.sets))
		}
	}
	g.sets++
	return bricks
}

// remove removes the volume and all its files.
func (g *grown) remove() {
	sh("umount -l %s; %s volume stop g force; %[2]s snapshot delete volume g; %[2]s volume delete g; "+
		"rm -rf %s/b?/set*",
		strings.Join(g.mounted, " "), g.cli(), g.disks)
}

// A move is what a rebalance took.
type move struct {
	seconds  float64
	cpu      float64 // seconds of all the system's processes
	peak     float64 // MiB resident of the process that moves files
	requests float64 // that reached bricks
	files    float64 // that moved
}

// rebalance adds a subvolume, and moves there what belongs there, for enoughMoving at most. With "force" GlusterFS
// moves files between bricks on the same disk, too.
func (g *grown) rebalance() (m move, err error) {
	if err := cmp.Or(sh("%s volume add-brick g %s force", g.cli(), g.nextSet()), g.clearProfile()); err != nil {
		return m, err
	}
	begin := time.Now()
	busy, _ := usage(g.commands())
	if err := sh("%s volume rebalance g start force", g.cli()); err != nil {
		return m, err
	}
	ended, mover := false, 0.0
	for !ended && time.Since(begin) < enoughMoving {
		pid := pidWith(g, g.mover())
		mover, _ = usageOf(pid)
		m.peak = max(m.peak, peakMemory(pid))
		if ended = sh("%s volume rebalance g status | grep -q ' completed '", g.cli()) == nil; !ended {
			time.Sleep(200 * time.Millisecond)
		}
	}
	m.seconds = time.Since(begin).Seconds()
	after, _ := usage(g.commands())
	if m.cpu = after - busy; pidWith(g, g.mover()) == 0 { // GlusterFS's process ends when all is done
		m.cpu += mover
	}
	if m.requests, _, err = g.requests(); err != nil {
		return m, err
	}
	if !ended {
		if err := sh("%s volume rebalance g stop", g.cli()); err != nil {
			return m, err
		}
	}
	m.files, err = g.arrived(ended)
	return m, err
}

// clearProfile starts profiling, unless it is running, and clears the bricks' counters.
func (g *grown) clearProfile() error {
	return sh("%s volume profile g start; %[1]s volume profile g info clear", g.cli())
}

// requests counts those that bricks have had since the counters were cleared.
func (g *grown) requests() (n float64, byFop map[string]float64, err error) {
	byFop = map[string]float64{}
	text, err := exec.Command("bash", "-c", g.cli()+" volume profile g info cumulative").Output()
	for line := range strings.Lines(string(text)) {
		if f := strings.Fields(line); len(f) == 9 && f[2] == "ns" { // 1.5 20.0 ns 10.0 ns 30.0 ns 7 LOOKUP
			calls, _ := strconv.ParseFloat(f[7], 64)
			n += calls
			byFop[f[8]] += calls
		}
	}
	return n, byFop, err
}

// arrived counts the files on the newest subvolume. If all is done, about half of them must be there: else something
// else was measured.
func (g *grown) arrived(all bool) (float64, error) {
	var n [2]float64
	for set := range n {
		files, err := filepath.Glob(fmt.Sprintf("%s/b0/set%d/d*/f*", work, set))
		if err != nil {
			return 0, err
		}
		for _, f := range files {
			if info, err := os.Stat(f); err == nil && info.Mode()&os.ModeSticky == 0 {
				n[set]++
			}
		}
	}
	if part := n[1] / (n[0] + n[1]); n[1] == 0 || all && !(part > 0.25 && part < 0.75) {
		return 0, fmt.Errorf("the old bricks have %v files, the new ones %v", n[0], n[1])
	}
	return n[1], nil
}

// peakMemory is the most that a process has had resident, in MiB; 0 if it is gone.
func peakMemory(pid int) float64 {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	for line := range strings.Lines(string(text)) {
		if v, ok := strings.CutPrefix(line, "VmHWM:"); ok {
			kib, _ := strconv.ParseFloat(strings.Fields(v)[0], 64)
			return kib / 1024
		}
	}
	return 0
}

func growSmall(s replicated, row func(string, float64, string)) error {
	g, err := newGrown(s, copies, 1)
	if err != nil {
		return err
	}
	defer g.remove()
	if err := makeFiles(g.dir(), grownDirs, nil); err != nil {
		return err
	}
	m, err := g.rebalance()
	if err != nil {
		return err
	}
	row("", m.files/m.seconds, "moved/s")
	row("CPU per moved file", m.cpu/m.files*1e6, "us")
	row("requests per moved file", m.requests/m.files, "")
	row("mover's peak memory", m.peak, "MiB")
	var lost atomic.Int64 // GlusterFS has hidden some (2026-12-23)
	err = eachFile(grownDirs, func(dir, name string) error {
		err := readSmall(filepath.Join(g.dir(), dir), name)
		if errors.Is(err, fs.ErrNotExist) {
			lost.Add(1)
			err = nil
		}
		return err
	})
	row("files that programs do not find any more", float64(lost.Load()), "")
	return err
}

// eachFile calls f for all files that makeFiles has made.
func eachFile(dirs int, f func(dir, name string) error) error {
	var wg sync.WaitGroup
	errs := make([]error, threads)
	for t := range threads {
		wg.Go(func() {
			for i := t; i < dirs*perDir && errs[t] == nil; i += threads {
				errs[t] = f(fmt.Sprintf("d%d", i/perDir), fmt.Sprintf("f%d", i%perDir))
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

func growLarge(size int) func(replicated, func(string, float64, string)) error {
	return func(s replicated, row func(string, float64, string)) error {
		g, err := newGrown(s, copies, 1)
		if err != nil {
			return err
		}
		defer g.remove()
		if err := cmp.Or(fillLarge(size)(g.dir()+"/d"), sh("cd %s/d && sha256sum f* >%s/sums", g.dir(),
			work)); err != nil {
			return err
		}
		m, err := g.rebalance()
		if err != nil {
			return err
		}
		moved := m.files * float64(size/largeFiles)
		row("", moved/m.seconds, "MiB/s")
		row("CPU per moved MiB", m.cpu/moved*1e6, "us")
		row("mover's peak memory", m.peak, "MiB")
		return sh("cd %s/d && sha256sum --quiet -c %s/sums", g.dir(), work)
	}
}

// listMany lists a directory with attributes, after a new mount.
func listMany(names int) func(replicated, func(string, float64, string)) error {
	return func(s replicated, row func(string, float64, string)) error {
		g, err := newGrown(s, "", 3)
		if err != nil {
			return err
		}
		defer g.remove()
		if err := makeNames(g.dir(), names); err != nil {
			return err
		}
		if err := eventually("umount %s", g.dir()); err != nil {
			return err
		}
		if err := g.mount("g", g.dir()); err != nil {
			return err
		}
		begin := time.Now()
		busy, _ := usage(g.commands())
		out, err := exec.Command("ls", "-l", g.dir()).Output()
		if err != nil {
			return err
		}
		took := time.Since(begin).Seconds()
		after, _ := usage(g.commands())
		if n := strings.Count(string(out), "\n") - 1; n != names {
			return fmt.Errorf("%d of %d names are listed", n, names)
		}
		row("", float64(names)/took, "files/s")
		row("CPU per name", (after-busy)/float64(names)*1e6, "us")
		return nil
	}
}

// makeNames makes n empty files in a directory.
func makeNames(dir string, n int) error {
	var wg sync.WaitGroup
	errs := make([]error, threads)
	for t := range threads {
		wg.Go(func() {
			for i := t; i < n && errs[t] == nil; i += threads {
				errs[t] = syscall.Mknod(fmt.Sprintf("%s/name%d", dir, i), syscall.S_IFREG|0o644, 0)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}
