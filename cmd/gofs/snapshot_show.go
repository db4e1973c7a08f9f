package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/protocol/mgmt"
)

func (c *cli) snapshotList(ctx context.Context, args grammar.Args) error {
	list, err := mgmt.SnapshotList.Call(ctx, c.conn, &mgmt.SnapshotsReq{Volume: args.Get("<VOLNAME>")})
	return c.snapshotResult("Snapshot list ", list, err, func(x *xmlText) {
		x.within("snapList", func() {
			x.leaf("count", len(list))
			for _, s := range list {
				x.leaf("snapshot", s.Name)
			}
		})
	}, func() {
		c.sayIfNone(list)
		for _, s := range list {
			fmt.Fprintln(c.stdout, s.Name)
		}
	})
}

// rows prints alternating labels and values, each pair with format. Empty values are left out.
func (c *cli) rows(format string, fields ...any) {
	for pair := range slices.Chunk(fields, 2) {
		if pair[1] != "" {
			fmt.Fprintf(c.stdout, format, pair...)
		}
	}
}

// snapVolume returns the name and status of the volume that GlusterFS would have made for a snapshot.
func snapVolume(s *mgmt.Snapshot) (name, status string) {
	return strings.ReplaceAll(s.UUID, "-", ""), map[bool]string{true: "Started", false: "Stopped"}[s.Active]
}

func (c *cli) snapshotInfo(ctx context.Context, args grammar.Args) error {
	q, err := selectSnapshots(args)
	if err != nil {
		return err
	}
	list, err := mgmt.SnapshotList.Call(ctx, c.conn, q)
	config, failed := mgmt.SnapshotShowConfig.Call(ctx, c.conn, nil)
	taken, left := map[string]int{}, map[string]int{}
	if err = cmp.Or(err, failed); err == nil {
		for _, v := range config.Volumes {
			taken[v.Volume], left[v.Volume] = v.Count, max(v.HardLimit-v.Count, 0)
		}
	}
	return c.snapshotResult("Snapshot info ", list, err, func(x *xmlText) {
		snapshotInfoXML(x, list, q.Volume, func(v string) {
			x.record("originVolume", "name", v, "snapCount", taken[v], "snapRemaining", left[v])
		})
	}, func() {
		const row = "%-25s : %v\n"
		indent := ""
		if q.Volume != "" {
			c.rows(row, "Volume Name", q.Volume, "Snaps Taken", taken[q.Volume], "Snaps Available", left[q.Volume])
			indent = "\t"
		}
		c.sayIfNone(list)
		for _, s := range list {
			name, status := snapVolume(&s)
			c.rows(indent+row, "Snapshot", s.Name, "Snap UUID", s.UUID, "Description", s.Description,
				"Created", s.Created.Format(time.DateTime+" -0700"))
			if v := s.Volume; q.Volume == "" {
				fmt.Fprint(c.stdout, "Snap Volumes:\n\n")
				c.rows("\t"+row, "Snap Volume Name", name, "Origin Volume name", v, "Snaps taken for "+v, taken[v],
					"Snaps available for "+v, left[v])
			}
			c.rows("\t"+row+"\n", "Status", status)
		}
	})
}

// snapshotInfoXML describes the origin once if the command has named a volume, and otherwise for each snapshot.
func snapshotInfoXML(x *xmlText, list []mgmt.Snapshot, volume string, origin func(volume string)) {
	x.open("snapInfo")
	defer x.close("snapInfo")
	if volume != "" {
		origin(volume)
	}
	x.leaf("count", len(list))
	x.open("snapshots")
	defer x.close("snapshots")
	for _, s := range list {
		x.open("snapshot")
		x.leaves("name", s.Name, "uuid", s.UUID, "description", s.Description,
			"createTime", s.Created.Format(time.DateTime+" -0700"), "volCount", 1)
		x.within("snapVolume", func() {
			name, status := snapVolume(&s)
			if x.leaves("name", name, "status", status); volume == "" {
				origin(s.Volume)
			}
		})
		x.close("snapshot")
	}
}

