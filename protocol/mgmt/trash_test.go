package mgmt

import "testing"

func TestTrashShortage(t *testing.T) {
	for _, c := range []struct {
		what string
		free []uint64 // of 1000 on each set
		want int64
	}{
		{"enough", []uint64{100}, 0},
		{"too little", []uint64{80}, 40},
		{"too little on all sets", []uint64{80, 90}, 70},
		{"one set is left tight by a split", []uint64{50, 900}, 0},
		{"one set is full", []uint64{4, 900}, 40},
	} {
		var sets []Supply
		for _, free := range c.free {
			sets = append(sets, Supply{1000, free})
		}
		if got := TrashShortage(sets); got != c.want {
			t.Errorf("%s: %d, not %d", c.what, got, c.want)
		}
	}
}
