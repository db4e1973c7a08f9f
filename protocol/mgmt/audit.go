package mgmt

import "time"

// The audit log: servers that joined, machines that were invited, mounted or were refused, and changes by users.
var (
	// AuditList shows what all nodes of the pool have noted, oldest first.
	AuditList = Method[None, *AuditReply]{"audit list", Root}
	// MemberAudit asks a node for what it has noted itself.
	MemberAudit = Method[None, []AuditEntry]{"peer audit", Members}
	// BrickVisit is how a brick has its daemon note that a mount was let in, or refused.
	BrickVisit = Method[Visit, None]{"brick visit", Processes}
)

// AuditMount is the event of a mount that connects with a volume. The other events are named like the methods.
const AuditMount = "mount"

// AuditEntry is one event of the audit log.
type AuditEntry struct {
	Time    time.Time `json:"time"`
	Node    string    `json:"node,omitempty"` // whose daemon noted it; not in its file
	Event   string    `json:"event"`
	From    string    `json:"from"`              // a user of that node, or an address with the client's name
	About   string    `json:"about,omitempty"`   // the volume or machine, and what was changed
	Refused string    `json:"refused,omitempty"` // why; "": it was done
}

// AuditReply is the audit log of a pool.
type AuditReply struct {
	Entries []AuditEntry `json:"entries"`
	Missing []string     `json:"missing,omitempty"` // nodes that did not answer
}

// Visit is a mount that a brick has let in, or refused.
type Visit struct {
	Volume  string `json:"volume"`
	From    string `json:"from"`
	Refused string `json:"refused,omitempty"`
}
