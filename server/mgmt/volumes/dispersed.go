package volumes

import (
	"bytes"
	"slices"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/ec/code"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

// CheckDispersal returns an error unless sets of so many bricks, arbiters among them, can have this redundancy. A
// redundancy of 0 means that they are not dispersed.
func CheckDispersal(bricks, arbiters, redundancy int) error {
	if redundancy == 0 {
		return nil
	}
	if arbiters != 0 {
		return mgmt.BadRequest("a dispersed volume cannot have arbiters")
	}
	if _, err := code.New(bricks, redundancy); err != nil {
		return mgmt.BadRequest("%v", err)
	}
	return nil
}

// asBefore is the advice for bricks that do not fit together.
const asBefore = "Use the counts and the order of bricks that volume info showed for the old volume"

// A sampledFile is one version of a file.
type sampledFile struct {
	gfid          string
	version, size uint64
}

// checkFragments refuses a new dispersed volume whose used bricks would decode to garbage. Nothing on a brick records
// its position, so this goes by samples of the fragments.
func checkFragments(v *store.Volume, used []mgmt.UsedBrick) error {
	c, err := code.New(v.Replica, v.Redundancy)
	if err != nil {
		return err
	}
	sets := make([]map[sampledFile]*code.Fragments, len(v.Bricks)/v.Replica)
	everywhere := map[sampledFile]int{}
	for _, b := range used {
		i := slices.IndexFunc(v.Bricks, func(x store.Brick) bool { return x.Node == b.NodeID && x.Path == b.Path })
		if b.Plain != "" {
			return mgmt.Errorf("Brick %s cannot be used, even with force: %s is an ordinary file, not a fragment of a "+
				"dispersed volume. Use empty bricks, and copy the files through a mount", b.Name(), b.Plain)
		}
		for _, s := range b.Samples {
			if i < 0 || len(s.Last) != fop.ChunkSize || !bytes.Equal(s.Config, c.Config().Value) {
				return mgmt.Errorf("Brick %s has fragments of a volume with another disperse count or redundancy. %s",
					b.Name(), asBefore)
			}
			file, k := sampledFile{s.GFID, s.Version, s.Size}, i/v.Replica
			if sets[k] == nil {
				sets[k] = map[sampledFile]*code.Fragments{}
			}
			if everywhere[file]++; sets[k][file] == nil {
				sets[k][file] = &code.Fragments{}
			}
			sets[k][file][i%v.Replica] = s.Last
		}
	}
	for k, files := range sets {
		if !fitTogether(c, files, everywhere) {
			return mgmt.Errorf("The bricks from %s to %s are in the wrong order or not from one set: their fragments "+
				"do not fit together. %s", v.Bricks[k*v.Replica].Name(), v.Bricks[(k+1)*v.Replica-1].Name(), asBefore)
		}
	}
	return nil
}

// fitTogether tests the last stripes of a set's files in three ways. A few files may fail, since they may be damaged.
//
//   - The fragments of a file are in one set.
//   - They are consistent.
//   - They decode to zeros beyond the end of the file. Six bricks in reverse order fail only this test.
func fitTogether(c *code.Code, files map[sampledFile]*code.Fragments, everywhere map[sampledFile]int) bool {
	var together, consistent, padded tally
	for file, fragments := range files {
		var have quorum.Set
		for i, f := range fragments {
			if f != nil {
				have |= quorum.Of(i)
			}
		}
		if together.add(have.Len() == everywhere[file]); have.Len() < c.Data {
			continue
		}
		stripe := make([]byte, c.Stripe())
		c.Decode(stripe, fragments, have)
		filled := uint64(len(bytes.TrimRight(stripe, "\x00")))
		if filled > 0 && have.Len() > c.Data {
			consistent.add(c.Consistent(fragments, have))
		}
		if end := file.size % uint64(c.Stripe()); filled > 0 && end > 0 {
			padded.add(filled <= end)
		}
	}
	return together.passes() && consistent.passes() && padded.passes()
}

type tally struct{ all, failed int }

func (t *tally) add(passed bool) {
	if t.all++; !passed {
		t.failed++
	}
}

func (t *tally) passes() bool { return 3*t.failed <= t.all }
