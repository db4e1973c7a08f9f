package server

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/protocol/identity"
	"github.com/gofs/gofs/protocol/local"
	"github.com/gofs/gofs/protocol/machines"
	"github.com/gofs/gofs/protocol/strangers"
	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/permit"
)

// Origin is where a connection comes from.
type Origin struct {
	Addr      net.Addr      // the client's, also if it did not come over TCP
	Local     bool          // the client is a process of root's on this machine
	Peer      identity.Peer // what it has proven
	Encrypted bool
}

// open reads the preambles of a connection. It returns the stream in which the frames come.
func (s *Server) open(nc net.Conn, visit *strangers.Visit) (net.Conn, Origin, error) {
	from := Origin{Addr: local.RemoteAddr(nc), Local: local.IsSocket(nc)}
	next, err := wire.ReadPreamble(nc, wire.Preamble, wire.SecurePreamble)
	if err != nil || next == wire.Preamble {
		return nc, from, err
	}
	if s.cfg.Identity == nil {
		return nil, from, errors.New("this brick does not have encryption enabled")
	}
	ctx, cancel := context.WithTimeout(s.ctx, s.cfg.HandshakeTimeout)
	defer cancel()
	visit.AwaitTurn(ctx)
	me, err := s.cfg.Identity(ctx)
	if err != nil {
		return nil, from, fmt.Errorf("the brick cannot authenticate itself: %w", err)
	}
	t, peer, err := me.Answer(ctx, &wire.Records{Conn: nc})
	if err != nil {
		return nil, from, err
	}
	if from.Peer = *peer; peer.Member {
		visit.Proven()
	}
	if next, err = wire.ReadPreamble(t, wire.Preamble, wire.ClearPreamble); err != nil || next == wire.Preamble {
		from.Encrypted = true
		return &wire.Secure{Conn: t}, from, err
	}
	if _, err = t.Write([]byte(wire.ClearPreamble)); err == nil {
		_, err = wire.ReadPreamble(nc, wire.Preamble)
	}
	return nc, from, err
}

// judge refuses a client, or gives its connection the view that it may have. A stranger is told no name.
func (s *Server) judge(c *conn) error {
	h := c.hello
	if h.Version != wire.Version { // with EACCES, even the oldest mount shows the reason to its user
		return fmt.Errorf("this brick speaks version %d of the protocol, not %d; install the same gofs on servers "+
			"and clients, then restart the bricks and mounts: %w", wire.Version, h.Version, syscall.EACCES)
	}
	rights, disk, err := permit.Rights{}, cmp.Or(s.cfg.Disk, s.top), error(nil)
	if s.cfg.Auth != nil {
		if rights, err = s.cfg.Auth(c.from, h); err != nil {
			return err
		}
		if err := cmp.Or(checkPeer(h, rights), checkIncarnation(h, rights)); err != nil {
			return err
		}
	}
	c.machine, c.source, c.isServer = s.machineOf(&c.from, &rights), s.sourceOf(c), rights.Server
	if h.Snapshot != 0 {
		if s.cfg.Snapshot == nil {
			return fmt.Errorf("this brick has no snapshots: %w", syscall.ENOENT)
		}
		if c.graph, err = s.cfg.Snapshot(h.Snapshot); err != nil {
			return err
		}
		if c.top = c.graph; s.cfg.Auth != nil {
			c.top = permit.OverSnapshot(c.graph, disk, rights)
		}
	} else if s.cfg.Auth != nil {
		c.top = permit.Over(c.graph, disk, rights)
	}
	switch {
	case h.Brick != "" && h.Brick != s.cfg.Brick:
		return fmt.Errorf("this is brick %s, not %s: %w", s.cfg.Brick, h.Brick, syscall.ENOENT)
	case h.Volume != "" && h.Volume != s.cfg.Volume && h.Volume != s.cfg.VolumeID:
		return fmt.Errorf("this brick belongs to volume %s, not %s: %w", s.cfg.Volume, h.Volume, syscall.EINVAL)
	}
	return nil
}

// machineOf returns the name of a client's account; "" for a server of the pool.
func (s *Server) machineOf(from *Origin, rights *permit.Rights) string {
	switch {
	case from.Local || rights.Server:
		return ""
	case s.cfg.Invited != nil && s.cfg.Invited(from.Peer.Key):
		return machines.Name(from.Peer.Key, from.Addr)
	}
	return machines.Name("", from.Addr)
}

