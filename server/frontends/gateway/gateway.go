// Package gateway serves gofs volumes to unchanged GlusterFS clients.
//
// A client that asks for its volfile gets one with a single translator, which connects to a gateway. For each client
// the gateway runs the same graph as a mount, so distribution, replication and healing happen here and the bricks see
// one more gofs client. takeover.go explains how a client moves between gateways, and handover.go how it comes from
// GlusterFS's bricks and goes back. docs/manual/gluster-clients.md is for administrators.
//
// # Invariants
//
//  1. A change is acknowledged only when a quorum of bricks has it. No request allows write-back, and the client's
//     volfile has no cache.
//  2. Every request passes xlators/permit as the user that it names, with the rights of the client's address.
//  3. A client that comes back keeps its locks, or its I/O on those files fails. Where no pool can list them, its
//     volfile has strict-locks, with which it sees to that itself.
//  4. Whatever a client sends, it can only end its own connection, and hold up its own machine.
//  5. A client that has used a volume before a snapshot was restored cannot go on using it (contentsID).
//
// # The takeover is frozen
//
// Fix bugs in takeover.go, inheritance.go, lock_list.go and directions.go, but do not extend them. They infer the state
// of a client that we cannot change, and a gateway on the client's own machine needs none of it
// (docs/design/decisions.md). Where a session cannot be sure of a lock, it fails the descriptor, as anyLost does.
//
// # Why a crash is not hidden
//
// A client moves by a graph switch, the only move during which it fails no call. Its own cluster/replicate over three
// gateways would hide a crash too, but sends every change to each, and puts no ID on a request by which they could
// agree on who performs it. features/quiesce fails over and repeats flushes, but drops O_APPEND, which libgfapi does
// not repeat. As a second parent that gets no calls it works (tried with 10.3), but RPM systems have it in a package of
// its own, and a volfile that names a missing translator cannot be mounted.
//
// The pool lists locked files and not locks, which changes rarely enough for Raft, and is enough to report a loss.
// strict-locks alone is not: the client forgets a descriptor's locks at a partial unlock, and libgfapi no longer guards
// one that has moved.
//
// After a reconnect or a move, a rollback is reported only for the files that were open. The client does not say what
// it has changed and closed, and the gateway that knew may be dead. Reporting the rest would make each close wait for
// the disks.
package gateway

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"reflect"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/protocol/machines"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/strangers"
	"github.com/gofs/gofs/server/admission"
	"github.com/gofs/gofs/xlators/permit"
	"github.com/gofs/gofs/xlators/xlator"
)

// A Graph is a connection to a volume.
type Graph interface {
	xlator.Xlator
	// VolumeID returns the volume's UUID.
	VolumeID() string
	// Timeline returns how often the volume has been restored to a snapshot.
	Timeline() uint64
	// Squashes reports whether the bricks squash users, and so want to check each request (fop.Caller.Check).
	Squashes() bool
	// These are the methods of a volume.Volume.
	AwaitBricks(context.Context)
	PowerFailed() bool
	EndTenure()
}

// Connect connects to a volume, with recovery.NewTranslator on top of its graph. ctx bounds only the attempt. Unless id
// is zero, it is the graph's volume.Tenure.
type Connect func(ctx context.Context, volume string, id mgmt.SessionID, opts recovery.Options) (Graph, error)

// Exports are the volumes that a gateway serves, by name.
type Exports map[string]Export

// An Export has the rules for a volume's clients.
type Export struct {
	admission.Rules
	// LocalGateways lists the machines that run a gateway of their own, as for admission.Listed.
	LocalGateways string
}

const (
	// maxIO is the largest read or write. qemu sends 16 MiB in one piece.
	maxIO = 32 << 20
	// The two parts of the machines.Budget for large requests, and of that for large replies.
	sharedBuffers, rationedBuffers = maxIO + maxIO/4, 8 * maxIO
)

