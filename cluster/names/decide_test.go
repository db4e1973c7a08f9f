package names

import (
	"strings"
	"testing"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

func TestDecide(t *testing.T) {
	// One letter for each brick: the operation is Prepared, Started, Applied or Refused there, or is Done. With "." it
	// never arrived, with "?" the brick is offline, with "!" it has lost its journal, and with "x" it is not a target.
	for bricks, want := range map[string]string{
		"A..": "commit", "A.?": "commit", "AR?": "commit", "AAR": "commit", "A!?": "commit", "Ax?": "commit",
		"P.?": "commit", "Px?": "commit", "S..": "commit", "A?": "commit", "AR": "commit",
		"..?": "abort", "ARR": "abort", "ARx": "abort", "PP.": "abort", "PPx": "abort", "..!": "abort", "..": "abort",
		"~..": "commit", "~R?": "commit", "~R": "abort", "~R.": "abort", // with "~" it is Apparent
		"AD?": "done", "RDD": "done",
		".!?": "unknown", "!!!": "unknown", ".?": "unknown",
	} {
		q, _ := quorum.Parse("", "", len(bricks))
		all := uint32(quorum.All(q.N))
		targets := all
		if i := strings.Index(bricks, "x"); i >= 0 {
			targets &^= 1 << i
		}
		reports := make([]*fop.EpochState, q.N)
		for i, c := range bricks {
			s := &fop.EpochState{Membership: fop.Membership{Self: uint32(i), Bricks: uint32(q.N), Members: all}}
			switch p := strings.IndexRune(" PSARO~", c); {
			case p > 0:
				s.Records = []fop.Record{{Seq: 1, Targets: targets, Progress: fop.Progress(p)}}
			case c == 'D':
				s.Done = 1
			case c == '!':
				s = &fop.EpochState{}
			case c == '?':
				s = nil
			}
			reports[i] = s
		}
		got := "unknown"
		switch v := Decide(q, reports); {
		case len(v.Commit) > 0:
			got = "commit"
		case v.Done > 0:
			got = "done"
		case v.Complete:
			got = "abort"
		}
		if got != want {
			t.Errorf("%s: %s, want %s", bricks, got, want)
		}
	}
}

func TestHighestBallotStands(t *testing.T) {
	first, second := &fop.Verdict{}, &fop.Verdict{Complete: true}
	reports := []*fop.EpochState{{Accepted: 1, Verdict: first}, {Accepted: 2, Verdict: second}, {}}
	if got := Decide(quorum.Rule{N: 3, Type: quorum.Auto}, reports); got != second {
		t.Errorf("the verdict is %+v", got)
	}
}

func TestRecordsOfAnotherReplicaCountDecideNothing(t *testing.T) {
	old := &fop.EpochState{Membership: fop.Membership{Self: 1, Bricks: 3, Members: 7},
		Records: []fop.Record{{Seq: 1, Targets: 7, Progress: fop.Applied}}}
	if v := Decide(quorum.Rule{N: 2}, []*fop.EpochState{old, old}); v.Complete || len(v.Commit) > 0 {
		t.Errorf("the verdict is %+v", v)
	}
}
