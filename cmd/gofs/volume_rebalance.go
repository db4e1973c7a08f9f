package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/internal/rules/jobkind"
	"github.com/gofs/gofs/protocol/mgmt"
)

const rebalancePattern = "volume rebalance <VOLNAME> {{fix-layout start} | {start [force]|stop|status}}"

// dryRun asks what a rebalance would do.
const dryRun = "--dry-run"

// rebalanceForms are those that GlusterFS does not have.
var rebalanceForms = []form{
	{"volume rebalance <VOLNAME> {fix-layout start|start [force]} [</DIRECTORY>] [--dry-run]",
		"rebalance one directory tree; with --dry-run, only estimate what would move and how long it would take"},
	{"volume rebalance <VOLNAME> {pause|resume}",
		"pause or resume a rebalance or a brick drain"},
	{"volume rebalance <VOLNAME> throttle <lazy|normal|aggressive> [<BYTES-PER-SECOND>]",
		"limit the impact of a rebalance on applications"},
	{"volume rebalance <VOLNAME> watch", "show the progress until the rebalance finishes"},
}

func (c *cli) volumeRebalance(ctx context.Context, args grammar.Args) error {
	if args.Has("watch") {
		return c.watchJob(ctx, args.Get("<VOLNAME>"))
	}
	rate, err := parse.Size(args.GetOr("<BYTES-PER-SECOND>", "0"))
	if err != nil {
		return usage{err.Error()}
	}
	// force has no effect: gofs only checks that files fit, not that the target has more free space.
	q := &mgmt.RebalanceReq{Name: args.Get("<VOLNAME>"), What: args.Verb(), Mode: args.Get("throttle"),
		BytesPerSecond: rate, Directory: args.Get("</DIRECTORY>"), DryRun: args.Has(dryRun)}
	j, err := mgmt.VolumeRebalance.Call(hurryIf(ctx, q.What == mgmt.OrderStatus), c.conn, q)
	if err == nil && q.DryRun {
		q = &mgmt.RebalanceReq{Name: q.Name, What: mgmt.OrderStatus}
		j, err = c.awaitJob(ctx, j, func(*mgmt.Job) {})
	}
	if done, err := c.reportJob(j, q.What, err); done {
		return err
	}
	if err != nil {
		return fmt.Errorf("volume rebalance: %s: failed: %w", q.Name, err)
	}
	success := "volume rebalance: " + q.Name + ": success"
	if j.DryRun && (q.What == mgmt.OrderStatus || q.What == mgmt.OrderStop) {
		c.printDryRun(j)
		return nil
	}
	switch q.What {
	case mgmt.OrderStart, mgmt.OrderFixLayout:
		fmt.Fprintf(c.stdout,
			"%s: Rebalance on %s has been started successfully. Use rebalance status command to check "+
				"status of the rebalance process.\nID: %s\n", success, q.Name, j.ID)
	case mgmt.OrderStatus:
		c.printJob(j)
		fmt.Fprintln(c.stdout, success)
	case mgmt.OrderStop:
		c.printJob(j)
		fmt.Fprintf(c.stdout, "%s: %s\n", success, stopText("rebalance"))
	default:
		fmt.Fprintln(c.stdout, success)
	}
	return nil
}

// reportJob is report for volume rebalance. Unlike other commands of GlusterFS, this one fails with --xml, too.
func (c *cli) reportJob(j *mgmt.Job, what string, err error) (done bool, _ error) {
	if c.xml && !c.json && err != nil && refused(err) {
		x := newXML(err)
		x.leaf("cliOp", "volRebalance")
		x.leaf("output", err)
		return true, cmp.Or[error](x.print(c.stdout), failure{1})
	}
	return c.report(j, err, func() error { return rebalanceXML(j, what).print(c.stdout) })
}

// stopText is what is said after a job was stopped.
func stopText(process string) string {
	end := ""
	if process == "rebalance" {
		end = "\n"
	} else {
		process = "'" + process + "'"
	}
	return process + " process may be in the middle of a file migration.\nThe process will be fully stopped once the " +
		"migration of the file is complete.\nPlease check " + strings.Trim(process, "'") + " process for completion " +
		"before doing any further brick related tasks on the volume." + end
}

// jobStatus is a state in GlusterFS's words and numbers. gofs alone can pause.
func jobStatus(kind string, s mgmt.JobState) (code int, text string) {
	switch s {
	case mgmt.JobRuns, mgmt.JobWaits:
		code, text = 1, "in progress"
	case mgmt.JobPaused:
		code, text = 1, "paused"
	case mgmt.JobStopped:
		code, text = 2, "stopped"
	case mgmt.JobCompleted:
		code, text = 3, "completed"
	case mgmt.JobFailed:
		code, text = 4, "failed"
	}
	if kind == jobkind.FixLayout {
		return code + 4, "fix-layout " + text
	}
	return code, text
}

// mostProblems is how many files are named, for each node, that were not moved; --json has more.
const mostProblems = 3

