package main

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
)

// chosenObjectStores returns the systems of the S3 comparison, if all their programs are there.
func (o options) chosenObjectStores(bin string) (all []system, _ error) {
	for name := range strings.SplitSeq(o.systems, ",") {
		s, err := newObjectStore(name, bin)
		if err != nil {
			return nil, err
		}
		for _, program := range s.programs {
			if _, err := exec.LookPath(program); err != nil {
				return nil, fmt.Errorf("%s cannot be measured, because %s is not installed. Run make bench-s3, or %s",
					name, program, leaveOut)
			}
		}
		all = append(all, s)
	}
	return all, nil
}

// s3Turns returns the turns of the S3 comparison that have a wanted row.
func s3Turns(all []system, wanted func(string) bool, o options, res *results) (turns []turn) {
	// Steps remember which objects exist, so each round makes new ones.
	add := func(s system, m medium, steps func() []step) {
		where := cmp.Or(m.name, "memory")
		chosen := func() []step {
			named := steps()
			for i := range named {
				named[i].name = where + ": " + named[i].name
			}
			return slices.DeleteFunc(named, func(st step) bool { return !wanted(st.name) })
		}
		if size := len(chosen()); size > 0 {
			turns = append(turns, turn{name: s.name() + ", " + where, size: size, run: func() error {
				return forgivingPeers(s, res, func() error {
					return withSystem(s, layout{sets: 1, copies: 3, medium: m}, func(d *disks) error {
						return runS3Steps(s, d, chosen(), o.profile, res)
					})
				})
			}})
		}
	}
	for _, m := range []medium{{}, hardDisks()} {
		for _, s := range all {
			add(s, m, func() []step { return s3Steps(m, o.scale) })
		}
	}
	for _, s := range all {
		if s.name() == "gofs" {
			add(s, medium{}, func() []step { return s3LimitSteps(s.(*objectStore), o.scale) })
		}
	}
	return turns
}

func runS3Steps(s system, d *disks, steps []step, profile string, res *results) error {
	for _, st := range steps {
		if err := runS3Step(s, d, st, profile, res); err != nil {
			return fmt.Errorf("%s: %w", st.name, err)
		}
	}
	return nil
}

func runS3Step(s system, d *disks, st step, profile string, res *results) error {
	// No row pays for what an earlier one has left to the servers' caches or background work.
	if err := cmp.Or(st.prepare.in(""), syncAll(d.mounts)); err != nil {
		return err
	}
	awaitQuiet(d)
	if st.fromDisk {
		if err := d.dropCaches(); err != nil {
			return err
		}
	}
	before := d.flushes()
	amount, err := measure(s, st, []string{""}, profile, res)
	if err != nil {
		return err
	}
	if where, ok := strings.CutSuffix(st.name, singleRow); ok { // with one client, no two uploads share a flush
		each := float64(d.flushes()-before) / amount
		res.add(s, where+flushRow, each, "per object")
		fmt.Fprintf(os.Stderr, "  %-44s %10.1f\n", "flushes of all disks for each", each)
	}
	return st.check.in("")
}

// awaitQuiet waits until the disks are no longer being flushed, or gives up.
func awaitQuiet(d *disks) {
	const pause, patience = 200 * time.Millisecond, 20 * time.Second
	start := time.Now()
	for before := int64(-1); d.flushes() != before; time.Sleep(pause) {
		if before = d.flushes(); time.Since(start) > patience {
			fmt.Fprintln(os.Stderr, "  the disks are still busy as the next row begins")
			return
		}
	}
}

// s3Table returns the medians in Markdown, with gofs's speed as a multiple of the best peer's.
func s3Table(systems []string, rows []reportRow) string {
	text := tableHead(slices.Concat([]string{"Workload", "Unit"}, systems, []string{"gofs / best peer"}))
	for _, row := range rows {
		cells, best := []string{row.Workload, row.Unit}, 0.0
		for _, s := range systems {
			v, measured := row.Median[s]
			if s != "gofs" && strings.HasSuffix(row.Unit, "/s") {
				best = max(best, v)
			}
			cell := formatSpeed(v)
			if measured && v == 0 {
				cell = "0"
			}
			cells = append(cells, cell)
		}
		text += tableLine(append(cells, formatRatio(quotient(row.Median["gofs"], best))))
	}
	return text
}
