// Package nic puts floating addresses on this machine's network interfaces, and tells the network where they are. It
// needs CAP_NET_ADMIN and CAP_NET_RAW, and keeps no state.
package nic

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/mdlayher/arp"
	"github.com/mdlayher/ndp"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/sleep"
)

// Lateness is how long after its lifetime the kernel may still have an address. It looks once a second, and may put
// that off by a quarter of one.
const Lateness = 1300 * time.Millisecond

// A Device is the network interface for one floating address.
type Device struct {
	net.Interface
	// inNetwork: one of its own addresses has a network that includes the floating one.
	inNetwork bool
}

func (d *Device) link() netlink.Link {
	return &netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: d.Index, Name: d.Name}}
}

// ownAddresses lists the machine's addresses. The kernel interrupts a listing when they change.
func ownAddresses() (list []netlink.Addr, err error) {
	for range 5 {
		if list, err = netlink.AddrList(nil, netlink.FAMILY_ALL); !errors.Is(err, netlink.ErrDumpInterrupted) {
			break
		}
	}
	return list, err
}

func ipOf(ip net.IP) netip.Addr {
	parsed, _ := netip.AddrFromSlice(ip)
	return parsed.Unmap()
}

// isOurs reports whether an address looks like one that Add has made: it expires, and is deprecated.
func isOurs(a *netlink.Addr) bool { return a.Flags&unix.IFA_F_PERMANENT == 0 && a.PreferedLft == 0 }

// Choose returns the interface for a floating address: the one with this name, or for "" the one whose network includes
// it. The error says why the machine cannot have the address, in words that follow its name.
func Choose(p netip.Prefix, name string) (Device, error) {
	if err := checkCapabilities(); err != nil {
		return Device{}, err
	}
	list, err := ownAddresses()
	if err != nil {
		return Device{}, fmt.Errorf("its addresses cannot be listed: %w", err)
	}
	list = slices.DeleteFunc(list, func(a netlink.Addr) bool { return isOurs(&a) })
	if slices.ContainsFunc(list, func(a netlink.Addr) bool { return ipOf(a.IP) == p.Addr() }) {
		return Device{}, fmt.Errorf("it has %s as an address of its own", p.Addr())
	}
	list = slices.DeleteFunc(list, func(a netlink.Addr) bool { return !a.Contains(p.Addr().AsSlice()) })
	var found *net.Interface
	if name != "" {
		if found, err = net.InterfaceByName(name); err != nil {
			return Device{}, fmt.Errorf("it has no interface %.20q", name)
		}
	} else if len(list) == 0 {
		return Device{}, fmt.Errorf("none of its interfaces is in the network of %s", p.Addr())
	} else if found, err = net.InterfaceByIndex(list[0].LinkIndex); err != nil {
		return Device{}, err
	}
	if found.Flags&net.FlagRunning == 0 {
		return Device{}, fmt.Errorf("its interface %s is down", found.Name)
	}
	isOnIt := func(a netlink.Addr) bool { return a.LinkIndex == found.Index }
	return Device{*found, slices.ContainsFunc(list, isOnIt)}, nil
}

func checkCapabilities() error {
	const needed = 1<<unix.CAP_NET_ADMIN | 1<<unix.CAP_NET_RAW
	var has [2]unix.CapUserData
	err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &has[0])
	if err != nil || has[0].Effective&needed != needed {
		return errors.New("its daemon lacks CAP_NET_ADMIN or CAP_NET_RAW")
	}
	return nil
}

