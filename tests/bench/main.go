// Command bench measures gofs and other filesystems side by side, in turns, on this machine. All that the documentation
// says about speed comes from it.
//
// Disks are loop devices whose images lie in memory. A run has network, mount and PID namespaces of its own, and uses
// addresses that exist only there. docs/reference/benchmarks.md has the results and the method. There are three sets of
// workloads:
//
//	go run ./tests/bench -compare    # make bench: a few rows over a link, beside GlusterFS, CephFS and MooseFS
//	go run ./tests/bench             # make bench-all: all the others, beside GlusterFS and the bare disk
//	go run ./tests/bench -s3         # make bench-s3: the S3 server, beside MinIO, SeaweedFS and Garage
//
// A full comparison replaces the chart and the figures in README.md and docs/reference/benchmarks.md. To do only that,
// from a saved run:
//
//	go run ./tests/bench -redraw FILE
//
// # make bench
//
// Every run prints its tables, draws bin/bench.svg, and saves bench.json with each round's figure and the CPU time,
// packets and wake-ups per operation. One with -only, -systems, -scale, -gofs, -profile or GOFS_PLAIN (internal/tuning)
// leaves the documents alone. Some values for BENCHFLAGS:
//
//	-only git -systems gofs,moosefs    some rows, on some of gofs, never, gluster, ceph, moosefs and xfs
//	-scale 0.1                         a quick check that everything runs
//	-systems gofs -gofs BINARY         another build; alternate two to tell a change from noise
//	-systems gofs -profile DIR         a perf recording of each row
//
// # make bench-all
//
// The volume is replica 2 arbiter 1, and the client is on the server without TLS, unless a row says otherwise. A cold
// row remounts first, which empties the page cache of local XFS, but not that of the other systems' bricks. The groups
// of rows, for -only, are:
//
//   - small: four threads with 1,000 files of 4 KiB each, 100 to a directory.
//   - tree: common commands on 3,000 source files and their git repository. "Again" means with warm caches.
//   - everyday: small writes, appends to logs, replacing a file, sqlite, and two clients taking turns.
//   - fio: sequential and random I/O on large files.
//   - 0.5 ms away: tree (with 1,000 files), everyday and a synced write of 64 MiB, with a round trip of about 0.85 ms.
//   - shared: eight mounts that create files in one directory, deliver to a maildir, or append to one log. In the web
//     farm, seven read 200 pages while one replaces up to 20 a second.
//   - mounts: the shared create with 2, 8 and 32 mounts.
//   - width: one program on 1, 4 and 16 replica sets.
//   - growth: cp, rsync, git and rm on 1, 3 and 16 sets that share three disks, in memory and with hard disks' timing.
//   - own disks: eight mounts that sync files in separate trees, on one set and on four, with an emulated hard disk for
//     each brick.
//   - brick offline: one client after a data brick has been killed.
//   - real disk: all three bricks on the filesystem of /var/tmp, or of -disk DIR.
//   - image: fio on one file of 384 MiB on two replica sets, whole and sharded. Random I/O is direct, one request at a
//     time.
//   - quota: one client with and without a limit, and how much eight mounts on three sets can write under 100 MiB.
//   - interfaces: make bench's synced writes, scattered reads and large files, on disks in memory, through a mount,
//     NFS, the library, gofs fs and the gateway; and rsync -a beside cp -r. -only selects an interface as a whole.
//
// These run only if -only names them: nfs (gofs's server beside Ganesha on GlusterFS), trash, upload (gofs fs cp -r
// beside cp -r), heal, rebalance, scrub, snapshot, geo and scale. Some more values for BENCHFLAGS:
//
//	-only ^shared -systems gofs -requests    also count brick requests, by type (for the groups from shared on)
//	-systems tuned,gofs                      GlusterFS with its metadata-cache and nl-cache groups
//	-only ^fio -systems plain,tls            what encryption costs
//	-systems gofs,unchecked                  what checksums cost
//	-only ^small -systems gateway,gluster    GlusterFS's client through a gateway
//	-only rebalance -large 1024              needs memory for three times -large MiB
//
// # make bench-s3
//
// Each system has three nodes with a disk each, first in memory and then with hard disks' timing. Clients use the nodes
// in turn, begin requests for three seconds, and verify every download. On hard disks each object is read at most once,
// after its data has left the page cache, and nothing is listed. The rows "peak memory" and "page" are for gofs alone.
// Some values for BENCHFLAGS:
//
//	-only '^memory: PUT 4 KiB, 16' -systems gofs -profile DIR    one row, with a perf recording
//	-only '^hard disks' -systems gofs,garage                     on some of gofs, minio, seaweedfs and garage
//	-systems gofs,seaweedfs-sync                                 SeaweedFS on files with synchronous writes
//	-scale 0.05                                                  a quick check that everything runs
package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"

	"github.com/gofs/gofs/tests/slowdisk"
)

