// Package server serves any translator to clients over connections: handle tables,
// the dispatch of calls, and the clean-up after each client.
//
// # Connections
//
// A connection begins with the preamble and the client's Hello, which must name the brick and volume that are served
// here. A second connection of the same client instance ends its first one. It is let in when the first one is cleaned
// up, so that the client can have its locks again. A connection is closed, with one logged reason, if it breaks the
// protocol, is silent for Config.IdleTimeout, or does not finish a frame that it began. While it is not read, it is
// closed if it takes no answers for Config.FrameTimeout.
//
// Each call runs on a goroutine of its own, at most Config.MaxInFlight per connection;
// above that the connection is not read. Calls that wait for a lock do not count. A
// panic in a call is that call's EIO. Config.PerMachine limits all connections of a machine together.
//
// When a connection ends, the contexts of its calls are cancelled and they are waited
// for; then its handles are closed; then top.Disconnect is called.
//
// # Events
//
// Contention, Invalidate and Recall events of the translator go to the connection that
// Event.Client names, or to all if it is 0. While the translator says that it is down,
// clients are refused, with its reason. TellHung passes the brick's verdict on its disk to all of them.
//
// Lock order: Server.mu before conn.mu.
package server

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/internal/rules/throttle"
	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/protocol/identity"
	"github.com/gofs/gofs/protocol/machines"
	"github.com/gofs/gofs/protocol/strangers"
	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/permit"
	"github.com/gofs/gofs/xlators/xlator"
)

// Config is what a Server is told. The zero value of a limit means its default.
type Config struct {
	// Volume and VolumeID are two names of the volume; a client must give one of them,
	// or none.
	Volume   string
	VolumeID string
	// Brick is the path that a client must give as remote-subvolume, or none.
	Brick string
	Log   *slog.Logger
	// Auth, when not nil, says what a client may do, or refuses it: its error carries the errno, EACCES usually, and a
	// sentence. Without it all clients may do everything.
	Auth func(from Origin, hello *wire.Hello) (permit.Rights, error)
	// Disk is the lowest translator, for permit.Over; nil: the top one is asked.
	Disk xlator.Xlator
	// DiskIsDead is asked when a request has failed with an I/O error. After true, the client is told that the brick is
	// offline, so the brick must not serve again. It may be nil.
	DiskIsDead func() bool
	// Snapshot returns the read-only graph of a snapshot, or why clients cannot have it. It may be nil.
	Snapshot func(fop.SnapshotID) (xlator.Xlator, error)
	// Identity is what the brick shows to clients that encrypt; nil: it refuses them.
	Identity func(ctx context.Context) (*identity.Self, error)
	// Memory is shared with the other servers of the process; nil means DefaultMemory for this one alone.
	Memory *Memory
	// PerMachine limits each client machine, across all servers that share Memory. Handles defaults to a quarter of the
	// files that the process may open, and to half for a connection from a server, which may be its gateway's.
	PerMachine machines.Limits
	// Invited, if not nil, reports whether a key is that of an invited machine; see machines.Name.
	Invited func(key string) bool
	// Peers is where the payloads of relayed writes come from; nil: clients have to send them.
	Peers Peers

	MaxInFlight      int           // calls at once per connection; default 256
	MaxBytes         int           // per connection, in requests and again in read buffers; default 64 MiB
	MaxConns         int           // default 8192
	HandshakeTimeout time.Duration // default 10 s
	// IdleTimeout is after how long a silent client is dropped; default 10 s. See also timeouts.SilentHolder.
	IdleTimeout  time.Duration
	FrameTimeout time.Duration // for each part of a frame; default 60 s
	// SilentLocks is how long a silent client keeps its programs' locks; default timeouts.SilentLocks.
	SilentLocks time.Duration
	// Crash is wire.HelloReply.Crash.
	Crash uint64
	// Throttle is the account by which background work yields to the brick's applications; nil: one of its own.
	Throttle *throttle.Account
}

