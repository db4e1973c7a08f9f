// Package geo declares the messages of geo-replication, which server/workers/georep and server/mgmt/sessions explain.
// The commands that people use are in package mgmt.
//
// A connection between two sites begins with mgmt.KindGeo and the fingerprint of the session key that the caller
// expects. The daemon answers with one byte, which is 1 if it has that key, and both sides then prove their session
// keys with TLS. Inside comes either mgmt.KindMgmt, for the methods of this file, or mgmt.KindData and a Ticket, for
// the requests of stream.go. Neither site trusts what the other sends.
package geo

import (
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/xlators/fop"
)

// Version changes whenever the messages between sites do. It is independent of the versions within a pool, so that
// sites can be upgraded one after the other.
const Version = 1

// What one site asks another. Only a connection for one session has these routes.
var (
	// Pair uses an invitation.
	Pair = mgmt.Method[PairReq, Site]{Name: "geo-replication pair", For: mgmt.Anyone}
	// Hello exchanges the states of the two ends.
	Hello = mgmt.Method[Site, Site]{Name: "geo-replication hello", For: mgmt.Anyone}
	// Begin starts an attempt at a round, and ends all earlier attempts. It returns the attempt's fencing token.
	Begin = mgmt.Method[BeginReq, uint64]{Name: "geo-replication begin", For: mgmt.Anyone}
	// Commit has the secondary take the snapshot that completes a round.
	Commit = mgmt.Method[CommitReq, mgmt.None]{Name: "geo-replication commit", For: mgmt.Anyone}
)

// A Site is what one end of a session says about itself.
type Site struct {
	Version          int
	Session          string // UUID
	Volume, VolumeID string
	Hosts            []string
	Primary          bool
	Rounds           []string // those of which it has a snapshot
	// Last is the round that a secondary has completed last, and Receiving one that it has begun since.
	Last      string
	Receiving BeginReq
}

// PairReq is the request of Pair.
type PairReq struct {
	Site
	Secret string
	Wanted string // the name of the secondary
}

// BeginReq names a round by its UUID, and the one that it is relative to. Without a Base, everything is compared.
type BeginReq struct{ Round, Base string }

// CommitReq is the request of Commit. Without a FencingToken, it only says that the last round was still current at
// Time.
type CommitReq struct {
	Round        string
	FencingToken uint64    `json:"Epoch"`
	Time         time.Time // when the primary had this state
	Hold         string    // an earlier round that is being verified
}

// A Ticket says what a stream is for: an attempt at a round or, without an Epoch, verifying a complete one. It is
// sent in big-endian binary form.
type Ticket struct {
	Round fop.GFID
	Epoch uint64 // the fencing token; gob sends a field's name, so this one cannot change
}

// What a worker asks the daemon that has started it, on file descriptor 3. Descriptor 4 leads to the
// worker of the other site.
var (
	GetTask = method[mgmt.None, Task]("task")
	// Directories lists those whose entries may have changed, beginning after Inode.
	Directories = method[snap.Query, Page]("directories")
	// Names lists the entries of directory Inode that may have changed, beginning after After. The last page is empty.
	Names = method[snap.Query, []string]("names")
	// Inodes lists those whose data or attributes may have changed, beginning after Inode.
	Inodes = method[snap.Query, Page]("inodes")
	// Spread has other workers send some of the files, and waits for them.
	Spread = method[[]Copy, mgmt.None]("spread")
	// Report is called every second, and at the end.
	Report = method[Progress, mgmt.None]("report")
)

func method[Q, R any](name string) snap.Method[Q, R] {
	return snap.Method[Q, R]{Method: mgmt.Method[snap.Binary[Q], snap.Binary[R]]{Name: name, For: mgmt.Root}}
}

// A Mode says what a worker does.
type Mode int

// The modes of a worker.
const (
	Receive     Mode = iota // answer the requests of any of the others
	SendAll                 // compare the whole tree, and send what differs
	SendChanges             // the same for what has changed since the base
	SendFiles               // the same for the contents of Task.Files
	Verify                  // compare the whole tree, and report what differs
)

// A LocalVolume tells a worker how to reach the volume or snapshot at its own site.
type LocalVolume struct {
	Server string // the daemon's host
	Port   int    // the daemon's port
	RunDir string // the daemon's run directory
	Volume string // a volume's name, or mgmt.SnapshotVolfile of a snapshot
	Top    string // the translator at which the graph ends
	Epoch  uint64 // that of the Ticket, which the worker presents to the bricks; at least 1
}

// A Task is the work of one worker process.
type Task struct {
	Mode Mode
	Ticket
	Local   LocalVolume
	LogFile string // only from a daemon of 0.10, which names no log when it starts the worker
	Session string // UUID
	Resumed bool   // the volume has seen an interrupted attempt
	Helpers bool   // other nodes could take a share
	Files   []Copy
	Split   []fop.GFID // in split-brain in the snapshot
}

// A Page is a part of a list, in the order of the bricks' GFIDs. Next is zero on the last one.
type Page struct {
	Changes []Change
	Next    fop.GFID
}

// A Change is an inode that may differ between two snapshots. A sharded file has one for each such shard.
type Change struct {
	GFID   fop.GFID
	Shard  int64
	Ranges []fop.Span // relative to the shard; they may reach beyond its end
	Grown  fop.Span   // by which a sharded file has become longer
}

// A Copy is a file of which some ranges have to be compared and sent. They are sorted and disjoint.
type Copy struct {
	GFID   fop.GFID
	Ranges []fop.Span
}

// Size returns the length of the ranges, in bytes.
func (c *Copy) Size() (n int64) {
	for _, r := range c.Ranges {
		n += r.End - r.Off
	}
	return n
}

// MostLeftOut is how many files are named that cannot be replicated.
const MostLeftOut = 10

// Progress is what a worker has done.
type Progress struct {
	Files, Bytes uint64 // examined
	Differences  uint64
	Examples     []string // of the differences
	LeftOut      []string // up to MostLeftOut paths with what the secondary lacks of them, other than Task.Split
	Error        string
	// Diverged says that the secondary is not in the state of the base, so that only SendAll can succeed.
	Diverged bool
}

// MemberSend has a node of the primary's pool send files of a round. It returns the bytes that went over the network.
var MemberSend = mgmt.Method[snap.Binary[SendReq], uint64]{Name: "member geo-send", For: mgmt.Members}

// SendReq is the request of MemberSend.
type SendReq struct {
	Index           uint64 // of the pool's log
	Volume, Session string
	Ticket
	Part, Parts int // it gets that share of the bandwidth limit
	Files       []Copy
}
