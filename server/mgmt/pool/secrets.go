package pool

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"time"

	"github.com/gofs/gofs/protocol/identity"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// With the pool's secret a detached machine could go on making certificates. So the pool gets a new one:
//
//  1. The removal of the node notes that the secret is known outside (store.Secrets).
//  2. The leader takes the node out of Raft, and then appends a new secret to the log.
//  3. Each daemon believes only that one from then on, and so do its bricks. Connections that stand go on.
//
// A node that was offline has the old secret only. The others know it by its key, and send it the log.

// secrets returns the pool's secrets, oldest first, with all that the log has brought.
func (p *Pool) secrets() ([][]byte, error) {
	// While the node changes pools, the state may still be that of the other one.
	if len(p.State().Secrets.Later) > len(p.saved.now().Later) && p.staying.TryRLock() {
		defer p.staying.RUnlock()
		if err := p.saved.setLater(p.State().Secrets.Later); err != nil {
			return nil, err
		}
	}
	return p.saved.secrets()
}

// rekey answers mgmt.ClusterRekey.
func (p *Pool) rekey(ctx context.Context, _ *mgmt.None) error {
	index, err := p.replaceSecret(ctx)
	if err != nil {
		return err
	}
	return p.confirmRevoked(ctx, index)
}

// replaceSecret commits a new secret, and returns its index in the log.
func (p *Pool) replaceSecret(ctx context.Context) (uint64, error) {
	secrets, err := p.secrets()
	if err != nil {
		return 0, err
	}
	next := make([]byte, keySize)
	rand.Read(next) // never fails
	c := &store.Rekey{Later: append(secrets[1:], next), Readers: slices.Collect(maps.Keys(p.store.Members()))}
	return p.Commit(ctx, &store.Command{Rekey: c})
}

// confirmShutOut waits until the leader has replaced the secret that a detached node knows, and every node has the new
// one. The error says where the old one may still work.
func (p *Pool) confirmShutOut(ctx context.Context) error {
	err := until(ctx, 2*patience, func() error {
		if p.State().Secrets.Known {
			return errors.New("the leader has not replaced it yet; run 'gofs cluster rekey'")
		}
		return nil
	})
	if err != nil {
		return mgmt.Errorf("the node is detached, but still knows the pool's secret: %v", err)
	}
	return p.confirmRevoked(ctx, p.Index())
}

// withdraw ends what no longer holds: a secret that a detached node knows, and certificates whose time is over. This
// node leads.
func (p *Pool) withdraw(ctx context.Context) {
	s := p.State()
	if s.Secrets.Known {
		if _, err := p.replaceSecret(ctx); err != nil {
			p.cfg.Log.Warn("a detached node still knows the pool's secret", "reason", err)
		}
	}
	for _, c := range s.Clients {
		if !c.Until.IsZero() && time.Now().After(c.Until) {
			_, err := p.Commit(ctx, &store.Command{RemoveClient: c.Name})
			p.cfg.Log.Warn("a client's certificate has expired", "client", c.Name, "error", err)
		}
	}
}

// followSecrets passes each new secret to the gossip protocol, and keeps the saved credential current for mounts that
// start while the daemon is offline. It returns when ctx ends.
func (p *Pool) followSecrets(ctx context.Context) {
	var given []byte
	var listed []string
	for {
		changed := p.Changed()
		secrets, err := p.secrets()
		servers := p.provable()
		if err == nil && (!bytes.Equal(given, secrets[len(secrets)-1]) || !slices.Equal(listed, servers)) {
			given, listed = secrets[len(secrets)-1], servers
			err = p.giveSecret(ctx, given)
		}
		if err != nil {
			p.cfg.Log.Error("cannot activate the pool's secret", "error", err)
		}
		if p.State().Secrets.Known {
			p.wake()
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-time.After(round): // the node may have changed pools
		}
	}
}

func (p *Pool) giveSecret(ctx context.Context, secret []byte) error {
	if m := p.peers.members(); m != nil {
		if err := m.Rekey(secret); err != nil {
			return err
		}
	}
	c, err := p.credential(ctx, nil)
	if err != nil {
		return err
	}
	return (*identity.Credential)(c).Save(filepath.Join(p.cfg.Dir, mgmt.ServerCredential))
}

// UntilRekeyed returns a stream that ends when the pool gets a new secret. The other end then proves itself anew, and
// an invited machine learns the new authority. Exception: a stranger has proven nothing that a new secret takes back.
// Example: a daemon that probes this one, just after a probe in the other direction has failed.
func (p *Pool) UntilRekeyed(nc net.Conn, from *Caller) net.Conn {
	peer := &from.Peer
	c := &provenConn{Conn: nc, pool: p, later: from.rekeys}
	if !peer.Member && !peer.Former && p.State().ClientWith(peer.Key) == nil {
		c.stranger = peer.Key
	}
	return c
}

// A provenConn is a stream whose other end has proven itself. A detached machine could keep it open, and be obeyed.
type provenConn struct {
	net.Conn
	pool  *Pool
	later int    // how many later secrets there were at the proof
	node  string // of a daemon, which is known by its key: its stream goes on while it is in the pool
	// stranger is the key of a machine that was unknown at the proof: its stream goes on while it is not invited.
	stranger string
}

func (c *provenConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	s := c.pool.store.State() // State can wait for the disk on probation, and heartbeats must not
	_, member := s.Nodes[c.node]
	if len(s.Secrets.Later) > c.later && !member && (c.stranger == "" || s.ClientWith(c.stranger) != nil) {
		return 0, io.EOF
	}
	return n, err
}
