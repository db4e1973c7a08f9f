package mgmt

import "encoding/json"

// What gofs adopt asks of the processes on its own node.
var (
	// PoolConfiguration returns the daemon's up-to-date store.State.
	PoolConfiguration = Method[None, json.RawMessage]{"pool configuration", Root}
	// PoolHandover sets the pool's stage to the Handover with this name.
	PoolHandover = Method[NameReq, None]{"adopt", Root}
	// AskHandover asks a gateway about its clients. A name other than "" first sets that gateway's stage.
	AskHandover = Method[NameReq, *GatewayClients]{"handover", Root}
)

// Handover is how far a pool is on its way from GlusterFS or back. Package server/adopt explains the order.
type Handover string

// The stages of a pool. Bricks run only in InService and Paused, and gateways hold file operations in all but
// InService.
const (
	InService Handover = ""
	// Gathering also holds the handshakes, so that clients go on using GlusterFS's bricks.
	Gathering Handover = "gathering"
	// Draining lets the clients finish with GlusterFS's bricks.
	Draining Handover = "draining"
	Paused   Handover = "paused"
	Leaving  Handover = "leaving"
)

// The stages of a gateway that has outlived its daemon, once GlusterFS is serving again.
const (
	// Redirecting disconnects the clients from their source of volfiles, so that they ask glusterd.
	Redirecting Handover = "redirecting"
	// Dismissing fails all file operations with EINTR, without having performed them.
	Dismissing Handover = "dismissing"
)

// RunsBricks reports whether gofs may touch the bricks in this stage.
func (h Handover) RunsBricks() bool { return h == InService || h == Paused }

// GatewayClients is a gateway's answer to AskHandover.
type GatewayClients struct {
	Stage   Handover        `json:"stage"`
	Busy    int             `json:"busy"` // operations in progress, apart from those that wait for a lock
	Clients []GlusterClient `json:"clients"`
	// Expecting says that more may come, since the gateway has named itself in volfiles until a moment ago.
	Expecting bool `json:"expecting,omitempty"`
}

// A GlusterClient is a connection of one of GlusterFS's clients.
type GlusterClient struct {
	ID     string `json:"id"` // the process-uuid of its handshake
	Volume string `json:"volume"`
	Locks  bool   `json:"locks,omitempty"` // it may hold POSIX locks
	// Moved says that another session has taken over. The client stays connected until its next call.
	Moved bool `json:"moved,omitempty"`
	Local bool `json:"local,omitempty"` // it runs on the gateway's machine
	// Unprivileged says that it has connected from a port that any user could have.
	Unprivileged bool `json:"unprivileged,omitempty"`
}