// printDryRun prints what a rebalance would do, as far as that is known.
func (c *cli) printDryRun(j *mgmt.Job) {
	n, moves := &j.Total, ""
	if j.Kind != jobkind.FixLayout {
		moves = fmt.Sprintf("move %d of %d files (%s) and ", n.Files, n.Scanned, human(n.Bytes))
	}
	if j.State != mgmt.JobCompleted {
		_, status := jobStatus("", j.State)
		fmt.Fprintf(c.stdout, "dry run %s: %d files scanned\n", status, n.Scanned)
	} else {
		fmt.Fprintf(c.stdout, "Nothing was changed. This would %sassign new hash ranges to %d directories.\n", moves,
			n.Layouts)
	}
	if j.State == mgmt.JobCompleted && n.Files > 0 {
		from := "at the speed of the last rebalance of this volume"
		if !j.Measured {
			from = "assuming 200 files and 50MB per second per node; no rebalance has been measured yet"
		}
		took := strings.TrimSpace(clock(max(j.Estimate, time.Second)))
		fmt.Fprintf(c.stdout, "It would take about %s, %s.\n", took, from)
	}
	c.printReasons(j)
}

// printJob prints the table of a job, and on standard error what it has no column for.
func (c *cli) printJob(j *mgmt.Job) {
	if j.Kind == jobkind.FixLayout {
		const head = "%35s %41s %27s\n"
		fmt.Fprintf(c.stdout, head, "Node", "status", "run time in h:m:s")
		fmt.Fprintf(c.stdout, head, "---------", "-----------", "------------")
		for _, n := range j.Nodes {
			_, status := jobStatus(j.Kind, n.State)
			fmt.Fprintf(c.stdout, "%35s %50s %s\n", n.Host, status, clock(n.Took))
		}
	} else {
		const head = "%40s %16s %13s %13s %13s %13s %20s %18s\n"
		const line = "-----------"
		fmt.Fprintf(c.stdout, head, "Node", "Rebalanced-files", "size", "scanned", "failures", "skipped", "status",
			"run time in h:m:s")
		fmt.Fprintf(c.stdout, head, "---------", line, line, line, line, line, "------------", "--------------")
		for _, n := range j.Nodes {
			_, status := jobStatus(j.Kind, n.State)
			failed, skipped := failures(j, &n)
			fmt.Fprintf(c.stdout, "%40s %16d %13s %13d %13d %13d %20s %s\n", n.Host, n.Files, human(n.Bytes), n.Scanned,
				failed, skipped, status, clock(n.Took))
		}
		if j.State == mgmt.JobRuns {
			if j.Total.Left > 0 {
				fmt.Fprintf(c.stdout, "Estimated time left for rebalance to complete : %s\n", clock(j.Total.Left))
			} else {
				fmt.Fprintln(c.stdout, "The estimated time for rebalance to complete is not known yet.")
			}
			c.printRates(j)
		}
	}
	c.printReasons(j)
}

// printRates prints on standard error how fast each node has been that is at work, and how long it will take.
func (c *cli) printRates(j *mgmt.Job) {
	for _, n := range j.Nodes {
		if n.State != mgmt.JobRuns || n.Files == 0 || n.Took < time.Second {
			continue
		}
		left, seconds := "not known yet", n.Took.Seconds()
		if n.Left > 0 {
			left = strings.TrimSpace(clock(n.Left))
		}
		fmt.Fprintf(c.stderr, "%s: %.1f files/s, %s/s, time left %s\n", n.Host, float64(n.Files)/seconds,
			human(uint64(float64(n.Bytes)/seconds)), left)
	}
}

// printReasons prints on standard error what a job waits for, and what went wrong.
func (c *cli) printReasons(j *mgmt.Job) {
	if j.Waiting != "" && j.State != mgmt.JobStopped {
		fmt.Fprintln(c.stderr, j.Waiting)
	}
	var said []string // several nodes may meet the same problem
	for _, n := range j.Nodes {
		if len(n.PassedTo) > 0 {
			fmt.Fprintf(c.stderr, "%s: the node was lost, and its remaining work was reassigned to %s\n", n.Host,
				strings.Join(n.PassedTo, ", "))
		}
		if n.Error != "" {
			fmt.Fprintf(c.stderr, "%s: %s\n", n.Host, n.Error)
		}
		for _, p := range n.Problems[max(0, len(n.Problems)-mostProblems):] {
			if !slices.Contains(said, p) {
				said = append(said, p)
				fmt.Fprintf(c.stderr, "%s: %s\n", n.Host, p)
			}
		}
	}
}

// failures are the columns for files that were not moved. When bricks are drained, each of these is a failure.
func failures(j *mgmt.Job, n *mgmt.JobNode) (failed, skipped uint64) {
	if jobkind.Of(j.Kind).RemovesBricks {
		return n.Failed + n.Skipped, 0
	}
	return n.Failed, n.Skipped
}

// clock is a duration as h:mm:ss, in its column.
func clock(d time.Duration) string {
	s := int(d / time.Second)
	return fmt.Sprintf("%8d:%02d:%02d", s/3600, s/60%60, s%60)
}

