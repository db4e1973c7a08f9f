package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"
)

// The files that publish writes, and the lines of the two documents between which it puts the figures.
const (
	reportFile   = "docs/reference/benchmarks.json"
	chartFile    = "docs/reference/benchmarks.svg"
	pageFile     = "docs/reference/benchmarks.md"
	readmeFile   = "README.md"
	resultsBegin = "<!-- begin results: written by make bench -->\n"
	resultsEnd   = "<!-- end results -->\n"
)

// A report is a saved run. The chart and the figures in the documentation are all generated from it.
type report struct {
	Commit   string            `json:"commit"`
	Date     string            `json:"date"`
	Kernel   string            `json:"kernel"`
	Versions map[string]string `json:"versions"` // of the peers, by system
	Cores    int               `json:"cores"`
	Rounds   int               `json:"rounds"`
	Full     bool              `json:"full_comparison"` // see options.full
	// Differences are those between the systems as they were when the run was made.
	Differences []string    `json:"differences"`
	Rows        []reportRow `json:"rows"`
}

// A reportRow is one workload. Its maps are keyed by system.
type reportRow struct {
	Workload string               `json:"workload"`
	Unit     string               `json:"unit"`
	Rounds   map[string][]float64 `json:"rounds,omitempty"`
	Median   map[string]float64   `json:"median"`
	Each     map[string]cost      `json:"cost_of_each,omitempty"` // in the last round
}

// newReport describes the run that is about to begin.
func newReport(o options) report {
	const version = `\d+\.\d+(\.\d+)?`
	return report{
		Commit: findIn(`\S+`, "git", "describe", "--always", "--dirty", "--abbrev=8"),
		Date:   time.Now().UTC().Format(time.DateOnly),
		Kernel: findIn(`\d+\.\d+`, "uname", "-r"),
		Versions: map[string]string{"gluster": findIn(version, "glusterfs", "--version"),
			"ceph": findIn(version, "ceph-mds", "--version"), "moosefs": findIn(version, "mfsmaster", "-v")},
		Cores:  runtime.NumCPU(),
		Rounds: o.rounds,
		Full:   o.full(),

		Differences: differences(),
	}
}

