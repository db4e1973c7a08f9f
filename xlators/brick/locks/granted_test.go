package locks

import (
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/gofs/gofs/xlators/fop"
)

// The table says the same as a map with an entry for each locked byte, and joins all neighbours that are alike.
func TestPosixTableIsLikeSingleBytes(t *testing.T) {
	type place struct {
		owner program
		flock bool
		at    uint64
	}
	type state struct {
		typ fop.LkType
		by  *file
	}
	files := []*file{{}, {}}
	rapid.Check(t, func(t *rapid.T) {
		table, model := posixTable{history: &history{}}, map[place]state{}
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			k := plock{owner: program{mount: rapid.Uint64Range(1, 3).Draw(t, "owner")},
				flock: rapid.Bool().Draw(t, "flock"), by: files[rapid.IntRange(0, 1).Draw(t, "file")],
				typ:   rapid.SampledFrom([]fop.LkType{fop.LkRead, fop.LkWrite, fop.LkUnlock}).Draw(t, "type"),
				start: rapid.Uint64Range(0, 20).Draw(t, "start")}
			k.end = k.start + rapid.Uint64Range(0, 8).Draw(t, "more")
			conflicts, strong, had := false, uint64(0), map[uint64]fop.LkType{}
			for p, s := range model {
				switch {
				case p.flock != k.flock || p.at < k.start || p.at > k.end:
				case p.owner != k.owner:
					conflicts = conflicts || s.typ == fop.LkWrite || k.typ == fop.LkWrite
				default:
					if had[p.at] = s.typ; s.typ == fop.LkWrite || k.typ == fop.LkRead {
						strong++
					}
				}
			}
			if (table.granted.conflict(&k) != nil) != conflicts || table.covers(&k) != (strong == k.end-k.start+1) {
				t.Fatalf("%+v among %v: want a conflict: %v, and %d bytes covered", k, model, conflicts, strong)
			} else if conflicts && k.typ != fop.LkUnlock {
				continue
			}
			was, told := table.set(k), map[uint64]fop.LkType{}
			for _, w := range was {
				for at := w.Start; at <= w.End; at++ {
					told[at] = w.Type
				}
			}
			byStart := func(a, b fop.LkRange) int { return int(a.Start) - int(b.Start) }
			if !maps.Equal(told, had) || !slices.IsSortedFunc(was, byStart) {
				t.Fatalf("%+v has replaced %v, want %v", k, was, had)
			}
			for at := k.start; at <= k.end; at++ {
				if model[place{k.owner, k.flock, at}] = (state{k.typ, k.by}); k.typ == fop.LkUnlock {
					delete(model, place{k.owner, k.flock, at})
				}
			}
			bytes, size := map[place]state{}, 0
			for g := range table.granted.all() {
				for at := g.start; at <= g.end; at++ {
					bytes[place{g.owner, g.flock, at}], size = state{g.typ, g.by}, size+1
				}
				if model[place{g.owner, g.flock, g.end + 1}] == (state{g.typ, g.by}) {
					t.Fatalf("%+v is not joined with the next", g)
				}
			}
			if !maps.Equal(bytes, model) || size != len(model) {
				t.Fatalf("the table has %v, want %v", bytes, model)
			}
		}
	})
}
