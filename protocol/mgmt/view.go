package mgmt

// What a brick is asked about its memory. Mounts answer AskDump as well.
var (
	AskView = Method[ViewAsk, *BrickView]{"view", Root}
	AskDump = Method[DumpAsk, *DumpReport]{"statedump", Root}
)

// Kinds of ViewAsk.
const (
	ViewMem      = "mem"
	ViewInode    = "inode"
	ViewFD       = "fd"
	ViewCallpool = "callpool"
)

// ViewAsk asks what is in a brick's memory.
type ViewAsk struct {
	Kind string `json:"kind"`
}

// BrickView is what is in a brick's memory: the part that was asked for.
type BrickView struct {
	Memory *Memory      `json:"memory,omitempty"`
	Inodes *Inodes      `json:"inodes,omitempty"`
	Conns  []Connection `json:"connections,omitempty"` // of fd and callpool
}

// Memory of a process, in bytes.
type Memory struct {
	Resident uint64 `json:"resident"`
	Reserved uint64 `json:"reserved"` // by the Go runtime, from the system
	Heap     uint64 `json:"heap"`     // in use
	Idle     uint64 `json:"idle"`     // of the heap, not in use
	Released uint64 `json:"released"` // given back to the system
	Stacks   uint64 `json:"stacks"`
	Objects  uint64 `json:"objects"` // how many are in the heap
	Spans    uint64 `json:"spans"`   // bytes in the runtime's own tables
	Routines int    `json:"goroutines"`
}

// Inodes that a brick knows.
type Inodes struct {
	Limit  int         `json:"limit"`  // of those that are only remembered
	Active int         `json:"active"` // in use
	LRU    int         `json:"lru"`    // remembered
	List   []InodeInfo `json:"list"`   // of the active ones, the first hundred
}

// InodeInfo describes an inode in use.
type InodeInfo struct {
	GFID string `json:"gfid"`
	Refs int    `json:"refs"`
	Open int    `json:"open"`
	Type string `json:"type"` // D, R, L, ...: one letter
}

// Connection is what one client has open and is waiting for.
type Connection struct {
	ClientInfo
	Handles int    `json:"handles"` // how many files are open
	FDs     []FD   `json:"fds,omitempty"`
	Calls   []Call `json:"calls,omitempty"`
}

// FD is an open file or directory.
type FD struct {
	GFID  string `json:"gfid"`
	Path  string `json:"path,omitempty"`
	Flags uint32 `json:"flags"`
	PID   uint32 `json:"pid"` // of the program that opened it
	Refs  int    `json:"refs"`
}

// Call is a fop that has not been answered.
type Call struct {
	UID     uint32  `json:"uid"`
	GID     uint32  `json:"gid"`
	PID     uint32  `json:"pid"`
	Unique  uint64  `json:"unique"`
	Fop     string  `json:"fop"`
	Seconds float64 `json:"seconds"` // since when
	Waiting bool    `json:"waiting,omitempty"`
}

// DumpAsk asks a process to write its state to a file. No parts: all.
type DumpAsk struct {
	Parts []string `json:"parts,omitempty"` // mem, iobuf, callpool, priv, fd, inode, history
}

// DumpReport names the file.
type DumpReport struct {
	File string `json:"file"`
}
