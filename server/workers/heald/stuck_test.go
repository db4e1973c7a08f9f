package heald

import (
	"context"
	"testing"

	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/fop"
)

// One failure may pass. An inode that fails again is reported, with its path.
func TestRepeatedFailureIsReported(t *testing.T) {
	s := newTestSet(t, &index{pending: map[fop.GFID]healing.Kind{gfid(1): healing.Failed}})
	for _, want := range []int{0, 1} {
		s.crawlers[0].crawl(t.Context())
		r, err := s.crawlers[0].info(t.Context(), &mgmt.HealInfoAsk{})
		if err != nil || r.Stuck != want || len(r.Problems) != want {
			t.Errorf("info = %+v, %v; want %d stuck", r, err, want)
		}
	}
}

// nameConflict is an engine whose inodes all wait for directory 1, which is in split-brain.
type nameConflict struct{ *index }

func (nameConflict) Inspect(_ context.Context, g fop.GFID) (heal.State, error) {
	if g == gfid(1) {
		return heal.State{Type: fop.TypeDir, Entry: heal.SplitBrain}, nil
	}
	return heal.State{Data: heal.Needs, WaitsFor: gfid(1)}, nil
}

// Inodes that wait for a name in split-brain count as split-brain, both in heal info and in a crawl.
func TestNameConflictIsReported(t *testing.T) {
	x := &index{pending: map[fop.GFID]healing.Kind{gfid(1): healing.SplitBrain, gfid(2): healing.Partly}}
	c := newTestSet(t, x).crawlers[0]
	c.s.engine = nameConflict{x}
	for range 2 {
		r, err := c.info(t.Context(), &mgmt.HealInfoAsk{})
		if err != nil || r.Split != 2 || r.Problems[1].Directory != r.Problems[0].Path {
			t.Errorf("info = %+v, %v", r, err)
		}
		c.crawl(t.Context())
	}
	if len(c.splitBrains) != 2 {
		t.Errorf("the crawl has found %d inodes in split-brain, want 2", len(c.splitBrains))
	}
}
