// Package strangers bounds what connections cost that have not proven themselves. Without that, one address could use
// up a server's descriptors, its processors with handshakes, or its disk with lines in the log.
package strangers

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"time"
)

const (
	// Most is how many such connections one address may have.
	Most = 1024
	// An address may begin burst handshakes at once, and then one in each interval. Those that end with a proof are
	// not counted.
	burst    = 200
	interval = 20 * time.Millisecond
)

// A Limit counts strangers by address. The zero value is ready; all methods may be called concurrently.
type Limit struct {
	mu    sync.Mutex
	from  map[netip.Addr]*address // guarded by mu
	swept time.Time               // guarded by mu; when idle addresses were last forgotten

	logged  time.Time // guarded by mu; as in address, for all of them together
	omitted int       // guarded by mu; lines that were left out since the last one
}

// address is guarded by Limit.mu.
type address struct {
	conns  int
	logged time.Time // when all lines that it has caused would have had their turn
	paid   time.Time // when all handshakes that it has begun would have had their turn
}

// A Visit is one connection, while it is counted. Its methods are for one goroutine, except Log.
type Visit struct {
	limit  *Limit
	from   *address // nil: it is not counted
	addr   netip.Addr
	shaken bool
}

// Enter counts a new connection; false: it is one too many. Else Leave must follow. Only TCP is counted.
func (l *Limit) Enter(remote net.Addr) (*Visit, bool) {
	tcp, ok := remote.(*net.TCPAddr)
	if !ok {
		return &Visit{}, true
	}
	addr := tcp.AddrPort().Addr().Unmap()
	l.mu.Lock()
	defer l.mu.Unlock()
	a := l.address(addr)
	if a.conns >= Most {
		return nil, false
	}
	a.conns++
	return &Visit{limit: l, from: a, addr: addr}, true
}

// address returns the record of an address. mu is held.
func (l *Limit) address(addr netip.Addr) *address {
	l.sweep()
	if l.from[addr] == nil {
		l.from[addr] = &address{}
	}
	return l.from[addr]
}

// sweep forgets idle addresses, once a second. mu is held.
func (l *Limit) sweep() {
	now := time.Now()
	if now.Sub(l.swept) < time.Second {
		return
	}
	busy := map[netip.Addr]*address{}
	for addr, a := range l.from {
		if a.conns > 0 || a.paid.After(now) || a.logged.After(now) {
			busy[addr] = a
		}
	}
	l.from, l.swept = busy, now
}

// AwaitTurn waits until the connection may begin a handshake, or ctx ends.
func (v *Visit) AwaitTurn(ctx context.Context) {
	if v.from == nil {
		return
	}
	v.limit.mu.Lock()
	owed := max(time.Until(v.from.paid), 0) + interval
	v.from.paid, v.shaken = time.Now().Add(owed), true
	v.limit.mu.Unlock()
	if wait := owed - burst*interval; wait > 0 {
		select {
		case <-ctx.Done():
		case <-time.After(wait):
		}
	}
}

// Proven ends the counting of a connection that is no stranger's.
func (v *Visit) Proven() {
	if v.from != nil && v.shaken {
		v.limit.mu.Lock()
		v.from.paid = v.from.paid.Add(-interval)
		v.limit.mu.Unlock()
	}
	v.Leave()
}

// Leave ends the counting, if that was not done before.
func (v *Visit) Leave() {
	if v.from == nil {
		return
	}
	v.limit.mu.Lock()
	defer v.limit.mu.Unlock()
	v.from.conns--
	v.from = nil
}
