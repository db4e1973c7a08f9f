package nfs

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gofs/gofs/protocol/oncrpc"
	"github.com/gofs/gofs/protocol/strangers"
)

// The BSDs and macOS speak MOUNT and NLM over UDP, even for a mount over TCP. The datagrams from one port are treated
// as a connection, with the same admission and limits, which ends when they stop. NFS itself is not served that way.
//
// A sender's address may be forged. That yields nothing, since a lock needs a file handle, which only the real machine
// is told. And a machine that no export admits gets only refusals, which are shorter than its calls. Peers have places
// and accounts of their own, so that forged ones take none from connections.

const (
	peerIdleTime = 30 * time.Second
	peerBacklog  = 32 // datagrams; the client sends further ones again
	mostPeers    = 1024
)

// A peer is a client's UDP port, as the server's end of a pipe.
type peer struct {
	net.Conn
	first oncrpc.Datagram
	calls chan oncrpc.Record
}

func (p *peer) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(p.first.From) }
func (p *peer) LocalAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(p.first.To, 0))
}

// ServeDatagrams answers the calls on a UDP socket until ctx ends, and closes it.
func (s *Server) ServeDatagrams(ctx context.Context, socket *net.UDPConn) {
	var limit strangers.Limit
	var peers sync.Map // *peer by its two addresses
	var running errgroup.Group
	running.SetLimit(mostPeers)
	defer running.Wait()
	oncrpc.ServeDatagrams(ctx, socket, func(call *oncrpc.Call, d oncrpc.Datagram) oncrpc.Record {
		if call.Program != mountProgram && call.Program != lockProgram {
			return s.answerStatus(call, d.From.Addr())
		}
		key := [2]any{d.From, d.To}
		found, known := peers.LoadOrStore(key, &peer{first: d, calls: make(chan oncrpc.Record, peerBacklog)})
		p := found.(*peer)
		select {
		case p.calls <- d.Record():
		default:
		}
		if !known && !running.TryGo(func() error {
			defer peers.Delete(key)
			if visit, ok := limit.Enter(p.RemoteAddr()); ok {
				defer visit.Leave()
				s.servePeer(ctx, p, visit)
			}
			return nil
		}) {
			peers.Delete(key)
		}
		return nil
	})
}

// servePeer carries a peer's calls into a connection and the replies out of it, until the peer is idle.
func (s *Server) servePeer(ctx context.Context, p *peer, visit *strangers.Visit) {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, hangUp := context.WithCancel(ctx)
	defer hangUp()
	var client net.Conn
	client, p.Conn = net.Pipe()
	defer client.Close()
	wg.Go(func() { defer hangUp(); s.serve(ctx, p, visit) })
	wg.Go(func() { p.first.ForwardReplies(client) })
	for {
		select {
		case call := <-p.calls:
			call.WriteTo(client) // if that fails, the connection has ended
		case <-time.After(peerIdleTime):
			return
		case <-ctx.Done():
			return
		}
	}
}
