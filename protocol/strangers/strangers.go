// Package strangers bounds what connections cost that have not proven themselves. Without that, one address could use
// up a server's descriptors, its processors with handshakes, or its disk with lines in the log.
package strangers

import (
	"context"
	"log/slog"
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
	// mostLogged is how many connections of an address are worth a line in the log each second.
	mostLogged = 10
)

// A Limit counts strangers by address. The zero value is ready; all methods may be called concurrently.
type Limit struct {
	mu    sync.Mutex
	from  map[netip.Addr]*address // guarded by mu
	swept time.Time               // guarded by mu; when idle addresses were last forgotten
}

// address is guarded by Limit.mu.
type address struct {
	conns  int
	logged int       // since the last sweep
	paid   time.Time // when all handshakes that it has begun would have had their turn
}

// A Visit is one connection, while it is counted. Its methods are for one goroutine.
type Visit struct {
	limit  *Limit
	from   *address // nil: it is not counted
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
	l.sweep()
	if l.from[addr] == nil {
		l.from[addr] = &address{}
	}
	a := l.from[addr]
	if a.conns >= Most {
		return nil, false
	}
	a.conns++
	return &Visit{limit: l, from: a}, true
}

// sweep forgets idle addresses, once a second. mu is held.
func (l *Limit) sweep() {
	now := time.Now()
	if now.Sub(l.swept) < time.Second {
		return
	}
	busy := map[netip.Addr]*address{}
	for addr, a := range l.from {
		if a.conns > 0 || a.paid.After(now) {
			busy[addr], a.logged = a, 0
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

// LogLevel returns the level for a line about the connection's refusal: the wanted one, or Debug in a flood.
func (v *Visit) LogLevel(wanted slog.Level) slog.Level {
	if v.from == nil {
		return wanted
	}
	v.limit.mu.Lock()
	defer v.limit.mu.Unlock()
	if v.from.logged++; v.from.logged > mostLogged {
		return slog.LevelDebug
	}
	return wanted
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
