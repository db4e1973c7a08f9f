package store

import (
	"fmt"
	"testing"

	"github.com/gofs/gofs/internal/rules/jobkind"
)

func TestRoundStaysWhileBrickRebuildsFromIt(t *testing.T) {
	both := []Holder{{ID: "a"}, {ID: "b"}}
	v := &Volume{Replica: 2, Bricks: []Brick{{ID: "a"}, {ID: "b"}},
		Snapshots: []*Snapshot{{ID: 1, Holders: both[:1]}, {ID: 2, Holders: both}, {ID: 3, Holders: both}}}
	c := &ChangeSession{Drop: []uint64{2, 3}}
	if left := v.afterDrop(c); len(left) != 2 || left[1].ID != 2 {
		t.Errorf("%d snapshots are left while b lacks the first", len(left))
	}
	if v.Snapshots[0].Holders = both; len(v.afterDrop(c)) != 1 {
		t.Error("a round is left after the rebuild")
	}
}

func TestPeersUsing(t *testing.T) {
	v := &Volume{Name: "v",
		Sessions: []*Session{{ID: "out", Peer: "far::copy", Role: Primary, Last: "1"},
			{ID: "in", Peer: "far::origin", Role: Secondary, Last: "2"}},
		Snapshots: []*Snapshot{{Name: "sent", Round: Round{Session: "out", ID: "1"}},
			{Name: "received", Round: Round{Session: "in", ID: "2", Received: true}}, {Name: "own"}}}
	s := newState()
	peers := func(names ...string) string { return fmt.Sprint(s.PeersUsing(v, names)) }
	if got := peers("sent", "own"); got != "[] []" {
		t.Errorf("while nothing is being sent: %s", got)
	}
	j := &Job{Kind: jobkind.Geo, Subject: "far::copy", State: JobRuns}
	s.Jobs = map[string]*Job{j.slot("v"): j}
	if got := peers("sent", "received"); got != "[far::copy] [far::origin]" {
		t.Errorf("while a round is being sent: %s", got)
	}
}
