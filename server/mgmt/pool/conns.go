package pool

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"golang.org/x/sync/semaphore"
	"golang.org/x/sync/singleflight"

	"github.com/gofs/gofs/protocol/mgmt"
)

// peerConns are the connections for calls to other daemons: one to each, which all calls share. All methods may be
// called concurrently.
//
// A call that closed a connection would cut off the others that use it. So no call closes one. It retires the
// connection: no further call begins with it, and the last one that ends closes it.
type peerConns struct {
	dial    func(ctx context.Context, node string) (*mgmt.Client, error) // has a limit of its own
	dials   singleflight.Group                                           // by node
	ctx     context.Context                                              // of all dials: several calls wait for each
	cancel  context.CancelFunc
	dialing sync.WaitGroup // guarded by mu: begins only while ctx has not ended

	mu    sync.Mutex
	conns map[string]*peerConn // guarded by mu; by node
	pool  int                  // guarded by mu; counts the calls of closeAll
}

type peerConn struct {
	*mgmt.Client
	// longCalls admits half as many as the other daemon works on at once. If they took all its places, the pings that
	// watch over them would wait in the socket, and the node would count as not connected.
	longCalls *semaphore.Weighted
	users     int  // guarded by peerConns.mu
	retired   bool // guarded by peerConns.mu; it is not in peerConns.conns
}

func newPeerConns(dial func(context.Context, string) (*mgmt.Client, error)) *peerConns {
	ctx, cancel := context.WithCancel(context.Background()) // until end
	return &peerConns{dial: dial, ctx: ctx, cancel: cancel, conns: map[string]*peerConn{}}
}

// use calls f with the connection to a node, made if there is none. The error is f's, or has mgmt.ErrConnection in its
// chain. If f got no answer by ctx's deadline, the connection may be dead: the next call gets a new one.
func (p *peerConns) use(ctx context.Context, node string, f func(*peerConn) error) error {
	c, err := p.acquire(ctx, node)
	if err != nil {
		return err
	}
	defer p.release(c)
	if err = f(c); err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) && !refusedBy(err) {
		p.retire(node, c)
	}
	return err
}

// acquire returns the connection to a node for one more user. Calls that begin at the same time wait for one dial.
func (p *peerConns) acquire(ctx context.Context, node string) (*peerConn, error) {
	if c := p.present(node); c != nil {
		return c, nil
	}
	dialed := p.dials.DoChan(node, func() (any, error) { return nil, p.connect(node) })
	select {
	case r := <-dialed:
		if r.Err != nil {
			return nil, fmt.Errorf("%w: %w", mgmt.ErrConnection, r.Err)
		}
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: %w", mgmt.ErrConnection, ctx.Err())
	}
	if c := p.present(node); c != nil {
		return c, nil
	}
	return nil, fmt.Errorf("%w: lost immediately after connecting", mgmt.ErrConnection)
}

// present returns the connection to a node for one more user; nil if there is none that works.
func (p *peerConns) present(node string) *peerConn {
	p.mu.Lock()
	defer p.mu.Unlock()
	c := p.conns[node]
	if c == nil {
		return nil
	}
	select {
	case <-c.Done():
		return nil
	default:
	}
	c.users++
	return c
}

// connect makes the connection to a node the one that calls use.
func (p *peerConns) connect(node string) error {
	p.mu.Lock()
	pool := p.pool
	if err := p.ctx.Err(); err != nil {
		p.mu.Unlock()
		return err
	}
	p.dialing.Add(1)
	defer p.dialing.Done()
	p.mu.Unlock()
	client, err := p.dial(p.ctx, node)
	if err != nil {
		return err
	}
	p.mu.Lock()
	stays := p.pool == pool
	if stays {
		if old := p.conns[node]; old != nil {
			old.retired = true
		}
		p.conns[node] = &peerConn{Client: client, longCalls: semaphore.NewWeighted(mgmt.MaxCalls / 2)}
	}
	p.mu.Unlock()
	if !stays {
		return errors.Join(errors.New("this node has left the pool in the meantime"), client.Close())
	}
	return nil
}

// release ends a use of acquire's connection.
func (p *peerConns) release(c *peerConn) {
	p.mu.Lock()
	c.users--
	unused := c.retired && c.users == 0
	p.mu.Unlock()
	if unused {
		c.Close()
	}
}

// retire makes sure that no further call begins with c.
func (p *peerConns) retire(node string, c *peerConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c.retired = true
	if p.conns[node] == c {
		delete(p.conns, node)
	}
}

// drop retires the connection to a node, if there is one.
func (p *peerConns) drop(node string) {
	if c := p.present(node); c != nil {
		p.retire(node, c)
		p.release(c)
	}
}

// end ends dialing for ever, and returns when no dial is under way.
func (p *peerConns) end() {
	p.mu.Lock()
	p.cancel()
	p.mu.Unlock()
	p.dialing.Wait()
}

// closeAll closes all connections, also those that calls are using.
func (p *peerConns) closeAll() {
	p.mu.Lock()
	conns := p.conns
	p.conns = map[string]*peerConn{}
	p.pool++
	p.mu.Unlock()
	for _, c := range conns {
		c.Close()
	}
}
