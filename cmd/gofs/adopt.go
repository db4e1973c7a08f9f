package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/gofs/gofs/client/volume"
	"github.com/gofs/gofs/server/adopt"
	"github.com/gofs/gofs/server/adopt/glusterd"
	"github.com/gofs/gofs/server/workers/rebalance"
	"github.com/gofs/gofs/server/workers/shardpurge"
)

// adoptConfig has the flags of gofs adopt.
type adoptConfig struct {
	adopt.Config
	cli
	check, undo, join bool
}

func adoptFlags(c *adoptConfig) *flag.FlagSet {
	f := flag.NewFlagSet("gofs adopt", flag.ContinueOnError)
	f.BoolVar(&c.check, "check", false, "only report what carries over, what will differ and what is in the way")
	f.BoolVar(&c.undo, "undo", false, "give the pool back to GlusterFS")
	f.StringVar(&c.Via, "via", "", "remote shell `command` for reaching the other servers as root, such as ssh")
	f.BoolVar(&c.join, "join", false, "without --via: take part in the command whose token is on standard input")
	f.BoolVar(&c.script, "yes", false, "do not ask for confirmation")
	f.BoolVar(&c.Force, "force", false, "accept the reported risks, and leave unresponsive clients behind")
	f.StringVar(&c.Without, "without", "", "finish an interrupted command without this `server`, which is powered off")
	f.BoolVar(&c.json, "json", false, "print the report as JSON")
	f.BoolVar(&c.xml, "xml", false, "print the report as XML")
	return f
}

// runAdopt moves a pool from GlusterFS or back. The report goes to standard output, and progress to standard error.
func runAdopt(ctx context.Context, args []string) int {
	c := &adoptConfig{cli: cli{stdin: newLines(os.Stdin), stdout: os.Stdout, stderr: os.Stderr}}
	c.Config = adopt.Config{Gluster: glusterd.DefaultDir, WorkDir: defaultWorkDir, RunDir: defaultRunDir,
		Version: version, Progress: os.Stderr, RemoveStrays: removeStrays, CheckTree: checkTree}
	f := adoptFlags(c)
	if status := parseFlags("adopt", f, args); status >= 0 {
		return status
	}
	// A dropped terminal must not leave the clients paused. Unlike ignoring, this is not passed on to the daemons.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP, syscall.SIGPIPE)
	c.answer = func(question string) (string, error) {
		defer context.AfterFunc(ctx, func() { os.Exit(interrupted) })()
		fmt.Fprint(c.stderr, question)
		return c.stdin.ReadString('\n')
	}
	declined := false
	c.Approve = func(r adopt.Report, blocked bool) bool {
		if c.show(r, blocked); blocked || c.check {
			return false
		}
		declined = !c.ask("Go ahead?")
		return !declined
	}
	var err error
	switch c.Exe, err = os.Executable(); {
	case err != nil:
	case f.NArg() > 0:
		err = fmt.Errorf("unknown argument %q; a pool is adopted with all its volumes", f.Arg(0))
	case os.Geteuid() != 0:
		err = errors.New("this needs root")
	case c.join && f.NFlag() > 1:
		err = errors.New("--join takes no other flags; the command that printed the token decides what happens")
	case c.join:
		token, _ := c.answer("")
		err = adopt.Join(ctx, c.Config, strings.TrimSpace(token))
	case c.undo:
		err = adopt.Undo(ctx, c.Config)
	default:
		err = adopt.Adopt(ctx, c.Config)
	}
	if declined {
		err = errors.New("nothing has been changed")
	}
	if err != nil {
		return fail("adopt", err)
	}
	return 0
}

// removeStrays is adopt.Config.RemoveStrays.
func removeStrays(ctx context.Context, daemon, name string) error {
	return shardpurge.RemoveStrays(ctx, shardpurge.Config{Daemon: daemon, VolfileID: name,
		Types: volume.Translators(serverClient("adopt", daemon, defaultPort)), Log: slog.New(slog.DiscardHandler)})
}

// checkTree is adopt.Config.CheckTree.
func checkTree(ctx context.Context, daemon, name string) error {
	return rebalance.CheckTree(ctx, rebalance.Config{Daemon: daemon, VolfileID: name,
		Types: volume.Translators(serverClient("adopt", daemon, defaultPort)), Log: slog.New(slog.DiscardHandler)})
}

func (c *adoptConfig) show(r adopt.Report, blocked bool) {
	if done, _ := c.report(map[string]any{"blocked": blocked, "findings": r}, nil, func() error {
		x := newXML(nil)
		x.leaf("blocked", blocked)
		x.within("findings", func() {
			for _, f := range r {
				x.record("finding", "kind", f.Kind, "text", f.Text)
			}
		})
		return x.print(c.stdout)
	}); done {
		return
	}
	section := func(kind adopt.Kind, heading string) {
		var text string
		for _, f := range r {
			if f.Kind == kind {
				text += "  - " + f.Text + "\n"
			}
		}
		if text != "" {
			fmt.Fprintf(c.stdout, "%s:\n%s\n", heading, text)
		}
	}
	section(adopt.Carries, "Carries over")
	section(adopt.Differs, "Will differ")
	section(adopt.Risk, "In the way, unless you accept it with --force")
	section(adopt.Blocks, "In the way")
	if !blocked {
		fmt.Fprintln(c.stdout, "The pool is ready.")
	}
}
