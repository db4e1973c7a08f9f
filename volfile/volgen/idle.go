package volgen

import (
	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/volfile"
)

// IdleTimeout is the option after which a client closes a connection that it does not use.
const IdleTimeout = "network.idle-timeout"

// With few sets, connections cost less than the caches that would go with them. So only a volume with more than fewSets
// has an idle timeout by default, in seconds.
const fewSets, defaultIdleTimeout = 8, "300"

// setIdleTimeout lets the clients of all subvolumes but the first close their connections. Those of the first stay,
// so that commands which ask the bricks for their clients find every mount, and a snapshot pauses it.
func setIdleTimeout(v *Volume, g *volfile.Graph) {
	var sets []Subvolume
	for _, s := range v.Subvolumes() {
		if !s.Hidden {
			sets = append(sets, s)
		}
	}
	timeout, isSet := v.Options[IdleTimeout]
	if !isSet && len(sets) > fewSets {
		timeout = defaultIdleTimeout
	}
	if timeout == "" || v.Level < feature.IdleConnections || len(sets) == 0 {
		return
	}
	for _, s := range sets[1:] {
		for _, b := range v.Bricks[s.First : s.First+s.Count] {
			if !b.Hidden {
				g.Find(b.ID).Set("idle-timeout", timeout)
			}
		}
	}
}
