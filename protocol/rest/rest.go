// Package rest is what both ends of the REST API agree on, and a client for it. Requests and answers are the types of
// protocol/mgmt. The server is server/mgmt/web; docs/manual/monitoring.md describes the API.
package rest

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"strings"
)

// Port is where a daemon serves the API and the web page, unless it is told otherwise.
const Port = 24010

// PoolName is the TLS server name for which every node shows a certificate of the pool's own authority.
const PoolName = "pool.gofs.invalid"

// A Token proves a login to the pool, and the pool to its client.
type Token struct {
	Pin    string // names the pool's authority
	Secret string
}

// pinSize is how many bytes of a hash a pin has.
const pinSize = 16

// Pin names the key of an authority.
func Pin(authority *x509.Certificate) string {
	sum := sha256.Sum256(authority.RawSubjectPublicKeyInfo)
	return hex.EncodeToString(sum[:pinSize])
}

// Text is the token as users see it.
func (t Token) Text() string { return "gofs_" + t.Pin + "_" + t.Secret }

// Hash is what the pool keeps of the token. The secret is random, so it needs no salt.
func (t Token) Hash() []byte {
	sum := sha256.Sum256([]byte(t.Secret))
	return sum[:]
}

// ParseToken reads what Text has written. Blanks around it do not count.
func ParseToken(text string) (Token, error) {
	parts := strings.Split(strings.TrimSpace(text), "_")
	if len(parts) != 3 || parts[0] != "gofs" || len(parts[1]) != 2*pinSize || parts[2] == "" {
		return Token{}, errors.New("not a valid login token; create one on a server with 'gofs login create NAME'")
	}
	return Token{Pin: parts[1], Secret: parts[2]}, nil
}

// Accepted is the answer, with status 202, to a change that is still being made.
type Accepted struct {
	Location string `json:"location"` // the path at which the same node will have the outcome
}
