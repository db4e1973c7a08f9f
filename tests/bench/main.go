// Command bench measures the bare disk, GlusterFS and gofs side by side, in turns, on this machine. All that the
// documentation says about speed comes from it.
//
// Bricks are XFS on loop devices whose images lie in memory. Every system runs in a network and mount namespace of its
// own making, on addresses that exist only there. Volumes are replica 2 arbiter 1.
//
//	go run ./tests/bench [-rounds 3] [-only REGEXP] [-systems gluster,gofs] [-json FILE] [-large MIB] [-names N]
//
// A full run also replaces the chart and the table of docs/benchmarks.md. To do only that, from a saved run:
//
//	go run ./tests/bench -redraw FILE
package main

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
)

const (
	defaultSystems = "xfs,gluster,gofs,never"
	defaultBinary  = "bin/gofs"
)

// options are the flags of a run.
type options struct {
	rounds                  int
	only, systems, gofs     string
	jsonFile, docs, profile string
	disk                    string
	requests                bool
	sizes                   sizes
	plain                   bool // GOFS_PLAIN is set
}

// full reports whether the run is fit to publish: all standard workloads and systems, on this tree's binary, with
// nothing that slows it down.
func (o options) full() bool {
	return o.only == "" && o.systems == defaultSystems && o.gofs == defaultBinary && o.profile == "" && !o.plain &&
		!o.requests
}

func main() {
	o := options{plain: os.Getenv("GOFS_PLAIN") != ""}
	flag.IntVar(&o.rounds, "rounds", 3, "how often each workload is run on each system")
	flag.StringVar(&o.only, "only", "", "run only workloads whose name matches")
	flag.StringVar(&o.systems, "systems", defaultSystems,
		"which of xfs, gluster, tuned, gofs, never, unchecked, gateway, plain, tls, in order")
	flag.StringVar(&o.jsonFile, "json", "", "also save the result in this file")
	flag.StringVar(&o.docs, "docs", "docs", "the directory whose chart and table a full run replaces")
	flag.StringVar(&o.gofs, "gofs", defaultBinary, "the gofs binary")
	flag.StringVar(&o.profile, "profile", "", "a directory for perf recordings of the standard rows")
	flag.StringVar(&o.disk, "disk", "/var/tmp", "a directory on a real disk, for the bricks of the real disk rows")
	flag.BoolVar(&o.requests, "requests", false, "count the bricks' requests in rows that have a volume of their own")
	flag.IntVar(&o.sizes.large, "large", 4096, "MiB of large files to rebalance; needs three times as much memory")
	flag.IntVar(&o.sizes.names, "names", 100000, "how many names are listed on three subvolumes")
	saved := flag.String("redraw", "", "measure nothing; regenerate the chart and table from this saved run")
	flag.Parse()
	var err error
	switch {
	case *saved != "":
		err = redraw(*saved, o.docs)
	case os.Getenv("GOFS_BENCH_INSIDE") == "":
		os.Exit(reexec())
	default:
		err = run(o)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func redraw(saved, docs string) error {
	r, err := loadReport(saved)
	if err != nil {
		return err
	}
	return r.publish(docs)
}

// reexec runs this program again in namespaces of its own. Its mounts and sockets are seen by no other process, and end
// with it.
func reexec() int {
	self, err := os.Executable()
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		return 1
	}
	cmd := exec.Command(self, os.Args[1:]...)
	cmd.Env = append(os.Environ(), "GOFS_BENCH_INSIDE=1")
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWNET | syscall.CLONE_NEWPID | syscall.CLONE_NEWUTS |
			syscall.CLONE_NEWIPC,
		Pdeathsig: syscall.SIGKILL,
	}
	runtime.LockOSThread() // Pdeathsig is about the thread
	if err := cmd.Run(); err != nil {
		if cmd.ProcessState == nil {
			fmt.Fprintln(os.Stderr, "bench:", err)
		}
		return 1
	}
	return 0
}

func run(o options) error {
	rep := newReport(o)
	re, err := regexp.Compile(o.only)
	if err != nil {
		return err
	}
	bin, err := filepath.Abs(o.gofs)
	if err != nil {
		return err
	}
	if err := isolate(); err != nil {
		return err
	}
	var all []system
	for _, name := range strings.Split(o.systems, ",") {
		s, err := newSystem(name, bin)
		if err != nil {
			return err
		}
		all = append(all, s)
	}
	res := newResults(all)
	for r := range o.rounds {
		for _, s := range all {
			fmt.Fprintf(os.Stderr, "round %d of %d: %s\n", r+1, o.rounds, s.name())
			if err := oneRound(s, re, o, res); err != nil {
				return fmt.Errorf("%s: %w", s.name(), err)
			}
		}
	}
	res.print(os.Stdout)
	rep.Rows = res.reportRows()
	return o.finish(rep)
}

// finish saves the run, and publishes it if it was a full one.
func (o options) finish(r report) error {
	if o.jsonFile != "" {
		if err := r.save(o.jsonFile); err != nil {
			return err
		}
	}
	if !r.Full {
		fmt.Fprintf(os.Stderr, "This was not a full run, so the chart and the table in %s are unchanged.\n", o.docs)
		return nil
	}
	fmt.Fprintf(os.Stderr, "Updating the chart and the table in %s.\n", o.docs)
	return r.publish(o.docs)
}

// oneRound sets a system up from nothing, runs all workloads, and takes it down.
func oneRound(s system, re *regexp.Regexp, o options, res *results) (err error) {
	disks, err := makeDisks()
	if err != nil {
		return err
	}
	defer disks.remove()
	if err := s.start(disks); err != nil {
		s.stop()
		return err
	}
	defer s.stop()
	all := groups
	if g, ok := s.(*gofsSystem); ok && re.String() != "" && g.variant != "gateway" { // GlusterFS has nothing like it
		all = slices.Concat(all, g.copyGroups())
	}
	for _, g := range all {
		if !anyWanted(g.steps, re.MatchString) {
			continue
		}
		if err := runGroup(s, g, o.profile, res); err != nil {
			return err
		}
	}
	if re.String() != "" { // this takes GlusterFS so long that it has to be asked for
		steps := slices.Concat(growSteps(o.sizes), scaleSteps(o.sizes), healSteps, scrubSteps(o.disk),
			snapshotSteps(o.sizes), geoSteps(o.sizes))
		if err := runReplicated(s, steps, re.MatchString, res); err != nil {
			return err
		}
	}
	cpu, rss := usage(s.commands()) // before the time-boxed rows, in which a faster system does more work
	if r, ok := s.(replicated); ok {
		all := slices.Concat(setups(), quotaSetups())
		if re.String() != "" && s.name() == "gofs" {
			all = append(all, snapshotSetups()...)
		}
		for _, u := range all {
			if err := u.run(r, o, re.MatchString, res); err != nil {
				return err
			}
		}
	}
	res.add(s, "cpu seconds, all processes", cpu, "s")
	res.add(s, "resident memory, all processes", rss, "MiB")
	return nil
}
