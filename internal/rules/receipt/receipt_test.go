package receipt

import (
	"slices"
	"testing"
)

func FuzzParse(f *testing.F) {
	f.Add((&List{[]Receipt{{1 << 63, 2, 3, 4, 5, 6, true}}, 7}).Bytes())
	f.Add([]byte{0, 1, 0xff})
	f.Fuzz(func(t *testing.T, b []byte) {
		l := Parse(b)
		if again := Parse(l.Bytes()); l.Horizon != again.Horizon || !slices.Equal(l.Receipts, again.Receipts) {
			t.Errorf("%+v changes when it is stored", l)
		}
	})
}

// Each letter is a client's append of one byte, and a capital one is in doubt.
func TestDuringHeal(t *testing.T) {
	of := func(content string) (l List) {
		for i, client := range content {
			l.Add(Receipt{Client: uint64(client), Number: 1, Start: uint64(i), End: uint64(i + 1)})
		}
		return l
	}
	for _, c := range []struct{ source, sink, want string }{{"ab", "a", "ab"}, {"ab", "b", "AB"}, {"a", "ab", "Ba"}} {
		got := ""
		for _, r := range DuringHeal(of(c.source), of(c.sink), uint64(len(c.sink))).Receipts {
			if r.InDoubt {
				r.Client -= 'a' - 'A'
			}
			got += string(rune(r.Client))
		}
		if got != c.want {
			t.Errorf("%s over %s: %s, want %s", c.source, c.sink, got, c.want)
		}
	}
}
