// Command gofs is every role of gofs in one binary: the command line, the daemon and its children, and mounts.
//
// The environment says whether a daemon has started it (server/child). Otherwise the first word decides: daemon, mount
// and a few others are processes with flags of their own, and everything else is a command of GlusterFS's command line.
// Called as mount.gofs it is mount(8)'s helper.
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/gofs/gofs/server/child"
)

// What --version prints. Only the linker changes these, as the Makefile tells it to. Go's own record of the commit
// would not do: it is missing in a linked working tree, and depends on which tags a clone has.
var (
	// version is defined here for everything that is released: the Makefile reads this line.
	version = "0.10.0"
	// commit is git's name of the source, with "-modified" after it if the working tree differed.
	commit = "unknown"
)

func main() { os.Exit(run(os.Args)) }

// run does what the arguments say and returns the exit status.
func run(args []string) int {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if c, ok, err := child.Inherited(args); err != nil {
		return fail("child process", err)
	} else if ok {
		return runChild(ctx, c)
	}
	if strings.HasPrefix(filepath.Base(args[0]), "mount.") {
		return runMount(ctx, args[1:])
	}
	if len(args) > 1 {
		if args[1] == "__complete" {
			return runComplete(ctx, args[2:], os.Stdout)
		}
		if cmd := processCommandIn(args[1:]); cmd != nil && !wantsHelp(args[2:]) {
			return cmd.process(ctx, args[1+len(cmd.words):])
		}
	}
	c := &cli{program: filepath.Base(args[0]), stdin: newLines(os.Stdin), stdout: os.Stdout, stderr: os.Stderr}
	return c.main(ctx, args[1:])
}

// fail prints one sentence for the role and returns 1.
func fail(role string, err error) int {
	fmt.Fprintf(os.Stderr, "gofs %s: %v\n", role, err)
	return 1
}
