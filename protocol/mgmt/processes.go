package mgmt

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
)

// What the daemon asks bricks, mounts and heal daemons on their admin sockets.
var (
	AskStatus  = Method[None, *BrickStatus]{"brick status", Root}
	AskProfile = Method[ProfileAsk, *ProfileReport]{"profile", Root}
	AskTop     = Method[TopAsk, *TopReport]{"top", Root}
	AskView    = Method[ViewAsk, *BrickView]{"view", Root}
	AskClear   = Method[ClearAsk, *ClearReport]{"clear-locks", Root}
	AskBarrier = Method[BarrierAsk, None]{"barrier", Root}
	AskRotate  = Method[None, None]{"log rotate", Root}
	AskBlame   = Method[BlameAsk, *BlameReport]{"blame", Root}
	AskMissed  = Method[MissedAsk, None]{"missed all", Root}
	// AskPaths returns a path, by GFID, for each of the inodes that the brick has.
	AskPaths = Method[PathsAsk, map[string]string]{"paths", Root}
	// AskUnlinked lists the first few deleted files that a brick keeps because they are still open.
	AskUnlinked = Method[None, []UnlinkedFile]{"unlinked", Root}
	AskGraph    = Method[GraphAsk, *GraphReport]{"graph", Root}

	// Mounts are asked these two as well.
	AskDump    = Method[DumpAsk, *DumpReport]{"statedump", Root}
	AskMetrics = Method[None, *ProcessMetrics]{"metrics", Root}
)

// BrickStatus is what a brick process says of itself on its admin socket.
type BrickStatus struct {
	PID      int          `json:"pid"`
	Volume   string       `json:"volume"`
	VolumeID string       `json:"volumeID"`
	Path     string       `json:"path"`
	Port     int          `json:"port"`
	Data     string       `json:"data,omitempty"`  // Place.Socket
	Limit    uint64       `json:"limit,omitempty"` // bytes that it may store; 0: what its disk takes
	Used     uint64       `json:"used,omitempty"`  // of Limit
	Serving  bool         `json:"serving"`
	Reason   string       `json:"reason,omitempty"` // why it does not serve, or lets no clients in
	Clients  []ClientInfo `json:"clients,omitempty"`
	Traffic  Traffic      `json:"traffic,omitzero"`
	// Newest is the highest feature level that a brick's process supports.
	Newest feature.Level `json:"newest,omitempty"`
	// Unfit says what its filesystem lacked when it started, and what to do; "": nothing.
	Unfit string `json:"unfit,omitempty"`
	// Hang is the last one of its disk since the process started; nil: there has been none.
	Hang *Hang `json:"hang,omitempty"`
}

// A Hang is a time in which a brick told its clients to eject it, because its disk wrote nothing.
type Hang struct {
	Over   bool          `json:"over,omitempty"`
	Lasted time.Duration `json:"lasted"`
	Ago    time.Duration `json:"ago"` // since it was Over
}

// ClientInfo is one client connected to a brick.
type ClientInfo struct {
	Addr  string `json:"addr"`            // host:port
	Name  string `json:"name"`            // what it calls itself: fuse, ...
	Read  uint64 `json:"read"`            // bytes received from it
	Wrote uint64 `json:"wrote"`           // bytes sent to it
	Mount bool   `json:"mount,omitempty"` // it is a mount, and no healer or rebalance
	Mode  string `json:"mode,omitempty"`  // of a mount: write-back or close-waits
	// Newest is the highest feature level that it supports, and Label its mount point or the name of its program.
	Newest feature.Level `json:"newest,omitempty"`
	Label  string        `json:"label,omitempty"`
}

// SocketName is the name, in the run directory, of the daemon's socket.
const SocketName = "gofsd.socket"

// LogLevelID is the id of a volfile that holds only the value of cluster.daemon-log-level. No volume can have it.
const LogLevelID = "gofs/log-level"

// MountSocket is the name, in the run directory, of the admin socket of a mount.
func MountSocket(pid int) string { return "mount-" + strconv.Itoa(pid) + ".socket" }

// MountSockets lists the admin sockets of mounts in a run directory, with those that dead mounts have left behind.
func MountSockets(runDir string) []string {
	names, _ := fs.Glob(os.DirFS(runDir), "mount-*.socket") // the pattern is a good one
	for i, name := range names {
		names[i] = filepath.Join(runDir, name)
	}
	return names
}

// CodeNoFile is the code of an Error about a path that is not on the brick.
const CodeNoFile = 2

// BrickAsk is a question to the bricks of a volume. It holds all that is needed to ask
// on any node.
type BrickAsk struct {
	Volume string          `json:"volume"`
	Brick  string          `json:"brick,omitempty"` // host:path: only this one
	Method string          `json:"method"`          // one of the Ask constants
	Args   json.RawMessage `json:"args,omitempty"`
	Limit  time.Duration   `json:"limit,omitempty"` // for the answer, if not the usual one
}

