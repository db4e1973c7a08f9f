package server

import (
	"errors"
	"fmt"
	"maps"
	"syscall"

	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/xlators/permit"
)

// The NFS server of a floating address is one mount, whichever node runs it, so that its clients' locks stay theirs
// when the address moves. The node that had it before may not know yet: it may have been frozen, or cut off. It would
// then carry out old calls after their retransmissions, and release locks that have been reclaimed from it. The same
// holds for each client of the gateways.
//
// So each tenure has a higher incarnation (wire.Hello.Incarnation), which is a fencing token. A brick admits a
// connection only after those of the mount's earlier incarnations have ended, and refuses them from then on. The
// successor needs a quorum of a set to do anything, which leaves none for its predecessor
// (TestEarlierIncarnationIsFenced).
//
// A brick that restarts forgets the incarnations until the successor reconnects. By then the predecessor has had
// seconds to notice that its lease on the address has run out.

// checkIncarnation refuses an incarnation from a machine outside the pool, which could cut off any mount with it.
func checkIncarnation(h *wire.Hello, rights permit.Rights) error {
	if h.Incarnation != 0 && !rights.Server {
		return fmt.Errorf("only servers of the pool may take over a mount: %w", syscall.EACCES)
	}
	return nil
}

// enterIncarnation notes a client's incarnation, or refuses it as past. mu is held.
func (s *Server) enterIncarnation(h *wire.Hello) error {
	if h.Incarnation < s.incarnations[h.Mount] {
		return fmt.Errorf("another server has taken over from this one: %w", syscall.EACCES)
	} else if h.Incarnation > 1 { // the first has none to fence, and most mounts of a gateway never get another
		if len(s.incarnations) >= maxIncarnations {
			s.forgetIncarnations()
		}
		s.incarnations[h.Mount] = h.Incarnation
	}
	return nil
}

// maxIncarnations is from how many mounts on a brick forgets those that have gone, as it would at a restart.
const maxIncarnations = 1 << 17

// forgetIncarnations keeps only those of the mounts that are connected. mu is held.
func (s *Server) forgetIncarnations() {
	connected := map[uint64]bool{}
	for _, c := range s.conns {
		connected[c.hello.Mount] = true
	}
	maps.DeleteFunc(s.incarnations, func(mount, _ uint64) bool { return !connected[mount] })
}

// predecessorOf returns a connection that has to end before a client is admitted, and why. mu is held.
func (s *Server) predecessorOf(h *wire.Hello) (old *conn, why error) {
	if old := s.clients[string(h.ClientID)]; old != nil && len(h.ClientID) > 0 {
		return old, errors.New("the client has reconnected")
	}
	for _, c := range s.conns {
		if c.hello.Mount == h.Mount && c.hello.Incarnation < h.Incarnation {
			return c, errors.New("another server has taken over from this one")
		}
	}
	return nil, nil
}
