package pool

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gofs/gofs/server/mgmt/store"
)

// ownAddr is where this node's peers reach it. That is the daemon's address, if it has one. Else it is the address in
// the configuration, if the machine still has that. Else it is the address from which a peer can be reached.
func (p *Pool) ownAddr() (string, error) {
	port := strconv.Itoa(p.cfg.Port)
	if p.cfg.Address != "" {
		return net.JoinHostPort(p.cfg.Address, port), nil
	}
	if at, err := netip.ParseAddrPort(p.self().Addr); err == nil && isLocal(at.Addr()) {
		return net.JoinHostPort(at.Addr().String(), port), nil
	}
	for _, seed := range p.saved.now().Seeds {
		// Nothing is sent: connecting a datagram socket only looks up the route.
		if c, err := net.Dial("udp", seed); err == nil {
			ip := c.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap()
			c.Close()
			return net.JoinHostPort(ip.String(), port), nil
		}
	}
	if addr := p.self().Addr; addr != "" {
		return addr, nil // the network is down or the pool has moved, and the daemon must run to be told where
	}
	return "", errors.New("this machine has no address that its peers can reach")
}

// isLocal tells whether ip is an address of this machine.
func isLocal(ip netip.Addr) bool {
	interfaces, err := net.InterfaceAddrs()
	if err != nil {
		return false
	}
	return slices.ContainsFunc(interfaces, func(a net.Addr) bool {
		n, ok := a.(*net.IPNet)
		if !ok {
			return false
		}
		own, ok := netip.AddrFromSlice(n.IP)
		return ok && own.Unmap() == ip.Unmap()
	})
}

// isOwn tells whether ip is an address of this daemon. If it has one of its own, that is the only one.
func (p *Pool) isOwn(ip netip.Addr) bool {
	if p.cfg.Address != "" {
		own, err := netip.ParseAddr(p.cfg.Address)
		return err == nil && own.Unmap() == ip.Unmap()
	}
	return isLocal(ip)
}

// isReachable tells whether ip is an address of this daemon by which clients of other nodes can reach it. A loopback
// address is not, unless the daemon was started with it.
func (p *Pool) isReachable(ip netip.Addr) bool {
	return p.isOwn(ip) && (p.cfg.Address != "" || !ip.IsLoopback())
}

// lookup returns the addresses of a host; none if it is not known.
func lookup(ctx context.Context, host string) []netip.Addr {
	ctx, cancel := context.WithTimeout(ctx, dialTime)
	defer cancel()
	addrs, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return nil
	}
	for i := range addrs {
		addrs[i] = addrs[i].Unmap()
	}
	return addrs
}

// IsSelf tells whether host names this node.
func (p *Pool) IsSelf(ctx context.Context, host string) bool {
	return host == p.cfg.Address || slices.Contains(p.self().Hosts, host) ||
		slices.ContainsFunc(lookup(ctx, host), p.isOwn)
}

// Find returns the node that host means: one of its names, or a name of its address.
func (p *Pool) Find(ctx context.Context, host string) (store.Node, bool) {
	if n, ok := p.State().NodeCalled(host); ok {
		return n, true
	}
	addrs := lookup(ctx, host)
	for _, n := range p.State().Nodes {
		if at, err := netip.ParseAddrPort(n.Addr); err == nil && slices.Contains(addrs, at.Addr().Unmap()) {
			return n, true
		}
	}
	return store.Node{}, false
}

// HostOfBrick returns the UUID of the node that the host of a brick means, which may be this one.
func (p *Pool) HostOfBrick(ctx context.Context, host string) (string, bool) {
	if p.cfg.Address != "" && host == p.cfg.Address {
		return p.uuid, true
	}
	if n, ok := p.State().NodeCalled(host); ok {
		return n.UUID, true
	}
	// A brick that was named by a floating address would be looked for wherever that has gone.
	isFixed := func(ip netip.Addr) bool { return p.isReachable(ip) && p.State().AddressAt(ip) == nil }
	if slices.ContainsFunc(lookup(ctx, host), isFixed) {
		return p.uuid, true
	}
	n, ok := p.Find(ctx, host)
	return n.UUID, ok
}

func addrOf(a net.Addr) string {
	if tcp, ok := a.(*net.TCPAddr); ok {
		return tcp.AddrPort().Addr().Unmap().WithZone("").String()
	}
	return ""
}

func isAddress(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil
}

// names returns the names of a node that is reached as host: the known ones, the name of its address, and host.
func names(ctx context.Context, host string, known []string) []string {
	out := slices.Clone(known)
	ip, err := netip.ParseAddr(host)
	if err == nil && !ip.IsLoopback() {
		if name := nameOf(ctx, ip); name != "" && !slices.Contains(out, name) {
			out = append(out, name)
		}
	}
	if !slices.Contains(out, host) {
		out = append(out, host)
	}
	return out
}

// nameOf returns the name of an address, "" if it has none that leads back to it. It does not wait long for the name
// service.
func nameOf(ctx context.Context, ip netip.Addr) string {
	ctx, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
	defer cancel()
	list, err := net.DefaultResolver.LookupAddr(ctx, ip.String())
	if err != nil {
		return ""
	}
	for _, name := range list {
		if slices.Contains(lookup(ctx, name), ip.Unmap()) {
			return strings.TrimSuffix(name, ".")
		}
	}
	return ""
}
