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
)

func geoCommands() []command {
	const session = "volume geo-replication <VOLNAME> [<HOST::VOLUME>] "
	return []command{{
		pattern: session + "{invite [force] | create [token <TOKEN>] [force] | start [force] | stop [force] | " +
			"pause [force] | resume [force] | config [<OPTION> [<SETTING>...]] | verify | resync | " +
			"promote [<SNAPNAME>] | reverse [force] | revoke | delete [force]}",
		help: "keep a copy of a volume at another site, and fail over to it",
		more: []form{{"volume geo-replication [<VOLNAME> [<HOST::VOLUME>]] status [detail]",
			"show the state of the sessions, and how far their copies are behind"}},
		also: []string{session + "{create [token <TOKEN>] [push-pem] [no-verify] [ssh-port <PORT>] [force] | " +
			"delete [reset-sync-time] [force] | {verify | resync | revoke | promote [<SNAPNAME>]} force}"},
		group: groupSnapshots, long: true, run: (*cli).volumeGeo, moreInUsage: true,
		examples: []string{
			"volume geo-replication backup invite",
			"volume geo-replication data far1::backup create token TOKEN",
			"volume geo-replication data far1::backup start",
			"volume geo-replication data config bandwidth-limit 10MB",
			"volume geo-replication data config checkpoint now",
			"volume geo-replication status detail",
			"volume geo-replication backup promote",
			"volume geo-replication data reverse",
		}}}
}

// geoVerbs has the words by which GlusterFS reports the success of its subcommands.
func geoVerbs() map[string]string {
	return map[string]string{"create": "Creating", "start": "Starting", "pause": "Pausing", "resume": "Resuming",
		"stop": "Stopping", "delete": "Deleting"}
}

func (c *cli) volumeGeo(ctx context.Context, args grammar.Args) error {
	q := &mgmt.GeoReq{Name: args.Get("<VOLNAME>"), Peer: args.Get("<HOST::VOLUME>"), What: args.Verb(),
		Token: args.Get("token"), Snapshot: args.Get("<SNAPNAME>"), Force: args.Has("force")}
	if q.What != "verify" && q.What != "promote" && q.What != "reverse" {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.timeout)
		defer cancel()
	}
	switch option := args.Get("<OPTION>"); {
	case q.What == "status":
		return c.geoStatus(ctx, q, args.Has("detail"))
	case args.Has("<SETTING>"):
		q.Options = []mgmt.Option{{Key: option, Value: strings.Join(args.All("<SETTING>"), " ")}}
	case strings.HasPrefix(option, "!"):
		q.Options = []mgmt.Option{{Key: option[1:]}}
	case q.What == "config":
		return c.geoConfig(ctx, q, strings.ReplaceAll(option, "-", "_"))
	}
	question := map[string]string{
		"promote": "Volume %s will become writable, and will accept no more rounds from its primary.",
		"reverse": "Volume %s will become a read-only copy of the other site. What it has not sent will remain only " +
			"in a snapshot."}[q.What]
	if question != "" && !c.ask(fmt.Sprintf(question, q.Name)+" Do you want to continue?") {
		return errDeclined
	}
	r, err := mgmt.GeoControl.Call(ctx, c.conn, q)
	err = c.geoResult(r, err, func(x *xmlText) {
		x.leaves("type", q.What, "primary", q.Name, "secondary", r.Peer, "token", r.Token, "note", r.Note)
		for _, line := range r.Examples {
			x.leaf("difference", line)
		}
	}, func() { c.printGeoReply(q, r) })
	if err == nil && r != nil && r.Differences > 0 {
		return fmt.Errorf("to repair the secondary, run: gofs volume geo-replication %s %s resync", q.Name, r.Peer)
	}
	return err
}

func (c *cli) printGeoReply(q *mgmt.GeoReq, r *mgmt.GeoReply) {
	notes := c.stderr
	switch word := geoVerbs()[q.What]; {
	case word != "":
		fmt.Fprintf(c.stdout, "%s geo-replication session between %s & %s has been successful\n", word, q.Name, r.Peer)
	case q.What == "config":
		fmt.Fprintln(c.stdout, "geo-replication config updated successfully")
	case q.What == "invite":
		fmt.Fprintf(c.stdout, "Volume %s is now read-only. Within an hour, run this in the primary's pool:\n"+
			"  gofs volume geo-replication PRIMARY %s create token %s\n", q.Name, r.Peer, r.Token)
	default:
		notes = c.stdout
	}
	for _, line := range r.Examples {
		fmt.Fprintln(c.stdout, line)
	}
	fmt.Fprint(notes, r.Note)
}

