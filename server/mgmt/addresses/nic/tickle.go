package nic

import (
	"encoding/binary"
	"net"
	"net/netip"
	"slices"
	"time"
)

// Tickle has clients give up their TCP connections to a port of ip that were made while another machine had it. A
// client that is waiting for a reply sends nothing, and would not notice for a minute.
//
// This is the "tickle ACK" of Samba's CTDB. We send an ACK with a wrong sequence number, the client answers with the
// right one (RFC 9293, section 3.10.7.4), and our kernel, which knows no such connection, resets it. A connection that
// is alive is not disturbed.
func Tickle(ip netip.Addr, port uint16, clients []netip.AddrPort) error {
	if len(clients) == 0 {
		return nil
	}
	conn, err := net.ListenIP("ip:tcp", &net.IPAddr{IP: ip.AsSlice()})
	if err != nil {
		return err
	}
	defer conn.Close()
	conn.SetWriteDeadline(time.Now().Add(100 * time.Millisecond))
	for _, c := range clients { // one may be out of reach
		_, _ = conn.WriteToIP(emptyACK(netip.AddrPortFrom(ip, port), c), &net.IPAddr{IP: c.Addr().AsSlice()})
	}
	return nil
}

// emptyACK returns a TCP segment whose sequence numbers are 0.
func emptyACK(from, to netip.AddrPort) []byte {
	const size, tcp, ack, window = 20, 6, 0x10, 1024
	segment := make([]byte, size)
	binary.BigEndian.PutUint16(segment, from.Port())
	binary.BigEndian.PutUint16(segment[2:], to.Port())
	segment[12], segment[13] = size/4<<4, ack
	binary.BigEndian.PutUint16(segment[14:], window)
	sum := uint32(tcp + size) // the rest of the pseudo-header, in both families
	for word := range slices.Chunk(slices.Concat(from.Addr().AsSlice(), to.Addr().AsSlice(), segment), 2) {
		sum += uint32(binary.BigEndian.Uint16(word))
	}
	for sum > 0xffff {
		sum = sum&0xffff + sum>>16
	}
	binary.BigEndian.PutUint16(segment[16:], ^uint16(sum))
	return segment
}
