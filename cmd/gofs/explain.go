package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
)

// group is a heading in the list of commands.
type group string

const (
	groupRun       group = "Running and mounting"
	groupFiles     group = "Files at gofs://SERVER/VOLUME/PATH, without a mount"
	groupPool      group = "Servers"
	groupVolumes   group = "Volumes"
	groupBricks    group = "Bricks, healing and rebalancing"
	groupSnapshots group = "Snapshots"
	groupDevices   group = "Devices, for volumes created by size"
	groupS3        group = "S3"
	groupMonitor   group = "Monitoring and troubleshooting"
	groupAccess    group = "Access control"
	groupShell     group = "Help and shell integration"
)

// groups returns the groups in the order in which they are listed.
func groups() []group {
	return []group{groupRun, groupFiles, groupPool, groupVolumes, groupBricks, groupSnapshots, groupDevices,
		groupS3, groupMonitor, groupAccess, groupShell}
}

// filter returns the commands that belong to the group, sorted by name.
func (g group) filter(cmds []command) []command {
	cmds = slices.DeleteFunc(slices.Clone(cmds), func(cmd command) bool { return cmd.group != g })
	slices.SortFunc(cmds, func(a, b command) int { return slices.Compare(a.words, b.words) })
	return cmds
}

// globalFlags describes the options that every management command accepts.
func globalFlags() []form {
	return []form{
		{"--json", "Print the result as JSON."},
		{"--xml", "Print the result as XML, in GlusterFS's format."},
		{"--yes", "Do not ask for confirmation; assume yes."},
		{"--mode=script", "The same as --yes."},
		{"--timeout=SECONDS", "How long to wait for the daemon (default: 120)."},
		{"--remote-host=HOST", "Query the daemon on another host. Changes require root on that host."},
		{"--gofsd-sock=PATH", "The daemon's socket. Can also be set with $GOFS_SOCK."},
		{"--print-logdir", "Print the log directory."},
		{"--print-statedumpdir", "Print the state dump directory."},
		{"--version", "Print the version."},
		{"--help", "Show help instead of running the command. Also -h."},
	}
}

// wantsHelp reports whether args ask for help. The flag counts in any position, even where a value is expected, so
// that appending it to a half-typed command is always safe.
func wantsHelp(args []string) bool {
	return slices.ContainsFunc(args, func(arg string) bool { return arg == "-h" || flagName(arg) == "--help" })
}

// explain prints help for the command, or family of commands, that args begin with, and returns the exit status.
func (c *cli) explain(args []string) int {
	words := slices.DeleteFunc(slices.Clone(args), func(arg string) bool { return strings.HasPrefix(arg, "-") })
	cmd, _, problem := lookup(allCommands(), words)
	if cmd != nil {
		cmd.printHelp(c.stdout)
		return 0
	}
	family := commandsUnder(words)
	if len(family) == 0 {
		fmt.Fprintf(c.stderr, "%s; 'gofs --help' lists the commands\n", problem)
		c.suggestCommand(words)
		return 1
	}
	if len(words) == 0 {
		fmt.Fprint(c.stdout, "gofs is a distributed filesystem. Without a command it starts an interactive prompt.\n\n")
	}
	printCommands(c.stdout, family)
	return 0
}

// printCommands lists commands by group.
func printCommands(w io.Writer, cmds []command) {
	fmt.Fprint(w, "Usage:\n  gofs COMMAND [ARGUMENTS] [OPTIONS]\n")
	var examples []string
	for _, g := range groups() {
		var rows []form
		for _, cmd := range g.filter(cmds) {
			rows = append(rows, form{cmd.name(), cmd.summary()})
			if cmd.featured {
				examples = append(examples, cmd.examples[0])
			}
		}
		printRows(w, string(g), rows)
	}
	if slices.ContainsFunc(cmds, func(cmd command) bool { return cmd.process == nil }) {
		printRows(w, "Options", globalFlags())
	}
	if examples == nil {
		examples = cmds[0].examples
	}
	printExamples(w, examples)
	fmt.Fprint(w, "\nRun 'gofs COMMAND --help' for the usage of a command and more examples.\n")
}

// printHelp prints the usage, flags and examples of one command.
func (cmd *command) printHelp(w io.Writer) {
	fmt.Fprintf(w, "gofs %s - %s\n\nUsage:\n", cmd.name(), cmd.summary())
	for _, f := range append([]form{{cmd.pattern, cmd.help}}, cmd.more...) {
		printWrapped(w, "  gofs ", f.pattern)
		if len(cmd.more) > 0 {
			printWrapped(w, "           ", f.help)
		}
	}
	if cmd.flags != nil {
		printRows(w, "Flags", cmd.flags())
	}
	printExamples(w, cmd.examples)
}

func printExamples(w io.Writer, examples []string) {
	fmt.Fprintf(w, "\nExamples:\n  gofs %s\n", strings.Join(examples, "\n  gofs "))
}

// The layout of help, in columns.
const (
	nameWidth = 21
	helpWidth = 100
)

// printRows prints a two-column list under a title, unless it is empty.
func printRows(w io.Writer, title string, rows []form) {
	if len(rows) > 0 {
		fmt.Fprintf(w, "\n%s:\n", title)
	}
	for _, row := range rows {
		name := row.pattern
		if len(name) > nameWidth {
			fmt.Fprintf(w, "  %s\n", name)
			name = ""
		}
		printWrapped(w, fmt.Sprintf("  %-*s  ", nameWidth, name), row.help)
	}
}

// printWrapped prints text after prefix, and indents continuation lines to match.
func printWrapped(w io.Writer, prefix, text string) {
	line := prefix
	for word := range strings.FieldsSeq(text) {
		if len(line)+len(word) > helpWidth {
			fmt.Fprintln(w, strings.TrimRight(line, " "))
			line = strings.Repeat(" ", len(prefix))
		}
		line += word + " "
	}
	fmt.Fprintln(w, strings.TrimRight(line, " "))
}
