package main

import (
	"encoding/xml"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const sourceRoot = "../.."

// sampleReport is a full run in which gofs meets every aim: it reaches 400 in each row, with close waiting 200, and the
// peers 100, 50 and 25, and the local disk 125.
// changes replace gofs's speed in some rows.
func sampleReport(t *testing.T, changes map[string]float64) report {
	t.Helper()
	speeds := map[string]float64{"gofs": 400, "never": 200, "gluster": 100, "ceph": 50, "moosefs": 25, "xfs": 125}
	var all []system
	for name := range strings.SplitSeq(comparedSystems, ",") {
		s, err := newSystem(name, defaultBinary)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, s)
	}
	res := newResults(all)
	for _, trial := range comparison("", 1) {
		for _, s := range all {
			for _, j := range trial.jobs(s, func(string) bool { return true }) {
				speed := speeds[s.name()]
				if changed, ok := changes[j.name]; ok && s.name() == "gofs" {
					speed = changed
				}
				for _, noise := range []float64{900, 0, -10} {
					res.add(s, j.name, speed+noise, j.unit)
				}
			}
		}
	}
	return report{Commit: "0123abcd", Rounds: 3, Full: true, Differences: differences(), Rows: res.reportRows()}
}

func wantAll(t *testing.T, text string, pieces ...string) {
	t.Helper()
	for _, piece := range pieces {
		if !strings.Contains(text, piece) {
			t.Errorf("%q is missing from:\n%s", piece, text)
		}
	}
}

func TestTables(t *testing.T) {
	r := sampleReport(t, map[string]float64{"3 sets: rm -rf": 1200})
	wantAll(t, r.page(), "make bench at commit 0123abcd", "ceph-fuse",
		"| 3 sets: rm -rf | files/s | 1,200 | 200 | 100 | 50.0 | 25.0 |  | 12.0 | 24.0 | 48.0 |\n",
		"| arbiter 20 ms away: cp -r | files/s | 400 | 200 | 100 |  |  |  | 4.0 |  |  |\n",
		"| 3 sets: rm -rf | 1 set | 300 % | 100 % | 100 % | 100 % | 100 % | 90 % |\n",
		"| hard disks: large read | local XFS | 320 % |  | 80 % | 40 % | 20 % | 180 % |\n",
		"| 1 disk of 3 offline: du again | 3 sets | 100 % | 100 % | 100 % |  |  | 80 % |\n")
}

func TestSummaryCountsLosses(t *testing.T) {
	wantAll(t, sampleReport(t, map[string]float64{"1 set: sqlite": 40, "arbiter 20 ms away: cp -r": 9999}).summary(),
		"0.40 to 4.0 times as fast as GlusterFS, and at least 10 % ahead in 27 of 28",
		"1.6 to 16.0 times as fast as MooseFS, and at least 10 % ahead in 28 of 28")
}

func TestMissedAims(t *testing.T) {
	const narrow = "200 Mbit/s, 3 copies: large write and fsync"
	for _, c := range []struct {
		row   string
		speed float64
		want  string
	}{
		{"1 set: diff -r", 200, ""},
		{"1 set: diff -r", 199.9, "1.9 times the speed of GlusterFS (aim: 2)"},
		{"1 set: sqlite", 101, ""},
		{"1 set: sqlite", 99.9, "0.99 times the speed of GlusterFS (aim: 1)"},
		{"3 sets: rm -rf", 361, ""},
		{"3 sets: rm -rf", 358, "89 % of 1 set (aim: 90 %)"},
		{"arbiter 20 ms away: cp -r", 319, "79 % of 1 set (aim: 80 %)"},
		{"1 disk of 3 offline: du again", 320, ""},
		{"1 disk of 3 offline: du again", 120, "30 % of 3 sets (aim: 80 %)"},
		{"hard disks: sqlite", 105, ""},
		{"hard disks: sqlite", 102, "81 % of local XFS (aim: 83 %)"},
		{"hard disks, 3 copies: large read", 300, "240 % of local XFS (aim: 250 %)"},
		{narrow, 20, "0.20 times the speed of GlusterFS (aim: 1), and 83 % of the link (aim: 85 %)"},
	} {
		want := "No row shows gofs missing an aim.\n"
		if c.want != "" {
			want = "gofs misses its aims in these rows:\n\n- " + c.row + " reaches " + c.want + ".\n"
		}
		if got := missedAims(sampleReport(t, map[string]float64{c.row: c.speed}).findings()); got != want {
			t.Errorf("%s at %g: got %q, want %q", c.row, c.speed, got, want)
		}
	}
}

func TestProcessorTime(t *testing.T) {
	r := sampleReport(t, nil)
	i := slices.IndexFunc(r.Rows, func(row reportRow) bool { return row.Workload == "10 Gbit/s: large read" })
	r.Rows[i].Each = map[string]cost{"gofs": {OwnCPU: 0.003}, "ceph": {OwnCPU: 0.009}, "moosefs": {OwnCPU: 0.004}}
	wantAll(t, r.page(), "| 10 Gbit/s: large read | ms/MiB | 3.0 |  | 9.0 | 4.0 |\n",
		"large read reaches 75 % of the processor time of MooseFS (aim: at most 50 %)")
}

