package mgmt

import (
	"net/netip"
	"time"
)

// NFSPort is where clients expect NFS. The programs that go with it are served there too.
const NFSPort = 2049

// What a daemon and its node's NFS server say to each other (docs/manual/nfs.md).
var (
	// AskServe tells the NFS server which addresses it has. The daemon repeats it twice a second.
	AskServe = Method[ServeAsk, *ServeReply]{"serve", Root}
	// AskNFSStatus asks the NFS server what it is doing.
	AskNFSStatus = Method[None, *NFSStatus]{"nfs status", Root}
	// NFSMonitor adds a host to those of a Tenure, or removes it. It returns when the change is durable, and is refused
	// if the tenure has ended.
	NFSMonitor = Method[MonitorReq, None]{"nfs monitor", Root}
	// MemberNFS asks a node about its NFS server.
	MemberNFS = Method[None, *ProcessState]{"peer nfs", Members}
)

// A Tenure is a node's time as the server of a floating address, or that of its own addresses, which never ends.
type Tenure struct {
	ID          string     `json:"id"`          // the floating address's, or the node's UUID
	IP          netip.Addr `json:"ip,omitzero"` // zero for the node's own addresses
	Incarnation uint64     `json:"incarnation"` // higher for a later tenure with this ID, and never 0
	Hosts       []LockHost `json:"hosts,omitzero"`
	// Prompt: the last tenure has ended so recently that the bricks still keep its locks.
	Prompt bool `json:"prompt,omitempty"`
}

// A LockHost is an NFS client that may hold locks, and so has to be told when its server restarts.
type LockHost struct {
	Client netip.Addr `json:"client"`
	Server netip.Addr `json:"server"` // the address by which it knows the server
}

// ServeAsk lists a node's tenures. The NFS server ends all others.
type ServeAsk struct {
	Tenures []Tenure `json:"tenures"`
	// For is after how long the tenures at floating addresses end, unless they are listed again.
	For time.Duration `json:"for"`
	// Floating has all such addresses of the pool, so that none is taken for one of the node's own.
	Floating []netip.Addr `json:"floating,omitempty"`
}

// ServeReply has the clients' ends of the TCP connections to floating addresses, sorted, by Tenure.ID. It includes the
// tenures that have just been ended.
type ServeReply struct {
	Connections map[string][]netip.AddrPort `json:"connections,omitempty"`
	// Waited says when a call has last waited for the bricks of an export, by its name.
	Waited map[string]time.Time `json:"waited,omitempty"`
}

// MonitorReq changes the Hosts of a Tenure.
type MonitorReq struct {
	ID          string   `json:"id"`
	Incarnation uint64   `json:"incarnation"`
	Host        LockHost `json:"host"`
	On          bool     `json:"on,omitempty"`
}

// NFSStatus describes a node's NFS server.
type NFSStatus struct {
	Clients []NFSClient       `json:"clients"`
	Calls   map[string]uint64 `json:"calls"` // since the process began, by the name of the procedure
}

// An NFSClient is a machine that uses one export at one address.
type NFSClient struct {
	LockHost
	Export  string `json:"export"`  // such as "vol" or "snaps/monday/vol"
	Read    uint64 `json:"read"`    // bytes of files, over its present connections
	Written uint64 `json:"written"` // likewise
	Locks   int    `json:"locks"`   // ranges that it holds
}
