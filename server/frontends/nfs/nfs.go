// Package nfs serves gofs volumes with version 3 of NFS and MOUNT (RFC 1813), with NLM's locks and with ACLs.
// docs/manual/nfs.md is for administrators.
//
// The server runs the same graph as a mount, so the bricks see one more gofs client. It finds the inode that a call's
// handle names, checks the user's rights, makes one fop or a few, and replies. It caches open files (files.go),
// listings (listing.go) and recent replies (replies.go). The only state that matters is locks (locks.go), which the
// bricks and the clients have too. So another process can take over at any moment (virtual.go).
//
// # Invariants
//
//  1. A handle or a directory cookie means the same on every server, and after a restart (handle.go, listing.go).
//  2. A reply to a change means that a quorum of bricks has it. Nothing is buffered here, so a server that comes back
//     has nothing with which to overwrite what its clients have written through another one.
//  3. Every change but an unstable WRITE is also durable by then.
//  4. If an unstable WRITE may have been lost, a later COMMIT has another verifier, so the client writes it again.
//  5. Every call passes xlators/permit as the user that it names, with the rights of the client's address.
//  6. A retransmitted namespace operation or truncation takes effect once, on whichever server (retransmissions.go).
//  7. Whatever a client sends, it can only end its own connection, and hold up its own machine.
//  8. Once a machine's lock is known to be lost, it cannot read or write that file in this tenure until it unlocks
//     (hosts.go, locks.go).
//
// For an example of 4, a client writes a block and gets the verifier V. All bricks lose power before they have synced
// it. The client's COMMIT pauses. When the bricks return, their crash numbers tell client/recovery of the rollback,
// which has the verifier replaced by W. The COMMIT then succeeds with W, and the client sends its block once more.
//
// A call waits through an outage for as long as that takes, or tells the client to try again later.
//
// Cookies are hashes of names, because a brick's offsets hold only for its copy of a directory. The price is a pass
// through the whole directory before the first page.
//
// To the bricks, a floating address is one mount with an incarnation (protocol/server/incarnations.go). The next node
// reclaims its clients' locks as a mount does after a lost connection. A machine whose statd is out of reach gets no
// lock, since it would lose it silently at the next restart.
package nfs

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/protocol/machines"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/strangers"
	"github.com/gofs/gofs/server/admission"
	"github.com/gofs/gofs/xlators/client/snapdir"
	"github.com/gofs/gofs/xlators/permit"
	"github.com/gofs/gofs/xlators/xlator"
)

const (
	nfsProgram, mountProgram, version = 100003, 100005, 3
	// null is the procedure of every program that does nothing.
	null = 0

	// privilegedPorts is the number of ports that only root can use.
	privilegedPorts = 1024

	// maxIO is the largest read or write, in bytes.
	maxIO = 1 << 20
	// budget is each part of the machines.Budget for large calls, and of that for large replies.
	budget = 24 * maxIO
)

// A Graph is a connection to a volume or a snapshot, such as a *volume.Volume.
type Graph interface {
	xlator.Xlator
	// VolumeID returns the volume's UUID.
	VolumeID() string
	// Timeline returns how often the volume has been restored to a snapshot.
	Timeline() uint64
	// Squashes reports whether the bricks squash users, and so want to check each request (fop.Caller.Check).
	Squashes() bool
	// Versions returns the inodes under .snaps.
	Versions() snapdir.Versions
	// AwaitBricks waits until each brick is connected or offline, or ctx ends.
	AwaitBricks(ctx context.Context)
	// EndTenure leaves the locks to the next tenure. Afterwards the graph is only closed.
	EndTenure()
}

// Config has what a Server needs from its surroundings. The functions are called concurrently.
type Config struct {
	// Connect connects to an export as the mount that belongs to a tenure, with recovery.NewTranslator on top of its
	// graph. ctx bounds only the attempt.
	Connect func(ctx context.Context, export string, tenure mgmt.Tenure, opts recovery.Options) (Graph, error)
	// Monitor is mgmt.NFSMonitor.
	Monitor func(context.Context, *mgmt.MonitorReq) error
	// Groups returns the groups of a user, or nil for an unknown one. See SystemGroups.
	Groups func(ctx context.Context, uid uint32) ([]uint32, error)
	// MapperPort is where clients' machines run rpcbind: portmap.Port, except in tests.
	MapperPort uint16
	// LongestHold replaces longestHold in tests.
	LongestHold time.Duration
	Log         *slog.Logger
}

