package main

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/internal/rules/jobkind"
	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
)

// fetchJobs lists the jobs of the volume in args, or of all. If done is true, nothing is left to print.
func (c *cli) fetchJobs(ctx context.Context, m mgmt.Method[mgmt.NameReq, []mgmt.Job],
	args grammar.Args) (_ []mgmt.Job, done bool, _ error) {
	jobs, err := m.Call(mgmt.InAHurry(ctx), c.conn, &mgmt.NameReq{Name: args.Get("<VOLNAME>")})
	if done, err := c.report(jobs, err, func() error { return jobsXML(jobs...).print(c.stdout) }); done {
		return nil, true, err
	}
	if err == nil && len(jobs) == 0 {
		fmt.Fprintln(c.stdout, "No jobs present")
	}
	return jobs, len(jobs) == 0, err
}

func jobsXML(jobs ...mgmt.Job) *xmlText {
	x := newXML(nil)
	x.open("jobs")
	for _, j := range jobs {
		x.open("job")
		x.leaf("volume", j.Volume)
		x.leaf("type", j.Title())
		x.leaf("id", j.ID)
		x.leaf("pending", j.Total.Total)
		progressXML(x, &j, &j.Total)
		if !j.Ended.IsZero() {
			x.leaf("began", j.Began.Format(time.RFC3339))
			x.leaf("ended", j.Ended.Format(time.RFC3339))
		}
		x.close("job")
	}
	x.close("jobs")
	return x
}

// jobList prints the latest job of each kind.
func (c *cli) jobList(ctx context.Context, args grammar.Args) error {
	jobs, done, err := c.fetchJobs(ctx, mgmt.JobList, args)
	if done {
		return err
	}
	row := "%-20s " + titleFormat(jobs) + " %-24s %10s %10s %s\n"
	fmt.Fprintf(c.stdout, row, "Volume", "Job", "Status", "Files", "Size", "Time left")
	for i := range jobs {
		j := &jobs[i]
		_, status := jobStatus("", j.State)
		kind := j.Title()
		if j.DryRun {
			kind = "dry run"
		}
		files, size, left := strconv.FormatUint(j.Total.Files, 10), mgmt.FormatSize(j.Total.Bytes), "-"
		if j.Kind == jobkind.Heal {
			files, size = strconv.FormatUint(j.Total.Total, 10)+" left", "-"
		}
		if j.Total.Left > 0 {
			left = strings.TrimSpace(clock(j.Total.Left))
		}
		fmt.Fprintf(c.stdout, row, j.Volume, kind, status, files, size, left)
	}
	c.printJobReasons(jobs)
	return nil
}

// printJobReasons prints on standard error why jobs are waiting or have failed.
func (c *cli) printJobReasons(jobs []mgmt.Job) {
	for _, j := range jobs {
		if why := cmp.Or(j.Waiting, j.Total.Error); why != "" {
			fmt.Fprintf(c.stderr, "%s of %s: %s\n", j.Title(), j.Volume, why)
		}
	}
}

// jobHistory prints the jobs that have ended.
func (c *cli) jobHistory(ctx context.Context, args grammar.Args) error {
	jobs, done, err := c.fetchJobs(ctx, mgmt.JobHistory, args)
	if done {
		return err
	}
	row := "%-20s " + titleFormat(jobs) + " %-10s %-19s %10s %10v %10s %8v\n"
	fmt.Fprintf(c.stdout, row, "Volume", "Job", "Status", "Started (UTC)", "Run time", "Files", "Size", "Failures")
	for _, j := range jobs {
		_, status := jobStatus("", j.State)
		failed, _ := failures(&j, &j.Total)
		fmt.Fprintf(c.stdout, row, j.Volume, j.Title(), status, j.Began.UTC().Format(time.DateTime),
			strings.TrimSpace(clock(j.Total.Took)), j.Total.Files, mgmt.FormatSize(j.Total.Bytes), failed)
	}
	c.printJobReasons(jobs)
	return nil
}

// jobControl returns the command that gives a job this order.
func jobControl(order string) handler {
	return func(c *cli, ctx context.Context, args grammar.Args) error {
		q := &mgmt.JobReq{Name: args.Get("<VOLNAME>"), Job: args.Get("<JOB>"), What: order}
		j, err := mgmt.JobControl.Call(ctx, c.conn, q)
		if done, err := c.report(j, err, func() error { return jobsXML(*j).print(c.stdout) }); done {
			return err
		}
		if err != nil {
			return fmt.Errorf("job %s: failed: %w", order, err)
		}
		fmt.Fprintf(c.stdout, "job %s: success\n", order)
		return nil
	}
}

// titleFormat returns the format of a column that is wide enough for all titles.
func titleFormat(jobs []mgmt.Job) string {
	width := 12
	for i := range jobs {
		width = max(width, len(jobs[i].Title()))
	}
	return fmt.Sprintf("%%-%ds", width)
}

// watchCopying says on standard error how far some jobs of a volume, or of all, have come, until stop is called. A
// quick command shows nothing.
func (c *cli) watchCopying(ctx context.Context, volume string, shown func(*mgmt.Job) bool) (stop func()) {
	var wg sync.WaitGroup
	ctx, cancel := context.WithCancel(ctx)
	wg.Go(func() {
		for sleep.For(ctx, 5*time.Second) == nil {
			jobs, _ := mgmt.JobList.Call(ctx, c.conn, &mgmt.NameReq{Name: volume}) // the command itself tells of errors
			for i := range jobs {
				if shown(&jobs[i]) {
					fmt.Fprintln(c.stderr, copyingProgress(&jobs[i]))
				}
			}
		}
	})
	return func() { cancel(); wg.Wait() }
}

func copyingProgress(j *mgmt.Job) string {
	n, prefix, left := &j.Total, "", ""
	if j.From != "" {
		prefix = j.From + ": "
	}
	switch {
	case j.State == mgmt.JobPaused:
		return prefix + "paused"
	case j.Waiting != "":
		return prefix + "waiting: " + j.Waiting
	case n.Planning > 0:
		return fmt.Sprintf("%splanning: %d directories so far", prefix, n.Planning)
	case n.Left > 0:
		left = ", time left " + strings.TrimSpace(clock(n.Left))
	}
	return fmt.Sprintf("%sin progress: %d files copied, %s, %s/s%s", prefix, n.Files, mgmt.FormatSize(n.Bytes),
		mgmt.FormatSize(n.Bytes/uint64(max(n.Took/time.Second, 1))), left)
}
