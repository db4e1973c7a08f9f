package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/volfile/volgen"
)

const healPattern = "volume heal <VOLNAME> [enable | disable | full | statistics [heal-count [replica " +
	"<HOSTNAME:BRICKNAME>]] | info [summary | split-brain] | split-brain {bigger-file <FILE> | latest-mtime <FILE> " +
	"| source-brick <HOSTNAME:BRICKNAME> [<FILE>]} [force] | split-brain keep-both <HOSTNAME:BRICKNAME> <FILE> " +
	"| granular-entry-heal {enable | disable} | watch]"

// volumeHeal runs the forms of volume heal.
func (c *cli) volumeHeal(ctx context.Context, args grammar.Args) error {
	vol := args.Get("<VOLNAME>")
	switch form := args.Verb(); form {
	case "enable", "disable":
		return c.healSwitch(ctx, vol, "heal", "cluster.self-heal-daemon", form)
	case "granular-entry-heal":
		return c.healSwitch(ctx, vol, "granular entry heal", "cluster."+form, args.Which("enable", "disable"))
	case "info":
		return c.healInfo(ctx, vol, args.Which("summary", "split-brain"))
	case "statistics":
		if args.Has("heal-count") {
			return c.healCount(ctx, vol, args.Get("replica"))
		}
		return c.healStatistics(ctx, vol)
	case "split-brain":
		if args.Has("keep-both") {
			return c.healKeepBoth(ctx, vol, args.Get("keep-both"), args.Get("<FILE>"))
		}
		return c.healSplitBrain(ctx, vol, args)
	case "watch":
		return c.healWatch(ctx, vol)
	default:
		return c.healNow(ctx, vol, form)
	}
}

// healNow has the heal daemons look at the index, or at everything.
func (c *cli) healNow(ctx context.Context, vol, form string) error {
	what := form
	if what == "" {
		what = "index"
	}
	r, err := mgmt.VolumeHeal.Call(ctx, c.conn, &mgmt.HealReq{Name: vol, What: what})
	if err == nil {
		for _, b := range r.Bricks {
			if !b.Connected {
				err = &mgmt.Error{Code: mgmt.CodeInternal,
					Message: fmt.Sprintf("Brick %s: %s. The others are being healed.", b.Name(), b.Error)}
				break
			}
		}
	}
	if done, err := c.report(r, err, func() error { return newXML(nil).print(c.stdout) }); done {
		return err
	}
	if err != nil {
		return fmt.Errorf("Launching heal operation to perform %s self heal on volume %s has been unsuccessful:\n%w",
			what, vol, err)
	}
	fmt.Fprintf(c.stdout, "Launching heal operation to perform %s self heal on volume %s has been successful \nUse "+
		"heal info commands to check status.\n", what, vol)
	return nil
}

// healSwitch sets an option in other words.
func (c *cli) healSwitch(ctx context.Context, vol, what, key, verb string) error {
	if vols, err := mgmt.VolumeInfo.Call(ctx, c.conn, &mgmt.NameReq{Name: vol}); err == nil &&
		key == volgen.HealSwitch(0) {
		key = volgen.HealSwitch(vols[0].Redundancy)
	} else if err == nil && (vols[0].Replica < 2 || vols[0].Redundancy > 0) {
		return c.healFailed(&mgmt.Error{Code: mgmt.CodeNotReplicated,
			Message: "This command is supported for only volumes of replicate type. Volume " + vol +
				" is not of type replicate"})
	}
	err := mgmt.VolumeSet.Do(ctx, c.conn, &mgmt.SetReq{Name: vol, Options: []mgmt.Option{{Key: key, Value: verb}}})
	title := strings.ToUpper(verb[:1]) + verb[1:]
	if done, err := c.report(nil, err, func() error { return newXML(nil).print(c.stdout) }); done {
		return err
	}
	if err != nil {
		return fmt.Errorf("%s %s on volume %s has been unsuccessful:\n%w", title, what, vol, err)
	}
	fmt.Fprintf(c.stdout, "%s %s on volume %s has been successful \n", title, what, vol)
	return nil
}

// healFailed prints why a command that reads failed, as GlusterFS's helper program does.
func (c *cli) healFailed(err error) error {
	if !refused(err) {
		return err
	}
	fmt.Fprintf(c.stdout, "%v\nVolume heal failed.\n", err)
	switch code := mgmt.ErrorCode(err); code {
	case mgmt.CodeNotStarted, mgmt.CodeNotReplicated:
		return failure{code}
	}
	return failure{254}
}

