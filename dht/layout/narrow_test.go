package layout

import (
	"fmt"
	"testing"
)

func TestNarrowAndWidened(t *testing.T) {
	for n := 2; n < 9; n++ {
		var shares []Share
		for i := range n {
			shares = append(shares, Share{Name: fmt.Sprint("s", i), Able: true})
		}
		for home := range n {
			if l := Narrow(n, home, 7); !l.Whole() || l.Home() != home || l.Commit() != 7 {
				t.Errorf("narrow on %d of %d: %v", home, n, l)
			}
			keep := Hash(fmt.Sprint(n, home))
			l := Widened(shares, home, keep)
			if !l.Whole() || l.Home() >= 0 || l.Search(keep) != home || !l.Moved(shares, 3, 0).SameRanges(l) {
				t.Errorf("widened from %d of %d, keeping %x: %v", home, n, keep, l)
			}
		}
	}
}
