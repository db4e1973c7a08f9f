package doctor

import (
	"slices"

	"github.com/gofs/gofs/protocol/mgmt"
)

// addresses finds the floating addresses that no node can take, or only one. Nodes that are offline or in maintenance
// have findings of their own, and so has a pool without a majority.
func (e *exam) addresses() {
	for _, a := range e.Addresses {
		var reasons []string
		for _, n := range e.Nodes {
			if why := a.Unfit[n.Host]; why != "" && n.Answers && !n.Maintenance {
				reasons = append(reasons, n.Host+": "+why)
			}
		}
		slices.Sort(reasons)
		ip := a.Address.Addr().String()
		at, look := about{subject: ip}, remedy("See why, and mend that on the nodes", "gofs address list")
		switch {
		case !e.Quorum || reasons == nil:
		case a.State == mgmt.AddressUnserved:
			e.find(mgmt.Critical, "address-unserved", at,
				"No node can take the floating address "+ip+", so its clients wait ("+some(reasons)+").", look)
		case a.State == mgmt.AddressServed && len(reasons) == len(e.Nodes)-1:
			e.find(mgmt.Warning, "address-alone", at,
				"No other node could take the floating address "+ip+" from "+a.Node+" ("+some(reasons)+").", look)
		}
	}
}
