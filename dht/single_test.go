package dht

import (
	"maps"
	"strings"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

// TestOneSubvolumeIsLeft: of two subvolumes the second is removed with force, at each step of a file's migration to it
// or from it. The file is whole then, or its name is gone.
func TestOneSubvolumeIsLeft(t *testing.T) {
	for from := range 2 {
		for _, lists := range []bool{false, true} {
			for left, dead := 0, true; dead; left++ {
				subs := newSubs(t, 2)
				d := newDHT(t, subs)
				dir := dirs(t, d, fop.RootGFID, "dir")
				g, was, name := fop.NewGFID(), nameOn(d, dir, from, "f"), nameOn(d, dir, 1-from, "g")
				make1(t, d, dir, was, g, false)
				f := open(t, d, g)
				must(t, write(f, 0, strings.Repeat("x", 10)))
				f.Close()
				must(t, move1(d, dir, was, name))
				m := newMortal(t, subs, 1, left)
				m.Migrate(ctx, dir, name, nil)
				dead = m.die()

				one := newDHT(t, subs[:1])
				var listed tree
				if lists {
					listed = list(t, one, dir)
				}
				found := look(t, one, dir, name)
				if lists && !maps.Equal(listed, found) {
					t.Errorf("from %d, after %d requests: %v is listed, and %v found", from, left, listed, found)
				}
				if len(found) == 0 {
					continue
				}
				f = open(t, one, g)
				r, err := one.Stat(ctx, &fop.StatReq{Req: req(), GFID: g})
				must(t, err)
				if got := content(t, f); len(got) != 10 || r.Iatt.Mode != 0o644 {
					t.Errorf("from %d, after %d requests: it has %q and the mode %o", from, left, got, r.Iatt.Mode)
				}
				f.Close()
			}
		}
	}
}
