package ec

import (
	"testing"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

// After a blackout, four bricks have kept an unsynced version, but two of them are blamed. A reader must not get the
// older version, only for the healer to bring the newer one back.
func TestReaderAndHealerAgree(t *testing.T) {
	versions, good := []fop.Version{{Number: 1}, {Number: 2}, {Number: 3}}, quorum.Set(0b010111)
	s := Query(fop.Geometry{Bricks: 6, Data: 4}, quorum.All(6),
		func(i int, _ fop.FragmentStep) (*fop.FragmentState, error) {
			kept := [][]fop.Version{versions, {versions[0], versions[1], {Number: 4}}, versions[:1], versions,
				versions[:1], versions}
			return &fop.FragmentState{Versions: kept[i]}, nil
		})
	healed, _ := s.Salvage(good)
	if read, holders := s.Choose(good); holders != 0 && read != healed {
		t.Errorf("a reader gets version %d, and the healer keeps %d", read.Number, healed.Number)
	}
}
