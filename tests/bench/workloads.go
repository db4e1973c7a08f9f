package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// A step is one measured workload. Its result is a rate (more is better).
type step struct {
	name string
	unit string
	cold bool // remount before
	// writes adds a syncfs(2) to the step's time, so that it includes sending whatever the client has buffered.
	writes bool
	// run returns how much it did. Its time is taken, unless rated is set: then it returns the rate.
	run   func(dir string) (amount float64, err error)
	rated bool
	// shared replaces run in a step for several clients. It gets the same directory on each of so many mounts.
	shared func(dirs []string) (amount float64, err error)
	mounts int
	// prepare runs before the clock starts. Only the steps of a setup and of the comparison have it.
	prepare action
	// The rest is for the comparison. warm runs on the timed mount before the clock starts, and check on another mount
	// afterwards. stores is how many bytes each copy must have on the servers' disks when the clock stops.
	warm, check action
	stores      int64
	aim         aim
	fromDisk    bool // it reads, after the servers' caches have been emptied too
}

// An action does something in a directory.
type action func(dir string) error

// in does the action, if there is one.
func (a action) in(dir string) error {
	if a == nil {
		return nil
	}
	return a(dir)
}

func anyWanted(steps []step, wanted func(name string) bool) bool {
	return slices.ContainsFunc(steps, func(w step) bool { return wanted(w.name) })
}

// A group is steps that build on each other.
type group struct {
	prepare func(dir string) error
	far     bool // the client is behind a link of shortDelay
	steps   []step
}

const (
	threads   = 4
	perThread = 1000
	perDir    = 100
	treeFiles = 3000
	farFiles  = 1000
)

var groups = []group{
	{steps: []step{
		{name: "small: create 4 KiB", unit: "files/s", writes: true, run: small(createSmall)},
		{name: "small: cold stat", unit: "files/s", cold: true, run: small(statSmall)},
		{name: "small: cold read", unit: "files/s", cold: true, run: small(readSmall)},
		{name: "small: ls -l", unit: "files/s", cold: true, run: listSmall},
		{name: "small: rename", unit: "files/s", writes: true, run: small(renameSmall)},
		{name: "small: unlink", unit: "files/s", writes: true, run: small(unlinkSmall)},
	}},
	{prepare: makeTar(treeFiles), steps: treeSteps("tree: ", treeFiles)},
	{steps: append(everydaySteps("everyday: ", 1000),
		step{name: "everyday: two clients in turns", unit: "files/s", writes: true, mounts: 2, shared: takeTurns})},
	{steps: []step{
		{name: "fio: 1 MiB sequential write", unit: "MiB/s", rated: true, run: fio("write", 1024, 1,
			"--bs=1m --size=512m --end_fsync=1")},
		{name: "fio: 1 MiB sequential read", unit: "MiB/s", rated: true, cold: true,
			run: fio("read", 1024, 1, "--bs=1m --size=512m")},
		{name: "fio: 4 KiB random write", unit: "KiB/s", rated: true, run: fio("randwrite", 1, 4,
			"--bs=4k --size=64m --runtime=5 --time_based --end_fsync=1")},
		{name: "fio: 4 KiB random read", unit: "KiB/s", rated: true, cold: true,
			run: fio("randread", 1, 4, "--bs=4k --size=64m --runtime=5 --time_based")},
		{name: "fio: 4 KiB write+fsync", unit: "KiB/s", rated: true, run: fio("write", 1, 1,
			"--bs=4k --size=8m --fsync=1 --runtime=5 --time_based")},
	}},
	{prepare: makeTar(farFiles), far: true, steps: treeSteps("0.5 ms away: ", farFiles)},
	{far: true, steps: below("away", everydaySteps("0.5 ms away: ", 300))},
	{far: true, steps: []step{syncedWrite("0.5 ms away: large synced write", 64)}},
}

// treeSteps are what people do with a tree of source files.
func treeSteps(prefix string, files int) []step {
	on := func(name, command string) step {
		command = strings.NewReplacer("TAR", tarOf(files), "TREE", fmt.Sprintf("tree%d", files)).Replace(command)
		return step{name: prefix + name, unit: "files/s", run: func(root string) (float64, error) {
			return float64(files), shell(root, command)
		}}
	}
	writing := func(s step) step { s.writes = true; return s }
	cold := func(s step) step { s.cold = true; return s }
	return []step{
		writing(on("untar", "mkdir TREE && tar -xf TAR -C TREE")),
		writing(on("cp -a", "cp -a TREE copy")),
		cold(on("ls -lR", "ls -lR TREE")),
		cold(on("find", "find TREE -type f -size +1k | wc -l")),
		on("find again", "find TREE -type f -size +1k | wc -l"),
		on("du again", "du -s TREE"),
		cold(on("git status", "cd TREE && git status")),
		on("git status again", "cd TREE && git status"),
		cold(on("grep -r", "grep -r --exclude-dir=.git 'file 77$' TREE")),
		on("grep -r again", "grep -r --exclude-dir=.git 'file 77$' TREE"),
		writing(on("rm -rf", "rm -rf copy")),
	}
}