func (c *Config) defaults() {
	c.MaxInFlight = cmp.Or(c.MaxInFlight, 256)
	c.MaxBytes = cmp.Or(c.MaxBytes, 64<<20)
	c.MaxConns = cmp.Or(c.MaxConns, 8192)
	c.HandshakeTimeout = cmp.Or(c.HandshakeTimeout, 10*time.Second)
	c.IdleTimeout = cmp.Or(c.IdleTimeout, timeouts.SilentClient)
	c.SilentLocks = cmp.Or(c.SilentLocks, timeouts.SilentLocks)
	c.FrameTimeout = cmp.Or(c.FrameTimeout, 60*time.Second)
	if c.Memory == nil {
		c.Memory = NewMemory(DefaultMemory)
	}
	if c.Throttle == nil {
		c.Throttle = throttle.NewAccount()
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
}

// Server serves one translator. All methods are safe for concurrent use.
type Server struct {
	top  xlator.Xlator
	cfg  Config
	pool xlator.Pool

	lastConn  atomic.Uint64
	pauses    atomic.Uint64 // counts the calls of Pause
	strangers strangers.Limit
	offers    offers
	relayed   relayCounters
	traffic   traffic
	load      loadAverage

	ctx  context.Context // of all calls; ends with Close
	stop context.CancelFunc
	wg   sync.WaitGroup

	mu           sync.Mutex
	closed       bool
	rules        int    // counts the calls of Recheck
	fencingToken uint64 // guarded by mu; the highest one given to Fence
	down         string // why clients are refused; "": they are not
	listeners    map[net.Listener]struct{}
	raw          map[net.Conn]struct{} // all connections, before their handshake too
	conns        map[uint64]*conn
	clients      map[string]*conn // by Hello.ClientID
	// reclaimable is what clients had whose connection was lost, by Hello.ClientID.
	reclaimable  map[string]*reclaimable
	absent       map[uint64]absence // by connection
	incarnations map[uint64]uint64  // the highest Hello.Incarnation, by Hello.Mount
}

// New serves top, which stays the caller's to close after Close.
func New(top xlator.Xlator, cfg Config) *Server {
	cfg.defaults()
	s := &Server{top: top, cfg: cfg, down: "the brick is starting",
		listeners: map[net.Listener]struct{}{}, raw: map[net.Conn]struct{}{},
		conns: map[uint64]*conn{}, clients: map[string]*conn{}, reclaimable: map[string]*reclaimable{},
		absent: map[uint64]absence{}, incarnations: map[uint64]uint64{}}
	s.traffic.meters = map[Source]*meter{}
	s.ctx, s.stop = context.WithCancel(context.Background())
	top.Watch(s.event)
	s.wg.Go(s.heartbeat)
	return s
}

// Serve accepts connections until ctx ends or Close is called, and returns nil then.
// The connections stay open until Close.
func (s *Server) Serve(ctx context.Context, ln net.Listener) error {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		ln.Close()
		return net.ErrClosed
	}
	s.listeners[ln] = struct{}{}
	s.mu.Unlock()
	defer context.AfterFunc(ctx, func() { ln.Close() })()
	for {
		c, err := ln.Accept()
		if err == nil {
			s.start(c)
			continue
		}
		if errors.Is(err, net.ErrClosed) {
			return nil
		}
		s.cfg.Log.Warn("accept failed", "brick", s.cfg.Brick, "reason", err)
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(100 * time.Millisecond): // EMFILE passes
		}
	}
}

func (s *Server) start(c net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || len(s.raw) >= s.cfg.MaxConns {
		c.Close()
		return
	}
	visit, ok := s.strangers.Enter(c.RemoteAddr())
	if !ok {
		c.Close()
		return
	}
	s.raw[c] = struct{}{}
	s.wg.Go(func() { s.run(c, visit) })
}

// Close ends all connections, waits until each is cleaned up, and returns nil.
func (s *Server) Close() error {
	s.mu.Lock()
	s.closed = true
	s.stop() // first, so that no connection's end releases its programs' locks
	for ln := range s.listeners {
		ln.Close()
	}
	for c := range s.raw {
		c.Close()
	}
	s.mu.Unlock()
	s.wg.Wait()
	s.endAllGrace()
	return nil
}

