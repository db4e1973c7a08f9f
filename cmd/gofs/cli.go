package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/internal/installed"
	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/identity"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/volfile/volgen"
)

// cli is one run of the command line.
type cli struct {
	program        string // the name that the binary was started under
	stdin          *bufio.Reader
	stdout, stderr io.Writer

	globals
	conn *mgmt.Client // once connect has been called
	// answer puts a question and reads the answer; nil: stdout and stdin do.
	answer func(question string) (string, error)
	// declined is set once a question has not been answered with yes.
	declined bool
}

// globals are the options that may stand anywhere among the words.
type globals struct {
	xml, json bool
	script    bool // every question is answered with yes, unasked
	remote    string
	socket    string
	timeout   time.Duration
}

func newLines(r io.Reader) *bufio.Reader { return bufio.NewReader(r) }

// command is an entry of the command table, which drives parsing, help, completion and the manual pages.
type command struct {
	pattern  string   // its usage, against which the arguments are matched (package grammar)
	words    []string // its name: the keywords that pattern begins with
	help     string   // what it does, in listings such as "volume help"
	about    string   // replaces help in --help, where help has to keep GlusterFS's wording
	more     []form   // other forms, which appear in help
	also     []string // patterns that help leaves out, such as those with words that only GlusterFS needs
	group    group    // where gofs --help lists it
	examples []string // command lines, without the leading "gofs"
	featured bool     // lists of commands show its first example
	local    bool     // needs no daemon
	long     bool     // is exempt from --timeout
	flag     string   // an option that only this command takes, and that exempts it from --timeout
	yields   bool     // it leaves an abbreviation that both would have to a command of GlusterFS's
	noXML    bool     // it refuses --xml, which is for GlusterFS's commands
	run      handler

	moreInUsage bool // usage errors show all forms, not only the closest
	// refuse words the error for arguments that match no pattern. If it is nil, the matcher's reason is shown.
	refuse func(*cli, *grammar.Mismatch) error

	// A command that starts a process, such as the daemon, has these instead of run.
	process func(ctx context.Context, args []string) (status int)
	flags   func() []form // nil if it has none
}

// hurryIf is mgmt.InAHurry for a command of which only some forms are queries.
func hurryIf(ctx context.Context, query bool) context.Context {
	if query {
		return mgmt.InAHurry(ctx)
	}
	return ctx
}

func (cmd *command) name() string { return strings.Join(cmd.words, " ") }

func (cmd *command) summary() string { return cmp.Or(cmd.about, cmd.help) }

// form is the syntax of a command or flag, and its description.
type form struct{ pattern, help string }

// usage is returned for wrong arguments: the reason and the command's pattern are printed on stderr.
type usage struct{ reason string }

func (u usage) Error() string { return "usage: " + u.reason }

// failure is an error that has its own form of output. It was printed already.
type failure struct{ status int }

func (f failure) Error() string { return fmt.Sprintf("exit status %d", f.status) }

// commands returns the management commands, which can be abbreviated and typed at the prompt.
func commands() []command {
	return named(slices.Concat(
		globalCommands(),
		eventCommands(),
		loginCommands(),
		addressCommands(),
		s3Commands(),
		peerCommands(),
		rescueCommands(),
		clientCommands(),
		deviceCommands(),
		volumeCommands(),
		quotaCommands(),
		trashCommands(),
		geoCommands(),
		brickCommands(),
		snapshotCommands(),
		poolFileCommands(),
	))
}

// allCommands also includes the commands that start a process.
func allCommands() []command { return slices.Concat(processCommands(), commands()) }

// named fills in the words of each command from its pattern.
func named(all []command) []command {
	for i := range all {
		for w := range strings.FieldsSeq(all[i].pattern) {
			if !unicode.IsLower(rune(w[0])) {
				break
			}
			all[i].words = append(all[i].words, w)
		}
	}
	return all
}

// main runs the command that args give and returns the exit status.
func (c *cli) main(ctx context.Context, args []string) int {
	words, status := c.options(args)
	if status >= 0 {
		return status
	}
	if len(words) == 0 {
		return c.shell(ctx)
	}
	return c.command(ctx, words)
}

const globalUsage = `
 Usage: gofs COMMAND [ARGUMENTS] [OPTIONS]
 'gofs --help' lists the commands and the options.

`

// versionText is the output of --version. Tools such as Ansible and gstatus parse its first line, so through a link
// with one of GlusterFS's names it begins with the GlusterFS version that gofs is compatible with. Running
// processes of other releases parse it too (internal/installed).
func versionText(program string) string {
	const compatible = "glusterfs 10.3"
	first := "gofs " + version
	if program == "gluster" || program == "glusterfs" {
		first = compatible + " (" + first + ")"
	}
	return first + "\nCommit: " + commit + "\n" + installed.LevelsHeading + feature.Supported().String() +
		"\nCompatible with the bricks and the command line of " + compatible +
		"\ngofs comes with ABSOLUTELY NO WARRANTY; its license is in the file LICENSE.\n"
}

