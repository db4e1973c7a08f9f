package oncrpc

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/netip"

	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
)

// maxDatagram is the size in bytes of the largest call or reply.
const maxDatagram = 4096

// A Datagram is a call that has arrived over UDP.
type Datagram struct {
	From netip.AddrPort
	To   netip.Addr

	call    []byte
	socket  *net.UDPConn
	sender  netip.AddrPort // From as the socket has it
	control []byte         // has the destination, which becomes the source of a reply
}

// Record returns the call as it would arrive over TCP.
func (d Datagram) Record() Record { return newRecord(d.call) }

// ForwardReplies sends each record of a stream to where d has come from, until the stream ends. A record that is too
// long for a datagram ends it too.
func (d Datagram) ForwardReplies(stream io.ReadCloser) {
	defer stream.Close()
	for {
		mark, err := ReadMark(stream)
		if err != nil {
			return
		}
		reply, err := ReadRecord(stream, mark, make([]byte, min(mark.Size, maxDatagram)))
		if err != nil {
			return
		}
		d.socket.WriteMsgUDPAddrPort(reply, d.control, d.sender)
	}
}

// ServeDatagrams answers the calls that arrive on conn, one at a time, until ctx ends. Then it closes conn. answer
// returns nil for no reply.
//
// A reply comes from the address that was asked, since a client ignores one from another address of the machine. None
// is sent that is longer than its call, since the sender's address may be forged.
func ServeDatagrams(ctx context.Context, conn *net.UDPConn, answer func(*Call, Datagram) Record) {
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
		d := Datagram{From: netip.AddrPortFrom(from.Addr().Unmap(), from.Port()), To: destination(control[:m]),
			call: bytes.Clone(buf[:n]), socket: conn, sender: from, control: bytes.Clone(control[:m])}
		c, reply, _ := ParseCall(d.call)
		if c != nil {
			reply = answer(c, d)
		}
		if reply != nil && len(reply.Datagram()) <= n {
			conn.WriteMsgUDPAddrPort(reply.Datagram(), d.control, from)
		}
	}
}

// destination returns the address in a datagram's control message.
func destination(control []byte) netip.Addr {
	var v6 ipv6.ControlMessage
	var v4 ipv4.ControlMessage
	if v6.Parse(control); v6.Dst == nil {
		v4.Parse(control)
		v6.Dst = v4.Dst
	}
	to, _ := netip.AddrFromSlice(v6.Dst)
	return to.Unmap()
}
