package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/volfile/volgen"
)

// completing is how long a completion may wait for the daemon.
const completing = time.Second

// cluster is what a completion needs to know of the present configuration.
type cluster struct {
	volumes   []mgmt.Volume
	snapshots []mgmt.Snapshot
	peers     []string // host names, without this node
	buckets   []mgmt.S3Bucket
	keys      []mgmt.S3Key
}

// runComplete prints, one per line, what the last of words can become: gofs __complete
// WORDS... is what the shells' scripts call.
func runComplete(ctx context.Context, words []string, out io.Writer) int {
	c := &cli{stdin: newLines(strings.NewReader("")), stdout: io.Discard, stderr: io.Discard}
	last := ""
	if len(words) > 0 {
		words, last = words[:len(words)-1], words[len(words)-1]
	}
	if processCommandIn(words) == nil {
		var status int
		if words, status = c.options(words); status >= 0 {
			return 0
		}
	}
	for _, s := range complete(words, last, c.cluster(ctx)) {
		fmt.Fprintln(out, s)
	}
	return 0
}

// cluster returns a function that asks the daemon, once. Whatever fails, or takes too
// long, leaves the names unknown.
func (c *cli) cluster(ctx context.Context) func() *cluster {
	return func() *cluster {
		ctx, cancel := context.WithTimeout(ctx, completing)
		defer cancel()
		k := &cluster{}
		asked := *c // another connection than that of a command that runs
		if asked.connect(ctx) != nil {
			return k
		}
		defer asked.conn.Close()
		k.volumes, _ = mgmt.VolumeInfo.Call(ctx, asked.conn, &mgmt.NameReq{Name: "all"})
		k.snapshots, _ = mgmt.SnapshotList.Call(ctx, asked.conn, nil)
		k.buckets, _ = mgmt.BucketList.Call(ctx, asked.conn, nil)
		k.keys, _ = mgmt.KeyList.Call(ctx, asked.conn, nil)
		peers, _ := mgmt.PoolList.Call(ctx, asked.conn, nil)
		for _, p := range peers {
			if !p.Self {
				k.peers = append(k.peers, p.Host)
			}
		}
		return k
	}
}

// complete returns what last, the word after words, can become, sorted. ask is called at
// most once, when names are needed.
func complete(words []string, last string, ask func() *cluster) []string {
	var all []string
	cmd, n, _ := lookup(allCommands(), words)
	switch {
	case strings.HasPrefix(last, "-"):
		all = flagCompletions(cmd)
	case cmd == nil:
		all = nextWords(words)
	case cmd.name() == "help":
		all = nextWords(words[n:])
	default:
		all = arguments(cmd, words[n:], ask)
	}
	all = slices.DeleteFunc(slices.Clone(all), func(s string) bool { return !strings.HasPrefix(s, last) })
	slices.Sort(all)
	return slices.Compact(all)
}

// flagCompletions returns the flags that cmd accepts, or the global ones if cmd is nil.
func flagCompletions(cmd *command) (out []string) {
	if cmd != nil && cmd.flags != nil {
		return append(flagNames(cmd.flags()), "--help")
	}
	for _, f := range globalFlags() {
		out = append(out, strings.TrimRightFunc(f.pattern, unicode.IsUpper)) // drop the placeholder after "="
	}
	return out
}

// commandsUnder returns the commands whose names continue after words, which may be abbreviated.
func commandsUnder(words []string) []command {
	return slices.DeleteFunc(allCommands(), func(cmd command) bool {
		return len(cmd.words) <= len(words) || !slices.EqualFunc(cmd.words[:len(words)], words, strings.HasPrefix)
	})
}

// nextWords returns the words that can follow an incomplete command name.
func nextWords(words []string) (out []string) {
	for _, cmd := range commandsUnder(words) {
		out = append(out, cmd.words[len(words)])
	}
	return out
}

// next returns the keywords and placeholders that may follow args. It has no keywords that help leaves out.
func (cmd *command) next(args []string) (keywords, placeholders []string) {
	if cmd.flags != nil { // a process reads its own arguments
		return nil, nil
	}
	keywords = slices.DeleteFunc(cmd.grammarOf(cmd.listed()...).Next(args), isPlaceholder)
	return keywords, slices.DeleteFunc(cmd.accepted().Next(args), func(t string) bool { return !isPlaceholder(t) })
}

func isPlaceholder(token string) bool { return strings.HasPrefix(token, "<") }

// arguments are the candidates for the argument after args of cmd.
func arguments(cmd *command, args []string, ask func() *cluster) []string {
	out, placeholders := cmd.next(args)
	known := sync.OnceValue(ask)
	for _, p := range placeholders {
		out = append(out, names(p, args, known)...)
	}
	return out
}

// names are the candidates for a placeholder of a pattern.
func names(placeholder string, args []string, known func() *cluster) (out []string) {
	switch placeholder {
	case "<VOLNAME>":
		for _, v := range known().volumes {
			out = append(out, v.Name)
		}
	case "<SNAPNAME>", "<LATER-SNAPNAME>":
		for _, s := range known().snapshots {
			out = append(out, s.Name)
		}
	case "<BUCKET>", keyBuckets:
		for _, b := range known().buckets {
			out = append(out, b.Name)
		}
	case "<KEYNAME>":
		for _, k := range known().keys {
			out = append(out, k.Name)
		}
	case "<HOSTNAME>":
		out = known().peers
	case "<BRICK>", "<SOURCE-BRICK>", "<brick>", "<HOSTNAME:BRICKNAME>":
		for _, v := range known().volumes {
			for _, b := range v.Bricks {
				if slices.Contains(args, v.Name) {
					out = append(out, b.Host+":"+b.Path)
				}
			}
		}
	case "<key>", "<option>":
		out = volgen.Keys()
	case "<KEY>":
		out = volgen.Settable()
	case "<VALUE>":
		out = volgen.Values(args[len(args)-1])
	case "<tcp>":
		out = []string{"tcp"}
	case "<GROUP>":
		out = volgen.Groups()
	}
	return out
}
