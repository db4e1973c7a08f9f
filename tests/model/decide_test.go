package model

import (
	"regexp"
	"strings"
	"testing"

	"github.com/gofs/gofs/cluster/names"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/fop"
)

// names.pml and names.Decide reach the same verdict on one operation, whatever three bricks report.
func TestModelDecidesAsTheCode(t *testing.T) {
	tier.Slow(t)
	tier.Needs(t, "spin", "gcc")
	replicated, dispersed := quorum.Rule{N: 3, Type: quorum.Auto}, quorum.Dispersed(3, 1)
	for _, c := range []struct {
		flags   string
		rule    quorum.Rule
		targets uint32
	}{
		{"-DHEALTHY", replicated, 0b111},
		{"-DDEGRADED", replicated, 0b011},
		{"-DHEALTHY -DDISPERSED", dispersed, 0b111},
		{"-DDEGRADED -DDISPERSED", dispersed, 0b011},
	} {
		t.Run(c.flags, func(t *testing.T) {
			out := output(t, copyOf(t, "names.pml"), "spin", strings.Fields(c.flags+" -DDECISIONS -T model.pml")...)
			lines := regexp.MustCompile(`(?m)^(\S+) (\S+) (\S+) -> (\S+)$`).FindAllStringSubmatch(out, -1)
			known := [3]map[string]*fop.EpochState{reports(0, c.targets), reports(1, c.targets), reports(2, c.targets)}
			if n := len(known[0]); len(lines) != n*n*n {
				t.Fatalf("the model made %d decisions, want %d:\n%s", len(lines), n*n*n, out)
			}
			for _, line := range lines {
				var states []*fop.EpochState
				for i, word := range line[1:4] {
					s, ok := known[i][word]
					if !ok {
						t.Fatalf("unknown report in %q", line[0])
					}
					states = append(states, s)
				}
				if got := nameOf(names.Decide(c.rule, states)); got != line[4] {
					t.Errorf("the model says %s, and Decide says %s", line[0], got)
				}
			}
		})
	}
}

// reports returns everything that a brick can report, by the model's word for it.
func reports(brick, targets uint32) map[string]*fop.EpochState {
	m := fop.Membership{Self: brick, Bricks: 3, Members: 0b111}
	records := func(p fop.Progress) []fop.Record { return []fop.Record{{Seq: 1, Targets: targets, Progress: p}} }
	all := map[string]*fop.EpochState{
		"silent":    nil,
		"forgetful": {},
		"none":      {Membership: m},
		"abort@1":   {Membership: m, Accepted: 1, Verdict: &fop.Verdict{Complete: true}},
		"commit@2":  {Membership: m, Accepted: 2, Verdict: &fop.Verdict{Commit: records(fop.Applied)}},
	}
	for word, p := range map[string]fop.Progress{"PREPARED": fop.Prepared, "STARTED": fop.Started,
		"APPLIED": fop.Applied, "REFUSED": fop.Refused, "OVERRULED": fop.Overruled, "APPARENT": fop.Apparent} {
		all[word] = &fop.EpochState{Membership: m, Records: records(p)}
	}
	return all
}

// nameOf returns the model's word for a verdict.
func nameOf(v *fop.Verdict) string {
	switch {
	case len(v.Commit) > 0 && v.Commit[0].Progress == fop.Applied:
		return "COMMIT"
	case len(v.Commit) > 0:
		return "TENTATIVE"
	case v.Complete:
		return "ABORT"
	}
	return "UNKNOWN"
}
