package pool

import (
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/tier"
)

// Each command comes right after the freeze, before gossip can have noticed it. Waiting for that takes five seconds.
func TestQueriesDoNotWaitForAFrozenDaemon(t *testing.T) {
	tier.All(t) // it measures time
	p := newPool(t, 3)
	p.probeAll()
	p.create("vol")
	p.nodes[0].Do("volume quota vol enable")
	p.nodes[0].Do("volume profile vol start")
	p.nodes[0].Do("snapshot create s vol no-timestamp")
	for _, n := range p.nodes {
		n.addDevice("device")
	}
	marks := map[string]string{"volume status": "is silent", "doctor": "it is silent", "status": "it is silent",
		"/metrics": "gofs_pool_nodes_away 1"}
	for _, query := range []string{"volume status", "volume status vol detail", "doctor", "status", "/metrics",
		"volume heal vol info", "volume quota vol list", "volume profile vol info", "volume top vol open",
		"volume bitrot vol scrub status", "snapshot status", "device list", "audit list", "job list", "pool plan",
		"pool level"} {

		p.connected()
		var asked *node
		p.eventually(patience, func() string {
			if asked = p.nodes[0].leader(); asked == nil {
				return "no leader"
			}
			return ""
		})
		frozen := p.nodes[asked.number%3]
		if query == "doctor" {
			asked, frozen = frozen, asked
		}
		frozen.Freeze()
		began, out := time.Now(), ""
		if query == "/metrics" {
			out = string(asked.metrics())
		} else {
			out, _ = asked.Try(strings.Fields(query)...)
		}
		took := time.Since(began)
		frozen.Thaw()
		t.Logf("%s: %v", query, took)
		if took > 4*time.Second || !strings.Contains(out, marks[query]) || strings.Contains(out, "no majority") {
			t.Errorf("%s has answered after %v:\n%s", query, took, out)
		}
	}
}
