package doctor

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/gofs/gofs/protocol/mgmt"
)

// Each case asks whether node a can go.
func TestObstacles(t *testing.T) {
	for name, c := range map[string]struct {
		harm func(scene)
		want []string // the end of each obstacle, with Lasting
	}{
		"healthy": {func(scene) {}, nil},
		"another brick is offline": {func(s scene) { s.b[1].State = mgmt.BrickOffline },
			[]string{"no quorum without a:/v, b:/v. false"}},
		"another node may go": {func(s scene) { s.Nodes[2].Maintenance = true },
			[]string{"no majority without a, c. false", "no quorum without a:/v, c:/v. false"}},
		"pending heals": {func(s scene) { s.b[2].Heal.Total = 2 }, []string{"2 entries to heal. false"}},
		"no count":      {func(s scene) { s.b[0].Heal = nil }, []string{"no count for a:/v. false"}},
		"a mount is late": {func(s scene) { s.b[0].Mounts, s.b[1].Mounts = 1, 1 },
			[]string{"not connected to c:/v. false"}},
		"another brick is in quarantine": {func(s scene) { s.b[1].Reason = "it lost power" },
			[]string{"waits for b:/v: it lost power. false"}},
		"it is gone":       {func(s scene) { s.unreachable(0); s.b[1].Heal.Total = 9 }, nil},
		"its disk is dead": {func(s scene) { s.b[0].State, s.b[1].Heal.Total = mgmt.BrickOffline, 9 }, nil},
		"no other copy": {func(s scene) { s.v.Replica, s.v.Sets[0].Bricks = 1, s.b[:1] },
			[]string{"no quorum without a:/v. true"}},
		"the only voter": {func(s scene) { s.Nodes[1].Voter, s.Nodes[2].Voter = false, false },
			[]string{"no majority without a. true"}},
	} {
		s := healthy()
		c.harm(s)
		Examine(s.Health)
		var got []string
		for _, o := range Obstacles(s.Health, "a") {
			got = append(got, fmt.Sprint(o.Problem, " ", o.Lasting))
		}
		if !slices.EqualFunc(got, c.want, strings.HasSuffix) {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
