package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"

	"golang.org/x/term"

	"github.com/gofs/gofs/client/fstool"
	"github.com/gofs/gofs/internal/tuning"
)

// fsCommands returns the commands that work on files. Like a mount, they are clients of a volume, and need no daemon on
// this machine.
func fsCommands() []command {
	const url = "gofs://s1/data"
	cmds := named([]command{
		{pattern: "fs cat [FLAGS] <URL>...", help: "print files",
			examples: []string{"fs cat " + url + "/notes.txt"}},
		{pattern: "fs clone [FLAGS] <URL> <DESTINATION>",
			help:     "copy a file or tree within a volume, sharing blocks on XFS and btrfs",
			examples: []string{"fs clone " + url + "/debian.qcow2 " + url + "/vm1.qcow2"}},
		{pattern: "fs cp [FLAGS] <SOURCE>... <DESTINATION>",
			help: "copy like cp -a; repeat it only if it was interrupted, or else use sync",
			examples: []string{"fs cp -r photos " + url + "/", "fs cp gofs://s1,s2,s3/data/notes.txt .",
				"fs cp -r --progress " + url + "/photos/. /backup/photos"}},
		{pattern: "fs du [FLAGS] <PATH>...",
			help:     "add up a tree, at a URL or on a mount; at once if quotas are enabled",
			examples: []string{"fs du /mnt/home/ann", "fs du " + url + "/photos"}},
		{pattern: "fs ls [FLAGS] <URL>...", help: "list directories",
			examples: []string{"fs ls -l " + url, "fs ls --invite TOKEN " + url, "fs ls " + url + "/photos --json"}},
		{pattern: "fs mkdir [FLAGS] <URL>...", help: "create directories",
			examples: []string{"fs mkdir -p " + url + "/photos/2026"}},
		{pattern: "fs mv [FLAGS] <URL>... <DESTINATION>", help: "rename or move files within a volume",
			examples: []string{"fs mv " + url + "/notes.txt " + url + "/old/"}},
		{pattern: "fs restore [FLAGS] <PATH>...",
			help:     "put back your deleted files and trees, at a URL or on a mount",
			examples: []string{"fs restore /mnt/home/ann/src", "fs restore --since 2h " + url + "/notes"}},
		{pattern: "fs rm [FLAGS] <URL>...", help: "remove files and directories",
			examples: []string{"fs rm -rf " + url + "/old"}},
		{pattern: "fs stat [FLAGS] <URL>...", help: "show the attributes of files",
			examples: []string{"fs stat " + url + "/notes.txt"}},
		{pattern: "fs sync [FLAGS] <SOURCE> <DESTINATION>",
			help: "make a directory a copy of another; it can be repeated at any time",
			examples: []string{"fs sync photos " + url + "/photos",
				"fs sync --delete --dry-run --exclude '*.tmp' " + url + "/photos /backup/photos"}},
		{pattern: "fs trash [FLAGS] [<PATH>...]",
			help:     "list what you can restore at or below a path, and who has deleted it",
			examples: []string{"fs trash .", "fs trash --since 14:05 " + url + "/notes"}},
	})
	for i, cmd := range cmds {
		verb := cmd.words[1]
		cmds[i].group = groupFiles
		cmds[i].flags = func() []form { return describeFlags((&fsRun{verb: verb}).flags()) }
		cmds[i].process = func(ctx context.Context, args []string) int {
			tuning.Collector(200, 144) // the replay log's 64 MiB come on top
			r := &fsRun{verb: verb, stdout: bufio.NewWriter(os.Stdout), stderr: os.Stderr}
			r.terminal = term.IsTerminal(int(os.Stderr.Fd()))
			return r.main(ctx, args)
		}
	}
	return cmds
}

// An fsRun is one run of a command of fsCommands.
type fsRun struct {
	verb     string
	stdout   *bufio.Writer
	stderr   io.Writer
	terminal bool // stderr is one
	session  fstool.Session

	json, long, recursive, force, parents, progress, walk, verbose bool

	since, until string
	sync         fstool.SyncOptions

	printed int // how many results
	status  int
}

