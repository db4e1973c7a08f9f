package main

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/gofs/gofs/internal/assert"
)

// background is the package that computes for minutes under a virtual clock. It starts first, at the lowest priority,
// and gets whatever time the others leave.
const background = "tests/sim"

// alone is the job that needs the machine to itself: it runs a hundred daemons with their real timeouts.
const alone = "server/mgmt TestHundredNodes"

// trials begins the names of jobs of which only one for each processor runs at a time. Each idles while it builds its
// pool and then needs half a processor, so the runner would start them all, and they would starve each other's daemons.
const trials = "tests/pool TestPromises"

func (j job) isTrial() bool { return strings.HasPrefix(j.name, trials) }

// split lists the packages in which every test is a job of its own. They run in this order and before the remaining
// packages, whose short jobs then keep the processors busy to the end.
var split = []string{"tests/rigs", "tests/gateways", "tests/package", "tests/pool", "tests/adopt", "tests/exchange",
	"tests/cluster", "tests/crashes", "tests/cli", "tests/graphs", "tests/web", "csi/cmd/gofs-csi", "server/mgmt",
	"client/mount", "client/volume", "client/fuse", "server/brick"}

// rareCollections is for the environment of Go programs that make much garbage and keep little of it.
const rareCollections = "GOGC=400"

// plan builds the test binaries and returns the jobs in the order in which they are to start.
func (s suite) plan(ctx context.Context, dirs []string, r *report) ([]job, error) {
	if len(dirs) == 0 {
		// Unlike "go list ./...", this also finds the packages of the modules csi and s3.
		files, err := output(ctx, ".", "git", "ls-files", "-co", "--exclude-standard", "*_test.go")
		if err != nil {
			return nil, err
		}
		for file := range strings.Lines(files) {
			dirs = append(dirs, filepath.Dir(file))
		}
	}
	for i, dir := range dirs {
		dirs[i] = filepath.Clean(dir)
	}
	slices.Sort(dirs)
	dirs = slices.Compact(dirs)
	order := slices.Concat([]string{background}, split, dirs)
	slices.SortFunc(dirs, func(a, b string) int { return slices.Index(order, a) - slices.Index(order, b) })

	var err error
	if s.out, err = filepath.Abs(s.out); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(filepath.Join(s.out, "logs"), 0o755); err != nil {
		return nil, err
	}
	fmt.Fprintf(r.out, "building the tests of %d packages\n", len(dirs))
	if err := s.build(ctx, dirs); err != nil {
		return nil, err
	}
	var jobs []job
	for _, dir := range dirs {
		more, err := s.jobsOf(ctx, dir)
		if err != nil {
			return nil, err
		}
		jobs = append(jobs, more...)
	}
	return jobs, nil
}

// build builds the test binaries that are not up to date, each as OUT/DIR.test. Loading the packages costs the go
// command about as much as linking one, so it gets all that it can take at once: it refuses two with the same name, but
// the subdirectories of one directory never have that.
func (s suite) build(ctx context.Context, dirs []string) error {
	siblings := map[string][]string{}
	for _, dir := range dirs {
		parent := filepath.Dir(dir)
		siblings[parent] = append(siblings[parent], "./"+filepath.Base(dir))
	}
	builds, ctx := errgroup.WithContext(ctx)
	builds.SetLimit(runtime.NumCPU())
	for _, parent := range slices.Sorted(maps.Keys(siblings)) {
		builds.Go(func() error {
			args := []string{rareCollections, "go", "test", "-c", "-vet=off", "-ldflags=-s " + assert.LinkerFlag,
				"-o", filepath.Join(s.out, parent) + "/"}
			_, err := output(ctx, parent, "env", append(args, siblings[parent]...)...)
			return err
		})
	}
	return builds.Wait()
}

// jobsOf returns the jobs of a package whose tests have been built.
func (s suite) jobsOf(ctx context.Context, dir string) (jobs []job, err error) {
	flat := strings.NewReplacer("/", "-", " ", "-")
	binary := filepath.Join(s.out, dir+".test")
	add := func(name, pattern string) {
		for i := range s.count {
			log := filepath.Join(s.out, "logs", fmt.Sprintf("%s.%d.log", flat.Replace(name), i+1))
			jobs = append(jobs, job{name: name, dir: dir, binary: binary, pattern: pattern, args: s.args, log: log})
		}
	}
	if !slices.Contains(split, dir) {
		add(dir, s.run)
		return jobs, nil
	}
	tests, err := output(ctx, dir, binary, "-test.list", s.run)
	for test := range strings.FieldsSeq(tests) {
		if !strings.HasPrefix(test, "Benchmark") {
			add(dir+" "+test, "^"+test+"$")
		}
	}
	return jobs, err
}

// output runs a program in dir and returns its standard output. An error includes everything that it printed.
func output(ctx context.Context, dir, program string, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("in %s: %s: %w\n%s%s", dir, cmd, err, out, &stderr)
	}
	return string(out), nil
}