const notConnected = "Transport endpoint is not connected"

// healInfo prints what is pending: kind is nothing, summary or split-brain.
func (c *cli) healInfo(ctx context.Context, vol, kind string) error {
	q := &mgmt.HealReq{Name: vol, What: "info", Info: mgmt.HealInfoAsk{Entries: kind != "summary",
		Split: kind == "split-brain"}}
	r, err := mgmt.VolumeHeal.Call(mgmt.InAHurry(ctx), c.conn, q)
	switch {
	case c.json && (err == nil || refused(err)):
		return c.printJSON(r, err)
	case err != nil:
		return c.healFailed(err)
	case c.xml:
		return c.printHealXML(r, kind)
	}
	for i := range r.Bricks {
		c.printHealInfo(&r.Bricks[i], kind)
	}
	return nil
}

// healRows are the counts of a brick that heal info prints.
func healRows(b *mgmt.HealedBrick, kind string) [][2]string {
	n := func(f func(*mgmt.HealInfo) int) string {
		if !b.Connected {
			return "-"
		}
		return fmt.Sprint(f(b.Info))
	}
	total := n(func(i *mgmt.HealInfo) int { return i.Total })
	switch kind {
	case "summary":
		return [][2]string{
			{"Total Number of entries", total},
			{"Number of entries in heal pending",
				n(func(i *mgmt.HealInfo) int { return i.Total - i.Split - i.Healing })},
			{"Number of entries in split-brain", n(func(i *mgmt.HealInfo) int { return i.Split })},
			{"Number of entries possibly healing", n(func(i *mgmt.HealInfo) int { return i.Healing })}}
	case "split-brain":
		return [][2]string{{"Number of entries in split-brain", total}}
	}
	return [][2]string{{"Number of entries", total}}
}

func (c *cli) printHealInfo(b *mgmt.HealedBrick, kind string) {
	fmt.Fprintf(c.stdout, "Brick %s\n", b.Name())
	if !b.Connected {
		fmt.Fprintf(c.stdout, "Status: %s\n", notConnected)
	} else {
		for _, e := range b.Info.Entries {
			end := " "
			switch {
			case kind == "split-brain":
				end = ""
			case e.Split:
				end = " - Is in split-brain"
			case e.Healing:
				end = " - Possibly undergoing heal"
			}
			if e.ShardOf != "" {
				end += fmt.Sprintf(" (part of %q)", e.ShardOf)
			}
			fmt.Fprintln(c.stdout, e.Path+end)
		}
		if b.Info.More {
			fmt.Fprintln(c.stderr, "The list is truncated; 'info summary' counts all entries.")
		}
		fmt.Fprintln(c.stdout, "Status: Connected")
	}
	for _, r := range healRows(b, kind) {
		fmt.Fprintf(c.stdout, "%s: %s\n", r[0], r[1])
	}
	fmt.Fprintln(c.stdout)
}

// printHealXML prints heal info with GlusterFS's order, in which the result comes last.
func (c *cli) printHealXML(r *mgmt.HealReply, kind string) error {
	x := &xmlText{}
	x.b.WriteString("<?xml version=\"1.0\" encoding=\"UTF-8\" standalone=\"yes\"?>\n")
	x.open("cliOutput")
	x.open("healInfo")
	x.open("bricks")
	for i := range r.Bricks {
		b := &r.Bricks[i]
		id, status := b.NodeID, "Connected"
		if !b.Connected {
			id, status = "-", notConnected
		}
		x.line(fmt.Sprintf("<brick hostUuid=%q>", id))
		x.depth++
		x.leaf("name", b.Name())
		if b.Info != nil {
			for _, e := range b.Info.Entries {
				x.line(fmt.Sprintf("<file gfid=%q>%s</file>", e.GFID, escape(e.Path)))
			}
		}
		x.leaf("status", status)
		names := []string{"numberOfEntries"}
		if kind == "summary" {
			names = []string{"totalNumberOfEntries", "numberOfEntriesInHealPending", "numberOfEntriesInSplitBrain",
				"numberOfEntriesPossiblyHealing"}
		}
		for j, row := range healRows(b, kind) {
			x.leaf(names[j], row[1])
		}
		x.close("brick")
	}
	x.close("bricks")
	x.close("healInfo")
	x.leaf("opRet", 0)
	x.leaf("opErrno", 0)
	x.leaf("opErrstr", "")
	return x.print(c.stdout)
}

