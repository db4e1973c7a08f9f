package main

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/protocol/mgmt"
)

const quotaFailed = "quota command failed : "

func quotaCommands() []command {
	return []command{
		{pattern: "volume inode-quota <VOLNAME> enable",
			help:  "accepted for compatibility: volume quota enable also covers inodes",
			group: groupVolumes, run: (*cli).volumeInodeQuota,
			examples: []string{"volume inode-quota data enable"}},
		{pattern: "volume quota <VOLNAME> {enable|disable|list [<path> ...]| list-objects [<path> ...] | " +
			"remove <path>| remove-objects <path> | default-soft-limit <percent>}",
			help: "limit the bytes and inodes below directories, and show their usage",
			more: []form{
				{"volume quota <VOLNAME> {limit-usage <path> <size> [<percent>]}",
					"limit the bytes below a directory; the percentage is its soft limit"},
				{"volume quota <VOLNAME> {limit-objects <path> <number> [<percent>]}",
					"limit the number of files and directories below a directory"},
				{"volume quota <VOLNAME> {default-usage <path> <size> [<percent>]}",
					"limit the bytes of each directory in a directory, now or later, that has no limit of its own"},
				{"volume quota <VOLNAME> {default-objects <path> <number> [<percent>]}",
					"the same for the number of files and directories"},
				{"volume quota <VOLNAME> {remove-default <path> | remove-default-objects <path>}",
					"remove such a default"},
				{"volume quota <VOLNAME> {alert-time|soft-timeout|hard-timeout} {<time>}",
					"accepted for compatibility: limits are enforced without a delay"},
				{"volume quota <VOLNAME> recount", "count the usage again while the volume is in use"},
			},
			group: groupVolumes, run: (*cli).volumeQuota, refuse: refuseQuota, moreInUsage: true,
			also: []string{"volume quota help"},
			examples: []string{"volume quota data enable", "volume quota data limit-usage /home/ann 10GB",
				"volume quota data default-usage /home 5GB", "volume quota data list"}},
	}
}

func (c *cli) volumeInodeQuota(ctx context.Context, args grammar.Args) error {
	err := mgmt.QuotaList.Do(ctx, c.conn, &mgmt.QuotaListReq{Name: args.Get("<VOLNAME>")})
	if err == nil {
		err = mgmt.Errorf("Inode Quota is already enabled")
	}
	return c.quotaDone(nil, err)
}

func (c *cli) volumeQuota(ctx context.Context, args grammar.Args) error {
	q := &mgmt.QuotaReq{Name: args.Get("<VOLNAME>"), Op: args.Verb(), Path: mgmt.QuotePath(args.Get("<path>"))}
	switch q.Op {
	case "help":
		return c.helpFor("volume", "quota")
	case "list", "list-objects":
		list := &mgmt.QuotaListReq{Name: q.Name}
		for _, path := range args.All("<path>") {
			list.Paths = append(list.Paths, mgmt.QuotePath(path))
		}
		return c.quotaList(ctx, list, q.Op == "list-objects")
	case "default-soft-limit", "alert-time", "soft-timeout", "hard-timeout":
		return c.quotaOption(ctx, q, args.Get(q.Op))
	}
	if args.Has("<path>") && !strings.HasPrefix(mgmt.UnquotePath(q.Path), "/") {
		return usage{"Please enter absolute path"}
	}
	if err := setLimits(q, args); err != nil {
		return err
	}
	if q.Op == mgmt.QuotaDisable &&
		!c.ask("Disabling quota will delete all the quota configuration. Do you want to continue?") {
		return errDeclined
	}
	r, err := mgmt.VolumeQuota.Call(ctx, c.conn, q)
	if err == nil {
		defer c.quotaWarnings(r.Warnings)
	}
	return c.quotaDone(r, err)
}

func refuseQuota(_ *cli, m *grammar.Mismatch) error {
	if m.At == 1 && len(m.Words) > 1 {
		return usage{"Invalid quota option : " + m.Words[1]}
	}
	return usage{m.Error()}
}

