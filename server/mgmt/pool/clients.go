package pool

import (
	"context"
	"crypto/sha256"
	"os"
	"path"
	"slices"
	"time"

	"github.com/gofs/gofs/protocol/identity"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// credential answers mgmt.ProcessCredential.
func (p *Pool) credential(context.Context, *mgmt.None) (*mgmt.Credential, error) {
	secrets, err := p.secrets()
	if err != nil {
		return nil, err
	}
	c, err := identity.Issue(p.uuid, secrets...)
	if err != nil {
		return nil, err
	}
	c.Servers = p.provable()
	return (*mgmt.Credential)(c), nil
}

// provable are the names and addresses of the nodes that can prove to be of the pool. Those that have not told
// their key yet are left out.
func (p *Pool) provable() (hosts []string) {
	for _, n := range p.State().Nodes {
		if n.Key != "" {
			hosts = append(hosts, n.Hosts...)
		}
	}
	slices.Sort(hosts)
	return hosts
}

// trust says how this pool's servers are recognized.
func (p *Pool) trust() (*mgmt.Trust, error) {
	me, err := p.me()
	if err != nil {
		return nil, err
	}
	return &mgmt.Trust{Authority: me.Authority(), Servers: p.provable()}, nil
}

// trustFor answers mgmt.ClientTrust.
func (p *Pool) trustFor(ctx context.Context, _ *mgmt.None) (*mgmt.Trust, error) {
	if p.State().ClientWith(CallerOf(ctx).Peer.Key) == nil {
		return nil, &mgmt.Error{Code: mgmt.CodeNotAdmitted, Message: "this machine has no invitation"}
	}
	return p.trust()
}

// inviteClient answers mgmt.ClientInvite.
func (p *Pool) inviteClient(ctx context.Context, q *mgmt.InviteReq) (*mgmt.Invitation, error) {
	if !store.ValidClient(q.Name) {
		return nil, mgmt.Errorf("%q is not a valid machine name; use up to 64 letters, digits and -._", q.Name)
	}
	if err := p.CatchUp(ctx); err != nil {
		return nil, err
	}
	grant := store.Grant{Volume: q.Volume, ReadOnly: q.ReadOnly}
	if dir := path.Clean("/" + q.Dir); dir != "/" {
		grant.Dir = dir
	}
	if q.Volume != "" {
		v, err := p.Volume(q.Volume)
		if err != nil {
			return nil, err
		}
		grant.VolumeID = v.ID
	}
	if grant.ReadOnly || grant.Dir != "" {
		if err := p.restrictClient(ctx, q, grant); err != nil {
			return nil, err
		}
	}
	secret := newSecret()
	hash := sha256.Sum256([]byte(secret))
	issued := &store.Invitation{Hash: hash[:], Client: q.Name, Grant: grant, Login: mgmt.LoginOf(ctx),
		Issued: time.Now().UTC()}
	if _, err := p.Commit(ctx, &store.Command{AddInvitation: issued}); err != nil {
		return nil, err
	}
	r := mgmt.NewInvitation(p.key.Fingerprint(), secret)
	if hosts := p.self().Hosts; len(hosts) > 0 {
		r.Host = hosts[0]
	} else {
		r.Host, _ = os.Hostname() // the line has a gap then
	}
	return r, nil
}

// restrictClient applies the limits of a new invitation immediately. The machine could otherwise keep its rights by
// ignoring the invitation, or get them back with an earlier one.
func (p *Pool) restrictClient(ctx context.Context, q *mgmt.InviteReq, limit store.Grant) error {
	c := &store.Command{RestrictClient: &store.RestrictClient{Name: q.Name, Limit: limit}}
	return p.takeAccess(ctx, q.Name, c)
}

// takeAccess commits a command that takes rights from a machine. If the machine has only been invited so far, no node
// has to confirm that: using an invitation goes through the log too, and fails there.
func (p *Pool) takeAccess(ctx context.Context, name string, c *store.Command) error {
	if slices.ContainsFunc(p.State().Clients, func(c store.Client) bool { return c.Name == name }) {
		return p.Revoke(ctx, c)
	}
	return p.Spread(ctx, c)
}

// admitClient answers mgmt.ClientAdmit.
func (p *Pool) admitClient(ctx context.Context, q *mgmt.AdmitReq) (*mgmt.Admitted, error) {
	hash := sha256.Sum256([]byte(q.Secret))
	given := p.State().InvitationWith(hash[:])
	if given == nil || given.Expired(time.Now()) {
		return nil, store.InvalidInvitation()
	}
	if err := p.CheckIssuer(ctx, given.Login); err != nil {
		return nil, err
	}
	key := CallerOf(ctx).Peer.Key
	if key == "" {
		return nil, mgmt.BadRequest("this machine presented no key")
	}
	return p.addClient(ctx, given.Client, &store.Command{UseInvitation: &store.UseInvitation{Hash: hash[:], Key: key}})
}

// certifyClient answers mgmt.ClientCertify. Machines may share a certificate, so the name has a part of the key.
func (p *Pool) certifyClient(ctx context.Context, q *mgmt.CertifyReq) (*mgmt.Admitted, error) {
	shown := CallerOf(ctx).Certificate
	if shown == nil || shown.Subject.CommonName == "" || len(q.Key) != len(p.key.Fingerprint()) ||
		!store.ValidClient(q.Key) {
		return nil, &mgmt.Error{Code: mgmt.CodeNotAdmitted, Message: "a key and a certificate with a name are required"}
	}
	c := &store.Client{Key: q.Key, Certified: shown.Subject.CommonName, Until: shown.NotAfter}
	if c.Name = c.Certified + "." + q.Key[:14]; !store.ValidClient(c.Name) {
		c.Name = "certified." + q.Key[:14]
	}
	return p.addClient(ctx, c.Name, &store.Command{SetClient: c})
}

func (p *Pool) addClient(ctx context.Context, name string, c *store.Command) (*mgmt.Admitted, error) {
	if err := p.Spread(ctx, c); err != nil {
		return nil, err
	}
	trust, err := p.trust()
	if err != nil {
		return nil, err
	}
	return &mgmt.Admitted{Name: name, Trust: *trust}, nil
}

// clients answers mgmt.ClientList.
func (p *Pool) clients(context.Context, *mgmt.None) ([]mgmt.InvitedClient, error) {
	out := []mgmt.InvitedClient{}
	for _, c := range p.State().Clients {
		listed := mgmt.InvitedClient{Name: c.Name, Key: c.Key, Until: c.Until}
		for _, g := range c.Granted() {
			listed.Grants = append(listed.Grants, mgmt.Grant{Volume: g.Volume, Dir: g.Dir, ReadOnly: g.ReadOnly})
		}
		out = append(out, listed)
	}
	return out, nil
}

// openInvitations answers mgmt.ClientInvitations.
func (p *Pool) openInvitations(context.Context, *mgmt.None) ([]mgmt.OpenInvitation, error) {
	out := []mgmt.OpenInvitation{}
	for _, n := range p.State().Invitations {
		if g := n.Grant; !n.Expired(time.Now()) {
			out = append(out, mgmt.OpenInvitation{Name: n.Client, Expires: n.Issued.Add(store.InviteTime),
				Grant: mgmt.Grant{Volume: g.Volume, Dir: g.Dir, ReadOnly: g.ReadOnly}})
		}
	}
	return out, nil
}

// revokeClient answers mgmt.ClientRevoke.
func (p *Pool) revokeClient(ctx context.Context, q *mgmt.NameReq) error {
	if err := p.CatchUp(ctx); err != nil {
		return err
	}
	invited := slices.ContainsFunc(p.State().Invitations, func(n store.Invitation) bool { return n.Client == q.Name })
	clients := p.State().Clients
	i := slices.IndexFunc(clients, func(c store.Client) bool { return c.Name == q.Name })
	if i >= 0 && clients[i].Certified != "" {
		return mgmt.Errorf("%s could reconnect with its certificate; set auth.ssl-allow on its volumes to a "+
			"list without %s", q.Name, clients[i].Certified)
	}
	if i < 0 && !invited {
		return mgmt.Errorf("no machine called %s was invited", q.Name)
	}
	return p.takeAccess(ctx, q.Name, &store.Command{RemoveClient: q.Name})
}
