package provision

import (
	"testing"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/volfile/volgen"
)

func TestNewVolumeHasThePoolsLevel(t *testing.T) {
	q := &mgmt.ProvisionReq{Name: "v", Size: 1 << 30, Options: []mgmt.Option{{Key: volgen.AllowInsecure, Value: "off"}}}
	if _, err := define(t.Context(), feature.PrivilegedPorts, q); err != nil {
		t.Errorf("at the option's level: %v", err)
	}
	if _, err := define(t.Context(), feature.PrivilegedPorts-1, q); err == nil {
		t.Error("the option is accepted below its level")
	}
}