// A Gateway serves connections. It is safe for concurrent use.
type Gateway struct {
	connect            Connect
	log                *slog.Logger
	gate               *gate
	strangers          strangers.Limit
	buffers            xlator.Pool
	incoming, outgoing *machines.Budget
	machines           machines.Table
	limits             machines.Limits
	// newcomers has the next handshake of each client that has so far had only refusals.
	newcomers *lru.Cache[mgmt.SessionID, struct{}]

	mu           sync.Mutex // guards the fields below
	exports      Exports
	pool         Pool // nil if clients cannot move between gateways, and then so is directions
	directions   *mgmt.Directions
	leavingSince time.Time             // when directions began to have successors; zero while they have none
	abandoned    bool                  // directions name successors, and are no longer kept up to date
	changed      chan struct{}         // is closed and replaced when those change
	sessions     map[string][]*session // those that can yield, by mgmt.SessionID.Client
}

// New returns a gateway that exports nothing yet.
func New(connect Connect, log *slog.Logger) *Gateway {
	newcomers, _ := lru.New[mgmt.SessionID, struct{}](4096) // fails only for a size below 1
	return &Gateway{connect: connect, log: log, changed: make(chan struct{}), sessions: map[string][]*session{},
		incoming: machines.NewBudget(sharedBuffers, rationedBuffers),
		outgoing: machines.NewBudget(sharedBuffers, rationedBuffers), gate: newGate(),
		limits: machines.Limits{Waiters: 4096}, newcomers: newcomers}
}

// Export replaces the exports. Connected clients get their new rights, or are disconnected if they have none.
func (g *Gateway) Export(exports Exports) {
	g.mu.Lock()
	defer g.mu.Unlock()
	close(g.changed)
	g.exports, g.changed = exports, make(chan struct{})
}

// Direct makes the gateway one of a pool's, or replaces its directions. Clients are told if they should move.
func (g *Gateway) Direct(pool Pool, d *mgmt.Directions) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(d.Successors) == 0 {
		g.leavingSince = time.Time{}
	} else if g.leavingSince.IsZero() {
		g.leavingSince = time.Now()
	}
	g.abandoned = false
	if !reflect.DeepEqual(d, g.directions) {
		close(g.changed)
		g.pool, g.directions, g.changed = pool, d, make(chan struct{})
	}
}

// abandon ends the connections on which clients have fetched volfiles, if those name other servers.
func (g *Gateway) abandon() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.abandoned && !g.leavingSince.IsZero() {
		close(g.changed)
		g.abandoned, g.changed = true, make(chan struct{})
	}
}

var errNotExported = errors.New("the volume does not exist, is not started, does not have gluster-clients on, or " +
	"was not named to a gateway of the client's own")

// mayAsk returns an error unless a client may learn how to reach a volume. GlusterFS's clients ask that from an
// unprivileged port, even as root, until a volfile tells them otherwise.
func (g *Gateway) mayAsk(client net.Addr, name string) error {
	_, _, err := g.admit(client, name)
	if isUnprivileged(err) {
		return nil
	}
	return err
}

// isUnprivileged reports whether err refuses a client only for its port.
func isUnprivileged(err error) bool {
	var refusal *admission.Refusal
	return errors.As(err, &refusal) && refusal.Why == admission.UnprivilegedPort
}

// admit returns what a client may do with a volume, and a channel that is closed when that may have changed.
func (g *Gateway) admit(client net.Addr, name string) (permit.Rights, <-chan struct{}, error) {
	g.mu.Lock()
	rules, exported := g.exports[name]
	changed := g.changed
	g.mu.Unlock()
	if !exported {
		return permit.Rights{}, nil, errNotExported
	}
	rights, err := rules.Judge(admission.Client{Addr: client}, net.DefaultResolver.LookupNetIP)
	rights.Server = false
	return rights, changed, err
}

// Serve answers the TCP connections of l until ctx ends, and returns when all have been closed.
func (g *Gateway) Serve(ctx context.Context, l net.Listener) {
	g.strangers.Serve(ctx, l, g.log, func(nc net.Conn, visit *strangers.Visit) { g.serve(ctx, nc, visit) })
}
