// Package identity tells which process is at the other end of a stream, and encrypts the stream with TLS 1.3.
//
// Each daemon has a key of its own (Open). The pool is its own authority: the authority's key is made from the secret
// that all members of the pool know. So a member makes its certificate itself, whenever it needs one, and certificates
// do not expire: clocks may differ. A certificate proves that a member has issued it, and which key its owner has.
//
// A server that was detached still knows the secret. So the pool makes a new one then. A process shows a certificate of
// each recent authority, and believes only the newest one that it knows. So a machine that has missed a change still
// recognizes the servers, and learns the new authority from them.
//
// Invited machines are known by their keys alone, which the pool's configuration lists.
//
// The pool's configuration notes the key of each node. So a member cannot pass for another one.
//
// Processes that do not know the secret get a Credential from the daemon on their machine: bricks, healers, mounts.
package identity

import (
	"context"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base32"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/protocol/mgmt"
)

// A Key is what a daemon proves to be itself with.
type Key struct{ private ed25519.PrivateKey }

const pemType = "PRIVATE KEY"

// Open reads the key from a file, which is made if it does not exist. Only root can read it.
func Open(file string) (*Key, error) {
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return create(file)
	}
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(text)
	if block == nil || block.Type != pemType {
		return nil, fmt.Errorf("%s contains no private key", file)
	}
	private, err := parseKey(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("%s cannot be read: %w", file, err)
	}
	return &Key{private}, nil
}

func parseKey(der []byte) (ed25519.PrivateKey, error) {
	key, err := x509.ParsePKCS8PrivateKey(der)
	if err != nil {
		return nil, err
	}
	private, ok := key.(ed25519.PrivateKey)
	if !ok {
		return nil, errors.New("the key is not an Ed25519 key")
	}
	return private, nil
}

func create(file string) (*Key, error) {
	_, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		return nil, err
	}
	return &Key{private}, durable.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: pemType, Bytes: der}), 0o600)
}

// Fingerprint is the key's, as people compare it.
func (k *Key) Fingerprint() string { return fingerprint(k.private.Public().(ed25519.PublicKey)) }

// fingerprint is 160 bits of a key's SHA-256, as 8 groups of 4 characters.
func fingerprint(key ed25519.PublicKey) string {
	sum := sha256.Sum256(key)
	text := strings.ToLower(base32.StdEncoding.EncodeToString(sum[:20]))
	var groups []string
	for ; text != ""; text = text[4:] {
		groups = append(groups, text[:4])
	}
	return strings.Join(groups, "-")
}

// authority is the key with which members of a pool sign certificates.
func authority(secret []byte) (ed25519.PrivateKey, error) {
	seed, err := hkdf.Key(sha256.New, secret, nil, "gofs pool authority", ed25519.SeedSize)
	if err != nil {
		return nil, err
	}
	return ed25519.NewKeyFromSeed(seed), nil
}

// certificate makes a certificate for the owner of a key, called name.
func certificate(name string, owner ed25519.PublicKey, signer ed25519.PrivateKey) ([]byte, error) {
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name},
		NotBefore: time.Unix(0, 0), NotAfter: time.Date(9999, 12, 31, 0, 0, 0, 0, time.UTC)}
	return x509.CreateCertificate(rand.Reader, template, template, owner, signer)
}

// Self is what a process shows at its end of a stream; the zero value shows nothing, and knows no pool.
type Self struct {
	certificate tls.Certificate
	authority   ed25519.PublicKey   // of its pool; nil: it knows none
	former      []ed25519.PublicKey // the pool's earlier ones; daemons know them
	servers     []string            // see mgmt.Trust
}

// recentSecrets is for how many of a pool's secrets certificates are made. A machine that has missed more changes has
// to be invited again.
const recentSecrets = 64

// Self is what the daemon with this key shows. name is its node's UUID, and secrets are its pool's, oldest first.
func (k *Key) Self(name string, secrets ...[]byte) (*Self, error) {
	s := &Self{certificate: tls.Certificate{PrivateKey: k.private}}
	for _, secret := range slices.Backward(secrets[max(0, len(secrets)-recentSecrets):]) {
		signer, err := authority(secret)
		if err != nil {
			return nil, err
		}
		der, err := certificate(name, k.private.Public().(ed25519.PublicKey), signer)
		if err != nil {
			return nil, err
		}
		s.certificate.Certificate = append(s.certificate.Certificate, der)
		if public := signer.Public().(ed25519.PublicKey); s.authority == nil {
			s.authority = public
		} else {
			s.former = append(s.former, public)
		}
	}
	return s, nil
}

// Authority is the public key of the pool's authority; nil: the process knows no pool.
func (s *Self) Authority() []byte { return s.authority }

// guest begins the names in the certificates of machines outside the pool. Such a one is never a server.
const guest = "client/"

// A Credential is the key of a process or an invited machine, and what it knows of its pool.
type Credential mgmt.Credential

// NewGuest makes the key of a machine that is going to be invited.
func NewGuest() (*Credential, error) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	c := &Credential{}
	if c.Key, err = x509.MarshalPKCS8PrivateKey(private); err != nil {
		return nil, err
	}
	c.Certificate, err = certificate(guest, public, private)
	return c, err
}

