package wire

import (
	"net"

	"golang.org/x/sys/unix"
)

// LimitUnsent keeps the kernel from queueing more than a slice that TCP cannot send yet. It would otherwise take
// megabytes, which no frame can overtake any more. It affects only speed, and no other kind of connection.
func LimitUnsent(c net.Conn) {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return
	}
	if raw, err := tcp.SyscallConn(); err == nil {
		raw.Control(func(fd uintptr) {
			unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, SliceSize)
		})
	}
}
