package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/protocol/mgmt"
)

// poolStatus prints the pool on one screen, however large it is.
func (c *cli) poolStatus(ctx context.Context, _ grammar.Args) error {
	h, err := mgmt.PoolHealth.Call(mgmt.InAHurry(ctx), c.conn, &mgmt.HealthReq{Fresh: true})
	return c.show(h, err, func() error {
		table := tabwriter.NewWriter(c.stdout, 0, 0, 2, ' ', 0)
		printTotals(table, h)
		printSection(table, "Volume\tState\tBricks\tUsed\tSize\tTo heal\tMounts", volumeRows(h), 8, "gofs volume list")
		printSection(table, "Problems (gofs doctor has the remedies):", findingRows(h), 5, "gofs doctor")
		printSection(table, "In progress:", workRows(h), 4, "gofs pool plan and gofs job list")
		return table.Flush()
	})
}

// printSection prints the first rows, if there are any. The command called rest shows them all.
func printSection(w io.Writer, title string, rows []string, most int, rest string) {
	if len(rows) > most {
		rows = append(rows[:most], fmt.Sprintf("... and %d more; see %s", len(rows)-most, rest))
	}
	if len(rows) > 0 {
		fmt.Fprintf(w, "\n%s\n%s\n", title, strings.Join(rows, "\n"))
	}
}

func printTotals(w io.Writer, h *mgmt.Health) {
	health := "OK"
	if len(h.Findings) > 0 && h.Findings[0].Severity != mgmt.Notice {
		health = strings.ToUpper(string(h.Findings[0].Severity))
	}
	fmt.Fprintf(w, "Health:\t%s\nServers:\t%s\n", health, serverTotals(h.Nodes))
	if len(h.Devices) > 0 {
		fmt.Fprintf(w, "Devices:\t%s\n", deviceTotals(h.Devices))
	}
	if h.Spare != nil {
		fmt.Fprintf(w, "Rebuild:\t%s\n", spareTotals(h.Spare))
	}
	if text := forecast(h.Volumes); text != "" {
		fmt.Fprintf(w, "Full:\t%s\n", text)
	}
}

// spareTotals says whether the pool could repair itself.
func spareTotals(s *mgmt.Spare) string {
	switch {
	case len(s.Off) > 0:
		return "cluster.auto-repair is off for " + strings.Replace(firstOf(s.Off), " or ", " and ", 1)
	case len(s.Disks) > 0:
		return "no room for the disk of " + firstOf(s.Disks) + "; see gofs device add"
	case len(s.Servers) > 0:
		return "room for any one disk, but not for the server " + firstOf(s.Servers)
	}
	return "room for any one disk or server"
}

// firstOf names the first of a list, and counts the others.
func firstOf(names []string) string {
	if len(names) == 1 {
		return names[0]
	}
	return fmt.Sprintf("%s or %s", names[0], mgmt.FormatCount(len(names)-1, "other", "others"))
}

// forecast names the volume that will be full first, or returns "" if none is growing.
func forecast(volumes []mgmt.VolumeHealth) (text string) {
	soonest := math.Inf(1)
	for _, v := range volumes {
		if days, ok := v.FullIn(); ok && days < soonest {
			soonest = days
			text = fmt.Sprintf("%s %s, at %s a day", v.Name, inDays(days), mgmt.FormatSize(uint64(v.Growth)))
		}
	}
	return text
}

func inDays(days float64) string {
	switch {
	case days < 1:
		return "within a day"
	case days < 2*365:
		return "in about " + mgmt.FormatCount(int(math.Round(days)), "day", "days")
	}
	return "in over two years"
}

func serverTotals(nodes []mgmt.NodeHealth) string {
	online, leader := 0, "no leader"
	var maintained []string
	for _, n := range nodes {
		if n.Answers {
			online++
		}
		if n.Leader {
			leader = "led by " + n.Host
		}
		if n.Maintenance {
			maintained = append(maintained, n.Host)
		}
	}
	text := fmt.Sprintf("%d of %d online, %s", online, len(nodes), leader)
	if maintained != nil {
		text += "; in maintenance: " + strings.Join(maintained, ", ")
	}
	return text
}

func deviceTotals(devices []mgmt.Device) string {
	var online, size, promised uint64
	for _, d := range devices {
		if d.Problem == "" {
			online, size, promised = online+1, size+d.Size, promised+d.Promised
		}
	}
	return fmt.Sprintf("%d of %d online, with %s of %s allocated", online, len(devices), mgmt.FormatSize(promised),
		mgmt.FormatSize(size))
}