func TestChart(t *testing.T) {
	var svg struct {
		Rects []struct {
			Width float64 `xml:"width,attr"`
		} `xml:"rect"`
		Texts []struct {
			Fill string `xml:"fill,attr"`
			Text string `xml:",chardata"`
		} `xml:"text"`
	}
	r := sampleReport(t, map[string]float64{"1 set: cp -r": 50})
	if err := xml.Unmarshal([]byte(r.chart()), &svg); err != nil {
		t.Fatal(err)
	}
	bars := svg.Rects[1:] // after the background
	if want := 13*5 + 4*3 + 2*4 + 13*5; len(bars) != want {
		t.Fatalf("%d bars, want %d", len(bars), want)
	}
	for i, part := range []float64{0.25, 1, 0.5, 0.25, 0.125} {
		if off := bars[i].Width - part*barsWidth; off < -0.1 || off > 0.1 {
			t.Errorf("bar %d of the first row is %g long, want %g", i, bars[i].Width, part*barsWidth)
		}
	}
	var texts, losses []string
	for _, text := range svg.Texts {
		texts = append(texts, text.Text)
		if text.Fill == slowerColor {
			losses = append(losses, text.Text)
		}
	}
	if want := []string{"0.50× GlusterFS"}; !slices.Equal(losses, want) {
		t.Errorf("marked as losses: %q, want %q", losses, want)
	}
	wantAll(t, strings.Join(texts, "\n"), append(differences(), r.caption(), "400 files/s, 100 % of 3 sets")...)
}

// published reads the files that publish writes.
func published(t *testing.T, root string) map[string]string {
	t.Helper()
	files := map[string]string{}
	for _, name := range []string{reportFile, chartFile, pageFile, readmeFile} {
		b, err := os.ReadFile(filepath.Join(root, name))
		if err != nil {
			t.Fatal(err)
		}
		files[name] = string(b)
	}
	return files
}

func copyOfDocuments(t *testing.T) string {
	t.Helper()
	root := t.TempDir()
	if err := os.MkdirAll(filepath.Join(root, filepath.Dir(pageFile)), 0o755); err != nil {
		t.Fatal(err)
	}
	for name, text := range published(t, sourceRoot) {
		if err := os.WriteFile(filepath.Join(root, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

// TestDocumentsMatchSavedRun: the documents name the commit of the saved run and, if that is a comparison, are exactly
// what it generates.
func TestDocumentsMatchSavedRun(t *testing.T) {
	saved, err := loadReport(filepath.Join(sourceRoot, reportFile))
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range published(t, sourceRoot) {
		if !strings.Contains(text, saved.Commit) {
			t.Errorf("%s does not name the commit %s", name, saved.Commit)
		}
	}
	if !saved.Full {
		return
	}
	root := copyOfDocuments(t)
	for _, r := range []report{sampleReport(t, nil), saved} {
		if err := r.publish(root); err != nil {
			t.Fatal(err)
		}
	}
	if !maps.Equal(published(t, root), published(t, sourceRoot)) {
		t.Error("the chart or the figures are out of date: go run ./tests/bench -redraw " + reportFile)
	}
}

func TestPublishingLeavesNoEarlierFigures(t *testing.T) {
	earlier, err := loadReport(filepath.Join(sourceRoot, reportFile))
	if err != nil {
		t.Fatal(err)
	}
	root := copyOfDocuments(t)
	if err := sampleReport(t, nil).publish(root); err != nil {
		t.Fatal(err)
	}
	for name, text := range published(t, root) {
		if strings.Contains(text, earlier.Commit) || !strings.Contains(text, "0123abcd") {
			t.Errorf("%s does not name the new commit alone", name)
		}
	}
}

func TestRunWithGapIsNotPublished(t *testing.T) {
	r := sampleReport(t, nil)
	delete(r.Rows[0].Median, "ceph")
	if err := r.publish(copyOfDocuments(t)); err == nil || !strings.Contains(err.Error(), "no result of CephFS") {
		t.Errorf("got %v", err)
	}
}

func TestOnlyFullRunsArePublished(t *testing.T) {
	for name, change := range map[string]func(*options){
		"full":      func(*options) {},
		"bench-all": func(o *options) { o.compare = false },
		"-only":     func(o *options) { o.only = "git" },
		"-scale":    func(o *options) { o.scale = 0.1 },
		"-systems":  func(o *options) { o.systems = "gluster,gofs" },
		"-gofs":     func(o *options) { o.gofs = "older/gofs" },
		"-profile":  func(o *options) { o.profile = "perf" },
		"plain":     func(o *options) { o.plain = true },
	} {
		t.Run(name, func(t *testing.T) {
			o := options{compare: true, scale: 1, systems: comparedSystems, gofs: defaultBinary,
				root: copyOfDocuments(t), jsonFile: filepath.Join(t.TempDir(), "run.json")}
			change(&o)
			r, want := sampleReport(t, nil), name == "full"
			r.Full = o.full()
			if err := o.finish(r); err != nil {
				t.Fatal(err)
			}
			before := published(t, sourceRoot)
			for file, text := range published(t, o.root) {
				if changed := text != before[file]; changed != want {
					t.Errorf("%s changed: %t, want %t", file, changed, want)
				}
			}
			if err := redraw(o.jsonFile, o.root); (err == nil) != want {
				t.Errorf("redrawing from the saved run: %v", err)
			}
		})
	}
}

func TestOnlyPeersGetASecondTry(t *testing.T) {
	for s, want := range map[system]string{&moosefs{}: "[1 3] <nil>", &gofsSystem{variant: "gofs"}: "[1 2] EOF"} {
		res, figure := newResults([]system{s}), 1.0
		res.add(s, "row", figure, "files/s")
		err := forgivingPeers(s, res, func() error {
			figure++
			if res.add(s, "row", figure, "files/s"); figure == 2 {
				return io.EOF
			}
			return nil
		})
		if got := fmt.Sprint(res.values["row"][s.name()], err); got != want {
			t.Errorf("%s: %s, want %s", s.name(), got, want)
		}
	}
}
