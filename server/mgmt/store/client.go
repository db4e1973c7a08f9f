package store

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"
)

// A Client is a machine outside the pool that may mount volumes.
type Client struct {
	Name   string  `json:"name"`
	Key    string  `json:"key"`              // the fingerprint of its key
	Grants []Grant `json:"grants,omitempty"` // one for a volume at most; none: all volumes
	// Certified is the name in the certificate with which the machine came; "": it was invited. It may use the volumes
	// that have server.ssl on, Until the certificate ends.
	Certified string    `json:"certified,omitempty"`
	Until     time.Time `json:"until,omitzero"`
}

// A Grant is what an invitation was for.
type Grant struct {
	Volume   string `json:"volume,omitempty"`   // its name; "": all volumes
	VolumeID string `json:"volumeID,omitempty"` // a later volume of the same name is another one
	Dir      string `json:"dir,omitempty"`
	ReadOnly bool   `json:"readOnly,omitempty"`
}

// Granted returns the grants, at least one.
func (c *Client) Granted() []Grant {
	if len(c.Grants) == 0 {
		return []Grant{{}}
	}
	return c.Grants
}

// GrantFor returns what the machine may do with v. A grant that names the volume counts before one for all.
func (c *Client) GrantFor(v *Volume) (Grant, bool) {
	grants := c.Granted()
	for _, id := range []string{v.ID, ""} {
		if i := slices.IndexFunc(grants, func(g Grant) bool { return g.VolumeID == id }); i >= 0 {
			return grants[i], true
		}
	}
	return Grant{}, false
}

// ClientWith returns the machine that has a key; nil: none has.
func (s *State) ClientWith(key string) *Client {
	if i := slices.IndexFunc(s.Clients, func(c Client) bool { return c.Key == key }); i >= 0 {
		return &s.Clients[i]
	}
	return nil
}

// SameAdmission tells whether two states have the same invited machines, detached nodes and secrets.
func (s *State) SameAdmission(o *State) bool {
	return len(s.Secrets.Later) == len(o.Secrets.Later) && maps.Equal(s.Removed, o.Removed) &&
		reflect.DeepEqual(s.Clients, o.Clients)
}

// ValidClient tells whether a machine can be called name. Volfiles have lists of such names.
func ValidClient(name string) bool {
	return name != "" && len(name) <= 64 && !strings.ContainsFunc(name, func(r rune) bool {
		return r != '-' && r != '.' && r != '_' && (r < '0' || r > '9') && (r < 'a' || r > 'z') && (r < 'A' || r > 'Z')
	})
}

// setClient adds a client. Another machine with the same name is no client any more. The same machine keeps its grants
// for other volumes.
func (s *State) setClient(c *Client) (*State, error) {
	if !ValidClient(c.Name) {
		return nil, refuse("%q is not a valid machine name", c.Name)
	}
	for _, o := range s.Clients { // the limits under one name, or its revocation, would not hold under the other
		if o.Key == c.Key && o.Name != c.Name && o.Certified == "" && c.Certified == "" {
			return nil, refuse("this machine was invited as %s; invite it under that name, or revoke that name first",
				o.Name)
		}
	}
	added := *c
	added.Grants = slices.Clone(c.Granted())
	if i := slices.IndexFunc(s.Clients, func(o Client) bool { return o.Name == c.Name && o.Key == c.Key }); i >= 0 {
		for _, old := range s.Clients[i].Granted() {
			if !slices.ContainsFunc(added.Grants, func(g Grant) bool { return g.Volume == old.Volume }) {
				added.Grants = append(added.Grants, old)
			}
		}
	}
	next := s.clone()
	next.Clients = append(withoutClient(s.Clients, c.Name), added)
	slices.SortFunc(next.Clients, func(a, b Client) int { return strings.Compare(a.Name, b.Name) })
	return next, nil
}

// RestrictClient reduces a machine's access to one volume, or to all, so that it does not exceed Limit. It never adds
// rights, because the invitation behind it may be meant for a replacement of that machine. It cancels the
// earlier invitations for those volumes.
type RestrictClient struct {
	Name  string `json:"name"`
	Limit Grant  `json:"limit"`
}

func (s *State) restrictClient(c *RestrictClient) (*State, error) {
	next := s.cancelInvitations(c.Name, c.Limit.Volume)
	next.Clients = slices.Clone(s.Clients)
	at := slices.IndexFunc(s.Clients, func(o Client) bool { return o.Name == c.Name })
	if at < 0 {
		return next, nil // it has only been invited so far
	}
	client, limit := &next.Clients[at], c.Limit
	client.Grants = slices.Clone(client.Granted())
	if g, ok := client.GrantFor(&Volume{ID: limit.VolumeID}); ok && g.VolumeID != limit.VolumeID {
		// The machine may use all volumes, and this one becomes an exception.
		g.Volume, g.VolumeID = limit.Volume, limit.VolumeID
		client.Grants = append(client.Grants, g)
	}
	for i := range client.Grants {
		g := &client.Grants[i]
		if limit.VolumeID != "" && g.VolumeID != limit.VolumeID {
			continue
		}
		g.ReadOnly = g.ReadOnly || limit.ReadOnly
		if strings.HasPrefix(limit.Dir+"/", g.Dir+"/") {
			g.Dir = limit.Dir
		} else if !strings.HasPrefix(g.Dir+"/", limit.Dir+"/") {
			return nil, refuse("%s has access to %s, and a machine can have only one directory per volume; "+
				"run 'gofs client revoke %[1]s' first", c.Name, g.Dir)
		}
	}
	return next, nil
}

func withoutClient(list []Client, name string) []Client {
	return slices.DeleteFunc(slices.Clone(list), func(c Client) bool { return c.Name == name })
}
