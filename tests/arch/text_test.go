package arch

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

// files returns the repository's own files whose names end so, below its root.
func files(t *testing.T, ends ...string) (names []string, text map[string]string) {
	t.Helper()
	out, err := exec.Command("git", "-C", "../..", "ls-files", "-co", "--exclude-standard").Output()
	if err != nil {
		t.Fatal(err)
	}
	text = map[string]string{}
	for name := range strings.Lines(string(out)) {
		name = strings.TrimSpace(name)
		b, err := os.ReadFile("../../" + name)
		if err != nil { // removed, and not committed yet
			continue
		}
		for _, end := range ends {
			if strings.HasSuffix(name, end) && !strings.HasSuffix(name, ".pb.go") {
				names, text[name] = append(names, name), string(b)
			}
		}
	}
	return names, text
}

// longest is how wide a line of code may be; a tab counts 4.
const longest = 120

// TestLineLength leaves raw strings alone: scripts and transcripts are as they are.
func TestLineLength(t *testing.T) {
	names, text := files(t, ".go")
	for _, name := range names {
		number, raw := 0, false
		for line := range strings.Lines(text[name]) {
			number++
			quotes := strings.Count(line, "`")
			if raw = raw != (quotes%2 == 1); raw || quotes > 0 {
				continue
			}
			line = strings.ReplaceAll(strings.TrimRight(line, "\n"), "\t", "    ")
			if n := utf8.RuneCountInString(line); n > longest {
				t.Errorf("%s:%d has %d columns, more than %d", name, number, n, longest)
			}
		}
	}
}

var (
	comment = regexp.MustCompile(`(?m)//.*$`)
	// reference is a file that a comment or a document names: docs/reference/posix.md, afr/{read,heal}/names.go.
	reference = regexp.MustCompile(`[\w./{},-]*[\w}]\.(?:md|go)\b`)
	braces    = regexp.MustCompile(`^(.*)\{(.*)\}(.*)$`)
)

// TestReferences: a reader who follows a comment or a document finds the file that it names.
func TestReferences(t *testing.T) {
	names, text := files(t, ".go", ".md")
	bases := map[string]bool{}
	for _, name := range names {
		bases[filepath.Base(name)] = true
	}
	for _, name := range names {
		said := text[name]
		if strings.HasSuffix(name, ".go") {
			said = strings.Join(comment.FindAllString(said, -1), "\n")
		} else {
			said = markdownLink.ReplaceAllString(said, "]") // TestLinks checks those
		}
		for _, found := range reference.FindAllString(said, -1) {
			for _, ref := range expand(strings.TrimLeft(found, "./,")) {
				_, fromRoot := text[ref]
				_, fromHere := text[filepath.Join(filepath.Dir(name), ref)]
				inDocument := strings.HasSuffix(name, ".md") && !strings.Contains(ref, "/") && bases[ref]
				if !fromRoot && !fromHere && !inDocument {
					t.Errorf("%s names %s, which does not exist", name, ref)
				}
			}
		}
	}
}

var (
	markdownLink = regexp.MustCompile(`\]\(([^):#]*)(?:#([^)]*))?\)`) // not those to other sites
	fencedBlock  = regexp.MustCompile("(?s)```.*?```")
	heading      = regexp.MustCompile(`(?m)^#+ (.*)`)
	punctuation  = regexp.MustCompile(`[^\pL\pN _-]`)
)

// TestLinks: a link in a document leads to a file, and to a heading in it if it names one.
func TestLinks(t *testing.T) {
	names, text := files(t, ".md")
	anchors := map[string]bool{} // as FILE#ANCHOR, the way GitHub spells them
	for _, name := range names {
		text[name] = fencedBlock.ReplaceAllString(text[name], "")
		for _, found := range heading.FindAllStringSubmatch(text[name], -1) {
			words := punctuation.ReplaceAllString(strings.ToLower(found[1]), "")
			anchors[name+"#"+strings.ReplaceAll(words, " ", "-")] = true
		}
	}
	for _, name := range names {
		for _, found := range markdownLink.FindAllStringSubmatch(text[name], -1) {
			file, anchor := name, found[2]
			if found[1] != "" {
				file = filepath.Join(filepath.Dir(name), found[1])
			}
			if _, err := os.Stat("../../" + file); err != nil {
				t.Errorf("%s links to %s, which does not exist", name, file)
			} else if anchor != "" && !anchors[file+"#"+anchor] {
				t.Errorf("%s links to %s#%s, but there is no such heading", name, file, anchor)
			}
		}
	}
}

