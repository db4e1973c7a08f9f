package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"
	"unicode"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
)

func trashCommands() []command {
	const selection = "[</PATH>] [since <TIME>] [until <TIME>]"
	return []command{{pattern: "volume trash <VOLNAME> list " + selection + " [limit <COUNT>]",
		help: "list, restore or remove deleted files (see the option features.trash)",
		more: []form{
			{"volume trash <VOLNAME> restore </PATH> [since <TIME>] [until <TIME>] [to </DIRECTORY>]",
				"put back a file or a tree as it was deleted, or all that was since a time; it replaces nothing"},
			{"volume trash <VOLNAME> empty " + selection,
				"delete files for good; a TIME is '2027-01-31 14:05', '14:05' for today, or '2h' for that long ago"},
		},
		group: groupVolumes, run: (*cli).volumeTrash, moreInUsage: true, long: true, noXML: true, yields: true,
		refuse: advising("A path begins with /, at the root of the volume."),
		examples: []string{"volume trash data list /home/ann since 2h", "volume trash data restore /src since 14:05",
			"volume trash data restore /etc/hosts until 2027-01-31 to /rescue", "volume trash data empty until 3d"}}}
}

// parseMoment reads a time in the zone of now, or a duration before now. It also returns the time of the last instant
// that the text stands for, which for a date is the end of that day.
func parseMoment(text string, now time.Time) (first, last time.Time, _ error) {
	if ago, err := parse.Period(text); err == nil && strings.ContainsFunc(text, unicode.IsLetter) {
		return now.Add(-ago), now.Add(-ago), nil
	}
	full := strings.Replace(text, "T", " ", 1)
	if len(text) > 2 && strings.Contains(text[:3], ":") {
		full = now.Format(time.DateOnly) + " " + text
	}
	for layout, span := range map[string]time.Duration{time.DateOnly: 24 * time.Hour, "2006-01-02 15:04": time.Minute,
		time.DateTime: time.Second, time.DateTime + "Z07:00": time.Second} {
		if t, err := time.ParseInLocation(layout, full, now.Location()); err == nil && strings.Contains(text, ".") {
			return t, t, nil
		} else if err == nil {
			return t, t.Add(span - time.Nanosecond), nil
		}
	}
	return first, last, because(fmt.Sprintf("%q is not a time; write '2027-01-31 14:05', '14:05' for today, or '2h' "+
		"for that long ago", text), parse.Comma(text))
}

func trashRequest(args grammar.Args, now time.Time) (q *mgmt.TrashReq, err error) {
	q = &mgmt.TrashReq{Name: args.Get("<VOLNAME>"), What: args.Verb(), Path: mgmt.QuotePath(args.Get("</PATH>")),
		To: mgmt.QuotePath(args.Get("to"))}
	q.Limit, err = countAfter(args, "limit", "entries")
	if err == nil && args.Has("since") {
		q.Since, _, err = parseMoment(args.Get("since"), now)
	}
	if err == nil && args.Has("until") {
		_, q.Until, err = parseMoment(args.Get("until"), now)
	}
	return q, err
}

func (c *cli) volumeTrash(ctx context.Context, args grammar.Args) error {
	q, err := trashRequest(args, time.Now())
	switch {
	case err != nil:
		return err
	case q.What == "list":
		r, err := mgmt.TrashList.Call(ctx, c.conn, q)
		return c.show(r, failed("volume trash list", err), func() error {
			printTrash(c.stdout, c.stderr, r, "'until TIME' or 'limit COUNT'")
			return nil
		})
	case q.What == "empty" && !c.ask("The chosen files in the trash will be deleted for good. Do you want to "+
		"continue?"):
		return errDeclined
	}
	j, err := mgmt.TrashChange.Call(ctx, c.conn, q)
	if err == nil {
		j, err = c.awaitTrashJob(ctx, j)
	}
	if err == nil && j.State != mgmt.JobCompleted && c.json {
		err = mgmt.Errorf("%s", cmp.Or(j.Total.Error, "the job was stopped"))
	}
	return c.show(j, failed("volume trash "+q.What, err), func() error { return c.printTrashJob(j, q.What) })
}

func failed(command string, err error) error {
	if err != nil {
		return fmt.Errorf("%s: failed: %w", command, err)
	}
	return nil
}