const (
	comparedSystems = "gofs,never,gluster,ceph,moosefs,xfs"
	otherSystems    = "xfs,gluster,gofs,never"
	defaultBinary   = "bin/gofs"
)

// options are the flags of a run.
type options struct {
	compare, s3         bool
	rounds              int
	scale               float64
	only, systems, gofs string
	jsonFile, svgFile   string
	root, profile, disk string
	requests            bool
	sizes               sizes
	plain               bool // GOFS_PLAIN is set
}

// full reports whether the run is fit to publish: the whole comparison, on this tree's binary, with nothing that slows
// it down.
func (o options) full() bool {
	return o.compare && o.only == "" && o.scale == 1 && o.systems == comparedSystems && o.gofs == defaultBinary &&
		o.profile == "" && !o.plain
}

func main() {
	slowdisk.ServeIfOrdered()
	o := options{plain: os.Getenv("GOFS_PLAIN") != ""}
	flag.BoolVar(&o.compare, "compare", false, "run the comparison of make bench, not the workloads of make bench-all")
	flag.BoolVar(&o.s3, "s3", false, "run the comparison of make bench-s3, on "+s3Systems)
	flag.IntVar(&o.rounds, "rounds", 3, "how often each workload is run on each system")
	flag.Float64Var(&o.scale, "scale", 1, "multiplies the size of the comparisons' workloads, and of the interfaces'")
	flag.StringVar(&o.only, "only", "", "run only workloads whose name matches")
	flag.StringVar(&o.systems, "systems", "", "which of "+comparedSystems+" (the default with -compare); without it "+
		"also tuned,unchecked,gateway,plain,tls (default "+otherSystems+")")
	flag.StringVar(&o.jsonFile, "json", "", "also save the result in this file")
	flag.StringVar(&o.svgFile, "svg", "", "also draw the comparison's chart in this file, even of a partial run")
	flag.StringVar(&o.root, "root", ".", "the source tree whose documents a full comparison updates")
	flag.StringVar(&o.gofs, "gofs", defaultBinary, "the gofs binary")
	flag.StringVar(&o.profile, "profile", "", "a directory for perf recordings of the standard rows")
	flag.StringVar(&o.disk, "disk", "/var/tmp", "a directory on a real disk, for the bricks of the real disk rows")
	flag.BoolVar(&o.requests, "requests", false, "count the bricks' requests in rows that have a volume of their own")
	flag.IntVar(&o.sizes.large, "large", 4096, "MiB of large files to rebalance; needs three times as much memory")
	flag.IntVar(&o.sizes.names, "names", 100000, "how many names are listed on three subvolumes")
	saved := flag.String("redraw", "", "measure nothing; regenerate the chart and table from this saved run")
	flag.Parse()
	if o.s3 {
		o.compare, o.systems = false, cmp.Or(o.systems, s3Systems)
	}
	if o.compare {
		o.systems = cmp.Or(o.systems, comparedSystems)
	}
	o.systems = cmp.Or(o.systems, otherSystems)
	var err error
	switch {
	case *saved != "":
		err = redraw(*saved, o.root)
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

func redraw(saved, root string) error {
	r, err := loadReport(saved)
	if err != nil {
		return err
	}
	return r.publish(root)
}

// reexec runs this program again in namespaces of its own. Its mounts and sockets are seen by no other process, and end
// with it.
func reexec() int {
	self, err := os.Executable()
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		return 1
	}
	for dir := range strings.FieldsSeq(privateDirs) {
		if !exists(dir) {
			defer os.Remove(dir) // the run creates it as a mount point
		}
	}
	signal.Notify(make(chan os.Signal, 1), os.Interrupt) // Ctrl-C ends the run, and this process cleans up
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
			fmt.Fprintln(os.Stderr, "bench: cannot create namespaces, which takes root:", err)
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
	all, err := o.chosenSystems(bin)
	if err != nil {
		return err
	}
	if err := isolate(); err != nil {
		return err
	}
	res := newResults(all)
	var turns []turn
	switch {
	case o.s3:
		if err := connectNodes(); err != nil {
			return err
		}
		turns = s3Turns(all, re.MatchString, o, res)
	case o.compare:
		if err := localOriginals.write(o.scale); err != nil {
			return err
		}
		turns = comparisonTurns(all, re.MatchString, o, res)
	default:
		for _, s := range all {
			turns = append(turns, turn{name: s.name(), size: 1, run: func() error {
				return withSystem(s, layout{sets: 1, copies: 2}, func(d *disks) error {
					return runAll(s, d, re, o, res)
				})
			}})
		}
	}
	if len(turns) == 0 || o.rounds < 1 {
		return errors.New("nothing to measure with these -only, -systems and -rounds; " +
			"go doc ./tests/bench lists the rows")
	}
	if err := runRounds(turns, o.rounds); err != nil {
		return err
	}
	rep.Rows = res.reportRows()
	switch {
	case o.s3:
		fmt.Print(s3Table(res.systems, rep.Rows), s3Differences)
	case o.compare:
		fmt.Print(rep.tables())
	default:
		res.print(os.Stdout)
	}
	return o.finish(rep)
}

// chosenSystems returns the systems of the run, if all of them can take part.
func (o options) chosenSystems(bin string) (all []system, err error) {
	if o.s3 {
		return o.chosenObjectStores(bin)
	}
	for name := range strings.SplitSeq(o.systems, ",") {
		s, err := newSystem(name, bin)
		if err != nil {
			return nil, err
		}
		if o.compare && !slices.ContainsFunc(contenders(), func(c contender) bool { return c.system == name }) {
			return nil, fmt.Errorf("%s is not part of the comparison; measure it with make bench-all", name)
		}
		if err := checkInstalled(s); err != nil {
			return nil, err
		}
		all = append(all, s)
	}
	return all, nil
}

// finish saves the run, and publishes it if it was a full one.
func (o options) finish(r report) error {
	if o.jsonFile != "" {
		if err := r.save(o.jsonFile); err != nil {
			return err
		}
	}
	if !o.compare {
		return nil
	}
	if o.svgFile != "" {
		if err := os.WriteFile(o.svgFile, []byte(r.chart()), 0o644); err != nil {
			return err
		}
	}
	if !r.Full {
		fmt.Fprintln(os.Stderr, "This was not a full run, so the documents are unchanged.")
		return nil
	}
	fmt.Fprintf(os.Stderr, "Updating %s, %s, %s and %s.\n", readmeFile, pageFile, chartFile, reportFile)
	return r.publish(o.root)
}

// runAll runs the workloads of make bench-all on a system.
func runAll(s system, d *disks, re *regexp.Regexp, o options, res *results) error {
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
			snapshotSteps(o.sizes), geoSteps(o.sizes), trashSteps(o.sizes))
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
	if g, ok := s.(*gofsSystem); ok && g.name() == "gofs" {
		if err := measureInterfaces(g, d, o, re.MatchString, res); err != nil {
			return err
		}
	}
	res.add(s, "cpu seconds, all processes", cpu, "s")
	res.add(s, "resident memory, all processes", rss, "MiB")
	return nil
}
