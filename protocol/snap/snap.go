// Package snap declares what daemons ask of brick processes about snapshots. The commands that people use are in
// package mgmt, over whose connections these requests travel too.
package snap

import (
	"bytes"
	"context"
	"encoding/gob"
	"encoding/json"
	"time"

	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/fop"
)

// Binary wraps a message that may contain file names. JSON would mangle those that are not UTF-8, so the message is
// encoded with gob. Only root and the daemons of the pool can send one, and a frame bounds its size.
type Binary[T any] struct{ Value T }

// MarshalJSON implements json.Marshaler.
func (b Binary[T]) MarshalJSON() ([]byte, error) {
	var buf bytes.Buffer
	if err := gob.NewEncoder(&buf).Encode(b); err != nil {
		return nil, err
	}
	return json.Marshal(buf.Bytes())
}

// UnmarshalJSON implements json.Unmarshaler.
func (b *Binary[T]) UnmarshalJSON(text []byte) error {
	var raw []byte
	if err := json.Unmarshal(text, &raw); err != nil {
		return err
	}
	return gob.NewDecoder(bytes.NewReader(raw)).Decode(b)
}

// A Method is a request to a brick.
type Method[Q, R any] struct {
	mgmt.Method[Binary[Q], Binary[R]]
	Limit time.Duration // how long the brick may take
}

func method[Q, R any](name string, limit time.Duration) Method[Q, R] {
	return Method[Q, R]{mgmt.Method[Binary[Q], Binary[R]]{Name: "snapshot " + name, For: mgmt.Root}, limit}
}

// Answer adds the method to a brick's routes.
func (m Method[Q, R]) Answer(routes mgmt.Routes, answer func(context.Context, *Q) (R, error)) {
	m.Handle(routes, func(ctx context.Context, q *Binary[Q]) (Binary[R], error) {
		r, err := answer(ctx, &q.Value)
		return Binary[R]{r}, err
	})
}

// Ask calls the method on a brick's admin socket.
func (m Method[Q, R]) Ask(ctx context.Context, c *mgmt.Client, q Q) (R, error) {
	r, err := m.Call(ctx, c, &Binary[Q]{q})
	return r.Value, err
}

const (
	// Patience is how long a brick waits for the changes in flight, first in the mounts and then in itself.
	Patience = 2 * time.Second
	// HoldTime is when mounts and bricks resume by themselves.
	HoldTime = timeouts.SnapshotHold

	brief, long = Patience + time.Second, time.Hour
)

// The steps of taking a snapshot, in order. Each is completed on all bricks before the next begins.
var (
	// Survey returns the IDs of the bricks that this one blames.
	Survey = method[Step, []string]("survey", long)
	// Blames is Survey for each inode. It is needed only if too few bricks of a set are blamed for nothing.
	Blames = method[Step, BlameList]("blames", brief)
	// Gather has mounts send their buffered changes, and stop buffering. It returns true if one that may be alive has
	// not sent them.
	Gather = method[Step, bool]("gather", 30*time.Second)
	// Pause has mounts finish their changes in flight, and hold back new ones. It returns true if one is
	// unresponsive.
	Pause = method[Step, bool]("pause", brief)
	// Freeze stops all changes on the brick.
	Freeze = method[Step, Frozen]("freeze", brief)
	// Resume takes the snapshot if Step.Keep is set, and undoes the three steps above in any case. It fails if the
	// brick has not stayed frozen.
	Resume = method[Step, mgmt.None]("resume", HoldTime)
	// Sync makes a snapshot durable that this very process has taken or imported.
	Sync = method[Step, Status]("sync", long)
)

// Step names the snapshot that a step is for.
type Step struct {
	ID   fop.SnapshotID
	Keep bool
	// Split are the inodes of which too few bricks have a good copy. The snapshot keeps their blame.
	Split []fop.GFID
}

// MostBlames bounds a BlameList.
const MostBlames = 1000

// A BlameList has the IDs of the bricks that each inode blames. It is empty if More than MostBlames need healing.
type BlameList struct {
	Inodes map[fop.GFID][]string
	Dirs   []fop.GFID // those of them that are directories
	More   bool
}

// Frozen describes a frozen brick.
type Frozen struct {
	Blamed []string // as for Survey
	Epochs map[fop.Epoch]Epoch
}

// Epoch summarizes a fop.EpochState.
type Epoch struct {
	Phase      fop.EpochPhase
	Self       uint32
	Done       uint64
	Operations map[uint64]Operation // by their numbers
}

// Operation summarizes a fop.Record.
type Operation struct {
	Targets  uint32
	Progress fop.Progress
}

