package store

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
)

// An Address is a floating address. It goes round these states, of which package addresses explains the timing:
//
//	AddAddress        Assign         Withdraw              Release
//	──────────► free ────────► held ──────────► withdrawn ─────────► free
//
// Remove deletes a free one. Any other it withdraws, and Release then deletes it.
type Address struct {
	ID        string       `json:"id"` // random
	Prefix    netip.Prefix `json:"prefix"`
	Interface string       `json:"interface,omitempty"`

	State       AddressState `json:"state,omitempty"`
	Node        string       `json:"node,omitempty"`        // the UUID of the last one to which it was assigned
	Incarnation uint64       `json:"incarnation,omitempty"` // rises with each assignment
	// ServedUntil is when the last node has given it up or was last heard, or zero if that is not known.
	ServedUntil time.Time `json:"servedUntil,omitzero"`
	// Removed: it is withdrawn for good.
	Removed bool `json:"removed,omitempty"`
	// Connections are the NFS clients' ends of those that its node has last reported. The next node resets them.
	Connections []netip.AddrPort `json:"connections,omitempty"`
}

// AddressState is explained at Address.
type AddressState string

// The states of an Address.
const (
	AddressFree      AddressState = ""
	AddressHeld      AddressState = "held"
	AddressWithdrawn AddressState = "withdrawn"
)

// IP returns the address without its prefix length.
func (a *Address) IP() netip.Addr { return a.Prefix.Addr() }

// ChangeAddress is one step of an address. It is refused unless the address is still in Incarnation.
type ChangeAddress struct {
	ID          string      `json:"id"`
	Incarnation uint64      `json:"incarnation,omitempty"`
	Do          AddressStep `json:"do"`

	Node           string `json:"node,omitempty"`           // for AssignAddress
	NewIncarnation uint64 `json:"newIncarnation,omitempty"` // likewise

	ServedUntil time.Time        `json:"servedUntil,omitzero"`  // for ReleaseAddress
	Connections []netip.AddrPort `json:"connections,omitempty"` // for NoteConnections and, if not nil, ReleaseAddress
}

// AddressStep is what a ChangeAddress does.
type AddressStep string

// The steps of an Address.
const (
	AssignAddress   AddressStep = "assign"
	WithdrawAddress AddressStep = "withdraw"
	ReleaseAddress  AddressStep = "release"
	RemoveAddress   AddressStep = "remove" // in any incarnation
	NoteConnections AddressStep = "connections"
)

const (
	// MaxAddresses bounds the floating addresses of a pool.
	MaxAddresses = 64
	// MaxLockHosts bounds the hosts under one Monitor.ID, and the Connections of an Address.
	MaxLockHosts = 4096
)

// AddressWithID returns nil if there is none.
func (s *State) AddressWithID(id string) *Address {
	return s.findAddress(func(a Address) bool { return a.ID == id })
}

// AddressAt returns nil unless ip is a floating address.
func (s *State) AddressAt(ip netip.Addr) *Address {
	return s.findAddress(func(a Address) bool { return a.IP() == ip.Unmap() })
}

func (s *State) findAddress(wanted func(Address) bool) *Address {
	if i := slices.IndexFunc(s.Addresses, wanted); i >= 0 {
		return &s.Addresses[i]
	}
	return nil
}

func (s *State) addAddress(a *Address) (*State, error) {
	switch {
	case s.Level < feature.Addresses:
		return nil, refuse("floating addresses need feature level %v, and the pool is at level %v; see 'gofs pool "+
			"level'", feature.Addresses, s.Level)
	case s.AddressAt(a.IP()) != nil:
		return nil, refuse("%s is already a floating address", a.IP())
	case len(s.Addresses) >= MaxAddresses:
		return nil, refuse("a pool can have %d floating addresses; remove one first", MaxAddresses)
	}
	next := s.clone()
	next.Addresses = append(slices.Clone(s.Addresses), *a)
	slices.SortFunc(next.Addresses, func(a, b Address) int { return a.IP().Compare(b.IP()) })
	return next, nil
}

func (s *State) changeAddress(c *ChangeAddress) (*State, error) {
	next := s.clone()
	next.Addresses = slices.Clone(s.Addresses)
	a := next.AddressWithID(c.ID)
	switch {
	case a == nil:
		return nil, refuse("the address has been removed")
	case c.Do == RemoveAddress:
		if a.Removed = true; a.State == AddressHeld {
			a.State = AddressWithdrawn
		}
	case c.Incarnation != a.Incarnation:
		return nil, refuse("address %s has moved", a.IP())
	case c.Do == AssignAddress && a.State == AddressFree && c.NewIncarnation > a.Incarnation:
		a.State, a.Node, a.Incarnation = AddressHeld, c.Node, c.NewIncarnation
	case c.Do == WithdrawAddress && a.State == AddressHeld:
		a.State = AddressWithdrawn
	case c.Do == ReleaseAddress && a.State == AddressWithdrawn:
		if a.State, a.ServedUntil = AddressFree, c.ServedUntil; c.Connections != nil {
			a.Connections = c.Connections
		}
	case c.Do == NoteConnections && a.State == AddressHeld:
		a.Connections = c.Connections
	default:
		return nil, refuse("address %s is not in the state for %q", a.IP(), c.Do)
	}
	if a.Removed && a.State == AddressFree {
		next.LockHosts = drop(s.LockHosts, c.ID)
		next.Addresses = slices.DeleteFunc(next.Addresses, func(a Address) bool { return a.ID == c.ID })
	}
	return next, nil
}

// A LockHost is an NFS client that may hold locks.
type LockHost struct {
	Client netip.Addr `json:"client"`
	Server netip.Addr `json:"server"` // the address by which it knows its server
}

// Monitor adds a LockHost or removes it.
type Monitor struct {
	ID          string   `json:"id"`          // of a floating address, or a node's UUID for its own addresses
	Incarnation uint64   `json:"incarnation"` // of that address
	Host        LockHost `json:"host"`
	On          bool     `json:"on,omitempty"`
}

// monitor refuses an earlier incarnation, so the next node of an address finds all hosts that may have locks.
func (s *State) monitor(c *Monitor) (*State, error) {
	_, isNode := s.Nodes[c.ID]
	if a := s.AddressWithID(c.ID); !isNode && (a == nil || a.Incarnation != c.Incarnation) {
		return nil, refuse("the address has moved")
	}
	hosts := slices.DeleteFunc(slices.Clone(s.LockHosts[c.ID]), func(h LockHost) bool { return h == c.Host })
	if c.On && len(hosts) >= MaxLockHosts {
		return nil, refuse("%d machines hold locks through this address already", len(hosts))
	} else if c.On {
		hosts = append(hosts, c.Host)
	}
	next := s.clone()
	next.LockHosts = map[string][]LockHost{}
	maps.Copy(next.LockHosts, s.LockHosts)
	if next.LockHosts[c.ID] = hosts; len(hosts) == 0 {
		delete(next.LockHosts, c.ID)
	}
	return next, nil
}
