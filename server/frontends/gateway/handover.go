package gateway

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"syscall"

	"github.com/gofs/gofs/protocol/gluster"
	"github.com/gofs/gofs/protocol/mgmt"
)

// A gate makes clients wait while the pool moves from GlusterFS or back (see mgmt.Handover).
type gate struct {
	mu      sync.Mutex // guards the fields below
	stage   mgmt.Handover
	changed chan struct{} // is closed and replaced when stage is set
	busy    int
	clients map[*conn]mgmt.GlusterClient
}

func newGate() *gate {
	return &gate{changed: make(chan struct{}), clients: map[*conn]mgmt.GlusterClient{}}
}

func (g *gate) set(stage mgmt.Handover) {
	g.mu.Lock()
	defer g.mu.Unlock()
	close(g.changed)
	g.stage, g.changed = stage, make(chan struct{})
}

// await waits for a stage that done accepts, and returns false if ctx ends first. done is called with mu held.
func (g *gate) await(ctx context.Context, done func(mgmt.Handover) bool) bool {
	for {
		g.mu.Lock()
		ok, changed := done(g.stage), g.changed
		g.mu.Unlock()
		if ok {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// enter waits until an operation may start, in which case leave must follow, or until it never will.
func (g *gate) enter(ctx context.Context) (entered bool) {
	g.await(ctx, func(stage mgmt.Handover) bool {
		if entered = stage == mgmt.InService; entered {
			g.busy++
		}
		return entered || stage == mgmt.Dismissing
	})
	return entered
}

func (g *gate) leave() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.busy--
}

// arrive lists a client until depart, and reports whether it has to wait.
func (g *gate) arrive(c *conn, who mgmt.GlusterClient) (waits bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.clients[c] = who
	return g.stage != mgmt.InService
}

// maxClients bounds the clients of another machine, since each has a graph with connections to all bricks.
const maxClients = 512

// isCrowdedBy reports whether the machine of c has as many clients as it may.
func (g *gate) isCrowdedBy(c *conn) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	n := 0
	for other, who := range g.clients {
		if other.account == c.account && !who.Local {
			n++
		}
	}
	return n >= maxClients
}

func (g *gate) depart(c *conn) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.clients, c)
}

// wayBack returns one more volfile server for a client that is being carried over, and has reached us at a loopback
// address. Whenever a client loses its volfile server, it moves down the list of peers that glusterd gave it, and never
// starts over. It also keeps its source address, so it can reach none of them. Another loopback address rescues it.
func (g *gate) wayBack(local net.Addr) []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	at, _ := netip.ParseAddrPort(local.String())
	if g.stage != mgmt.Gathering || !at.Addr().Is4() || !at.Addr().IsLoopback() {
		return nil
	}
	return []string{netip.AddrPortFrom(at.Addr().Next(), at.Port()).String()}
}

func (g *gate) describe() *mgmt.GatewayClients {
	g.mu.Lock()
	defer g.mu.Unlock()
	r := &mgmt.GatewayClients{Stage: g.stage, Busy: g.busy}
	for c, who := range g.clients {
		if c.isAttached() {
			who.Locks, who.Moved = c.session.status()
		}
		r.Clients = append(r.Clients, who)
	}
	return r
}

// attachLater completes a handshake during a handover or a takeover. The reply makes the client switch graphs, which
// blocks it on a lookup of the root until the session can begin.
func (c *conn) attachLater(ctx context.Context, volume string, reply gluster.Record, attach func() error) {
	if !c.gate.await(ctx, func(stage mgmt.Handover) bool { return stage == mgmt.Draining || stage.RunsBricks() }) {
		return
	}
	c.send(reply)
	if c.gate.enter(ctx) {
		defer c.gate.leave()
		if err := attach(); err != nil {
			c.end(fmt.Errorf("cannot carry the client over to volume %s: %w", volume, err))
		}
	}
}

// awaitTurn is gate.enter for a file operation, which also needs the session.
func (c *conn) awaitTurn(ctx context.Context) bool {
	if !c.gate.enter(ctx) {
		return false
	}
	select {
	case <-c.attached:
		return true
	case <-ctx.Done():
		c.gate.leave()
		return false
	}
}

// endWhenRedirected is for a connection on which a client has fetched its volfile. As long as that stays open, the
// client does not ask glusterd, whose volfile would cost it its open files if it came before the bricks were up.
func (c *conn) endWhenRedirected(ctx context.Context) {
	if c.gate.await(ctx, func(stage mgmt.Handover) bool { return stage == mgmt.Redirecting }) {
		c.end(errors.New("the pool has been given back to GlusterFS"))
	}
}

// dismissal is the result of an operation that will never be performed here. Many programs repeat a call after EINTR,
// and the client's next graph then gets it.
func dismissal(op *gluster.Fop) syscall.Errno {
	switch op.Procedure {
	case gluster.Flush: // a close cannot be repeated, and has nothing left to do
		return 0
	case gluster.Lk: // without a signal, Linux would pass EINTR on as its internal error 512
		return syscall.ENOLCK
	}
	return syscall.EINTR
}