func (c *cli) snapshotStatus(ctx context.Context, args grammar.Args) error {
	q, err := selectSnapshots(args)
	if err != nil {
		return err
	}
	cells := func(s *mgmt.Snapshot, b *mgmt.SnapshotBrick) (running, pid, percent, size string) {
		running, pid, percent, size = "No", "N/A", "N/A", "N/A"
		if b.Problem == "" && s.Active {
			running, pid = "Yes", strconv.Itoa(b.PID)
		}
		if b.DiskSize > 0 {
			percent, size = fmt.Sprintf("%.2f", 100*float64(b.Bytes)/float64(b.DiskSize)), human(b.DiskSize)
		}
		return running, pid, percent, size
	}
	list, err := mgmt.SnapshotStatus.Call(mgmt.InAHurry(ctx), c.conn, q)
	return c.snapshotResult("Snapshot Status ", list, err, func(x *xmlText) {
		x.within("snapStatus/snapshots", func() {
			for _, s := range list {
				x.open("snapshot")
				x.leaves("name", s.Name, "uuid", s.UUID, "volCount", 1)
				x.within("volume", func() {
					x.leaf("brickCount", len(s.Bricks))
					for _, b := range s.Bricks {
						running, pid, percent, size := cells(&s, &b)
						x.record("brick", "path", b.Brick, "volumeGroup", "N/A", "brick_running", running, "pid", pid,
							"data_percentage", percent, "lvSize", size, "problem", b.Problem)
					}
				})
				x.close("snapshot")
			}
		})
	}, func() {
		c.sayIfNone(list)
		for _, s := range list {
			fmt.Fprintf(c.stdout, "\nSnap Name : %s\nSnap UUID : %s\n", s.Name, s.UUID)
			for _, b := range s.Bricks {
				running, pid, percent, size := cells(&s, &b)
				fmt.Fprintln(c.stdout)
				c.rows("\t%-17s :   %s\n", "Brick Path", b.Brick, "Volume Group", "N/A", "Brick Running", running,
					"Brick PID", pid, "Data Percentage", percent, "LV Size", size, "Problem", b.Problem)
			}
		}
	})
}

func (c *cli) snapshotShowConfig(ctx context.Context, volume string) error {
	word := map[bool]string{true: "enable", false: "disable"}
	r, err := mgmt.SnapshotShowConfig.Call(ctx, c.conn, &mgmt.NameReq{Name: volume})
	return c.snapshotResult("Snapshot Config ", r, err, func(x *xmlText) {
		x.within("snapConfig", func() {
			x.record("systemConfig", "hardLimit", r.HardLimit, "softLimit", fmt.Sprint(r.SoftPercent, "%"),
				"autoDelete", word[r.AutoDelete], "activateOnCreate", word[r.ActivateOnCreate])
			x.within("volumeConfig", func() {
				for _, v := range r.Volumes {
					x.record("volume", "name", v.Volume, "hardLimit", v.Own, "effectiveHardLimit", v.HardLimit,
						"softLimit", v.SoftLimit)
				}
			})
		})
	}, func() {
		const row = "%s : %v\n"
		fmt.Fprint(c.stdout, "\nSnapshot System Configuration:\n")
		c.rows(row, "snap-max-hard-limit", r.HardLimit, "snap-max-soft-limit", fmt.Sprint(r.SoftPercent, "%"),
			"auto-delete", word[r.AutoDelete], "activate-on-create", word[r.ActivateOnCreate])
		fmt.Fprint(c.stdout, "\nSnapshot Volume Configuration:\n")
		for _, v := range r.Volumes {
			c.rows(row, "\nVolume", v.Volume, "snap-max-hard-limit", v.Own, "Effective snap-max-hard-limit",
				v.HardLimit, "Effective snap-max-soft-limit", fmt.Sprintf("%d (%d%%)", v.SoftLimit, r.SoftPercent))
		}
	})
}

