package volgen

import (
	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/volfile"
)

const (
	// GatewayID is the name under which a node's gateway asks for its volfile. No volume can have it.
	GatewayID = "gofs/gateway"
	// GlusterClients is the option that exports a volume through the gateways.
	GlusterClients = "server.gluster-clients"
	// LocalGateways is the option that lists the client machines which run a gateway of their own.
	LocalGateways = "server.local-gateways"
)

// GatewayGraph lists what gateways export: below the top is the Access of each volume or snapshot, under its name. The
// top has the pool's mgmt.Handover and its feature level.
func GatewayGraph(exports []Export, handover string, level feature.Level) *volfile.Graph {
	g, top := &volfile.Graph{}, &volfile.Node{Name: GatewayID, Type: "protocol/gateway"}
	for _, e := range exports {
		n := Access(e.Volume)
		n.Name = e.Name
		if list := e.Volume.Options[LocalGateways]; list != "" && e.Snapshot == "" {
			n.Set(LocalGateways, list)
		}
		top.Subvolumes = append(top.Subvolumes, g.Add(n).Name)
	}
	if handover != "" {
		top.Set("handover", handover)
	}
	top.Set(feature.Option, level.String())
	g.Add(top)
	return g
}