// options takes the global options out of args. status is -1 unless the program is to end.
func (c *cli) options(args []string) (words []string, status int) {
	if wantsHelp(args) {
		return nil, c.explain(args)
	}
	c.timeout = 120 * time.Second
	c.socket = filepath.Join(defaultRunDir, mgmt.SocketName)
	if s := os.Getenv("GOFS_SOCK"); s != "" {
		c.socket = s
	}
	for _, a := range args {
		if !strings.HasPrefix(a, "--") {
			words = append(words, a)
			continue
		}
		key, value, _ := strings.Cut(a, "=")
		switch key {
		case "--xml":
			c.xml = true
		case "--json":
			c.json = true
		case "--yes":
			if a != key { // --yes=no must not mean yes
				return nil, c.badValue(a, errors.New("it takes no value"))
			}
			c.script = true
		case "--mode":
			mode, err := parse.Word(value, "script", "interactive")
			if err != nil {
				return nil, c.badValue(a, err)
			}
			c.script = mode == "script"
		case "--remote-host":
			c.remote = value
		case "--glusterd-sock", "--gofsd-sock":
			c.socket = value
		case "--timeout":
			n, err := parse.Seconds(value)
			if err != nil || n == 0 {
				fmt.Fprintln(c.stderr, "timeout value should be a positive integer")
				if err != nil {
					fmt.Fprintln(c.stderr, err)
				}
				return nil, 254
			}
			c.timeout = time.Duration(n) * time.Second
		case "--version":
			fmt.Fprint(c.stdout, versionText(c.program))
			return nil, 0
		case "--print-logdir":
			fmt.Fprintln(c.stdout, defaultLogDir)
			return nil, 0
		case "--print-statedumpdir":
			fmt.Fprintln(c.stdout, defaultRunDir)
			return nil, 0
		case "--log-level":
			if _, err := parse.Word(value, volgen.LogLevels()...); err != nil {
				return nil, c.badValue(a, err)
			}
		case "--secure-mgmt":
			if on, err := parse.Bool(value); on {
				fmt.Fprintln(c.stderr,
					"secure-mgmt: not supported; gofs manages encryption itself, so omit this option")
				return nil, 255
			} else if err != nil {
				fmt.Fprintln(c.stderr, "invalid secure-mgmt value (ignored)")
			}
		case "--nolog", "--wignore", "--wignore-partition", "--log-file", "--inet6":
			// The command line writes no log, and has no warnings that can be switched off.
			// Addresses of either family are used as they are found.
		case dryRun, follow:
			words = append(words, a) // of one command: others must not do what they are asked only to show
		default:
			status = c.badOption(a)
			if !c.suggestCommand(words) { // in "gofs deamon --port 1" the flag is not the mistake
				suggest(c.stderr, closest(key, append(flagNames(globalFlags()), dryRun, follow)))
			}
			return nil, status
		}
	}
	return words, -1
}

func (c *cli) badOption(a string) int {
	fmt.Fprintf(c.stdout, "unrecognized option %s\n%s", a, globalUsage)
	return 255
}

// badValue is badOption for an option that exists. It adds the reason on standard error.
func (c *cli) badValue(a string, why error) int {
	status := c.badOption(a)
	fmt.Fprintf(c.stderr, "%s: %v\n", flagName(a), why)
	return status
}

// command finds and runs the command that words begin with.
func (c *cli) command(ctx context.Context, words []string) int {
	cmd, n, problem := lookup(commands(), words)
	if cmd == nil && words[0] == "fs" { // GlusterFS's usage would not help
		if !c.suggestCommand(words) {
			printCommands(c.stderr, fsCommands())
		}
		return 2
	} else if cmd == nil {
		fmt.Fprintf(c.stdout, "%s\n%s", problem, globalUsage)
		c.suggestCommand(words)
		return 1
	}
	for _, flag := range []string{dryRun, follow} {
		if slices.Contains(words, flag) && cmd.flag != flag {
			return c.badOption(flag)
		}
	}
	if c.xml && cmd.noXML {
		fmt.Fprintf(c.stderr, "'%s' has no XML output; use --json\n", cmd.name())
		return 1
	}
	if !cmd.long && !slices.Contains(words, "watch") && (cmd.flag == "" || !slices.Contains(words, cmd.flag)) {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.timeout)
		defer cancel()
	}
	if !cmd.local {
		if err := c.connect(ctx); errors.Is(err, os.ErrPermission) {
			fmt.Fprintf(c.stderr, "Permission denied: only root may use %s. Run the command with sudo.\n", c.socket)
			return 1
		} else if err != nil {
			fmt.Fprintln(c.stdout, "Connection failed. Please check if gofs daemon is operational.")
			return 1
		}
		defer func() { c.conn.Close() }() // the command may have reconnected
	}
	return c.finish(cmd, words[n:], c.run(ctx, cmd, words[n:]))
}

