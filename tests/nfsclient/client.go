// Package nfsclient is an NFS client for tests, on machines whose kernel has none. It behaves as Linux does with a hard
// mount: it retransmits with the same XID for ever, writes again what a server may have lost, and reclaims its locks
// when it is notified. It caches nothing else.
//
// It shares no definition with server/frontends/nfs, so that the two can disagree.
package nfsclient

import (
	"context"
	"fmt"
	"log/slog"
	"math/bits"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/oncrpc"
	"github.com/gofs/gofs/protocol/portmap"
)

// The programs.
const nfs, mount, lockd, statd = 100003, 100005, 100021, 100024

// Config describes a machine with one mount.
type Config struct {
	Export string // such as "/vol"
	// Dial connects to the server's port 2049. The server has to accept unprivileged ports.
	Dial func(context.Context) (net.Conn, error)
	// DialMount, if not nil, is for a server that has MOUNT on another port.
	DialMount func(context.Context) (net.Conn, error)
	// Mapper is where the machine's portmapper listens. Its lockd and statd get a free port of that address. If it
	// is zero, the machine has none of these, and cannot lock.
	Mapper netip.AddrPort
	// Boot counts the machine's starts. If it is not 0, the server is told that the machine has restarted.
	Boot int
}

// A Client is safe for concurrent use.
type Client struct {
	cfg  Config
	root []byte
	xid  atomic.Uint32
	life context.Context
	end  context.CancelFunc
	work sync.WaitGroup

	// Deaf, while set, makes statd leave its calls unanswered.
	Deaf atomic.Bool
	// Timeouts counts the calls that were retransmitted because nothing happened for a minute.
	Timeouts atomic.Int32
	// Messages gets the first calls that lockd does not answer.
	Messages chan *oncrpc.Call
	// reclaiming is held for writing during reclaims, and for reading while a lock is noted or released.
	reclaiming sync.RWMutex

	mu          sync.Mutex // guards the rest
	idle        []net.Conn
	files       map[*File]bool // the open ones
	lastPID     int32
	serverState int32
	reclaimed   int
}

// Mount starts the machine's services, and waits for the server. The Client lasts until Close, or until ctx ends.
func Mount(ctx context.Context, cfg Config) (*Client, error) {
	c := &Client{cfg: cfg, files: map[*File]bool{}, Messages: make(chan *oncrpc.Call, 8)}
	c.life, c.end = context.WithCancel(ctx)
	c.xid.Store(rand.Uint32())
	err := c.startServices()
	if err == nil && cfg.Boot > 0 {
		_, err = c.call(statd, 1, 6, "client", c.state())
	}
	for err == nil {
		var s uint32
		var results oncrpc.Values
		if results, err = c.call(mount, 3, 1, cfg.Export); err == nil && results.Decode(&s, &c.root) == nil && s == 0 {
			return c, nil
		} else if err == nil && sleep.For(c.life, time.Second) != nil {
			err = fmt.Errorf("the mount has status %d", s)
		}
	}
	c.Close()
	return nil, err
}

// Close switches the machine off, without telling the server.
func (c *Client) Close() {
	c.end()
	c.work.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, conn := range c.idle {
		conn.Close()
	}
}

func (c *Client) state() int32 { return int32(2*c.cfg.Boot + 1) }

func (c *Client) startServices() error {
	if !c.cfg.Mapper.IsValid() {
		return nil
	}
	mapper, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(c.cfg.Mapper))
	if err != nil {
		return err
	}
	context.AfterFunc(c.life, func() { mapper.Close() })
	services, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(netip.AddrPortFrom(c.cfg.Mapper.Addr(), 0)))
	if err != nil {
		return err
	}
	context.AfterFunc(c.life, func() { services.Close() })
	datagrams, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(c.cfg.Mapper.Addr(), 0)))
	if err != nil {
		return err
	}
	ports := portmap.Map{Port: services.Addr().(*net.TCPAddr).AddrPort().Port(),
		TCP: []portmap.Program{{Number: lockd, Version: 4}, {Number: statd, Version: 1}}}
	c.work.Go(func() { ports.Serve(c.life, mapper, datagrams, slog.New(slog.DiscardHandler)) })
	c.work.Go(func() {
		for conn, err := services.Accept(); err == nil; conn, err = services.Accept() {
			c.work.Go(func() { c.answer(conn) })
		}
	})
	return nil
}

// call makes a call until it has a reply. Each is the only one on its connection, whose loss it notices only if that is
// reset, or after a minute.
func (c *Client) call(program, version, procedure uint32, args ...any) (oncrpc.Values, error) {
	record := oncrpc.NewCall(bits.ReverseBytes32(c.xid.Add(1)), // as from a little-endian Linux
		oncrpc.Procedure{Program: program, Version: version, Number: procedure}, &oncrpc.User{}, args...)
	dial := c.cfg.Dial
	if program == mount && c.cfg.DialMount != nil {
		dial = c.cfg.DialMount
		defer func() {
			if conn := c.takeIdle(); conn != nil {
				conn.Close()
			}
		}()
	}
	for conn := c.takeIdle(); ; conn = nil {
		var err error
		if conn == nil {
			dialing, cancel := context.WithTimeout(c.life, time.Second)
			conn, err = dial(dialing)
			cancel()
		}
		if err == nil {
			if results, err := c.exchange(conn, record); err == nil {
				return results, nil
			}
		}
		if err := sleep.For(c.life, 50*time.Millisecond); err != nil {
			return oncrpc.Values{}, err
		}
	}
}

func (c *Client) takeIdle() (conn net.Conn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if n := len(c.idle); n > 0 {
		conn, c.idle = c.idle[n-1], c.idle[:n-1]
	}
	return conn
}

// exchange keeps the connection for later calls, or closes it.
func (c *Client) exchange(conn net.Conn, record oncrpc.Record) (results oncrpc.Values, err error) {
	defer context.AfterFunc(c.life, func() { conn.Close() })()
	conn.SetDeadline(time.Now().Add(time.Minute))
	if _, err = record.WriteTo(conn); err == nil {
		results, err = oncrpc.ReadReply(conn, 2<<20)
	}
	if os.IsTimeout(err) {
		c.Timeouts.Add(1)
	}
	if err != nil {
		conn.Close()
		return results, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.idle = append(c.idle, conn)
	return results, nil
}

// do makes a call of NFS, and returns the results that follow a good status.
func (c *Client) do(procedure uint32, args ...any) (results oncrpc.Values, err error) {
	const overQuota, stale, jukebox = 69, 70, 10008
	for {
		var s uint32
		if results, err = c.call(nfs, 3, procedure, args...); err == nil {
			err = results.Decode(&s)
		}
		switch {
		case err != nil || s == 0:
			return results, err
		case s == overQuota:
			return results, syscall.EDQUOT
		case s == stale:
			return results, syscall.ESTALE
		case s <= uint32(syscall.EMLINK):
			return results, syscall.Errno(s)
		case s != jukebox:
			return results, fmt.Errorf("procedure %d has status %d", procedure, s)
		}
		_ = sleep.For(c.life, time.Second) // the next call fails if the client has ended
	}
}
