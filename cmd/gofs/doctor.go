package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/protocol/mgmt"
)

func refuseDoctor(_ *cli, m *grammar.Mismatch) error {
	return usage{fmt.Sprintf("Unexpected argument %q: doctor always checks the whole pool.", m.Words[0])}
}

// doctor prints what is wrong with the pool. It exits as a plugin of Nagios does: 1 for a warning, 2 if critical.
func (c *cli) doctor(ctx context.Context, _ grammar.Args) error {
	h, refusal := mgmt.PoolHealth.Call(mgmt.InAHurry(ctx), c.conn, &mgmt.HealthReq{Fresh: true})
	done, err := c.report(h, refusal, func() error { return c.findingsXML(h.Findings) })
	switch {
	case err != nil, done && refusal != nil:
		return err
	case refusal != nil:
		return refusal
	case !done:
		c.findings(h)
	}
	if len(h.Findings) == 0 || h.Findings[0].Severity == mgmt.Notice {
		return nil
	}
	if h.Findings[0].Severity == mgmt.Warning {
		return failure{1}
	}
	return failure{2}
}

func (c *cli) findings(h *mgmt.Health) {
	if len(h.Findings) == 0 {
		fmt.Fprintf(c.stdout, "No problems found (nodes: %d, volumes: %d).\n", len(h.Nodes), len(h.Volumes))
	}
	for i, f := range h.Findings {
		if i > 0 {
			fmt.Fprintln(c.stdout)
		}
		fmt.Fprintf(c.stdout, "%s: %s\n", strings.ToUpper(string(f.Severity)), f.Problem)
		for _, r := range f.Remedies {
			fmt.Fprintf(c.stdout, "  %s:\n      %s\n", r.When, r.Command)
		}
	}
}

func (c *cli) findingsXML(findings []mgmt.Finding) error {
	x := newXML(nil)
	x.open("findings")
	for _, f := range findings {
		x.open("finding")
		x.leaf("severity", f.Severity)
		x.leaf("check", f.Check)
		x.leaf("volume", f.Volume)
		x.leaf("node", f.Node)
		x.leaf("problem", f.Problem)
		for _, r := range f.Remedies {
			x.open("remedy")
			x.leaf("when", r.When)
			x.leaf("command", r.Command)
			x.close("remedy")
		}
		x.close("finding")
	}
	x.close("findings")
	return x.print(c.stdout)
}