// An Export is a volume or a snapshot that clients may mount.
type Export struct {
	Name    string // its path without the first slash, such as "vol" or "snaps/monday/vol"
	Rules   admission.Rules
	AnyPort bool // clients need no privileged port, so any user of an admitted machine can pose as any other
	// OwnGroups: a user's groups are those of Config.Groups, and not those in the call.
	OwnGroups bool

	VolumeID   string
	Timeline   uint64 // as in Graph; 0 for a snapshot
	SnapshotID string // "" for the volume itself

	id uint64 // set by Server.Export; see identify
}

// exports are found by their id. The map is never changed.
type exports map[uint64]*Export

// A Server serves connections. It is safe for concurrent use.
type Server struct {
	cfg                Config
	log                *slog.Logger
	exports            atomic.Pointer[exports]
	strangers          strangers.Limit
	machines           machines.Table
	buffers            xlator.Pool
	incoming, outgoing *machines.Budget
	changes, writes    *replyCache // apart, so that a stream of writes or locks does not push the others out
	groups             *groupCache
	offers             sync.Map       // a chan lockStatus for each GRANTED message that awaits its result, by cookie
	calls              sync.Map       // an *atomic.Uint64 for each procedure, by its name
	work               sync.WaitGroup // what outlasts a connection
	// listen serves a floating address until ctx ends, if the listeners of Serve do not include it.
	listen func(ctx context.Context, ip netip.Addr)

	mu         sync.Mutex                    // guards the rest, and much of what belongs to the virtual servers
	virtual    map[netip.Addr]*virtualServer // by mgmt.Tenure.IP
	floating   []netip.Addr                  // mgmt.ServeAsk.Floating
	waited     map[string]time.Time          // mgmt.ServeReply.Waited
	leaseEnds  time.Time
	leaseTimer *time.Timer
	closed     bool
}

// New returns a server that has no exports and no tenure yet. Close it afterwards.
func New(cfg Config) *Server {
	s := &Server{cfg: cfg, log: cfg.Log, virtual: map[netip.Addr]*virtualServer{}, changes: newReplyCache(),
		writes: newReplyCache(), groups: newGroupCache(cfg.Groups), incoming: machines.NewBudget(budget, budget),
		outgoing: machines.NewBudget(budget, budget), listen: func(context.Context, netip.Addr) {},
		waited: map[string]time.Time{}}
	s.leaseTimer = time.AfterFunc(math.MaxInt64, s.endLapsedTenures)
	s.Export(nil)
	return s
}

// Close ends all tenures, and waits for the server's goroutines. Connections end with their tenure.
func (s *Server) Close() {
	s.mu.Lock()
	s.closed = true
	s.leaseTimer.Stop()
	for _, vs := range s.virtual {
		vs.end()
	}
	s.mu.Unlock()
	s.work.Wait()
}

// Export replaces the exports. Connected clients get their new rights with their next call. Calls
// that are waiting for an export that has gone, or has other contents now, end.
func (s *Server) Export(list []Export) {
	all := exports{}
	for _, e := range list {
		e.identify()
		all[e.id] = &e
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.exports.Store(&all)
	clear(s.waited)
	for _, vs := range s.virtual {
		for id, v := range vs.volumes {
			if all[id] == nil {
				v.end()
				delete(vs.volumes, id)
			}
		}
	}
}

// Serve answers the TCP connections of l until ctx ends, and returns when all have been closed.
func (s *Server) Serve(ctx context.Context, l net.Listener) {
	s.strangers.Serve(ctx, l, s.log, func(nc net.Conn, visit *strangers.Visit) { s.serve(ctx, nc, visit) })
}

// rightsOf returns what a machine may do with an export.
func (e *Export) rightsOf(client net.Addr) (permit.Rights, error) {
	rights, err := e.Rules.FromAnyPort().Judge(admission.Client{Addr: client}, net.DefaultResolver.LookupNetIP)
	rights.Server, rights.ReadOnly = false, rights.ReadOnly || e.SnapshotID != ""
	if e.SnapshotID != "" && rights.Dirs != nil { // they may have been another tenant's then
		return permit.Rights{}, errors.New("it is confined to directories, and so may not use snapshots")
	}
	return rights, err
}

// admits reports whether a machine may use an export, which may be nil.
func (e *Export) admits(client netip.Addr) bool {
	if e == nil {
		return false
	}
	_, err := e.rightsOf(net.TCPAddrFromAddrPort(netip.AddrPortFrom(client, 0)))
	return err == nil
}

// admit is rightsOf for one connection.
func (e *Export) admit(client net.Addr) (permit.Rights, error) {
	if tcp, ok := client.(*net.TCPAddr); !e.AnyPort && (!ok || tcp.Port >= privilegedPorts) {
		return permit.Rights{}, errors.New("its port is not privileged; mount as root with resvport, or set " +
			"nfs.ports-insecure on")
	}
	return e.rightsOf(client)
}