// The questions about a brick's snapshots. Those that return lists do so in pages, of which the last one is empty.
var (
	// GetStatus is answered from memory.
	GetStatus = method[Step, Status]("status", brief)
	// Measure also fills in the usage of one snapshot.
	Measure = method[Step, Status]("measure", long)
	// Changes lists the inodes that may differ between From and To, beginning after Inode. Without From, all do.
	Changes = method[Query, []fop.GFID]("changes", long)
	// Names lists directory Inode as of From, beginning after the name After. With To, it lists the changed names.
	Names = method[Query, []fop.Binding]("names", long)
	// Compare describes Inodes, or as many of them as fit. Without To it fills in only Old.
	Compare = method[Query, []Difference]("compare", long)
	// Locate returns the path of a Stream of Inode; see snapshot.Store.Locate.
	Locate = method[Query, string]("locate", long)
	// Checksums returns those of a Span of blocks in the first Length bytes of Inode; see snapshot.Store.Checksums.
	Checksums = method[Query, []uint32]("checksums", long)
	// Read returns a Span of at most MostRead bytes of Inode, or of a Version of its fragment.
	Read = method[Query, []byte]("read", long)
	// Import adds to a snapshot that is being rebuilt, or begins that if it has no inodes.
	Import = method[Imports, mgmt.None]("import", long)
	// ListCorrupt returns the old versions in which the brick has found rot, all in one page.
	ListCorrupt = method[Step, []Corrupt]("corrupt", brief)
	// Repair offers data for a corrupt block, which the brick accepts only if it matches the checksum.
	Repair = method[Block, mgmt.None]("repair", long)
)

// MostRead bounds a Read, in bytes.
const MostRead = 1 << 20

// Status describes a brick's snapshots.
type Status struct {
	PID           int
	Has, Serves   []fop.SnapshotID
	Mounted       []fop.SnapshotID // those that have clients
	Copies        bool             // its filesystem has no reflinks
	Inodes, Bytes uint64           // see snapshot.Store.Usage
	DiskSize      uint64           // in bytes
	DiskFree      uint64
	Paths         map[fop.GFID]string // from Sync: of those in Step.Split that the brick has, escaped for display
}

// A Query has the parameters of the questions.
type Query struct {
	From, To fop.SnapshotID
	Inode    fop.GFID
	Inodes   []fop.GFID
	After    string
	Stream   fop.Stream
	Span     fop.Span
	Length   int64
	Version  *fop.Version
}

// An Inode is one brick's copy of an inode in a snapshot.
type Inode struct {
	fop.InodeState
	Versions []fop.Version // of a fragment, oldest first
}

// A Difference compares an inode in two snapshots.
type Difference struct {
	Old, New Inode
	// Ranges cover the bytes of the file or fragment that differ, and those that a redo log overrides in either
	// snapshot. They may reach beyond the end.
	Ranges []fop.Span
}

// Imports are inodes of snapshot ID, relative to the brick's next newer snapshot.
type Imports struct {
	ID, Next fop.SnapshotID
	Inodes   []fop.Import
	Split    []fop.GFID // as in Step, in the request without Inodes that begins the import
}

// Corrupt has the byte ranges of a file or fragment in snapshot ID that fail their checksums.
type Corrupt struct {
	ID     fop.SnapshotID
	Inode  fop.GFID
	Ranges []fop.Span
}

// A Block is up to fop.ChecksumBlock bytes of a file or fragment in snapshot ID, at byte offset Off.
type Block struct {
	ID    fop.SnapshotID
	Inode fop.GFID
	Off   int64
	Data  []byte
}

// A Task is work on a brick that is not running. A child.BrickTask reads one from standard input, and stops when that
// is closed. It prints a Progress now and then. Both are JSON.
type Task struct {
	Kind    TaskKind
	Volfile string         // of the brick
	ID      fop.SnapshotID // the state that it is to have; 0 empties it
	Blame   []string       // the IDs of the bricks of its set that start out empty
	// Undo, if not 0, is the ID under which a Restore first keeps the brick's present state.
	Undo fop.SnapshotID
	// Force tells a CheckRestore that the restore will not keep the present state.
	Force bool
	// A clone reads from the brick with SourceVolfile, through Socket if that brick is running.
	SourceVolfile, Socket string
}

// A TaskKind says what a Task does.
type TaskKind string

// The kinds of tasks.
const (
	Clone        TaskKind = "clone"
	CheckRestore TaskKind = "check"
	Restore      TaskKind = "restore"
	// CancelRestore goes back to the state Undo, unless the Restore never began.
	CancelRestore TaskKind = "cancel"
	// Receive reads each Chunk of a move from the rest of standard input, and prints each Receipt instead of progress.
	Receive TaskKind = "receive"
)

// CloningMarker exists in a brick's .glusterfs while a Clone fills it, and from a Receive until the brick first serves.
const CloningMarker = "gofs-cloning"

// Progress counts what a Clone has done since its last report.
type Progress struct{ Files, Bytes uint64 }
