package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/gofs/gofs/tests/slowdisk"
)

// The comparison is what "make bench" measures. For each volume and system it goes through four phases:
//
//  1. The system is set up from nothing.
//  2. A client beside the servers prepares a directory for each row.
//  3. For each row a client mounts anew from behind the link, and its workload is timed.
//  4. A new client beside the servers checks what each workload has left.
//
// So rows do not depend on each other, no client's cache helps a row or its check, and only the timed work waits for
// the link.

// The client's link.
const (
	roundTrip        = 2900 * time.Microsecond
	arbiterRoundTrip = 20 * time.Millisecond
	rackRoundTrip    = 100 * time.Microsecond
	fastMbit         = 10000
	usualMbit        = 1000
	narrowMbit       = 200
)

// The size of the workloads at -scale 1. GlusterFS's times bound them.
const (
	sourceFiles  = 80
	projectFiles = 160 // git's row is not repeated
	sourcePerDir = 8
	replacements = 60
	transactions = 20
	largeMiB     = 64
	imageMiB     = 256
	// A tree that GlusterFS copies in ten seconds can take gofs a tenth of one, which is too short to time. So the
	// quickest workloads are repeated for at least this long.
	atLeast = time.Second
)

const localOriginals originals = work + "/originals"

// A situation is the state of a volume and of the link to it. Its rows are named "situation: workload".
type situation struct {
	name       string
	mbit       int  // the link's rate
	near       bool // a round trip takes rackRoundTrip
	farArbiter bool // the arbiter of the first set is arbiterRoundTrip away
	offline    bool // a data brick of the first set is killed, for good
	steps      []step
	aim        aim  // unless a step has its own
	savesCPU   bool // cpuAim applies
}

// needsBricks reports whether only GlusterFS and gofs can be in this situation.
func (c situation) needsBricks() bool { return c.farArbiter || c.offline }

// A trial is a volume and the situations that it goes through, in order.
type trial struct {
	layout
	situations []situation
}

// isSteady reports whether a trial's figures depend on a narrow link or on emulated disks, and so hardly vary. Such a
// trial is run only once.
func (t trial) isSteady() bool {
	return t.medium.isEmulated() ||
		!slices.ContainsFunc(t.situations, func(c situation) bool { return c.mbit != narrowMbit })
}

func hardDisks() medium { return medium{"hard disks", slowdisk.HardDisk()} }
func ssds() medium      { return medium{"SSDs", slowdisk.SSD()} }

// comparison returns all rows, with workloads of scale times the usual size.
func comparison(o originals, scale float64) []trial {
	const oneSet, threeSets = "1 set", "3 sets"
	files := scaled(sourceFiles, scale)
	period := time.Duration(scale * float64(atLeast))
	cp, diff := copyTrees(o.sources(), files, period), readTrees(o.sources(), files, period)
	git, rm := commitTree(o.project(), scaled(projectFiles, scale)), removeTrees(o.repository(), period)
	du, large := repeatDu(o.sources(), 2*period), o.writeLarge(scaled(largeMiB, scale))
	narrow := func(copies int) situation {
		return situation{name: fmt.Sprintf("%d Mbit/s, %d copies", narrowMbit, copies), mbit: narrowMbit,
			steps: []step{large}, aim: aim{0.85, ""}}
	}
	s := o.storage(throughMount, scaled(imageMiB, scale), 2*period)
	sqlite := sqliteCommits(scaled(2*transactions, scale))
	on := func(m medium) trial {
		return trial{layout{sets: 1, copies: 2, medium: m}, []situation{
			{name: m.name, mbit: fastMbit, near: true, steps: []step{
				aiming(syncAim, s.overwrites), aiming(syncAim, sqlite), aiming(syncAim, s.maildir),
				aiming(twoCopiesAim, s.scattered), aiming(twoCopiesAim, s.read)}},
			{name: m.name + ", " + formatMillis(roundTrip), mbit: fastMbit, steps: []step{aiming(writeAim, s.write)}}}}
	}
	return []trial{
		{layout{sets: 1, copies: 2}, []situation{
			{name: oneSet, mbit: usualMbit, steps: []step{cp, diff, git, rm,
				writeAndRename(scaled(replacements, scale)), sqliteCommits(scaled(transactions, scale)), large}},
			{name: "arbiter 20 ms away", mbit: usualMbit, farArbiter: true, steps: []step{cp, rm},
				aim: aim{0.8, oneSet}},
			narrow(2),
			{name: "10 Gbit/s", mbit: fastMbit, steps: []step{s.write, s.read}, savesCPU: true}}},
		{layout{sets: 1, copies: 3}, []situation{narrow(3)}},
		{layout{sets: 3, copies: 2}, []situation{
			{name: threeSets, mbit: usualMbit, steps: []step{cp, git, rm, du}, aim: aim{0.9, oneSet}},
			{name: "1 disk of 3 offline", mbit: usualMbit, offline: true, steps: []step{cp, du},
				aim: aim{0.8, threeSets}}}},
		on(hardDisks()),
		{layout{sets: 1, copies: 3, medium: hardDisks()}, []situation{{name: "hard disks, 3 copies", mbit: fastMbit,
			near: true, steps: []step{aiming(threeCopiesAim, s.read)}}}},
		on(ssds()),
	}
}

