// Package client is a translator whose child is across the network. It turns fops into calls to a brick's
// protocol/server. A lost connection becomes ChildDown, ENOTCONN and, later, ChildUp.
//
// # Sessions
//
// A session is one connection, from a successful handshake to its loss. A client reconnects for ever in the background.
// Before ChildUp is told, a new session opens all files and directories again under their old handles. It also
// reclaims the POSIX and flock locks that were held through them. If a file cannot be opened again, or another program
// may have had one of its locks meanwhile, all later fops on it fail with EBADFD.
//
// On loss ChildDown is told first; only then do the pending calls fail with ENOTCONN;
// only then is a new connection made.
//
// With option idle-timeout, a connection that is not used is closed until the next request (idle.go).
//
// # Cancellation
//
// When ctx of a call ends, the call is abandoned: its answer will be thrown away. Some calls leave something behind for
// their caller, a lock or an open handle. They are cancelled at the server instead, and their answer is awaited: it may
// still be a success.
//
// # Intercepts
//
// Everything; it is a leaf.
//
// # Volfile
//
//	volume demo-client-0
//	    type protocol/client
//	    option remote-host server1
//	    option remote-subvolume /bricks/demo
//	    option volume demo
//	    option ping-timeout 5
//	end-volume
//
// Further options: remote-port (skips asking for it), volume-id, graph, confirms, grace, client-id, mount, peer,
// label (see wire.Hello), and relay-writes (relay.go).
package client

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gofs/gofs/internal/resvport"
	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/protocol/identity"
	"github.com/gofs/gofs/protocol/local"
	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A Place is where a brick listens on its host.
type Place struct {
	Port   int    // TCP
	Socket string // for clients on the same machine, see protocol/local; "": none
}

// A Resolver asks the management daemon on host where the brick listens.
type Resolver func(ctx context.Context, host, brick string) (Place, error)

// A Dialer connects to a brick.
type Dialer func(ctx context.Context, host, brick string) (net.Conn, error)

// An Identifier returns what this process shows to bricks. If that knows a pool, bricks have to prove to be of it.
type Identifier func(ctx context.Context) (*identity.Self, error)

// New creates the translator type protocol/client; resolve is asked before each connection, as a brick may come back on
// another port.
func New(resolve Resolver, identify Identifier) xlator.New {
	return func(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
		fixed, err := opts.Int("remote-port", 0)
		if err != nil {
			return nil, err
		}
		encrypted, err := opts.Bool("transport.socket.ssl-enabled", false)
		if err != nil {
			return nil, err
		}
		_, proves := opts["transport.socket.ssl-enabled"] // bricks outside any pool have no keys
		return NewDialer(func(ctx context.Context, host, brick string) (net.Conn, error) {
			at := Place{Port: int(fixed)}
			if at.Port == 0 {
				var err error
				if at, err = resolve(ctx, host, brick); err != nil {
					return nil, err
				}
			}
			nc, err := dialPlace(ctx, env.Log, host, at)
			if err != nil || !proves || local.IsSocket(nc) { // only root could listen there
				return nc, err
			}
			return prove(ctx, nc, identify, encrypted)
		})(env, opts, subvols)
	}
}

// Proving wraps a Dialer of TCP connections, so that both ends prove who they are as with New. encrypted is the value
// of client.ssl.
func Proving(dial Dialer, identify Identifier, encrypted bool) Dialer {
	return func(ctx context.Context, host, brick string) (net.Conn, error) {
		nc, err := dial(ctx, host, brick)
		if err != nil {
			return nil, err
		}
		return prove(ctx, nc, identify, encrypted)
	}
}

// prove is secure within the time of ctx. It closes nc if it fails.
func prove(ctx context.Context, nc net.Conn, identify Identifier, encrypted bool) (net.Conn, error) {
	defer context.AfterFunc(ctx, func() { nc.Close() })()
	stream, err := secure(ctx, nc, identify, encrypted)
	if err != nil {
		nc.Close()
	}
	return stream, err
}

// secure begins TLS with a brick, and ends it after the handshake unless the volume is encrypted.
func secure(ctx context.Context, nc net.Conn, identify Identifier, encrypted bool) (net.Conn, error) {
	me, err := identify(ctx)
	if err != nil {
		return nil, fmt.Errorf("this machine cannot authenticate to the brick: %w: %w", err, syscall.EACCES)
	}
	if _, err = nc.Write([]byte(wire.SecurePreamble)); err != nil {
		return nil, err
	}
	t, peer, err := me.Encrypt(ctx, &wire.Records{Conn: nc})
	switch {
	case err != nil:
		return nil, err
	case me.Authority() != nil && !peer.Member:
		return nil, errors.New("the brick belongs to another pool, or its server does not have the pool's new secret")
	case encrypted:
		return &wire.Secure{Conn: t}, nil
	}
	if _, err = t.Write([]byte(wire.ClearPreamble)); err == nil {
		_, err = wire.ReadPreamble(t, wire.ClearPreamble)
	}
	return nc, err
}

