package web

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/rest"
)

// A browser that was told to trust a certificate asks again when one bit of it changes. So keys are derived from
// store.Web.Key, and signatures are deterministic (RFC 6979). A node shows the same certificate for a calendar year,
// and has nothing to store or renew. The keys are ECDSA: browsers do not take Ed25519.

// NewKey makes a store.Web.Key.
func NewKey() []byte {
	key := make([]byte, 32)
	rand.Read(key)
	return key
}

// derive makes the private key for one use.
func derive(key []byte, use string) (*ecdsa.PrivateKey, error) {
	scalar, err := hkdf.Key(sha256.New, key, nil, use, 32)
	if err != nil {
		return nil, err
	}
	scalar[0] &= 0x7f // below the curve's order
	return ecdsa.ParseRawPrivateKey(elliptic.P256(), scalar)
}

// An Authority signs the HTTPS certificates of all nodes of a pool. It never expires.
type Authority struct {
	Certificate *x509.Certificate
	key         []byte
	private     *ecdsa.PrivateKey
}

// NewAuthority returns the authority of a store.Web.Key.
func NewAuthority(key []byte) (*Authority, error) {
	private, err := derive(key, "authority")
	if err != nil {
		return nil, err
	}
	public, err := private.PublicKey.Bytes()
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1),
		Subject:   pkix.Name{CommonName: fmt.Sprintf("gofs pool %x", public[1:9])},
		NotBefore: time.Unix(0, 0), NotAfter: time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign}
	der, err := x509.CreateCertificate(nil, template, template, private.Public(), private)
	if err != nil {
		return nil, err
	}
	certificate, err := x509.ParseCertificate(der)
	return &Authority{certificate, key, private}, err
}

// issue makes a node's certificate for one name or address. Apple's systems refuse more than 825 days.
func (a *Authority) issue(node, name string, now time.Time) (*tls.Certificate, error) {
	private, err := derive(a.key, "node "+node)
	if err != nil {
		return nil, err
	}
	year := time.Date(now.UTC().Year(), 1, 1, 0, 0, 0, 0, time.UTC)
	serial := sha256.Sum256(fmt.Appendln(nil, node, name, year.Year()))
	template := &x509.Certificate{SerialNumber: new(big.Int).SetBytes(serial[:16]),
		Subject: pkix.Name{CommonName: "gofs node"}, NotBefore: year.AddDate(0, -6, 0), NotAfter: year.AddDate(1, 6, 0),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}
	if ip := net.ParseIP(name); ip != nil {
		template.IPAddresses = []net.IP{ip}
	} else {
		template.DNSNames = []string{name}
	}
	der, err := x509.CreateCertificate(nil, template, a.Certificate, private.Public(), a.private)
	return &tls.Certificate{Certificate: [][]byte{der, a.Certificate.Raw}, PrivateKey: private}, err
}

// ForS3 is issue for a node's S3 server.
func (a *Authority) ForS3(node, name string, now time.Time) (mgmt.S3Certificate, error) {
	c, err := a.issue(node, name, now)
	if err != nil {
		return mgmt.S3Certificate{}, err
	}
	return encode(c)
}

// encode writes a chain and its key in PEM.
func encode(c *tls.Certificate) (out mgmt.S3Certificate, _ error) {
	for _, der := range c.Certificate {
		out.Chain += string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	}
	der, err := x509.MarshalPKCS8PrivateKey(c.PrivateKey)
	out.Key = string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
	return out, err
}

// certificate chooses what a client is shown. The pool's own has only the name or address that the client has used: a
// stranger learns no other from it.
func (s *server) certificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	name := hello.ServerName
	if s.Files != nil && name != rest.PoolName {
		return s.Files.current(), nil
	}
	state := s.State()
	machine, _ := os.Hostname()
	known := append([]string{rest.PoolName, "localhost", machine}, state.Nodes[s.Node].Hosts...)
	if name == "" || !slices.ContainsFunc(known, func(k string) bool { return strings.EqualFold(k, name) }) {
		name = hostOf(hello.Conn.LocalAddr().String())
	}
	key := state.Web.Key
	if key == nil {
		key = s.interim
	}
	a, err := NewAuthority(key)
	if err != nil {
		return nil, err
	}
	return a.issue(s.Node, name, time.Now())
}

// Files are the operator's certificate and key, in PEM. Renewed files are used without a restart. The methods may be
// called concurrently.
type Files struct {
	certificate, key string

	mu     sync.Mutex // guards the rest
	loaded *tls.Certificate
	readAt time.Time
}

// OpenFiles reads a certificate, with its chain, and its key.
func OpenFiles(certificate, key string) (*Files, error) {
	c, err := tls.LoadX509KeyPair(certificate, key)
	if err != nil {
		return nil, fmt.Errorf("cannot use %s and %s for the web page: %w", certificate, key, err)
	}
	return &Files{certificate: certificate, key: key, loaded: &c}, nil
}

// current reads the files again, once a second at most. While they do not fit each other, the last pair serves.
func (f *Files) current() *tls.Certificate {
	f.mu.Lock()
	defer f.mu.Unlock()
	if time.Since(f.readAt) > time.Second {
		f.readAt = time.Now()
		if c, err := tls.LoadX509KeyPair(f.certificate, f.key); err == nil {
			f.loaded = &c
		}
	}
	return f.loaded
}

// ForS3 returns the present pair, for the node's S3 server.
func (f *Files) ForS3() (mgmt.S3Certificate, error) { return encode(f.current()) }

// Describe tells when the certificate ends. It is nil if f is.
func (f *Files) Describe() *mgmt.WebCertificate {
	if f == nil {
		return nil
	}
	return &mgmt.WebCertificate{File: f.certificate, Ends: f.current().Leaf.NotAfter}
}