func (r *fsRun) flags() *flag.FlagSet {
	f, opts := flag.NewFlagSet("fs", flag.ContinueOnError), &r.session.Options
	f.StringVar(&opts.Invitation, "invite", "", "the `token` from 'gofs client invite'; needed only once")
	f.StringVar(&opts.Credential, "credential", "",
		"the `file` with this client's key (default: ~/.config/gofs/client.json; for root, that of mounts)")
	add := func(verbs string, value *bool, name, help string) {
		if slices.Contains(strings.Fields(verbs), r.verb) {
			f.BoolVar(value, name, *value, help)
		}
	}
	r.progress = r.terminal && (r.verb == "cp" || r.verb == "sync" || r.verb == "clone")
	add("ls stat du sync trash restore", &r.json, "json", "print a JSON array")
	add("ls", &r.long, "l", "also show mode, links, owner, group, size and mtime")
	add("cp rm", &r.recursive, "r", "include directories and all that is in them")
	add("cp", &r.recursive, "a", "the same as -r")
	add("clone cp sync", &r.progress, "progress", "show the rate and the time left (default: on a terminal)")
	add("du", &r.walk, "walk", "look at every file, even if the bricks have a total")
	add("rm", &r.force, "f", "ignore files that do not exist")
	add("mkdir", &r.parents, "p", "create missing parents, and accept a directory that exists")
	add("sync", &r.sync.Delete, "delete", "delete what only the destination has, once all else has been copied")
	add("sync", &r.sync.DryRun, "dry-run", "list the changes, and make none")
	add("sync", &r.sync.DryRun, "n", "the same as --dry-run")
	add("sync", &r.verbose, "v", "list the changes")
	if r.verb == "trash" || r.verb == "restore" {
		f.StringVar(&r.since, "since", "", "only what was deleted from this `time` on: '2027-01-31 14:05', 14:05 or 2h")
		f.StringVar(&r.until, "until", "", "only what was deleted up to this `time`")
	} else if r.verb == "sync" {
		f.Func("exclude", "neither copy nor delete what matches this `pattern`; may be repeated", func(p string) error {
			r.sync.Exclude = append(r.sync.Exclude, p)
			return nil
		})
	}
	return f
}

// flagsFirst rearranges arguments for package flag, which knows neither "-rf" nor flags after an operand.
func flagsFirst(set *flag.FlagSet, args []string) (flags, operands []string) {
	for i := 0; i < len(args); i++ {
		arg := args[i]
		switch known := set.Lookup(strings.TrimLeft(arg, "-")); {
		case arg == "--":
			return flags, append(operands, args[i+1:]...)
		case len(arg) < 2 || arg[0] != '-':
			operands = append(operands, arg)
		case known == nil && arg[1] != '-' && !strings.Contains(arg, "="):
			for _, letter := range arg[1:] {
				flags = append(flags, "-"+string(letter))
			}
		case known != nil && known.DefValue == "" && i+1 < len(args): // it takes a value
			flags, i = append(flags, arg, args[i+1]), i+1
		default:
			flags = append(flags, arg)
		}
	}
	return flags, operands
}

// main returns the exit status.
func (r *fsRun) main(ctx context.Context, args []string) int {
	name, set := "fs "+r.verb, r.flags()
	flags, operands := flagsFirst(set, args)
	if status := parseFlags(name, set, flags); status >= 0 {
		return status
	}
	dest := ""
	if last := len(operands) - 1; last >= 0 && slices.Contains([]string{"clone", "cp", "mv", "sync"}, r.verb) {
		operands, dest = operands[:last], operands[last]
	}
	if len(operands) == 0 && r.verb == "trash" {
		operands = []string{"."}
	}
	if len(operands) == 0 || (r.verb == "sync" || r.verb == "clone") && len(operands) > 1 {
		reason := "arguments are missing"
		if len(operands) > 1 {
			reason = "there is more than one source; put a pattern in quotes"
		} else if dest != "" {
			reason = "the destination is missing after " + dest
		}
		fmt.Fprintf(r.stderr, "%s\nUsage: gofs %s\nA URL has the form gofs://SERVER/VOLUME/PATH.\n", reason,
			processCommand(name).pattern)
		return 2
	}
	r.session.Warn = r.report
	r.session.Options.Log = slog.New(aboutFiles{slog.NewTextHandler(r.stderr,
		&slog.HandlerOptions{Level: slog.LevelError})})
	switch r.verb {
	case "clone":
		r.report(r.clone(ctx, operands[0], dest))
	case "cp":
		r.report(r.copy(ctx, operands, dest))
	case "sync":
		r.report(r.syncTree(ctx, operands[0], dest))
	default:
		r.each(ctx, operands, dest)
	}
	if err := cmp.Or(r.session.Close(ctx), r.stdout.Flush()); r.status == 0 || !errors.Is(err, context.Canceled) {
		r.report(err)
	}
	return r.status
}

