package identity

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/internal/resvport"
	"github.com/gofs/gofs/protocol/local"
	"github.com/gofs/gofs/protocol/mgmt"
)

// A Source says what this process shows, each time that it connects. It remembers that: the daemon that vouches for the
// process may be down.
type Source struct {
	get  func(context.Context) (*Self, error)
	mu   sync.Mutex
	last *Self // guarded by mu

	proven atomic.Bool // see Proven
}

// NewSource makes a Source that asks get.
func NewSource(get func(context.Context) (*Self, error)) *Source { return &Source{get: get} }

// DaemonSource is for processes that run beside a daemon of the pool. socket is the daemon's.
func DaemonSource(socket string) *Source {
	return NewSource(func(ctx context.Context) (*Self, error) { return FromDaemon(ctx, socket) })
}

// Self returns what this process shows now.
func (s *Source) Self(ctx context.Context) (*Self, error) {
	s.mu.Lock()
	last, limit := s.last, askTime
	s.mu.Unlock()
	if last != nil {
		limit = askAgainTime
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	me, err := s.get(ctx)
	if err != nil && last != nil {
		return last, nil
	}
	if err == nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.last = me
	}
	return me, err
}

// askTime is how long the daemon beside a process may take to vouch for it, askAgainTime if it has done so before. A
// frozen daemon would use up the time that a connection may take.
const (
	askTime      = time.Second
	askAgainTime = 200 * time.Millisecond
)

// A Standing is what a daemon has proven to be.
type Standing uint8

const (
	Unproven  Standing = iota
	OfThePool          // of this process's pool
	Here               // root's, on this machine
)

// Proven reports whether Dial has ever reached a daemon that proved its identity.
func (s *Source) Proven() bool { return s.proven.Load() }

// Dial connects to the daemon at addr, an address of host, and reports what that daemon has proven. Root needs no
// credential for the daemon on its own machine. Other daemons treat a process without one as unauthenticated.
func (s *Source) Dial(ctx context.Context, host, addr string) (*mgmt.Client, Standing, error) {
	if nc, err := local.DialDaemon(ctx, addr); err == nil {
		return s.clientOn(nc, Here)
	}
	me, err := s.Self(ctx)
	if err != nil {
		me = new(Self)
	}
	nc, peer, err := me.reach(ctx, addr)
	if err != nil {
		return nil, Unproven, fmt.Errorf("%w: %w", mgmt.ErrConnection, err)
	}
	if peer.Member {
		return s.clientOn(nc, OfThePool)
	}
	if here, err := local.DialDaemon(ctx, addr); err == nil { // it has started since the first try
		nc.Close()
		return s.clientOn(here, Here)
	}
	if s.requiresProof(me, nc) {
		nc.Close()
		return nil, Unproven, fmt.Errorf("%w: the server at %s cannot prove that it belongs to this machine's pool; "+
			"if it is in another pool, or this machine has several and has not used that name yet, mount with a new "+
			"invitation; if it admits this machine by address, name an unused key file with -o credential=FILE",
			mgmt.ErrConnection, host)
	}
	return s.clientOn(nc, Unproven)
}

// requiresProof reports whether the daemon behind nc must belong to this process's pool. Any user can listen on the
// daemon's port while it is offline and serve a volume with a setuid file, and a server can have any number of names.
// So a process that knows a pool requires proof everywhere.
//
// A client that merely runs an unused daemon has a CA but no servers. It requires proof only on its own machine.
func (s *Source) requiresProof(me *Self, nc net.Conn) bool {
	return s.Proven() || len(me.servers) > 0 || me.authority != nil && local.Is(nc)
}

func (s *Source) clientOn(nc net.Conn, is Standing) (*mgmt.Client, Standing, error) {
	c, err := mgmt.NewClient(nc)
	if err != nil {
		return nil, Unproven, err
	}
	if is != Unproven {
		s.proven.Store(true)
	}
	return c, is, nil
}

// FromDaemon returns what a process of root's shows that runs beside a daemon of the pool. at is the path of the
// daemon's socket, or its host:port.
func FromDaemon(ctx context.Context, at string) (*Self, error) {
	nc, err := local.DialDaemon(ctx, at)
	if err != nil {
		return nil, err
	}
	c, err := mgmt.NewClient(nc)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	credential, err := mgmt.ProcessCredential.Call(ctx, c, nil)
	if err != nil {
		return nil, err
	}
	return (*Credential)(credential).Self()
}

// Knows reports whether the pool has a server that is called host.
func (s *Self) Knows(host string) bool {
	return slices.ContainsFunc(s.servers, func(known string) bool { return strings.EqualFold(known, host) })
}

// reach connects to the daemon at addr, and tells which one answers.
func (s *Self) reach(ctx context.Context, addr string) (net.Conn, *Peer, error) {
	nc, err := resvport.Dial(ctx, nil, addr)
	if err != nil {
		return nil, nil, err
	}
	secure, peer, err := s.Begin(ctx, nc)
	if err != nil {
		nc.Close()
		return nil, nil, err
	}
	return secure, peer, nil
}

// Load reads what Save has written.
func Load(file string) (*Credential, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	var c Credential
	if err := json.Unmarshal(text, &c); err != nil {
		return nil, fmt.Errorf("%s cannot be read: %w", file, err)
	}
	return &c, nil
}

// Save writes the credential to a file that only root can read.
func (c *Credential) Save(file string) error {
	text, err := json.Marshal(c)
	if err != nil {
		return err
	}
	return durable.WriteFile(file, text, 0o600)
}

// Accept uses the token of an invitation for a machine that mounts volumes: the pool notes c's key, and c the pool. The
// daemon at addr must be the one that has made the token.
func (c *Credential) Accept(ctx context.Context, addr, token string) error {
	me, err := c.Self()
	if err != nil {
		return err
	}
	secure, peer, err := me.reach(ctx, addr)
	if err != nil {
		return err
	}
	r, err := UseToken(ctx, secure, peer, token, mgmt.ClientAdmit)
	if err == nil {
		c.Trust = r.Trust
	}
	return err
}

// UseToken sends the secret of an invitation with admit, if peer is the daemon that has made it. It closes nc.
func UseToken[R any](ctx context.Context, nc net.Conn, peer *Peer, token string,
	admit mgmt.Method[mgmt.AdmitReq, R]) (none R, err error) {
	defer nc.Close()
	key, secret, err := mgmt.SplitToken(token)
	if err != nil {
		return none, err
	}
	if peer.Key != key {
		return none, fmt.Errorf("the daemon at %s has key %s, but the invitation is from the server with key %s",
			nc.RemoteAddr(), peer.Key, key)
	}
	c, err := mgmt.NewClient(nc)
	if err != nil {
		return none, err
	}
	defer c.Close()
	return admit.Call(ctx, c, &mgmt.AdmitReq{Secret: secret})
}
