package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/gofs/gofs/server/brick"
	daemon "github.com/gofs/gofs/server/mgmt"
	"github.com/gofs/gofs/server/workers/heald"
	"github.com/gofs/gofs/server/workers/rebalance"
	"github.com/gofs/gofs/server/workers/shardpurge"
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
		{pattern: "csi {controller|node|mounter} [FLAGS]",
			help:  "run the Kubernetes CSI driver ('gofs-csi ROLE --help' lists its flags)",
			group: groupRun, process: runCSI,
			examples: []string{"csi node --node worker1 --socket /csi/csi.sock --mounter /csi/mounter.sock"}},
		{pattern: "brick <FLAGS>",
			help:  "serve a brick",
			group: groupInternal, process: runBrick,
			flags:    func() []form { return describeFlags(brickFlags(new(brick.Config))) },
			examples: []string{"brick --volfile brick.vol --brick-path /bricks/data --port 49152"}},
		{pattern: "georep <FLAGS>",
			help:  "send or receive a round (see 'volume geo-replication')",
			group: groupInternal, process: runGeorep,
			flags:    func() []form { return describeFlags(georepFlags(new(bool))) },
			examples: []string{"georep --task"}},
		{pattern: "heald <FLAGS>",
			help:  "run a node's self-heal daemon (see 'volume heal')",
			group: groupInternal, process: runHeald,
			flags: func() []form {
				f, _, _ := healdFlags(new(heald.Config))
				return describeFlags(f)
			},
			examples: []string{"heald --daemon gofsd.socket --volfile-id ID --pid-file shd.pid --socket shd.socket"}},
		{pattern: "nfs <FLAGS>",
			help:  "run a node's NFS server (see the option nfs.disable)",
			group: groupInternal, process: runNFS,
			flags:    func() []form { return describeFlags(nfsFlags(new(nfsConfig))) },
			examples: []string{"nfs --daemon gofsd.socket --pid-file nfs.pid --socket nfs.socket"}},
		{pattern: "purge-shards <FLAGS>",
			help:  "delete the shards of removed files",
			group: groupInternal, process: runPurgeShards,
			flags: func() []form {
				f, _, _ := purgeShardsFlags(new(shardpurge.Config))
				return describeFlags(f)
			},
			examples: []string{"purge-shards --daemon gofsd.socket --volfile-id data"}},
		{pattern: "rebalance <FLAGS>",
			help:  "run a node's share of a rebalance (see 'volume rebalance')",
			group: groupInternal, process: runRebalance,
			flags: func() []form {
				f, _, _, _ := rebalanceFlags(new(rebalance.Config))
				return describeFlags(f)
			},
			examples: []string{"rebalance --daemon gofsd.socket --volfile-id data --job UUID " +
				"--subvolumes data-replicate-0 --pid-file job.pid --socket job.socket --state-file job.json"}},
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