// Add gives the interface an address, or renews it. The kernel removes it after lifetime, which is rounded down to
// seconds and must be at least one.
//
// Within a network of the interface's own, the address gets no prefix. With one, it could become the source of the
// machine's connections, take that network's route along when it goes, or even its other addresses
// (TestOwnNetworkIsLeftAlone). It is also deprecated, which keeps IPv6 from choosing it as a source.
func (d *Device) Add(p netip.Prefix, lifetime time.Duration) error {
	if d.inNetwork || d.Flags&net.FlagLoopback != 0 { // there, a prefix would make all its addresses the machine's
		p = netip.PrefixFrom(p.Addr(), p.Addr().BitLen())
	}
	a := &netlink.Addr{IPNet: &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())},
		ValidLft: max(int(lifetime/time.Second), 1)}
	if p.Addr().Is6() {
		a.Flags = unix.IFA_F_NODAD // which would take seconds
	}
	if err := netlink.AddrReplace(d.link(), a); err != nil {
		return fmt.Errorf("its kernel refuses %s on %s: %w", p, d.Name, err)
	}
	return nil
}

// Remove undoes Add, on whichever interface. It succeeds if the machine does not have the address.
func Remove(ip netip.Addr) error {
	list, err := ownAddresses()
	for _, a := range list {
		if ipOf(a.IP) == ip && isOurs(&a) {
			d := Device{Interface: net.Interface{Index: a.LinkIndex}}
			failed := netlink.AddrDel(d.link(), &netlink.Addr{IPNet: a.IPNet})
			if !errors.Is(failed, unix.EADDRNOTAVAIL) {
				err = cmp.Or(err, failed)
			}
		}
	}
	return err
}

// isEthernet is false for tunnels and the loopback interface, which need no announcement, and for InfiniBand.
func (d *Device) isEthernet() bool { return len(d.HardwareAddr) == 6 }

// Announce has the other machines of the network send to this interface what is for ip: by gratuitous ARP (RFC 5227,
// section 3), or an unsolicited neighbor advertisement (RFC 4861, section 7.2.6).
func (d *Device) Announce(ip netip.Addr) error {
	if !d.isEthernet() {
		return nil
	} else if ip.Is6() {
		return d.advertise(ip)
	}
	conn, err := arp.Dial(&d.Interface)
	if err != nil {
		return err
	}
	defer conn.Close()
	everyone := net.HardwareAddr{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}
	packet, err := arp.NewPacket(arp.OperationRequest, d.HardwareAddr, ip, make(net.HardwareAddr, 6), ip)
	if err != nil {
		return err
	}
	return conn.WriteTo(packet, everyone)
}

func (d *Device) advertise(ip netip.Addr) error {
	conn, _, err := ndp.Listen(&d.Interface, ndp.Addr(ip.String()))
	if err != nil {
		return err
	}
	defer conn.Close()
	return conn.WriteTo(&ndp.NeighborAdvertisement{Override: true, TargetAddress: ip,
		Options: []ndp.Option{&ndp.LinkLayerAddress{Direction: ndp.Target, Addr: d.HardwareAddr}}}, nil,
		netip.IPv6LinkLocalAllNodes())
}

// WhoHas returns the hardware address of another machine that has ip, or nil. It has the kernel ask, for about a
// second.
func (d *Device) WhoHas(ctx context.Context, ip netip.Addr) (net.HardwareAddr, error) {
	if !d.isEthernet() {
		return nil, nil
	}
	neighbour := &netlink.Neigh{LinkIndex: d.Index, IP: ip.AsSlice()}
	_ = netlink.NeighDel(neighbour) // it may remember a machine that has had the address
	neighbour.Flags = netlink.NTF_USE
	if err := netlink.NeighSet(neighbour); err != nil {
		return nil, err
	}
	defer netlink.NeighDel(neighbour)
	for range 12 {
		if err := sleep.For(ctx, 100*time.Millisecond); err != nil {
			return nil, err
		}
		list, _ := netlink.NeighList(d.Index, netlink.FAMILY_ALL) // an interrupted listing is repeated
		for _, n := range list {
			if ipOf(n.IP) == ip && n.State&(netlink.NUD_REACHABLE|netlink.NUD_STALE) != 0 {
				return n.HardwareAddr, nil
			}
		}
	}
	return nil, nil
}
