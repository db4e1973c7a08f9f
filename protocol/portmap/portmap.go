// Package portmap tells clients on which port they find RPC programs. It registers them with the machine's rpcbind, or
// answers in its place if there is none. It follows RFC 1833, but takes no registrations and forwards no calls. It
// also finds the programs of other machines.
package portmap

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/protocol/oncrpc"
	"github.com/gofs/gofs/protocol/strangers"
)

const (
	// Port is where clients ask.
	Port = 111
	// socket is where rpcbind takes registrations.
	socket = "/run/rpcbind.sock"

	program                            = 100000
	oldest, newest                     = 2, 4
	null, set, unset, getAddress, dump = 0, 1, 2, 3, 4

	maxRecord = 1024
	// patience is how long a client or rpcbind may take.
	patience = 10 * time.Second
	// renewal is how often registrations are repeated.
	renewal = 2 * time.Second
)

// A Program is an RPC program in one version.
type Program struct{ Number, Version uint32 }

// A Map says that some programs are served on one port of all addresses.
type Map struct {
	TCP, UDP []Program
	Port     uint16
}

// An entry is a program with one of the protocols over which it is served.
type entry struct {
	program  Program
	protocol uint32 // IPPROTO_TCP or IPPROTO_UDP
}

func (m Map) entries() (all []entry) {
	for _, p := range m.TCP {
		all = append(all, entry{p, syscall.IPPROTO_TCP})
	}
	for _, p := range m.UDP {
		all = append(all, entry{p, syscall.IPPROTO_UDP})
	}
	return all
}

// mapping is an entry in version 2, and rpcb one in the later versions.
type (
	mapping struct {
		Program        Program
		Protocol, Port uint32
	}
	rpcb struct {
		Program                 Program
		Network, Address, Owner string
	}
)

// rpcb returns the rpcb of an entry at an address, which is written as in RFC 5665.
func (m Map) rpcb(e entry, at netip.Addr) rpcb {
	b := rpcb{e.program, "tcp", fmt.Sprintf("%v.%d.%d", at, m.Port>>8, m.Port&0xff), "superuser"}
	if e.protocol == syscall.IPPROTO_UDP {
		b.Network = "udp"
	}
	if at.Is6() {
		b.Network += "6"
	}
	return b
}

// Register enters the programs in the machine's rpcbind, in place of whatever it has for them. It needs root. If it
// fails, there is probably no rpcbind, and the caller can Serve instead.
func (m Map) Register() error { return m.register(true) }

// StayRegistered repeats Register until ctx ends. When the machine mounts an NFSv3 share, its own lockd takes our place
// in rpcbind, and leaves it empty after the unmount. An rpcbind that restarts may forget us too.
func (m Map) StayRegistered(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(renewal):
			_ = m.Register() // rpcbind may be back next time
		}
	}
}

// Unregister undoes Register, unless rpcbind has gone first.
func (m Map) Unregister() { m.register(false) }

func (m Map) register(wanted bool) error {
	conn, err := net.DialTimeout("unix", socket, patience)
	if err != nil {
		return err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(patience))
	for _, e := range m.entries() {
		for _, at := range []netip.Addr{netip.IPv4Unspecified(), netip.IPv6Unspecified()} {
			b, done := m.rpcb(e, at), false
			if wanted && oncrpc.Ask(conn, procedure(newest, set), b, &done) == nil && done { // also if it has this one
				continue
			} else if oncrpc.Ask(conn, procedure(newest, unset), b); !wanted { // there may be nothing to remove
				continue
			}
			if err := oncrpc.Ask(conn, procedure(newest, set), b, &done); err != nil {
				return err
			} else if !done && at.Is4() { // the machine may lack IPv6
				return fmt.Errorf("rpcbind refuses to register program %d", e.program.Number)
			}
		}
	}
	return nil
}

func procedure(version, number uint32) oncrpc.Procedure {
	return oncrpc.Procedure{Program: program, Version: version, Number: number}
}

// Serve answers in rpcbind's place on l and on datagrams, which are bound to Port, until ctx ends. It closes both.
func (m Map) Serve(ctx context.Context, l net.Listener, datagrams *net.UDPConn, log *slog.Logger) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		oncrpc.ServeDatagrams(ctx, datagrams, func(c *oncrpc.Call, d oncrpc.Datagram) oncrpc.Record {
			if d.From.Addr().Is6() { // a client takes an unspecified address for the one that it has asked
				return m.answer(c, syscall.IPPROTO_UDP, netip.IPv6Unspecified())
			}
			return m.answer(c, syscall.IPPROTO_UDP, netip.IPv4Unspecified())
		})
	})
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
	c, reply, err := oncrpc.ParseCall(record)
	if err != nil {
		return err
	} else if c != nil {
		at, _ := netip.ParseAddrPort(conn.LocalAddr().String())
		reply = m.answer(c, syscall.IPPROTO_TCP, at.Addr().Unmap().WithZone(""))
	}
	_, err = reply.WriteTo(conn)
	return err
}

// answer returns the reply to a call that has come over a protocol. at is the address to tell the client.
func (m Map) answer(c *oncrpc.Call, over uint32, at netip.Addr) oncrpc.Record {
	switch {
	case c.Program != program:
		return c.NoProgram()
	case c.Version < oldest || c.Version > newest:
		return c.NoVersion(oldest, newest)
	case c.Number == null:
		return c.Reply()
	case c.Number == getAddress && c.Version == oldest:
		return m.getPort(c)
	case c.Number == getAddress:
		return m.getAddress(c, over, at)
	case c.Number == dump:
		return m.dump(c, at)
	}
	return c.NoProcedure()
}

// getPort ignores the version, as rpcbind does. The program itself then says which ones it has.
func (m Map) getPort(c *oncrpc.Call) oncrpc.Record {
	var q mapping
	if c.Decode(&q) != nil {
		return c.Garbage()
	}
	for _, e := range m.entries() {
		if e.program.Number == q.Program.Number && e.protocol == q.Protocol {
			return c.Reply(uint32(m.Port))
		}
	}
	return c.Reply(uint32(0))
}

// getAddress is getPort for the later versions. A call that names no network, as libnfs's do, means its own.
func (m Map) getAddress(c *oncrpc.Call, over uint32, at netip.Addr) oncrpc.Record {
	var q rpcb
	if c.Decode(&q) != nil {
		return c.Garbage()
	} else if q.Network == "" {
		q.Network = m.rpcb(entry{protocol: over}, at).Network
	}
	for _, e := range m.entries() {
		if b := m.rpcb(e, at); e.program.Number == q.Program.Number && b.Network == q.Network {
			return c.Reply(b.Address)
		}
	}
	return c.Reply("")
}

func (m Map) dump(c *oncrpc.Call, at netip.Addr) oncrpc.Record {
	var list []any
	for _, e := range m.entries() {
		if c.Version == oldest {
			list = append(list, true, mapping{e.program, e.protocol, uint32(m.Port)})
		} else {
			list = append(list, true, m.rpcb(e, at))
		}
	}
	return c.Reply(list, false)
}
