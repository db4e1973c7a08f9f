package guide

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestEveryPageIsRun looks for the test of each page that has commands to run.
func TestEveryPageIsRun(t *testing.T) {
	paths, _ := filepath.Glob(Dir + "/*.md")
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		blocks, err := Parse(string(text))
		if err != nil {
			t.Errorf("%s: %v", path, err)
		}
		if !slices.ContainsFunc(blocks, func(b Block) bool { return !b.Untested }) {
			continue
		}
		call := `guide.Open(t, "` + filepath.Base(path) + `"`
		if exec.Command("git", "-C", "../..", "grep", "--untracked", "-qF", call, "--", "*_test.go").Run() != nil {
			t.Errorf("no test runs the commands of %s: none has %s, ...)", path, call)
		}
	}
}

// markdown lets a test write fences in a raw string.
func markdown(s string) string { return strings.ReplaceAll(s, "~~~", "```") }

func TestRun(t *testing.T) {
	var ran []string
	shell := func(machine, script string) (string, error) {
		ran = append(ran, machine+": "+strings.Join(strings.Fields(strings.TrimPrefix(script, "exec 2>&1")), " "))
		return "", nil
	}
	page := newPage(t, "page", markdown(`# Title
~~~sh
# On s1, s2 and s3:
start
# On the client:
mount TOKEN
~~~
## Later
~~~sh
# Not tested: it needs a Mac.
open
~~~
1. In a list:
   ~~~sh
   # a comment
   stop
   ~~~
~~~ini
[Service]
~~~
`), shell)
	page.Fill("TOKEN", "secret")
	page.Run("Later", "Title")
	want := []string{": # a comment stop", "s1: start", "s2: start", "s3: start", "client: mount secret"}
	if !slices.Equal(ran, want) {
		t.Errorf("ran %q, want %q", ran, want)
	}
}

func TestOutcome(t *testing.T) {
	failing := func(string, string) (string, error) { return "one   1\ntwo 2\nthree 3", errors.New("exit status 1") }
	page := &Page{t: t, shell: failing}
	for shown, passes := range map[string]bool{
		"":                    false,
		"one 1\n...\nthree 3": true,
		"two ...":             true,
		"two":                 false,
		"two 2\none 1":        false,
	} {
		if _, err := page.execute(Block{Steps: []Step{{}}, Output: shown}); (err == nil) != passes {
			t.Errorf("with the output %q on the page: %v", shown, err)
		}
	}
}

func TestParseRefuses(t *testing.T) {
	for _, text := range []string{"~~~sh\nls", "~~~\nls\n~~~", "~~~bash\nls\n~~~", "~~~text\nout\n~~~",
		"~~~sh\nls\n~~~\n# Next\n~~~text\nout\n~~~"} {
		if _, err := Parse(markdown(text)); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}