// findIn returns the first match of a pattern in a command's output, for use in a label.
func findIn(pattern, name string, args ...string) string {
	out, _ := exec.Command(name, args...).Output()
	return cmp.Or(string(regexp.MustCompile(pattern).Find(out)), "(unknown)")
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

// publish replaces the saved run, the chart and the figures in the source tree at root.
func (r report) publish(root string) error {
	if !r.Full {
		return errors.New("only a full comparison can replace the published results; run make bench without BENCHFLAGS")
	}
	if err := r.checkComplete(); err != nil {
		return err
	}
	page, err := withResults(filepath.Join(root, pageFile), r.page())
	if err != nil {
		return err
	}
	readme, err := withResults(filepath.Join(root, readmeFile), r.summary())
	if err != nil {
		return err
	}
	return errors.Join(
		r.save(filepath.Join(root, reportFile)),
		os.WriteFile(filepath.Join(root, chartFile), []byte(r.chart()), 0o644),
		os.WriteFile(filepath.Join(root, pageFile), page, 0o644),
		os.WriteFile(filepath.Join(root, readmeFile), readme, 0o644))
}

// checkComplete makes sure that no system is left out of a row. A saved run may be older than some rows.
func (r report) checkComplete() error {
	for _, who := range contenders() {
		s, err := newSystem(who.system, defaultBinary)
		if err != nil {
			return err
		}
		for _, t := range comparison(localOriginals, 1) {
			for _, j := range t.jobs(s, func(string) bool { return true }) {
				if slices.ContainsFunc(r.Rows, func(row reportRow) bool {
					return row.Workload == j.name && row.Median[who.system] == 0
				}) {
					return fmt.Errorf("the run has no result of %s for %q; run make bench again", who.label, j.name)
				}
			}
		}
	}
	return nil
}

// withResults returns the text of a document, with other results in place of those that it has.
func withResults(file, results string) ([]byte, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	before, rest, _ := strings.Cut(string(text), resultsBegin)
	_, after, ok := strings.Cut(rest, resultsEnd)
	if !ok {
		return nil, fmt.Errorf("%s needs the lines %q and %q around its figures", file, resultsBegin, resultsEnd)
	}
	return []byte(before + resultsBegin + "\n" + results + "\n" + resultsEnd + after), nil
}

// caption says where the figures come from.
func (r report) caption() string {
	rounds := fmt.Sprintf("medians of %d rounds", r.Rounds)
	if r.Rounds == 1 {
		rounds = "one round"
	}
	return fmt.Sprintf("From make bench at commit %s, %s: %s on one machine with %d cores and Linux %s.",
		r.Commit, r.Date, rounds, r.Cores, r.Kernel)
}

func (r report) peerVersions() string {
	var versions []string
	for _, peer := range peers() {
		versions = append(versions, peer.label+" "+r.Versions[peer.system])
	}
	return "The peers are " + strings.Join(versions, ", ") + "."
}

// summary returns the results for the README.
func (r report) summary() string {
	var b strings.Builder
	fmt.Fprint(&b, "For one client across a network, in the workloads that all four systems run, gofs is:\n\n")
	all := slices.DeleteFunc(r.findings(), func(f finding) bool { return !f.hasAllPeers() })
	for _, peer := range peers() {
		var leads []float64
		ahead := 0
		for _, f := range all {
			if lead := f.lead(peer.system); lead > 0 {
				leads = append(leads, lead)
				if lead >= clearLead {
					ahead++
				}
			}
		}
		fmt.Fprintf(&b, "- %s to %s times as fast as %s, and at least 10 %% ahead in %d of %d workloads\n",
			formatRatio(slices.Min(leads)), formatRatio(slices.Max(leads)), peer.label, ahead, len(leads))
	}
	fmt.Fprintf(&b, "\n![%s](%s)\n\n%s\n", chartDescription, chartFile, r.caption())
	return b.String()
}

// clearLead is the ratio of speeds below which the rounds' noise makes it a tie.
const clearLead = 1.1

const chartDescription = "The speed of gofs, GlusterFS, CephFS and MooseFS in each workload"

// page returns the results for docs/reference/benchmarks.md.
func (r report) page() string {
	return fmt.Sprintf("![%s](%s)\n\n%s\n%s\n\n- %s\n\n%s", chartDescription, filepath.Base(chartFile), r.caption(),
		r.peerVersions(), strings.Join(r.Differences, "\n- "), r.tables())
}

// tables returns the figures of the comparison in Markdown.
func (r report) tables() string {
	all := r.findings()
	return speedTable(all) + "\n### Against the disk, the link and one healthy set\n\n" + shareTable(all) +
		cpuTable(all) + "\n### Where gofs is slower\n\n" + missedAims(all)
}

// contendersIn returns the systems that have a figure in any row.
func contendersIn(all []finding) []contender {
	return slices.DeleteFunc(contenders(), func(c contender) bool {
		return !slices.ContainsFunc(all, func(f finding) bool { return f.Median[c.system] > 0 })
	})
}

func speedTable(all []finding) string {
	measured := contendersIn(all)
	head := []string{"Workload", "Unit"}
	for _, who := range measured {
		head = append(head, who.label)
	}
	for _, peer := range peers() {
		head = append(head, "gofs / "+peer.label)
	}
	text := tableHead(head)
	for _, f := range all {
		cells := []string{f.Workload, f.Unit}
		for _, who := range measured {
			cells = append(cells, formatSpeed(f.Median[who.system]))
		}
		for _, peer := range peers() {
			cells = append(cells, formatRatio(f.lead(peer.system)))
		}
		text += tableLine(cells)
	}
	return text
}

func shareTable(all []finding) string {
	head := []string{"Workload", "Speed as a share of"}
	for _, who := range distributed() {
		head = append(head, who.label)
	}
	text := tableHead(append(head, "Aim"))
	for _, f := range all {
		if f.base == nil {
			continue
		}
		cells := []string{f.Workload, f.baseName()}
		for _, who := range distributed() {
			cells = append(cells, formatShare(f.share(who.system)))
		}
		text += tableLine(append(cells, formatAim(f.aim.share)))
	}
	return text
}

// cpuTable returns a section with the rows that have cpuAim, or "" if there are none.
func cpuTable(all []finding) (text string) {
	head := []string{"Workload", "Unit"}
	shown := append(contenders()[:1], peers()...)
	for _, who := range shown {
		head = append(head, who.label)
	}
	for _, f := range all {
		if !f.situation.savesCPU {
			continue
		}
		cells := []string{f.Workload, "ms/MiB"}
		for _, who := range shown {
			cells = append(cells, formatSpeed(f.Each[who.system].OwnCPU*1000))
		}
		text += tableLine(cells)
	}
	if text == "" {
		return ""
	}
	return "\n### Processor time\n\nOf the client and all servers together, in the last round:\n\n" +
		tableHead(head) + text
}

func missedAims(all []finding) string {
	list := ""
	for _, f := range all {
		if missed := f.misses(); missed != "" {
			list += fmt.Sprintf("- %s reaches %s.\n", f.Workload, missed)
		}
	}
	if list == "" {
		return "No row shows gofs missing an aim.\n"
	}
	return "gofs misses its aims in these rows:\n\n" + list
}

// tableHead begins a table with two columns of text, and then columns of figures.
func tableHead(cells []string) string {
	return tableLine(cells) + "|---|---|" + strings.Repeat("--:|", len(cells)-2) + "\n"
}

func tableLine(cells []string) string { return "| " + strings.Join(cells, " | ") + " |\n" }

func formatMillis(d time.Duration) string {
	return fmt.Sprintf("%g ms", float64(d.Microseconds())/1000)
}

// The formats below show 0, which stands for "not measured", as nothing. Ratios and shares are rounded down, so that
// a missed aim never looks met.

func formatRatio(ratio float64) string {
	switch {
	case ratio == 0:
		return ""
	case ratio < 1:
		return fmt.Sprintf("%.2f", roundDown(ratio*100)/100)
	}
	return fmt.Sprintf("%.1f", roundDown(ratio*10)/10)
}

func formatShare(share float64) string {
	if share == 0 {
		return ""
	}
	return fmt.Sprintf("%.0f %%", roundDown(share*100))
}

func formatAim(share float64) string { return fmt.Sprintf("%.0f %%", share*100) }

// roundDown takes 28.999999999999996, which is 0.29 * 100, for 29.
func roundDown(v float64) float64 { return math.Floor(v + 1e-9) }

func formatSpeed(v float64) string {
	switch {
	case v == 0:
		return ""
	case v < 100:
		return fmt.Sprintf("%.1f", v)
	}
	s := fmt.Sprintf("%.0f", v)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}
