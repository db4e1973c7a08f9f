package pool

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/gofs/gofs/internal/resvport"
	"github.com/gofs/gofs/protocol/mgmt"
)

// A pool is root on its nodes' machines, and a new daemon has no way to recognize its administrator. So a probe
// without an invitation works like pairing a device. It has to come:
//
//  1. From nearby: a private or directly connected network.
//  2. From root, which a privileged source port shows, as in NFS.
//  3. Within the pairing window. That opens at the daemon's first start and with 'gofs peer accept', and closes after
//     pairingTime or as soon as the node has a peer.
//
// If root has not opened the window, the node then begins on probation (probation.go).

const pairingTime = time.Hour

// accept answers mgmt.PeerAccept.
func (p *Pool) accept(context.Context, *mgmt.None) error {
	if p.cfg.InvitedOnly {
		return mgmt.Errorf("this daemon runs with --invited-only; run 'gofs peer invite' on a server of the pool, " +
			"and 'gofs peer join' here")
	}
	if err := checkEmpty(p.State(), "this node"); err != nil {
		return err
	}
	return p.saved.openPairing(false)
}

// checkProber returns why the caller may not take this node into its pool, or nil.
func (p *Pool) checkProber(from Caller) error {
	inviter := p.inviter.Load()
	if inviter != nil && *inviter == from.Peer.Key {
		return nil
	}
	var addr netip.AddrPort
	if tcp, ok := from.Addr.(*net.TCPAddr); ok {
		addr = tcp.AddrPort()
	}
	networks, _ := net.InterfaceAddrs() // without them, only private addresses are nearby
	return judgeProbe(addr, networks, p.cfg.InvitedOnly || inviter != nil, time.Since(p.saved.now().Pairing))
}

// judgeProbe decides on a probe without an invitation, at a node with these networks whose pairing window opened that
// long ago. The age is negative if the clock has been set back since.
func judgeProbe(from netip.AddrPort, networks []net.Addr, invitedOnly bool, age time.Duration) error {
	const invite = "run 'gofs peer invite' here, and 'gofs peer join' there"
	switch ip := from.Addr().Unmap(); {
	case invitedOnly:
		return mgmt.Errorf("that node joins by invitation only: %s", invite)
	case !isNearby(ip, networks):
		return mgmt.Errorf("that node accepts probes only from private or directly connected networks, and this one "+
			"came from %s: %s", ip, invite)
	case !resvport.IsPrivileged(from.Port()):
		return mgmt.Errorf("that node accepts probes only from privileged ports, and NAT may have changed that of "+
			"this one: %s", invite)
	case age.Abs() > pairingTime:
		return mgmt.Errorf("that node has been in a pool, or was first started more than an hour ago: run "+
			"'gofs peer accept' on it and probe again. On a network that you do not trust, %s", invite)
	}
	return nil
}

// isNearby reports whether ip is private, or in one of the networks of this machine's interfaces.
func isNearby(ip netip.Addr, networks []net.Addr) bool {
	return ip.IsPrivate() || slices.ContainsFunc(networks, func(a net.Addr) bool {
		n, ok := a.(*net.IPNet)
		return ok && n.Contains(ip.AsSlice())
	})
}

// dialToProbe connects to the daemon at host from a privileged port. If it cannot have one it uses any port, which is
// enough for a daemon that has been invited or is a peer already.
func (p *Pool) dialToProbe(ctx context.Context, host string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTime)
	defer cancel()
	return resvport.Dial(ctx, net.ParseIP(p.cfg.Address), net.JoinHostPort(host, strconv.Itoa(p.cfg.Port)))
}
