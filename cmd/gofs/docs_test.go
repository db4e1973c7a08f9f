package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/gofs/gofs/client/mount"
	"github.com/gofs/gofs/tests/guide"
	"github.com/gofs/gofs/volfile/volgen"
)

var update = flag.Bool("update", false, "rewrite docs/reference")

const renewReference = "go test ./cmd/gofs -run TestReference -update"

// TestReference keeps docs/reference in step with the tables from which the help and the manual pages also come.
func TestReference(t *testing.T) {
	for name, want := range map[string]string{"commands.md": commandsReference(),
		"volume-options.md": volumeOptionsReference(), "mount-options.md": mountOptionsReference()} {
		path := filepath.Join("../../docs/reference", name)
		if *update {
			if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if got, _ := os.ReadFile(path); string(got) != want {
			t.Errorf("docs/reference/%s is out of date; renew it with: %s", name, renewReference)
		}
	}
}

// markdown builds a page of the reference.
type markdown struct{ strings.Builder }

// newMarkdown begins a page. The introduction has double quotes around code, since a raw string cannot hold backticks.
func newMarkdown(title, introduction string) *markdown {
	m := &markdown{}
	introduction = strings.ReplaceAll(introduction, `"`, "`")
	fmt.Fprintf(m, "# %s\n\n<!-- Generated; do not edit. To renew: %s -->\n%s\n", title, renewReference, introduction)
	return m
}

func (m *markdown) block(format string, args ...any) { fmt.Fprintf(m, "\n"+format+"\n", args...) }

// paragraph adds plain text.
func (m *markdown) paragraph(text string) {
	m.WriteString("\n")
	printWrapped(m, "", literal(text))
}

func (m *markdown) list(forms []form) {
	m.WriteString("\n")
	for _, f := range forms {
		printWrapped(m, "- ", "`"+f.pattern+"`: "+literal(f.help))
	}
}

// literal escapes text so that Markdown shows it as it is.
func literal(text string) string { return strings.NewReplacer("*", `\*`, "<", "&lt;").Replace(text) }

func codeList(words []string) string { return "`" + strings.Join(words, "`, `") + "`" }

func commandsReference() string {
	m := newMarkdown("Commands", `
Run these as root on any server of the pool. "gofs COMMAND --help" and "man gofs" have the same text.
Without a command, gofs opens a prompt with completion and history.

**Scripts need "--yes".** A command whose question is not answered with yes does nothing, and exits with status 1.

A size is written like "500M", "10gb" or "1.5TiB", where a KB has 1024 bytes, and a period like "90s", "5min", "12h",
"30d" or "2w". A number without a unit counts bytes or seconds. Options, mounts, REST and CSI read values alike.`)
	m.block("## Options of all management commands")
	m.list(globalFlags())
	for _, g := range groups() {
		m.block("## %s", g)
		for _, cmd := range g.filter(allCommands()) {
			m.command(cmd)
		}
	}
	return m.String()
}

func (m *markdown) command(cmd command) {
	m.block("### gofs %s", cmd.name())
	for _, f := range append([]form{{cmd.pattern, cmd.summary()}}, cmd.more...) {
		m.paragraph(strings.ToUpper(f.help[:1]) + strings.TrimSuffix(f.help[1:], ".") + ":")
		m.WriteString("\n```text\n")
		printWrapped(m, "gofs ", f.pattern)
		m.WriteString("```\n")
	}
	if cmd.name() == "mount" {
		m.block("See the [mount options](mount-options.md).")
	} else if cmd.flags != nil {
		m.list(cmd.flags())
	}
	if examples := strings.Join(cmd.examples, "\ngofs "); examples != cmd.pattern {
		m.block("For example:\n\n```sh\ngofs %s\n```", examples)
	}
}

func volumeOptionsReference() string {
	m := newMarkdown("Volume options", `
Change an option with "gofs volume set VOL OPTION VALUE", read it with "gofs volume get VOL OPTION", and
return to the default with "gofs volume reset VOL OPTION". Changes reach running mounts and bricks, except that those
of "storage.*" wait for a brick's next start. A default of "(null)" means that the option is not set.

This page lists the options that have an effect; [brick multiplexing](../manual/provisioning.md#many-volumes) has two
more. gofs [recognizes GlusterFS's others](../manual/gluster-scripts.md#volume-options) too.`)
	helps := volgen.Helps()
	slices.SortFunc(helps, func(a, b volgen.Help) int { return strings.Compare(a.Key, b.Key) })
	m.block("## Options")
	for _, h := range helps {
		m.block("### %s", h.Key)
		m.paragraph(h.Text)
		facts := "Default: `" + h.Default + "`."
		if values := volgen.Values(h.Key); values != nil {
			facts += " Values: " + codeList(values) + "."
		}
		if _, _, err := volgen.CheckGlobal(nil, h.Key, h.Default); !errors.Is(err, volgen.ErrNotGlobal) {
			facts += " It is for the whole pool: use `all` as the volume."
		}
		m.block("%s", facts)
	}
	m.block("## Groups\n\n`gofs volume set VOL group NAME` sets several options at once. These have an effect:")
	for _, name := range volgen.Groups() {
		set, _ := volgen.Group(name)
		set = slices.DeleteFunc(set, func(o [2]string) bool { return !slices.Contains(volgen.Settable(), o[0]) })
		m.block("### %s\n", name)
		for _, o := range set {
			fmt.Fprintf(m, "- `%s %s`\n", o[0], o[1])
		}
		if len(set) == 0 {
			m.WriteString("None.\n")
		}
	}
	return m.String()
}

func mountOptionsReference() string {
	m := newMarkdown("Mount options", `
These go after "mount -t gofs -o", or into "/etc/fstab"; see [mounting](../manual/mounting.md). The generic options
("ro", "noatime", "nodev", "noexec", "nosuid" and their opposites) have their usual meaning. Other options of
mount.glusterfs are accepted and ignored.`)
	for _, d := range mount.Describe() {
		m.block("## %s", d.Form[:strings.IndexAny(d.Form+"=", "=[")])
		if strings.Contains(d.Form, "=") {
			m.block("`%s`", d.Form)
		}
		m.paragraph(d.Text)
	}
	return m.String()
}

// TestGuideCommandsParse checks the guide's gofs commands, including those in the prose and in blocks that no test
// runs. A command must exist, and its arguments must get past its parser unless they need a shell or the reader.
func TestGuideCommandsParse(t *testing.T) {
	mention := regexp.MustCompile("(?m)(?:^ *|[`(]|[;&] )gofs ([a-z][^\n`#;&|)>]*)")
	notLiteral := regexp.MustCompile(`[$'"\\]|[A-Z]{2}|\.\.\.`) // quotes, variables and placeholders
	conn := stubDaemon(t)
	paths, _ := filepath.Glob(guide.Dir + "/*.md")
	for _, path := range paths {
		for _, found := range mention.FindAllStringSubmatch(codeOf(t, path), -1) {
			words := strings.Fields(found[1])
			cmd, n, _ := lookup(allCommands(), words)
			if cmd == nil && len(commandsUnder(words)) == 0 {
				t.Errorf("%s: there is no command %q", path, found[1])
			}
			if cmd == nil || cmd.run == nil || cmd.local || n == len(words) || notLiteral.MatchString(found[1]) {
				continue
			}
			c := &cli{stdout: io.Discard, stderr: io.Discard, conn: conn}
			words, status := c.options(append(words, "--mode=script"))
			if status > 0 || status < 0 && errors.As(c.run(t.Context(), cmd, words[n:]), new(usage)) {
				t.Errorf("%s: %q does not fit %s", path, found[1], cmd.pattern)
			}
		}
	}
}

// codeOf returns the scripts and the inline code of a page of the guide.
func codeOf(t *testing.T, path string) string {
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	blocks, err := guide.Parse(string(text))
	if err != nil {
		t.Fatalf("%s: %v", path, err)
	}
	code := regexp.MustCompile("`[^`\n]+`").FindAllString(string(text), -1)
	for _, b := range blocks {
		for _, step := range b.Steps {
			code = append(code, step.Script)
		}
	}
	return strings.Join(code, "\n")
}