// lookup finds the command that words begin with, and how many words that took. Each word may be cut to a prefix that
// only one word has; but see command.yields.
func lookup(cmds []command, words []string) (*command, int, string) {
	for i, w := range words {
		var exact, longer []command
		for _, cmd := range cmds {
			if i < len(cmd.words) && cmd.words[i] == w {
				exact = append(exact, cmd)
			} else if i < len(cmd.words) && strings.HasPrefix(cmd.words[i], w) {
				longer = append(longer, cmd)
			}
		}
		if exact == nil {
			yields := func(cmd command) bool { return cmd.yields && i == len(cmd.words)-1 }
			if others := slices.DeleteFunc(slices.Clone(longer), yields); len(others) > 0 {
				longer = others
			}
			for _, cmd := range longer {
				if cmd.words[i] != longer[0].words[i] {
					longer = nil
					break
				}
			}
			exact = longer
		}
		if exact == nil {
			return nil, 0, fmt.Sprintf("unrecognized word: %s (position %d)", w, i)
		}
		if cmds = exact; len(cmds) == 1 && len(cmds[0].words) == i+1 {
			return &cmds[0], i + 1, ""
		}
	}
	return nil, 0, "unrecognized command"
}

// connect connects to the daemon.
func (c *cli) connect(ctx context.Context) (err error) {
	if c.remote == "" {
		c.conn, err = mgmt.Dial(ctx, c.socket)
		return err
	}
	host, port, err := net.SplitHostPort(c.remote)
	if err != nil {
		host, port = strings.Trim(c.remote, "[]"), strconv.Itoa(defaultPort)
	}
	c.conn, _, err = identity.DaemonSource(c.socket).Dial(ctx, host, net.JoinHostPort(host, port))
	return err
}

// finish turns the error of a command with these arguments into output and exit status.
func (c *cli) finish(cmd *command, words []string, err error) int {
	var u usage
	var f failure
	switch {
	case err == nil:
		return 0
	case errors.As(err, &f):
		return f.status
	case errors.As(err, &u):
		fmt.Fprintf(c.stderr, "%s\n\nUsage:\n%s\n\n", u.reason, strings.Join(cmd.usageFor(words), "\n"))
		suggest(c.stderr, cmd.intendedKeywords(words))
		return 1
	case errors.Is(err, context.DeadlineExceeded):
		fmt.Fprintln(c.stdout, "Error : Request timed out")
		return 1
	case errors.Is(err, mgmt.ErrConnection):
		fmt.Fprintln(c.stdout, "Connection failed. Please check if gofs daemon is operational.")
		return 1
	}
	fmt.Fprintln(c.stderr, err)
	return 1
}

// errDeclined ends a command whose question was not answered with yes. With status 0, a script that cannot answer
// would go on as if the work were done.
var errDeclined = errors.New("nothing was changed; a script answers yes with --yes")

// ask is askOr with GlusterFS's complaint.
func (c *cli) ask(question string) bool { return c.askOr(question, "gofs cli read error\n"+notYesOrNo) }

const notYesOrNo = "Invalid input, please enter y/n"

// askOr puts a question and reads the answer, or prints the line unanswered if the input has ended. In script mode the
// answer is yes, unasked.
func (c *cli) askOr(question, unanswered string) bool {
	if c.script {
		return true
	}
	answer := c.answer
	if answer == nil {
		answer = func(question string) (string, error) {
			fmt.Fprint(c.stdout, question)
			return c.stdin.ReadString('\n')
		}
	}
	line, err := answer(question + " (y/n) ")
	switch word := strings.ToLower(strings.TrimSpace(line)); {
	case word == "y" || word == "yes":
		return true
	case err != nil && line == "":
		fmt.Fprintln(c.stdout, unanswered)
	case word != "n" && word != "no":
		fmt.Fprintln(c.stdout, notYesOrNo)
	}
	c.declined = true
	return false
}

// refused tells whether err is the daemon's answer rather than a lost connection.
func refused(err error) bool { return mgmt.ErrorCode(err) != 0 }

// report prints the reply to a command, or err, as JSON or XML if that is wanted. It returns an error that did not come
// from the daemon. done is false if the reply, or err, is still to be said in words.
func (c *cli) report(r any, err error, xml func() error) (done bool, _ error) {
	switch {
	case err != nil && !refused(err):
		return true, err
	case c.json:
		return true, c.printJSON(r, err)
	case c.xml && err != nil:
		return true, c.printXMLError(err)
	case c.xml:
		return true, xml()
	}
	return false, nil
}

// show prints the reply to a command without XML: as JSON if that is wanted, and otherwise by calling text.
func (c *cli) show(r any, err error, text func() error) error {
	if done, ended := c.report(r, err, nil); done {
		return ended
	} else if err != nil {
		return err
	}
	return text()
}