func (c *cli) scheduleList(ctx context.Context, args grammar.Args) error {
	list, err := mgmt.ScheduleList.Call(ctx, c.conn, &mgmt.NameReq{Name: args.Get("<VOLNAME>")})
	return c.snapshotResult("snapshot schedule", list, err, func(x *xmlText) {
		x.within("snapSchedules", func() {
			for _, s := range list {
				x.record("schedule", "volume", s.Volume, "name", s.Name, "when", s.When, "keep", s.Keep,
					"next", s.Next.Format(time.RFC3339), "error", s.Error)
			}
		})
	}, func() {
		const row = "%-20s %-16s %-20s %4v  %s\n"
		fmt.Fprintf(c.stdout, row, "Volume", "Schedule", "When", "Keep", "Next (UTC)")
		for _, s := range list {
			fmt.Fprintf(c.stdout, row, s.Volume, s.Name, s.When, s.Keep, s.Next.UTC().Format(time.DateTime))
			if s.Error != "" {
				fmt.Fprintf(c.stderr, "%s of %s: %s\n", s.Name, s.Volume, s.Error)
			}
		}
	})
}

// fetchDiff reads all pages, and joins the changes of each sharded file.
func (c *cli) fetchDiff(ctx context.Context, q *mgmt.DiffReq) ([]mgmt.Change, error) {
	all, index := []mgmt.Change{}, map[string]int{}
	for {
		page, err := mgmt.SnapshotDiff.Call(ctx, c.conn, q)
		if err != nil {
			return nil, err
		}
		for _, change := range page.Changes {
			if i, seen := index[change.GFID]; seen {
				all[i].Modified = all[i].Modified || change.Modified
				all[i].Ranges = append(all[i].Ranges, change.Ranges...)
			} else {
				index[change.GFID], all = len(all), append(all, change)
			}
		}
		if q.After = page.Next; q.After == "" {
			return all, nil
		}
	}
}

// A diffLine is one line in the style of zfs diff. Only a rename has a newPath.
type diffLine struct{ kind, path, newPath string }

func diffLines(changes []mgmt.Change) (lines []diffLine) {
	without := func(a, b []string) []string {
		return slices.DeleteFunc(slices.Clone(a), func(path string) bool { return slices.Contains(b, path) })
	}
	for _, c := range changes {
		gone, added := without(c.OldPaths, c.Paths), without(c.Paths, c.OldPaths)
		for ; len(gone) > 0 && len(added) > 0; gone, added = gone[1:], added[1:] {
			lines = append(lines, diffLine{"R", gone[0], added[0]})
		}
		for _, path := range gone {
			lines = append(lines, diffLine{kind: "-", path: path})
		}
		for _, path := range added {
			lines = append(lines, diffLine{kind: "+", path: path})
		}
		for i := 0; c.Modified && i < len(c.Paths); i++ {
			lines = append(lines, diffLine{kind: "M", path: c.Paths[i]})
		}
	}
	slices.SortFunc(lines, func(a, b diffLine) int {
		return cmp.Or(cmp.Compare(a.path, b.path), cmp.Compare(b.kind, a.kind))
	})
	return lines
}

func (c *cli) snapshotDiff(ctx context.Context, args grammar.Args) error {
	printable := func(path string) string { // users choose these names, and root reads them on a terminal
		if strings.ContainsFunc(path, unicode.IsControl) {
			return strconv.Quote(path)
		}
		return path
	}
	changes, err := c.fetchDiff(ctx, &mgmt.DiffReq{From: args.Get("<SNAPNAME>"), To: args.Get("<LATER-SNAPNAME>")})
	return c.snapshotResult("snapshot diff", changes, err, func(x *xmlText) {
		x.within("snapDiff", func() {
			for _, l := range diffLines(changes) {
				x.record("change", "type", l.kind, "path", l.path, "newPath", l.newPath)
			}
		})
	}, func() {
		for _, l := range diffLines(changes) {
			if fmt.Fprintf(c.stdout, "%s\t%s", l.kind, printable(l.path)); l.newPath != "" {
				fmt.Fprint(c.stdout, " -> ", printable(l.newPath))
			}
			fmt.Fprintln(c.stdout)
		}
	})
}