// volumeRows has the volumes in the worst state first.
func volumeRows(h *mgmt.Health) (rows []string) {
	online := map[string]int{}
	for v, b := range h.Bricks {
		if b.State == mgmt.BrickOnline {
			online[v.Name]++
		}
	}
	states := []string{"unavailable", "unknown", "split-brain", "degraded", "healing", "healthy", "stopped"}
	for _, state := range states {
		for _, v := range h.Volumes {
			if volumeState(&v) != state {
				continue
			}
			details := "-\t-\t-\t-\t-"
			if state != "stopped" {
				details = fmt.Sprintf("%d of %d\t%s\t%s\t%d\t%d", online[v.Name], len(v.Sets)*v.Replica,
					mgmt.FormatSize(v.Used), mgmt.FormatSize(v.Total), v.Pending+v.Split, len(v.Mounts))
			}
			rows = append(rows, v.Name+"\t"+state+"\t"+details)
		}
	}
	return rows
}

func volumeState(v *mgmt.VolumeHealth) string {
	down := func(s mgmt.SetHealth) bool { return !s.Quorum && !s.QuorumUnknown || s.Unfilled }
	switch {
	case v.Status != "Started":
		return "stopped"
	case slices.ContainsFunc(v.Sets, down):
		return "unavailable"
	case slices.ContainsFunc(v.Sets, func(s mgmt.SetHealth) bool { return s.QuorumUnknown }):
		return "unknown"
	case v.Split > 0:
		return "split-brain"
	case slices.ContainsFunc(v.Sets, func(s mgmt.SetHealth) bool { return s.Missing > 0 }):
		return "degraded"
	case v.Pending > 0:
		return "healing"
	}
	return "healthy"
}

func findingRows(h *mgmt.Health) (rows []string) {
	for _, f := range h.Findings {
		if f.Severity != mgmt.Notice {
			rows = append(rows, "  "+strings.ToUpper(string(f.Severity))+": "+f.Problem)
		}
	}
	return rows
}

func workRows(h *mgmt.Health) (rows []string) {
	for _, m := range h.Plan {
		kind := "repair"
		if m.Live {
			kind = mgmt.JobMove
		}
		rows = append(rows, fmt.Sprintf("  %s of %s: %s", kind, m.Brick, itemProgress(&m)))
	}
	for _, j := range h.Jobs {
		active := slices.Contains([]mgmt.JobState{mgmt.JobRuns, mgmt.JobWaits, mgmt.JobPaused}, j.State)
		if active && !j.MovesBrick() {
			_, state := jobStatus("", j.State)
			if j.Waiting != "" {
				state = "waiting (" + j.Waiting + ")"
			}
			rows = append(rows, fmt.Sprintf("  %s of %s: %s%s", j.Title(), j.Volume, state, timeLeft(j.Total.Left)))
		}
	}
	return rows
}

func timeLeft(d time.Duration) string {
	if d <= 0 {
		return ""
	}
	return fmt.Sprintf(", %v left", max(d.Round(time.Second), time.Second))
}

func itemProgress(m *mgmt.PlanItem) string {
	text := string(m.State)
	if m.Total > 0 {
		text += fmt.Sprintf(", %s of %s at %s/s", mgmt.FormatSize(m.Copied), mgmt.FormatSize(m.Total),
			mgmt.FormatSize(m.Rate))
	}
	return text + timeLeft(m.Left)
}

// poolPlan prints a paragraph for each move. Two paths and two sentences would not fit into a table.
func (c *cli) poolPlan(ctx context.Context, _ grammar.Args) error {
	moves, err := mgmt.PoolPlan.Call(mgmt.InAHurry(ctx), c.conn, nil)
	return c.show(moves, err, func() error {
		var paragraphs []string
		for _, m := range moves {
			text := fmt.Sprintf("Volume:  %s\nBrick:   %s\nReason:  %s\nTo:      %s\nState:   %s\n", m.Volume, m.Brick,
				m.Reason, cmp.Or(m.To, "-"), itemProgress(&m))
			if m.Waiting != "" {
				text += "Waiting: " + m.Waiting + "\n"
			}
			paragraphs = append(paragraphs, text)
		}
		_, err := fmt.Fprint(c.stdout, cmp.Or(strings.Join(paragraphs, "\n"),
			"No moves are planned: nothing needs to be repaired, drained or balanced.\n"))
		return err
	})
}
