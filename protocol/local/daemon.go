package local

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strings"
)

// TCP does not tell which user connects, and a mount knows its daemon by address only. So a daemon also listens on a
// socket that is named after its address. There root's processes on its machine need no other proof.

func daemonSocket(addr netip.Addr, port uint16) string {
	if addr.IsUnspecified() {
		return fmt.Sprintf("@gofsd/*/%d", port)
	}
	return fmt.Sprintf("@gofsd/%s/%d", addr.Unmap(), port)
}

// ListenDaemon makes the socket of the daemon that listens at a TCP address. Its connections are root's.
func ListenDaemon(at netip.AddrPort) (net.Listener, error) {
	l, err := net.ListenUnix("unix", &net.UnixAddr{Net: "unix", Name: daemonSocket(at.Addr(), at.Port())})
	if err != nil {
		return nil, err
	}
	return &rootListener{l}, nil
}

// DialDaemon connects to the daemon at host:port, or at the path of its socket. It fails if the daemon is on another
// machine, or if one of the two processes is not root's.
func DialDaemon(ctx context.Context, at string) (net.Conn, error) {
	var d net.Dialer
	if strings.HasPrefix(at, "/") {
		return d.DialContext(ctx, "unix", at)
	}
	if os.Geteuid() != 0 {
		return nil, os.ErrPermission
	}
	_, there, err := route(ctx, at)
	if err != nil {
		return nil, err
	}
	nc, err := d.DialContext(ctx, "unix", daemonSocket(there.Addr(), there.Port()))
	if err != nil {
		nc, err = d.DialContext(ctx, "unix", daemonSocket(netip.IPv4Unspecified(), there.Port()))
	}
	if err != nil {
		return nil, err
	}
	if err := ofRoot(nc.(*net.UnixConn)); err != nil { // any user can take such a name
		nc.Close()
		return nil, err
	}
	return nc, nil
}
