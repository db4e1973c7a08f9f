package pool

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/gofs/gofs/protocol/identity"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// On a network that is not trusted, a probe could reach a stranger's machine, which would then be of the pool. With an
// invitation both sides prove first that they are the right ones:
//
//  1. A node of the pool makes a token: the fingerprint of its key, and a secret.
//  2. A person takes the token to the new machine, whose daemon connects to the node. It goes on only if the node has
//     that key. Then it sends the secret.
//  3. The node knows the secret, and probes the machine that has sent it, by its key.

// invitations are the secrets that this node has given out for servers, and that were not used yet. Those for clients
// are in the log (store.Invitation).
type invitations struct {
	mu    sync.Mutex
	given map[string]invitation // guarded by mu; by secret
}

type invitation struct {
	login []byte // the token hash of the login that issued it, if any
	until time.Time
	inUse bool
}

func newSecret() string { return strings.ToLower(rand.Text()) }

func (i *invitations) make(login []byte) (secret string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.given == nil {
		i.given = map[string]invitation{}
	}
	secret = newSecret()
	i.given[secret] = invitation{login: login, until: time.Now().Add(store.InviteTime)}
	return secret
}

// take begins the use of a secret, and reports whether it holds, and for what. If so, usedUp must follow.
func (i *invitations) take(secret string) (n invitation, holds bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	n, given := i.given[secret]
	if !given || n.inUse || time.Now().After(n.until) {
		return invitation{}, false
	}
	n.inUse = true
	i.given[secret] = n
	return n, true
}

// usedUp ends the use of a secret. If that failed, it holds on.
func (i *invitations) usedUp(secret string, err error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	n, given := i.given[secret]
	if err == nil {
		delete(i.given, secret)
	} else if given {
		n.inUse = false
		i.given[secret] = n
	}
}

// CheckIssuer refuses an invitation whose login has been revoked, even if this node has not heard of that yet.
func (p *Pool) CheckIssuer(ctx context.Context, login []byte) error {
	if login == nil {
		return nil
	}
	if err := p.CatchUp(ctx); err != nil {
		return err
	}
	if !slices.ContainsFunc(p.State().Web.Logins, func(l store.Login) bool { return slices.Equal(l.Hash, login) }) {
		return mgmt.Errorf("the invitation is invalid because the login that issued it was revoked; ask for a new one")
	}
	return nil
}

// invite answers mgmt.PeerInvite.
func (p *Pool) invite(ctx context.Context, _ *mgmt.None) (*mgmt.Invitation, error) {
	return mgmt.NewInvitation(p.key.Fingerprint(), p.invited.make(mgmt.LoginOf(ctx))), nil
}

// useInvitation answers mgmt.PeerUseInvitation on the new machine.
func (p *Pool) useInvitation(ctx context.Context, q *mgmt.UseInvitationReq) error {
	key, _, err := mgmt.SplitToken(q.Token)
	if err != nil {
		return err
	}
	nc, peer, err := p.dialSecure(ctx, net.JoinHostPort(q.Host, strconv.Itoa(p.cfg.Port)))
	if err != nil {
		return mgmt.Errorf("cannot reach the daemon at %s: %v", q.Host, err)
	}
	p.inviter.Store(&key)
	defer p.inviter.Store(nil)
	_, err = identity.UseToken(ctx, nc, peer, q.Token, mgmt.PeerAdmit)
	return err
}

// admitInvited answers mgmt.PeerAdmit.
func (p *Pool) admitInvited(ctx context.Context, q *mgmt.AdmitReq) (err error) {
	from := CallerOf(ctx)
	given, holds := p.invited.take(q.Secret)
	if holds {
		defer func() { p.invited.usedUp(q.Secret, err) }()
	}
	if from.Peer.Key == "" || !holds {
		return mgmt.Errorf("the invitation is invalid or has expired; create a new one with 'gofs peer invite'")
	}
	if err := p.CheckIssuer(ctx, given.login); err != nil {
		return err
	}
	r, err := p.probeBy(ctx, addrOf(from.Addr), from.Peer.Key)
	if err == nil && r.Message != "" {
		return mgmt.Errorf("%s", r.Message)
	}
	return err
}

// A Caller is the process that has sent a request over TCP.
type Caller struct {
	Addr        net.Addr
	Peer        identity.Peer     // what it has proven
	Certificate *x509.Certificate // of the administrator's own authority, if it came with one
	Root        bool              // it is root on this machine, with all of root's rights

	rekeys int // how often the pool had replaced its secret when Peer was verified
}

type callerKey struct{}

// CalledBy returns the context for requests of a caller.
func CalledBy(ctx context.Context, c Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

// CallerOf returns what CalledBy was given. Without an Addr the request comes from this machine, through a Unix socket.
func CallerOf(ctx context.Context) Caller {
	c, _ := ctx.Value(callerKey{}).(Caller)
	return c
}
