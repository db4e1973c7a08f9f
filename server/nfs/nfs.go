// Package nfs serves gofs volumes with version 3 of NFS and MOUNT (RFC 1813), over TCP. docs/nfs.md is for
// administrators.
//
// The server runs the same graph as a mount, so the bricks see one more gofs client. It finds the inode that a call's
// handle names, checks the user's rights, makes one fop or a few, and replies. All that it keeps is a cache: open files
// (files.go), listings (listing.go) and recent replies (replies.go).
//
// # Invariants
//
//  1. A handle or a directory cookie means the same on every server, and after a restart (handle.go, listing.go).
//  2. A reply to a change means that a quorum of bricks has it. Nothing is buffered here, so a server that comes back
//     has nothing with which to overwrite what its clients have written through another one.
//  3. Every change but an unstable WRITE is also durable by then.
//  4. If an unstable WRITE may have been lost, a later COMMIT has another verifier, so the client writes it again.
//  5. Every call passes xlators/permit as the user that it names, with the rights of the client's address.
//  6. A call that is retransmitted to the same process takes effect once, within the bounds of replies.go.
//  7. Whatever a client sends, it can only end its own connection, and hold up its own machine.
//
// For an example of 4, a client writes a block and gets the verifier V. All bricks lose power before they have synced
// it. The client's COMMIT pauses. When the bricks return, their crash numbers tell client/recovery of the rollback,
// which has the verifier replaced by W. The COMMIT then succeeds with W, and the client sends its block once more.
//
// A call waits through an outage for as long as that takes, or tells the client to try again later.
package nfs

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/protocol/machines"
	"github.com/gofs/gofs/protocol/strangers"
	"github.com/gofs/gofs/server/admission"
	"github.com/gofs/gofs/xlators/permit"
	"github.com/gofs/gofs/xlators/xlator"
)

const (
	// Port is where clients expect NFS. MOUNT is served there too.
	Port = 2049

	nfsProgram, mountProgram, version = 100003, 100005, 3

	// maxIO is the largest read or write, in bytes.
	maxIO = 1 << 20
	// budget is each part of the machines.Budget for large calls, and of that for large replies.
	budget = 24 * maxIO
)

// A Graph is a connection to a volume or a snapshot.
type Graph interface {
	xlator.Xlator
	// VolumeID returns the volume's UUID.
	VolumeID() string
	// Timeline returns how often the volume has been restored to a snapshot.
	Timeline() uint64
	// Squashes reports whether the bricks squash users, and so want to check each request (fop.Caller.Check).
	Squashes() bool
}

// Connect connects to an export, with recovery.NewTranslator on top of its graph. ctx bounds only the attempt.
type Connect func(ctx context.Context, export string, opts recovery.Options) (Graph, error)

// An Export is a volume or a snapshot that clients may mount.
type Export struct {
	Name    string // its path without the first slash, such as "vol" or "snaps/monday/vol"
	Rules   admission.Rules
	AnyPort bool // clients need no privileged port, so any user of an admitted machine can pose as any other

	VolumeID   string
	Timeline   uint64 // as in Graph; 0 for a snapshot
	SnapshotID string // "" for the volume itself
}

// exports are found by their id. The map is never changed.
type exports map[uint64]*Export

// A Server serves connections. It is safe for concurrent use.
type Server struct {
	connect            Connect
	log                *slog.Logger
	exports            atomic.Pointer[exports]
	strangers          strangers.Limit
	machines           machines.Table
	buffers            xlator.Pool
	incoming, outgoing *machines.Budget
	changes, writes    *replyCache // apart, so that a stream of writes does not push the others out

	mu      sync.Mutex
	volumes map[uint64]*volume // guarded by mu; by Export.id
}

// New returns a server that exports nothing yet.
func New(connect Connect, log *slog.Logger) *Server {
	s := &Server{connect: connect, log: log, volumes: map[uint64]*volume{}, changes: newReplyCache(),
		writes: newReplyCache(), incoming: machines.NewBudget(budget, budget),
		outgoing: machines.NewBudget(budget, budget)}
	s.Export(nil)
	return s
}

// Export replaces the exports. Connected clients get their new rights with their next call. Calls
// that are waiting for an export that has gone, or has other contents now, end.
func (s *Server) Export(list []Export) {
	all := exports{}
	for _, e := range list {
		all[e.id()] = &e
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.exports.Store(&all)
	for id, v := range s.volumes {
		if all[id] == nil {
			v.end()
			delete(s.volumes, id)
		}
	}
}

// Serve answers the TCP connections of l until ctx ends, and returns when all have been closed.
func (s *Server) Serve(ctx context.Context, l net.Listener) {
	s.strangers.Serve(ctx, l, s.log, func(nc net.Conn, visit *strangers.Visit) { s.serve(ctx, nc, visit) })
}

// rightsOf returns what a machine may do with an export.
func (e *Export) rightsOf(client net.Addr) (permit.Rights, error) {
	rights, err := e.Rules.Judge(admission.Client{Addr: client}, net.DefaultResolver.LookupNetIP)
	rights.Server, rights.ReadOnly = false, rights.ReadOnly || e.SnapshotID != ""
	if e.SnapshotID != "" && rights.Dirs != nil { // they may have been another tenant's then
		return permit.Rights{}, errors.New("auth.allow confines it to directories, so it has to use .snaps there")
	}
	return rights, err
}

// admit is rightsOf for one connection.
func (e *Export) admit(client net.Addr) (permit.Rights, error) {
	if tcp, ok := client.(*net.TCPAddr); !e.AnyPort && (!ok || tcp.Port >= 1024) {
		return permit.Rights{}, errors.New("its port is not privileged; mount as root with resvport, or set " +
			"nfs.ports-insecure on")
	}
	return e.rightsOf(client)
}
