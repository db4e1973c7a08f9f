// Package resvport connects from a privileged port. Only root can bind one, so it tells a server that trusts a machine
// by its address that the connection is not an ordinary user's, as in NFS.
package resvport

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"syscall"
)

// Connections come from a port in this range. Many lower ones belong to well-known services.
const lowest, highest = 665, 1023

// IsPrivileged reports whether only root can use a port.
func IsPrivileged(port uint16) bool { return port <= highest }

// Dial connects to the TCP address addr from a privileged port of from, which may be nil. If it can have none it uses
// any port, which is enough for a client that proves who it is.
func Dial(ctx context.Context, from net.IP, addr string) (net.Conn, error) {
	const ports = highest - lowest + 1
	first := rand.N(ports)
	for i := range ports {
		d := net.Dialer{LocalAddr: &net.TCPAddr{IP: from, Port: lowest + (first+i)%ports}, Control: sharePort}
		nc, err := d.DialContext(ctx, "tcp", addr)
		if errors.Is(err, syscall.EACCES) || errors.Is(err, syscall.EPERM) {
			break
		}
		if !errors.Is(err, syscall.EADDRINUSE) && !errors.Is(err, syscall.EADDRNOTAVAIL) {
			return nc, err
		}
	}
	var d net.Dialer
	if from != nil {
		d.LocalAddr = &net.TCPAddr{IP: from}
	}
	return d.DialContext(ctx, "tcp", addr)
}

// sharePort lets one port serve connections to different addresses, since a machine can have thousands.
func sharePort(_, _ string, c syscall.RawConn) (err error) {
	failed := c.Control(func(fd uintptr) {
		err = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1)
	})
	return errors.Join(failed, err)
}
