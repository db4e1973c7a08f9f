// Package gateway serves gofs volumes to unchanged GlusterFS clients.
//
// A client that asks for its volfile gets one with a single translator, which connects back to the gateway. The gateway
// runs the same graph as a mount, so distribution, replication and healing happen here and the bricks see one more gofs
// client. All clients of a volume share one graph. docs/gluster-clients.md is for administrators.
//
// # Invariants
//
//  1. A change is acknowledged only when a quorum of bricks has it. No request allows write-back, and the client's
//     volfile has no cache.
//  2. Every request passes xlators/permit as the user that it names, with the rights of the client's address.
//  3. A client's locks end with its connection. Its volfile has strict-locks, so it then fails all I/O on those files.
//  4. Whatever a client sends, it can only end its own connection, and hold up its own machine.
//  5. A client that has used a volume before a snapshot was restored cannot go on using it (volume.contentsID).
package gateway

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/protocol/machines"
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
}

// Connect connects to a volume, with recovery.NewTranslator on top of its graph. ctx bounds only the attempt.
type Connect func(ctx context.Context, volume string, opts recovery.Options) (Graph, error)

// Exports are the volumes that a gateway serves, by name, each with the rules for its clients.
type Exports map[string]admission.Rules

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

	mu      sync.Mutex // guards the fields below
	exports Exports
	changed chan struct{} // is closed and replaced when exports is
	volumes map[string]*volume
}

// New returns a gateway that exports nothing yet.
func New(connect Connect, log *slog.Logger) *Gateway {
	return &Gateway{connect: connect, log: log, changed: make(chan struct{}), volumes: map[string]*volume{},
		incoming: machines.NewBudget(sharedBuffers, rationedBuffers),
		outgoing: machines.NewBudget(sharedBuffers, rationedBuffers), gate: newGate(),
		limits: machines.Limits{Waiters: 4096}}
}

// Export replaces the exports. Connected clients get their new rights, or are disconnected if they have none.
func (g *Gateway) Export(exports Exports) {
	g.mu.Lock()
	defer g.mu.Unlock()
	close(g.changed)
	g.exports, g.changed = exports, make(chan struct{})
}

var errNotExported = errors.New("the volume does not exist, is not started, or does not have gluster-clients on")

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