func runGroup(s system, g group, profile string, res *results) error {
	if g.prepare != nil {
		if err := g.prepare(s.dir()); err != nil {
			return err
		}
	}
	if g.far {
		back, err := moveAway(s)
		if err != nil {
			return err
		}
		defer back()
	}
	for _, w := range g.steps {
		dirs := []string{s.dir()}
		if w.mounts == 2 {
			second, err := s.second()
			if err != nil {
				return fmt.Errorf("%s: %w", w.name, err)
			}
			dirs = append(dirs, second)
		}
		if w.cold {
			if err := remountAndWait(s); err != nil {
				return fmt.Errorf("%s: %w", w.name, err)
			}
		}
		if _, err := measure(s, w, dirs, profile, res); err != nil {
			return fmt.Errorf("%s: %w", w.name, err)
		}
	}
	return nil
}

// measure times a step, adds its row to the results, and returns how much it did. dirs has a directory for each mount.
func measure(s system, w step, dirs []string, profile string, res *results) (amount float64, err error) {
	recorder, err := record(profile, s.name()+" "+w.name)
	if err != nil {
		return 0, err
	}
	before := costOf(s) // first, or reading /proc would count as the row's time
	start := time.Now()
	if w.shared != nil {
		amount, err = w.shared(dirs)
	} else {
		amount, err = w.run(dirs[0])
	}
	if err == nil && w.writes {
		err = syncAll(dirs)
	}
	rate := amount
	if !w.rated {
		rate = amount / time.Since(start).Seconds()
	}
	recorder.stop()
	if err != nil {
		return 0, err
	}
	res.add(s, w.name, rate, w.unit)
	fmt.Fprintf(os.Stderr, "  %-44s %10.1f %-9s", w.name, rate, w.unit)
	if !w.rated {
		each := costOf(s).since(before, amount)
		res.addCost(s, w.name, each)
		fmt.Fprintf(os.Stderr, " each: %v", each)
	}
	fmt.Fprintln(os.Stderr)
	return amount, nil
}

