package gateways

import (
	"testing"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/volfile/volgen"
)

func TestPoolOfTwoListsLocksByDefault(t *testing.T) {
	for _, c := range []struct {
		level   feature.Level
		rule    string
		fragile bool
	}{
		{feature.Witness, "", false},
		{feature.Witness, volgen.Witness, false},
		{feature.Witness, "none", true},
		{feature.Takeover, "", true},
	} {
		v := &store.Volume{Name: "v", Status: store.Started,
			Options: []store.Option{{Key: volgen.GlusterClients, Value: "on"}}}
		if c.rule != "" {
			v.Options = append(v.Options, store.Option{Key: "cluster.quorum-type", Value: c.rule})
		}
		s := &store.State{Level: c.level, Nodes: map[string]store.Node{"a": {}, "b": {}},
			Volumes: map[string]*store.Volume{"v": v}}
		if isFragile(s) != c.fragile {
			t.Errorf("at level %v with the quorum %q, fragile is %v", c.level, c.rule, !c.fragile)
		}
	}
}
