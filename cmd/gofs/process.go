package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	daemon "github.com/gofs/gofs/server/mgmt"
)

// processCommands returns the commands that start a process. They parse their own flags, must be the first argument
// and cannot be abbreviated.
func processCommands() []command {
	return append(named([]command{
		{pattern: "daemon [FLAGS]",
			help:  "run the management daemon, which every server needs",
			group: groupRun, process: runDaemon,
			flags: func() []form {
				f, _ := daemonFlags(new(daemon.Config))
				return describeFlags(f)
			},
			examples: []string{"daemon", "daemon --address 192.0.2.1 --metrics-allow 192.0.2.0/24"}},
		{pattern: "mount <SERVER>[,<SERVER>...]:/<VOLUME>[/<SUBDIR>] <DIRECTORY> [-o <OPTIONS>]",
			help:  "mount a volume; 'mount -t gofs' does the same",
			group: groupRun, featured: true, process: runMount, flags: mountFlags,
			examples: []string{"mount s1,s2,s3:/data /mnt/data", "mount s1:/data/projects /mnt/projects -o ro"}},
		{pattern: "gateway <FLAGS> <VOLUME>...",
			help:  "serve volumes to the GlusterFS clients on a hypervisor or file server",
			group: groupRun, process: runGateway,
			flags:    func() []form { return describeFlags(gatewayFlags(new(gatewayConfig))) },
			examples: []string{"gateway --servers s1,s2,s3 images"}},
		{pattern: "adopt [FLAGS]",
			help:  "take over this server's running GlusterFS pool, or give it back",
			group: groupPool, process: runAdopt,
			flags:    func() []form { return describeFlags(adoptFlags(new(adoptConfig))) },
			examples: []string{"adopt --check --via ssh", "adopt --via ssh", "adopt --undo --via ssh"}},
		{pattern: "csi {controller|node|mounter|server|applied} [FLAGS]",
			help:  "run the Kubernetes CSI driver ('gofs-csi ROLE --help' lists its flags)",
			group: groupRun, process: runCSI,
			examples: []string{"csi node --node worker1 --socket /csi/csi.sock --mounter /csi/mounter.sock"}},
	}), fsCommands()...)
}

// processCommand returns the process command with this name, or nil.
func processCommand(name string) *command { return processCommandIn(strings.Fields(name)) }

// processCommandIn returns the process command that args begin with, or nil.
func processCommandIn(args []string) *command {
	for _, cmd := range processCommands() {
		if len(args) >= len(cmd.words) && slices.Equal(cmd.words, args[:len(cmd.words)]) {
			return &cmd
		}
	}
	return nil
}

// describeFlags lists a flag set for help, completion and the manual pages.
func describeFlags(set *flag.FlagSet) (out []form) {
	set.VisitAll(func(f *flag.Flag) {
		value, text := flag.UnquoteUsage(f)
		if f.DefValue != "" && value != "" {
			text += " (default: " + f.DefValue + ")"
		}
		dashes := "--"[:min(len(f.Name), 2)]
		out = append(out, form{strings.TrimSpace(dashes + f.Name + " " + strings.ToUpper(value)), text})
	})
	return out
}

// parseFlags parses the flags of the named process command. It returns -1 if the process should run, and otherwise
// the exit status.
func parseFlags(name string, set *flag.FlagSet, args []string) int {
	set.SetOutput(io.Discard)
	err := set.Parse(args)
	switch {
	case err == nil:
		return -1
	case errors.Is(err, flag.ErrHelp): // the flag package also accepts -help
		processCommand(name).printHelp(os.Stdout)
		return 0
	}
	fmt.Fprintf(os.Stderr, "gofs %s: %v; see 'gofs %[1]s --help'\n", name, err)
	suggest(os.Stderr, intendedFlags(args, describeFlags(set)))
	return 2
}