// register counts a connection against its machine, and lists it. mu is held.
func (s *Server) register(c *conn) (err error) {
	limits, files := s.cfg.PerMachine, syscall.Rlimit{Cur: 1 << 20}
	syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files)
	share := int(min(files.Cur, 1<<20)) / 4
	if c.machine == "" {
		share *= 2
	}
	limits.Handles = cmp.Or(limits.Handles, share)
	if c.account, err = s.cfg.Memory.machines.Connect(c.machine, limits); err != nil {
		return fmt.Errorf("%w: %w", err, syscall.EUSERS)
	}
	s.reclaim(c)
	s.noteReturn(c)
	s.conns[c.id] = c
	if !c.hello.Peer {
		c.meter = s.traffic.connect(c.source)
	}
	if len(c.hello.ClientID) > 0 {
		s.clients[string(c.hello.ClientID)] = c
	}
	return nil
}

// passesFor reports whether c has the name of another machine's connection or mount. It would have its locks then.
func (c *conn) passesFor(other *conn) bool {
	mine, theirs := &c.from, &other.from
	if mine.Local || mine.Peer.Member || !theirs.Local && (theirs.Peer.Key == "" || theirs.Peer.Key == mine.Peer.Key) {
		return false
	}
	if theirs.Local && local.Is(c.nc) { // a mount that has not got through the socket this time
		return false
	}
	return c.hello.Mount != 0 && c.hello.Mount == other.hello.Mount ||
		len(c.hello.ClientID) > 0 && bytes.Equal(c.hello.ClientID, other.hello.ClientID)
}

// admit checks a Hello and registers its connection. It waits for the clean-up of an
// earlier connection of the same client.
func (s *Server) admit(c *conn) error {
	h := c.hello
	rules := -1
	for {
		s.mu.Lock()
		if now := s.rules; now != rules {
			s.mu.Unlock()
			if err := s.judge(c); err != nil {
				return err
			}
			rules = now
			continue // they may have changed meanwhile
		}
		if s.closed {
			s.mu.Unlock()
			return fmt.Errorf("the brick is stopping: %w", syscall.EAGAIN)
		}
		if s.down != "" {
			defer s.mu.Unlock()
			return fmt.Errorf("%s: %w", s.down, syscall.EAGAIN)
		}
		if slices.ContainsFunc(slices.Collect(maps.Values(s.conns)), c.passesFor) {
			s.mu.Unlock()
			return fmt.Errorf("another machine is connected under the name of this mount: %w", syscall.EACCES)
		}
		if err := s.enterIncarnation(h); err != nil {
			s.mu.Unlock()
			return err
		}
		old, why := s.predecessorOf(h)
		if old == nil {
			defer s.mu.Unlock()
			return s.register(c)
		}
		s.mu.Unlock()
		old.abort(why)
		select {
		case <-old.gone:
		case <-time.After(s.cfg.HandshakeTimeout):
			return fmt.Errorf("an earlier connection of this client is not cleaned up yet: %w", syscall.EAGAIN)
		case <-s.ctx.Done():
		}
	}
}

// Recheck gives connected clients their new rights, after Config.Auth has changed its mind. Those that judge refuses
// are cut off. It returns when they are told.
func (s *Server) Recheck(judge func(Origin, *wire.Hello) (permit.Rights, error)) {
	s.mu.Lock()
	s.rules++
	conns := slices.Collect(maps.Values(s.conns))
	s.mu.Unlock()
	s.endRefusedGrace(func(from Origin, h *wire.Hello) bool {
		_, err := judge(from, h)
		return fop.Errno(err) == syscall.EACCES
	})
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, c := range conns {
		wg.Go(func() {
			rights, err := judge(c.from, c.hello)
			if err = cmp.Or(err, checkPeer(c.hello, rights)); err != nil {
				c.bye(err.Error())
			} else if view, ok := c.top.(*permit.View); ok {
				view.Set(rights)
			}
		})
	}
}

// Fence cuts off the workers with lower fencing tokens, which Config.Auth must already refuse. It reports whether all
// of their requests have ended.
func (s *Server) Fence(token uint64) bool {
	s.mu.Lock()
	if s.fencingToken < token {
		s.fencingToken = token
		s.rules++
	}
	conns := slices.Collect(maps.Values(s.conns))
	s.mu.Unlock()
	for _, c := range conns {
		if c.hello.IsFencedBy(token) {
			c.bye("a later attempt of geo-replication has begun")
			select {
			case <-c.gone:
			case <-time.After(s.cfg.HandshakeTimeout):
				return false
			}
		}
	}
	return true
}
