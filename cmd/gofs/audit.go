package main

import (
	"context"
	"fmt"
	"time"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/protocol/mgmt"
)

// auditList prints the audit log of the pool.
func (c *cli) auditList(ctx context.Context, _ grammar.Args) error {
	r, err := mgmt.AuditList.Call(mgmt.InAHurry(ctx), c.conn, nil)
	if done, err := c.report(r, err, func() error {
		x := newXML(nil)
		x.open("audit")
		for i := range r.Entries {
			e := &r.Entries[i]
			x.open("entry")
			x.leaf("time", e.Time.Format(time.RFC3339))
			x.leaf("node", e.Node)
			x.leaf("event", e.Event)
			x.leaf("from", e.From)
			x.leaf("about", e.About)
			x.leaf("refused", e.Refused)
			x.close("entry")
		}
		x.close("audit")
		return x.print(c.stdout)
	}); done {
		return err
	}
	if err != nil {
		return err
	}
	for _, node := range r.Missing {
		fmt.Fprintf(c.stderr, "%s did not respond: its events are not shown\n", node)
	}
	const row = "%-19s %-16s %-20s %-20s %s\n"
	fmt.Fprintf(c.stdout, row, "Time", "Node", "Event", "From", "About")
	for i := range r.Entries {
		e := &r.Entries[i]
		about := e.About
		if e.Refused != "" {
			about += " (refused: " + e.Refused + ")"
		}
		fmt.Fprintf(c.stdout, row, e.Time.Local().Format(time.DateTime), e.Node, e.Event, e.From, about)
	}
	return nil
}