// healCount prints how much is pending, of all bricks or of the set that has replica.
func (c *cli) healCount(ctx context.Context, vol, replica string) error {
	r, err := mgmt.VolumeHeal.Call(mgmt.InAHurry(ctx), c.conn, &mgmt.HealReq{Name: vol, What: "info"})
	per := ""
	if replica != "" {
		per = " per replica"
	}
	if err == nil && replica != "" {
		i := slices.IndexFunc(r.Bricks, func(b mgmt.HealedBrick) bool { return b.Name() == replica })
		if i < 0 {
			err = mgmt.Errorf("No brick %s in volume %s", replica, vol)
		} else {
			first := i - i%r.Replica
			r.Bricks = r.Bricks[first : first+r.Replica]
		}
	}
	if done, err := c.report(r, err, func() error { return c.printHealXML(r, "") }); done {
		return err
	}
	if err != nil {
		return fmt.Errorf("Gathering count of entries to be healed%s on volume %s has been unsuccessful:\n%w", per, vol,
			err)
	}
	fmt.Fprintf(c.stdout, "Gathering count of entries to be healed%s on volume %s has been successful \n", per, vol)
	for i := range r.Bricks {
		b := &r.Bricks[i]
		fmt.Fprintf(c.stdout, "\nBrick %s\n", b.Name())
		if !b.Connected {
			fmt.Fprint(c.stdout, "Status: Brick is not connected\nNo gathered input for this brick\n")
			continue
		}
		fmt.Fprintf(c.stdout, "Number of entries: %d\n", b.Info.Total)
	}
	return nil
}

// healStatistics prints the last crawls of every brick.
func (c *cli) healStatistics(ctx context.Context, vol string) error {
	r, err := mgmt.VolumeHeal.Call(mgmt.InAHurry(ctx), c.conn, &mgmt.HealReq{Name: vol, What: "stats"})
	if done, err := c.report(r, err, func() error { return newXML(nil).print(c.stdout) }); done {
		return err
	}
	if err != nil {
		return fmt.Errorf("Gathering crawl statistics on volume %s has been unsuccessful:\n%w", vol, err)
	}
	fmt.Fprintf(c.stdout, "Gathering crawl statistics on volume %s has been successful \n", vol)
	for i, b := range r.Bricks {
		fmt.Fprintf(c.stdout, "------------------------------------------------\n\nCrawl statistics for brick no "+
			"%d\nHostname of brick %s\n", i, b.Host)
		if !b.Connected {
			fmt.Fprintf(c.stdout, "Status: %s\n", b.Error)
			continue
		}
		for _, w := range b.Stats.Crawls {
			c.printCrawl(&w)
		}
	}
	fmt.Fprintln(c.stdout)
	return nil
}

func (c *cli) printCrawl(w *mgmt.Crawl) {
	end := "Crawl is in progress"
	if !w.End.IsZero() {
		end = "Ending time of crawl: " + w.End.Format(time.ANSIC)
	}
	fmt.Fprintf(c.stdout, "\nStarting time of crawl: %s\n\n%s\n\nType of crawl: %s\nNo. of entries healed: %d\nNo. "+
		"of entries in split-brain: %d\nNo. of heal failed entries: %d\n",
		w.Start.Format(time.ANSIC), end, w.Type, w.Healed, w.SplitBrain, w.Failed)
}

// healSplitBrain ends split-brains.
func (c *cli) healSplitBrain(ctx context.Context, vol string, args grammar.Args) error {
	q := &mgmt.HealReq{Name: vol, What: "resolve", Brick: args.Get("source-brick"), Resolve: mgmt.ResolveAsk{
		How: args.Keywords()[1], File: mgmt.QuotePath(args.Get("<FILE>")), Force: args.Has("force")}}
	r, err := mgmt.VolumeHeal.Call(ctx, c.conn, q)
	if c.json && (err == nil || refused(err)) {
		return c.printJSON(r, err)
	}
	if err != nil {
		return c.healFailed(err)
	}
	return c.printResolved(r, q)
}