// dialPlace connects in the best way that there is.
func dialPlace(ctx context.Context, log *slog.Logger, host string, at Place) (net.Conn, error) {
	addr := net.JoinHostPort(host, strconv.Itoa(at.Port))
	if at.Socket != "" {
		c, err := local.Dial(ctx, at.Socket, addr)
		if err == nil {
			return c, nil
		}
		log.Debug("cannot use the brick's local socket; falling back to TCP", "addr", addr, "reason", err)
	}
	c, err := resvport.Dial(ctx, nil, addr)
	wire.LimitUnsent(c)
	return c, err
}

// NewDialer is New for connections that are made in another way.
func NewDialer(dial Dialer) xlator.New {
	return func(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
		if len(subvols) > 0 {
			return nil, fmt.Errorf("%s: protocol/client takes no subvolumes", env.Name)
		}
		timeout, err := opts.Seconds("ping-timeout", timeouts.Ping)
		if err != nil {
			return nil, err
		}
		if timeout <= 0 {
			return nil, fmt.Errorf("%s: option ping-timeout must be above 0", env.Name)
		}
		idle, err := opts.Seconds("idle-timeout", 0)
		if err != nil {
			return nil, err
		}
		graph, err := opts.Int("graph", 0)
		if err != nil {
			return nil, err
		}
		confirms, err := opts.Bool("confirms", false)
		if err != nil {
			return nil, err
		}
		grace, err := opts.Int("grace", 0)
		if err != nil {
			return nil, err
		}
		snapshot, err := opts.Int("snapshot", 0)
		if err != nil {
			return nil, err
		}
		level, err := feature.Parse("the volume", opts.Str(feature.Option, ""))
		if err != nil {
			return nil, err
		}
		timeline, err := opts.Int("timeline", 0)
		if err != nil {
			return nil, err
		}
		token, err := opts.Int("epoch", 0)
		if err != nil {
			return nil, err
		}
		incarnation, err := opts.Int("incarnation", 0)
		if err != nil {
			return nil, err
		}
		if incarnation != 0 { // a brick that restarts must hear of it, to fence off the earlier ones
			idle = 0
		}
		peer, err := opts.Bool("peer", false)
		if err != nil {
			return nil, err
		}
		relay, err := parseRelayMode(opts)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", env.Name, err)
		}
		host, _ := os.Hostname()
		c := &client{
			env: env, dial: dial, pingTimeout: timeout, idleTimeout: idle, relayMode: relay,
			host: opts.Str("remote-host", "localhost"),
			hello: wire.Hello{
				Version: wire.Version, ClientID: make([]byte, 16),
				ClientName: fmt.Sprintf("%s-%d-%s", host, os.Getpid(), env.Name),
				Volume:     opts.Str("volume", opts.Str("volume-id", "")),
				Brick:      opts.Str("remote-subvolume", ""),
				Graph:      uint64(graph), Confirms: confirms, Grace: uint32(grace),
				Snapshot: uint64(snapshot), Timeline: uint64(timeline), FencingToken: uint64(token), Peer: peer,
				Host: host, Label: opts.Str("label", filepath.Base(os.Args[0])),
				Level: level, Newest: feature.Supported().Newest, Incarnation: uint64(incarnation),
			},
			handles:  map[uint64]handle{},
			stopped:  make(chan struct{}),
			relaying: make(chan struct{}, 1),
		}
		rand.Read(c.hello.ClientID)
		if id := opts.Str("client-id", ""); id != "" { // this process follows another one, or will be followed
			sum := sha256.Sum256([]byte(id))
			copy(c.hello.ClientID, sum[:])
		}
		if name := opts.Str("mount", ""); name != "" {
			sum := sha256.Sum256([]byte(name))
			c.hello.Mount = binary.BigEndian.Uint64(sum[:])
		}
		ctx, stop := context.WithCancel(context.Background()) // until Close
		c.stop = stop
		go c.run(ctx)
		return c, nil
	}
}

// Labeled wraps New, so that gofs top shows its clients with this label. If label is "", they keep the name of the
// executable.
func Labeled(make xlator.New, label string) xlator.New {
	return func(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
		if label != "" {
			opts = maps.Clone(opts)
			opts["label"] = label
		}
		return make(env, opts, subvols)
	}
}

