// Package freebind listens on addresses that the machine does not have yet (IP_FREEBIND in ip(7)). A floating address
// must be served from the moment that it appears, since a client that is refused waits seconds before it tries again.
package freebind

import (
	"cmp"
	"context"
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

func config() *net.ListenConfig {
	return &net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) (err error) {
		failed := c.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_IP, unix.IP_FREEBIND, 1) })
		return cmp.Or(failed, err)
	}}
}

// Listen is net.Listen for TCP at HOST:PORT.
func Listen(address string) (net.Listener, error) {
	return config().Listen(context.Background(), "tcp", address)
}

// ListenUDP is Listen for datagrams.
func ListenUDP(address string) (*net.UDPConn, error) {
	conn, err := config().ListenPacket(context.Background(), "udp", address)
	if err != nil {
		return nil, err
	}
	return conn.(*net.UDPConn), nil
}