// aiming returns a step in which gofs should reach so many times the speed of one local disk.
func aiming(share float64, w step) step {
	w.aim = aim{share, localDisk}
	return w
}

func scaled(n int, scale float64) int { return max(1, int(float64(n)*scale)) }

// A job is one row on one system.
type job struct {
	step      // with the row's full name
	situation situation
}

// jobs returns the wanted rows that a system can run.
func (t trial) jobs(s system, wanted func(string) bool) (jobs []job) {
	for _, c := range t.situations {
		for _, w := range c.steps {
			if w.name = c.name + ": " + w.name; wanted(w.name) && t.includes(s, c) {
				jobs = append(jobs, job{w, c})
			}
		}
	}
	return jobs
}

// includes reports whether a system is measured in one of the trial's situations.
func (t trial) includes(s system, c situation) bool {
	_, hasBricks := s.(replicated)
	switch s.name() {
	case localSystem:
		return t.medium.isEmulated()
	case "never": // the mode matters little where the program syncs or reads
		return c.mbit != fastMbit
	}
	return hasBricks || !c.needsBricks()
}

// comparisonTurns returns one round of the comparison. The systems take turns on each volume, so that the figures of a
// row are taken close together.
func comparisonTurns(all []system, wanted func(string) bool, o options, res *results) (turns []turn) {
	for _, t := range comparison(localOriginals, o.scale) {
		for _, s := range all {
			if jobs := t.jobs(s, wanted); len(jobs) > 0 {
				turns = append(turns, turn{name: fmt.Sprintf("%s, %v", s.name(), t.layout), size: len(jobs) + 2,
					once: t.isSteady(),
					run: func() error {
						return forgivingPeers(s, res, func() error {
							return withSystem(s, t.layout, func(d *disks) error { return runJobs(s, d, jobs, o, res) })
						})
					}})
			}
		}
	}
	return turns
}

// forgivingPeers runs a turn, and starts it over once if a peer fails, which would otherwise cost the whole run.
// A failure of gofs always ends it.
func forgivingPeers(s system, res *results, turn func() error) error {
	rollBack := res.checkpoint(s)
	err := turn()
	if _, ours := s.(*gofsSystem); err == nil || ours || s.name() == "gofs" {
		return err
	}
	fmt.Fprintf(os.Stderr, "%s has failed, so its turn starts over: %v\n", s.name(), err)
	rollBack()
	return turn()
}

