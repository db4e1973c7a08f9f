package main

import (
	"fmt"
	"io"
	"slices"
)

// results collects one number per workload, system and round.
type results struct {
	systems []string
	rows    []string
	unit    map[string]string
	values  map[string]map[string][]float64 // row -> system -> rounds
	costs   map[string]map[string]cost      // row -> system -> of the last round
}

func newResults(all []system) *results {
	r := &results{unit: map[string]string{}, values: map[string]map[string][]float64{},
		costs: map[string]map[string]cost{}}
	for _, s := range all {
		r.systems = append(r.systems, s.name())
	}
	return r
}

func (r *results) add(s system, row string, v float64, unit string) {
	if r.values[row] == nil {
		r.rows = append(r.rows, row)
		r.values[row] = map[string][]float64{}
		r.unit[row] = unit
	}
	r.values[row][s.name()] = append(r.values[row][s.name()], v)
}

// checkpoint returns a function that discards the figures that have been added for a system since.
func (r *results) checkpoint(s system) (rollBack func()) {
	had := map[string][]float64{}
	for row, values := range r.values {
		had[row] = values[s.name()]
	}
	return func() {
		for row, values := range r.values {
			if values[s.name()] = had[row]; had[row] == nil {
				delete(values, s.name())
			}
		}
	}
}

// addCost notes what each operation of a row has cost.
func (r *results) addCost(s system, row string, each cost) {
	if r.costs[row] == nil {
		r.costs[row] = map[string]cost{}
	}
	r.costs[row][s.name()] = each
}

func median(v []float64) float64 {
	if len(v) == 0 {
		return 0
	}
	s := slices.Sorted(slices.Values(v))
	return (s[(len(s)-1)/2] + s[len(s)/2]) / 2
}

// print shows medians, how many times as fast as GlusterFS gofs is, and what encryption costs.
func (r *results) print(w io.Writer) {
	fmt.Fprintf(w, "%-34s", "workload (median)")
	for _, s := range r.systems {
		fmt.Fprintf(w, " %12s", s)
	}
	fmt.Fprintf(w, "  %-8s %10s %11s %10s\n", "unit", "gofs/glus.", "never/glus.", "tls/plain")
	for _, row := range r.rows {
		fmt.Fprintf(w, "%-34s", row)
		for _, s := range r.systems {
			fmt.Fprintf(w, " %12.1f", median(r.values[row][s]))
		}
		fmt.Fprintf(w, "  %-8s %10s %11s %10s\n", r.unit[row], r.ratio(row, "gofs", "gluster"),
			r.ratio(row, "never", "gluster"), r.ratio(row, "tls", "plain"))
	}
	for _, row := range r.rows {
		base := baseOfInterface(row)
		if share := quotient(median(r.values[row]["gofs"]), median(r.values[base]["gofs"])); share > 0 {
			fmt.Fprintf(w, "%s reaches %s of %q (aim: %s)\n", row, formatShare(share), base, formatAim(interfaceAim))
		}
	}
}

// ratio is how many times as much one system does as another; "-": that is not known.
func (r *results) ratio(row, one, other string) string {
	a, b := median(r.values[row][one]), median(r.values[row][other])
	if a == 0 || b == 0 {
		return "-"
	}
	return fmt.Sprintf("%.2f", a/b)
}

// reportRows returns every measurement, with the medians.
func (r *results) reportRows() (rows []reportRow) {
	for _, name := range r.rows {
		row := reportRow{name, r.unit[name], r.values[name], map[string]float64{}, r.costs[name]}
		for _, s := range r.systems {
			if rounds := r.values[name][s]; len(rounds) > 0 {
				row.Median[s] = median(rounds)
			}
		}
		rows = append(rows, row)
	}
	return rows
}