// setLimits adds the limits to a request, if the command has any.
func setLimits(q *mgmt.QuotaReq, args grammar.Args) error {
	var why error
	switch q.Op {
	case mgmt.QuotaLimitUsage, mgmt.QuotaDefaultUsage:
		bytes, err := parse.Size(args.Get("<size>"))
		q.Hard, why = int64(bytes), err
	case mgmt.QuotaLimitObjects, mgmt.QuotaDefaultObjects:
		why = parse.Comma(args.Get("<number>"))
		if n, err := strconv.ParseInt(args.Get("<number>"), 10, 64); err == nil {
			q.Hard = n
		}
	default:
		return nil
	}
	if q.Hard <= 0 {
		return because(fmt.Sprintf("Please enter an integer value in the range of (1 - %d)", int64(math.MaxInt64)), why)
	}
	percent, err := parse.Percent(args.GetOr("<percent>", "0"))
	if err != nil || percent > 100 {
		return because("Please enter a correct value in the range of 0 to 100", err)
	}
	q.Soft = int64(percent)
	return nil
}

// quotaOption sets the volume option that is named like the operation.
func (c *cli) quotaOption(ctx context.Context, q *mgmt.QuotaReq, value string) error {
	if _, err := parse.Seconds(value); err != nil && q.Op != "default-soft-limit" {
		return because("Invalid argument "+value+". Please enter a valid string", err)
	}
	if err := mgmt.QuotaList.Do(ctx, c.conn, &mgmt.QuotaListReq{Name: q.Name}); err != nil {
		return c.quotaDone(nil, err)
	}
	return c.quotaDone(mgmt.VolumeSet.Call(ctx, c.conn,
		&mgmt.SetReq{Name: q.Name, Options: []mgmt.Option{{Key: "features." + q.Op, Value: value}}}))
}

func (c *cli) quotaDone(reply any, err error) error {
	if c.xml && !c.json && err == nil {
		x := newXML(nil)
		x.leaf("cliOp", "volQuota")
		return x.print(c.stdout)
	}
	return c.plainly(reply, "volume quota : success", quotaFailed, err)
}

func (c *cli) quotaWarnings(warnings []string) {
	for _, w := range warnings {
		fmt.Fprintln(c.stderr, "Warning:", w)
	}
}

// quotaList prints the limits on bytes, or with objects those on inodes.
func (c *cli) quotaList(ctx context.Context, q *mgmt.QuotaListReq, objects bool) error {
	r, err := mgmt.QuotaList.Call(mgmt.InAHurry(ctx), c.conn, q)
	if err == nil {
		defer c.quotaWarnings(slices.Concat(r.Warnings, r.Failures))
		r.Limits = slices.DeleteFunc(r.Limits, func(d mgmt.Quota) bool {
			return len(q.Paths) == 0 && limitOf(&d, objects).Hard == 0
		})
		r.Defaults = slices.DeleteFunc(r.Defaults, func(d mgmt.Quota) bool { return limitOf(&d, objects).Hard == 0 })
	}
	switch done, e := c.report(r, err, func() error { return quotaXML(r.Limits, objects).print(c.stdout) }); {
	case done:
		return e
	case err != nil:
		fmt.Fprintf(c.stderr, "%s%v\n", quotaFailed, err)
		return failure{2}
	case len(r.Limits)+len(r.Defaults) == 0:
		fmt.Fprintln(c.stdout, "quota: No quota configured on volume", q.Name)
		return nil
	}
	columns, width := "Hard-limit  Soft-limit      Used  Available", 127
	if objects {
		columns, width = "Hard-limit   Soft-limit      Files       Dirs     Available", 143
	}
	fmt.Fprintf(c.stdout, "%22s%19s%s  Soft-limit exceeded? Hard-limit exceeded?\n%s\n", "Path", "", columns,
		strings.Repeat("-", width))
	for _, d := range r.Defaults {
		c.printDefaultQuota(&d, objects)
	}
	for _, d := range r.Limits {
		l := limitOf(&d, objects)
		free, soft, hard := max(l.Hard-l.Used, 0), exceeded(l.OverSoft()), exceeded(l.Reached)
		switch percent := fmt.Sprint(l.SoftPercent, "%"); {
		case d.Missing:
			fmt.Fprintf(c.stderr, "%-40s No such file or directory\n", d.Path)
		case l.Hard == 0 && d.Dirs == 0: // a brick of 0.10 does not tell
			fmt.Fprintf(c.stderr, "%-40s Limit not set\n", d.Path)
		case l.Hard == 0:
			fmt.Fprintf(c.stderr, "%-40s Limit not set; it has %s in %s\n", d.Path,
				human(uint64(d.Bytes.Used)), filesAndDirectories(d.Inodes.Used-d.Dirs, d.Dirs))
		case objects:
			fmt.Fprintf(c.stdout, "%-40s %9d %9s(%d) %10d%10d %11d %15s %20s\n", d.Path, l.Hard, percent, l.Soft,
				l.Used-d.Dirs, d.Dirs, free, soft, hard)
		default:
			fmt.Fprintf(c.stdout, "%-40s %7s %7s(%s) %8s %7s %15s %20s\n", d.Path, human(uint64(l.Hard)), percent,
				human(uint64(l.Soft)), human(uint64(l.Used)), human(uint64(free)), soft, hard)
		}
	}
	return nil
}

