package store

import (
	"bytes"
	"slices"
	"time"
)

// An Invitation lets one machine become a Client. It is in the log so that revoking or restricting the machine cancels
// it on all nodes, including those that are unreachable just then.
type Invitation struct {
	Hash   []byte    `json:"hash"` // SHA-256 of its secret
	Client string    `json:"client"`
	Grant  Grant     `json:"grant"`
	Login  []byte    `json:"login,omitempty"` // the token hash of the login that issued it, if any
	Issued time.Time `json:"issued"`
}

// InviteTime is how long an invitation is valid.
const InviteTime = time.Hour

// Expired reports whether it is too late to use the invitation.
func (i *Invitation) Expired(now time.Time) bool { return now.Sub(i.Issued) > InviteTime }

// InvitationWith returns the unused invitation with that hash, or nil. It may have expired.
func (s *State) InvitationWith(hash []byte) *Invitation {
	if i := slices.IndexFunc(s.Invitations, func(n Invitation) bool { return bytes.Equal(n.Hash, hash) }); i >= 0 {
		return &s.Invitations[i]
	}
	return nil
}

// UseInvitation makes the machine with this key a client, if the invitation is still unused.
type UseInvitation struct {
	Hash []byte `json:"hash"`
	Key  string `json:"key"`
}

// InvalidInvitation is the refusal of an invitation that is unknown, used, cancelled or expired.
func InvalidInvitation() error {
	return refuse("the invitation is invalid or has expired; create a new one with 'gofs client invite'")
}

// addInvitation also drops those that have expired.
func (s *State) addInvitation(added *Invitation) *State {
	next := s.withoutInvitations(func(n Invitation) bool { return n.Expired(added.Issued) })
	next.Invitations = append(next.Invitations, *added)
	return next
}

func (s *State) useInvitation(c *UseInvitation) (*State, error) {
	used := s.InvitationWith(c.Hash)
	if used == nil {
		return nil, InvalidInvitation()
	}
	next := s.withoutInvitations(func(n Invitation) bool { return bytes.Equal(n.Hash, c.Hash) })
	return next.setClient(&Client{Name: used.Client, Key: c.Key, Grants: []Grant{used.Grant}})
}

// cancelInvitations returns a copy of s without a machine's invitations that cover a volume; "" means any volume.
func (s *State) cancelInvitations(client, volume string) *State {
	return s.withoutInvitations(func(n Invitation) bool {
		return n.Client == client && (volume == "" || n.Grant.Volume == "" || n.Grant.Volume == volume)
	})
}

func (s *State) withoutInvitations(drop func(Invitation) bool) *State {
	next := s.clone()
	next.Invitations = slices.DeleteFunc(slices.Clone(s.Invitations), drop)
	return next
}
