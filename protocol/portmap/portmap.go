// Package portmap tells clients on which port they find RPC programs. It registers them with the machine's rpcbind, or
// answers in its place if there is none. It follows RFC 1833, but takes no registrations and forwards no calls.
package portmap

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/protocol/oncrpc"
	"github.com/gofs/gofs/protocol/strangers"
)

const (
	port   = "111"               // where clients ask
	socket = "/run/rpcbind.sock" // where rpcbind takes registrations

	program                            = 100000
	oldest, newest                     = 2, 4
	null, set, unset, getAddress, dump = 0, 1, 2, 3, 4

	maxRecord = 1024
	// patience is how long a client or rpcbind may take.
	patience = 10 * time.Second
)

// A Program is an RPC program in one version.
type Program struct{ Number, Version uint32 }

// A Map says that some programs are served over TCP on one port of all addresses.
type Map struct {
	Programs []Program
	Port     uint16
}

// mapping is an entry in version 2, and binding one in the later versions.
type (
	mapping struct {
		Program        Program
		Protocol, Port uint32
	}
	binding struct {
		Program                 Program
		Network, Address, Owner string
	}
)

// binding returns the entry for a program at an address, which is written as in RFC 5665.
func (m Map) binding(p Program, at netip.Addr) binding {
	b := binding{p, "tcp", fmt.Sprintf("%v.%d.%d", at, m.Port>>8, m.Port&0xff), "superuser"}
	if at.Is6() {
		b.Network = "tcp6"
	}
	return b
}

// Announce lets clients find the programs until ctx ends. Without rpcbind it listens on address, or on all if that is
// "". It needs root, and returns at once if it fails.
func (m Map) Announce(ctx context.Context, address string, log *slog.Logger) error {
	unregistered := m.register(true)
	if unregistered == nil {
		<-ctx.Done()
		m.register(false) // rpcbind may have gone first
		return nil
	}
	l, err := net.Listen("tcp", net.JoinHostPort(address, port))
	if err != nil {
		return errors.Join(unregistered, err)
	}
	defer l.Close()
	datagrams, err := net.ListenPacket("udp", net.JoinHostPort(address, port))
	if err == nil {
		m.serve(ctx, l, datagrams, log)
	}
	return err
}

// register removes what rpcbind has for the programs, and enters ours if they are wanted.
func (m Map) register(wanted bool) error {
	conn, err := net.DialTimeout("unix", socket, patience)
	if err != nil {
		return err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(patience))
	for _, p := range m.Programs {
		for _, at := range []netip.Addr{netip.IPv4Unspecified(), netip.IPv6Unspecified()} {
			b := m.binding(p, at)
			if ask(conn, unset, b); !wanted { // there may be nothing to remove
				continue
			}
			if done, err := ask(conn, set, b); err != nil {
				return err
			} else if !done && at.Is4() { // the machine may lack IPv6
				return fmt.Errorf("rpcbind refuses to register program %d", p.Number)
			}
		}
	}
	return nil
}

func ask(conn net.Conn, procedure uint32, b binding) (done bool, err error) {
	call := oncrpc.NewCall(1, oncrpc.Procedure{Program: program, Version: newest, Number: procedure}, nil, b)
	if _, err := call.WriteTo(conn); err != nil {
		return false, err
	}
	results, err := oncrpc.ReadReply(conn, maxRecord)
	if err == nil {
		err = results.Decode(&done)
	}
	return done, err
}

// serve answers on l and on datagrams until ctx ends, and closes both.
func (m Map) serve(ctx context.Context, l net.Listener, datagrams net.PacketConn, log *slog.Logger) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { <-ctx.Done(); datagrams.Close() })
	wg.Go(func() { m.serveDatagrams(ctx, datagrams) })
	new(strangers.Limit).Serve(ctx, l, log, func(conn net.Conn, _ *strangers.Visit) {
		defer conn.Close()
		defer context.AfterFunc(ctx, func() { conn.Close() })()
		conn.SetDeadline(time.Now().Add(patience))
		for m.serveCall(conn) == nil {
		}
	})
}

func (m Map) serveCall(conn net.Conn) error {
	mark, err := oncrpc.ReadMark(conn)
	if err != nil {
		return err
	}
	record, err := oncrpc.ReadRecord(conn, mark, make([]byte, maxRecord))
	if err != nil {
		return err
	}
	reply, err := m.answer(record, conn.LocalAddr())
	if err == nil {
		_, err = reply.WriteTo(conn)
	}
	return err
}

// serveDatagrams sends no reply that is longer than its call, since the sender's address may be forged.
func (m Map) serveDatagrams(ctx context.Context, conn net.PacketConn) {
	for buf := make([]byte, maxRecord); ctx.Err() == nil; {
		n, from, err := conn.ReadFrom(buf)
		if err != nil {
			continue
		}
		if reply, err := m.answer(buf[:n], from); err == nil && len(reply.Datagram()) <= n {
			conn.WriteTo(reply.Datagram(), from)
		}
	}
}

// answer returns the reply to a record. at is our address, or for a datagram any of the same family.
func (m Map) answer(record []byte, at net.Addr) (oncrpc.Record, error) {
	c, refusal, err := oncrpc.ParseCall(record)
	switch {
	case c == nil:
		return refusal, err
	case c.Program != program:
		return c.NoProgram(), nil
	case c.Version < oldest || c.Version > newest:
		return c.NoVersion(oldest, newest), nil
	case c.Number == null:
		return c.Reply(), nil
	case c.Number == getAddress && c.Version == oldest:
		return m.getPort(c), nil
	case c.Number == getAddress:
		return m.getAddress(c, ownAddress(at)), nil
	case c.Number == dump:
		return m.dump(c, ownAddress(at)), nil
	}
	return c.NoProcedure(), nil
}

// ownAddress returns the address to tell a client. For an unspecified one, it takes the one that it has asked.
func ownAddress(at net.Addr) netip.Addr {
	parsed, _ := netip.ParseAddrPort(at.String())
	switch addr := parsed.Addr().Unmap().WithZone(""); {
	case at.Network() == "tcp":
		return addr
	case addr.Is6():
		return netip.IPv6Unspecified()
	}
	return netip.IPv4Unspecified()
}

// has ignores the version, as rpcbind does. The program itself then says which ones it has.
func (m Map) has(wanted Program) bool {
	return slices.ContainsFunc(m.Programs, func(p Program) bool { return p.Number == wanted.Number })
}

func (m Map) getPort(c *oncrpc.Call) oncrpc.Record {
	var q mapping
	if c.Decode(&q) != nil {
		return c.Garbage()
	} else if q.Protocol != syscall.IPPROTO_TCP || !m.has(q.Program) {
		return c.Reply(uint32(0))
	}
	return c.Reply(uint32(m.Port))
}

func (m Map) getAddress(c *oncrpc.Call, at netip.Addr) oncrpc.Record {
	var q binding
	if c.Decode(&q) != nil {
		return c.Garbage()
	} else if b := m.binding(q.Program, at); b.Network == q.Network && m.has(q.Program) {
		return c.Reply(b.Address)
	}
	return c.Reply("")
}

func (m Map) dump(c *oncrpc.Call, at netip.Addr) oncrpc.Record {
	var list []any
	for _, p := range m.Programs {
		if c.Version == oldest {
			list = append(list, true, mapping{p, syscall.IPPROTO_TCP, uint32(m.Port)})
		} else {
			list = append(list, true, m.binding(p, at))
		}
	}
	return c.Reply(list, false)
}
