package store

import (
	"slices"
	"strings"
	"time"
)

// Web is what all nodes need to serve the web page and the REST API. The S3 servers share its Key, which comes with the
// first login, bucket or S3 key, and goes with the last one. So removing all of those replaces a key that a stolen
// server had.
type Web struct {
	Key    []byte  `json:"key"`    // the secret from which the nodes make their HTTPS certificates
	Logins []Login `json:"logins"` // by name
}

// A Login is a named token.
type Login struct {
	Name     string    `json:"name"`
	Hash     []byte    `json:"hash"` // SHA-256 of the token's secret
	ReadOnly bool      `json:"readOnly,omitempty"`
	Created  time.Time `json:"created"`
}

// AddLogin adds a login.
type AddLogin struct {
	Login
	Key []byte `json:"key"` // becomes Web.Key if the pool has none
}

func (w *Web) find(name string) (int, bool) {
	return slices.BinarySearchFunc(w.Logins, name, func(l Login, n string) int { return strings.Compare(l.Name, n) })
}

func (s *State) addLogin(c *AddLogin) (*State, error) {
	if !ValidClient(c.Name) {
		return nil, refuse("%q is not a valid login name; use up to 64 letters, digits and . - _", c.Name)
	}
	i, exists := s.Web.find(c.Name)
	if exists {
		return nil, refuse("login %s exists; to replace it, first run 'gofs login revoke %[1]s'", c.Name)
	}
	next := s.clone()
	next.Web.Logins = slices.Insert(slices.Clone(s.Web.Logins), i, c.Login)
	next.keepAuthority(c.Key)
	return next, nil
}

func (s *State) removeLogin(name string) (*State, error) {
	i, exists := s.Web.find(name)
	if !exists {
		return nil, refuse("there is no login %q; 'gofs login list' shows them", name)
	}
	next := s.clone()
	if next.Web.Logins = slices.Delete(slices.Clone(s.Web.Logins), i, i+1); len(next.Web.Logins) == 0 {
		next.Web.Logins = nil
	}
	next.keepAuthority(nil)
	return next, nil
}

// keepAuthority changes s, which is a copy, so that it has a Web.Key only while something needs one. It takes key if it
// lacks one.
func (s *State) keepAuthority(key []byte) {
	if len(s.Web.Logins)+len(s.Buckets)+len(s.S3Keys) == 0 {
		s.Web.Key = nil
	} else if s.Web.Key == nil {
		s.Web.Key = key
	}
}
