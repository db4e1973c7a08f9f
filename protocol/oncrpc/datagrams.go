package oncrpc

import (
	"context"
	"errors"
	"net"
	"net/netip"

	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
)

// maxDatagram is the size of the largest call that ServeDatagrams reads.
const maxDatagram = 2048

// ServeDatagrams answers the calls that arrive on conn, one at a time, until ctx ends. Then it closes conn. answer
// returns nil for no reply.
//
// A reply comes from the address that was asked, since a client ignores one from another address of the machine. None
// is sent that is longer than its call, since the sender's address may be forged.
func ServeDatagrams(ctx context.Context, conn *net.UDPConn, answer func(c *Call, from netip.Addr) Record) {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if ipv6.NewPacketConn(conn).SetControlMessage(ipv6.FlagDst, true) != nil { // it is no socket of that family
		ipv4.NewPacketConn(conn).SetControlMessage(ipv4.FlagDst, true)
	}
	for buf, control := make([]byte, maxDatagram), make([]byte, 128); ; {
		n, m, _, from, err := conn.ReadMsgUDPAddrPort(buf, control)
		if errors.Is(err, net.ErrClosed) {
			return
		} else if err != nil {
			continue
		}
		c, reply, _ := ParseCall(buf[:n])
		if c != nil {
			reply = answer(c, from.Addr().Unmap())
		}
		if reply != nil && len(reply.Datagram()) <= n {
			conn.WriteMsgUDPAddrPort(reply.Datagram(), control[:m], from) // the destination is now the source
		}
	}
}
