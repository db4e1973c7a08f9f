package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/volfile/volgen"
)

const bitrotPattern = "volume bitrot <VOLNAME> {enable|disable|scrub {pause|resume|status|ondemand}|" +
	"scrub-throttle <lazy|normal|aggressive>|scrub-frequency <hourly|daily|weekly|biweekly|monthly>}"

// refuseBitrot has GlusterFS's words for a wrong or incomplete operation.
func refuseBitrot(_ *cli, m *grammar.Mismatch) error {
	switch {
	case m.At == 1 && len(m.Words) > 1:
		return usage{"Invalid option " + m.Words[1] + " for bitrot"}
	case m.At == 2 && len(m.Words) == 2:
		return usage{"Missing " + m.Words[1] + " value for bitrot option"}
	case m.At == 2 && m.Words[1] == "scrub":
		return usage{"Invalid scrub option for bitrot"}
	}
	return usage{m.Error()}
}

func bitrotRequest(args grammar.Args) (*mgmt.BitrotReq, error) {
	keywords := args.Keywords() // the order is the last one, as in "scrub pause"
	q := &mgmt.BitrotReq{Name: args.Get("<VOLNAME>"), What: keywords[len(keywords)-1], Value: args.Get(args.Verb())}
	switch {
	case q.What == mgmt.BitrotThrottle && !slices.Contains(volgen.Values(volgen.ScrubThrottle), q.Value):
		return nil, usage{"Invalid scrub-throttle option for bitrot"}
	case q.What == mgmt.BitrotFrequency && !slices.Contains(volgen.Values(volgen.ScrubFrequency), q.Value):
		return nil, usage{"Invalid frequency option for bitrot"}
	}
	return q, nil
}

func (c *cli) volumeBitrot(ctx context.Context, args grammar.Args) error {
	if args.Has("help") {
		return c.helpFor("volume", "bitrot")
	}
	q, err := bitrotRequest(args)
	if err != nil {
		return err
	}
	r, err := mgmt.VolumeBitrot.Call(hurryIf(ctx, q.What == mgmt.OrderStatus), c.conn, q)
	if done, err := c.report(r, err, func() error { return bitrotXML(r, q.What).print(c.stdout) }); done {
		return err
	}
	if err != nil {
		return fmt.Errorf("Bitrot command failed : %w", err)
	}
	switch q.What {
	case mgmt.OrderStatus:
		c.printScrubStatus(r)
		c.printScrubNotes(r)
	case mgmt.BitrotEnable, mgmt.BitrotDisable:
		fmt.Fprintf(c.stdout, "volume bitrot: success bitrot %sd for volume %s\n", q.What, q.Name)
	case mgmt.OrderPause, mgmt.OrderResume:
		fmt.Fprintf(c.stdout, "volume bitrot: scrubber %sd for volume %s\n", q.What, q.Name)
	case mgmt.BitrotScrub:
		fmt.Fprintf(c.stdout, "volume bitrot: scrubber started ondemand for volume %s\n", q.Name)
	case mgmt.BitrotThrottle, mgmt.BitrotFrequency:
		fmt.Fprintf(c.stdout, "volume bitrot: %s is set to %s successfully for volume %s\n", q.What, q.Value, q.Name)
	default:
		fmt.Fprintln(c.stdout, "volume bitrot: success")
		fmt.Fprintln(c.stderr, "This has no effect in gofs, which computes checksums as data is written.")
	}
	return nil
}

func scrubState(r *mgmt.BitrotStatus) string {
	state, doing := "Active", "Idle"
	if r.Paused || r.Scrub != nil && r.Scrub.State == mgmt.JobPaused {
		state = volgen.ScrubPaused
	} else if r.Scrub != nil && r.Scrub.Ended.IsZero() {
		doing = "In Progress"
	}
	return state + " (" + doing + ")"
}

// shareOf returns what a node has done of a job, which may be nil.
func shareOf(j *mgmt.Job, node string) (share mgmt.JobNode) {
	if j != nil {
		if i := slices.IndexFunc(j.Nodes, func(n mgmt.JobNode) bool { return n.NodeID == node }); i >= 0 {
			return j.Nodes[i]
		}
	}
	return share
}

func lastScrubTime(r *mgmt.BitrotStatus) string {
	if r.Last == nil {
		return "Scrubber pending to complete."
	}
	return r.Last.Ended.UTC().Format(time.DateTime)
}

