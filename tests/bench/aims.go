package main

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
)

// A contender is a system of the comparison, as the documents show it.
type contender struct {
	system, label, color string
	peer                 bool // it is another distributed filesystem
}

func contenders() []contender {
	return []contender{
		{"gofs", "gofs", "#0f766e", false},
		{"never", "gofs, close waits", "#7cc4bb", false},
		{"gluster", "GlusterFS", "#57606a", true},
		{"ceph", "CephFS", "#8c959f", true},
		{"moosefs", "MooseFS", "#b6bec7", true},
		{localSystem, localDisk, "#c9a227", false},
	}
}

func distributed() []contender {
	return slices.DeleteFunc(contenders(), func(c contender) bool { return c.system == localSystem })
}

func peers() []contender {
	return slices.DeleteFunc(contenders(), func(c contender) bool { return !c.peer })
}

// An aim is the share of its speed in another situation that gofs should keep. If of is empty, it is the share of the
// link's rate, and if it is localDisk, of that disk's speed. The zero aim is none.
type aim struct {
	share float64
	of    string
}

// localSystem is one disk of the same kind, used directly. The documents call it localDisk.
const localSystem, localDisk = "xfs", "local XFS"

// The aims on hard disks and SSDs, as shares of localDisk's speed. The link is faster than either.
const (
	syncAim        = 1 / 1.2
	twoCopiesAim   = 1.8 // for reads
	threeCopiesAim = 2.5
	writeAim       = 0.9
)

const (
	// cpuAim is the share of the best peer's processor time for each MiB that gofs may take.
	cpuAim = 0.5
	// interfaceAim is the share of the mount's speed that other interfaces should reach, and rsync of that of cp.
	interfaceAim = 1 / 1.5
)

// baseOfInterface returns the row of make bench-all against which interfaceAim measures another, or "".
func baseOfInterface(row string) string {
	_, workload, _ := strings.Cut(row, ": ")
	if row == treeByRsync {
		return treeByCp
	} else if !strings.HasPrefix(row, interfaceRows) || strings.HasPrefix(row, mountRows) {
		return ""
	}
	return mountRows + workload
}

// A finding is a measured row of the comparison, with what it takes to judge it.
type finding struct {
	reportRow
	situation situation
	aim       aim
	// base is each system's speed of which aim asks for a share; nil if the row has no such aim.
	base map[string]float64
}

// findings returns the rows of the comparison that the run has measured.
func (r report) findings() (all []finding) {
	rows := map[string]reportRow{}
	for _, row := range r.Rows {
		rows[row.Workload] = row
	}
	var situations []situation
	for _, t := range comparison(localOriginals, 1) {
		situations = append(situations, t.situations...)
	}
	slices.SortStableFunc(situations, func(a, b situation) int { return a.place() - b.place() })
	for _, c := range situations {
		for _, w := range c.steps {
			row, measured := rows[c.name+": "+w.name]
			if !measured {
				continue
			}
			f := finding{reportRow: row, situation: c, aim: cmp.Or(w.aim, c.aim)}
			switch {
			case f.aim.of == localDisk:
				f.base = row.forAll(row.Median[localSystem])
				delete(f.base, localSystem)
			case f.aim.of != "":
				f.base = rows[f.aim.of+": "+w.name].Median
			case f.aim.share > 0:
				f.base = row.forAll(float64(c.mbit) * 1e6 / 8 / (1 << 20))
			}
			all = append(all, f)
		}
	}
	return all
}

// forAll returns the same speed for each of the row's systems.
func (row reportRow) forAll(speed float64) map[string]float64 {
	all := map[string]float64{}
	for system := range row.Median {
		all[system] = speed
	}
	return all
}

// place orders the situations for readers: the usual ones, the fast link and the disks, the narrow link, the faults.
func (c situation) place() int {
	switch {
	case c.needsBricks():
		return 3
	case c.mbit == narrowMbit:
		return 2
	case c.mbit == fastMbit:
		return 1
	}
	return 0
}

// lead is how many times as fast as another system gofs is; 0 if either was not measured.
func (f finding) lead(system string) float64 { return quotient(f.Median["gofs"], f.Median[system]) }

// share is the part of its base that a system reaches; 0 if that is not known.
func (f finding) share(system string) float64 { return quotient(f.Median[system], f.base[system]) }

func quotient(a, b float64) float64 {
	if b == 0 {
		return 0
	}
	return a / b
}

// baseName says what a share is of.
func (f finding) baseName() string {
	if f.aim.of == "" {
		return "the link"
	}
	return f.aim.of
}

// bestPeer returns the fastest of the other systems.
func (f finding) bestPeer() contender {
	return slices.MaxFunc(peers(), func(a, b contender) int {
		return cmp.Compare(f.Median[a.system], f.Median[b.system])
	})
}

// wantedLead is the aim against the best peer: twice its speed with small files, and otherwise to be ahead.
func (f finding) wantedLead() float64 {
	if f.Unit == "files/s" && !f.situation.needsBricks() {
		return 2
	}
	return 1
}

// hasAllPeers reports whether every peer has run the row.
func (f finding) hasAllPeers() bool {
	return !slices.ContainsFunc(peers(), func(c contender) bool { return f.Median[c.system] == 0 })
}

// cpuShare returns the peer that takes the least processor time, and how many times that gofs takes. It is 0 if the row
// has no such aim, or that is not known.
func (f finding) cpuShare() (best contender, share float64) {
	for _, peer := range peers() {
		if s := quotient(f.Each["gofs"].OwnCPU, f.Each[peer.system].OwnCPU); s > share && f.situation.savesCPU {
			best, share = peer, s
		}
	}
	return best, share
}

// misses describes the aims that gofs misses in this row; "" if there are none.
func (f finding) misses() string {
	var missed []string
	best := f.bestPeer()
	if lead := f.lead(best.system); lead > 0 && lead < f.wantedLead() {
		missed = append(missed, fmt.Sprintf("%s times the speed of %s (aim: %g)", formatRatio(lead), best.label,
			f.wantedLead()))
	}
	if share := f.share("gofs"); share > 0 && share < f.aim.share {
		missed = append(missed, fmt.Sprintf("%s of %s (aim: %s)", formatShare(share), f.baseName(),
			formatAim(f.aim.share)))
	}
	if best, share := f.cpuShare(); share > cpuAim {
		missed = append(missed, fmt.Sprintf("%.0f %% of the processor time of %s (aim: at most %s)",
			math.Ceil(share*100), best.label, formatAim(cpuAim)))
	}
	return strings.Join(missed, ", and ")
}