// runJobs does phases 2 to 4 on a system that is mounted beside its servers.
func runJobs(s system, d *disks, jobs []job, o options, res *results) error {
	forEach := func(doing string, do func(j job, dir string) error) error {
		for i, j := range jobs {
			if err := do(j, fmt.Sprintf("%s/row%d", s.dir(), i)); err != nil {
				return fmt.Errorf("%s %q: %w", doing, j.name, err)
			}
		}
		return nil
	}
	if err := forEach("preparing", func(j job, dir string) error {
		return cmp.Or(os.Mkdir(dir, 0o755), j.prepare.in(dir))
	}); err != nil {
		return err
	}
	l, err := newLink(roundTrip / 2)
	if err != nil {
		return err
	}
	defer l.close()
	defer s.mountFrom("")
	s.mountFrom(farNamespace)
	if err := forEach("measuring", func(j job, dir string) error {
		return j.measure(s, d, l, dir, o.profile, res)
	}); err != nil {
		return err
	}
	s.mountFrom("")
	if err := remountAndWait(s); err != nil {
		return err
	}
	return forEach("checking the result of", func(j job, dir string) error { return j.check.in(dir) })
}

// measure brings about the job's situation, and times it on a new mount.
func (j job) measure(s system, d *disks, l *link, dir, profile string, res *results) error {
	if err := j.situation.arrange(s, l); err != nil {
		return err
	}
	if err := remountAndWait(s); err != nil {
		return err
	}
	if g, ok := s.(*gofsSystem); ok {
		if err := g.checkMode(); err != nil {
			return err
		}
	}
	// Some clients connect to a server only when they first need it.
	if err := cmp.Or(shell(s.dir(), "echo >first; sync first; rm first"), j.warm.in(dir)); err != nil {
		return err
	}
	if err := j.quieten(s, d); err != nil {
		return err
	}
	read := d.bytesRead()
	if err := d.receive(j.stores, func() error {
		amount, err := measure(s, j.step, []string{dir}, profile, res)
		if read = d.bytesRead() - read; err == nil && j.fromDisk && float64(read) < 0.9*amount*j.bytesEach() {
			return fmt.Errorf("only %d bytes came from the disks, so a cache had the rest", read)
		}
		return err
	}); err != nil {
		return err
	}
	if j.situation.farArbiter && l.detoured.Load() == 0 {
		return errors.New("no packet went to the arbiter's port, so the arbiter was not far away")
	}
	return nil
}

// quieten keeps what came before the job from costing or saving it time at the disks.
func (j job) quieten(s system, d *disks) error {
	if c, ok := s.(*ceph); ok && j.fromDisk {
		return c.dropCaches()
	} else if j.fromDisk || d.medium.isEmulated() {
		return d.dropCaches()
	}
	return nil
}

// bytesEach returns how many bytes a job that reads from the disks counts as one.
func (j job) bytesEach() float64 {
	if j.unit == "MiB/s" {
		return 1 << 20
	}
	return pageSize
}

func (c situation) arrange(s system, l *link) (err error) {
	port := 0
	if c.farArbiter {
		if port, err = brickPort(s.(replicated), brickOf(arbiterDisk, 0)); err != nil {
			return err
		}
	}
	l.detour(port)
	if l.oneWay.Store(int64(roundTrip / 2)); c.near {
		l.oneWay.Store(int64(rackRoundTrip / 2))
	}
	if c.offline && exists(brickOf(staleBrick, 0)) {
		for set := 0; exists(brickOf(staleBrick, set)); set++ { // a tree may be on any of them
			if err := loseBrick(s.(replicated), brickOf(staleBrick, set)); err != nil {
				return err
			}
		}
		time.Sleep(settling)
	}
	return l.limit(c.mbit)
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// brickPort returns the TCP port of a brick of the system's volume.
func brickPort(s replicated, brick string) (int, error) {
	line := fmt.Sprintf("%s --xml volume status v %s:%s", s.cli(), address, brick)
	out, err := exec.Command("bash", "-c", line).CombinedOutput()
	found := regexp.MustCompile(`<port>([1-9]\d*)</port>`).FindSubmatch(out)
	if err != nil || found == nil {
		return 0, fmt.Errorf("%s does not show the brick's port:\n%s", line, out)
	}
	return strconv.Atoi(string(found[1]))
}