func corruptOn(n *mgmt.NodeOfRot) (files int) {
	for _, b := range n.Bricks {
		files += b.Corrupt
	}
	return files
}

// printScrubStatus prints the status in GlusterFS's layout.
func (c *cli) printScrubStatus(r *mgmt.BitrotStatus) {
	line := func(name string, value any) { fmt.Fprintf(c.stdout, "%s: %v\n\n", name, value) }
	rule, log := strings.Repeat("=", 57), ""
	for _, n := range r.Nodes {
		log = cmp.Or(log, n.Bricks[0].Log)
	}
	line("\nVolume name ", r.Volume)
	line("State of scrub", scrubState(r))
	line("Scrub impact", r.Throttle)
	line("Scrub frequency", r.Frequency)
	line("Bitrot error log location", log)
	line("Scrubber error log location", log)
	for _, n := range r.Nodes {
		now, took := shareOf(r.Scrub, n.NodeID), int(shareOf(r.Last, n.NodeID).Took.Seconds())
		line("\n"+rule+"\n\nNode", n.Host)
		line("Number of Scrubbed files", now.Files)
		line("Number of Skipped files", now.Skipped)
		line("Last completed scrub time", lastScrubTime(r))
		line("Duration of last scrub (D:M:H:M:S)",
			fmt.Sprintf("%d:%d:%d:%d", took/86400, took/3600%24, took/60%60, took%60))
		if line("Error count", corruptOn(&n)); corruptOn(&n) > 0 {
			fmt.Fprint(c.stdout, "Corrupted object's [GFID]:\n\n")
		}
		for _, b := range n.Bricks {
			for _, f := range b.Files {
				line(f.GFID+" ==> BRICK: "+b.Path+"\n path", f.Path)
			}
		}
	}
	fmt.Fprint(c.stdout, rule, "\n\n")
}

// printScrubNotes prints on standard error what GlusterFS's layout has no place for.
func (c *cli) printScrubNotes(r *mgmt.BitrotStatus) {
	if j := r.Scrub; j != nil {
		if j.Total.Left > 0 {
			fmt.Fprintf(c.stderr, "%s read so far, time left %s\n", human(j.Total.Bytes),
				strings.TrimSpace(clock(j.Total.Left)))
		}
		c.printReasons(j)
	}
	if !r.Next.IsZero() {
		fmt.Fprintf(c.stderr, "The next scrub is due at %s UTC.\n", r.Next.UTC().Format(time.DateTime))
	}
	for _, n := range r.Nodes {
		for _, b := range n.Bricks {
			note := func(applies bool, format string, a ...any) {
				if applies {
					fmt.Fprintf(c.stderr, "%s:%s: %s\n", n.Host, b.Path, fmt.Sprintf(format, a...))
				}
			}
			note(b.Error != "", "not included: %s", b.Error)
			note(b.Off, "keeps no checksums; see its log")
			note(b.RepairedBlocks > 0, "blocks repaired since the brick started: %d", b.RepairedBlocks)
			note(b.Lost > 0, "files that cannot be repaired and have to be restored, listed first: %d", b.Lost)
			note(b.Corrupt > len(b.Files), "only %d of %d files are listed", len(b.Files), b.Corrupt)
		}
	}
}

func bitrotXML(r *mgmt.BitrotStatus, what string) *xmlText {
	x := newXML(nil)
	if what != mgmt.OrderStatus {
		return x
	}
	x.open("volBitrot")
	x.leaf("volName", r.Volume)
	x.leaf("state", scrubState(r))
	x.leaf("throttle", r.Throttle)
	x.leaf("frequency", r.Frequency)
	x.leaf("lastScrubTime", lastScrubTime(r))
	for _, n := range r.Nodes {
		now := shareOf(r.Scrub, n.NodeID)
		x.open("node")
		x.leaf("nodeName", n.Host)
		x.leaf("id", n.NodeID)
		x.leaf("scrubbedFiles", now.Files)
		x.leaf("skippedFiles", now.Skipped)
		x.leaf("timeLeft", int(now.Left.Seconds()))
		x.leaf("errorCount", corruptOn(&n))
		for _, b := range n.Bricks {
			for _, f := range b.Files {
				x.open("corrupt")
				x.leaf("gfid", f.GFID)
				x.leaf("brick", b.Path)
				x.leaf("path", f.Path)
				x.leaf("lost", f.Lost)
				x.close("corrupt")
			}
		}
		x.close("node")
	}
	x.close("volBitrot")
	return x
}
