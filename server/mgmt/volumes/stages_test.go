package volumes

import (
	"slices"
	"testing"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// On a stopped volume commit advises force for a drain that has not ended. That can be done.
func TestForceEndsDrainOfStoppedVolume(t *testing.T) {
	s := newStand(t)
	s.drain()
	s.must(&store.Command{StopVolume: &store.VolumeChange{Name: "v"}})
	_, err := s.removeBricks(t.Context(), &mgmt.RemoveReq{Name: "v", What: "force", Bricks: []string{"h:/0", "h:/1"}})
	if v := s.volume(); err != nil || s.job() != nil || len(v.Bricks) != 4 || !slices.Equal(v.Sets, []int{1, 2}) {
		t.Errorf("force: %v; the job is %+v, and there are %d bricks in sets %v", err, s.job(), len(v.Bricks), v.Sets)
	}
}