// BrickAnswer is what one brick answered.
type BrickAnswer struct {
	Brick
	Online bool            `json:"online"`
	Silent bool            `json:"silent,omitempty"` // not online: its process runs, and did not answer in time
	Code   int             `json:"code,omitempty"`   // of Error, as Error.Code
	Error  string          `json:"error,omitempty"`  // why there is no Body
	Body   json.RawMessage `json:"body,omitempty"`
}

// Question makes a question to the bricks of a volume, or to the one called brick ("host:path").
func (m Method[Q, R]) Question(volume, brick string, q *Q) *BrickAsk {
	args, err := json.Marshal(q)
	if err != nil {
		panic(err) // questions are plain values
	}
	return &BrickAsk{Volume: volume, Brick: brick, Method: m.Name, Args: args}
}

// Read reads what a brick answered to a Question.
func (m Method[Q, R]) Read(a *BrickAnswer) (R, error) {
	var r, none R
	if a.Error != "" {
		return none, &Error{Code: a.Code, Message: a.Error}
	}
	if err := json.Unmarshal(a.Body, &r); err != nil {
		return none, fmt.Errorf("cannot decode the reply from brick %s: %w", a.Name(), err)
	}
	return r, nil
}

// Name is the brick as users write it.
func (b *Brick) Name() string { return b.Host + ":" + b.Path }

// ProfileAsk asks for a brick's counters, or clears them.
type ProfileAsk struct {
	Clear bool `json:"clear,omitempty"`
	Peek  bool `json:"peek,omitempty"` // the interval goes on
}

// ProfileReport is what a brick has done.
type ProfileReport struct {
	Cumulative *Profile `json:"cumulative,omitempty"`
	Interval   *Profile `json:"interval,omitempty"`
	Number     int      `json:"number"` // of the interval
	Cleared    bool     `json:"cleared,omitempty"`
}

// Profile is what was done in some time.
type Profile struct {
	Seconds float64      `json:"seconds"`
	Read    uint64       `json:"read"`    // bytes
	Written uint64       `json:"written"` // bytes
	Blocks  []BlockCount `json:"blocks"`  // by size: all there are, ascending
	Fops    []FopTimes   `json:"fops"`    // those that were done
}

// BlockCount counts the reads and writes of at least Size and less than 2*Size bytes.
type BlockCount struct {
	Size   uint64 `json:"size"`
	Reads  uint64 `json:"reads"`
	Writes uint64 `json:"writes"`
}

// FopTimes is how often and how long a fop was done. Times are nanoseconds.
type FopTimes struct {
	Name  string  `json:"name"`
	Count uint64  `json:"count"`
	Avg   float64 `json:"avg"`
	Min   float64 `json:"min"`
	Max   float64 `json:"max"`
}

// What files can be ranked by.
const (
	TopOpen      = "open"
	TopRead      = "read"
	TopWrite     = "write"
	TopOpendir   = "opendir"
	TopReaddir   = "readdir"
	TopReadPerf  = "read-perf"
	TopWritePerf = "write-perf"
	TopClear     = "clear"
)

// TopAsk asks for the files that lead in Kind. With BlockSize and Count the disk's
// throughput is measured first.
type TopAsk struct {
	Kind      string `json:"kind"`
	List      int    `json:"list"`                // how many files at most
	BlockSize int64  `json:"blockSize,omitempty"` // bytes
	Count     int64  `json:"count,omitempty"`     // blocks
}

// TopReport is a ranking.
type TopReport struct {
	Files []TopFile `json:"files"`
	// Of open: how many files are open, were at most, and when that was.
	Open     int64      `json:"open,omitempty"`
	MostOpen int64      `json:"mostOpen,omitempty"`
	MostAt   *time.Time `json:"mostAt,omitempty"`
	// Of a measurement.
	Throughput *Throughput `json:"throughput,omitempty"`
	Cleared    bool        `json:"cleared,omitempty"`
}

// Throughput of a brick's disk.
type Throughput struct {
	MBps    float64 `json:"mbps"` // 10^6 bytes per second
	Seconds float64 `json:"seconds"`
}

// TopFile is a file in a ranking.
type TopFile struct {
	Name  string     `json:"name"`         // its path from the volume's root, or <gfid:...>
	Value uint64     `json:"value"`        // how often; of the perf kinds 10^6 bytes per second
	At    *time.Time `json:"at,omitempty"` // of the perf kinds
}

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

// ClearAsk says which locks are to be cleared.
type ClearAsk struct {
	Path    string `json:"path"`
	Granted bool   `json:"granted,omitempty"`
	Blocked bool   `json:"blocked,omitempty"`
	Kind    string `json:"kind"` // inode, entry, posix
	Ranged  bool   `json:"ranged,omitempty"`
	Start   int64  `json:"start,omitempty"`
	Len     int64  `json:"len,omitempty"` // 0: to the end
	Named   bool   `json:"named,omitempty"`
	Name    string `json:"basename,omitempty"`
}