// Issue makes a credential for a process of a server, whose UUID is name. secrets as in Key.Self, at least one.
func Issue(name string, secrets ...[]byte) (*Credential, error) {
	_, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	s, err := (&Key{private}).Self(name, secrets...)
	if err != nil {
		return nil, err
	}
	all := s.certificate.Certificate
	c := &Credential{Certificate: all[0], Former: all[1:], Trust: mgmt.Trust{Authority: s.authority}}
	c.Key, err = x509.MarshalPKCS8PrivateKey(private)
	return c, err
}

// Fingerprint is that of the credential's key.
func (c *Credential) Fingerprint() (string, error) {
	private, err := parseKey(c.Key)
	if err != nil {
		return "", err
	}
	return (&Key{private}).Fingerprint(), nil
}

// Self is what the process with this credential shows.
func (c *Credential) Self() (*Self, error) {
	private, err := parseKey(c.Key)
	if err != nil {
		return nil, err
	}
	if c.Authority != nil && len(c.Authority) != ed25519.PublicKeySize {
		return nil, errors.New("the credential's CA key is invalid")
	}
	shown := tls.Certificate{Certificate: append([][]byte{c.Certificate}, c.Former...), PrivateKey: private}
	return &Self{certificate: shown, authority: c.Authority, servers: c.Servers}, nil
}

// A Peer is the process at the other end.
type Peer struct {
	Name   string // as it says; the UUID of its node if it is a Member
	Key    string // the fingerprint of its key; "": it has none
	Member bool   // it is a server of this process's pool, or a process there
	// Former: it knows an earlier secret of the pool only. It was detached, or has missed the change.
	Former bool
}

// Encrypt begins TLS on a stream that this process has opened. The caller closes nc if there is an error. What it
// returns is closed as nc.
func (s *Self) Encrypt(ctx context.Context, nc net.Conn) (*tls.Conn, *Peer, error) {
	return s.shake(ctx, tls.Client(nc, s.config()))
}

// Answer is Encrypt for a stream that the other end has opened.
func (s *Self) Answer(ctx context.Context, nc net.Conn) (*tls.Conn, *Peer, error) {
	return s.shake(ctx, tls.Server(nc, s.config()))
}

// Begin asks the daemon at the other end of a stream for encryption, and is Encrypt.
func (s *Self) Begin(ctx context.Context, nc net.Conn) (*tls.Conn, *Peer, error) {
	if _, err := nc.Write([]byte(mgmt.Magic + string(mgmt.KindSecure))); err != nil {
		return nil, nil, err
	}
	return s.Encrypt(ctx, nc)
}

func (s *Self) config() *tls.Config {
	c := &tls.Config{
		MinVersion:             tls.VersionTLS13,
		ClientAuth:             tls.RequestClientCert,
		InsecureSkipVerify:     true, // authorities of this machine have no say; see peer
		SessionTicketsDisabled: true,

		DynamicRecordSizingDisabled: true, // frames are of use only when they are whole
	}
	if s.certificate.PrivateKey != nil {
		c.Certificates = []tls.Certificate{s.certificate}
	}
	return c
}

func (s *Self) shake(ctx context.Context, c *tls.Conn) (*tls.Conn, *Peer, error) {
	if err := c.HandshakeContext(ctx); err != nil {
		return nil, nil, fmt.Errorf("TLS handshake failed: %w", err)
	}
	p, err := s.peer(c.ConnectionState().PeerCertificates)
	return c, p, err
}

// peer reads the other end's certificate. TLS has proven that it has the key.
func (s *Self) peer(certificates []*x509.Certificate) (*Peer, error) {
	if len(certificates) == 0 {
		return &Peer{}, nil
	}
	c := certificates[0]
	if len(certificates) > recentSecrets {
		return nil, errors.New("the peer presented more certificates than gofs issues")
	}
	key, ok := c.PublicKey.(ed25519.PublicKey)
	if !ok {
		return nil, errors.New("the peer's certificate was not issued by gofs")
	}
	p := &Peer{Name: c.Subject.CommonName, Key: fingerprint(key)}
	if s.authority == nil || strings.HasPrefix(p.Name, guest) {
		return p, nil
	}
	signed := func(c *x509.Certificate, by ed25519.PublicKey) bool {
		// Each server shows its certificates to all. One of them, behind the stranger's own, must prove nothing.
		return key.Equal(c.PublicKey) && c.Subject.CommonName == p.Name &&
			ed25519.Verify(by, c.RawTBSCertificate, c.Signature)
	}
	p.Member = slices.ContainsFunc(certificates, func(c *x509.Certificate) bool { return signed(c, s.authority) })
	// After cluster recover two nodes may have different later secrets, and share the first one.
	oldest := certificates[len(certificates)-1]
	p.Former = !p.Member &&
		slices.ContainsFunc(s.former, func(by ed25519.PublicKey) bool { return signed(c, by) || signed(oldest, by) })
	return p, nil
}