// printDefaultQuota prints a default as a row for PATH/*, which has no usage.
func (c *cli) printDefaultQuota(d *mgmt.Quota, objects bool) {
	l, each := limitOf(d, objects), strings.TrimSuffix(d.Path, "/")+"/*"
	switch percent := fmt.Sprint(l.SoftPercent, "%"); {
	case d.Missing:
		fmt.Fprintf(c.stderr, "%-40s No such file or directory\n", each)
	case objects:
		fmt.Fprintf(c.stdout, "%-40s %9d %9s(%d) %10s%10[5]s %11[5]s %15[5]s %20[5]s\n", each, l.Hard, percent,
			l.Soft, "N/A")
	default:
		fmt.Fprintf(c.stdout, "%-40s %7s %7s(%s) %8s %7[5]s %15[5]s %20[5]s\n", each, human(uint64(l.Hard)), percent,
			human(uint64(l.Soft)), "N/A")
	}
}

func limitOf(d *mgmt.Quota, objects bool) mgmt.QuotaLimit {
	if objects {
		return d.Inodes
	}
	return d.Bytes
}

func exceeded(yes bool) string {
	if yes {
		return "Yes"
	}
	return "No"
}

func quotaXML(limits []mgmt.Quota, objects bool) *xmlText {
	x := newXML(nil)
	x.open("volQuota")
	for _, d := range limits {
		x.open("limit")
		x.leaf("path", d.Path)
		switch l := limitOf(&d, objects); {
		case d.Missing:
			x.leaf("errstr", "No such file or directory")
		case l.Hard == 0:
			x.leaf("errstr", "Limit not set")
		default:
			x.leaf("hard_limit", l.Hard)
			x.leaf("soft_limit_percent", fmt.Sprint(l.SoftPercent, "%"))
			x.leaf("soft_limit_value", l.Soft)
			if objects {
				x.leaf("file_count", l.Used-d.Dirs)
				x.leaf("dir_count", d.Dirs)
				x.leaf("available", max(l.Hard-l.Used, 0))
			} else {
				x.leaf("used_space", l.Used)
				x.leaf("avail_space", max(l.Hard-l.Used, 0))
			}
			x.leaf("sl_exceeded", exceeded(l.OverSoft()))
			x.leaf("hl_exceeded", exceeded(l.Reached))
		}
		x.close("limit")
	}
	x.close("volQuota")
	return x
}
