package heald

import (
	"testing"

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