const geoFailed = "geo-replication command failed"

// geoResult prints the outcome of a command in the format that was asked for.
func (c *cli) geoResult(result any, err error, asXML func(*xmlText), asText func()) error {
	if done, err := c.report(result, err, func() error {
		x := newXML(nil)
		x.within("geoRep", func() { asXML(x) })
		return x.print(c.stdout)
	}); done {
		return err
	}
	if err == nil {
		asText()
		return nil
	}
	fmt.Fprintln(c.stderr, err)
	if fmt.Fprintln(c.stdout, geoFailed); mgmt.ErrorCode(err) == mgmt.CodeNotPaused {
		return failure{mgmt.CodeNotPaused}
	}
	return failure{1}
}

func (c *cli) geoConfig(ctx context.Context, q *mgmt.GeoReq, name string) error {
	var options []mgmt.Option
	list, err := mgmt.GeoStatus.Call(mgmt.InAHurry(ctx), c.conn, q)
	if len(list) != 1 {
		err = cmp.Or[error](err, mgmt.Errorf("%d sessions match; see gofs volume geo-replication status", len(list)))
	} else if options = slices.DeleteFunc(list[0].Options,
		func(o mgmt.Option) bool { return name != "" && o.Key != name }); len(options) == 0 {
		err = mgmt.Errorf("Invalid option %s", name)
	}
	return c.geoResult(options, err, func(x *xmlText) {
		x.within("config", func() {
			for _, o := range options {
				x.leaf(o.Key, o.Value)
			}
		})
	}, func() {
		for _, o := range options {
			if name == "" {
				fmt.Fprint(c.stdout, o.Key+":")
			}
			fmt.Fprintln(c.stdout, o.Value)
		}
	})
}

func (c *cli) geoStatus(ctx context.Context, q *mgmt.GeoReq, detail bool) error {
	list, err := mgmt.GeoStatus.Call(mgmt.InAHurry(ctx), c.conn, q)
	if err == nil && len(list) == 0 && !c.json && !c.xml {
		fmt.Fprintln(c.stdout, "No active geo-replication sessions\n"+geoFailed)
		return failure{1}
	}
	return c.geoResult(list, err, func(x *xmlText) { geoStatusXML(x, list) }, func() {
		c.printGeoTable(list, detail)
		for i := range list {
			c.printGeoSummary(&list[i])
		}
	})
}

const notAvailable = "N/A"

func geoTime(t time.Time) string {
	if t.IsZero() {
		return notAvailable
	}
	return t.Local().Format(time.DateTime)
}

// geoRows returns GlusterFS's row for each brick of a primary, by the names of its XML elements. A round covers all
// bricks, so they have the same state.
func geoRows(s *mgmt.GeoSession) (rows []map[string]string) {
	for i := 0; i < len(s.Bricks) && s.Primary; i++ {
		b := &s.Bricks[i]
		row := map[string]string{"primary_node": b.Host, "primary_vol": s.Volume, "primary_brick": b.Path,
			"primary_node_uuid": b.NodeID, "secondary_user": "root", "secondary": "ssh://" + s.Peer,
			"status": s.Status, "secondary_node": s.Progress.PeerHost, "last_synced": geoTime(s.Synced),
			"failures": fmt.Sprint(s.Progress.Failures), "checkpoint_time": geoTime(s.Checkpoint),
			"checkpoint_completion_time": geoTime(s.CheckpointCompleted)}
		if s.Status == mgmt.GeoActive {
			row["crawl_status"], row["entry"], row["data"], row["meta"] = "Changelog Crawl", "0", "0", "0"
			if s.Progress.Full || s.Round == "" {
				row["crawl_status"] = "Hybrid Crawl"
			}
		}
		if !s.CheckpointCompleted.IsZero() {
			row["checkpoint_completed"] = "Yes"
		} else if !s.Checkpoint.IsZero() {
			row["checkpoint_completed"] = "No"
		}
		rows = append(rows, row)
	}
	return rows
}

