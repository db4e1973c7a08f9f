package mgmt

import "net/netip"

// What daemons and gateways say to each other in order to move GlusterFS's clients between servers. Package
// server/frontends/gateway explains the protocol.
var (
	// GatewayDirections asks the daemon where its gateway should send clients.
	GatewayDirections = Method[None, *Directions]{"gateway directions", Root}
	// GatewayTakeOver has all gateways yield their earlier sessions of a client.
	GatewayTakeOver = Method[SessionID, *Predecessor]{"gateway take over", Root}
	// GatewayListLocks replaces a client's LockList. It returns when that is durable, and is refused if the pool has a
	// later one.
	GatewayListLocks = Method[LockList, None]{"gateway list locks", Root}

	// MemberFind and MemberYield are AskFind and AskYield for a node's gateway.
	MemberFind  = Method[SessionID, *Found]{"peer find session", Members}
	MemberYield = Method[SessionID, *Predecessor]{"peer yield", Members}
	// MemberGateway asks a node about its gateway.
	MemberGateway = Method[None, *GatewayState]{"peer gateway", Members}
	// AskFind asks a gateway about a client's other sessions. It answers at once.
	AskFind = Method[SessionID, *Found]{"find session", Root}
	// AskYield has a gateway end its earlier session of a client. The reply has neither List nor Confirmed.
	AskYield = Method[SessionID, *Predecessor]{"yield", Root}
)

// Directions say where a gateway sends its clients. Servers are named as in 'gofs peer status', without a port.
type Directions struct {
	Self string `json:"self,omitempty"` // "" while the node is alone
	// Others are the pool's other servers, in the same order at each call.
	Others []string `json:"others,omitempty"`
	// Successors are those of them that take the clients, if this node is stopping or in maintenance.
	Successors []string     `json:"successors,omitempty"`
	Floating   []netip.Addr `json:"floating,omitempty"`
	// Fragile says that the loss of one server can cost the pool its majority, and with that its LockLists, while
	// volumes are meant to go on.
	Fragile bool `json:"fragile,omitempty"`
}

// GatewayState is the answer to MemberGateway.
type GatewayState struct {
	Accepts bool `json:"accepts"` // it is running, and its node is neither stopping nor in maintenance
	GatewayClients
}

// A SessionID names one of the sessions that a client process has with a volume, one after another.
type SessionID struct {
	Client      string `json:"client"`      // the same in all of them
	Incarnation uint64 `json:"incarnation"` // higher for a later one, and never 0
	// Machine is LockList.Machine in a GatewayTakeOver, if the client may have been cut off.
	Machine string `json:"machine,omitempty"`
}

// A LockList has the GFIDs of the files on which a client may believe that it has locks. One without any deletes it.
type LockList struct {
	Client      string   `json:"client"`      // as in SessionID
	Incarnation uint64   `json:"incarnation"` // of the session that has made it
	Serial      uint64   `json:"serial"`      // rises with each list of a session
	Machine     string   `json:"machine"`     // the client's address
	Files       []string `json:"files,omitempty"`
	AnyFile     bool     `json:"anyFile,omitempty"` // there are too many to name
	// Orphan says that the client has gone. It has probably exited, but may only be cut off.
	Orphan bool `json:"orphan,omitempty"`
}

// IsEmpty reports whether the list covers no file.
func (l *LockList) IsEmpty() bool { return len(l.Files) == 0 && !l.AnyFile }

// Found is the answer to AskFind.
type Found struct {
	Earlier    bool `json:"earlier,omitempty"`    // the gateway has an earlier session that could yield
	Superseded bool `json:"superseded,omitempty"` // it knows of a later one
}

// Predecessor is what the pool knows of a client's other sessions.
type Predecessor struct {
	// Yielded is the latest session that has been ended for the caller, or nil if none was reached.
	Yielded *YieldedSession `json:"yielded,omitempty"`
	// Superseded says that the client already has a later session than the caller's.
	Superseded bool     `json:"superseded,omitempty"`
	List       LockList `json:"list,omitzero"`
	// Confirmed says that List is up to date, which takes a majority of the pool.
	Confirmed bool `json:"confirmed,omitempty"`
}

// A YieldedSession is what a client had at the gateway that it has left. The bricks keep the locks for a while.
type YieldedSession struct {
	Incarnation uint64     `json:"incarnation"`
	Files       []OpenFile `json:"files,omitempty"`
	// Lost has the GFIDs of the files that have lost a lock or a write. With AnyLost, all may have.
	Lost    []string `json:"lost,omitempty"`
	AnyLost bool     `json:"anyLost,omitempty"`
	// Unopened are those of Lost that the client has failed to reopen, and may try again at any later switch.
	Unopened []string `json:"unopened,omitempty"`
	// Unsynced says that the client may have writes that nobody has synced, or is watching for their loss.
	Unsynced bool `json:"unsynced,omitempty"`
	// Used says that the client had begun to use the session, so that its descriptors are those of that graph.
	Used bool `json:"used,omitempty"`
}

// An OpenFile is a file or directory of a YieldedSession.
type OpenFile struct {
	GFID string `json:"gfid"`
	// Uses has the bits 1 for reading, 2 for writing and 4 for listing, of all its descriptors together.
	Uses        uint8       `json:"uses"`
	Descriptors int         `json:"descriptors"` // how many it has
	Locks       []RangeLock `json:"locks,omitempty"`
}

// A RangeLock is a POSIX lock, with the fields of a fop.LkReq.
type RangeLock struct {
	Type  uint8  `json:"type"`
	Owner uint64 `json:"owner"`
	PID   uint32 `json:"pid"`
	Start uint64 `json:"start"`
	End   uint64 `json:"end"`
}
