package mgmt

import (
	"context"
	"net"
	"syscall"

	"github.com/gofs/gofs/protocol/gluster"
	"github.com/gofs/gofs/protocol/local"
	"github.com/gofs/gofs/server/child"
)

// GlusterFS's clients use the daemon's port for everything. Their connections are passed to the gateway unread, so
// that they outlive a restart of the daemon and their data never passes through it.

// kindGluster stands for such a connection among the kinds of stream.
const kindGluster = gluster.FirstByte

// isGluster waits for the first byte of a connection, without consuming it.
func isGluster(nc net.Conn) bool {
	var first [1]byte
	if socket, ok := nc.(syscall.Conn); ok {
		if raw, err := socket.SyscallConn(); err == nil {
			raw.Read(func(fd uintptr) bool {
				_, _, err := syscall.Recvfrom(int(fd), first[:], syscall.MSG_PEEK)
				return err != syscall.EAGAIN
			})
		}
	}
	return first[0] == gluster.FirstByte
}

// listenAsGlusterd returns the socket that a gluster+unix:// URL names, or none. Only root may use it.
func (d *daemon) listenAsGlusterd() []net.Listener {
	if d.cfg.GlusterdSocket == "" {
		return nil
	}
	l, err := listenUnix(d.cfg.GlusterdSocket)
	if err != nil {
		d.cfg.Log.Warn("GlusterFS's clients must use gluster://localhost instead of a socket", "error", err)
		return nil
	}
	return []net.Listener{l}
}

func (d *daemon) handToGateway(ctx context.Context, nc net.Conn) error {
	defer nc.Close()
	ctx, cancel := context.WithTimeout(ctx, greeting)
	defer cancel()
	if err := d.bricks.AwaitGateway(ctx); err != nil {
		return err
	}
	return local.PassConn(nc.(syscall.Conn), child.GatewaySocket(d.cfg.RunDir))
}
