package pool

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/gofs/gofs/protocol/identity"
	"github.com/gofs/gofs/protocol/mgmt"
)

// keyName is the file with the key of this node's daemon.
const keyName = "identity.pem"

// errNotSecure: a daemon did not take up encryption. It may be a glusterd.
var errNotSecure = errors.New("the remote daemon does not support encryption")

// ErrRefused is in the error of Serve if the caller is not a node of this pool.
var ErrRefused = errors.New("refused a daemon")

var errOtherPool = errors.New("the remote daemon does not belong to this pool")

// me returns this node's identity for encrypted streams.
func (p *Pool) me() (*identity.Self, error) {
	secrets, err := p.secrets()
	if err != nil {
		return nil, err
	}
	newest := secrets[len(secrets)-1]
	if s := p.shown.Load(); s != nil && bytes.Equal(s.secret, newest) {
		return s.self, nil
	}
	self, err := p.key.Self(p.uuid, secrets...)
	if err == nil {
		p.shown.Store(&shown{newest, self})
	}
	return self, err
}

// shown caches the identity for a secret. Otherwise each stranger's connection would cost signatures.
type shown struct {
	secret []byte
	self   *identity.Self
}

// dialSecure connects to the daemon at addr. The caller has to judge which daemon it has reached.
func (p *Pool) dialSecure(ctx context.Context, addr string) (net.Conn, *identity.Peer, error) {
	nc, err := p.dial(ctx, addr)
	if err != nil {
		return nil, nil, err
	}
	return p.beginSecure(ctx, nc)
}

// beginSecure performs the caller's side of the handshake. It closes nc if that fails.
func (p *Pool) beginSecure(ctx context.Context, nc net.Conn) (net.Conn, *identity.Peer, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTime)
	defer cancel()
	me, err := p.me()
	if err != nil {
		nc.Close()
		return nil, nil, err
	}
	secure, peer, err := me.Begin(ctx, nc)
	if err != nil {
		nc.Close()
		return nil, nil, fmt.Errorf("%w: %w", errNotSecure, err)
	}
	return secure, peer, nil
}

// Secure answers the handshake on a stream of kind mgmt.KindSecure, records in from what the caller has proven, and
// returns the encrypted stream.
func (p *Pool) Secure(ctx context.Context, nc net.Conn, from *Caller) (net.Conn, error) {
	// Count the secrets first. A caller could otherwise stall until after a rekey, and keep a proof of the old one.
	secrets, err := p.secrets()
	if err != nil {
		return nil, err
	}
	me, err := p.me()
	if err != nil {
		return nil, err
	}
	secure, peer, err := me.Answer(ctx, nc)
	if err != nil {
		return nil, err
	}
	from.Peer, from.rekeys = *peer, len(secrets)-1
	return secure, nil
}

// verify refuses a daemon that is no member of the pool, or is not the node whose name it has.
func (p *Pool) verify(peer *identity.Peer) error {
	n, known := p.State().Nodes[peer.Name]
	if !peer.Member && !(peer.Former && n.Key == peer.Key) {
		return errOtherPool
	}
	if known && n.Key != "" && n.Key != peer.Key {
		return fmt.Errorf("a daemon claims to be node %s, but has key %s. The pool knows that node by key %s. If it "+
			"has lost its file %s, probe it again from another node", n.Name(), peer.Key, n.Key, keyName)
	}
	return nil
}

// meet admits the member that has opened a stream.
func (p *Pool) meet(ctx context.Context, nc net.Conn, peer *identity.Peer) error {
	s, err := p.ownState()
	if err != nil {
		return err
	}
	if _, removed := s.Removed[peer.Name]; removed && peer.Former { // it may not know yet
		return mgmt.Meet(ctx, nc, p.standing(), peer.Name, func(string, uint64) error { return mgmt.ErrNotMember })
	}
	if err := p.verify(peer); err != nil {
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
	return mgmt.Meet(ctx, nc, p.standing(), peer.Name, p.peers.admit)
}

// IsServer tells whether peer is a process on a server of the pool.
func (p *Pool) IsServer(peer *identity.Peer) bool {
	_, removed := p.State().Removed[peer.Name]
	return peer.Member && !removed
}
