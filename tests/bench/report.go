package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"time"
)

// The files that publish writes, and the lines of the page between which it puts the table.
const (
	reportFile = "benchmarks.json"
	chartFile  = "benchmarks.svg"
	pageFile   = "benchmarks.md"
	tableBegin = "<!-- begin results: written by make bench -->\n"
	tableEnd   = "<!-- end results -->\n"
)

// A report is a saved run. The chart and the table in the documentation are both generated from it.
type report struct {
	Commit  string      `json:"commit"`
	Date    string      `json:"date"`
	Gluster string      `json:"glusterfs_version"`
	Cores   int         `json:"cores"`
	Rounds  int         `json:"rounds"`
	Full    bool        `json:"full"` // see options.full
	Rows    []reportRow `json:"rows"`
}

// A reportRow is one workload. Its maps are keyed by system.
type reportRow struct {
	Workload string               `json:"workload"`
	Unit     string               `json:"unit"`
	Rounds   map[string][]float64 `json:"rounds,omitempty"`
	Median   map[string]float64   `json:"median"`
	Each     map[string]cost      `json:"cost_of_each,omitempty"` // in the last round
}

// isRate reports whether more is better. The other rows are resources used.
func (r reportRow) isRate() bool { return strings.HasSuffix(r.Unit, "/s") }

// ratio is gofs's median divided by GlusterFS's.
func (r reportRow) ratio() float64 { return r.Median["gofs"] / r.Median["gluster"] }

// newReport describes the run that is about to begin.
func newReport(o options) report {
	return report{
		Commit:  firstLine("git", "describe", "--always", "--dirty", "--abbrev=8"),
		Date:    time.Now().UTC().Format(time.DateOnly),
		Gluster: strings.TrimPrefix(firstLine("glusterfs", "--version"), "glusterfs "),
		Cores:   runtime.NumCPU(),
		Rounds:  o.rounds,
		Full:    o.full(),
	}
}

// firstLine returns the first line of a command's output, for use in a label.
func firstLine(name string, args ...string) string {
	out, err := exec.Command(name, args...).Output()
	if err != nil {
		return "(unknown)"
	}
	line, _, _ := strings.Cut(string(out), "\n")
	return line
}

func loadReport(file string) (r report, err error) {
	b, err := os.ReadFile(file)
	if err != nil {
		return r, err
	}
	if err := json.Unmarshal(b, &r); err != nil {
		return r, fmt.Errorf("%s is not a saved run: %w", file, err)
	}
	return r, nil
}

func (r report) save(file string) error {
	b, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(file, append(b, '\n'), 0o644)
}

// publish replaces the saved run, the chart and the table in dir.
func (r report) publish(dir string) error {
	if !r.Full || len(r.Rows) == 0 {
		return errors.New("a partial run cannot replace the published results; run make bench without BENCHFLAGS")
	}
	for _, row := range r.Rows {
		if row.Median["gofs"] <= 0 || row.Median["gluster"] <= 0 {
			return fmt.Errorf("%q needs a result for both gofs and GlusterFS", row.Workload)
		}
	}
	page := filepath.Join(dir, pageFile)
	text, err := os.ReadFile(page)
	if err != nil {
		return err
	}
	before, rest, _ := strings.Cut(string(text), tableBegin)
	_, after, ok := strings.Cut(rest, tableEnd)
	if !ok {
		return fmt.Errorf("%s needs the lines %q and %q around its table", page, tableBegin, tableEnd)
	}
	return errors.Join(
		r.save(filepath.Join(dir, reportFile)),
		os.WriteFile(filepath.Join(dir, chartFile), []byte(r.chart()), 0o644),
		os.WriteFile(page, []byte(before+tableBegin+r.table()+tableEnd+after), 0o644))
}

// caption says where the figures come from.
func (r report) caption() string {
	rounds := fmt.Sprintf("Medians of %d rounds", r.Rounds)
	if r.Rounds == 1 {
		rounds = "One round"
	}
	return fmt.Sprintf("%s on one machine with %d cores, %s, commit %s.", rounds, r.Cores, r.Date, r.Commit)
}

// table returns the results in Markdown.
func (r report) table() string {
	var b strings.Builder
	fmt.Fprintf(&b, "\n%s\n\n| Workload | Unit | Local XFS | GlusterFS %s | gofs | gofs / GlusterFS |"+
		" gofs, `write-back never` | never / GlusterFS |\n", r.caption(), r.Gluster)
	b.WriteString("|---|---|--:|--:|--:|--:|--:|--:|\n")
	for _, row := range r.Rows {
		unit, xfs := row.Unit, withCommas(row.Median["xfs"])
		if !row.isRate() {
			unit, xfs = unit+" (less is better)", ""
		} else if row.Median["xfs"] == 0 { // the row needs a volume
			xfs = ""
		}
		never := "not measured |"
		if v := row.Median["never"]; v > 0 {
			never = withCommas(v) + " | " + formatRatio(v/row.Median["gluster"])
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %s | %s | %s | %s |\n", row.Workload, unit, xfs,
			withCommas(row.Median["gluster"]), withCommas(row.Median["gofs"]), formatRatio(row.ratio()), never)
	}
	return b.String() + "\n"
}

// formatRatio never rounds a loss up to a tie.
func formatRatio(ratio float64) string {
	if ratio < 1 {
		return fmt.Sprintf("%.2f", min(ratio, 0.99))
	}
	return fmt.Sprintf("%.1f", ratio)
}

func withCommas(v float64) string {
	s := fmt.Sprintf("%.0f", v)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}