// ClientInfo describes a connection.
type ClientInfo struct {
	Client   uint64 // the id that its locks are kept under
	Name     string
	Addr     string
	Key      string // the fingerprint of its machine's key, or ""
	Since    time.Time
	BytesIn  uint64
	BytesOut uint64
	Newest   feature.Level // wire.Hello's
	Label    string        // likewise
	Graph    uint64        // likewise
	Snapshot uint64        // likewise
	Mount    bool          // the client is a mount
	Mode     string        // of a mount: see wire.Mode
	Handles  int           // open files and directories
	InFlight int           // calls being done
}

// Clients lists the connections, in no order. Those of other bricks are left out.
func (s *Server) Clients() []ClientInfo {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := make([]ClientInfo, 0, len(s.conns))
	for _, c := range s.conns {
		if !c.hello.Peer {
			out = append(out, c.info())
		}
	}
	return out
}

// run serves c from its preamble to its clean-up.
func (s *Server) run(nc net.Conn, visit *strangers.Visit) {
	defer visit.Leave()
	defer func() {
		nc.Close()
		s.mu.Lock()
		delete(s.raw, nc)
		s.mu.Unlock()
	}()
	wire.LimitUnsent(nc)
	nc.SetDeadline(time.Now().Add(s.cfg.HandshakeTimeout))
	stream, from, err := s.open(nc, visit)
	if err != nil {
		visit.Log(s.cfg.Log, slog.LevelInfo, "connection refused", "brick", s.cfg.Brick, "addr", from.Addr,
			"reason", err)
		return
	}
	c := newConn(s, stream, from)
	defer c.w.Close()
	defer c.cancel()
	log := func(level slog.Level, msg string, more ...any) {
		about := []any{"brick", s.cfg.Brick, "client", c.hello.ClientName, "addr", c.from.Addr}
		visit.Log(s.cfg.Log, level, msg, append(about, more...)...)
	}
	if err := c.handshake(); err != nil {
		level := slog.LevelInfo
		if errors.Is(err, syscall.EAGAIN) { // for a moment only: it will ask many times
			level = slog.LevelDebug
		}
		log(level, "client refused", "reason", err)
		return
	}
	visit.Proven()
	defer s.remove(c)
	log(slog.LevelInfo, "client connected")
	err = c.read()
	if why := c.aborted(); why != nil {
		err = why
	}
	nc.Close()
	c.cleanup()
	log(slog.LevelInfo, "client disconnected", "reason", err)
}

func (s *Server) remove(c *conn) {
	if c.meter != nil {
		s.traffic.disconnect(c.meter, time.Now())
	}
	s.mu.Lock()
	delete(s.conns, c.id)
	if id := string(c.hello.ClientID); s.clients[id] == c {
		delete(s.clients, id)
	}
	s.mu.Unlock()
	c.account.Disconnect()
	close(c.gone)
}

// event is told of the translator's news.
func (s *Server) event(e xlator.Event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch e.Kind {
	case xlator.ChildUp:
		s.down = ""
	case xlator.ChildDown:
		s.down = e.Reason
		if s.down == "" {
			s.down = "the brick is temporarily unavailable"
		}
		for _, c := range s.conns {
			if !s.closed {
				s.wg.Go(func() { c.bye(e.Reason) })
			}
		}
	case xlator.Contention, xlator.Invalidate, xlator.Recall, xlator.RecallWrite:
		if e.Client != 0 {
			if c := s.conns[e.Client]; c != nil {
				c.upcall(&e)
			}
			return
		}
		for _, c := range s.conns {
			c.upcall(&e)
		}
	}
}

// heartbeat tells idle clients that the brick is alive, and drops dead ones.
func (s *Server) heartbeat() {
	tick := time.NewTicker(min(timeouts.Heartbeat, s.cfg.IdleTimeout/3, s.cfg.FrameTimeout/3))
	defer tick.Stop()
	for {
		select {
		case <-s.ctx.Done():
			return
		case now := <-tick.C:
			s.mu.Lock()
			for _, c := range s.conns {
				c.beat(now)
			}
			s.mu.Unlock()
		}
	}
}
