package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// A contender is a system of the comparison, as the documents show it.
type contender struct {
	system, label, color string
	peer                 bool // it is not gofs
}

func contenders() []contender {
	return []contender{
		{"gofs", "gofs", "#0f766e", false},
		{"never", "gofs, close waits", "#7cc4bb", false},
		{"gluster", "GlusterFS", "#57606a", true},
		{"ceph", "CephFS", "#8c959f", true},
		{"moosefs", "MooseFS", "#b6bec7", true},
	}
}

func peers() []contender {
	return slices.DeleteFunc(contenders(), func(c contender) bool { return !c.peer })
}

// An aim is the share of its speed in another situation that gofs should keep. If of is empty, it is the share of the
// link's rate. The zero aim is none.
type aim struct {
	share float64
	of    string
}

// A finding is a measured row of the comparison, with what it takes to judge it.
type finding struct {
	reportRow
	situation situation
	// base is each system's speed of which situation.aim asks for a share; nil if the row has no such aim.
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
			f := finding{row, c, rows[c.aim.of+": "+w.name].Median}
			if c.aim.share > 0 && c.aim.of == "" {
				f.base = map[string]float64{}
				for system := range row.Median {
					f.base[system] = float64(c.mbit) * 1e6 / 8 / (1 << 20)
				}
			}
			all = append(all, f)
		}
	}
	return all
}

// place orders the situations for readers: the usual ones, the narrow link, the faults.
func (c situation) place() int {
	switch {
	case c.needsBricks():
		return 2
	case c.mbit == narrowMbit:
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
	if f.situation.aim.of == "" {
		return "the link"
	}
	return f.situation.aim.of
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

// misses describes the aims that gofs misses in this row; "" if there are none.
func (f finding) misses() string {
	var missed []string
	best := f.bestPeer()
	if lead := f.lead(best.system); lead > 0 && lead < f.wantedLead() {
		missed = append(missed, fmt.Sprintf("%s times the speed of %s (aim: %g)", formatRatio(lead), best.label,
			f.wantedLead()))
	}
	if share := f.share("gofs"); share > 0 && share < f.situation.aim.share {
		missed = append(missed, fmt.Sprintf("%s of %s (aim: %s)", formatShare(share), f.baseName(),
			formatAim(f.situation.aim.share)))
	}
	return strings.Join(missed, ", and ")
}
