package sessions

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/geo"
	"github.com/gofs/gofs/server/mgmt/store"
)

// After ten days with a round every half hour, the primary sends one every second.
func TestFloodOfRoundsKeepsHistory(t *testing.T) {
	var rounds []*store.Snapshot
	now := time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)
	send := func(count int, every time.Duration) {
		for range count {
			now = now.Add(every)
			rounds = append(rounds, &store.Snapshot{ID: uint64(now.Unix()), Created: now})
			drop := expired(&store.Session{}, rounds)
			rounds = slices.DeleteFunc(rounds, func(n *store.Snapshot) bool { return slices.Contains(drop, n.ID) })
		}
	}
	send(480, 30*time.Minute)
	attack := now
	send(3000, time.Second)
	good := slices.IndexFunc(rounds, func(n *store.Snapshot) bool { return n.Created.After(attack) })
	if good != 23+5 || len(rounds) != good+3 || attack.Sub(rounds[good-1].Created) > time.Hour {
		t.Errorf("%d of %d rounds are from before the attack", good, len(rounds))
	}
}

// The primary has the snapshots of rounds a and b. What it plans, the secondary has to accept, and nothing less.
func TestDifferenceNeedsItsBase(t *testing.T) {
	v := &store.Volume{Snapshots: []*store.Snapshot{{ID: 1, Round: store.Round{Session: "s", ID: "a"}},
		{ID: 2, Round: store.Round{Session: "s", ID: "b"}}}}
	for _, c := range []struct {
		last      string
		receiving store.Attempt
		want      geo.BeginReq
	}{
		{"", store.Attempt{}, geo.BeginReq{Round: "new"}},
		{"gone", store.Attempt{}, geo.BeginReq{Round: "new"}},
		{"a", store.Attempt{}, geo.BeginReq{Round: "new", Base: "a"}},
		{"b", store.Attempt{}, geo.BeginReq{Round: "new", Base: "b"}}, // the answer to the commit was lost
		{"a", store.Attempt{Round: "b", Base: "a"}, geo.BeginReq{Round: "b", Base: "a"}},
		{"a", store.Attempt{Round: "b"}, geo.BeginReq{Round: "b"}},
		{"a", store.Attempt{Round: "gone", Base: "a"}, geo.BeginReq{Round: "new"}},
		{"gone", store.Attempt{Round: "b", Base: "gone"}, geo.BeginReq{Round: "b"}},
	} {
		far := end{Session: &store.Session{ID: "s", Last: c.last, Receiving: c.receiving}, v: &store.Volume{}}
		from, to := end{Session: &store.Session{ID: "s"}, v: v}.plan(new(far.site()))
		none := &store.Snapshot{}
		q := geo.BeginReq{Round: cmp.Or(cmp.Or(to, none).Round.ID, "new"), Base: cmp.Or(from, none).Round.ID}
		if _, err := nextAttempt(far.Session, &q); q != c.want || err != nil {
			t.Errorf("%+v: the plan is %+v: %v", c, q, err)
		}
		if _, err := nextAttempt(far.Session, &geo.BeginReq{Round: q.Round, Base: "a"}); err == nil && q.Base != "a" {
			t.Errorf("%+v: the secondary accepts a difference from a", c)
		}
	}
}