// rebalanceXML is the XML of volume rebalance.
func rebalanceXML(j *mgmt.Job, what string) *xmlText {
	op := map[string]int{mgmt.OrderStart: 1, mgmt.OrderStop: 2, mgmt.OrderStatus: 3, mgmt.OrderFixLayout: 4}[what]
	x := newXML(nil)
	x.open("volRebalance")
	x.leaf("task-id", j.ID)
	if op > 0 {
		x.leaf("op", op)
	}
	if what == mgmt.OrderStatus || what == mgmt.OrderStop {
		jobXML(x, j)
	}
	x.close("volRebalance")
	return x
}

// jobXML prints what the nodes have done.
func jobXML(x *xmlText, j *mgmt.Job) {
	x.leaf("nodeCount", len(j.Nodes))
	for _, n := range j.Nodes {
		x.open("node")
		x.leaf("nodeName", n.Host)
		x.leaf("id", n.NodeID)
		progressXML(x, j, &n)
		x.close("node")
	}
	x.open("aggregate")
	progressXML(x, j, &j.Total)
	x.close("aggregate")
	if j.DryRun {
		x.leaf("estimate", strconv.FormatFloat(j.Estimate.Seconds(), 'f', 2, 64))
	}
}

func progressXML(x *xmlText, j *mgmt.Job, n *mgmt.JobNode) {
	code, text := jobStatus(j.Kind, n.State)
	if j.DryRun { // else a script would take its files for moved ones
		text = "dry run " + text
	}
	failed, skipped := failures(j, n)
	x.leaf("files", n.Files)
	x.leaf("size", n.Bytes)
	x.leaf("lookups", n.Scanned)
	x.leaf("failures", failed)
	x.leaf("skipped", skipped)
	x.leaf("status", code)
	x.leaf("statusStr", text)
	x.leaf("runtime", strconv.FormatFloat(n.Took.Seconds(), 'f', 2, 64))
}

// watchJob prints the progress of a volume's job until that ends, also of bricks that are drained. XML and JSON have
// only the end. A script must not go on after half of the work, so a job that was stopped or has failed is a failure.
func (c *cli) watchJob(ctx context.Context, vol string) error {
	var before *mgmt.Job
	j, err := c.awaitJob(ctx, &mgmt.Job{Volume: vol}, func(j *mgmt.Job) {
		if !c.xml && !c.json {
			c.printWatched(j, before)
		}
		before = j
	})
	done, unsaid := c.reportJob(j, mgmt.OrderStatus, err)
	switch {
	case unsaid != nil:
		return unsaid
	case done:
	case err != nil:
		return fmt.Errorf("volume rebalance: %s: failed: %w", vol, err)
	case j.DryRun:
		c.printDryRun(j)
	default:
		c.printReasons(j)
	}
	if j.State != mgmt.JobCompleted {
		return failure{1}
	}
	return nil
}

// awaitJob asks for a job again and again until it ends. Each answer goes to show.
func (c *cli) awaitJob(ctx context.Context, j *mgmt.Job, show func(j *mgmt.Job)) (*mgmt.Job, error) {
	q := &mgmt.RebalanceReq{Name: j.Volume, What: mgmt.OrderWatch}
	for {
		now, err := c.askJob(ctx, q)
		if err != nil {
			return nil, err
		}
		if j.ID != "" && now.ID != j.ID {
			return nil, fmt.Errorf("volume rebalance: %s: failed: another rebalance was started in the meantime",
				j.Volume)
		}
		show(now)
		if now.State == mgmt.JobCompleted || now.State == mgmt.JobFailed || now.State == mgmt.JobStopped {
			return now, nil
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(watching):
		}
	}
}

// askJob asks once.
func (c *cli) askJob(ctx context.Context, q *mgmt.RebalanceReq) (*mgmt.Job, error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	return mgmt.VolumeRebalance.Call(ctx, c.conn, q)
}

// printWatched prints one line of progress, with the rate since the line before.
func (c *cli) printWatched(j, before *mgmt.Job) {
	_, status := jobStatus(j.Kind, j.State)
	n := &j.Total
	text := status + ":"
	if j.Kind != jobkind.FixLayout && !j.DryRun {
		text += fmt.Sprintf(" %d files moved, %s,", n.Files, human(n.Bytes))
		if before != nil && n.Bytes >= before.Total.Bytes && j.State == mgmt.JobRuns {
			text += fmt.Sprintf(" %s/s,", human((n.Bytes-before.Total.Bytes)/uint64(watching/time.Second)))
		}
	}
	text += fmt.Sprintf(" %d", n.Scanned)
	if n.Total > 0 && j.State != mgmt.JobCompleted {
		text += fmt.Sprintf(" of about %d", max(n.Total, n.Scanned))
	}
	text += " scanned"
	if n.Planning > 0 {
		text += fmt.Sprintf(", planning (%d directories so far)", n.Planning)
	}
	if n.Failed+n.Skipped > 0 {
		text += fmt.Sprintf(", %d not moved", n.Failed+n.Skipped)
	}
	if n.Left > 0 {
		text += ", time left " + strings.TrimSpace(clock(n.Left))
	}
	if j.Waiting != "" {
		text += ". " + j.Waiting
	}
	fmt.Fprintln(c.stdout, text)
}