// expand returns what a reference with {a,b} in it stands for.
func expand(ref string) []string {
	m := braces.FindStringSubmatch(ref)
	if m == nil {
		return []string{ref}
	}
	var out []string
	for part := range strings.SplitSeq(m[2], ",") {
		out = append(out, expand(m[1]+part+m[3])...)
	}
	return out
}

// TestNoWaitByTheCalendar: Unix nanoseconds jump when the machine's clock is set, and so would a wait or a promise that
// is counted in them. xlator.Instant does not. The exceptions show dates to people, or only need a unique number.
func TestNoWaitByTheCalendar(t *testing.T) {
	dates := []string{"server/mgmt/metrics/metrics.go", "xlators/iostats/top.go", "ec/versions.go",
		"s3/bucket/history.go"}
	names, text := files(t, ".go")
	for _, name := range names {
		isTest := strings.HasSuffix(name, "_test.go") || strings.HasPrefix(name, "tests/")
		if !isTest && !slices.Contains(dates, name) && strings.Contains(text[name], ".UnixNano()") {
			t.Errorf("%s counts in Unix nanoseconds; use xlator.Instant", name)
		}
	}
}

// TestBricksCheckTheirSyncs: a bare fsync(2) can report success for a change that is lost; see internal/durable.
func TestBricksCheckTheirSyncs(t *testing.T) {
	bare := regexp.MustCompile(`(unix|syscall)\.(Fsync|Fdatasync|Syncfs)\b|\b(f|file|data|to|w)\.Sync\(\)`)
	names, text := files(t, ".go")
	for _, name := range names {
		call := bare.FindString(text[name])
		exempt := strings.HasSuffix(name, "_test.go") || name == "xlators/brick/posix/sync.go" // which has its own check
		if call != "" && in(filepath.Dir(name), "xlators/... server/...") && !exempt {
			t.Errorf("%s calls %s; use package durable", name, call)
		}
	}
}

// TestDiskNames: a name of the on-disk format stands in xlators/fop/disk.go only. Tests spell it again, so that they
// notice a change. So do volfile/volgen and brickid, which may not import the nouns.
func TestDiskNames(t *testing.T) {
	const home = "xlators/fop/disk.go"
	names, text := files(t, ".go")
	literals := regexp.MustCompile(`= ("[^"]+")`).FindAllStringSubmatch(text[home], -1)
	if len(literals) == 0 {
		t.Fatalf("%s has no names; the test looks at the wrong place", home)
	}
	for _, name := range names {
		if name == home || strings.HasSuffix(name, "_test.go") ||
			in(filepath.Dir(name), "tests/... xlators/testing/xlatortest volfile/volgen internal/disk/brickid") {
			continue
		}
		for _, literal := range literals {
			if strings.Contains(text[name], literal[1]) {
				t.Errorf("%s spells %s again: use the constant of %s", name, literal[1], home)
			}
		}
	}
}

// Replication knows generations and fences, but not what distribution uses them for.
func TestReplicationKnowsNoMigration(t *testing.T) {
	words := regexp.MustCompile(`(?i)migrat|linkto|sticky|ISVTX|\bmover`)
	names, text := files(t, ".go")
	for _, name := range names {
		if in(name, "afr/... cluster/...") && !strings.HasSuffix(name, "_test.go") {
			if word := words.FindString(text[name]); word != "" {
				t.Errorf("%s mentions %q, which is the business of dht", name, word)
			}
		}
	}
}