// aboutFiles passes on only the records that name a file, which has lost a change. Other errors reach the user anyway.
type aboutFiles struct{ slog.Handler }

func (h aboutFiles) WithAttrs([]slog.Attr) slog.Handler { return h }

func (h aboutFiles) Handle(ctx context.Context, r slog.Record) error {
	for a := range r.Attrs {
		if a.Key == "path" {
			return h.Handler.Handle(ctx, r)
		}
	}
	return nil
}

// report prints an error, unless it is nil, and makes the command fail.
func (r *fsRun) report(err error) {
	if err != nil {
		r.status = 1
		r.stdout.Flush()
		fmt.Fprintf(r.stderr, "%sgofs fs %s: %s\n", r.eraseLine(), r.verb, printable(err.Error()))
	}
}

func (r *fsRun) copy(ctx context.Context, sources []string, dest string) error {
	opts := fstool.CopyOptions{Recursive: r.recursive}
	if r.progress {
		opts.Progress = r.showProgress
	}
	return r.session.Copy(ctx, sources, dest, opts)
}

func (r *fsRun) clone(ctx context.Context, source, dest string) error {
	var show func(fstool.Progress)
	if r.progress {
		show = r.showProgress
	}
	p, err := r.session.Clone(ctx, source, dest, show)
	if err == nil {
		r.showCloned(p)
	}
	return err
}

func (r *fsRun) syncTree(ctx context.Context, source, dest string) error {
	lists, counts := r.verbose || r.json || r.sync.DryRun, map[string]int{}
	r.sync.Changed = func(c fstool.Change) {
		if counts[c.Action]++; lists {
			r.showChange(c)
		}
	}
	if lists && r.terminal { // the list would overwrite it
		r.progress = false
	}
	if r.progress {
		r.sync.Progress = r.showProgress
	}
	defer r.beginArray()()
	err := r.session.Sync(ctx, source, dest, r.sync)
	if err == nil && !r.json {
		r.showSynced(counts)
	}
	return err
}

// each runs the command for one operand after the other, whether or not they fail, until a signal comes.
func (r *fsRun) each(ctx context.Context, urls []string, dest string) {
	if len(urls) > 1 {
		dest += "/." // it has to be a directory
	}
	defer r.beginArray()()
	for _, url := range urls {
		if r.verb == "ls" && len(urls) > 1 && !r.json {
			fmt.Fprintf(r.stdout, "%s:\n", url)
		}
		err := r.one(ctx, url, dest)
		if errors.Is(err, context.Canceled) {
			r.report(fmt.Errorf("%w while working on %s", context.Cause(ctx), url))
			return
		}
		r.report(err)
	}
}

func (r *fsRun) one(ctx context.Context, url, dest string) error {
	switch s := &r.session; r.verb {
	case "cat":
		return s.Cat(ctx, url, r.stdout)
	case "ls":
		return s.List(ctx, url, r.showListed)
	case "mkdir":
		return s.Mkdir(ctx, url, r.parents)
	case "mv":
		return s.Move(ctx, url, dest)
	case "rm":
		return s.Remove(ctx, url, r.recursive, r.force)
	case "trash", "restore":
		return r.onTrash(ctx, url)
	case "du":
		u, err := s.Usage(ctx, url, r.walk)
		if u.URL != "" {
			r.showUsage(u)
		}
		return err
	default:
		e, err := s.Stat(ctx, url)
		if err == nil {
			r.showStat(e)
		}
		return err
	}
}
