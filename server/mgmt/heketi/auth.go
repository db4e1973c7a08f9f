package heketi

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/golang-jwt/jwt/v5"
)

// clockSlack is how far a client's clock may be ahead.
const clockSlack = 2 * time.Minute

type claims struct {
	jwt.RegisteredClaims
	// Request ties the token to one method and path; see requestHash.
	Request string `json:"qsh"`
}

func requestHash(method, path string) string {
	return fmt.Sprintf("%x", sha256.Sum256([]byte(method+"&"+path)))
}

// key returns the secret of a token's issuer. An issuer without one does not exist: everybody could sign for it.
func (c *Config) key(t *jwt.Token) (any, error) {
	issuer, _ := t.Claims.GetIssuer()
	if key := map[string]string{"admin": c.JWT.Admin.Key, "user": c.JWT.User.Key}[issuer]; key != "" {
		return []byte(key), nil
	}
	return nil, errors.New("unknown user")
}

// authenticate refuses a request without a token that is good for it. Clients sign the path as sent, or clean.
func (c *Config) authenticate(r *http.Request, clean string) error {
	if c.open || clean == "/hello" {
		return nil
	}
	header := strings.Fields(r.Header.Get("Authorization"))
	if len(header) == 0 {
		return refuse(http.StatusUnauthorized, "Required authorization token not found")
	}
	if len(header) != 2 || !strings.EqualFold(header[0], "bearer") {
		return refuse(http.StatusBadRequest, "The Authorization header must be: bearer TOKEN")
	}
	var got claims
	_, err := jwt.ParseWithClaims(header[1], &got, c.key, jwt.WithExpirationRequired(),
		jwt.WithValidMethods([]string{"HS256", "HS384", "HS512"}))
	invalid := func(why any) error { return refuse(http.StatusUnauthorized, "Invalid JWT token: %v", why) }
	first, _, _ := strings.Cut(clean[1:], "/")
	switch {
	case errors.Is(err, jwt.ErrTokenSignatureInvalid):
		return invalid("signature is invalid (the secrets of client and server may differ)")
	case errors.Is(err, jwt.ErrTokenExpired):
		return invalid("token is expired (the clocks of client and server may differ)")
	case errors.Is(err, jwt.ErrTokenUnverifiable):
		return invalid("unknown user, or missing iss claim (give --user admin and its --secret)")
	case err != nil:
		return invalid("it is malformed, or lacks the exp claim")
	case got.IssuedAt != nil && time.Until(got.IssuedAt.Time) > clockSlack:
		return invalid("token used before issued (the clocks of client and server may differ)")
	case got.Request != requestHash(r.Method, r.URL.Path) && got.Request != requestHash(r.Method, clean):
		return refuse(http.StatusUnauthorized, "Invalid qsh claim in token")
	case got.Issuer == "admin", clean == "/volumes":
		return nil
	case r.Method == http.MethodGet && (first == "queue" || first == "volumes"): // what a create leads to
		return nil
	}
	return refuse(http.StatusUnauthorized, "Administrator access required")
}
