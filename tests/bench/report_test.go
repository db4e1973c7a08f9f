package main

import (
	"encoding/xml"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const docsDir = "../../docs"

// sampleReport has a workload that gofs wins four to one, one that it loses by as much, and a row that is not a rate.
func sampleReport() report {
	theirs, ours, never := &gluster{}, &gofsSystem{}, &gofsSystem{variant: "never"}
	res := newResults([]system{theirs, ours, never})
	for _, noise := range []float64{900, 0, -100} {
		res.add(theirs, "small: a & b", 1000, "files/s")
		res.add(ours, "small: a & b", 4000+noise, "files/s")
		res.add(never, "small: a & b", 2000, "files/s")
		res.add(theirs, "small: shared", 1000, "files/s")
		res.add(ours, "small: shared", 250+noise, "files/s")
		res.add(theirs, "memory", 200, "MiB")
		res.add(ours, "memory", 100, "MiB")
	}
	return report{Commit: "0123abcd", Rounds: 3, Full: true, Rows: res.reportRows()}
}

func TestChartShowsLossesLikeWins(t *testing.T) {
	type rect struct {
		X     float64 `xml:"x,attr"`
		Width float64 `xml:"width,attr"`
		Fill  string  `xml:"fill,attr"`
	}
	var svg struct {
		Rects []rect   `xml:"rect"`
		Texts []string `xml:"text"`
	}
	r := sampleReport()
	if err := xml.Unmarshal([]byte(r.chart()), &svg); err != nil {
		t.Fatal(err)
	}
	byColor := map[string][]rect{}
	for _, r := range svg.Rects {
		byColor[r.Fill] = append(byColor[r.Fill], r)
	}
	if len(byColor[fasterColor]) != 1 || len(byColor[slowerColor]) != 1 {
		t.Fatalf("want one winning and one losing bar, got %v", byColor)
	}
	win, loss := byColor[fasterColor][0], byColor[slowerColor][0]
	if win.Width != loss.Width || math.Abs(loss.X+loss.Width-win.X) > 0.1 || loss.X < margin+labelWidth {
		t.Errorf("the loss %v should mirror the win %v and stay clear of the labels", loss, win)
	}
	for _, want := range []string{"a & b", "4.0", "shared", "0.25", r.caption()} {
		if !slices.Contains(svg.Texts, want) {
			t.Errorf("the chart lacks %q", want)
		}
	}
}

func TestTable(t *testing.T) {
	table := sampleReport().table()
	for _, want := range []string{"0123abcd", "| 1,000 | 4,000 | 4.0 | 2,000 | 2.0 |", "| 250 | 0.25 |",
		"MiB (less is better)"} {
		if !strings.Contains(table, want) {
			t.Errorf("the table lacks %q:%s", want, table)
		}
	}
}

// published reads the files that publish writes.
func published(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	for _, name := range []string{reportFile, chartFile, pageFile} {
		b, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		files[name] = string(b)
	}
	return files
}

func copyOfDocs(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(docsDir)); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestDocumentsMatchSavedRun(t *testing.T) {
	dir := copyOfDocs(t)
	if err := sampleReport().publish(dir); err != nil {
		t.Fatal(err)
	}
	if err := redraw(filepath.Join(docsDir, reportFile), dir); err != nil {
		t.Fatal(err)
	}
	if !maps.Equal(published(t, dir), published(t, docsDir)) {
		t.Error("the chart or the table is out of date: go run ./tests/bench -redraw docs/" + reportFile)
	}
}

func TestOnlyFullRunsArePublished(t *testing.T) {
	for name, change := range map[string]func(*options){
		"full":     func(*options) {},
		"-only":    func(o *options) { o.only = "small" },
		"-systems": func(o *options) { o.systems = "gluster,gofs" },
		"-gofs":    func(o *options) { o.gofs = "older/gofs" },
		"-profile": func(o *options) { o.profile = "perf" },
		"plain":    func(o *options) { o.plain = true },
	} {
		t.Run(name, func(t *testing.T) {
			o := options{systems: defaultSystems, gofs: defaultBinary, docs: copyOfDocs(t),
				jsonFile: filepath.Join(t.TempDir(), "run.json")}
			change(&o)
			r, want := sampleReport(), name == "full"
			r.Full = o.full()
			if err := o.finish(r); err != nil {
				t.Fatal(err)
			}
			before := published(t, docsDir)
			for file, text := range published(t, o.docs) {
				if changed := text != before[file]; changed != want {
					t.Errorf("%s changed: %t, want %t", file, changed, want)
				}
			}
			if err := redraw(o.jsonFile, o.docs); (err == nil) != want {
				t.Errorf("redrawing from the saved run: %v", err)
			}
		})
	}
}