func (c *cli) printGeoTable(list []mgmt.GeoSession, detail bool) {
	heads := []string{"PRIMARY NODE", "PRIMARY VOL", "PRIMARY BRICK", "SECONDARY USER", "SECONDARY", "SECONDARY NODE",
		"STATUS", "CRAWL STATUS", "LAST_SYNCED"}
	if detail {
		heads = append(heads, "ENTRY", "DATA", "META", "FAILURES", "CHECKPOINT TIME", "CHECKPOINT COMPLETED",
			"CHECKPOINT COMPLETION TIME")
	}
	var rows []map[string]string
	for i := range list {
		rows = append(rows, geoRows(&list[i])...)
	}
	if rows == nil {
		return
	}
	lines := make([]string, 1+len(rows))
	for _, head := range heads {
		column, width := []string{head}, len(head)
		for _, row := range rows {
			text := cmp.Or(row[strings.ReplaceAll(strings.ToLower(head), " ", "_")], notAvailable)
			column, width = append(column, text), max(width, len(text))
		}
		for i, text := range column {
			lines[i] += fmt.Sprintf("%-*s", width+4, text)
		}
	}
	fmt.Fprintf(c.stdout, " \n%s\n%s\n%s\n", lines[0], strings.Repeat("-", len(lines[0])),
		strings.Join(lines[1:], "\n"))
}

// printGeoSummary says what GlusterFS's table has no column for. Scripts that read that table do not get it.
func (c *cli) printGeoSummary(s *mgmt.GeoSession) {
	w, arrow := c.stderr, "->"
	if !s.Primary {
		w, arrow = c.stdout, "<-"
	}
	fmt.Fprintf(w, "%s %s %s: ", s.Volume, arrow, cmp.Or(s.Peer, "?"))
	if s.Round == "" {
		fmt.Fprintln(w, "no round is complete yet")
	} else {
		fmt.Fprintf(w, "the last complete round is %v old, in snapshot %s\n", s.Lag.Round(time.Second),
			cmp.Or(s.Snapshot, notAvailable))
	}
	if p := &s.Progress; p.Sent > 0 {
		fmt.Fprintf(w, "  This round has examined %d files and %s, and sent %s\n", p.Files, mgmt.FormatSize(p.Bytes),
			mgmt.FormatSize(p.Sent))
	}
	if s.Receiving {
		fmt.Fprintln(w, "  The volume has part of a later round")
	}
	if s.Status == mgmt.GeoInvited {
		fmt.Fprintln(w, "  The invitation has not been used yet")
	}
	if s.Problem != "" {
		fmt.Fprintln(w, "  Problem:", s.Problem)
	}
	for _, path := range s.SplitBrain {
		fmt.Fprintf(w, "  Left out: \"%s\" is in split-brain\n", path)
	}
	for _, line := range s.LeftOut {
		fmt.Fprintln(w, "  Left out:", line)
	}
	if s.Differences > 0 {
		fmt.Fprintf(w, "  Problem: verify has found %d differences; run resync\n", s.Differences)
	}
}

func geoStatusXML(x *xmlText, list []mgmt.GeoSession) {
	const elements = "primary_node primary_brick secondary_user secondary secondary_node status crawl_status entry " +
		"data meta failures checkpoint_completed primary_node_uuid last_synced checkpoint_time " +
		"checkpoint_completion_time"
	for i, s := range list {
		if !s.Primary {
			x.record("incoming", "name", s.Volume, "primary", s.Peer, "status", s.Status, "last_synced",
				geoTime(s.Synced), "snapshot", s.Snapshot, "problem", s.Problem)
			continue
		} else if i == 0 || list[i-1].Volume != s.Volume {
			x.open("volume")
			x.leaf("name", s.Volume)
			x.open("sessions")
		}
		x.within("session", func() {
			x.leaf("session_secondary", s.Bricks[0].NodeID+":ssh://"+s.Peer+":"+s.PeerVolumeID)
			for _, row := range geoRows(&s) {
				x.within("pair", func() {
					for name := range strings.FieldsSeq(elements) {
						x.leaf(name, cmp.Or(row[name], notAvailable))
					}
				})
			}
			if s.Problem != "" {
				x.leaf("problem", s.Problem)
			}
		})
		if i == len(list)-1 || list[i+1].Volume != s.Volume {
			x.close("sessions")
			x.close("volume")
		}
	}
}
