// Package guide runs the commands of a page in docs/guide exactly as the page prints them. The commands are in fenced
// blocks of the language sh, where a comment tells the reader and the test on which machines they run:
//
//	```sh
//	# On s1, s2 and s3:
//	systemctl enable --now gofsd
//	# On the client:
//	mount -t gofs s1:/vol /mnt
//	```
//
// A page about a single machine needs no such comment. A block that no test can run begins with the reason instead:
//
//	# Not tested: the test machines have no Proxmox.
//
// A fenced block of the language text shows what the preceding block prints. Its lines must appear in the output, in
// that order; others may come between them, spacing does not matter, and "..." stands for any text. The output then
// counts instead of the last exit status, since "gofs doctor" fails when it finds a problem. Other blocks must succeed.
//
// A page's test belongs to the package that has the machines for it, such as tests/rigs. It provides what the prose
// assumes, runs the sections, and checks what the page promises:
//
//	page := guide.Open(t, "<page>.md", site.shell) // TestEveryPageIsRun looks for this, up to the name
//	killDisk()
//	page.Run("Find the disk")
//	page.Run("Replace it")
//	checkFiles()
package guide

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Dir is the directory of the pages, as seen from a package two levels below the top of the repository.
const Dir = "../../docs/guide"

// A Shell runs a script with "sh -e" on the named machine, and returns its standard output, even if it fails. The name
// is the page's, without a leading "the", or empty if the block names no machine.
type Shell func(machine, script string) (output string, err error)

// A Page is a page of the guide that a test is following.
type Page struct {
	t      testing.TB
	name   string
	shell  Shell
	left   []Block  // those that have yet to run
	values []string // pairs of a placeholder and its value
}

// Open reads the page with this file name. The test fails if it ends without having run every block that is not marked
// as untested.
func Open(t testing.TB, name string, shell Shell) *Page {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(Dir, name))
	if err != nil {
		t.Fatal(err)
	}
	return newPage(t, name, string(text), shell)
}

func newPage(t testing.TB, name, text string, shell Shell) *Page {
	t.Helper()
	blocks, err := Parse(text)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	p := &Page{t: t, name: name, shell: shell}
	p.left = slices.DeleteFunc(blocks, func(b Block) bool { return b.Untested })
	t.Cleanup(func() {
		if len(p.left) > 0 && !t.Failed() && !t.Skipped() {
			t.Errorf("%s:%d: the test did not run this block of %q", name, p.left[0].Line, p.left[0].Section)
		}
	})
	return p
}

// Fill has later commands use value where the page has a placeholder that the reader is to replace, such as a token.
func (p *Page) Fill(placeholder, value string) { p.values = append(p.values, placeholder, value) }

// Run runs the remaining blocks under each of the headings, and returns what they printed, including standard error.
func (p *Page) Run(headings ...string) (output string) {
	p.t.Helper()
	for _, heading := range headings {
		output += p.RunBlock(heading)
		for p.next(heading) >= 0 {
			output += p.RunBlock(heading)
		}
	}
	return output
}

// RunBlock is like Run, but stops after one block, for a test that has to act or wait in the middle of a section.
func (p *Page) RunBlock(heading string) (output string) {
	p.t.Helper()
	i := p.next(heading)
	if i < 0 {
		p.t.Fatalf("%s has no block left to run under %q", p.name, heading)
	}
	block := p.left[i]
	p.left = slices.Delete(p.left, i, i+1)
	output, err := p.execute(block)
	if err != nil {
		p.t.Fatalf("%s:%d: %v", p.name, block.Line, err)
	}
	return output
}

// Skip leaves the blocks under a heading to another test, which follows the same page in another way.
func (p *Page) Skip(heading string) {
	p.left = slices.DeleteFunc(p.left, func(b Block) bool { return b.Section == heading })
}

// next returns the index in p.left of the first block under a heading, or -1.
func (p *Page) next(heading string) int {
	return slices.IndexFunc(p.left, func(b Block) bool { return b.Section == heading })
}

// execute runs a block's steps, and compares what they print with what the page shows.
func (p *Page) execute(b Block) (output string, err error) {
	for i, step := range b.Steps {
		script := strings.NewReplacer(p.values...).Replace(step.Script)
		out, err := p.shell(step.Machine, "exec 2>&1\n"+script)
		p.t.Logf("%s:%d %s\n%s%s", p.name, b.Line, step.Machine, step.Script, out)
		if mayFail := b.Output != "" && i == len(b.Steps)-1; err != nil && !mayFail {
			return "", fmt.Errorf("on %q: %w", step.Machine, err)
		}
		output += out + "\n"
	}
	return output, shows(output, b.Output)
}

// shows returns an error unless output has the lines of want, as the package's comment describes.
func shows(output, want string) error {
	squeeze := func(line string) string { return strings.Join(strings.Fields(line), " ") }
	lines := strings.Split(output, "\n")
	for line := range strings.Lines(want) {
		if line = squeeze(line); line == "" || line == "..." {
			continue
		}
		pattern := regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(line), `\.\.\.`, ".*") + "$")
		i := slices.IndexFunc(lines, func(got string) bool { return pattern.MatchString(squeeze(got)) })
		if i < 0 {
			return fmt.Errorf("the page shows %q, but the output is:\n%s", line, output)
		}
		lines = lines[i+1:]
	}
	return nil
}
