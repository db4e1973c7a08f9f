// Package admission decides which machines may use a volume, and with which rights. A brick asks it about each
// connection. A daemon asks it before it tells a machine anything of the volume. docs/manual/security.md has the rules
// for administrators.
package admission

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"syscall"

	"github.com/gofs/gofs/internal/resvport"
	"github.com/gofs/gofs/protocol/identity"
	"github.com/gofs/gofs/volfile"
	"github.com/gofs/gofs/volfile/volgen"
	"github.com/gofs/gofs/xlators/permit"
	"github.com/gofs/gofs/xlators/xlator"
)

// A Client is what is known of the other end of a connection.
type Client struct {
	Addr      net.Addr
	Local     bool // it is a process of root's on this machine
	Peer      identity.Peer
	Encrypted bool
}

// Rules are those of one volume. They can be compared.
type Rules struct {
	// proofs: clients prove themselves where they can. A brick outside any pool has no keys, and trusts all it admits.
	proofs bool
	secure bool // server.ssl: each client has to prove itself, and to encrypt
	// privilegedPorts: an address admits only root, since a client says itself which user it acts for.
	privilegedPorts bool

	allow, reject string // auth.allow and auth.reject
	invited       string // see volgen.ParseInvited
	detached      string // UUIDs of nodes that were detached, by commas

	readOnly         bool
	squash           permit.Squash
	anonUID, anonGID uint32
}

// Parse reads the rules from the protocol/server of a brick's volfile.
func Parse(server *volfile.Node) (Rules, error) {
	opts := xlator.Options{}
	for _, o := range server.Options {
		opts[o.Key] = o.Value
	}
	var errs []error
	on := func(key string) bool {
		value, err := opts.Bool(key, false)
		errs = append(errs, err)
		return value
	}
	id := func(key string) uint32 {
		value, err := opts.Int(key, 65534)
		errs = append(errs, err)
		return uint32(value)
	}
	r := Rules{secure: on("transport.socket.ssl-enabled"), allow: cmp.Or(opts["auth.allow"], "*"),
		reject: opts["auth.reject"], invited: opts["invited"], detached: opts["detached"],
		privilegedPorts: on(volgen.PrivilegedPorts), readOnly: on("read-only"),
		anonUID: id("anonuid"), anonGID: id("anongid")}
	r.proofs = r.secure || on("proofs")
	if on("all-squash") {
		r.squash = permit.SquashAll
	} else if on("root-squash") {
		r.squash = permit.SquashRoot
	}
	return r, errors.Join(errs...)
}

// FromAnyPort returns the rules for a question that gives no access to files, or a server with its own rule for ports.
func (r Rules) FromAnyPort() *Rules {
	r.privilegedPorts = false
	return &r
}

// Invitation returns the invitation of the machine with this key; nil: it has none for the volume.
func (r *Rules) Invitation(key string) *volgen.Invited {
	all := volgen.ParseInvited(r.invited)
	if i := slices.IndexFunc(all, func(m volgen.Invited) bool { return m.Key == key }); i >= 0 && key != "" {
		return &all[i]
	}
	return nil
}

// A Refusal says why a client may not connect. It is an EACCES, and names neither the volume nor a path.
type Refusal struct {
	Addr netip.Addr
	Why  string
}

func (r *Refusal) Error() string { return fmt.Sprintf("%s may not connect: %s", r.Addr, r.Why) }
func (r *Refusal) Unwrap() error { return syscall.EACCES }

// Invite is what to do about most refusals.
const Invite = "run 'gofs client invite NAME' on a server, and mount with -o invite=TOKEN once"

// UnprivilegedPort is the Why of a Refusal that root on the same machine would not get.
const UnprivilegedPort = "auth.allow admits only privileged ports; run the client as root, invite its machine, or " +
	"set server.allow-insecure on, which lets any user there pose as any other"

// Judge returns what a client may do, or a *Refusal.
func (r *Rules) Judge(c Client, lookup Lookup) (permit.Rights, error) {
	at, _ := netip.ParseAddrPort(c.Addr.String()) // else no list has it
	host := &remoteHost{at.Addr().Unmap().WithZone(""), lookup}
	rights := permit.Rights{Server: !r.proofs, ReadOnly: r.readOnly, Squash: r.squash, AnonUID: r.anonUID,
		AnonGID: r.anonGID}
	if why := r.refusal(&c, host, at.Port(), &rights); why != "" {
		return permit.Rights{}, &Refusal{host.addr, why}
	}
	return rights, nil
}

// Rejects reports whether a machine is known to match auth.reject.
func (r *Rules) Rejects(machine netip.Addr, lookup Lookup) bool {
	rejected, _ := (&remoteHost{machine.Unmap().WithZone(""), lookup}).in(r.reject)
	return rejected
}

// refusal returns why the client may not connect; else it completes the rights.
func (r *Rules) refusal(c *Client, host *remoteHost, port uint16, rights *permit.Rights) string {
	rejected, unknown := host.in(r.reject)
	switch {
	case rejected:
		return "it matches auth.reject"
	case r.secure && !c.Local && !c.Encrypted:
		return "server.ssl is on, but the connection is not encrypted; turn on client.ssl as well"
	case r.isServer(c):
		rights.Server = true
		return ""
	case unknown != "": // the name may stand for this client
		return "auth.reject contains a host name that cannot be resolved. Use addresses in auth.reject, or fix DNS"
	}
	invited := r.Invitation(c.Peer.Key)
	if invited != nil {
		if rights.ReadOnly = rights.ReadOnly || invited.ReadOnly; invited.Dir != "" {
			rights.Dirs = []string{invited.Dir}
		}
		if !r.secure || r.allow == volgen.AllowNone {
			return ""
		}
	} else if r.secure || r.allow == volgen.AllowNone {
		return "it is not a server of the pool and has no invitation for this volume, or its invitation was revoked; " +
			Invite
	}
	// With server.ssl a machine needs both a proof and its address in auth.allow, as in GlusterFS.
	dirs := r.dirsFor(host)
	switch {
	case slices.Contains(dirs, "/"):
	case len(dirs) == 0, rights.Dirs != nil && !(&permit.Rights{Dirs: dirs}).Covers(rights.Dirs[0]):
		return "it is not in auth.allow; add it there, or " + Invite
	case rights.Dirs == nil:
		rights.Dirs = dirs
	}
	if invited == nil && r.privilegedPorts && !resvport.IsPrivileged(port) {
		return UnprivilegedPort
	}
	return ""
}

// isServer tells whether the client runs on a server of the pool.
func (r *Rules) isServer(c *Client) bool {
	return c.Local || c.Peer.Member && !slices.Contains(strings.Split(r.detached, ","), c.Peer.Name)
}

// dirsFor lists the directories that auth.allow opens to an address.
func (r *Rules) dirsFor(host *remoteHost) (dirs []string) {
	for _, a := range volgen.ParseAllow(r.allow) {
		if found, _ := host.in(strings.Join(a.Addresses, ",")); found {
			dirs = append(dirs, a.Dir)
		}
	}
	return dirs
}
