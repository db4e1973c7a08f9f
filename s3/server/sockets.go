package server

import (
	"crypto/tls"
	"errors"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/internal/freebind"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/strangers"
)

// silence is how long a connection may make no progress while the server waits for it.
const silence = time.Minute

// sockets is one net.Listener for all addresses and ports, which change while it is in use.
type sockets struct {
	host     string
	tls      *tls.Config
	accepted chan net.Conn
	closed   chan struct{}

	mu        sync.Mutex // guards the rest
	wanted    map[endpoint]bool
	open      map[endpoint]net.Listener // nil after Close
	failure   error                     // why one that is wanted is not open
	accepting sync.WaitGroup
}

type endpoint struct {
	address string // HOST:PORT
	plain   bool
}

func newSockets(host string, certificate func(*tls.ClientHelloInfo) (*tls.Certificate, error)) *sockets {
	return &sockets{host: host, tls: &tls.Config{GetCertificate: certificate}, accepted: make(chan net.Conn),
		closed: make(chan struct{}), open: map[endpoint]net.Listener{}}
}

// listen opens the sockets that a configuration asks for, and closes the others.
func (s *sockets) listen(cfg *mgmt.S3Config) {
	hosts, wanted := []string{s.host}, map[endpoint]bool{}
	for _, ip := range cfg.Floating {
		if s.host != "" {
			hosts = append(hosts, ip.String())
		}
	}
	for _, host := range hosts {
		for plain, port := range map[bool]int{false: cfg.Port, true: cfg.PlainPort} {
			if port != 0 {
				wanted[endpoint{net.JoinHostPort(host, strconv.Itoa(port)), plain}] = true
			}
		}
	}
	s.mu.Lock()
	s.wanted = wanted
	s.mu.Unlock()
	s.retry()
}

// retry makes the open sockets those that are wanted. Another program may have had a port.
func (s *sockets) retry() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for at, l := range s.open {
		if !s.wanted[at] {
			l.Close()
			delete(s.open, at)
		}
	}
	s.failure = nil
	for at := range s.wanted {
		if s.open == nil || s.open[at] != nil {
			continue
		}
		l, err := freebind.Listen(at.address)
		if err != nil {
			s.failure = err
			continue
		}
		s.open[at] = l
		s.accepting.Go(func() { s.pass(strangers.Listen(l), at.plain) })
	}
}

func (s *sockets) problem() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failure == nil {
		return ""
	}
	return s.failure.Error()
}

// pass hands the connections of one socket to Accept, until that socket is closed.
func (s *sockets) pass(l net.Listener, plain bool) {
	for {
		conn, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		} else if err != nil { // the process is out of descriptors
			time.Sleep(100 * time.Millisecond)
			continue
		}
		if conn = (&impatient{Conn: conn}); !plain {
			conn = tls.Server(conn, s.tls)
		}
		select {
		case s.accepted <- conn:
		case <-s.closed:
			conn.Close()
		}
	}
}

func (s *sockets) Accept() (net.Conn, error) {
	select {
	case conn := <-s.accepted:
		return conn, nil
	case <-s.closed:
		return nil, net.ErrClosed
	}
}

func (s *sockets) Addr() net.Addr { return &net.TCPAddr{} }

func (s *sockets) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open != nil {
		close(s.closed)
	}
	for _, l := range s.open {
		l.Close()
	}
	s.open = nil
	s.accepting.Wait()
	return nil
}

// An impatient connection fails after silence. A limit for a whole request would cut large objects on slow links.
type impatient struct {
	net.Conn
	ownDeadline atomic.Bool // its reader has set one
}

func (c *impatient) Read(p []byte) (int, error) {
	if !c.ownDeadline.Load() {
		c.Conn.SetReadDeadline(time.Now().Add(silence))
	}
	return c.Conn.Read(p)
}

func (c *impatient) SetReadDeadline(t time.Time) error {
	c.ownDeadline.Store(!t.IsZero())
	return c.Conn.SetReadDeadline(t)
}

func (c *impatient) Write(p []byte) (n int, err error) {
	for progress := true; progress && n < len(p); {
		c.SetWriteDeadline(time.Now().Add(silence))
		var more int
		more, err = c.Conn.Write(p[n:])
		n, progress = n+more, more > 0
	}
	return n, err
}
