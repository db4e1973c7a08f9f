package store

import "testing"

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