// ClearReport tells how many were.
type ClearReport struct {
	Xlator  string `json:"xlator"`
	Granted int    `json:"granted"`
	Blocked int    `json:"blocked"`
}

// BarrierAsk raises or lowers the barrier.
type BarrierAsk struct {
	Up      bool    `json:"up"`
	Seconds float64 `json:"seconds,omitempty"` // at most; 0 is the default
}

// ProcessMetrics are the counters of a brick or mount.
type ProcessMetrics struct {
	PID       int         `json:"pid"`
	Volume    string      `json:"volume"`
	Brick     string      `json:"brick,omitempty"` // path
	Mount     string      `json:"mount,omitempty"` // directory
	Serving   bool        `json:"serving"`
	Started   time.Time   `json:"started"`
	Read      uint64      `json:"read"`    // bytes, by programs
	Written   uint64      `json:"written"` // bytes, by programs
	Open      int64       `json:"open"`    // files
	Fops      []FopMetric `json:"fops"`
	Clients   int         `json:"clients"`
	Received  uint64      `json:"received"` // bytes, from the clients connected now
	Sent      uint64      `json:"sent"`     // bytes, to them
	InFlight  int         `json:"inFlight"` // calls
	Locks     int         `json:"locks"`    // granted
	LocksWait int         `json:"locksWait"`
	Relay     RelayCounts `json:"relay,omitzero"`
	Memory    Memory      `json:"memory"`
	CPU       float64     `json:"cpu"` // seconds

	ByClient []ClientCounts `json:"byClient,omitempty"` // of a brick
}

// RelayCounts say how much a brick has taken part in relayed writes since it started.
type RelayCounts struct {
	Received uint64 `json:"received"` // bytes, from other bricks
	Sent     uint64 `json:"sent"`     // bytes, to them
	Missed   uint64 `json:"missed"`   // writes whose data did not arrive, so that the client sent it
	Corrupt  uint64 `json:"corrupt"`  // writes for which wrong data arrived, likewise
}

// FopMetric is a fop's latencies since the process began.
type FopMetric struct {
	Name    string  `json:"name"`
	Count   uint64  `json:"count"`
	Errors  uint64  `json:"errors"`
	Seconds float64 `json:"seconds"` // sum
	// Buckets[i] counts those that took less than 2^i microseconds, and not less than 2^(i-1); the last one all longer
	// ones.
	Buckets []uint64 `json:"buckets"`
}

// BlameAsk asks a brick of which inodes it knows that one of the bricks has missed changes.
type BlameAsk struct {
	Bricks []string `json:"bricks"` // their IDs
	// Sample, if not 0, is how many entries of an index are looked at.
	Sample int `json:"sample,omitempty"`
	// Any says that one inode is enough of an answer.
	Any bool `json:"any,omitempty"`
	// OnlyProbe asks for an empty report, once the brick's disk has passed a health check.
	OnlyProbe bool `json:"onlyProbe,omitempty"`
}

// BlameReport lists these inodes.
type BlameReport struct {
	Inodes []Blame `json:"inodes"`
	// More tells that there are further ones.
	More bool `json:"more,omitempty"`
	// Unfilled are those of the bricks whose copy of some directory has yet to be filled, as during a rebuild. They may
	// lack files that Inodes does not list.
	Unfilled []string `json:"unfilled,omitempty"`
	// Corrupt are the GFIDs of the brick's own copies that wait for another brick to repair some of their blocks.
	Corrupt []string `json:"corrupt,omitempty"`
	// Lost says that it has corrupt blocks which no brick of the set can repair.
	Lost bool `json:"lost,omitempty"`
}

// Blame is an inode, and which of the bricks that BlameAsk names have missed changes of it.
type Blame struct {
	GFID   string   `json:"gfid"`
	Bricks []string `json:"bricks"`
}

// MissedAsk tells a brick that another brick of its set has nothing of the volume. The brick records that on its disk.
type MissedAsk struct {
	Brick string `json:"brick"` // its ID
}

// PathsAsk asks a brick where inodes are.
type PathsAsk struct {
	GFIDs []string `json:"gfids"`
}

// GraphAsk asks which clients have a graph from before a change of the volume's bricks.
type GraphAsk struct {
	Graph uint64 `json:"graph"`
	// Drop has the brick end the connections of the clients that it reports.
	Drop bool `json:"drop,omitempty"`
}

// GraphReport says what a brick knows of a change of the volume's bricks.
type GraphReport struct {
	Graph uint64   `json:"graph"`           // of the newest change that it knows of
	Older []string `json:"older,omitempty"` // clients whose graph is older than GraphAsk.Graph
}

// UnlinkedFile is a deleted file that is still open.
type UnlinkedFile struct {
	Path string `json:"path"` // its last name, escaped for display, or <gfid:...> if that is not known
	// Clients have it open, and are named by host and process. There are none while the holder is disconnected.
	Clients []string `json:"clients,omitempty"`
}
