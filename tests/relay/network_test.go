package relay

import (
	"bytes"
	"context"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	mbit    = 1e6 / 8 // bytes per second
	segment = 16 << 10
)

// A link sends so many bytes a second, for all connections that use it.
type link struct {
	rate float64
	sent atomic.Int64

	mu   sync.Mutex
	free time.Time // guarded by mu; when it has sent all that it was given
}

func (l *link) carry(bytes int) {
	l.mu.Lock()
	if now := time.Now(); l.free.Before(now) {
		l.free = now
	}
	l.free = l.free.Add(time.Duration(float64(bytes) / l.rate * float64(time.Second)))
	until := l.free
	l.mu.Unlock()
	time.Sleep(time.Until(until))
	l.sent.Add(int64(bytes))
}

// A machine is a client or a server. It is also the listener of its brick.
type machine struct {
	ip       net.IP
	out      *link
	lag      time.Duration // of each packet to or from it
	received atomic.Int64
	frozen   atomic.Bool // for good

	incoming chan net.Conn
	dead     context.Context
	kill     context.CancelFunc
}

func newMachine(number int, rate float64) *machine {
	m := &machine{ip: net.IPv4(10, 0, 0, byte(number)), out: &link{rate: rate}, incoming: make(chan net.Conn)}
	m.dead, m.kill = context.WithCancel(context.Background())
	return m
}

func (m *machine) Addr() net.Addr { return &net.TCPAddr{IP: m.ip} }
func (m *machine) Close() error   { m.kill(); return nil }

func (m *machine) Accept() (net.Conn, error) {
	select {
	case c := <-m.incoming:
		return c, nil
	case <-m.dead.Done():
		return nil, net.ErrClosed
	}
}

func (m *machine) dial(to *machine) (net.Conn, error) {
	here, there := net.Pipe()
	context.AfterFunc(m.dead, func() { here.Close() })
	context.AfterFunc(to.dead, func() { there.Close() })
	select {
	case to.incoming <- newEnd(there, to, m):
		return newEnd(here, m, to), nil
	case <-to.dead.Done():
		return nil, syscall.ECONNREFUSED
	}
}

// An end is one end of a connection.
type end struct {
	net.Conn
	here, there *machine
	open        context.Context
	shut        context.CancelFunc
	travelling  chan packet
}

// A packet has left its machine, and arrives when it is due.
type packet struct {
	data []byte
	due  time.Time
}

func newEnd(c net.Conn, here, there *machine) *end {
	e := &end{Conn: c, here: here, there: there}
	e.open, e.shut = context.WithCancel(here.dead)
	if here.lag+there.lag > 0 {
		e.travelling = make(chan packet, 256)
		go e.deliver()
	}
	return e
}

func (e *end) deliver() {
	for {
		select {
		case p := <-e.travelling:
			time.Sleep(time.Until(p.due))
			e.Conn.Write(p.data)
		case <-e.open.Done():
			return
		}
	}
}

func (e *end) send(p []byte) (int, error) {
	if e.travelling == nil {
		return e.Conn.Write(p)
	}
	select {
	case e.travelling <- packet{bytes.Clone(p), time.Now().Add(e.here.lag + e.there.lag)}:
		return len(p), nil
	case <-e.open.Done():
		return 0, net.ErrClosed
	}
}

func (e *end) LocalAddr() net.Addr  { return e.here.Addr() }
func (e *end) RemoteAddr() net.Addr { return e.there.Addr() }
func (e *end) Close() error         { e.shut(); return e.Conn.Close() }

func (e *end) Write(p []byte) (n int, err error) {
	for n < len(p) && err == nil {
		k := min(len(p)-n, segment)
		if e.here.frozen.Load() || e.there.frozen.Load() {
			<-e.open.Done()
			return n, net.ErrClosed
		}
		if e.here != e.there {
			e.here.out.carry(k)
		}
		k, err = e.send(p[n : n+k])
		e.there.received.Add(int64(k))
		n += k
	}
	return n, err
}