// printTrash prints a listing. more says how to get other entries than the newest.
func printTrash(stdout, stderr io.Writer, r *mgmt.TrashListing, more string) {
	const row = "%-19s %-9s %8v %10s  %-24s %s\n"
	if len(r.Entries) > 0 {
		fmt.Fprintf(stdout, row, "Deleted", "Type", "Owner", "Size", "By", "Path")
	}
	for _, e := range r.Entries {
		size := "-"
		if e.Type == "file" {
			size = mgmt.FormatSize(e.Size)
		}
		fmt.Fprintf(stdout, row, e.Deleted.Local().Format(time.DateTime), e.Type, e.UID, size,
			deleterOf(&e), printable(e.Path))
	}
	fmt.Fprintf(stdout, "Entries: %d, %s\n", r.Count, mgmt.FormatSize(r.Bytes))
	if uint64(len(r.Entries)) < r.Count {
		fmt.Fprintf(stderr, "These are the newest %d. For others, give a path, %s.\n", len(r.Entries), more)
	}
	if r.Off {
		fmt.Fprintln(stderr, "The trash is off, so deleted files are not kept; see the option features.trash.")
	}
	for _, problem := range r.Problems {
		fmt.Fprintln(stderr, "Not listed:", printable(problem))
	}
}

// deleterOf returns UID@HOST, as far as that is known. Names of users may differ between the machines.
func deleterOf(e *mgmt.TrashEntry) string {
	if e.DeletedBy == nil {
		return "-"
	}
	return printable(strings.TrimSuffix(fmt.Sprint(e.DeletedBy.UID, "@", e.DeletedBy.Host), "@"))
}

// awaitTrashJob returns a job once it has ended, and says on standard error how far it is if that takes long. The job
// goes on if we are interrupted.
func (c *cli) awaitTrashJob(ctx context.Context, j *mgmt.Job) (*mgmt.Job, error) {
	const pause, tellAfter = 200 * time.Millisecond, 5 * time.Second
	for told := time.Now(); j.Ended.IsZero(); {
		if sleep.For(ctx, pause) != nil {
			return nil, fmt.Errorf("interrupted; the job goes on until you run: gofs job stop %s %s", j.Volume, j.Kind)
		}
		now, err := mgmt.JobControl.Call(ctx, c.conn, &mgmt.JobReq{Name: j.Volume, Job: j.ID, What: mgmt.OrderStatus})
		if err != nil {
			return nil, fmt.Errorf("cannot follow the job, which goes on (see gofs job list): %w", err)
		}
		if j = now; time.Since(told) > tellAfter {
			told = time.Now()
			fmt.Fprintln(c.stderr, trashProgress(j))
		}
	}
	return j, nil
}

func trashProgress(j *mgmt.Job) string {
	if n := &j.Total; j.Waiting == "" && j.State != mgmt.JobPaused {
		return fmt.Sprintf("in progress: %d of %d entries seen so far, %s, %d/s", n.Files, n.Scanned,
			mgmt.FormatSize(n.Bytes), n.Files/uint64(max(n.Took/time.Second, 1)))
	}
	return copyingProgress(j)
}

func (c *cli) printTrashJob(j *mgmt.Job, what string) error {
	n := &j.Total
	verb := map[string]string{"restore": "restored", "empty": "deleted"}[what]
	did := fmt.Sprintf("entries %s: %d, %s", verb, n.Files, mgmt.FormatSize(n.Bytes))
	switch {
	case j.State == mgmt.JobCompleted:
		fmt.Fprintf(c.stdout, "volume trash %s: success: %s\n", what, did)
		if n.Skipped > 0 {
			fmt.Fprintf(c.stderr, "Entries that were deleted there earlier stay in the trash: %d. To restore them "+
				"too, add 'since TIME'.\n", n.Skipped)
		}
		return nil
	case n.Failed > 0:
		for _, problem := range n.Problems {
			fmt.Fprintln(c.stderr, printable(problem))
		}
		return fmt.Errorf("volume trash %s: failed: %s; left in the trash: %d (see 'gofs volume trash %s list')", what,
			did, n.Failed, j.Volume)
	case n.Error != "":
		return failed("volume trash "+what, errors.New(printable(n.Error)))
	}
	return fmt.Errorf("volume trash %s: stopped: %s", what, did)
}
