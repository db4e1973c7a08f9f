package identity

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"

	"github.com/gofs/gofs/protocol/mgmt"
)

// An OwnAuthority is a directory with the certificates that an administrator has made for GlusterFS: glusterfs.pem and
// glusterfs.key are this machine's, glusterfs.ca has those that it believes. They are read at each use.
//
// Such a certificate takes the place of an invitation. With it a machine has the pool note its key, until the
// certificate ends. So bricks know one kind of client only, and read no files outside their directories.
type OwnAuthority string

// DefaultOwnAuthority is where GlusterFS has the files.
const DefaultOwnAuthority = "/etc/ssl"

// Exists tells whether this machine has a certificate.
func (dir OwnAuthority) Exists() bool {
	_, err := os.Stat(filepath.Join(string(dir), "glusterfs.pem"))
	return err == nil
}

// config is for both ends. As in GlusterFS, a certificate need not name its host.
func (dir OwnAuthority) config() (*tls.Config, error) {
	base := filepath.Join(string(dir), "glusterfs")
	mine, err := tls.LoadX509KeyPair(base+".pem", base+".key")
	if err != nil {
		return nil, fmt.Errorf("%s.pem and its key cannot be used: %w", base, err)
	}
	text, err := os.ReadFile(base + ".ca")
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("%s.ca contains no certificate", base)
	}
	verify := func(s tls.ConnectionState) error {
		if len(s.PeerCertificates) == 0 {
			return errors.New("the peer presented no certificate")
		}
		opts := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool(),
			KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
		for _, c := range s.PeerCertificates[1:] {
			opts.Intermediates.AddCert(c)
		}
		if _, err := s.PeerCertificates[0].Verify(opts); err != nil {
			return fmt.Errorf("cannot verify the peer's certificate against %s.ca: %w", base, err)
		}
		return nil
	}
	return &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{mine},
		ClientAuth: tls.RequireAnyClientCert, InsecureSkipVerify: true, VerifyConnection: verify,
		SessionTicketsDisabled: true}, nil
}

// Answer begins TLS on a stream of kind mgmt.KindCertified, and returns the certificate that the other end has proven.
func (dir OwnAuthority) Answer(ctx context.Context, nc net.Conn) (net.Conn, *x509.Certificate, error) {
	config, err := dir.config()
	if err != nil {
		return nil, nil, err
	}
	secure := tls.Server(nc, config)
	if err := secure.HandshakeContext(ctx); err != nil {
		return nil, nil, err
	}
	return secure, secure.ConnectionState().PeerCertificates[0], nil
}

// Certify is Credential.Accept with this machine's certificate in place of a token.
func (dir OwnAuthority) Certify(ctx context.Context, addr string, c *Credential) error {
	config, err := dir.config()
	if err != nil {
		return err
	}
	key, err := c.Fingerprint()
	if err != nil {
		return err
	}
	var d net.Dialer
	nc, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	defer nc.Close()
	defer context.AfterFunc(ctx, func() { nc.Close() })()
	if _, err := nc.Write([]byte(mgmt.Magic + string(mgmt.KindCertified))); err != nil {
		return err
	}
	daemon, err := mgmt.NewClient(tls.Client(nc, config))
	if err != nil {
		return err
	}
	defer daemon.Close()
	r, err := mgmt.ClientCertify.Call(ctx, daemon, &mgmt.CertifyReq{Key: key})
	if err == nil {
		c.Trust = r.Trust
	}
	return err
}
