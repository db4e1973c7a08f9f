package mgmt

import (
	"context"
	"time"
)

// Commands about logins: the named tokens that open the web page and the REST API on all nodes.
var (
	// LoginCreate makes a login. Its token is shown this once.
	LoginCreate = Method[LoginReq, *LoginReply]{"login create", Root}
	// LoginList lists the logins by name.
	LoginList = Method[None, []Login]{"login list", Root}
	// LoginRevoke ends a login.
	LoginRevoke = Method[NameReq, None]{"login revoke", Root}
	// LoginAuthority returns the certificate, in PEM, by which HTTPS clients verify all nodes.
	LoginAuthority = Method[None, *TextReply]{"login authority", Root}
)

// LoginReq asks for a login.
type LoginReq struct {
	Name     string `json:"name"`
	ReadOnly bool   `json:"readOnly,omitempty"`
}

// LoginReply is a new login.
type LoginReply struct {
	Token string `json:"token"`
	URL   string `json:"url,omitempty"` // of this node's web page; "": it serves none
}

// Login describes a login.
type Login struct {
	Name     string    `json:"name"`
	ReadOnly bool      `json:"readOnly"`
	Created  time.Time `json:"created"`
}

type loginKey struct{}

// WithLogin returns the context for a request made by the login whose token has this hash.
func WithLogin(ctx context.Context, hash []byte) context.Context {
	return context.WithValue(ctx, loginKey{}, hash)
}

// LoginOf returns the hash that was given to WithLogin, or nil if the request did not come from a login.
func LoginOf(ctx context.Context) []byte {
	hash, _ := ctx.Value(loginKey{}).([]byte)
	return hash
}
