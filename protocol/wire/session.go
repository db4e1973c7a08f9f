package wire

import (
	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/xlators/xlator"
)

// Hello is how a client introduces itself.
type Hello struct {
	Version    uint32 // of this protocol
	Volume     string // "": any
	Brick      string // path of the brick; "": any
	ClientID   []byte // 16 random bytes per client process
	ClientName string // for people: host, pid, volume
	Graph      uint64 // which changes of the volume's bricks its graph contains
	Confirms   bool   // it looks after bricks that lost power, and is let in before clients are
	// Grace is for how many seconds its open files and its programs' locks outlive a lost connection. The next
	// connection with this ClientID can reclaim them.
	Grace uint32
	Mount uint64 // see fop.Caller.Mount
	// Incarnation, if not 0, says that servers of the pool are this Mount one after another, and numbers their tenures.
	// A brick cuts off the earlier ones (protocol/server/incarnations.go).
	Incarnation uint64
	// Snapshot, if not 0, asks for that snapshot instead of the live brick.
	Snapshot uint64
	Timeline uint64 // how often the volume has been restored to a snapshot
	// FencingToken, if not 0, marks a worker of geo-replication. On a server of the pool, it is exempt from squashing
	// and from features.read-only. A live brick serves only the workers with the highest fencing token that it has
	// heard of.
	FencingToken uint64
	// Peer marks another brick of the replica set. It may send only FetchReq, and nobody else may.
	Peer bool
	// Host and Label are for gofs top: the client's hostname, and its mount point or else the name of its program.
	Host, Label string
	// Level is the feature level of the client's volfile, and Newest the highest that the client supports.
	Level, Newest feature.Level
}

// IsFencedBy reports whether the client could write, and has a lower fencing token.
func (h *Hello) IsFencedBy(token uint64) bool {
	return h.Snapshot == 0 && h.FencingToken != 0 && h.FencingToken < token
}

// HelloReply is the answer; the frame's errno says whether the client was let in.
type HelloReply struct {
	Version uint32
	Reason  string
	// Crash is a random number if the brick has started after a power failure, and otherwise 0. Like NFS's write
	// verifier, it tells a client that reconnects that unsynced changes may be gone.
	Crash uint64
}

// Status is what a mount reports about itself, in a Ping frame, when it connects and whenever that changes.
type Status struct {
	Mode Mode
	// Paused is the Callback of the xlator.Pause event that the mount has obeyed. The report then has no Mode.
	Paused uint64
	// Leaving says that the process is about to leave the mount to its successor, and asks for the longest grace
	// period. The report then has no Mode.
	Leaving bool
}

// Mode says whether a mount's close and namespace operations wait for the bricks. Zero means that it is not known.
type Mode uint32

// The modes of a mount.
const (
	WriteBack Mode = iota + 1
	CloseWaits
)

// String returns the mode as volume status shows it, or "" if it is not known.
func (m Mode) String() string {
	switch m {
	case WriteBack:
		return "write-back"
	case CloseWaits:
		return "close-waits"
	}
	return ""
}

// Hellos, HelloReplies, Statuses and Events are the messages that are not fops.
var (
	Hellos       = Codec[Hello]{hello}
	HelloReplies = Codec[HelloReply]{helloReply}
	Statuses     = Codec[Status]{status}
	Events       = Codec[xlator.Event]{event}
)

func hello(m *message, h *Hello) {
	number(m, 1, &h.Version)
	m.text(2, &h.Volume)
	m.text(3, &h.Brick)
	m.bytes(4, &h.ClientID)
	m.text(5, &h.ClientName)
	number(m, 10, &h.Graph) // 6 to 9 are unused
	m.flag(11, &h.Confirms)
	number(m, 12, &h.Grace)
	number(m, 13, &h.Mount)
	number(m, 14, &h.Snapshot)
	number(m, 15, &h.Timeline)
	number(m, 16, &h.FencingToken)
	m.flag(17, &h.Peer)
	m.text(18, &h.Host)
	m.text(19, &h.Label)
	number(m, 20, &h.Level)
	number(m, 21, &h.Newest)
	number(m, 22, &h.Incarnation)
}

func helloReply(m *message, h *HelloReply) {
	number(m, 1, &h.Version)
	m.text(3, &h.Reason)
	number(m, 10, &h.Crash)
}

func status(m *message, s *Status) {
	number(m, 1, &s.Mode)
	number(m, 2, &s.Paused)
	m.flag(3, &s.Leaving)
}

func event(m *message, e *xlator.Event) {
	number(m, 1, &e.Kind)
	m.gfid(2, &e.GFID)
	m.text(3, &e.Domain)
	m.flag(4, &e.Entry)
	m.text(5, &e.Name)
	m.text(6, &e.Reason)
	number(m, 7, &e.Callback)
	m.flag(8, &e.Join)
	m.flag(9, &e.Shared)
	m.flag(10, &e.Excused)
}