// printResolved prints what became of each file. If all bricks of a set were asked, it is enough that one did it.
func (c *cli) printResolved(r *mgmt.HealReply, q *mgmt.HealReq) error {
	var failed *mgmt.Healed
	done := 0
	for _, b := range r.Bricks {
		for i, h := range b.Healed {
			if h.Error != "" {
				if failed != nil && q.Resolve.File == "" { // each is another file
					c.printUnresolved(failed)
					failed = nil
				}
				if failed == nil || vagueness(h.Error) < vagueness(failed.Error) {
					failed = &b.Healed[i]
				}
				continue
			}
			if q.Resolve.File == "" || done == 0 {
				fmt.Fprintf(c.stdout, "Healed %s.\n", h.File)
			}
			done++
		}
	}
	if q.Resolve.File == "" && done > 0 {
		fmt.Fprintf(c.stdout, "Status: Connected\nNumber of healed entries: %d\n\n", done)
	}
	switch {
	case done > 0 && (failed == nil || q.Resolve.File != ""):
		return nil
	case failed != nil && strings.Contains(failed.Error, "no such file"):
		fmt.Fprintf(c.stdout, "Lookup failed on %s:No such file or directory.\nVolume heal failed.\n", failed.File)
		return failure{22}
	case failed != nil:
		c.printUnresolved(failed)
		fmt.Fprintln(c.stdout, "Volume heal failed.")
	case q.Resolve.File == "":
		fmt.Fprintf(c.stdout, "Status: Connected\nNumber of healed entries: 0\n\n")
		return nil
	default:
		fmt.Fprintf(c.stdout, "%s\nVolume heal failed.\n", notConnected)
	}
	return failure{1}
}

// printUnresolved prints why a file is still in split-brain.
func (c *cli) printUnresolved(h *mgmt.Healed) {
	fmt.Fprintf(c.stdout, "Healing %s failed: %s.\n", h.File, strings.TrimSuffix(h.Error, "."))
}

// vagueness ranks the answers of several bricks about one file. A brick cannot know the real obstacle if its neighbour
// was quicker, or if its set has only a linkto file, or nothing.
func vagueness(answer string) int {
	return slices.IndexFunc([]string{"another healer", "not in split-brain", "no such file"},
		func(vague string) bool { return strings.Contains(answer, vague) })
}

// watching is the pause between two lines of volume heal watch.
const watching = time.Second

// healWatch prints how healing goes on until nothing is pending.
func (c *cli) healWatch(ctx context.Context, vol string) error {
	var healed, written int64
	begin := time.Now()
	first, peak, peaked := true, 0, begin
	for {
		info, err := mgmt.VolumeHeal.Call(ctx, c.conn, &mgmt.HealReq{Name: vol, What: "info"})
		if err != nil {
			return c.healFailed(err)
		}
		stats, err := mgmt.VolumeHeal.Call(ctx, c.conn, &mgmt.HealReq{Name: vol, What: "stats"})
		if err != nil {
			return c.healFailed(err)
		}
		pending, hopeful, joining := 0, 0, ""
		for _, b := range info.Bricks {
			if b.Joining {
				joining = b.Name()
			}
			if b.Connected {
				pending, hopeful = max(pending, b.Info.Total), max(hopeful, b.Info.Total-b.Info.Split-b.Info.Stuck)
			}
		}
		var h, w int64
		for _, b := range stats.Bricks {
			if b.Connected {
				h, w = h+b.Stats.Healed, w+b.Stats.Written
			}
		}
		if first {
			first, healed, written = false, h, w
		}
		if pending >= peak { // healing a directory reveals its entries
			peak, peaked = pending, time.Now()
		}
		left := healTimeLeft(peak, pending, time.Since(peaked))
		if pending == 0 && joining != "" {
			fmt.Fprintf(c.stdout, "waiting for %s to join; 'gofs volume status %s --json' says why\n", joining, vol)
		} else if c.printProgress(pending, h-healed, w-written, time.Since(begin), left); pending == 0 {
			return nil
		} else if hopeful == 0 {
			return errors.New("The remaining entries cannot be healed; see gofs doctor")
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(watching):
		}
	}
}

// healTimeLeft extrapolates from how the pending entries have fallen since their peak. The first seconds say too
// little, since healing starts with directories and is slow to get going.
func healTimeLeft(peak, pending int, since time.Duration) string {
	if pending > 0 && (since < 5*time.Second || pending == peak) {
		return "unknown"
	}
	return mgmt.TimeLeft(since, uint64(peak-pending), uint64(peak)).Round(time.Second).String()
}

func (c *cli) printProgress(pending int, healed, written int64, took time.Duration, left string) {
	fmt.Fprintf(c.stdout, "%d entries pending, %d healed, %s written, %.0f entries/s, %s/s, time left %s\n",
		pending, healed, human(uint64(written)), float64(healed)/took.Seconds(),
		human(uint64(float64(written)/max(took.Seconds(), 0.001))), left)
}
