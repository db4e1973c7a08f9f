package bricks

import "testing"

func TestEnough(t *testing.T) {
	for _, c := range []struct {
		ratio      string
		alive, all int
		want       bool
	}{{"", 1, 1, true}, {"", 1, 2, false}, {"", 2, 3, true}, {"", 1, 3, false}, {"51", 1, 2, false}, {"50%", 1, 2,
		true}, {"100", 2, 3, false}, {"0", 1, 9, true}} {
		if got := enough(c.ratio, c.alive, c.all); got != c.want {
			t.Errorf("enough(%q, %d, %d) = %v", c.ratio, c.alive, c.all, got)
		}
	}
}
