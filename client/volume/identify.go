package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/protocol/identity"
	"github.com/gofs/gofs/protocol/mgmt"
)

const (
	// DefaultCredential is the file in which a machine outside the pool keeps its key, and what it knows of pools.
	DefaultCredential = "/var/lib/gofs/client.json"
	// serverCredential is what a server shows while its daemon is down, as early in a boot.
	serverCredential = "/var/lib/gofs/" + mgmt.ServerCredential
)

// identify returns the credential that this mount presents to daemons and bricks. A server of one pool may also be a
// client of another, so it uses its own credential only for its own pool, or if it has no other. Naming a key file
// that does not exist yet is how a user asks to start without a pool.
func (v *Volume) identify(ctx context.Context) (*identity.Self, error) {
	invited, err := v.asClient()
	if v.cfg.Credential != "" && !errors.Is(err, fs.ErrNotExist) {
		return invited, err
	}
	server := v.asServer(ctx)
	noOther := invited == nil && v.cfg.Credential == ""
	if server != nil && (noOther || v.pool.daemonHere.Load() != nil ||
		slices.ContainsFunc(v.cfg.Servers, server.Knows)) {
		return server, nil
	}
	return invited, err
}

// asClient is what this machine shows as an invited client of the mount's pool.
func (v *Volume) asClient() (*identity.Self, error) {
	k, err := loadKeyFile(v.credentialFile())
	if err != nil {
		return nil, err
	}
	return k.credentialFor(v.cfg.Servers).Self()
}

// asServer is what this machine shows as a server of a pool; nil: it is none.
func (v *Volume) asServer(ctx context.Context) *identity.Self {
	socket := filepath.Join(cmp.Or(v.cfg.RunDir, DefaultRunDir), mgmt.SocketName)
	for _, daemon := range []*string{v.pool.daemonHere.Load(), &socket} {
		if daemon != nil {
			if me, err := identity.FromDaemon(ctx, *daemon); err == nil {
				return me
			}
		}
	}
	me, _ := loadSelf(serverCredential)
	return me
}

func loadSelf(file string) (*identity.Self, error) {
	c, err := identity.Load(file)
	if err != nil {
		return nil, err
	}
	return c.Self()
}

func (v *Volume) credentialFile() string { return cmp.Or(v.cfg.Credential, DefaultCredential) }

// poolContact is what the mount has found out from daemons so far.
type poolContact struct {
	daemonHere atomic.Pointer[string] // the address of one on this machine; it may have any run directory
	certified  atomic.Int64           // when this machine's certificate was last shown; Unix seconds
}

// toBricks is what this mount shows to bricks. A machine that is admitted by its address knows no pool that they could
// prove to be of.
func (v *Volume) toBricks(ctx context.Context) (*identity.Self, error) {
	if !v.self.Proven() {
		return new(identity.Self), nil
	}
	return v.self.Self(ctx)
}

// dial connects to the daemon at addr, an address of host. See identity.Source.Dial.
func (v *Volume) dial(ctx context.Context, host, addr string) (*mgmt.Client, error) {
	c, is, err := v.self.Dial(ctx, host, addr)
	switch is {
	case identity.Here:
		if v.pool.daemonHere.CompareAndSwap(nil, &addr) {
			v.self.Self(ctx) // to have it when the daemon is down
		}
	case identity.OfThePool:
		v.learnTrust(ctx, c, host)
	}
	return c, err
}

// learnTrust notes the pool's present authority and servers, if this machine was invited. Else a detached server could
// pass for one of the pool. What fails here is done with the next connection.
func (v *Volume) learnTrust(ctx context.Context, daemon *mgmt.Client, host string) {
	k, err := loadKeyFile(v.credentialFile())
	if err != nil {
		return
	}
	now, err := mgmt.ClientTrust.Call(ctx, daemon, nil)
	if mgmt.ErrorCode(err) == mgmt.CodeNotAdmitted {
		v.showCertificate(ctx, host) // the one that it came with may have ended, and been renewed
	}
	if err != nil {
		return
	}
	learn := func(k *keyFile) (changed bool) {
		p := k.choose(v.cfg.Servers)
		return p != nil && k.update(p, *now, host)
	}
	if learn(k) {
		changeKeyFile(v.credentialFile(), func(k *keyFile) error { learn(k); return nil })
	}
}

// getAdmitted has a server note this machine's key, and records its pool beside those that the machine knows already.
func (v *Volume) getAdmitted(server string, present func(*identity.Credential) error) error {
	return changeKeyFile(v.credentialFile(), func(k *keyFile) error {
		c := k.Credential
		if err := present(&c); err != nil {
			return err
		}
		k.admittedBy(c.Trust, append([]string{server}, v.cfg.Servers...)...)
		return nil
	})
}

// certifyPause is how many seconds pass before a certificate is shown again. Each time the pool's log grows.
const certifyPause = 10

// showCertificate has a server note this machine's key for its certificate; see identity.OwnAuthority. It reports
// whether it did: not if the machine has no certificate, or has just shown it.
func (v *Volume) showCertificate(ctx context.Context, server string) (shown bool, err error) {
	own := identity.OwnAuthority(cmp.Or(v.cfg.SSLDir, identity.DefaultOwnAuthority))
	last, now := v.pool.certified.Load(), time.Now().Unix()
	if !own.Exists() || now < last+certifyPause || !v.pool.certified.CompareAndSwap(last, now) {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, bricksTimeout)
	defer cancel()
	err = v.getAdmitted(server, func(c *identity.Credential) error { return own.Certify(ctx, v.address(server), c) })
	if err != nil {
		return false, mgmt.Errorf("the certificate in %s was not accepted (%v): see the daemon log on %s, or run "+
			"'gofs client invite' there to mount without a certificate", own, err, server)
	}
	return true, nil
}

// AcceptInvitation redeems a token from "gofs client invite" with the one of cfg.Servers that issued it, and stores the
// result in cfg.Credential, which it creates if necessary. A token works once, after which Connect needs only that
// file. Several processes may use the same file at once.
func AcceptInvitation(ctx context.Context, cfg Config, token string) error {
	v, err := newVolume(cfg), errors.New("no server is named")
	for _, server := range v.cfg.Servers {
		err = v.getAdmitted(server, func(c *identity.Credential) error {
			ctx, cancel := context.WithTimeout(ctx, bricksTimeout) // the pool has to agree
			defer cancel()
			return c.Accept(ctx, v.address(server), token)
		})
		if err == nil {
			return nil
		}
		if mgmt.ErrorCode(err) != 0 {
			break // refused by the server that made it
		}
	}
	return fmt.Errorf("the invitation cannot be used: %w", err)
}