// Reporting wraps New for a mount, whose clients keep the bricks informed of its mode for volume status. A change of
// closeWaits reaches them within a second.
func Reporting(make xlator.New, closeWaits *atomic.Bool) xlator.New {
	return func(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
		x, err := make(env, opts, subvols)
		if c, ok := x.(*client); ok {
			c.closeWaits.Store(closeWaits)
		}
		return x, err
	}
}

// client is the translator.
//
// Lock order: mu before locks.mu. eventMu is held while watchers are told.
type client struct {
	env         xlator.Env
	dial        Dialer
	host        string
	hello       wire.Hello
	pingTimeout time.Duration
	idleTimeout time.Duration // 0 for none
	followed    atomic.Bool   // another process is expected to go on as this client
	ejected     atomic.Bool   // the brick must write to its disk before it is used again
	pool        xlator.Pool
	watchers    xlator.Watchers

	relayMode relayMode
	router    router        // for the chains that begin with this brick
	relaying  chan struct{} // full while one of them has its turn to send

	closeWaits atomic.Pointer[atomic.Bool] // see Reporting; nil unless the process is a mount
	gate       atomic.Pointer[timedGate]   // see Pausing; likewise

	pauseAfter atomic.Pointer[func(report func())] // see DelayPause; usually nil

	eventMu sync.Mutex
	state   *xlator.Event // the last ChildUp or ChildDown; nil until the first attempt to connect has ended

	cur        atomic.Pointer[session]  // where fops go; nil: down or dormant
	dormant    atomic.Pointer[dormancy] // usually nil
	lastHandle atomic.Uint64
	lastBurst  atomic.Uint64
	lastID     uint64 // of a session; only run uses it

	mu        sync.Mutex
	restoring chan struct{}     // closed when sess has been set up, or could not be; nil: there was none yet
	sess      *session          // the session that handles belong to, perhaps still being set up
	handles   map[uint64]handle // all open files and directories

	locks fop.LockTable

	stop    context.CancelFunc
	stopped chan struct{} // run has returned
}

// handle is an open file or directory that a new session opens again.
type handle interface {
	reopen(ctx context.Context, s *session)
}

var _ xlator.Xlator = (*client)(nil)

// Watch adds a function to be told of events. It hears at once of a brick that is offline too, or it would wait for a
// first attempt to connect that has already failed.
func (c *client) Watch(f func(xlator.Event)) {
	c.eventMu.Lock()
	defer c.eventMu.Unlock()
	c.watchers.Add(f)
	if c.state != nil {
		f(*c.state)
	}
}

// Close ends the connection and everything that runs for it.
func (c *client) Close() error {
	c.stop()
	<-c.stopped
	return nil
}

// session returns the connection that a request has to travel over.
//
// A request that is bound to none may rely on a lock that has ended with the previous one. That has tripped its guards
// by the time that there is a new connection.
func (c *client) session(q *fop.Req) (*session, error) {
	s := c.cur.Load()
	if s == nil || q.Session != 0 && q.Session != s.id || !s.markUsed() {
		return nil, syscall.ENOTCONN
	}
	if err := q.Guards.Err(); err != nil && q.Session == 0 {
		return nil, err
	}
	return s, nil
}

// call performs a fop that is not on a handle.
func call[Q, R any](ctx context.Context, c *client, f *wire.Fop[Q, R], q *Q) (*R, error) {
	s, err := c.connected(ctx, f.Base(q))
	if err != nil {
		return nil, err
	}
	return do(ctx, s, f, q, transfer{})
}

// callLock is call for the fops that may take a lock.
func callLock[Q any](ctx context.Context, c *client, f *wire.Fop[Q, fop.LockReply], q *Q) (*fop.LockReply, error) {
	s, err := c.connected(ctx, f.Base(q))
	if err != nil {
		return nil, err
	}
	r, err := do(ctx, s, f, q, transfer{keep: true})
	if err == nil {
		r.Session = s.id
	}
	return r, err
}

func (c *client) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	return call(ctx, c, &wire.Lookup, q)
}

func (c *client) Mkdir(ctx context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	return beginEntry(ctx, c, &wire.Mkdir, q)()
}

func (c *client) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	return beginEntry(ctx, c, &wire.Mknod, q)()
}

func (c *client) Symlink(ctx context.Context, q *fop.SymlinkReq) (*fop.EntryReply, error) {
	return beginEntry(ctx, c, &wire.Symlink, q)()
}

func (c *client) Link(ctx context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	return beginEntry(ctx, c, &wire.Link, q)()
}

