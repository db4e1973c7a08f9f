package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/internal/inspect"
	"github.com/gofs/gofs/protocol/mgmt"
)

// brickCommands are the commands that ask bricks something.
func brickCommands() []command {
	const topClauses = "[nfs] [brick <brick>] [list-cnt <value>]"
	return []command{
		{pattern: "volume barrier <VOLNAME> <enable|disable>",
			help:  "hold back or release the replies to changes on all bricks of a volume",
			group: groupVolumes, run: (*cli).volumeBarrier,
			examples: []string{"volume barrier data enable", "volume barrier data disable"}},
		{pattern: "volume clear-locks <VOLNAME> <path> kind {blocked|granted|all} " +
			"{inode [<range>]|entry [<basename>]|posix [<range>]}",
			help:  "clear the locks on a path",
			group: groupMonitor, run: (*cli).volumeClearLocks, refuse: refuseParsing,
			examples: []string{"volume clear-locks data /db/lockfile kind granted posix"}},
		{pattern: "volume log <VOLNAME> rotate [BRICK]",
			help:  "rotate the logs of a volume's bricks, or of one brick",
			group: groupMonitor, run: (*cli).volumeLog,
			examples: []string{"volume log data rotate"}},
		{pattern: "volume profile <VOLNAME> {start|info [peek|incremental [peek]|cumulative|clear]|stop} [nfs]",
			help:  "show the count and latency of file operations on each brick",
			group: groupMonitor, run: (*cli).volumeProfile,
			examples: []string{"volume profile data start", "volume profile data info"}},
		{pattern: "volume statedump <VOLNAME> [[nfs|quotad] [all|" + strings.Join(inspect.Parts, "|") + "]... | " +
			"client <hostname:process-id>]",
			help:  "dump the internal state of bricks, or of a client, to files",
			group: groupMonitor, run: (*cli).volumeStatedump, refuse: refuseParsing,
			examples: []string{"volume statedump data"}},
		{pattern: "volume sync <HOSTNAME> [all|<VOLNAME>]",
			help:  "accepted for compatibility: peers always share their volume definitions",
			group: groupPool, run: (*cli).volumeSync,
			examples: []string{"volume sync s2 all"}},
		{pattern: "volume top <VOLNAME> {open|read|write|opendir|readdir|clear|{read-perf|write-perf} " +
			"[bs <size> count <count>]} [brick <brick>] [list-cnt <value>]",
			help:  "show the busiest files on each brick",
			group: groupMonitor, run: (*cli).volumeTop,
			also: []string{"volume top <VOLNAME> {open|read|write|opendir|readdir|clear} " + topClauses,
				"volume top <VOLNAME> {read-perf|write-perf} [bs <size>] [count <count>] " + topClauses},
			examples: []string{"volume top data write list-cnt 10"}},
	}
}

var errNoNFS = errors.New("the NFS server has no statistics of its own; gofs top shows it as the client nfs")

// plainly prints the outcome of a command that has no result but success. good is printed after success, and bad before
// the reason of a failure.
func (c *cli) plainly(result any, good, bad string, err error) error {
	if done, err := c.report(result, err, func() error {
		x := newXML(nil)
		x.leaf("output", good)
		return x.print(c.stdout)
	}); done {
		return err
	}
	if err != nil {
		return fmt.Errorf("%s%w", bad, err)
	}
	fmt.Fprintln(c.stdout, good)
	return nil
}

// refuseParsing adds the line that some of GlusterFS's commands print on standard output for a wrong word.
func refuseParsing(c *cli, m *grammar.Mismatch) error {
	if m.At < len(m.Words) {
		fmt.Fprintln(c.stdout, errorParsing)
	}
	return usage{m.Error()}
}

const errorParsing = "Error parsing options"

// offline tells on standard error that a brick did not answer.
func (c *cli) offline(b *mgmt.Brick, reason string) {
	fmt.Fprintf(c.stderr, "Brick %s: %s\n", b.Name(), reason)
}
