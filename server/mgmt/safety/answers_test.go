package safety

import (
	"encoding/json"
	"testing"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

func TestOnlyCopies(t *testing.T) {
	report := func(more bool, blames ...mgmt.Blame) *mgmt.BlameReport {
		return &mgmt.BlameReport{Inodes: blames, More: more}
	}
	x := mgmt.Blame{GFID: "1", Bricks: []string{"A"}}
	y := mgmt.Blame{GFID: "1", Bricks: []string{"B"}}
	other := mgmt.Blame{GFID: "2", Bricks: []string{"B"}}
	for _, c := range []struct {
		name    string
		reports []*mgmt.BlameReport
		n       int
		more    bool
	}{
		{"nobody blames", []*mgmt.BlameReport{report(false), nil, report(false)}, 0, false},
		{"one of two is blamed", []*mgmt.BlameReport{report(false, x), nil}, 0, false},
		{"different inodes", []*mgmt.BlameReport{report(false, x, other)}, 0, false},
		{"both are, by different bricks", []*mgmt.BlameReport{report(false, x), report(false, y)}, 1, false},
		{"too many", []*mgmt.BlameReport{report(true, x)}, 0, true},
	} {
		r, q := newWorld(&store.Volume{Replica: 3}).configured(), &mgmt.BlameAsk{Bricks: []string{"A", "B"}}
		for i, reply := range c.reports {
			body, _ := json.Marshal(reply)
			r.Hear(q, &mgmt.BrickAnswer{Brick: mgmt.Brick{ID: r.ids[i]}, Online: reply != nil, Body: body})
		}
		gfids, more := r.OnlyCopies(r.WithIDs(q.Bricks...))
		if n := len(gfids); n != c.n || more != c.more {
			t.Errorf("%s: %d, %v", c.name, n, more)
		}
	}
}

// A brick that comes back for the second question has not said what it knows about the first.
func TestOnlineOnlyIfItAnswersAll(t *testing.T) {
	w := newWorld(&store.Volume{Replica: 3})
	w.is["offline"] = letters("A")
	r := w.askedAbout(2)
	w.is["offline"] = letters("B")
	if w.hear(r, letters("A")); r.Online != letters("C") {
		t.Errorf("%v are online", r.Names(r.Online))
	}
}

func TestMayAdmit(t *testing.T) {
	for _, c := range []struct {
		v                store.Volume
		marked, unmarked string
		want             bool
	}{
		{store.Volume{Replica: 2}, "A", "", true},
		{store.Volume{Replica: 2}, "", "A", false},
		{store.Volume{Replica: 3}, "A", "B", true},
		{store.Volume{Replica: 3, Arbiter: 1}, "C", "B", false}, // an arbiter is no source
		{store.Volume{Replica: 4}, "A", "BC", false},
		{store.Volume{Replica: 5}, "AB", "CD", true},
		{store.Volume{Replica: 6, Redundancy: 2}, "ABC", "DE", false},
		{store.Volume{Replica: 6, Redundancy: 2}, "ABCD", "E", true},
	} {
		if got := newWorld(&c.v).configured().MayAdmit(letters(c.marked), letters(c.unmarked)); got != c.want {
			t.Errorf("of %d bricks %q have marked and %q have not: %v", c.v.Replica, c.marked, c.unmarked, got)
		}
	}
}