func (c *client) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	return call(ctx, c, &wire.Unlink, q)
}

func (c *client) Rmdir(ctx context.Context, q *fop.RmdirReq) (*fop.RemoveReply, error) {
	return call(ctx, c, &wire.Rmdir, q)
}

func (c *client) Rename(ctx context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	return call(ctx, c, &wire.Rename, c.atLevel(q))
}

// atLevel drops the conditions of a rename while some replicas might ignore them, and others refuse it.
func (c *client) atLevel(q *fop.RenameReq) *fop.RenameReq {
	if c.hello.Level >= feature.RenameConditions {
		return q
	}
	plain := *q
	plain.Replaces, plain.OnlyFile = fop.GFID{}, false
	return &plain
}

func (c *client) Stat(ctx context.Context, q *fop.StatReq) (*fop.StatReply, error) {
	return call(ctx, c, &wire.Stat, q)
}

func (c *client) Setattr(ctx context.Context, q *fop.SetattrReq) (*fop.InodeReply, error) {
	return call(ctx, c, &wire.Setattr, q)
}

func (c *client) Truncate(ctx context.Context, q *fop.TruncateReq) (*fop.InodeReply, error) {
	return call(ctx, c, &wire.Truncate, q)
}

func (c *client) Readlink(ctx context.Context, q *fop.ReadlinkReq) (*fop.ReadlinkReply, error) {
	return call(ctx, c, &wire.Readlink, q)
}

func (c *client) Statfs(ctx context.Context, q *fop.StatfsReq) (*fop.StatfsReply, error) {
	return call(ctx, c, &wire.Statfs, q)
}

func (c *client) Links(ctx context.Context, q *fop.LinksReq) (*fop.LinksReply, error) {
	return call(ctx, c, &wire.Links, q)
}

func (c *client) Decide(ctx context.Context, q *fop.DecideReq) (*fop.Answer, error) {
	return xlator.DecideAlone(ctx, c.Brick(), q)
}

func (c *client) Find(ctx context.Context, q *fop.FindReq) (*fop.FindReply, error) {
	return call(ctx, c, &wire.Find, q)
}

func (c *client) Getxattr(ctx context.Context, q *fop.GetxattrReq) (*fop.GetxattrReply, error) {
	return call(ctx, c, &wire.Getxattr, q)
}

func (c *client) Setxattr(ctx context.Context, q *fop.SetxattrReq) (*fop.InodeReply, error) {
	return call(ctx, c, &wire.Setxattr, q)
}

func (c *client) Removexattr(ctx context.Context, q *fop.RemovexattrReq) (*fop.InodeReply, error) {
	return call(ctx, c, &wire.Removexattr, q)
}

func (c *client) Xattrop(ctx context.Context, q *fop.XattropReq) (*fop.XattropReply, error) {
	return call(ctx, c, &wire.Xattrop, q)
}

func (c *client) Inodelk(ctx context.Context, q *fop.InodelkReq) (*fop.LockReply, error) {
	return callLock(ctx, c, &wire.Inodelk, q)
}

func (c *client) Entrylk(ctx context.Context, q *fop.EntrylkReq) (*fop.LockReply, error) {
	return callLock(ctx, c, &wire.Entrylk, q)
}

func (c *client) Release(ctx context.Context, q *fop.ReleaseReq) (*fop.ReleaseReply, error) {
	r, err := call(ctx, c, &wire.Release, q)
	if err == nil && len(r.Errnos) != len(q.Items) {
		return nil, fmt.Errorf("released %d locks but got %d results: %w", len(q.Items), len(r.Errnos), syscall.EIO)
	}
	return r, err
}

// Forget is a hint: it travels with whatever is sent next, and is lost if the
// connection is.
func (c *client) Forget(_ context.Context, q *fop.ForgetReq) (*fop.Empty, error) {
	s := c.cur.Load()
	if s == nil {
		return nil, syscall.ENOTCONN
	}
	head := c.pool.Get(wire.HeaderSize)
	head.B = wire.Forget.Req.Append(head.B, q)
	s.w.SendLazy(wire.Header{Kind: wire.KindRequest, Op: wire.OpForget}, head)
	return &fop.Empty{}, nil
}

// Disconnect sets what the brick is to do when Close ends the connection.
func (c *client) Disconnect(_ context.Context, q *fop.DisconnectReq) (*fop.Empty, error) {
	followed := q.Programs == fop.KeepProgramLocks
	c.followed.Store(followed)
	if s := c.cur.Load(); followed && s != nil {
		s.postStatus(&wire.Status{Leaving: true})
	}
	return &fop.Empty{}, nil
}
