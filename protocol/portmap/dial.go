package portmap

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"syscall"

	"github.com/gofs/gofs/protocol/oncrpc"
)

// ErrNotRunning is in the chain of Dial's error if the machine has answered that it does not run the program.
var ErrNotRunning = errors.New("it is not running")

// Dial connects from one of our addresses to a program on another machine, over TCP. It finds the port by asking on
// mapperPort, which is Port except in tests. ctx must have a deadline, which the connection inherits.
func Dial(ctx context.Context, from, to netip.Addr, mapperPort uint16, p Program) (net.Conn, error) {
	mapper, err := dial(ctx, from, netip.AddrPortFrom(to, mapperPort))
	if err != nil {
		return nil, fmt.Errorf("rpcbind: %w", err)
	}
	defer mapper.Close()
	port, err := askPort(mapper, to, p)
	if err != nil {
		return nil, fmt.Errorf("rpcbind: %w", err)
	} else if port == 0 {
		return nil, ErrNotRunning
	}
	return dial(ctx, from, netip.AddrPortFrom(to, port))
}

func dial(ctx context.Context, from netip.Addr, to netip.AddrPort) (net.Conn, error) {
	d := net.Dialer{LocalAddr: net.TCPAddrFromAddrPort(netip.AddrPortFrom(from, 0))}
	conn, err := d.DialContext(ctx, "tcp", to.String())
	if errors.Is(err, syscall.ECONNREFUSED) {
		return nil, ErrNotRunning
	} else if err != nil {
		return nil, err
	}
	deadline, _ := ctx.Deadline()
	conn.SetDeadline(deadline)
	return conn, nil
}

// askPort returns 0 for a program that is not registered. Only version 2 is everywhere, but it lacks IPv6.
func askPort(mapper net.Conn, at netip.Addr, p Program) (uint16, error) {
	if at.Is4() {
		var port uint32
		err := oncrpc.Ask(mapper, procedure(oldest, getAddress), mapping{p, syscall.IPPROTO_TCP, 0}, &port)
		return uint16(port), err
	}
	var address string
	err := oncrpc.Ask(mapper, procedure(oldest+1, getAddress), rpcb{Program: p, Network: "tcp6"}, &address)
	parts := strings.Split(address, ".")
	if err != nil || len(parts) < 3 {
		return 0, err
	}
	var high, low uint8
	_, err = fmt.Sscan(parts[len(parts)-2]+" "+parts[len(parts)-1], &high, &low)
	return uint16(high)<<8 | uint16(low), err
}