// syncAll syncs the mounts of all the directories at once.
func syncAll(dirs []string) error {
	var wg sync.WaitGroup
	errs := make([]error, len(dirs))
	for i, dir := range dirs {
		wg.Go(func() { errs[i] = syncFS(dir) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

func syncFS(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	return os.NewSyscallError("syncfs", unix.Syncfs(int(f.Fd())))
}

// remountAndWait mounts anew, and waits until the old mount's processes have ended. They would share the processors
// with the next step, and take what they have used out of its cost.
func remountAndWait(s system) error {
	before := len(running(s.commands()))
	if err := s.remount(); err != nil {
		return err
	}
	for end := time.Now().Add(10 * time.Second); len(running(s.commands())) > before && time.Now().Before(end); {
		time.Sleep(10 * time.Millisecond)
	}
	return nil
}

// record has perf write what all CPUs do to a file in dir, until stopped; without dir it does nothing.
// Look at it with "perf report --no-children -s comm,symbol -i FILE".
func record(dir, workload string) (*server, error) {
	if dir == "" {
		return nil, nil
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	file := filepath.Join(dir, strings.NewReplacer(" ", "-", ":", "", "/", "").Replace(workload)+".perf")
	// Short workloads would be over before perf has begun. So its command, which it starts last, is waited for.
	cmd := exec.Command("perf", "record", "-q", "-a", "-g", "-F", "999", "-o", file, "--",
		"sh", "-c", "echo; exec sleep infinity")
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	recorder := &server{cmd}
	if _, err := out.Read(make([]byte, 1)); err != nil {
		recorder.stop()
		return nil, fmt.Errorf("perf ended before it recorded %s: %w", workload, err)
	}
	return recorder, nil
}

// small runs f for each file of each thread, the threads at once.
func small(f func(dir, name string) error) func(string) (float64, error) {
	return func(root string) (float64, error) {
		var wg sync.WaitGroup
		errs := make([]error, threads)
		for t := range threads {
			wg.Go(func() {
				for i := range perThread {
					dir := filepath.Join(root, fmt.Sprintf("small/t%d/d%d", t, i/perDir))
					if errs[t] = f(dir, fmt.Sprintf("file%d", i)); errs[t] != nil {
						return
					}
				}
			})
		}
		wg.Wait()
		for _, err := range errs {
			if err != nil {
				return 0, err
			}
		}
		return threads * perThread, nil
	}
}

var block = []byte(strings.Repeat("gofs and GlusterFS side by side\n", 128)) // 4 KiB

func createSmall(dir, name string) error {
	if strings.HasSuffix(name, "00") || name == "file0" {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
	}
	return os.WriteFile(filepath.Join(dir, name), block, 0o644)
}

func statSmall(dir, name string) error {
	_, err := os.Stat(filepath.Join(dir, name))
	return err
}

func readSmall(dir, name string) error {
	b, err := os.ReadFile(filepath.Join(dir, name))
	if err == nil && string(b) != string(block) {
		return fmt.Errorf("%s/%s holds something else than was written", dir, name)
	}
	return err
}

func renameSmall(dir, name string) error {
	return os.Rename(filepath.Join(dir, name), filepath.Join(dir, name+".renamed"))
}

func unlinkSmall(dir, name string) error { return os.Remove(filepath.Join(dir, name+".renamed")) }

func listSmall(root string) (float64, error) {
	return threads * perThread, exec.Command("ls", "-lR", filepath.Join(root, "small")).Run()
}

func tarOf(files int) string { return fmt.Sprintf("%s/tree%d.tar", work, files) }

// makeTar packs a tree: source-like files of 0.5 to 16 KiB in nested directories, under git.
func makeTar(files int) func(string) error {
	return func(string) error { return packTree(tarOf(files), fmt.Sprintf("%s/tree%d", work, files), files) }
}

func packTree(tar, root string, files int) error {
	if _, err := os.Stat(tar); err == nil {
		return nil
	}
	if err := writeTree(root, files, 50); err != nil {
		return err
	}
	return sh(`cd %s && git init -q && git config user.name b && git config user.email b@b &&
git config gc.auto 0 && git add -A && git commit -qm x && tar -cf %s .`, root, tar)
}

// writeTree writes source-like files of 0.5 to 16 KiB, perDir in each directory, two levels down.
func writeTree(root string, files, perDir int) error {
	for i := range files {
		dir := filepath.Join(root, fmt.Sprintf("src%d/pkg%d", i/perDir/10, i/perDir%10))
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
		size := 512 << (i % 6)
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprintf("file%d.go", i)),
			[]byte(strings.Repeat(fmt.Sprintf("// line of file %d\n", i), size/18)), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// shell runs a command in a directory.
//
// It must not use exec.Cmd.Dir. That changes directory between vfork and exec, when the garbage collector cannot stop
// this thread. It stops the others meanwhile, and so the link over which the mount would get its answer.
func shell(dir, command string) error {
	cmd := exec.Command("bash", "-ec", `cd -- "$1"; `+command, "bash", dir)
	cmd.Env = append(os.Environ(), "GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=safe.directory", "GIT_CONFIG_VALUE_0=*",
		"GIT_CONFIG_GLOBAL=/dev/null", "GIT_CONFIG_NOSYSTEM=1") // no hooks, signing or fsync of the user's
	var said bytes.Buffer
	cmd.Stderr = &said
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s: %v\n%s", command, err, &said)
	}
	return nil
}

// fio returns the bandwidth of one job description, in KiB/s divided by div.
func fio(rw string, div float64, jobs int, args string) func(string) (float64, error) {
	return func(root string) (float64, error) {
		line := fmt.Sprintf("fio --output-format=json --name=f --directory=%s --filename_format='fio.$jobnum' "+
			"--rw=%s --numjobs=%d --group_reporting --ioengine=psync --fallocate=none %s", root, rw, jobs, args)
		out, err := exec.Command("bash", "-c", line).Output()
		if err != nil {
			return 0, fmt.Errorf("%s: %w\n%s", line, err, out)
		}
		var r struct {
			Jobs []struct {
				Read, Write struct {
					BW float64 `json:"bw"`
				}
			}
		}
		if i := strings.IndexByte(string(out), '{'); i > 0 {
			out = out[i:] // warnings come first
		}
		if err := json.Unmarshal(out, &r); err != nil || len(r.Jobs) == 0 {
			return 0, fmt.Errorf("fio said something unexpected: %v", err)
		}
		return (r.Jobs[0].Read.BW + r.Jobs[0].Write.BW) / div, nil
	}
}
