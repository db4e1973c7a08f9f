package brick

import (
	"testing"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/volfile/volgen"
)

// A brick learns the clients' timeouts from its volfile, and assumes the defaults that they have.
func TestClientTimeouts(t *testing.T) {
	v := volgen.Volume{Name: "v", Level: feature.Oldest, ID: volumeID,
		Bricks: []volgen.Brick{{ID: "v-client-0", Host: "h", Path: "/b"}}}
	expect := func(ping, idle time.Duration) {
		t.Helper()
		_, opts, err := split(volgen.BrickGraph(&v, 0).String())
		if err != nil || opts.ping != ping || opts.leaseIdle != idle {
			t.Errorf("with %v the brick has %v and %v, error %v", v.Options, opts.ping, opts.leaseIdle, err)
		}
		if got := clientTimeout(volgen.ClientGraph(&v).Nodes[0], "ping-timeout", timeouts.Ping); got != ping {
			t.Errorf("with %v clients have the ping timeout %v, want %v", v.Options, got, ping)
		}
	}
	expect(timeouts.Ping, timeouts.LeaseIdle)
	v.Options = map[string]string{"network.ping-timeout": "1min", "cluster.post-op-delay-secs": "600"}
	expect(time.Minute, 10*time.Minute)
}
