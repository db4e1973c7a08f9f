package server

import (
	"crypto/tls"
	"errors"
	"net"
	"slices"

	"github.com/versity/versitygw/auth"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/s3/bucket"
)

// A pool is one mgmt.S3Config, made ready for requests. It is never modified.
type pool struct {
	buckets      map[string]*mgmt.S3Bucket // by name
	keys         map[string]*mgmt.S3Key    // by ID
	certificates []tls.Certificate
}

// newPool leaves out the certificates that it cannot use, and returns their errors too.
func newPool(cfg *mgmt.S3Config) (p *pool, failed error) {
	p = &pool{buckets: map[string]*mgmt.S3Bucket{}, keys: map[string]*mgmt.S3Key{}}
	for _, b := range cfg.Buckets {
		p.buckets[b.Name] = &b
	}
	for _, k := range cfg.Keys {
		p.keys[k.ID] = &k
	}
	for _, c := range cfg.Certificates {
		if pair, err := tls.X509KeyPair([]byte(c.Chain), []byte(c.Key)); err != nil {
			failed = errors.Join(failed, err)
		} else {
			p.certificates = append(p.certificates, pair)
		}
	}
	return p, failed
}

func (p *pool) hasVolume(name string) bool {
	for _, b := range p.buckets {
		if b.Volume == name {
			return true
		}
	}
	return false
}

func (p *pool) isPublic(name string) bool { return p.buckets[name] != nil && p.buckets[name].Public }

// owner returns who gets a bucket's directory if that has to be made: the user of its oldest key that may write. It is
// nil if there is none yet.
func (p *pool) owner(name string) *bucket.User {
	oldest := &mgmt.S3Key{}
	for _, k := range p.keys {
		if !k.ReadOnly && slices.Contains(k.Buckets, name) && (oldest.ID == "" || k.Created.Before(oldest.Created)) {
			oldest = k
		}
	}
	if oldest.ID == "" {
		return nil
	}
	return &bucket.User{UID: oldest.UID, GID: oldest.GID}
}

// certificate chooses what a client is shown, as mgmt.S3Config describes.
func (s *Server) certificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	all := s.pool.Load().certificates
	if len(all) == 0 {
		return nil, errors.New("the server has no certificate")
	}
	address, _, _ := net.SplitHostPort(hello.Conn.LocalAddr().String())
	for _, name := range []string{hello.ServerName, address} {
		for i := range all {
			if all[i].Leaf.VerifyHostname(name) == nil {
				return &all[i], nil
			}
		}
	}
	return &all[0], nil
}

// accounts gives s3api the secrets of the keys. The methods that it leaves nil belong to routes that are not served.
type accounts struct {
	auth.IAMService
	s *Server
}

func (a accounts) GetUserAccount(id string) (auth.Account, error) {
	k := a.s.pool.Load().keys[id]
	if k == nil {
		return auth.Account{}, auth.ErrNoSuchUser
	}
	return auth.Account{Access: k.ID, Secret: k.Secret, Role: auth.RoleAdmin}, nil
}

// ResolveAccounts returns the grantees of an ACL that do not exist. No ACL has any.
func (accounts) ResolveAccounts(ids []string) ([]string, error) { return ids, nil }
