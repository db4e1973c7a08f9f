package main

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/gofs/gofs/client/fstool"
	"github.com/gofs/gofs/protocol/mgmt"
)

// beginArray begins the JSON array of results, if there is to be one.
func (r *fsRun) beginArray() (end func()) {
	if !r.json {
		return func() {}
	}
	r.stdout.WriteString("[")
	return func() { r.stdout.WriteString("\n]\n") }
}

// show prints one result: as an element of the JSON array, or as text.
func (r *fsRun) show(result any, format string, a ...any) {
	if !r.json {
		fmt.Fprintf(r.stdout, format, a...)
		return
	}
	text, err := json.Marshal(result)
	if r.report(err); err != nil {
		return
	}
	if r.printed++; r.printed > 1 {
		r.stdout.WriteString(",")
	}
	fmt.Fprintf(r.stdout, "\n  %s", text)
}

// printable quotes a text if it has characters with which the name of a file could control the terminal.
func printable(text string) string {
	if !utf8.ValidString(text) || strings.ContainsFunc(text, unicode.IsControl) {
		return strconv.Quote(text)
	}
	return text
}

func withTarget(name string, e fstool.Entry) string {
	if e.Target == "" {
		return printable(name)
	}
	return printable(name) + " -> " + printable(e.Target)
}

func (r *fsRun) showListed(e fstool.Entry) {
	if !r.long {
		r.show(e, "%s\n", printable(e.Name))
		return
	}
	r.show(e, "%s %3d %5d %5d %12d %s %s\n", e.Symbolic, e.Links, e.UID, e.GID, e.Size, e.Mtime.Format(time.DateTime),
		withTarget(e.Name, e))
}

func (r *fsRun) showStat(e fstool.Entry) {
	const exact = "2006-01-02 15:04:05.000000000 -0700"
	r.show(e, "  File: %s\n  Type: %s\n  Size: %d (%d allocated)\n  Mode: %s (%s)\n Owner: %d:%d\n Inode: %d\n"+
		" Links: %d\nAccess: %s\nModify: %s\nChange: %s\n", withTarget(e.URL, e), e.Type, e.Size, e.Allocated, e.Mode,
		e.Symbolic, e.UID, e.GID, e.Inode, e.Links, e.Atime.Format(exact), e.Mtime.Format(exact), e.Ctime.Format(exact))
}

func (r *fsRun) showUsage(u fstool.Usage) {
	r.show(u, "%s: %s in %s, %s allocated\n", printable(u.URL), human(uint64(u.Size)),
		filesAndDirectories(u.Files, u.Directories), human(uint64(u.Allocated)))
}

func filesAndDirectories(files, dirs int64) string {
	return mgmt.FormatCount(int(files), "file", "files") + " and " +
		mgmt.FormatCount(int(dirs), "directory", "directories")
}

// showSynced sums up the changes, by their actions. It leaves standard output to their list.
func (r *fsRun) showSynced(counts map[string]int) {
	format := "Synced: %d created, %d updated, %d deleted\n"
	if r.sync.DryRun {
		format = "Dry run: %d to create, %d to update, %d to delete\n"
	}
	r.stdout.Flush()
	fmt.Fprintf(r.stderr, format, counts["create"], counts["update"], counts["delete"])
}

func (r *fsRun) showChange(c fstool.Change) {
	shown := printable(c.Path)
	if c.Directory {
		shown += "/"
	}
	if r.show(c, "%s %s\n", c.Action, shown); r.terminal {
		r.stdout.Flush()
	}
}

// eraseLine returns what takes the line of progress off the terminal, if there is one.
func (r *fsRun) eraseLine() string {
	if r.terminal && r.progress {
		return "\r\x1b[K"
	}
	return ""
}

func (r *fsRun) showProgress(p fstool.Progress) {
	seconds, rest, end := max(p.Took.Seconds(), 0.001), "time left not known yet", "\n"
	switch done := p.Copied.Work(); {
	case p.Finished:
		rest = fmt.Sprintf("%d were there already", p.Skipped.Files)
	case p.Total.Files > 0 && p.Copied.Files+p.Skipped.Files >= p.Total.Files:
		rest = "syncing"
	case p.Total.Work() > p.Skipped.Work() && done > 0:
		rest = "time left " + strings.TrimSpace(clock(mgmt.TimeLeft(p.Took, done, p.Total.Work()-p.Skipped.Work())))
	}
	if r.terminal && !p.Finished {
		end = ""
	}
	fmt.Fprintf(r.stderr, "%s%d files, %s, %.0f files/s, %s/s, %s%s", r.eraseLine(), p.Copied.Files+p.Skipped.Files,
		human(p.Copied.Bytes+p.Skipped.Bytes), float64(p.Copied.Files)/seconds,
		human(uint64(float64(p.Copied.Bytes)/seconds)), rest, end)
}

func (r *fsRun) showCloned(p fstool.Progress) {
	fmt.Fprintf(r.stderr, "Cloned: %s shared, %s copied\n", human(p.Shared), human(p.Copied.Bytes-p.Shared))
}
